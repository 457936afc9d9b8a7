//! How fast the agent of a server answers this broker, and the deadline that follows from it.

use std::time::Duration;

use tokio::time::Instant;

/// The measured round trip to an agent, and the deadlines that it has missed.
#[derive(Clone, Copy, Debug, Default)]
pub struct ResponseTime {
    /// Zero until it is measured.
    round_trip: Duration,
    misses: Option<Misses>,
}

/// All that can change a [`ResponseTime`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Timing {
    /// A call without work has taken this time.
    RoundTrip(Duration),
    /// The agent has answered a login within the deadline.
    InTime,
    /// It has answered later, or not at all.
    Late,
}

/// Deadlines that were missed in a row.
#[derive(Clone, Copy, Debug)]
struct Misses {
    count: u32,
    first: Instant,
    last: Instant,
}

impl ResponseTime {
    pub(super) fn apply(&mut self, timing: Timing, now: Instant) {
        match timing {
            Timing::RoundTrip(round_trip) => {
                self.round_trip = round_trip;
                if round_trip >= self.deadline() {
                    self.apply(Timing::Late, now);
                }
            }
            Timing::InTime => self.misses = None,
            Timing::Late => {
                let earlier = self.misses.filter(|misses| now < misses.last + IN_A_ROW);
                self.misses = Some(Misses {
                    count: earlier.map_or(0, |misses| misses.count).saturating_add(1),
                    first: earlier.map_or(now, |misses| misses.first),
                    last: now,
                });
            }
        }
    }

    pub fn round_trip(&self) -> Duration {
        self.round_trip
    }

    /// Returns how long a login waits for this agent, if another server would do as well.
    pub fn deadline(&self) -> Duration {
        NEAR_DEADLINE + self.allowance()
    }

    /// Returns the time that the distance of this server adds to a deadline. Half of a round trip is for jitter.
    pub fn allowance(&self) -> Duration {
        if self.round_trip < NEAR {
            return Duration::ZERO;
        }
        (self.round_trip.saturating_mul(3) / 2).min(MAX_ALLOWANCE)
    }

    /// Returns whether the last login has missed the deadline.
    pub(crate) fn was_late(&self) -> bool {
        self.misses.is_some()
    }

    /// Returns since when the agent keeps missing the deadline. A short stall does not count, however many logins it hits.
    pub(crate) fn slow_since(&self, now: Instant) -> Option<Instant> {
        let Misses { count, first, last } = self.misses?;
        (count >= MIN_MISSES && last >= first + MIN_SPAN && now < last + SHOWN_FOR).then_some(first)
    }
}

/// A hundred round trips in a local network, but too short for users to notice that a server has just died.
const NEAR_DEADLINE: Duration = Duration::from_millis(250);
/// [`NEAR_DEADLINE`] has room for a shorter round trip: an agent takes at most 220 ms.
pub(super) const NEAR: Duration = Duration::from_millis(25);
/// Enough for a geostationary satellite. A server that has just died delays a login by at most a second.
const MAX_ALLOWANCE: Duration = Duration::from_millis(750);

/// A stream to a dead host closes within [`MIN_SPAN`].
const MIN_MISSES: u32 = 3;
const MIN_SPAN: Duration = Duration::from_secs(10);
/// Misses with a longer pause between them have different causes.
const IN_A_ROW: Duration = Duration::from_secs(600);
/// Without logins, nothing shows that a server is fast again. The warning ends within a minute of the repair.
const SHOWN_FOR: Duration = Duration::from_secs(50);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::Instant;

    use super::{ResponseTime, Timing};

    #[test]
    fn deadline_follows_the_round_trip_within_a_bound() {
        let mut time = ResponseTime::default();
        for (round_trip, deadline) in [
            (24, 250),
            (26, 289),
            (280, 670),
            (500, 1000),
            (4000, 1000),
            (1, 250),
        ] {
            time.apply(
                Timing::RoundTrip(Duration::from_millis(round_trip)),
                Instant::now(),
            );
            assert_eq!(time.deadline().as_millis(), deadline, "{round_trip}");
        }
    }

    #[test]
    fn server_is_slow_while_it_keeps_missing_the_deadline() {
        use Timing::{InTime, Late, RoundTrip};
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let [far, too_far] = [999, 1000].map(|time| RoundTrip(Duration::from_millis(time)));
        for (timings, now, is_slow) in [
            (&[(0, Late), (20, Late)][..], 20, false),
            (&[(0, Late), (1, Late), (9, Late)], 20, false),
            (&[(0, Late), (1, Late), (10, Late)], 59, true),
            (&[(0, Late), (1, Late), (10, Late)], 60, false),
            (&[(0, Late), (1, Late), (2, InTime), (10, Late)], 20, false),
            (&[(0, Late), (1, Late), (601, Late)], 601, false),
            (&[(0, far), (10, far), (20, far)], 20, false),
            (&[(0, too_far), (10, too_far), (20, too_far)], 20, true),
        ] {
            let mut time = ResponseTime::default();
            for (seconds, timing) in timings {
                time.apply(*timing, at(*seconds));
            }
            assert_eq!(
                time.slow_since(at(now)).is_some(),
                is_slow,
                "{timings:?} at {now}"
            );
        }
    }
}
