//! Polling with a time limit and a status text.

use std::fmt;
use std::time::{Duration, Instant};

/// The result of one probe.
#[derive(Debug)]
pub enum Progress<T> {
    /// The wait is over.
    Ready(T),
    /// Keep waiting. The text says what is missing ("node 3 still sees 2 members").
    NotYet(String),
    /// Stop waiting, for this reason.
    Failed(String),
}

impl<T> Progress<T> {
    /// Converts a result. An error means [`Progress::NotYet`].
    pub fn retry<E: fmt::Display>(result: Result<T, E>) -> Self {
        match result {
            Ok(value) => Self::Ready(value),
            Err(error) => Self::NotYet(format!("{error:#}")),
        }
    }
}

impl Progress<()> {
    /// [`Progress::Ready`] if `condition` holds, else [`Progress::NotYet`] with `status`.
    pub fn when(condition: bool, status: impl FnOnce() -> String) -> Self {
        if condition {
            Self::Ready(())
        } else {
            Self::NotYet(status())
        }
    }
}

/// Why a wait failed. The text contains the last status.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
pub enum WaitError {
    /// The limit passed.
    #[error("still waiting after {limit:?}: {last}")]
    TimedOut {
        /// The time limit.
        limit: Duration,
        /// The last status.
        last: String,
    },
    /// The probe returned [`Progress::Failed`].
    #[error("gave up after {after:?}: {why}")]
    Failed {
        /// The time since the start of the wait.
        after: Duration,
        /// The reason that the probe gave.
        why: String,
    },
}

/// The text of [`fmt::Display`], which is what a failed `unwrap` shows.
impl fmt::Debug for WaitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Waits until `probe` is ready. Panics with its last status after [`TIMEOUT`].
#[track_caller]
pub fn wait_until<T>(probe: impl FnMut() -> Progress<T>) -> T {
    wait_for(TIMEOUT, probe).unwrap()
}

/// Calls `probe` repeatedly until it is ready, but at least once, for about `limit` at most.
/// The error contains the last status.
pub fn wait_for<T>(
    limit: Duration,
    mut probe: impl FnMut() -> Progress<T>,
) -> Result<T, WaitError> {
    let (begun, mut pause) = (now(), FIRST_PAUSE);
    loop {
        let probed = now();
        let progress = probe();
        let after = begun.elapsed();
        match progress {
            Progress::Ready(value) => return Ok(value),
            Progress::Failed(why) => return Err(WaitError::Failed { after, why }),
            Progress::NotYet(last) if after >= limit => {
                return Err(WaitError::TimedOut { limit, last });
            }
            Progress::NotYet(_) => {
                let cost = probed.elapsed();
                // The longer a wait has lasted, the less a late probe adds to it.
                let late_rest = (cost * 20).min(after / 20);
                let rest = (cost * 3).clamp(pause, LONGEST_REST).max(late_rest);
                std::thread::sleep(rest.min(limit.saturating_sub(after)));
                pause = (pause * 2).min(LONGEST_PAUSE);
            }
        }
    }
}

/// Returns the current time. The only place in the harness that may call [`Instant::now`].
#[expect(
    clippy::disallowed_methods,
    reason = "tests of real processes measure real time"
)]
pub fn now() -> Instant {
    Instant::now()
}

/// The time limit of all waits for something that must happen. A real session takes seconds to start on an
/// idle machine, and minutes on a busy one.
pub const TIMEOUT: Duration = Duration::from_secs(240);
/// Short, so that times measured by waiting are accurate.
const FIRST_PAUSE: Duration = Duration::from_millis(2);
/// Long, so that waiting uses almost no CPU.
const LONGEST_PAUSE: Duration = Duration::from_millis(50);
/// After a slow probe, such as one that starts programs, the pause is three times as long as the probe, up to
/// this limit at first. Otherwise waiting tests would take the CPU from what they wait for.
const LONGEST_REST: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_contains_the_last_status() {
        let mut n_probes = 0;
        let limit = Duration::from_millis(20);
        let missed = wait_for::<()>(limit, || {
            n_probes += 1;
            Progress::NotYet(format!("probe {n_probes}"))
        });
        assert_eq!(
            missed,
            Err(WaitError::TimedOut {
                limit,
                last: format!("probe {n_probes}")
            })
        );
    }

    #[test]
    fn failed_probe_ends_the_wait_immediately() {
        let mut n_probes = 0;
        let failed = wait_for::<()>(Duration::from_secs(60), || {
            n_probes += 1;
            Progress::Failed("the process is gone".to_owned())
        });
        assert_eq!(n_probes, 1);
        assert!(failed.is_err_and(|error| error.to_string().contains("the process is gone")));
    }
}
