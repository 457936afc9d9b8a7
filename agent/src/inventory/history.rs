//! What the session database does not say about a session: how long this agent has seen it suspended, which
//! profiles it may have, and whose it is.
//!
//! The times in the database are in the zone of each user, and the clock can be set. So all times here are those since
//! the start of the host. They mean the same to the next agent process, and sessions don't survive their host.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::{SessionId, SessionProfileId, SessionRecord, SessionState, Username};

use super::reading::Owner;

/// The history of all sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct History {
    /// When users last asked for a profile here, to the hour. The order of one user's profiles is exact.
    asked: BTreeMap<(Username, SessionProfileId), Duration>,
    sessions: BTreeMap<SessionId, Seen>,
}

/// When one user last asked for each profile.
pub(super) type Asked = Vec<(SessionProfileId, Duration)>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Seen {
    /// Those that the user had asked for when the session appeared.
    profiles: BTreeSet<SessionProfileId>,
    /// The last of them. None for a shadow session, which takes no slot.
    likely_profile: Option<SessionProfileId>,
    /// None until the kernel has confirmed the session.
    owner: Option<Owner>,
    /// If it is suspended: the time in its row, which changes with each suspension, and when that was first seen.
    suspended: Option<(String, Duration)>,
}

impl History {
    /// Notes that a user may start a session of a profile. Returns whether there is something new to save.
    pub(super) fn ask(
        &mut self,
        user: &Username,
        profile: &SessionProfileId,
        uptime: Duration,
    ) -> bool {
        let key = (user.clone(), profile.clone());
        let latest = self.asked_by(user).max_by_key(|(_, at)| *at);
        let of_other = latest.filter(|(other, _)| *other != profile);
        // The file has whole seconds.
        let after_other = of_other.map(|(_, at)| at.saturating_add(Duration::from_secs(1)));
        let is_new = match self.asked.get(&key) {
            Some(last) => after_other.is_some() || uptime.saturating_sub(*last) >= HOUR,
            None => self.asked.len() < MAX_ASKED,
        };
        if is_new {
            self.asked
                .insert(key, uptime.max(after_other.unwrap_or_default()));
        }
        is_new
    }

    pub(super) fn asked(&self, user: &Username) -> Asked {
        let asked = self.asked_by(user);
        asked.map(|(profile, at)| (profile.clone(), at)).collect()
    }

    /// Returns to an earlier result of [`Self::asked`].
    pub(super) fn reset_asked(&mut self, user: &Username, asked: Asked) {
        self.asked.retain(|(other, _), _| other != user);
        for (profile, at) in asked {
            self.asked.insert((user.clone(), profile), at);
        }
    }

    /// Applies all rows of the database. Returns whether there is something new to save.
    pub(super) fn see<'a>(
        &mut self,
        rows: impl Iterator<Item = &'a SessionRecord>,
        uptime: Duration,
    ) -> bool {
        let before = std::mem::take(&mut self.sessions);
        for row in rows {
            let known = before.get(&row.id).cloned();
            let mut seen = known.unwrap_or_else(|| self.first_sight(row));
            let is_same =
                |(time, since): &(String, Duration)| *time == row.last_seen_at && *since <= uptime;
            seen.suspended = (row.state == SessionState::Suspended).then(|| {
                let known = seen.suspended.clone().filter(is_same);
                known.unwrap_or_else(|| (row.last_seen_at.clone(), uptime))
            });
            self.sessions.insert(row.id.clone(), seen);
        }
        // Only now: the agent may have been down since a session started.
        self.asked
            .retain(|_, last| uptime.saturating_sub(*last) < ASKED_FOR + HOUR);
        self.sessions != before
    }

    /// Notes the owners of sessions that it has seen. Returns whether there is something new to save.
    pub(super) fn set_owners(&mut self, owners: BTreeMap<SessionId, Owner>) -> bool {
        let mut has_changed = false;
        for (id, owner) in owners {
            if let Some(seen) = self.sessions.get_mut(&id) {
                has_changed |= seen.owner.as_ref() != Some(&owner);
                seen.owner = Some(owner);
            }
        }
        has_changed
    }

    pub(super) fn owners(&self) -> BTreeMap<SessionId, Owner> {
        let sessions = self.sessions.iter();
        sessions
            .filter_map(|(id, seen)| Some((id.clone(), seen.owner.clone()?)))
            .collect()
    }

    /// Returns for how long a session has certainly been suspended.
    pub(super) fn suspended_for(&self, session: &SessionId, uptime: Duration) -> Option<Duration> {
        let (_, since) = self.sessions.get(session)?.suspended.as_ref()?;
        Some(uptime.saturating_sub(*since))
    }

    /// Returns all profiles for which a session may have been started.
    pub(super) fn possible_profiles(&self, session: &SessionId) -> BTreeSet<SessionProfileId> {
        let seen = self.sessions.get(session);
        seen.map(|seen| seen.profiles.clone()).unwrap_or_default()
    }

    /// Returns the profile that the user of a session had last asked for when it appeared.
    pub(super) fn likely_profile(&self, session: &SessionId) -> Option<&SessionProfileId> {
        self.sessions.get(session)?.likely_profile.as_ref()
    }

    /// Returns all sessions, including those that the kernel does not confirm.
    pub(super) fn sessions(&self) -> impl Iterator<Item = &SessionId> {
        self.sessions.keys()
    }

    fn first_sight(&self, row: &SessionRecord) -> Seen {
        let asked = || self.asked_by(&row.user);
        let latest = asked().max_by_key(|(_, at)| *at);
        Seen {
            profiles: asked().map(|(profile, _)| profile.clone()).collect(),
            likely_profile: latest
                .filter(|_| row.summary().is_resumable())
                .map(|(profile, _)| profile.clone()),
            owner: None,
            suspended: None,
        }
    }

    fn asked_by(&self, user: &Username) -> impl Iterator<Item = (&SessionProfileId, Duration)> {
        let of_user = self
            .asked
            .iter()
            .filter(move |((other, _), _)| other == user);
        of_user.map(|((_, profile), at)| (profile, *at))
    }

    /// Returns the lines for a file. Their fields are separated by tabs.
    pub(super) fn lines(&self) -> Vec<String> {
        // Rounded up, so that no age grows.
        let seconds = |time: &Duration| time.as_secs() + u64::from(time.subsec_nanos() > 0);
        let asked = self.asked.iter();
        let mut lines: Vec<String> = asked
            .map(|((user, profile), last)| {
                format!("asked\t{user}\t{profile}\t{}\n", last.as_secs())
            })
            .collect();
        for (id, seen) in &self.sessions {
            lines.push(format!("seen\t{id}\n"));
            lines.extend(
                seen.profiles
                    .iter()
                    .map(|it| format!("maybe\t{id}\t{it}\n")),
            );
            if let Some(profile) = &seen.likely_profile {
                lines.push(format!("likely\t{id}\t{profile}\n"));
            }
            if let Some(Owner { uid, user }) = &seen.owner {
                lines.push(format!("owner\t{id}\t{uid}\t{user}\n"));
            }
            if let Some((time, since)) = &seen.suspended {
                lines.push(format!("suspended\t{id}\t{time}\t{}\n", seconds(since)));
            }
        }
        lines
    }

    /// Adds one of these lines. Returns None for others.
    pub(super) fn read_line(&mut self, line: &str) -> Option<()> {
        let seconds = |text: &str| text.parse().ok().map(Duration::from_secs);
        let profile = |text| SessionProfileId::parse(text).ok();
        match line.split('\t').collect::<Vec<_>>()[..] {
            ["asked", user, id, last] => {
                self.asked
                    .insert((Username::parse(user).ok()?, profile(id)?), seconds(last)?);
            }
            ["seen", id] => {
                self.seen(id)?;
            }
            ["maybe", id, of] => {
                self.seen(id)?.profiles.insert(profile(of)?);
            }
            ["likely", id, of] => {
                self.seen(id)?.likely_profile = Some(profile(of)?);
            }
            ["owner", id, uid, user] => {
                let (uid, user) = (uid.parse().ok()?, Username::parse(user).ok()?);
                self.seen(id)?.owner = Some(Owner { uid, user });
            }
            ["suspended", id, time, since] => {
                self.seen(id)?.suspended = Some((time.to_owned(), seconds(since)?));
            }
            _ => return None,
        }
        Some(())
    }

    fn seen(&mut self, id: &str) -> Option<&mut Seen> {
        Some(self.sessions.entry(SessionId::parse(id).ok()?).or_default())
    }
}

const HOUR: Duration = Duration::from_secs(60 * 60);

/// A client can wait this long between the answer of a broker and the start of the session, at a dialog.
const ASKED_FOR: Duration = Duration::from_secs(24 * 60 * 60);

/// Protects against a faulty broker.
const MAX_ASKED: usize = 10_000;
