//! The audit log of a replica, which is one running daemon: which clients were authenticated or denied,
//! what they were given, and why.
//!
//! It has one line of JSON per authentication, per decision about a task, and per suspended or ended session. Lines
//! contain names and results, but no secrets. They pass through a bounded queue to a single writer, so
//! a full or slow disk never delays clients. Records that do not fit into the queue, or can't be
//! written to their file, are counted, and the number is logged as soon as writing works again.

mod attempts;
mod field;
mod record;
mod writer;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use proto::operator::Event;
use runtime::{Clock, locked};
use tokio::sync::mpsc;

pub(crate) use attempts::{Access, Attempt, Attempts};
pub use field::Field;
pub use record::Record;
pub(crate) use record::ascii;
pub use writer::{AuditTarget, AuditWriter, TARGET};

/// Handle to write audit records. Without a queue, it discards them. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Audit(Option<Arc<Queue>>);

#[derive(Debug)]
struct Queue {
    /// None if the log is off.
    lines: Option<mpsc::Sender<String>>,
    attempts: Mutex<Attempts>,
    n_lost: Arc<AtomicU64>,
    replica: String,
    clock: Clock,
}

impl Audit {
    /// Creates a handle for the records of this replica, and the writer task to run.
    pub fn new(target: AuditTarget, replica: &str, clock: Clock) -> (Self, AuditWriter) {
        let (lines, queued) = mpsc::channel(MAX_QUEUED);
        let n_lost = Arc::new(AtomicU64::new(0));
        let audit = Self(Some(Arc::new(Queue {
            lines: (!matches!(target, AuditTarget::Off)).then_some(lines),
            attempts: Mutex::default(),
            n_lost: Arc::clone(&n_lost),
            replica: replica.to_owned(),
            clock: clock.clone(),
        })));
        let writer = AuditWriter {
            target,
            queued,
            n_lost,
            clock,
            file: None,
            logged_at: None,
        };
        (audit, writer)
    }

    /// Discards all records.
    pub fn off() -> Self {
        Self(None)
    }

    /// Returns the last logins and refusals of a user.
    pub(crate) fn attempts_of(&self, user: &str, account: Option<&str>, limit: u32) -> Vec<Event> {
        self.0
            .as_ref()
            .map(|queue| locked(&queue.attempts).of_user(user, account, limit))
            .unwrap_or_default()
    }

    /// Shows an attempt to operators, without a record.
    pub(crate) fn add_attempt(&self, attempt: Attempt) {
        if let Some(queue) = &self.0 {
            locked(&queue.attempts).add(attempt, runtime::milliseconds(queue.clock.since_epoch()));
        }
    }

    /// Runs a function with the attempts. Requests wait for it.
    pub(crate) fn with_attempts<T: Default>(&self, run: impl FnOnce(&mut Attempts) -> T) -> T {
        let queue = self.0.as_ref();
        queue
            .map(|queue| run(&mut locked(&queue.attempts)))
            .unwrap_or_default()
    }

    /// Queues a record. Never blocks: if the queue is full, the record is lost and counted.
    pub fn take(&self, record: Record) {
        let Some(queue) = &self.0 else { return };
        if let Some(attempt) = record.attempt() {
            self.add_attempt(attempt);
        }
        let Some(lines) = &queue.lines else { return };
        let line = record.into_line(&queue.replica, &queue.clock);
        if lines.try_send(line).is_err() {
            queue.n_lost.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Records in the queue: a few MB, or some seconds of a busy replica.
const MAX_QUEUED: usize = 8192;

#[cfg(test)]
mod tests;
