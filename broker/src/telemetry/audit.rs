//! The audit log of a replica, which is one running daemon: which clients were authenticated or denied,
//! what they were given, and why.
//!
//! It has one line of JSON per authentication, per decision about a task, and per suspended or ended session. Lines
//! contain names and results, but no secrets. They pass through a bounded queue to a single writer, so
//! a full or slow disk never delays clients. Records that do not fit into the queue, or can't be
//! written to their file, are counted, and the number is logged as soon as writing works again.

mod field;
mod record;
mod writer;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use runtime::Clock;
use tokio::sync::mpsc;

use super::history::History;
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
    /// Gets the records that are attempts, even if the log is off.
    history: Option<History>,
    n_lost: Arc<AtomicU64>,
    replica: String,
    clock: Clock,
}

impl Audit {
    /// Creates a handle for the records of this replica, and the writer task to run.
    pub fn new(
        target: AuditTarget,
        replica: &str,
        clock: Clock,
        history: Option<History>,
    ) -> (Self, AuditWriter) {
        let (lines, queued) = mpsc::channel(MAX_QUEUED);
        let n_lost = Arc::new(AtomicU64::new(0));
        let audit = Self(Some(Arc::new(Queue {
            lines: (!matches!(target, AuditTarget::Off)).then_some(lines),
            history,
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

    /// Queues a record. Never blocks: if the queue is full, the record is lost and counted.
    pub fn take(&self, record: Record) {
        let Some(queue) = &self.0 else { return };
        if let Some(history) = &queue.history
            && let Some(attempt) = record.attempt()
        {
            history.add_attempt(attempt);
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
