//! What the users of each profile have needed on this server, and the text in which that survives a restart.
//!
//! Each user has one record for each profile, so that nobody counts more by logging in more often. The text has a line for
//! each record: the profile, the user, megabytes, millicores, the observed seconds and the Unix time of the last
//! measurement, separated by tabs. A line without a user has the profile's [`Curve`] as JSON.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use proto::{
    EARLY_STAGES, MAX_DEMAND_PROFILES, MAX_MEASURED_USERS, MeasuredUser, ProfileDemand, Resources,
    SessionId, SessionProfileId, Username,
};

use super::growth::{Curve, Trace};
use crate::inventory::LiveSession;

/// The records of the most recent users of the most recent profiles.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Needs {
    profiles: BTreeMap<SessionProfileId, Profile>,
    /// The current sessions. They are not in the text.
    traces: BTreeMap<SessionId, (SessionProfileId, Username, Trace)>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Profile {
    users: BTreeMap<Username, Record>,
    curve: Curve,
}

/// The last grown session of one user.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Record {
    user: MeasuredUser,
    /// The time that the mean of its CPU demand covers.
    observed: Duration,
    /// In seconds since 1970.
    last_seen: u64,
}

impl Needs {
    /// Parses what [`Display`](fmt::Display) has written. Returns also the number of lines that it had to skip.
    pub fn parse(text: &str) -> (Self, usize) {
        let mut needs = Self::default();
        let lines = text.lines();
        let n_skipped = lines.filter(|line| needs.read_line(line).is_none()).count();
        (needs, n_skipped)
    }

    fn read_line(&mut self, line: &str) -> Option<()> {
        // Later versions may add fields.
        let mut fields = line.split('\t');
        let profile = SessionProfileId::parse(fields.next()?).ok()?;
        let user = fields.next()?;
        if user.is_empty() {
            let curve = serde_json::from_str(fields.next()?).ok()?;
            self.profiles.entry(profile).or_default().curve = curve;
            return Some(());
        }
        let user = Username::parse(user).ok()?;
        let need = Resources {
            memory_mb: fields.next()?.parse().ok()?,
            millicores: fields.next()?.parse().ok()?,
        };
        let record = Record {
            user: MeasuredUser {
                tag: tag_of(&user),
                need,
            },
            observed: Duration::from_secs(fields.next()?.parse().ok()?),
            last_seen: fields.next()?.parse().ok()?,
        };
        self.profiles
            .entry(profile)
            .or_default()
            .users
            .insert(user, record);
        Some(())
    }

    /// Adds what the sessions have used during `elapsed`. Returns the stage of each, and by how much it has grown in it.
    pub(super) fn learn(
        &mut self,
        sessions: &[LiveSession],
        measured: &BTreeMap<SessionId, Resources>,
        elapsed: Duration,
        since_epoch: Duration,
    ) -> BTreeMap<SessionId, (usize, u32)> {
        let now = since_epoch.as_secs();
        let current = BTreeSet::from_iter(sessions.iter().map(|session| &session.id));
        for (_, (profile, user, mut trace)) in
            self.traces.extract_if(.., |id, _| !current.contains(id))
        {
            let profile = self.profiles.entry(profile).or_default();
            trace.end(&mut profile.curve);
            profile.record(&user, &trace, now);
        }
        let mut grown = BTreeMap::new();
        let mut in_use_now = BTreeSet::new();
        for (id, session, in_use) in attributable(sessions, measured) {
            in_use_now.insert(id);
            let new = || {
                (
                    id.clone(),
                    session.user.clone(),
                    Trace::new(session, in_use),
                )
            };
            let (.., trace) = self.traces.entry(session.id.clone()).or_insert_with(new);
            let profile = self.profiles.entry(id.clone()).or_default();
            trace.follow(session, in_use, elapsed, &mut profile.curve);
            if session.active.is_some() {
                profile.record(&session.user, trace, now);
            }
            grown.extend(trace.grown(in_use).map(|it| (session.id.clone(), it)));
        }
        for Profile { users, .. } in self.profiles.values_mut() {
            // Also those from the future, after the clock was set back.
            users.retain(|_, record| now.abs_diff(record.last_seen) < RECORD_LIFE.as_secs());
            keep_most_recent(users, MAX_MEASURED_USERS as usize, |user| user.last_seen);
        }
        self.profiles
            .retain(|id, profile| !profile.users.is_empty() || in_use_now.contains(id));
        keep_most_recent(&mut self.profiles, MAX_DEMAND_PROFILES, |profile| {
            let times = profile.users.values().map(|record| record.last_seen);
            times.max().unwrap_or(now)
        });
        grown
    }

    /// Returns what is known about each profile, also from sessions that are still growing.
    pub(super) fn report(
        &self,
        sessions: &[LiveSession],
        measured: &BTreeMap<SessionId, Resources>,
    ) -> Vec<ProfileDemand> {
        let mut rows = BTreeMap::from_iter(
            self.profiles
                .iter()
                .map(|(id, profile)| (id, profile.report(id))),
        );
        for (profile, _, in_use) in attributable(sessions, measured) {
            if let Some(row) = rows.get_mut(profile) {
                row.largest = row.largest.max(in_use);
            }
        }
        rows.into_values().collect()
    }
}

impl Profile {
    /// Replaces the record of a user, if this session is old enough to tell what they need.
    fn record(&mut self, user: &Username, trace: &Trace, now: u64) {
        let Some(memory_gb) = trace.size_gb(EARLY_STAGES, &self.curve) else {
            return;
        };
        let tag = self
            .users
            .get(user)
            .map_or_else(|| tag_of(user), |known| known.user.tag);
        let need = Resources::from_gb_and_cores(memory_gb, trace.cores);
        let record = Record {
            user: MeasuredUser { tag, need },
            observed: trace.observed,
            last_seen: now,
        };
        self.users.insert(user.clone(), record);
    }

    fn report(&self, id: &SessionProfileId) -> ProfileDemand {
        let users = Vec::from_iter(self.users.values().map(|record| record.user));
        let needs = || users.iter().map(|user| user.need);
        ProfileDemand {
            profile: Some(id.clone()),
            largest: needs().fold(Resources::default(), Resources::max),
            measured_users: u32::try_from(users.len()).unwrap_or(MAX_MEASURED_USERS),
            typical: needs()
                .map(|need| (need, 1))
                .collect::<proto::MeanNeed>()
                .get(),
            stages: self.curve.stages(),
            users,
            ..ProfileDemand::default()
        }
    }
}

impl fmt::Display for Needs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (profile, Profile { users, curve }) in &self.profiles {
            for (user, record) in users {
                let need = record.user.need;
                let observed = record.observed.as_secs();
                write!(f, "{profile}\t{user}\t{}\t", need.memory_mb)?;
                writeln!(f, "{}\t{observed}\t{}", need.millicores, record.last_seen)?;
            }
            if *curve != Curve::default() {
                let json = serde_json::to_string(curve).map_err(|_never| fmt::Error)?;
                writeln!(f, "{profile}\t\t{json}")?;
            }
        }
        Ok(())
    }
}

fn tag_of(user: &Username) -> u8 {
    let [tag] = runtime::sha256(user.as_str().as_bytes());
    tag
}

/// Returns the sessions whose use belongs to a profile. A user's slice does not tell sessions of different profiles apart.
fn attributable<'a>(
    sessions: &'a [LiveSession],
    measured: &'a BTreeMap<SessionId, Resources>,
) -> impl Iterator<Item = (&'a SessionProfileId, &'a LiveSession, Resources)> {
    let mut only_profile = BTreeMap::new();
    for session in sessions {
        let profile = session.profile.as_ref();
        let known = only_profile.entry(&session.user).or_insert(profile);
        known.take_if(|known| Some(*known) != profile);
    }
    sessions.iter().filter_map(move |session| {
        let profile = (*only_profile.get(&session.user)?)?;
        Some((profile, session, *measured.get(&session.id)?))
    })
}

/// Removes the entries that were seen least recently. Among equals, the same ones stay each time.
fn keep_most_recent<K: Clone + Ord, V>(
    entries: &mut BTreeMap<K, V>,
    max: usize,
    last_seen: impl Fn(&V) -> u64,
) {
    if entries.len() <= max {
        return;
    }
    let mut by_age = Vec::from_iter(entries.iter());
    by_age.sort_by_key(|(_, value)| Reverse(last_seen(value)));
    let oldest = Vec::from_iter(by_age.into_iter().skip(max).map(|(key, _)| key.clone()));
    for key in oldest {
        entries.remove(&key);
    }
}

/// A class that meets once a week is still known after the holidays.
const RECORD_LIFE: Duration = Duration::from_secs(35 * 24 * 3600);
