//! Applies what agents say about their servers: in their watch streams, in answers to logins, and to other brokers.

use std::sync::Arc;

use proto::{Generation, Load, NodeId, NodeState, Readiness, Revision};
use tokio::time::Instant;
use tracing::{info, warn};

use super::record::{Arrival, REMEMBERED_FOR};
use super::{FarmState, NodeView};
use crate::farm::failed_starts::newer_sessions;
use crate::farm::view::event::{
    Admitted, Changes, FailedStart, PeerReport, UpdateKind, WatchUpdate,
};
use crate::farm::view::occupancy::{Origin, Report, ReportKind};
use crate::farm::view::reachability::Event;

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
        if !next.reachability.is_live() {
            // Only a new stream, which begins with a snapshot, proves that a server is back. Its agent must not
            // be stopping.
            if !update.kind.is_snapshot() || update.state.readiness == Readiness::Leaving {
                return false;
            }
            self.record(node).note_arrival();
        }
        if update.kind.is_snapshot() {
            next.reachability.apply(Event::Opened(next.route()), now);
            next.problems = Arc::default();
            next.starts = Arc::default();
            // The generation increases with each start of an agent. If a copy of the server has reported a
            // higher one, the reports of this server would otherwise be ignored.
            next.state.generation = Generation::default();
        }
        if update.kind == UpdateKind::PartialSnapshot {
            // Without their last known sessions, users would get second desktops.
            let known = next.occupancy.sessions().filter(|it| !it.id.is_xpra());
            update.changes.upserted.extend(known.cloned());
        }
        let has_notices = self.apply_notices(&mut next, &mut update, now);
        let has_news = has_notices || has_news(&next, &update);
        next.reachability.apply(Event::Reported, now);
        self.apply_state(&mut next, &update.state, now);
        for failed in update.failed_starts {
            self.add_failed_start(node, &failed, now);
        }
        // An agent that has just started does not know its load yet, so it gets no sessions.
        if next.state.load.is_some() {
            self.log_joined(&mut next, now);
        }
        next.max_sessions = update.max_sessions;
        next.installs_keys = update.installs_keys;
        next.browser_sshd = if runtime::is_too_old(&next.member.advert.software) {
            // The page would misread its messages.
            Err("its agent is too old; update it".to_owned())
        } else {
            update.browser_sshd
        };
        next.clock_difference = update.clock_difference;
        if let Some(starts) = update.starts {
            next.starts = Arc::new(starts);
        }
        if let Some(problems) = update.problems {
            next.problems = problems;
        }
        let report = Report {
            kind: if update.kind.is_snapshot() {
                ReportKind::Snapshot
            } else {
                ReportKind::Changes
            },
            revision: update.state.revision(),
            profiles: update.profiles,
            changes: update.changes,
        };
        let n_more = next.occupancy.apply(report, now);
        if n_more > 0 && self.record(node).claim_log_line(now) {
            warn!(%node, n_more, "the server reports too many sessions and reservations; some are ignored");
        }
        self.replace(next, now);
        has_news
    }

    /// Applies the state in a server's answer, and the reservation for a user whom it has admitted.
    pub(in crate::farm::view) fn answered(
        &mut self,
        node: &NodeId,
        reported: &NodeState,
        admitted: Option<Admitted>,
        now: Instant,
    ) {
        let Some(mut next) = self.node(node) else {
            return;
        };
        next.reachability.apply(Event::Answered, now);
        self.apply_state(&mut next, reported, now);
        if let Some(admitted) = admitted {
            next.placed = self.record(node).place(&admitted.user, now);
            next.occupancy.expect(admitted, Origin::Admitted, now);
        }
        self.replace(next, now);
    }

    /// Applies a reservation that is not from an answer to this broker.
    pub(in crate::farm::view) fn expect(
        &mut self,
        admitted: Admitted,
        origin: Origin,
        now: Instant,
    ) {
        if let Some(mut next) = self.node(&admitted.node) {
            next.occupancy.expect(admitted, origin, now);
            self.replace(next, now);
        }
    }

    /// Applies what another broker knows of a server. Returns whether the sessions have changed.
    pub(in crate::farm::view) fn peer_reported(&mut self, peer: PeerReport, now: Instant) -> bool {
        let Some(mut next) = self.node(&peer.node) else {
            return false;
        };
        if peer.is_reached {
            next.reachability.apply(Event::ReachedByPeer, now);
        }
        let known = next.occupancy.revision();
        let is_newer = |sessions: &WatchUpdate| {
            !next.reachability.is_streaming() && sessions.state.revision() > known
        };
        let sessions = peer.sessions.filter(is_newer);
        let has_news = sessions.is_some();
        if let Some(sessions) = sessions {
            let sent_at = now.checked_sub(peer.silent_for);
            if known == Revision::default() {
                next.reachability.apply(Event::LastReport(sent_at), now);
            }
            let report = Report {
                kind: ReportKind::ThroughPeer {
                    sent_at: sent_at.unwrap_or(now),
                },
                revision: sessions.state.revision(),
                profiles: sessions.profiles,
                changes: sessions.changes,
            };
            next.occupancy.apply(report, now);
            next.max_sessions = sessions.max_sessions;
        }
        self.replace(next, now);
        has_news
    }

    /// Handles a server whose agent has a version that this broker does not understand.
    pub(in crate::farm::view) fn not_understood(&mut self, node: &NodeId, now: Instant) {
        let Some(mut next) = self.node(node) else {
            return;
        };
        let version = &next.member.advert.software;
        next.state.readiness = Readiness::NotReady {
            reason: format!("{node} has version {version}: update it"),
        };
        self.replace(next, now);
    }

    /// Warns about a server that would get more than its share of new sessions.
    pub(in crate::farm::view) fn over_share(&mut self, node: &NodeId, now: Instant) {
        if self.record(node).claim_warning(now) {
            warn!(%node, "a server would get more than its share of new sessions, so others are preferred; unless it was empty, check the load that it reports");
        }
    }

    /// Applies a state that a server has reported, unless a newer one is known. Its version increases with each
    /// change, its generation with each start of the agent.
    fn apply_state(&mut self, server: &mut NodeView, reported: &NodeState, now: Instant) {
        if reported.revision() >= server.state.revision() {
            let load = self.bounded(&server.node, reported.load, now);
            server.was_drained = match reported.readiness {
                Readiness::Draining(_) => true,
                Readiness::Ready | Readiness::Full => false,
                Readiness::NotReady { .. } | Readiness::Leaving => server.was_drained,
            };
            server.state = NodeState {
                load: load.or(server.state.load),
                // An agent that has just started has neither.
                demand: match load {
                    Some(_) => reported.demand.clone(),
                    None => server.state.demand.clone(),
                },
                ..reported.clone()
            };
        }
    }

    /// Returns a reported load with a capacity within the configured bounds.
    fn bounded(&mut self, node: &NodeId, load: Option<Load>, now: Instant) -> Option<Load> {
        let reported = load?;
        let bounded = self.view.bounds.apply(reported);
        if bounded != reported && self.record(node).claim_warning(now) {
            let cores = reported.cores;
            let memory_mb = reported.memory_total_mb;
            warn!(%node, cores, memory_mb, "a server reports more than max-server-cores or max-server-memory; only the maximum counts");
        }
        Some(bounded)
    }

    /// Adds to the history what became of a login, if this broker sent the user there. The history of the
    /// others does not have the login.
    fn add_failed_start(&mut self, node: &NodeId, failed: &FailedStart, now: Instant) {
        let FailedStart { start, is_revoked } = failed;
        let user = &start.user;
        if *is_revoked {
            return self.history.started_late(user, node);
        }
        // X2Go Client lets its user start a session instead of the offered one.
        if start.is_resume && newer_sessions(&self.view, node, start).next().is_some() {
            return;
        }
        if self.record(node).forget_placed(user, now)
            || self.history.was_offered(user, node, REMEMBERED_FOR)
        {
            self.history.start_failed(node, start);
        }
    }

    /// Logs that a server has joined or returned, once.
    fn log_joined(&mut self, server: &mut NodeView, now: Instant) {
        let node = &server.node;
        let record = self.record(node);
        let was_away = match std::mem::take(&mut record.arrival) {
            Arrival::Reported => return,
            Arrival::Joining => true,
            Arrival::Expected(until) => until < now,
        };
        if !was_away {
            server.reachability.apply(Event::NeverAway, now);
        }
        if record.claim_log_line(now) {
            info!(%node, address = %server.address, "member joined");
            if was_away {
                self.history.server_changed(node, "joined".to_owned());
            }
        }
    }
}

/// Returns whether requests have to see an update at once, apart from its notices.
fn has_news(server: &NodeView, update: &WatchUpdate) -> bool {
    update.kind.is_snapshot()
        || update.changes != Changes::default()
        || update.problems.is_some()
        || server.occupancy.has_pending()
        || *server.occupancy.reported_profiles() != update.profiles
        || server.state.counts != update.state.counts
        || server.state.readiness != update.state.readiness
}
