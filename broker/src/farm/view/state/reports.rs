//! Checks of what servers report about themselves.

use std::time::Duration;

use proto::{Load, NodeId};
use tokio::time::Instant;
use tracing::warn;

use super::{FarmState, NodeRecord};

impl FarmState {
    /// Returns a reported load with a capacity within the configured bounds.
    pub(super) fn bounded(
        &mut self,
        node: &NodeId,
        load: Option<Load>,
        now: Instant,
    ) -> Option<Load> {
        let reported = load?;
        let bounded = self.bounds.apply(reported);
        if bounded != reported && self.claim_warning(node, now) {
            let cores = reported.cores;
            let memory_mb = reported.memory_total_mb;
            warn!(%node, cores, memory_mb, "a server reports more than max-server-cores or max-server-memory; only the maximum counts");
        }
        Some(bounded)
    }

    /// Warns about a server that would get more than its share of new sessions.
    pub(in crate::farm::view) fn over_share(&mut self, node: &NodeId, now: Instant) {
        if self.claim_warning(node, now) {
            warn!(%node, "a server would get more than its share of new sessions, so others are preferred; if it was not empty before, check the load that it reports");
        }
    }

    /// Returns whether a warning about this server is allowed now, and counts it. The rate is limited,
    /// since each login could cause one.
    fn claim_warning(&mut self, node: &NodeId, now: Instant) -> bool {
        let record = self.record(node);
        let last = record.warned_at;
        let is_due = last.is_none_or(|at| now.saturating_duration_since(at) >= WARN_EVERY);
        if is_due {
            record.warned_at = Some(now);
        }
        is_due
    }
}

impl NodeRecord {
    /// Returns whether a log line and an event are allowed for a message of this server, and counts
    /// them. Without a limit, a hostile server could push all others out of the history.
    pub(super) fn claim_log_line(&mut self, now: Instant) -> bool {
        claim(&mut self.log_due, LOG_EVERY, LOG_BURST, now)
    }

    /// The same for an event about a session that was suspended or ended. A server can end many at once.
    pub(super) fn claim_ended_session(&mut self, now: Instant) -> bool {
        claim(&mut self.ended_due, ENDED_EVERY, ENDED_BURST, now)
    }
}

/// Returns whether another event is allowed, and counts it. `due` is when the full limit is available again.
fn claim(due: &mut Option<Instant>, every: Duration, burst: u32, now: Instant) -> bool {
    let next_due = due.map_or(now, |due| due.max(now)) + every;
    let is_allowed = next_due <= now + every * burst;
    if is_allowed {
        *due = Some(next_due);
    }
    is_allowed
}

/// Visible in the log, but not once per login.
const WARN_EVERY: Duration = Duration::from_secs(600);

/// About 3000 lines per day: a small part of the history.
const LOG_EVERY: Duration = Duration::from_secs(30);

/// At this rate, a server alone fills the history in 16 hours.
const ENDED_EVERY: Duration = Duration::from_secs(3);

/// A restart needs a few lines.
const LOG_BURST: u32 = 20;

/// More than the sessions of a server, all of which a drain can end.
const ENDED_BURST: u32 = 1000;
