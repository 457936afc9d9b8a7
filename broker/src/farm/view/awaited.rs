//! Whether users wait for a server that has their desktop and can't resume it.

use std::time::Duration;

use proto::{Readiness, Username};
use tokio::time::Instant;

use super::{FarmView, NodeView};

impl NodeView {
    pub(super) fn can_serve(&self) -> bool {
        let refuses = matches!(
            self.state.readiness,
            Readiness::NotReady { .. } | Readiness::Leaving
        );
        self.reachability.is_streaming() && !refuses
    }

    /// Returns whether its silence is too short to tell a dead host from a network outage. `patience` can shorten that
    /// time.
    #[must_use]
    pub fn may_return(&self, patience: Duration, now: Instant) -> bool {
        let reachability = &self.reachability;
        let has_shut_down = self.is_leaving() && reachability.has_ended_with_its_agent(now);
        !has_shut_down && reachability.was_alive_within(patience.min(SHORT_OUTAGE), now)
    }
}

impl FarmView {
    /// Returns whether a user waits for a server that can't resume their desktop, provided that its host is alive.
    #[must_use]
    pub fn is_awaited(
        &self,
        server: &NodeView,
        user: &Username,
        patience: Duration,
        now: Instant,
    ) -> bool {
        let since = self.unavailable_for(server, user, now);
        !server.waiting.has_ended(now)
            && since.map_or(Duration::ZERO, |since| now - since) < patience
    }

    /// Returns the users who have had to wait for a server, and would have to again.
    pub fn waiting_users<'a>(
        &'a self,
        server: &'a NodeView,
        patience: Duration,
        now: Instant,
    ) -> impl Iterator<Item = &'a Username> {
        let still_waits = move |(user, told_at): &(&Username, &Instant)| {
            let here = server.occupancy.get(user);
            let was_alive = |at| server.reachability.was_alive_within(SHORT_OUTAGE, at);
            // Without a recent sign of life, the user was told because the host answered a probe.
            let is_alive = was_alive(now) || !was_alive(**told_at);
            (!here.sessions.is_empty() || here.reservation.is_some())
                && self.unavailable_for(server, user, now).is_some()
                && is_alive
                && self.is_awaited(server, user, patience, now)
        };
        let told = server.waiting.told.iter();
        told.filter(still_waits).map(|(user, _)| user)
    }

    fn unavailable_for(&self, server: &NodeView, user: &Username, now: Instant) -> Option<Instant> {
        let refused = server.refused_users.since(user, now);
        let unavailable = self.unavailable_since(server);
        unavailable.into_iter().chain(refused).min()
    }
}

/// A switch restarts, or a virtual machine moves, within this time.
const SHORT_OUTAGE: Duration = Duration::from_mins(1);
