//! Rate limit for log lines that others can cause.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// Counts the events of each source, and allows one log line per source and period.
#[derive(Debug)]
pub struct LogLimit<S> {
    period: Duration,
    sources: Mutex<BTreeMap<S, Events>>,
}

/// The events of one source.
#[derive(Debug)]
struct Events {
    /// When the next line is allowed.
    next_line: Instant,
    /// Since the last line.
    n_events: u64,
}

impl<S: Ord> LogLimit<S> {
    /// Allows a line in each `period`.
    pub const fn new(period: Duration) -> Self {
        let sources = Mutex::new(BTreeMap::new());
        Self { period, sources }
    }

    /// Records an event. If a line is due, returns the number of events since the last one, including
    /// this one.
    pub fn record(&self, source: S) -> Option<u64> {
        let now = Instant::now();
        let mut sources = self.sources.lock().unwrap_or_else(PoisonError::into_inner);
        if sources.len() >= MAX_SOURCES && !sources.contains_key(&source) {
            sources.retain(|_, events| now < events.next_line + FORGET_AFTER);
            if sources.len() >= MAX_SOURCES {
                // With this many sources at once, there were already enough lines.
                return None;
            }
        }
        let events = sources.entry(source).or_insert(Events {
            next_line: now,
            n_events: 0,
        });
        events.n_events += 1;
        if now < events.next_line {
            return None;
        }
        events.next_line = now + self.period;
        Some(std::mem::take(&mut events.n_events))
    }
}

/// Takes about 100 KB if the sources are names or addresses.
const MAX_SOURCES: usize = 1024;
/// How long a full table keeps its sources. Each new one causes a line, and a host can have any number of
/// IPv6 addresses.
const FORGET_AFTER: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::advance;

    use super::{FORGET_AFTER, LogLimit, MAX_SOURCES};

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn one_line_per_source_and_period_has_the_number_of_events() {
        let limit = LogLimit::new(SECOND);
        for (source, pause, expected) in [
            (1, 0, Some(1)),
            (1, 10, None),
            (1, 989, None),
            (2, 0, Some(1)),
            (1, 1, Some(3)),
            (1, 1, None),
            (2, 1999, Some(1)),
            (1, 6000, Some(2)),
        ] {
            advance(Duration::from_millis(pause)).await;
            assert_eq!(limit.record(source), expected, "{source} after {pause} ms");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn number_of_sources_is_bounded() {
        let limit = LogLimit::new(SECOND);
        for source in 0..MAX_SOURCES {
            assert_eq!(limit.record(source), Some(1));
        }
        advance(SECOND).await;
        assert_eq!(limit.record(MAX_SOURCES), None);
        advance(FORGET_AFTER).await;
        assert_eq!(limit.record(MAX_SOURCES), Some(1));
        assert_eq!(limit.sources.lock().unwrap().len(), 1);
    }
}
