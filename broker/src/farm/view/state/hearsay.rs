//! What is known of a server from other sources than its stream: from its answers to logins, and from other
//! replicas. It counts until the stream has caught up.

use std::sync::Arc;
use std::time::Duration;

use proto::Revision;
use tokio::time::Instant;

use super::{FarmState, NodeView};
use crate::farm::view::BrokenLink;
use crate::farm::view::event::{Admitted, Changes, Hearsay, WatchUpdate};

impl FarmState {
    /// Applies a reservation that is not from an answer to this replica.
    pub(in crate::farm::view) fn expected(&mut self, admitted: Admitted, now: Instant) {
        if let Some(mut next) = self.node(&admitted.node) {
            next.expect(admitted, now);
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
            // A replica that has just started does not know since when the server is silent.
            if next.revision == Revision::default() {
                next.silent_since = now.checked_sub(hearsay.silent_for);
                if !next.live {
                    next.changed_at = next.silent_since;
                }
            }
            next.replace_sessions(sessions, now);
        }
        self.replace(next, now);
        has_news
    }
}

impl NodeView {
    /// Adds a reservation, unless the stream has reported it: then it may already have ended.
    pub(super) fn expect(&mut self, admitted: Admitted, now: Instant) {
        if !self.lacks(&admitted) || self.unconfirmed.len() >= MAX_UNCONFIRMED {
            return;
        }
        self.reserve(&admitted, now);
        let unconfirmed = Arc::make_mut(&mut self.unconfirmed);
        unconfirmed.retain(|(other, _)| other.user != admitted.user);
        unconfirmed.push((admitted, now));
    }

    fn lacks(&self, admitted: &Admitted) -> bool {
        let mut unconfirmed = self.unconfirmed.iter();
        admitted.revision > self.revision && !unconfirmed.any(|(known, _)| known.covers(admitted))
    }

    fn reserve(&mut self, admitted: &Admitted, now: Instant) {
        let here = Arc::make_mut(&mut self.users)
            .entry(admitted.user.clone())
            .or_default();
        if here.reserved.is_none() {
            here.reserved = Some(now);
            here.reserved_after = self.revision;
            here.is_expected = true;
        }
    }

    /// Ends the expectations up to a state, before its changes are applied. These have the reservations that exist.
    pub(super) fn confirm(&mut self, revision: Revision, now: Instant) {
        self.revision = revision;
        if self.unconfirmed.is_empty() {
            return;
        }
        let ended = Arc::make_mut(&mut self.unconfirmed)
            .extract_if(.., |(one, _)| one.revision <= revision);
        let users = ended.map(|(admitted, _)| admitted.user);
        let changes = Changes {
            released: users
                .filter(|user| self.users.get(user).is_some_and(|it| it.is_expected))
                .collect(),
            ..Changes::default()
        };
        self.apply(changes, now);
    }

    fn replace_sessions(&mut self, snapshot: WatchUpdate, now: Instant) {
        self.confirm(snapshot.state.revision(), now);
        self.profiles = Arc::new(snapshot.profiles);
        self.users = Arc::default();
        self.apply(snapshot.changes, now);
        for (admitted, _) in Arc::clone(&self.unconfirmed).iter() {
            self.reserve(admitted, now);
        }
    }

    /// Returns whether the stream seems open, but has failed to report a reservation.
    pub(super) fn is_behind(&self, now: Instant) -> bool {
        let is_late = |(_, since): &(Admitted, Instant)| now >= *since + REPORT_LIMIT;
        self.followed && self.unconfirmed.iter().any(is_late)
    }
}

/// Agents report a reservation while they answer the login.
const REPORT_LIMIT: Duration = Duration::from_secs(1);

/// More users than a server admits in a minute.
const MAX_UNCONFIRMED: usize = 1000;
