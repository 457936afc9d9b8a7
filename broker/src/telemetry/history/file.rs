//! The file of the history. It has a JSON object in each line, and lines that are not understood are skipped.
//!
//! New entries are appended. Now and then the file is written anew, without the entries that have left the memory.

use std::collections::HashSet;
use std::fs::{self, File, OpenOptions};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use runtime::files::{self, FileError, PRIVATE, cannot};
use runtime::{chain_text, locked, milliseconds};
use serde::{Deserialize, Serialize};
use tracing::{info, warn};

use super::{Attempt, Happening, History, Lists};
use crate::telemetry::recent::{Scope, Stored};

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Line {
    Event(Stored<Happening>),
    Attempt(Stored<Attempt>),
}

/// All its methods block.
pub(super) struct HistoryFile {
    history: History,
    path: PathBuf,
    state: State,
}

#[derive(Clone, Copy)]
enum State {
    Unwritten,
    Written { at: Duration, n_appended: usize },
    Failed { at: Duration },
}

impl HistoryFile {
    /// Adds the stored entries to the history. Returns None, and deletes the file, if the history is not to be stored.
    pub(super) fn open(history: History, state_directory: &Path) -> Option<Self> {
        let path = state_directory.join("history");
        let _usually_missing = fs::remove_file(path.with_extension(UNFINISHED));
        if history.max_age.is_zero() {
            match fs::remove_file(&path) {
                Ok(()) => info!("the stored history was deleted, because keep-history is 0"),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => warn!(%error, "the stored history can't be deleted"),
            }
            return None;
        }
        let file = Self {
            history,
            path,
            state: State::Unwritten,
        };
        if let Err(error) = file.load() {
            warn!(
                error = chain_text(&error),
                "the history of earlier runs is lost"
            );
        }
        Some(file)
    }

    fn load(&self) -> Result<(), FileError> {
        if !files::exists(&self.path)? {
            return Ok(());
        }
        let bytes = files::read_up_to(&self.path, MAX_WRITTEN + MAX_APPENDED)?;
        let lines = bytes
            .split(|byte| *byte == b'\n')
            .filter(|it| !it.is_empty());
        let mut n_damaged = 0;
        let mut lines = Vec::from_iter(lines.filter_map(|line| {
            let parsed = serde_json::from_slice::<Line>(line);
            parsed.inspect_err(|_| n_damaged += 1).ok()
        }));
        if n_damaged > 0 {
            warn!(path = %self.path.display(), n_damaged, "lines of the history were skipped");
        }
        // An entry is appended only when its account is known.
        lines.sort_by_key(Line::time);
        self.restore(lines);
        Ok(())
    }

    /// Requests have added entries since the start, and wait only for the last step.
    fn restore(&self, mut lines: Vec<Line>) {
        // If the clock was ahead then, all new events would get such a time, too.
        let first_new = locked(&self.history.lists)
            .events
            .iter()
            .next()
            .map(|entry| entry.time);
        let end = first_new.unwrap_or(milliseconds(self.history.now()).saturating_add(1));
        lines.retain(|line| (self.oldest_time()..end).contains(&line.time()));
        let mut stored = Lists::default();
        for line in lines {
            match line {
                Line::Event(event) => stored.events.push_stored(event),
                Line::Attempt(attempt) => stored.add_stored_attempt(attempt),
            }
        }
        let ids =
            HashSet::<String>::from_iter(stored.events.iter().filter_map(|it| it.item.id.clone()));
        let mut lists = locked(&self.history.lists);
        lists
            .events
            .retain(|entry| entry.item.id.as_ref().is_none_or(|id| !ids.contains(id)));
        lists.events.prepend(stored.events);
        lists.logins.prepend(stored.logins);
        lists.refusals.prepend(stored.refusals);
    }

    /// A failure costs only what the file then lacks, until a later call succeeds.
    pub(super) fn save(&mut self) {
        let now = self.history.now();
        let saved = match self.state {
            State::Failed { at } if now.abs_diff(at) < RETRY_PAUSE => return,
            State::Written { at, n_appended } if now.abs_diff(at) < REWRITE_PERIOD => {
                let new = self.text(Scope::New);
                match n_appended + new.len() {
                    n_appended if n_appended > MAX_APPENDED => self.rewrite(now),
                    n_appended => self
                        .append(&new)
                        .map(|()| State::Written { at, n_appended }),
                }
            }
            _ => self.rewrite(now),
        };
        self.state = saved.unwrap_or_else(|error| {
            warn!(
                error = chain_text(&error),
                "the history is not stored for now"
            );
            State::Failed { at: now }
        });
    }

    fn append(&self, text: &[u8]) -> Result<(), FileError> {
        if text.is_empty() {
            return Ok(());
        }
        let append = || {
            let mut file = OpenOptions::new().append(true).open(&self.path)?;
            file.write_all(text)?;
            file.sync_data()
        };
        append().map_err(cannot("write", &self.path))
    }

    /// Also drops the entries that are too old.
    fn rewrite(&self, now: Duration) -> Result<State, FileError> {
        let oldest = self.oldest_time();
        let mut lists = locked(&self.history.lists);
        lists.events.retain(|entry| entry.time >= oldest);
        lists.logins.retain(|entry| entry.time >= oldest);
        lists.refusals.retain(|entry| entry.time >= oldest);
        drop(lists);
        // The name is fixed, so that a crash leaves no personal data that nothing would delete.
        let new = self.path.with_extension(UNFINISHED);
        let write = || {
            let mut file = OpenOptions::new()
                .write(true)
                .create_new(true)
                .mode(PRIVATE)
                .open(&new)?;
            file.write_all(&self.text(Scope::All))?;
            file.sync_all()?;
            fs::rename(&new, &self.path)?;
            File::open(files::directory_of(&new))?.sync_all()
        };
        let written = write().inspect_err(|_| drop(fs::remove_file(&new)));
        written.map_err(cannot("write", &self.path))?;
        Ok(State::Written {
            at: now,
            n_appended: 0,
        })
    }

    fn text(&self, scope: Scope) -> Vec<u8> {
        let mut lists = locked(&self.history.lists);
        let events = lists.events.take_storable(scope);
        let attempts = [
            lists.logins.take_storable(scope),
            lists.refusals.take_storable(scope),
        ];
        drop(lists);
        let attempts = attempts.into_iter().flatten().map(Line::Attempt);
        let mut text = Vec::new();
        for line in events.into_iter().map(Line::Event).chain(attempts) {
            let line = serde_json::to_vec(&line).unwrap_or_default();
            if text.len() + line.len() < MAX_WRITTEN {
                text.extend(line);
                text.push(b'\n');
            }
        }
        text
    }

    fn oldest_time(&self) -> u64 {
        milliseconds(self.history.now().saturating_sub(self.history.max_age))
    }
}

impl Line {
    fn time(&self) -> u64 {
        match self {
            Self::Event(event) => event.time,
            Self::Attempt(attempt) => attempt.time,
        }
    }
}

/// More than the lists in memory need, unless most of their characters must be escaped.
const MAX_WRITTEN: usize = 24 << 20;
const MAX_APPENDED: usize = 8 << 20;
/// An entry stays at most this much longer than its limit.
const REWRITE_PERIOD: Duration = Duration::from_secs(3600);
/// Each try takes what is left of a full disk, for a moment.
const RETRY_PAUSE: Duration = Duration::from_secs(300);
/// The extension of the file while it is written anew.
const UNFINISHED: &str = "new";

#[cfg(test)]
mod tests;
