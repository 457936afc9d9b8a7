//! Writes a line of JSON to standard output, and so to the journal, for each start, suspension, resume and end of a
//! session. Also keeps the history that `x2gobrokerctl usage` sums.

mod history;
mod keepers;
mod ledger;
mod marker;
mod names;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use proto::{NodeId, Session, SessionId};
use runtime::files::{PRIVATE, exists, read_optional, write_file};
use runtime::{Clock, LogLimit, UnixTime, chain_text, rfc3339};
use serde_json::json;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::inventory::{Inventory, KnownKinds};
pub(crate) use history::History;
pub(crate) use keepers::Keepers;
use ledger::{Ledger, Record};
use names::Names;

/// Follows the sessions of the inventory. A file keeps what was recorded, for the next agent process.
#[derive(Debug)]
pub(crate) struct UsageLog {
    node: NodeId,
    path: PathBuf,
    clock: Clock,
    ledger: Ledger,
    pub(crate) history: Arc<History>,
    /// In seconds since 1970.
    saved_at: u64,
}

impl UsageLog {
    /// Reads the file. Blocks briefly.
    pub(crate) fn open(node: NodeId, state_directory: &Path, clock: Clock) -> Self {
        let path = state_directory.join("usage");
        let text = read_optional(&path).unwrap_or_else(|error| {
            let error = chain_text(&error);
            warn!(error, "sessions are recorded as if they started now");
            String::new()
        });
        let history = History::new(state_directory);
        let now = clock.since_epoch().as_secs();
        let prepared = prepare(&history, &path, now);
        if let Err(error) = prepared.and_then(|()| Ok(Names::note(state_directory, &node, now)?)) {
            warn!(
                error = format!("{error:#}"),
                "the history of usage can't be written"
            );
        }
        Self {
            ledger: Ledger::parse(&text),
            saved_at: 0,
            history: Arc::new(history),
            node,
            path,
            clock,
        }
    }

    pub(crate) async fn run(mut self, inventory: Inventory, stop: CancellationToken) {
        let mut is_last = false;
        let mut prune_at = Instant::now();
        while !is_last {
            is_last = stop.run_until_cancelled(sleep(PAUSE)).await.is_none();
            let known = inventory.known_kinds();
            self.record(&inventory.snapshot().sessions, known, is_last)
                .await;
            if prune_at <= Instant::now() {
                prune_at += PRUNE_EVERY;
                let (history, now) = (
                    Arc::clone(&self.history),
                    self.clock.since_epoch().as_secs(),
                );
                if let Ok(Err(error)) = spawn_blocking(move || history.prune(now)).await {
                    warn!(error = format!("{error:#}"), "old usage can't be removed");
                }
            }
        }
    }

    async fn record(
        &mut self,
        sessions: &BTreeMap<SessionId, Session>,
        known: KnownKinds,
        is_last: bool,
    ) {
        let now = self.clock.since_epoch().as_secs();
        let records = self.ledger.apply(sessions, known, now);
        let is_due = is_last || now.abs_diff(self.saved_at) >= SAVE_EVERY;
        if !records.is_empty() || self.history.has_unsaved() || (is_due && !self.ledger.is_empty())
        {
            self.saved_at = now;
            self.write(&records, now).await;
        }
        self.history
            .set_running(self.ledger.running(), self.ledger.read_at());
    }

    /// The records come first, so that a crash repeats them instead of losing them.
    async fn write(&self, records: &[Record], now: u64) {
        static WARNINGS: LogLimit<()> = LogLimit::new(Duration::from_secs(3600));
        let lines: String = records.iter().map(|record| self.line(record)).collect();
        let (path, text) = (self.path.clone(), self.ledger.to_text());
        let (history, periods) = (
            Arc::clone(&self.history),
            Vec::from_iter(records.iter().filter_map(|record| record.period(now))),
        );
        let writing = spawn_blocking(move || -> anyhow::Result<()> {
            let printed = io::stdout().write_all(lines.as_bytes());
            let saved = history
                .append(periods)
                .and_then(|()| Ok(write_file(&path, text, PRIVATE)?));
            if let Err(error) = saved {
                let _or_next_time = history.set_unsaved(now.saturating_sub(SAVE_EVERY));
                return Err(error);
            }
            history.set_saved()?;
            Ok(printed?)
        });
        if let Ok(Err(error)) = writing.await
            && WARNINGS.record(()).is_some()
        {
            let error = format!("{error:#}");
            warn!(
                error,
                "usage can't be recorded; a restart of the agent would leave a gap in the reports"
            );
        }
    }

    fn line(&self, record: &Record) -> String {
        let time = UnixTime::since_unix_epoch(Duration::from_secs(record.time));
        let line = json!({
            "record": "usage",
            "event": record.event,
            "time": rfc3339(time),
            "server": self.node.as_str(),
            "user": record.user,
            "profile": record.profile,
            "session": record.session,
            "running_seconds": record.running_seconds,
            "age_seconds": record.age_seconds,
            "is_estimate": record.is_estimate,
        });
        format!("{line}\n")
    }
}

/// Marks what the history lacks at the start of an agent. Without a ledger, the server is new or was reinstalled.
fn prepare(history: &History, ledger: &Path, now: u64) -> anyhow::Result<()> {
    history.close_unsaved(now)?;
    if !exists(ledger)? {
        history.mark_begin(now)?;
        write_file(ledger, Ledger::default().to_text(), PRIVATE)?;
    }
    Ok(())
}

/// Also limits the records that a user can cause by changing the session database.
const PAUSE: Duration = Duration::from_secs(1);
/// After a power failure, a session is recorded as at most this many seconds too short.
const SAVE_EVERY: u64 = 60;
const PRUNE_EVERY: Duration = Duration::from_secs(3600);
