//! Predicts the CPU demand of the running sessions from their usage so far.
//!
//! Most users have one session, so the CPU time of a session is that of its user's slice since
//! the session started. A new session counts with the average demand, an old one with its measured
//! demand.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::{SessionId, Username};

use super::sample::Sample;
use crate::inventory::LiveSession;

/// Predicts the demand, and remembers what was used before the sessions started.
#[derive(Debug, Default)]
pub(super) struct Prediction {
    /// The CPU time of the user's slice at the start of each session.
    baselines: BTreeMap<SessionId, Duration>,
    /// Whether it has predicted a demand before.
    has_begun: bool,
}

impl Prediction {
    /// Predicts the demand of each running session in reference cores, which have 2400 MHz. Sessions of users without a
    /// readable slice count with average demand.
    pub(super) fn predict<'s>(
        &mut self,
        sessions: &'s [LiveSession],
        sample: &Sample,
    ) -> BTreeMap<&'s SessionId, f64> {
        let running = sessions
            .iter()
            .filter_map(|session| Some((session, session.active?)));
        let mut n_of_user = BTreeMap::<&Username, f64>::new();
        for (session, _) in running.clone() {
            *n_of_user.entry(&session.user).or_default() += 1.0;
        }
        let mut baselines = BTreeMap::new();
        let mut demands = BTreeMap::new();
        for (LiveSession { id, user, .. }, active) in running {
            let usage = sample.users.get(user).and_then(|slice| slice.cpu_time);
            // Kept while the slice can't be read.
            let known = self.baselines.get(id).copied();
            let baseline = known.or_else(|| Some(self.first_baseline(active, usage?)));
            baselines.extend(baseline.map(|baseline| (id.clone(), baseline)));
            let cpu_seconds = match usage.zip(baseline) {
                Some((usage, baseline)) => {
                    // All sessions of the user share the slice.
                    let n_sessions = n_of_user.get(user).copied().unwrap_or(1.0);
                    usage.saturating_sub(baseline).as_secs_f64() * sample.speed() / n_sessions
                }
                None => AVERAGE_DEMAND * active.as_secs_f64(),
            };
            demands.insert(id, demand(cpu_seconds, active.as_secs_f64()));
        }
        self.baselines = baselines;
        self.has_begun = true;
        demands
    }

    /// Returns the baseline of a session that has none yet. If the session is older than this agent process, its
    /// user's slice most likely started with it, so all of its usage counts. A session that was resumed counts
    /// like an average one until now, since the slice may have had other sessions.
    fn first_baseline(&self, active: Duration, usage: Duration) -> Duration {
        if active < JUST_BEGUN {
            usage
        } else if self.has_begun {
            usage.saturating_sub(active.mul_f64(AVERAGE_DEMAND))
        } else {
            Duration::ZERO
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
    use std::time::Duration;

    use proto::{SessionId, Username};

    use super::{LiveSession, Prediction, Sample};
    use crate::host::load::GroupSample;

    fn session(user: &str, n: u32, active: u64) -> LiveSession {
        LiveSession {
            id: SessionId::parse(&format!("{user}-{n}")).unwrap(),
            user: Username::parse(user).unwrap(),
            profile: None,
            age: Duration::from_secs(active),
            active: Some(Duration::from_secs(active)),
        }
    }

    fn usage(seconds_of_users: &[(&str, u64)]) -> Sample {
        let slice = |(user, seconds): &(&str, u64)| {
            let slice = GroupSample {
                cpu_time: Some(Duration::from_secs(*seconds)),
                ..GroupSample::default()
            };
            (Username::parse(user).unwrap(), slice)
        };
        Sample {
            users: seconds_of_users.iter().map(slice).collect(),
            ..Sample::default()
        }
    }

    impl Prediction {
        fn total(&mut self, sessions: &[LiveSession], sample: &Sample, mhz: u32) -> f64 {
            let sample = Sample {
                mhz,
                ..sample.clone()
            };
            self.predict(sessions, &sample).values().sum()
        }
    }

    #[track_caller]
    fn check(predicted: f64, expected: f64) {
        assert!(
            (predicted - expected).abs() < 1e-9,
            "{predicted} instead of {expected}"
        );
    }

    #[test]
    fn weight_of_measured_demand_grows_with_running_time() {
        let predict = |active, used| {
            let sessions = [session("alice", 1, active)];
            Prediction::default().total(&sessions, &usage(&[("alice", used)]), 2400)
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
            prediction.total(&[session("alice", 1, 0)], &usage(&[("alice", 100)]), 4800),
            0.2,
        );
        let later = prediction.total(&[session("alice", 1, 600)], &usage(&[("alice", 160)]), 4800);
        check(later, (120.0 + 2.0 * 60.0) / 1200.0);
    }

    #[test]
    fn earlier_usage_of_the_slice_never_counts_for_a_known_or_resumed_session() {
        let mut prediction = Prediction::default();
        let slice = |used| usage(&[("alice", used)]);
        check(
            prediction.total(&[session("alice", 1, 0)], &slice(90_000), 2400),
            0.2,
        );
        // The slice can't be read, or the session is suspended.
        for sessions in [vec![session("alice", 1, 300)], vec![]] {
            prediction.total(&sessions, &usage(&[]), 2400);
            let predicted = prediction.total(&[session("alice", 1, 600)], &slice(90_120), 2400);
            check(predicted, 0.2);
        }
    }

    #[test]
    fn sessions_of_one_user_share_the_usage_of_the_slice() {
        let sessions = [session("alice", 1, 600), session("alice", 2, 600)];
        let predicted = Prediction::default().total(&sessions, &usage(&[("alice", 600)]), 2400);
        check(predicted, 2.0 * (120.0 + 300.0) / 1200.0);
    }

    #[test]
    fn unreadable_slice_counts_as_average_demand() {
        let sessions = [session("alice", 1, 5000), session("bob", 1, 600)];
        let predicted = Prediction::default().total(&sessions, &usage(&[("bob", 600)]), 2400);
        check(predicted, 0.2 + (120.0 + 600.0) / 1200.0);
    }
}
