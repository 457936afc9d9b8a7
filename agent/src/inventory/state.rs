//! State and rules of the inventory, without clocks and other I/O.

pub(super) mod admission;
mod attempts;
mod blame;
mod calls;
mod drains;
mod entry;
mod problems;
mod starts;
mod withdrawal;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::notice::Notices;
use proto::v1::{ClientKind, Limits};
use proto::{
    AttemptStage, Client, Counts, Demand, Drain, Generation, Load, NodeState, PlannedDrain,
    Problem, Readiness, Session, SessionId, SessionProfileId, SessionRecord, SessionState,
    StartReport, Username, Version,
};

use super::demand::{LiveSession, Measurement};
use super::history::{Asked, History};
use super::notices::NoticeBook;
use super::profiles::Profiles;
use super::reading::{self, Reading};
use super::shutdown::Shutdown;
use blame::Sign;
pub use blame::{Blame, Culprit};
use calls::Calls;
use entry::SessionEntry;
use starts::{Start, Starts};

/// The state of this server.
#[derive(Debug, Default)]
pub(super) struct State {
    generation: Generation,
    sessions: BTreeMap<SessionId, SessionEntry>,
    pub(super) clients: Clients,
    /// The xpra sessions, and since when each is known.
    xpra: BTreeMap<SessionId, (Session, Instant)>,
    /// Users who have been promised that they can start a session here. These sessions count already.
    pub(super) reservations: BTreeMap<Username, Reservation>,
    /// Users who can resume a session, and may start another one instead. That one does not count, since most
    /// users resume.
    offered: BTreeMap<Username, Reservation>,
    calls: Calls<Claims>,
    /// Whether sshd reports its logins.
    sees_logins: bool,
    /// What became of the users who were admitted.
    pub(super) starts: Starts,
    /// The profiles of the sessions that have used a reservation, also one of an earlier agent process.
    pub(super) profiles: BTreeMap<SessionId, SessionProfileId>,
    pub(super) history: History,
    /// Whether the profiles, the history, or the reservations that count for a limit, have changed since they were saved.
    pub(super) has_unsaved: bool,
    pub(super) notices: NoticeBook,
    /// See [`Reading::utc_offset`].
    utc_offset: i64,
    pub(super) measurement: Option<Measurement>,
    /// The maximum number of sessions, including suspended ones and reservations.
    pub(super) max_sessions: Option<u32>,
    pub(super) limits: BTreeMap<SessionId, Limits>,
    pub(super) plan: Option<Arc<PlannedDrain>>,
    pub(super) drain: Option<Drain>,
    /// When it was ordered, as Unix time.
    pub(super) drained_at: Option<u64>,
    /// Whether the session database was read at least once.
    was_read: bool,
    /// Whether the xpra sessions were set at least once.
    has_xpra_list: bool,
    /// Why the session database can't be read. The sessions that were read last are kept.
    pub(super) read_error: Option<String>,
    /// The file that keeps users from logging in, if there is one.
    pub(super) barrier: Option<&'static str>,
    pub(super) shutdown: Option<Shutdown>,
    /// Whether a step of the login fails for all users.
    pub(super) logins_would_fail: bool,
    pub(super) is_leaving: bool,
}

/// A reservation for a session that has not started yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Reservation {
    until: Instant,
    /// Since when the user should start or resume a session. None if they may not want one.
    awaited_since: Option<Instant>,
    /// How far the user has got since then.
    stage: AttemptStage,
    /// The profile of the session. xpra sessions have none.
    pub(super) profile: Option<SessionProfileId>,
    /// The profile of a start that is known to be under way. It overrides the profile of later requests.
    starting: Option<SessionProfileId>,
    /// If it counts for a limit, `until` in seconds since 1970. The next agent process must know such a reservation.
    saved_until: Option<u64>,
}

/// What admissions have given to one user.
#[derive(Debug)]
struct Claims {
    reservation: Option<Reservation>,
    offered: Option<Reservation>,
    asked: Asked,
}

/// The current time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Now {
    pub(super) instant: Instant,
    /// Since 1970-01-01 UTC.
    pub(super) since_epoch: Duration,
    /// Since the start of the host.
    pub(super) uptime: Duration,
}

impl Now {
    /// Returns an attempt to start a session that began at this time or earlier.
    fn start(self, user: Username, profile: Option<SessionProfileId>, begun: Instant) -> Start {
        let age = self.instant.saturating_duration_since(begun);
        let time = runtime::milliseconds(self.since_epoch.saturating_sub(age));
        Start {
            user,
            profile,
            begun,
            time,
            stage: AttemptStage::Unspecified,
            is_resume: false,
        }
    }
}

/// All that this server publishes, at one moment.
#[derive(Clone, Debug, PartialEq)]
pub struct Snapshot {
    pub state: NodeState,
    /// The drain or shutdown of which users are warned.
    pub maintenance: Option<Drain>,
    /// Numbers of sessions and reservations of profiles.
    pub profiles: BTreeMap<SessionProfileId, u32>,
    /// The sessions of X2Go and xpra.
    pub sessions: BTreeMap<SessionId, Session>,
    /// Whether the session database has never been read.
    pub lacks_x2go_sessions: bool,
    /// Users with a reservation.
    pub reserved: BTreeSet<Username>,
    /// What has become of the users who were admitted.
    pub starts: StartReport,
    /// The cause, if the last starts of several users have failed.
    pub blame: Option<Blame>,
    /// The problem, if memory has been short for a while.
    pub shortage: Option<Problem>,
    /// The maximum number of sessions.
    pub max_sessions: Option<u32>,
    /// What users are told.
    pub notices: Notices,
}

/// The kinds of sessions of which a snapshot has the current ones.
#[derive(Clone, Copy, Debug, Default)]
pub struct KnownKinds {
    pub x2go: bool,
    pub xpra: bool,
}

/// The sessions that have another client than X2Go Client.
#[derive(Debug)]
pub(super) enum Clients {
    Known(BTreeMap<SessionId, ClientKind>),
    Unknown,
}

impl Default for Clients {
    fn default() -> Self {
        Self::Known(BTreeMap::new())
    }
}

impl Clients {
    fn kind_of(&self, session: &SessionId) -> ClientKind {
        match self {
            Self::Known(kinds) => kinds.get(session).copied().unwrap_or(ClientKind::X2go),
            Self::Unknown => ClientKind::Unspecified,
        }
    }
}

impl KnownKinds {
    pub fn include(self, session: &SessionId) -> bool {
        if session.is_xpra() {
            self.xpra
        } else {
            self.x2go
        }
    }
}

impl State {
    pub(super) fn new(
        generation: Generation,
        max_sessions: Option<u32>,
        profiles: Profiles,
        drain: Option<Drain>,
        now: Now,
    ) -> Self {
        let mut state = Self {
            generation,
            max_sessions,
            profiles: profiles.of_sessions,
            history: profiles.history,
            drain,
            drained_at: None,
            ..Self::default()
        };
        for (user, (profile, until)) in profiles.reserved {
            state.restore_reservation(user, &profile, until, now);
        }
        state
    }

    /// Returns what the next agent process must know, if that has changed since the last call.
    pub(super) fn take_unsaved(&mut self) -> Option<Profiles> {
        if !mem::take(&mut self.has_unsaved) {
            return None;
        }
        let reserved = self
            .reservations
            .iter()
            .filter_map(|(user, it)| Some((user.clone(), (it.profile.clone()?, it.saved_until?))));
        Some(Profiles {
            of_sessions: self.profiles.clone(),
            reserved: reserved.collect(),
            history: self.history.clone(),
        })
    }

    /// Applies the current content of the session database.
    pub(super) fn apply_reading(&mut self, mut reading: Reading, now: Now) {
        let is_first = !self.was_read;
        self.was_read = true;
        self.read_error = None;
        self.utc_offset = reading.utc_offset;
        let seen_before =
            BTreeSet::from_iter(self.history.sessions().filter(|_| is_first).cloned());
        let rows = reading.sessions.iter().chain(&reading.unconfirmed);
        self.has_unsaved |= self.history.see(rows, now.uptime);
        self.has_unsaved |= self.history.set_owners(mem::take(&mut reading.owners));
        let mut previous = mem::take(&mut self.sessions);
        for record in mem::take(&mut reading.sessions) {
            let id = record.id.clone();
            let last_used = reading.last_used(&record);
            let mut entry = if let Some(known) = previous.remove(&id) {
                if known.record.state != record.state {
                    self.note_change(&record, now);
                }
                known.updated(record, now.instant)
            } else if is_first {
                // It may have started while no agent ran. An older session must not get a profile, and with it a limit.
                if !seen_before.contains(&id)
                    && !self.profiles.contains_key(&id)
                    && record.summary().is_resumable()
                {
                    self.use_reservation(&record);
                }
                self.note_working_profile(&record, now);
                SessionEntry::preexisting(record, self.database_time(now), now.instant)
            } else {
                // A shadow session needs no reservation, and may end at any time. The kernel confirms only the user of
                // the watched desktop, who could forge one in the name of `record.user`, and use up the reservation.
                let is_shadow = !record.summary().is_resumable();
                if !is_shadow {
                    self.use_reservation(&record);
                    let profile = self.counted_profile(&id).cloned();
                    let start = now.start(record.user.clone(), profile, now.instant);
                    self.starts.begin(id.clone(), start);
                }
                SessionEntry::started(record, now.instant)
            };
            entry.last_used = last_used;
            self.sessions.insert(id, entry);
        }
        for id in previous.keys() {
            let is_forced = self.current_drain(now).is_some();
            self.starts.end(id, is_forced, now.instant);
        }
        let n_profiles = self.profiles.len();
        let unconfirmed: BTreeSet<_> = reading.unconfirmed.iter().map(|row| &row.id).collect();
        self.profiles
            .retain(|id, _| self.sessions.contains_key(id) || unconfirmed.contains(id));
        self.has_unsaved |= self.profiles.len() != n_profiles;
    }

    /// Notes a session that is older than this agent process, and so has probably lasted.
    fn note_working_profile(&mut self, record: &SessionRecord, now: Now) {
        if let Some(profile) = self.counted_profile(&record.id).cloned()
            && let Some(seconds) = record.summary().started()
        {
            // Its user chooses the time in its ID.
            let started = Duration::from_secs(seconds).min(now.since_epoch);
            self.starts
                .add_working(profile, runtime::milliseconds(started));
        }
    }

    /// Brings the notices in line with the sessions, once these are known.
    pub(super) fn settle_notices(&mut self, now: Now) {
        let state_of = |id: &SessionId| match self.sessions.get(id) {
            Some(entry) => Some(entry.record.state),
            None => self.xpra.get(id).map(|(session, _)| session.state),
        };
        if self.was_read {
            self.notices.settle(state_of, now.instant, now.since_epoch);
        }
    }

    /// Removes the reservation for a new session, and notes the profile that it was for.
    fn use_reservation(&mut self, new: &SessionRecord) {
        self.calls.settle(&new.user);
        let offered = self.offered.remove(&new.user);
        let reservation = self.reservations.remove(&new.user).or(offered);
        if let Some(profile) = reservation.and_then(|reservation| reservation.profile) {
            self.profiles.insert(new.id.clone(), profile);
            self.has_unsaved = true;
        }
    }

    /// Sets the running xpra sessions. They count like running X2Go sessions.
    pub(super) fn set_xpra_sessions(&mut self, sessions: Vec<Session>, now: Instant) {
        self.has_xpra_list = true;
        let mut previous = mem::take(&mut self.xpra);
        for session in sessions {
            let since = if let Some((_, since)) = previous.remove(&session.id) {
                since
            } else {
                self.use_reservation_for_xpra(&session.user);
                now
            };
            self.xpra.insert(session.id.clone(), (session, since));
        }
    }

    /// Removes the reservation for a new xpra session. A reservation with a profile stays, since it is for an
    /// X2Go session.
    fn use_reservation_for_xpra(&mut self, user: &Username) {
        if let Some(reservation) = self.reservations.get(user)
            && reservation.profile.is_none()
        {
            self.reservations.remove(user);
        }
    }

    /// Removes reservations that have expired, and notes which sessions have lasted.
    pub(super) fn expire(&mut self, now: Now) {
        self.calls.expire(now.instant);
        self.offered
            .retain(|_, offered| offered.until > now.instant);
        for (user, reservation) in &self.reservations {
            if reservation.until <= now.instant
                && let Some(since) = reservation.awaited_since
            {
                self.starts
                    .miss(reservation.attempt(user, since, now), Sign::NeverCame);
            }
        }
        self.expire_resumes(now);
        self.reservations
            .retain(|_, reservation| reservation.until > now.instant);
        self.starts.settle(now.instant);
    }

    /// Returns whether a user has lately been offered a session to resume.
    pub(super) fn was_offered(&self, user: &Username) -> bool {
        self.offered.contains_key(user)
    }

    pub(super) fn record(&self, session: &SessionId) -> Option<SessionRecord> {
        self.sessions.get(session).map(|entry| entry.record.clone())
    }

    /// Returns the user's sessions that can be resumed, the preferred one first. Empty if the
    /// drain does not allow resuming.
    pub(super) fn resumable(&self, user: &Username, now: Now) -> Vec<SessionRecord> {
        let drain = self.current_drain(now);
        if drain.is_some_and(|drain| drain.is_closed(now.since_epoch)) {
            return Vec::new();
        }
        self.resumable_without_drain(user, now)
    }

    /// Returns the user's sessions that can be resumed if no drain prevents it: suspended ones first, then
    /// the most recently used.
    fn resumable_without_drain(&self, user: &Username, now: Now) -> Vec<SessionRecord> {
        let database_time = self.database_time(now);
        let mut records = Vec::new();
        for SessionEntry { record, .. } in self.sessions.values() {
            // x2golistsessions(8) omits shadow sessions, too: X2Go Client would resume one instead of a
            // desktop.
            if record.user == *user && record.summary().is_resumable() {
                records.push(SessionRecord {
                    age_seconds: reading::age(&record.started_at, database_time).unwrap_or(0),
                    ..record.clone()
                });
            }
        }
        // Times are in ISO 8601 format, so they sort as text.
        records.sort_by_cached_key(|record| {
            let is_running = record.state == SessionState::Running;
            (is_running, Reverse(record.last_seen_at.clone()))
        });
        records
    }

    pub(super) fn snapshot(&self, now: Now) -> Snapshot {
        let x2go = self.sessions.iter().map(|(id, entry)| Session {
            profile: self.counted_profile(id).cloned(),
            client: Client {
                kind: self.clients.kind_of(id),
                ..entry.record.last_client()
            },
            limits: self.limits.get(id).copied().unwrap_or_default(),
            ..entry.session()
        });
        let xpra = self.xpra.values().map(|(session, _)| session.clone());
        Snapshot {
            state: NodeState {
                generation: self.generation,
                // The inventory replaces it when it publishes the snapshot.
                version: Version(1),
                counts: self.counts(now.instant),
                load: self.load(),
                demand: self.demand(now.instant),
                readiness: self.readiness(now),
                shutdown_at: self.shutdown.as_ref().map(|shutdown| shutdown.at),
                drained_at: self.present_drain(now).and(self.drained_at),
                planned: self.plan(now).cloned(),
                closes_soon: self
                    .plan(now)
                    .is_some_and(|plan| plan.is_near(now.since_epoch)),
            },
            maintenance: self.maintenance(now),
            profiles: self.count_by_profile(),
            sessions: x2go
                .chain(xpra)
                .map(|session| (session.id.clone(), session))
                .collect(),
            lacks_x2go_sessions: !self.was_read,
            reserved: self.reservations.keys().cloned().collect(),
            starts: self.starts.report(self.under_way()),
            blame: self.starts.blame(now.instant),
            shortage: self
                .measurement
                .as_ref()
                .and_then(|last| last.shortage.clone()),
            max_sessions: self.max_sessions,
            notices: Notices::clone(&self.notices.issued),
        }
    }

    /// Returns the profile whose limit and rules apply to a session. A session can start long after its reservation has
    /// ended, for example if the client has shown a dialog.
    fn counted_profile(&self, session: &SessionId) -> Option<&SessionProfileId> {
        let reserved_for = self.profiles.get(session);
        reserved_for.or_else(|| self.history.likely_profile(session))
    }

    /// Returns the number of sessions and reservations of each profile.
    fn count_by_profile(&self) -> BTreeMap<SessionProfileId, u32> {
        let ids: BTreeSet<&SessionId> = if self.was_read {
            self.sessions.keys().collect()
        } else {
            // Until the first reading, those of the last process count.
            self.profiles
                .keys()
                .chain(self.history.sessions())
                .collect()
        };
        let of_sessions = ids.into_iter().filter_map(|id| self.counted_profile(id));
        let of_reservations = self
            .reservations
            .values()
            .filter_map(|reservation| reservation.profile.as_ref());
        let mut counts = BTreeMap::<SessionProfileId, u32>::new();
        for profile in of_sessions.chain(of_reservations) {
            *counts.entry(profile.clone()).or_default() += 1;
        }
        counts
    }

    pub(super) fn known_kinds(&self) -> KnownKinds {
        KnownKinds {
            x2go: self.was_read && self.read_error.is_none(),
            xpra: self.has_xpra_list,
        }
    }

    pub(super) fn live_sessions(&self, now: Instant) -> Vec<LiveSession> {
        let x2go = self.sessions.iter().map(|(id, entry)| LiveSession {
            id: id.clone(),
            user: entry.record.user.clone(),
            profile: self.counted_profile(id).cloned(),
            age: entry.age(now),
            active: entry.active_time(now),
        });
        let xpra = self.xpra.values().map(|(session, since)| {
            let age = now.saturating_duration_since(*since);
            LiveSession {
                id: session.id.clone(),
                user: session.user.clone(),
                profile: None,
                age,
                active: Some(age),
            }
        });
        x2go.chain(xpra).collect()
    }

    fn load(&self) -> Option<Load> {
        Some(self.measurement.as_ref()?.load)
    }

    /// A session counts from its reservation on, without waiting for the next measurement.
    fn demand(&self, now: Instant) -> Option<Demand> {
        let x2go = self.sessions.iter();
        let x2go = x2go.map(|(id, entry)| (id, self.counted_profile(id), entry.age(now)));
        let xpra = self.xpra.iter();
        let xpra = xpra.map(|(id, (_, since))| (id, None, now.saturating_duration_since(*since)));
        let reservations = self.reservations.values();
        let reserved = reservations.map(|reservation| reservation.profile.as_ref());
        Some(
            self.measurement
                .as_ref()?
                .demand(x2go.chain(xpra), reserved),
        )
    }

    /// Leaving takes precedence over an unread database, that over draining, and that over full.
    fn readiness(&self, now: Now) -> Readiness {
        if self.is_leaving {
            return Readiness::Leaving;
        }
        if let Some(error) = &self.read_error {
            let reason = error.clone();
            return Readiness::NotReady { reason };
        }
        if !self.was_read {
            let reason = NOT_YET_READ.to_owned();
            return Readiness::NotReady { reason };
        }
        if let Some(drain) = self.current_drain(now) {
            return Readiness::Draining(drain);
        }
        // After the drain, because operators often create this file during one.
        if let Some(file) = self.barrier {
            let reason = format!("{file} exists, so users can't log in");
            return Readiness::NotReady { reason };
        }
        let n_sessions = saturate(self.sessions.len() + self.xpra.len() + self.reservations.len());
        match self.max_sessions {
            Some(max) if n_sessions >= max => Readiness::Full,
            _ => Readiness::Ready,
        }
    }

    /// Returns the failed starts because of which users should get other servers now. From time to time, one user may try.
    fn warning(&self, now: Instant) -> Option<Blame> {
        let blame = self.starts.blame(now)?;
        let mut reservations = self.reservations.values();
        let is_tried = reservations.any(|reservation| reservation.awaited_since.is_some());
        (is_tried || !self.starts.needs_trial(now)).then_some(blame)
    }

    fn counts(&self, now: Instant) -> Counts {
        let warning = self.warning(now);
        let n_blaming = |culprit| {
            let blame = warning.as_ref().filter(|blame| blame.culprit == culprit);
            blame.map_or(0, |blame| saturate(blame.users.len()))
        };
        let mut counts = Counts {
            active: saturate(self.xpra.len()),
            reserved: saturate(self.reservations.len()),
            failed_starts: n_blaming(Culprit::Server).max(self.logins_would_fail.into()),
            unexplained_starts: n_blaming(Culprit::Unknown),
            unused_places: self.starts.n_unused(now),
            ..Counts::default()
        };
        for entry in self.sessions.values() {
            match entry.record.state {
                SessionState::Running => counts.active += 1,
                SessionState::Suspended => counts.suspended += 1,
            }
            if entry.is_recent(now) {
                counts.recently_started += 1;
            }
        }
        counts
    }

    /// Returns the current time as x2goserver writes it into the session database: in seconds of local time.
    fn database_time(&self, now: Now) -> i64 {
        let utc_now = i64::try_from(now.since_epoch.as_secs()).unwrap_or(i64::MAX);
        utc_now.saturating_add(self.utc_offset)
    }
}

impl Snapshot {
    /// Returns the sessions of X2Go, without those of xpra.
    pub fn x2go_sessions(&self) -> impl Iterator<Item = &Session> {
        self.sessions
            .values()
            .filter(|session| !session.id.is_xpra())
    }
}

fn saturate(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

/// Reason for not being ready until the first poll of the session database.
const NOT_YET_READ: &str = "session database was not read yet";

#[cfg(test)]
mod tests;
