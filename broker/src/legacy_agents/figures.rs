//! Converts the load figures of a legacy agent (x2gobroker 0.0.4.3) into the node state that placement uses.
//!
//! A legacy agent reports a mean load and free memory. Placement compares these with the states of
//! mesh agents, so missing values are estimated such that legacy servers are neither preferred nor
//! avoided.

use std::time::Duration;

use proto::{Counts, Generation, Load, NodeId, NodeState, Readiness, Version};
use tokio::time::Instant;

use super::answer::CheckLoad;

/// Load and session counts from one legacy agent.
#[derive(Clone, Debug, Default)]
pub(super) struct Figures {
    load: Option<(CheckLoad, Instant)>,
    /// Highest free memory seen so far: an estimate of the memory for sessions.
    max_memory_mb: u64,
    /// Highest frequency seen so far. The current one varies with the load.
    max_mhz: u32,
    /// Session counts per server, from the agent's session database.
    pub(super) sessions: Vec<(NodeId, u32)>,
}

impl Figures {
    pub(super) fn set_load(&mut self, sample: CheckLoad, now: Instant) {
        self.max_memory_mb = self.max_memory_mb.max(sample.memory_available_mb);
        self.max_mhz = self.max_mhz.max(sample.mhz);
        self.load = Some((sample, now));
    }

    /// Returns the number of sessions on a server. `is_server` tells whether a name is one of its names.
    pub(super) fn n_sessions(&self, is_server: impl Fn(&NodeId) -> bool) -> u32 {
        self.sessions
            .iter()
            .filter(|(node, _)| is_server(node))
            .fold(0, |sum, (_, n)| sum.saturating_add(*n))
    }

    /// Returns the load unless it is older than [`MAX_AGE`].
    pub(super) fn load(&self, now: Instant) -> Option<Load> {
        let (sample, at) = self.load.as_ref()?;
        if now.saturating_duration_since(*at) > MAX_AGE {
            return None;
        }
        let used = self
            .max_memory_mb
            .saturating_sub(sample.memory_available_mb);
        Some(Load {
            cores: sample.cores,
            mhz: self.max_mhz,
            memory_total_mb: self.max_memory_mb,
            memory_used_mb: used,
            load1: sample.load_average,
            load5: sample.load_average,
            ..Load::default()
        })
    }
}

/// Returns the state of a legacy server. `in_flight` is the number of users who were just sent there.
pub(super) fn state(load: Option<Load>, n_sessions: u32, in_flight: u32) -> NodeState {
    NodeState {
        generation: Generation::default(),
        version: Version::default(),
        counts: Counts {
            active: n_sessions,
            reserved: in_flight,
            ..Counts::default()
        },
        load: Some(load.unwrap_or_else(|| estimated_load(n_sessions))),
        demand: None,
        readiness: Readiness::Ready,
        shutdown_at: None,
        drained_at: None,
        planned: None,
        closes_soon: false,
    }
}

/// Estimates the load of a server that reports none: a medium server with average sessions. Such
/// servers differ only in their session counts, as in the original.
fn estimated_load(n_sessions: u32) -> Load {
    let n = f64::from(n_sessions);
    Load {
        cores: 4,
        mhz: 2400,
        memory_total_mb: 16_000,
        memory_used_mb: 2_000 + 500 * u64::from(n_sessions),
        load1: 0.2 * n,
        load5: 0.2 * n,
        ..Load::default()
    }
}

/// Three polling intervals.
const MAX_AGE: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::Instant;

    use super::{CheckLoad, Figures, MAX_AGE, state};
    use crate::placement::{Estimates, Score};

    fn sample(load_average: f64, memory_available_mb: u64) -> CheckLoad {
        CheckLoad {
            load_average,
            memory_available_mb,
            cores: 4,
            mhz: 2400,
        }
    }

    fn score(figures: &Figures, n_sessions: u32, in_flight: u32, now: Instant) -> f64 {
        let state = state(figures.load(now), n_sessions, in_flight);
        let score = Score::from_state(&state, None, &Estimates::default());
        assert!(score.shortage == crate::placement::Shortage::None);
        score.load()
    }

    #[test]
    fn load_memory_use_and_logins_worsen_the_score() {
        let now = Instant::now();
        let mut idle = Figures::default();
        idle.set_load(sample(0.1, 16_000), now);
        let mut busy = idle.clone();
        busy.set_load(sample(3.0, 16_000), now);
        let mut full = idle.clone();
        full.set_load(sample(0.1, 6_000), now);
        let best = score(&idle, 0, 0, now);
        assert!(score(&busy, 0, 0, now) > best);
        assert!(score(&full, 0, 0, now) > best);
        assert!(score(&idle, 0, 2, now) > best);
    }

    #[test]
    fn servers_without_load_compare_by_sessions() {
        let none = Figures::default();
        let now = Instant::now();
        assert!(score(&none, 3, 0, now) > score(&none, 1, 0, now));
        assert!(score(&none, 1, 1, now) > score(&none, 1, 0, now));
    }

    #[test]
    fn old_load_expires() {
        let now = Instant::now();
        let mut figures = Figures::default();
        figures.set_load(sample(1.0, 8_000), now);
        assert!(figures.load(now + MAX_AGE).is_some());
        assert!(
            figures
                .load(now + MAX_AGE + Duration::from_secs(1))
                .is_none()
        );
    }
}
