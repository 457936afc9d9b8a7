//! What the users of each profile have needed on this server, and the text in which that survives a restart.
//!
//! Each user has one record for each profile, so that nobody counts more by logging in more often. The text has a line for
//! each record: the profile, the user, megabytes, millicores, the observed seconds and the Unix time of the last
//! measurement, separated by tabs.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use proto::{
    GROWTH_TIME, MAX_DEMAND_PROFILES, MAX_MEASURED_USERS, ProfileDemand, Resources, SessionId,
    SessionProfileId, Username,
};

use crate::inventory::LiveSession;

/// The records of the most recent users of the most recent profiles.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Needs(BTreeMap<SessionProfileId, BTreeMap<Username, Record>>);

/// The mean use of one user's grown sessions while they were running.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Record {
    memory_gb: f64,
    cores: f64,
    /// The time that the means cover, at most [`AVERAGING_TIME`].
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
        let user = Username::parse(fields.next()?).ok()?;
        let mean = Resources {
            memory_mb: fields.next()?.parse().ok()?,
            millicores: fields.next()?.parse().ok()?,
        };
        let record = Record {
            memory_gb: mean.memory_gb(),
            cores: mean.cores(),
            observed: Duration::from_secs(fields.next()?.parse().ok()?).min(AVERAGING_TIME),
            last_seen: fields.next()?.parse().ok()?,
        };
        self.0.entry(profile).or_default().insert(user, record);
        Some(())
    }

    /// Adds what the grown, running sessions have used during `elapsed`.
    pub(super) fn learn(
        &mut self,
        sessions: &[LiveSession],
        measured: &BTreeMap<SessionId, Resources>,
        elapsed: Duration,
        since_epoch: Duration,
    ) {
        let now = since_epoch.as_secs();
        for (profile, session, in_use) in attributable(sessions, measured) {
            if session.age >= GROWTH_TIME && session.active.is_some() && !elapsed.is_zero() {
                let users = self.0.entry(profile.clone()).or_default();
                let record = users.entry(session.user.clone()).or_default();
                record.add(in_use, elapsed, now);
            }
        }
        for users in self.0.values_mut() {
            // Also those from the future, after the clock was set back.
            users.retain(|_, record| now.abs_diff(record.last_seen) < RECORD_LIFE.as_secs());
            keep_most_recent(users, MAX_MEASURED_USERS as usize, |user| user.last_seen);
        }
        self.0.retain(|_, users| !users.is_empty());
        keep_most_recent(&mut self.0, MAX_DEMAND_PROFILES, |users| {
            let times = users.values().map(|record| record.last_seen);
            times.max().unwrap_or_default()
        });
    }

    /// Returns what is known about each profile, also from sessions that are still growing.
    pub(super) fn report(
        &self,
        sessions: &[LiveSession],
        measured: &BTreeMap<SessionId, Resources>,
    ) -> Vec<ProfileDemand> {
        let mut rows = BTreeMap::new();
        for (profile, users) in &self.0 {
            let means = Vec::from_iter(users.values().map(|record| (record.mean(), 1)));
            let sizes = means.iter().map(|(mean, _)| *mean);
            let row = ProfileDemand {
                largest: sizes.fold(Resources::default(), Resources::max),
                measured_users: u32::try_from(users.len()).unwrap_or(MAX_MEASURED_USERS),
                typical: Resources::robust_mean(&means),
                ..ProfileDemand::default()
            };
            rows.insert(profile, row);
        }
        for (profile, _, in_use) in attributable(sessions, measured) {
            let row = rows.entry(profile).or_default();
            row.largest = row.largest.max(in_use);
        }
        let with_profile = |(profile, row): (&SessionProfileId, _)| ProfileDemand {
            profile: Some(profile.clone()),
            ..row
        };
        rows.into_iter().map(with_profile).collect()
    }
}

impl fmt::Display for Needs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (profile, users) in &self.0 {
            for (user, record) in users {
                let (mean, observed) = (record.mean(), record.observed.as_secs());
                write!(f, "{profile}\t{user}\t{}\t", mean.memory_mb)?;
                writeln!(f, "{}\t{observed}\t{}", mean.millicores, record.last_seen)?;
            }
        }
        Ok(())
    }
}

impl Record {
    fn add(&mut self, in_use: Resources, elapsed: Duration, now: u64) {
        self.observed = (self.observed + elapsed).min(AVERAGING_TIME);
        let weight = elapsed.div_duration_f64(self.observed).min(1.0);
        self.memory_gb += weight * (in_use.memory_gb() - self.memory_gb);
        self.cores += weight * (in_use.cores() - self.cores);
        self.last_seen = now;
    }

    fn mean(&self) -> Resources {
        Resources::from_gb_and_cores(self.memory_gb, self.cores)
    }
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

/// Long enough to include the busy and the quiet parts of a lesson.
const AVERAGING_TIME: Duration = Duration::from_secs(2 * 3600);

/// A class that meets once a week is still known after the holidays.
const RECORD_LIFE: Duration = Duration::from_secs(35 * 24 * 3600);
