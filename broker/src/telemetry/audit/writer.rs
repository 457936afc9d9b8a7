//! Task that writes audit records to their file or to the log.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use runtime::Clock;
use tokio::signal::unix::Signal;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use super::record::Record;
use crate::telemetry::log;

/// The destination of audit records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum AuditTarget {
    /// The log of the daemon, with the tracing target `audit`. Under systemd this is the journal.
    #[default]
    Log,
    /// A file.
    File(PathBuf),
    /// No audit log.
    Off,
}

/// Writes the audit records of a replica.
#[derive(Debug)]
pub struct AuditWriter {
    pub(super) target: AuditTarget,
    pub(super) queued: mpsc::Receiver<String>,
    pub(super) n_lost: Arc<AtomicU64>,
    pub(super) clock: Clock,
    pub(super) file: Option<File>,
    /// When a failure was last logged; logging each one would flood the log while a disk is full.
    pub(super) logged_at: Option<Instant>,
}

impl AuditWriter {
    /// Runs until `stop`, and then writes the rest of the queue. Reopens the file on each SIGHUP.
    pub async fn run(mut self, mut hangups: Option<Signal>, stop: CancellationToken) {
        let mut lines = Vec::new();
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                // The next write opens the file again.
                Some(()) = async { hangups.as_mut()?.recv().await } => self.file = None,
                n_lines = self.queued.recv_many(&mut lines, MAX_BATCH) => {
                    if n_lines == 0 {
                        // All handles are gone. The process stops if one of its tasks ends before `stop`.
                        return stop.cancelled().await;
                    }
                    // So that a busy replica writes many records at once.
                    tokio::time::sleep(COLLECTED_FOR).await;
                    if !self.queued.is_empty() {
                        self.queued.recv_many(&mut lines, MAX_BATCH).await;
                    }
                    self.write(std::mem::take(&mut lines)).await;
                }
            }
        }
        while let Ok(line) = self.queued.try_recv() {
            lines.push(line);
        }
        self.write(lines).await;
    }

    /// Writes lines, and how many were lost before. If that fails, these lines are lost, too, and the next
    /// call opens the file again.
    pub(super) async fn write(&mut self, mut lines: Vec<String>) {
        let n_records = u64::try_from(lines.len()).unwrap_or(u64::MAX);
        let n_lost = self.n_lost.swap(0, Ordering::Relaxed);
        if n_lost > 0 {
            let report = Record::lost(n_lost);
            lines.push(report.into_line("", &self.clock));
        }
        // At the end of the process, there is usually nothing left. Writing it would add an empty line.
        if lines.is_empty() {
            return;
        }
        let path = match &self.target {
            AuditTarget::Off => return,
            AuditTarget::Log => None,
            AuditTarget::File(path) => Some(path.clone()),
        };
        let file = self.file.take();
        // On a blocking thread, because the disk may be slow.
        let written = tokio::task::spawn_blocking(move || match path {
            Some(path) => append(file, &path, &lines).map(Some),
            None => {
                for line in &lines {
                    info!(target: TARGET, "{line}");
                }
                Ok(None)
            }
        })
        .await
        .unwrap_or_else(|panic| Err(io::Error::other(panic)));
        match written {
            Ok(file) => self.file = file,
            Err(error) => self.count_lost(n_lost + n_records, &error),
        }
    }

    /// Counts records that are not written, for the next report, and logs the reason.
    fn count_lost(&mut self, n_records: u64, error: &io::Error) {
        let n_lost = self.n_lost.fetch_add(n_records, Ordering::Relaxed) + n_records;
        let AuditTarget::File(path) = &self.target else {
            return;
        };
        let now = Instant::now();
        if self.logged_at.is_none_or(|at| now >= at + LOG_INTERVAL) {
            self.logged_at = Some(now);
            error!(path = %path.display(), error = %error, n_lost, "the audit log can't be written");
        }
    }
}

/// Appends all lines in one write, so that they are not mixed with those of other processes.
fn append(file: Option<File>, path: &Path, lines: &[String]) -> io::Result<File> {
    let mut file = match file {
        Some(file) => file,
        None => log::open(path).map_err(io::Error::other)?,
    };
    let mut text = lines.join("\n");
    text.push('\n');
    let old_length = file.metadata()?.len();
    let mut left = text.as_bytes();
    while !left.is_empty() {
        match file.write(left) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(n_written) => left = left.get(n_written..).unwrap_or_default(),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(write_error) => {
                let n_written = text.len() - left.len();
                if let Err(error) = remove_end(&file, old_length, n_written) {
                    warn!(error = %error, "the audit log contains an incomplete record");
                }
                return Err(write_error);
            }
        }
    }
    Ok(file)
}

/// Removes an incomplete record, which would corrupt the next one. Fails if another process has written since.
fn remove_end(file: &File, old_length: u64, n_written: usize) -> io::Result<()> {
    if n_written == 0 {
        return Ok(());
    }
    if file.metadata()?.len() != old_length + n_written as u64 {
        return Err(io::Error::other("another process has written to the file"));
    }
    file.set_len(old_length)
}

/// The tracing target of audit records in the log.
pub const TARGET: &str = "audit";

/// Lines that are taken from the queue at once: about 100 KB.
const MAX_BATCH: usize = 256;

/// Records wait for at most this time. A replica that is killed loses them.
const COLLECTED_FOR: Duration = Duration::from_millis(10);

/// The minimum time between two log messages about failed writes.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
