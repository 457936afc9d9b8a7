//! A session with the history that the database does not contain.

use std::time::{Duration, Instant};

use proto::{Session, SessionRecord, SessionState};

use crate::inventory::reading;

/// A session with its history.
#[derive(Debug)]
pub(super) struct SessionEntry {
    pub(super) record: SessionRecord,
    /// When its state last changed, in seconds since 1970-01-01 UTC.
    pub(super) last_used: u64,
    /// When this agent process first saw it, and its age at that time.
    first_seen: (Instant, Duration),
    /// Since when it has been running. None while suspended.
    active_since: Option<Instant>,
    /// Running time before the last suspension.
    active_before: Duration,
}

impl SessionEntry {
    /// Returns the session as published.
    pub(super) fn session(&self) -> Session {
        Session {
            last_used: self.last_used,
            ..self.record.summary()
        }
    }

    pub(super) fn age(&self, now: Instant) -> Duration {
        let (at, age) = self.first_seen;
        age.saturating_add(now.saturating_duration_since(at))
    }

    /// Returns its total running time, without suspensions. None while it is suspended.
    pub(super) fn active_time(&self, now: Instant) -> Option<Duration> {
        Some(self.active_before + now.saturating_duration_since(self.active_since?))
    }

    /// Returns whether the session was started or resumed a short time ago.
    pub(super) fn is_recent(&self, now: Instant) -> bool {
        let since = self.active_since;
        since.is_some_and(|since| now.saturating_duration_since(since) < RECENT_START)
    }

    /// Creates the entry of a session that started since the last poll.
    pub(super) fn started(record: SessionRecord, now: Instant) -> Self {
        let active_since = match record.state {
            SessionState::Running => Some(now),
            SessionState::Suspended => None,
        };
        Self {
            record,
            last_used: 0,
            first_seen: (now, Duration::ZERO),
            active_since,
            active_before: Duration::ZERO,
        }
    }

    /// Creates the entry of a session that started before this agent process. Its age comes from
    /// the database, where `database_time` is the current time.
    pub(super) fn preexisting(record: SessionRecord, database_time: i64, now: Instant) -> Self {
        let age = |time: &str| reading::age(time, database_time).map(Duration::from_secs);
        let since_start = age(&record.started_at).unwrap_or_default();
        // If the session runs, it was resumed when its state last changed.
        let since_resumed = age(&record.last_seen_at).unwrap_or(since_start);
        let mut entry = Self::started(record, now);
        entry.first_seen = (now, since_start);
        if entry.active_since.is_some() {
            entry.active_since = Some(now.checked_sub(since_resumed).unwrap_or(now));
            entry.active_before = since_start.saturating_sub(since_resumed);
        }
        entry
    }

    /// Updates the session from a new poll of the database.
    pub(super) fn updated(mut self, record: SessionRecord, now: Instant) -> Self {
        if self.record.state != record.state {
            if record.state == SessionState::Running {
                self.active_since = Some(now);
            } else {
                let since = self.active_since.take().unwrap_or(now);
                self.active_before += now.saturating_duration_since(since);
            }
        }
        self.record = record;
        self
    }
}

/// How long a session start causes additional load.
const RECENT_START: Duration = Duration::from_secs(30);
