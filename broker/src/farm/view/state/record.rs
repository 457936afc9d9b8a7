//! Data about a server that no request reads: whom this broker has sent there, and how much it has logged about it.

use std::collections::VecDeque;
use std::time::Duration;

use proto::Username;
use tokio::time::Instant;
use tokio_util::sync::DropGuard;

/// What the next report of a server's load means.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Arrival {
    #[default]
    Reported,
    /// It has joined or returned.
    Joining,
    /// It was not stopped when the last run of this broker ended. If it reports before this time, it has never been away.
    Expected(Instant),
}

#[derive(Debug, Default)]
pub(super) struct NodeRecord {
    pub(super) arrival: Arrival,
    /// The task that follows the server ends when this is dropped.
    pub(super) follower: Option<DropGuard>,
    /// The users whom this broker sent there lately, and when; the latest last.
    placed: VecDeque<(Username, Instant)>,
    /// When the next warning about its reports is allowed.
    warning_due: Option<Instant>,
    /// When the server's full limit of log lines is available again.
    log_due: Option<Instant>,
    /// The same for events about sessions that it has suspended or ended.
    ended_due: Option<Instant>,
}

impl NodeRecord {
    pub(super) fn note_arrival(&mut self) {
        if self.arrival == Arrival::Reported {
            self.arrival = Arrival::Joining;
        }
    }

    /// Counts a user whom this broker sent to the server. Returns the number of users of the last minute.
    pub(super) fn place(&mut self, user: &Username, now: Instant) -> u32 {
        self.placed.retain(|(placed, _)| placed != user);
        if self.placed.len() >= MAX_PLACED {
            self.placed.pop_front();
        }
        self.placed.push_back((user.clone(), now));
        self.count_placed(now)
    }

    /// Forgets old placements. Returns the number of users of the last minute.
    pub(super) fn count_placed(&mut self, now: Instant) -> u32 {
        self.placed.retain(|(_, at)| now < *at + REMEMBERED_FOR);
        let of_last_minute = self.placed.iter().filter(|(_, at)| now < *at + PLACED_FOR);
        u32::try_from(of_last_minute.count()).unwrap_or(u32::MAX)
    }

    /// Returns whether this broker sent the user there a short time ago, and forgets it.
    pub(super) fn forget_placed(&mut self, user: &Username, now: Instant) -> bool {
        let found = self
            .placed
            .iter()
            .position(|(placed, at)| placed == user && now < *at + REMEMBERED_FOR);
        found.and_then(|idx| self.placed.remove(idx)).is_some()
    }

    /// Returns whether a warning about this server is allowed now, and counts it. Each login could cause one.
    pub(super) fn claim_warning(&mut self, now: Instant) -> bool {
        claim(&mut self.warning_due, WARN_EVERY, 1, now)
    }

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

/// How long this broker counts the users whom it sent to a server.
pub(super) const PLACED_FOR: Duration = Duration::from_secs(60);

/// How long it remembers whom it sent there. The agent waits up to a minute for a session, and 90 s for its picture.
pub(super) const REMEMBERED_FOR: Duration = Duration::from_secs(180);

/// Limit of the users that are counted for one server. No broker sends so many there in a minute.
const MAX_PLACED: usize = 10_000;
