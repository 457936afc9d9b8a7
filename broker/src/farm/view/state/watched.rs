//! Updates from the watch stream of a server, in which its agent reports.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use proto::{Generation, NodeId, Problem, Readiness, Revision, SessionId, Username};
use tokio::time::Instant;
use tracing::{info, warn};

use super::{FarmState, NodeView, SUSPICION};
use crate::farm::view::event::{Changes, FailedStart, WatchUpdate};
use crate::farm::view::{Unreachable, UserOnServer};

impl FarmState {
    /// Applies an update from a server's watch stream. Returns whether more than its load has changed. The
    /// caller has to call [`Self::reindex`] then.
    pub(in crate::farm::view) fn watched(
        &mut self,
        node: &NodeId,
        mut update: WatchUpdate,
        now: Instant,
    ) -> bool {
        let Some(mut next) = self.node(node) else {
            return false;
        };
        if !next.live {
            // Only a new stream, which begins with a snapshot, proves that a server is back. Its agent must not
            // be stopping.
            let is_back = update.is_snapshot && update.state.readiness != Readiness::Leaving;
            if !is_back {
                return false;
            }
            next.live = true;
            self.record(node).is_joining = true;
        }
        let earlier = (next.revision, Arc::clone(&next.users));
        if update.is_snapshot {
            // A stream that replaces an open one does not show that logins work again.
            if !next.followed {
                next.silent_since = None;
            }
            next.followed = true;
            if next.is_reached_directly() {
                next.broken_link = None;
            }
            next.unreachable = None;
            next.problems = Arc::default();
            // The generation increases with each start of an agent. If a copy of the server has reported a
            // higher one, the reports of this server would otherwise be ignored.
            next.state.generation = Generation::default();
        }
        let has_changes = update.changes != Changes::default();
        let has_notices = self.apply_notices(&mut next, &mut update, now);
        let has_news = update.is_snapshot
            || has_notices
            || has_changes
            || !next.unconfirmed.is_empty()
            || *next.profiles != update.profiles
            || update.problems.is_some()
            || next.state.counts != update.state.counts
            || next.state.readiness != update.state.readiness;
        self.report(&mut next, &update.state, now);
        next.confirm(&update, now);
        if update.is_snapshot {
            next.users = Arc::default();
        }
        for failed in update.failed_starts {
            self.add_failed_start(node, &failed, now);
        }
        // An agent that has just started does not know its load yet, so it gets no sessions.
        if next.state.load.is_some() {
            self.log_joined(&next, now);
        }
        if *next.profiles != update.profiles {
            next.profiles = Arc::new(update.profiles);
        }
        next.installs_keys = update.installs_keys;
        next.browser_host_key = update.browser_host_key;
        next.clock_difference = update.clock_difference;
        if let Some(problems) = update.problems {
            next.problems = problems;
        }
        if has_changes || update.is_snapshot {
            let n_more = next.apply(update.changes, now);
            next.reserve_unconfirmed();
            next.date_reservations(earlier.0, &earlier.1);
            if n_more > 0 && self.record(node).claim_log_line(now) {
                warn!(%node, n_more, "the server reports too many sessions and reservations; some are ignored");
            }
        }
        self.replace(next, now);
        has_news
    }

    /// Adds to the history what became of a login, if this replica sent the user there. The history of the
    /// others does not have the login.
    fn add_failed_start(&mut self, node: &NodeId, failed: &FailedStart, now: Instant) {
        let missed = format!("on {node}: no session was started");
        if failed.is_revoked {
            let what = format!("on {node}: the session has started after all");
            return self.history.correct(&failed.user, node, &missed, what);
        }
        if !self.record(node).forget_placed(&failed.user, now) {
            return;
        }
        let what = match failed.lasted {
            None => missed,
            Some(seconds) => format!("on {node}: the session ended after {seconds} s"),
        };
        self.history.login(&failed.user, node.as_str(), what);
    }

    /// Logs that a server has joined or returned, once.
    fn log_joined(&mut self, server: &NodeView, now: Instant) {
        let node = &server.node;
        let record = self.record(node);
        if !record.is_joining {
            return;
        }
        record.is_joining = false;
        if record.claim_log_line(now) {
            info!(%node, address = %server.address, "member joined");
            self.history.server_changed(node, "joined".to_owned());
        }
    }

    /// Handles a broken watch stream. The server's sessions may be outdated until the stream is
    /// open again, and logins try other servers first. Returns whether it was open.
    pub(in crate::farm::view) fn watch_broke(&mut self, node: &NodeId, now: Instant) -> bool {
        let Some(mut next) = self.node(node) else {
            return false;
        };
        if !next.followed {
            return false;
        }
        next.followed = false;
        next.silent_since = Some(now);
        next.suspect_until = Some(now + SUSPICION);
        self.replace(next, now);
        self.record(node).stream_broke_at = Some(now);
        true
    }

    /// Remembers why the watch stream of a server can't be opened.
    pub(in crate::farm::view) fn unreachable(&mut self, node: &NodeId, why: Problem, now: Instant) {
        let Some(mut next) = self.node(node) else {
            return;
        };
        let since = next.unreachable.as_ref().map_or(now, |known| known.since);
        next.unreachable = Some(Arc::new(Unreachable { since, why }));
        self.replace(next, now);
    }

    /// Handles a server whose agent has a version that this replica does not understand.
    pub(in crate::farm::view) fn not_understood(&mut self, node: &NodeId, now: Instant) {
        let Some(mut next) = self.node(node) else {
            return;
        };
        let version = next.member.as_ref().map(|member| &member.advert.software);
        let version = version.map_or("", String::as_str);
        next.state.readiness = Readiness::NotReady {
            reason: format!("{node} has version {version}: update it"),
        };
        self.replace(next, now);
    }
}

impl NodeView {
    /// Gives each reservation its age and the last state without it. `users` are those of the previous `revision`.
    pub(super) fn date_reservations(
        &mut self,
        revision: Revision,
        users: &HashMap<Username, UserOnServer>,
    ) {
        let all = Arc::make_mut(&mut self.users).iter_mut();
        for (user, here) in all.filter(|(_, here)| here.reserved.is_some()) {
            let known = users.get(user).filter(|it| it.reserved.is_some());
            here.reserved = known.map_or(here.reserved, |it| it.reserved);
            here.reserved_after = known.map_or(revision, |it| it.reserved_after);
        }
    }

    /// Applies changes of the sessions and reservations. Returns how many are ignored, because the server has too
    /// many.
    pub(super) fn apply(&mut self, changes: Changes, now: Instant) -> usize {
        let users = Arc::make_mut(&mut self.users);
        let outdated: HashSet<&SessionId> = changes
            .upserted
            .iter()
            .map(|session| &session.id)
            .chain(&changes.removed)
            .collect();
        // The agent may learn the full name of a user later, so a session can change its user.
        for of_user in users.values_mut() {
            of_user
                .sessions
                .retain(|session| !outdated.contains(&session.id));
        }
        for user in &changes.released {
            if let Some(of_user) = users.get_mut(user) {
                of_user.reserved = None;
            }
        }
        users.retain(|_, of_user| !of_user.sessions.is_empty() || of_user.reserved.is_some());
        let n_known = users
            .values()
            .map(|of_user| 1 + of_user.sessions.len())
            .sum();
        let n_free = MAX_ENTRIES.saturating_sub(n_known);
        let n_new = changes.upserted.len() + changes.reserved.len();
        let n_free_for_reservations = n_free.saturating_sub(changes.upserted.len());
        for session in changes.upserted.into_iter().take(n_free) {
            users
                .entry(session.user.clone())
                .or_default()
                .sessions
                .push(session);
        }
        for user in changes.reserved.into_iter().take(n_free_for_reservations) {
            let of_user = users.entry(user).or_default();
            of_user.reserved.get_or_insert(now);
            of_user.is_expected = false;
        }
        n_new.saturating_sub(n_free)
    }
}

/// Users and sessions of one server: several times as many as a large server has. Each change copies
/// all, so a hostile server must not report more.
pub(super) const MAX_ENTRIES: usize = 5_000;
