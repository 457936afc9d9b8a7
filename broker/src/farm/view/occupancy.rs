//! The slots that are taken on one server: its last report, and the reservations that this report does not have yet.
//!
//! The two are stored apart, and merged for each reader. A reservation is pending from the moment this broker learns of
//! it until a report decides whether it exists.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use proto::{RESERVATION_LIFE, Revision, Session, SessionId, SessionProfileId, Username, Version};
use tokio::time::Instant;

use super::event::{Admitted, Changes};
use super::reachability::Reachability;

/// The sessions and reservations of a server. If it is down, those that it had before. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Occupancy {
    /// The state of the server that `profiles` and `reported` are from.
    revision: Revision,
    /// The number of sessions and reservations of each profile.
    profiles: Arc<BTreeMap<SessionProfileId, u32>>,
    reported: Arc<HashMap<Username, Reported>>,
    pending: Arc<BTreeMap<Username, Pending>>,
}

#[derive(Clone, Debug, Default)]
struct Reported {
    sessions: Vec<Session>,
    reservation: Option<Reservation>,
}

#[derive(Clone, Debug)]
struct Pending {
    origin: Origin,
    profile: SessionProfileId,
    /// The first state of the server that is known to include it.
    revision: Revision,
    added_at: Instant,
    reservation: Reservation,
}

/// The reason to expect a reservation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// The agent has admitted the user, for this broker or another one. Its stream reports that within moments.
    Admitted,
    /// This broker has sent the user there without asking the agent, which reports nothing until the session starts.
    Unasked,
}

/// A slot that is kept for a session that has not started yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reservation {
    /// When this broker learned of it.
    pub since: Instant,
    /// A state of the server from before it.
    pub after: Revision,
}

/// What a user has on one server.
#[derive(Clone, Copy, Debug, Default)]
pub struct UserOnServer<'a> {
    pub sessions: &'a [Session],
    pub reservation: Option<Reservation>,
}

/// What an agent has said about its sessions and reservations.
#[derive(Debug)]
pub(super) struct Report {
    pub(super) kind: ReportKind,
    pub(super) revision: Revision,
    pub(super) profiles: BTreeMap<SessionProfileId, u32>,
    pub(super) changes: Changes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReportKind {
    /// The changes since the previous report.
    Changes,
    /// All that the server has now.
    Snapshot,
    /// All that it had when it last reported to another broker.
    ThroughPeer { sent_at: Instant },
}

impl Occupancy {
    /// Adds a pending reservation, unless a report has covered it: then it may already have ended.
    pub(super) fn expect(&mut self, admitted: Admitted, origin: Origin, now: Instant) {
        let Admitted {
            user,
            profile,
            revision,
            ..
        } = admitted;
        let is_known = revision <= self.revision
            || self
                .pending
                .get(&user)
                .is_some_and(|known| revision <= known.revision);
        if (origin == Origin::Admitted && is_known) || self.pending.len() >= MAX_PENDING {
            return;
        }
        let pending = Pending {
            origin,
            profile,
            revision,
            added_at: now,
            reservation: self.known_or_new(&user, now),
        };
        Arc::make_mut(&mut self.pending).insert(user, pending);
    }

    /// Applies a report. Returns how many of its entries are ignored, because the server has too many.
    pub(super) fn apply(&mut self, report: Report, now: Instant) -> usize {
        let before = self.clone();
        self.end_pending(|user, pending| before.is_decided(user, pending, &report, now));
        self.revision = report.revision;
        if *self.profiles != report.profiles {
            self.profiles = Arc::new(report.profiles);
        }
        if report.kind != ReportKind::Changes {
            self.reported = Arc::default();
        }
        if report.changes == Changes::default() {
            return 0;
        }
        self.change(report.changes, |user| before.known_or_new(user, now))
    }

    /// Ends the pending reservations for sessions that should have started by now. Only an open stream would have
    /// reported them.
    pub(super) fn expire(&mut self, reachability: &Reachability, now: Instant) {
        self.end_pending(|_, pending| reachability.is_streaming() && pending.has_expired(now));
    }

    /// Returns whether a report shows what has become of a pending reservation.
    fn is_decided(
        &self,
        user: &Username,
        pending: &Pending,
        report: &Report,
        now: Instant,
    ) -> bool {
        let is_new = |session: &Session| {
            session.user == *user
                && !self
                    .get(user)
                    .sessions
                    .iter()
                    .any(|known| known.id == session.id)
        };
        let has_started = || report.changes.upserted.iter().any(is_new);
        match (pending.origin, report.kind) {
            // A new stream starts with the current state, whatever its revision is.
            (Origin::Admitted, ReportKind::Snapshot) => true,
            (Origin::Admitted, _) => pending.revision <= report.revision,
            (Origin::Unasked, ReportKind::ThroughPeer { sent_at }) => {
                pending.has_expired(sent_at) || has_started()
            }
            (Origin::Unasked, _) => pending.has_expired(now) || has_started(),
        }
    }

    fn end_pending(&mut self, has_ended: impl Fn(&Username, &Pending) -> bool) {
        if self
            .pending
            .iter()
            .any(|(user, pending)| has_ended(user, pending))
        {
            Arc::make_mut(&mut self.pending).retain(|user, pending| !has_ended(user, pending));
        }
    }

    /// A reservation keeps its age for as long as it exists, whether it is pending or reported.
    fn known_or_new(&self, user: &Username, now: Instant) -> Reservation {
        self.get(user).reservation.unwrap_or(Reservation {
            since: now,
            after: self.revision,
        })
    }

    fn change(
        &mut self,
        changes: Changes,
        reservation: impl Fn(&Username) -> Reservation,
    ) -> usize {
        let users = Arc::make_mut(&mut self.reported);
        let upserted = changes.upserted.iter().map(|session| &session.id);
        let outdated: HashSet<&SessionId> = upserted.chain(&changes.removed).collect();
        // The agent may learn the full name of a user later, so a session can change its user.
        for here in users.values_mut() {
            here.sessions
                .retain(|session| !outdated.contains(&session.id));
        }
        for user in &changes.released {
            if let Some(here) = users.get_mut(user) {
                here.reservation = None;
            }
        }
        users.retain(|_, here| !here.sessions.is_empty() || here.reservation.is_some());

        let n_known = users.values().map(|here| 1 + here.sessions.len()).sum();
        let n_free = MAX_ENTRIES.saturating_sub(n_known);
        let n_new = changes.upserted.len() + changes.reserved.len();
        let n_free_for_reservations = n_free.saturating_sub(changes.upserted.len());
        for session in changes.upserted.into_iter().take(n_free) {
            let sessions = &mut users.entry(session.user.clone()).or_default().sessions;
            // Most users have one session, and `push` would allocate four.
            sessions.reserve_exact(usize::from(sessions.is_empty()));
            sessions.push(session);
        }
        for user in changes.reserved.into_iter().take(n_free_for_reservations) {
            let reservation = reservation(&user);
            users.entry(user).or_default().reservation = Some(reservation);
        }
        n_new.saturating_sub(n_free)
    }

    /// Returns the state of the server that the last report is from.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns a revision that is later than the last report, and no later than the next one.
    pub fn next_revision(&self) -> Revision {
        let Revision(generation, Version(version)) = self.revision;
        Revision(generation, Version(version.saturating_add(1)))
    }

    pub fn get(&self, user: &Username) -> UserOnServer<'_> {
        let reported = self.reported.get(user);
        let pending = || Some(self.pending.get(user)?.reservation);
        UserOnServer {
            sessions: reported.map_or(&[], |here| &here.sessions),
            reservation: reported.and_then(|here| here.reservation).or_else(pending),
        }
    }

    /// Returns each user with a session or a reservation once.
    pub fn users(&self) -> impl Iterator<Item = &Username> {
        let only_pending = self
            .pending
            .keys()
            .filter(|user| !self.reported.contains_key(*user));
        self.reported.keys().chain(only_pending)
    }

    /// Returns the users whom `other` lacks, some of them twice. Fast if both have the same report.
    pub(super) fn users_missing_in(&self, other: &Self) -> impl Iterator<Item = &Username> {
        let differs = !Arc::ptr_eq(&self.reported, &other.reported);
        let reported = differs.then(|| self.reported.keys()).into_iter().flatten();
        let is_missing = |user: &&Username| {
            !other.reported.contains_key(*user) && !other.pending.contains_key(*user)
        };
        reported.chain(self.pending.keys()).filter(is_missing)
    }

    pub fn sessions(&self) -> impl Iterator<Item = &Session> {
        self.reported.values().flat_map(|here| &here.sessions)
    }

    /// Returns the reported number of sessions and reservations of each profile.
    pub fn reported_profiles(&self) -> &BTreeMap<SessionProfileId, u32> {
        &self.profiles
    }

    /// Returns the number of slots that count for the limit of a profile.
    pub(super) fn count_slots(
        &self,
        profile: &SessionProfileId,
        reachability: &Reachability,
    ) -> u32 {
        let counts = |(user, pending): &(&Username, &Pending)| {
            pending.profile == *profile && self.is_unreportable(user, pending, reachability)
        };
        let reported = self.profiles.get(profile).copied().unwrap_or(0);
        self.pending
            .iter()
            .filter(counts)
            .fold(reported, |n, _| n.saturating_add(1))
    }

    /// Returns whether [`Self::count_slots`] includes this reservation, or what has become of it.
    pub(super) fn counts(&self, admitted: &Admitted, reachability: &Reachability) -> bool {
        let Admitted { user, revision, .. } = admitted;
        let covers = |pending: &Pending| {
            pending.revision >= *revision && self.is_unreportable(user, pending, reachability)
        };
        self.revision >= *revision || self.pending.get(user).is_some_and(covers)
    }

    /// Returns whether no report of a pending reservation is to be expected, so that it counts itself. Others count as
    /// logins under way, which delay a login near a limit, but do not refuse it.
    fn is_unreportable(
        &self,
        user: &Username,
        pending: &Pending,
        reachability: &Reachability,
    ) -> bool {
        let is_reported = || {
            self.reported
                .get(user)
                .is_some_and(|here| here.reservation.is_some())
        };
        !reachability.is_streaming() || (pending.origin == Origin::Unasked && !is_reported())
    }

    pub(super) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Returns whether a working stream would have reported a pending reservation by now.
    pub(super) fn is_report_overdue(&self, now: Instant) -> bool {
        let is_overdue = |pending: &Pending| {
            pending.origin == Origin::Admitted && now >= pending.added_at + REPORT_TIMEOUT
        };
        self.pending.values().any(is_overdue)
    }
}

impl Pending {
    fn has_expired(&self, now: Instant) -> bool {
        self.origin == Origin::Unasked && now >= self.added_at + RESERVATION_LIFE
    }
}

/// Agents report a reservation while they answer the login.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// More users than a server admits in a minute.
const MAX_PENDING: usize = 1000;

/// Users and sessions of one server: several times as many as a large server has. Each change copies all, so a hostile
/// server must not report more.
pub(super) const MAX_ENTRIES: usize = 5_000;

#[cfg(test)]
mod tests;
