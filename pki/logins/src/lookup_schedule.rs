//! The schedule for looking up the users and groups that a configuration lists.

use std::ops::RangeInclusive;
use std::time::Duration;

use tokio::time::Instant;

/// Decides when names are looked up again: all of them periodically, because accounts are added and
/// removed, and missing ones sooner, because a directory service may be starting.
#[derive(Debug)]
pub struct LookupSchedule {
    pauses: LookupPauses,
    retry_pause: Duration,
    refresh_at: Instant,
}

/// The shortest and longest pauses between lookups.
#[derive(Debug)]
pub struct LookupPauses {
    /// While names are missing. The pause doubles with each retry.
    pub retry: RangeInclusive<Duration>,
    /// Between lookups of all names. The pause grows with the duration of the lookup.
    pub refresh: RangeInclusive<Duration>,
}

/// The reason for a lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lookup {
    /// Some names are missing.
    Retry,
    /// All names are due.
    Refresh,
}

impl LookupSchedule {
    /// Creates a schedule whose first refresh follows the shortest pause.
    pub fn new(pauses: LookupPauses, now: Instant) -> Self {
        Self {
            retry_pause: *pauses.retry.start(),
            refresh_at: now + *pauses.refresh.start(),
            pauses,
        }
    }

    /// Returns the time of the next lookup, and its reason.
    pub fn next(&mut self, now: Instant, are_all_found: bool) -> (Instant, Lookup) {
        if are_all_found {
            self.retry_pause = *self.pauses.retry.start();
            return (self.refresh_at, Lookup::Refresh);
        }
        let retry_at = now + self.retry_pause;
        self.retry_pause = (self.retry_pause * 2).min(*self.pauses.retry.end());
        if retry_at < self.refresh_at {
            (retry_at, Lookup::Retry)
        } else {
            (self.refresh_at, Lookup::Refresh)
        }
    }

    /// Records a lookup of all names that has just ended.
    pub fn refreshed(&mut self, now: Instant, took: Duration) {
        let limits = &self.pauses.refresh;
        self.refresh_at = now + (took * PAUSE_FACTOR).clamp(*limits.start(), *limits.end());
    }
}

/// Long lists must not keep the directory service busy: it works for them at most 1 % of the time.
const PAUSE_FACTOR: u32 = 100;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::Instant;

    use super::Lookup::{Refresh, Retry};
    use super::{LookupPauses, LookupSchedule};

    #[test]
    fn retries_slow_down_and_never_delay_a_refresh() {
        let seconds = Duration::from_secs;
        let pauses = LookupPauses {
            retry: seconds(5)..=seconds(40),
            refresh: seconds(30)..=seconds(600),
        };
        let now = Instant::now();
        let mut schedule = LookupSchedule::new(pauses, now);
        for (took, are_all_found, pause, lookup) in [
            (0, false, 5, Retry),
            (0, false, 10, Retry),
            (0, false, 20, Retry),
            (0, false, 30, Refresh),
            (1, false, 40, Retry),
            (1, true, 100, Refresh),
            (7, true, 600, Refresh),
            (7, false, 5, Retry),
        ] {
            schedule.refreshed(now, seconds(took));
            let expected = (now + seconds(pause), lookup);
            assert_eq!(schedule.next(now, are_all_found), expected);
        }
    }
}
