//! Predicts the CPU demand of the running sessions from their usage so far.
//!
//! Most users have one session, so the CPU time of a session is that of its user's slice since
//! the session started. A new session counts with the average demand, an old one with its measured
//! demand.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::{Load, SessionId, Username};

use crate::inventory::ActiveSession;

/// Reads `usage_usec` of a `cpu.stat` file of cgroup v2.
pub(super) fn cpu_usage(cpu_stat: &str) -> Option<Duration> {
    let value = cpu_stat
        .lines()
        .find_map(|line| line.strip_prefix("usage_usec "))?;
    value.trim().parse().ok().map(Duration::from_micros)
}

/// Predicts the demand, and remembers what was used before the sessions started.
#[derive(Debug, Default)]
pub(super) struct Prediction {
    /// The CPU time of the user's slice at the start of each session.
    baselines: BTreeMap<SessionId, Duration>,
    /// Whether it has predicted a demand before.
    has_begun: bool,
}

impl Prediction {
    /// Predicts the demand of `sessions` in reference cores, which have 2400 MHz. `usage` is the CPU time of
    /// each user's slice. Sessions of users without a readable slice count with average demand.
    pub(super) fn predict(
        &mut self,
        sessions: &[ActiveSession],
        usage: &BTreeMap<Username, Duration>,
        mhz: u32,
    ) -> f64 {
        let speed = f64::from(mhz) / Load::REFERENCE_MHZ;
        let mut n_of_user = BTreeMap::<&Username, f64>::new();
        for session in sessions {
            *n_of_user.entry(&session.user).or_default() += 1.0;
        }
        let mut baselines = BTreeMap::new();
        let mut sum = 0.0;
        for session in sessions {
            let active = session.active.as_secs_f64();
            // Kept while the slice can't be read.
            if let Some(known) = self.baselines.get(&session.id) {
                baselines.insert(session.id.clone(), *known);
            }
            let cpu_seconds = if let Some(of_slice) = usage.get(&session.user) {
                let baseline = self.baseline(session, *of_slice);
                baselines.insert(session.id.clone(), baseline);
                // All sessions of the user share the slice.
                let n_sessions = n_of_user.get(&session.user).copied().unwrap_or(1.0);
                of_slice.saturating_sub(baseline).as_secs_f64() * speed / n_sessions
            } else {
                AVERAGE_DEMAND * active
            };
            sum += demand(cpu_seconds, active);
        }
        self.baselines = baselines;
        self.has_begun = true;
        sum
    }

    /// Returns the baseline of a session. If the session is older than this agent process, its
    /// user's slice most likely started with it, so all of its usage counts. A session that was resumed counts
    /// like an average one until now, since the slice may have had other sessions.
    fn baseline(&self, session: &ActiveSession, usage: Duration) -> Duration {
        match self.baselines.get(&session.id) {
            Some(known) => *known,
            None if session.active < JUST_BEGUN => usage,
            None if self.has_begun => usage.saturating_sub(session.active.mul_f64(AVERAGE_DEMAND)),
            None => Duration::ZERO,
        }
    }
}

fn demand(cpu_seconds: f64, active_seconds: f64) -> f64 {
    (AVERAGE_DEMAND * CONFIDENCE + cpu_seconds) / (CONFIDENCE + active_seconds)
}

/// Demand of an average session in reference cores.
const AVERAGE_DEMAND: f64 = 0.2;
/// Running time in seconds at which average and measured demand have equal weight.
const CONFIDENCE: f64 = 600.0;
/// The load is read every three seconds, so a session that started since the last reading is younger.
const JUST_BEGUN: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use proto::{SessionId, Username};

    use super::{Prediction, cpu_usage};
    use crate::inventory::ActiveSession;

    fn user(name: &str) -> Username {
        Username::parse(name).unwrap()
    }

    fn session(user_name: &str, n: u32, active: u64) -> ActiveSession {
        ActiveSession {
            id: SessionId::parse(&format!("{user_name}-{n}")).unwrap(),
            user: user(user_name),
            active: Duration::from_secs(active),
        }
    }

    fn usage(of: &[(&str, u64)]) -> BTreeMap<Username, Duration> {
        of.iter()
            .map(|(name, seconds)| (user(name), Duration::from_secs(*seconds)))
            .collect()
    }

    #[track_caller]
    fn check(predicted: f64, expected: f64) {
        assert!(
            (predicted - expected).abs() < 1e-9,
            "{predicted} instead of {expected}"
        );
    }

    #[test]
    fn cpu_stat_is_parsed() {
        let text = "usage_usec 1500000\nuser_usec 1000000\nsystem_usec 500000\n";
        assert_eq!(cpu_usage(text), Some(Duration::from_millis(1500)));
        assert_eq!(cpu_usage("nr_periods 0\n"), None);
        assert_eq!(cpu_usage("usage_usec x\n"), None);
    }

    #[test]
    fn weight_of_measured_demand_grows_with_running_time() {
        let predict = |active, used| {
            let sessions = [session("alice", 1, active)];
            Prediction::default().predict(&sessions, &usage(&[("alice", used)]), 2400)
        };
        check(predict(0, 0), 0.2);
        // CPU time from before the session does not count.
        check(predict(0, 5000), 0.2);
        check(predict(600, 600), (120.0 + 600.0) / 1200.0);
        check(predict(600, 0), 120.0 / 1200.0);
    }

    #[test]
    fn usage_counts_from_session_start_in_reference_cores() {
        let mut prediction = Prediction::default();
        check(
            prediction.predict(&[session("alice", 1, 0)], &usage(&[("alice", 100)]), 4800),
            0.2,
        );
        let later =
            prediction.predict(&[session("alice", 1, 600)], &usage(&[("alice", 160)]), 4800);
        check(later, (120.0 + 2.0 * 60.0) / 1200.0);
    }

    #[test]
    fn earlier_usage_of_the_slice_never_counts_for_a_known_or_resumed_session() {
        let mut prediction = Prediction::default();
        let slice = |used| usage(&[("alice", used)]);
        check(
            prediction.predict(&[session("alice", 1, 0)], &slice(90_000), 2400),
            0.2,
        );
        // The slice can't be read, or the session is suspended.
        for sessions in [vec![session("alice", 1, 300)], vec![]] {
            prediction.predict(&sessions, &usage(&[]), 2400);
            let predicted = prediction.predict(&[session("alice", 1, 600)], &slice(90_120), 2400);
            check(predicted, 0.2);
        }
    }

    #[test]
    fn sessions_of_one_user_share_the_usage_of_the_slice() {
        let sessions = [session("alice", 1, 600), session("alice", 2, 600)];
        let predicted = Prediction::default().predict(&sessions, &usage(&[("alice", 600)]), 2400);
        check(predicted, 2.0 * (120.0 + 300.0) / 1200.0);
    }

    #[test]
    fn unreadable_slice_counts_as_average_demand() {
        let sessions = [session("alice", 1, 5000), session("bob", 1, 600)];
        let predicted = Prediction::default().predict(&sessions, &usage(&[("bob", 600)]), 2400);
        check(predicted, 0.2 + (120.0 + 600.0) / 1200.0);
    }
}
