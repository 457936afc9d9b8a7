//! A clock that tests can control, for certificates and everything else that depends on the time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use rustls_pki_types::UnixTime;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The source of wall-clock time, also for the certificate checks of all connections.
///
/// Cloning is cheap. Clones of a manual clock share its time.
#[derive(Debug, Clone)]
pub enum Clock {
    /// The system clock.
    System,
    /// A clock that a test sets.
    Manual(ManualClock),
}

/// Controls a manual clock. The time only changes through this handle.
#[derive(Debug, Clone)]
pub struct ManualClock {
    millis: Arc<AtomicU64>,
}

impl Clock {
    /// Returns the system clock.
    pub fn system() -> Self {
        Self::System
    }

    /// Creates a manual clock with the time `start`, and the handle that sets it.
    pub fn manual(start: UnixTime) -> (Self, ManualClock) {
        let clock = ManualClock::new(start);
        (Self::Manual(clock.clone()), clock)
    }

    /// Returns the current time, without fractions of a second.
    pub fn now(&self) -> UnixTime {
        UnixTime::since_unix_epoch(self.since_epoch())
    }

    /// Returns the time since 1970-01-01 UTC, or zero if the clock is set to an earlier time.
    pub fn since_epoch(&self) -> Duration {
        match self {
            Self::System => system_time_since_epoch(),
            Self::Manual(manual) => Duration::from_millis(manual.millis.load(Ordering::SeqCst)),
        }
    }
}

impl ManualClock {
    /// Creates a clock with the time `start`.
    pub fn new(start: UnixTime) -> Self {
        let millis = start.as_secs().saturating_mul(1000);
        Self {
            millis: Arc::new(AtomicU64::new(millis)),
        }
    }

    /// Moves the clock forward, in whole milliseconds.
    pub fn advance(&self, by: Duration) {
        let by = milliseconds(by);
        let moved = |now: u64| Some(now.saturating_add(by));
        // Can't fail, since the closure always returns a value.
        let _previous = self
            .millis
            .try_update(Ordering::SeqCst, Ordering::SeqCst, moved);
    }

    /// Sets the clock to `now`, which may be earlier than the current time.
    pub fn set(&self, now: UnixTime) {
        self.millis
            .store(now.as_secs().saturating_mul(1000), Ordering::SeqCst);
    }
}

/// Returns a duration in whole milliseconds.
pub fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the time `duration` later.
pub fn after(time: UnixTime, duration: Duration) -> UnixTime {
    let seconds = time.as_secs().saturating_add(duration.as_secs());
    UnixTime::since_unix_epoch(Duration::from_secs(seconds))
}

/// One day.
pub const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Formats a time as in RFC 3339: `2026-11-22T07:30:00Z`.
pub fn rfc3339(time: UnixTime) -> String {
    i64::try_from(time.as_secs())
        .ok()
        .and_then(|seconds| OffsetDateTime::from_unix_timestamp(seconds).ok())
        .and_then(|date| date.format(&Rfc3339).ok())
        // Only for years after 9999.
        .unwrap_or_else(|| format!("second {} of the epoch", time.as_secs()))
}

/// Parses the output of [`rfc3339`].
pub fn parse_rfc3339(text: &str) -> Option<UnixTime> {
    let date = OffsetDateTime::parse(text, &Rfc3339).ok()?;
    let seconds = u64::try_from(date.unix_timestamp()).ok()?;
    Some(UnixTime::since_unix_epoch(Duration::from_secs(seconds)))
}

#[expect(
    clippy::disallowed_methods,
    reason = "only this function reads the system clock"
)]
fn system_time_since_epoch() -> Duration {
    SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustls_pki_types::UnixTime;

    use super::{Clock, parse_rfc3339, rfc3339};

    fn at(seconds: u64) -> UnixTime {
        UnixTime::since_unix_epoch(Duration::from_secs(seconds))
    }

    #[test]
    fn clones_of_a_manual_clock_share_its_time() {
        let (clock, manual_clock) = Clock::manual(at(1000));
        let clone = clock.clone();
        assert_eq!(clock.now(), at(1000));
        manual_clock.advance(Duration::from_millis(1500));
        assert_eq!(clone.now(), at(1001));
        assert_eq!(clone.since_epoch(), Duration::from_millis(1_001_500));
        manual_clock.set(at(5));
        assert_eq!(clock.now(), at(5));
        manual_clock.advance(Duration::MAX);
        assert_eq!(clock.since_epoch(), Duration::from_millis(u64::MAX));
    }

    #[test]
    fn times_are_formatted_as_in_rfc_3339() {
        assert_eq!(rfc3339(at(0)), "1970-01-01T00:00:00Z");
        assert_eq!(rfc3339(at(1_795_332_600)), "2026-11-22T07:30:00Z");
        assert_eq!(
            parse_rfc3339("2026-11-22T07:30:00Z"),
            Some(at(1_795_332_600))
        );
        assert_eq!(
            rfc3339(at(u64::MAX)),
            "second 18446744073709551615 of the epoch"
        );
    }
}
