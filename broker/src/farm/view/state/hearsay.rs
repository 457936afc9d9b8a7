//! What is known of a server from other sources than its stream: from its answers to logins, and from other
//! replicas. It counts until the stream has caught up.

use std::sync::Arc;
use std::time::Duration;

use proto::{Revision, Session};
use tokio::time::Instant;

use super::{FarmState, NodeView};
use crate::farm::view::event::{Admitted, Changes, Hearsay, WatchUpdate};
use crate::farm::view::{BrokenLink, Unconfirmed};

impl FarmState {
    /// Applies a reservation that is not from an answer to this replica.
    pub(in crate::farm::view) fn expected(&mut self, admitted: Admitted, now: Instant) {
        if let Some(mut next) = self.node(&admitted.node) {
            next.expect(admitted, now);
            self.replace(next, now);
        }
    }

    /// Applies that this replica has sent a user to a server without asking its agent.
    pub(in crate::farm::view) fn unasked(&mut self, admitted: Admitted, now: Instant) {
        if let Some(mut next) = self.node(&admitted.node) {
            next.add_unconfirmed(Unconfirmed {
                admitted,
                since: now,
                is_unasked: true,
            });
            self.replace(next, now);
        }
    }

    /// Applies what another replica knows of a server. Returns whether the sessions have changed.
    pub(in crate::farm::view) fn hearsay(&mut self, hearsay: Hearsay, now: Instant) -> bool {
        let Some(mut next) = self.node(&hearsay.node) else {
            return false;
        };
        if hearsay.is_reached && !next.is_reached_directly() {
            next.broken_link = Some(Arc::new(BrokenLink {
                since: next.broken_link.as_ref().map_or(now, |known| known.since),
                confirmed_at: now,
            }));
        }
        let is_newer =
            |sessions: &WatchUpdate| !next.followed && sessions.state.revision() > next.revision;
        let sessions = hearsay.sessions.filter(is_newer);
        let has_news = sessions.is_some();
        if let Some(sessions) = sessions {
            let sent_at = now.checked_sub(hearsay.silent_for);
            // A replica that has just started does not know since when the server is silent.
            if next.revision == Revision::default() {
                next.silent_since = sent_at;
                if !next.live {
                    next.changed_at = next.silent_since;
                }
            }
            next.replace_sessions(sessions, sent_at.unwrap_or(now), now);
        }
        self.replace(next, now);
        has_news
    }
}

impl NodeView {
    /// Adds a reservation, unless the stream has reported it: then it may already have ended.
    pub(super) fn expect(&mut self, admitted: Admitted, now: Instant) {
        let is_known = |one: &Unconfirmed| one.admitted.covers(&admitted);
        if admitted.revision > self.revision && !self.unconfirmed.iter().any(is_known) {
            self.add_unconfirmed(Unconfirmed {
                admitted,
                since: now,
                is_unasked: false,
            });
        }
    }

    fn add_unconfirmed(&mut self, new: Unconfirmed) {
        if self.unconfirmed.len() >= MAX_UNCONFIRMED {
            return;
        }
        self.reserve(&new);
        let unconfirmed = Arc::make_mut(&mut self.unconfirmed);
        unconfirmed.retain(|other| other.admitted.user != new.admitted.user);
        unconfirmed.push(new);
    }

    fn reserve(&mut self, one: &Unconfirmed) {
        let here = Arc::make_mut(&mut self.users)
            .entry(one.admitted.user.clone())
            .or_default();
        if here.reserved.is_none() {
            here.reserved = Some(one.since);
            here.reserved_after = self.revision;
            here.is_expected = true;
        }
    }

    /// Restores the expected reservations, after a report has replaced or changed the users.
    pub(super) fn reserve_unconfirmed(&mut self) {
        for one in Arc::clone(&self.unconfirmed).iter() {
            self.reserve(one);
        }
    }

    /// Ends the expectations that a report decides, before its changes are applied. These have the reservations that
    /// exist. Of a user whom the agent was not asked about, it only tells by a new session, or by coming late enough.
    pub(super) fn confirm(&mut self, report: &WatchUpdate, sent_at: Instant) {
        let revision = report.state.revision();
        self.revision = revision;
        // A new stream starts with the current state, whatever its revision is.
        let is_current = report.is_snapshot && self.followed;
        let is_decided = |server: &Self, one: &Unconfirmed| {
            if !one.is_unasked {
                return is_current || one.admitted.revision <= revision;
            }
            let mut sessions = report.changes.upserted.iter();
            one.has_expired(sent_at)
                || sessions.any(|it| it.user == one.admitted.user && !server.has_session(it))
        };
        self.end_expectations(is_decided, sent_at);
    }

    fn has_session(&self, session: &Session) -> bool {
        let here = self.users.get(&session.user);
        here.is_some_and(|here| here.sessions.iter().any(|known| known.id == session.id))
    }

    /// Ends the expectations of sessions that an open stream would have reported by now.
    pub(super) fn expire_unasked(&mut self, now: Instant) {
        self.end_expectations(|server, one| server.followed && one.has_expired(now), now);
    }

    fn end_expectations(&mut self, has_ended: impl Fn(&Self, &Unconfirmed) -> bool, now: Instant) {
        if self.unconfirmed.is_empty() {
            return;
        }
        let all = self.unconfirmed.iter().cloned();
        let (ended, open): (Vec<_>, _) = all.partition(|one| has_ended(self, one));
        self.unconfirmed = Arc::new(open);
        let users = ended.into_iter().map(|one| one.admitted.user);
        let changes = Changes {
            released: users.filter(|user| self.expects(user)).collect(),
            ..Changes::default()
        };
        self.apply(changes, now);
    }

    fn replace_sessions(&mut self, snapshot: WatchUpdate, sent_at: Instant, now: Instant) {
        let (revision, users) = (self.revision, Arc::clone(&self.users));
        self.confirm(&snapshot, sent_at);
        self.profiles = Arc::new(snapshot.profiles);
        self.users = Arc::default();
        self.apply(snapshot.changes, now);
        self.reserve_unconfirmed();
        self.date_reservations(revision, &users);
    }

    /// Returns whether the stream seems open, but has failed to report a reservation.
    pub(super) fn is_behind(&self, now: Instant) -> bool {
        let is_late = |one: &Unconfirmed| !one.is_unasked && now >= one.since + REPORT_LIMIT;
        self.followed && self.unconfirmed.iter().any(is_late)
    }
}

impl Unconfirmed {
    fn has_expired(&self, now: Instant) -> bool {
        self.is_unasked && now >= self.since + START_LIMIT
    }
}

/// As long as agents keep a reservation.
const START_LIMIT: Duration = Duration::from_secs(60);

/// Agents report a reservation while they answer the login.
const REPORT_LIMIT: Duration = Duration::from_secs(1);

/// More users than a server admits in a minute.
const MAX_UNCONFIRMED: usize = 1000;
