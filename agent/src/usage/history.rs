//! When sessions were running. A period is a line of JSON in the file of the day (UTC) on which it has ended.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use anyhow::{Result, ensure};
use proto::usage::{KEPT_DAYS, Periods};
use proto::v1::UsageResponse;
use runtime::files::{self, PRIVATE, cannot};
use runtime::{DAY, locked};
use serde::{Deserialize, Serialize};

/// The time from a start or resume to the next suspension or end, in seconds since 1970.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Period {
    pub(super) session: String,
    pub(super) user: String,
    pub(super) profile: Option<String>,
    pub(super) start: u64,
    pub(super) end: u64,
}

/// Its methods block.
#[derive(Debug)]
pub(crate) struct History {
    dir: PathBuf,
    /// Up to when each was last seen.
    running: Mutex<Vec<Period>>,
    /// By day and user.
    n_appended: Mutex<BTreeMap<(u64, String), u32>>,
}

impl History {
    pub(super) fn new(state_directory: &Path) -> Self {
        Self {
            dir: state_directory.join("usage-history"),
            running: Mutex::default(),
            n_appended: Mutex::default(),
        }
    }

    pub(super) fn set_running(&self, periods: Vec<Period>) {
        *locked(&self.running) = periods;
    }

    pub(super) fn append(&self, period: &Period) -> Result<()> {
        ensure!(
            self.count(period) <= MAX_OF_USER,
            "{} has connected too often today",
            period.user
        );
        files::make_directory(&self.dir)?;
        let path = self.dir.join(day_of(period.end).to_string());
        let opened = OpenOptions::new()
            .append(true)
            .create(true)
            .mode(PRIVATE)
            .open(&path);
        let mut file = opened.map_err(cannot("write", &path))?;
        ensure!(
            file.metadata()?.len() < MAX_DAY_BYTES,
            "{} is full",
            path.display()
        );
        // The line break comes first, so that a line that a crash has cut does not spoil this one.
        file.write_all(format!("\n{}", serde_json::to_string(period)?).as_bytes())?;
        Ok(file.sync_data()?)
    }

    fn count(&self, period: &Period) -> u32 {
        let mut counts = locked(&self.n_appended);
        counts.retain(|(day, _), _| *day >= day_of(period.end));
        let count = counts
            .entry((day_of(period.end), period.user.clone()))
            .or_default();
        *count = count.saturating_add(1);
        *count
    }

    /// Removes the days beyond the limit of size, and one that is too old. So a wrong clock does not erase all at once.
    pub(super) fn prune(&self, now: u64) -> Result<()> {
        let mut days = self.days()?;
        if let Some(oldest) = days
            .first_entry()
            .filter(|oldest| *oldest.key() <= day_of(now).saturating_sub(KEPT_DAYS + 1))
        {
            fs::remove_file(oldest.remove())?;
        }
        let mut n_bytes = 0;
        for path in days.values().rev() {
            n_bytes += path.metadata()?.len();
            if n_bytes > MAX_BYTES {
                tracing::warn!(file = %path.display(), "the history of usage is full, so its oldest day is removed");
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    pub(crate) fn read(&self, wanted: Range<u64>) -> Result<UsageResponse> {
        // First, so that a period that ends meanwhile is found in its file.
        let running = locked(&self.running).clone();
        let mut answer = Periods::new(wanted.clone());
        // After a crash, a period can be recorded again with another end.
        let mut counted_until = BTreeMap::<[u8; 16], u64>::new();
        let mut add = |period: Period| {
            let until = counted_until
                .entry(runtime::sha256(period.session.as_bytes()))
                .or_default();
            answer.add(
                &period.user,
                &period.profile.unwrap_or_default(),
                period.start.max(*until)..period.end,
            );
            *until = period.end.max(*until);
        };
        for path in self.days()?.split_off(&day_of(wanted.start)).values() {
            for line in files::read_optional(path)?
                .lines()
                .filter(|line| !line.is_empty())
            {
                match serde_json::from_str(line) {
                    Ok(period) => add(period),
                    Err(_) => {
                        tracing::warn!(file = %path.display(), "a damaged line is missing in the usage");
                    }
                }
            }
        }
        running.into_iter().for_each(add);
        Ok(answer.into())
    }

    /// Returns the files by their names, which count the days since 1970.
    fn days(&self) -> Result<BTreeMap<u64, PathBuf>> {
        let entries = match fs::read_dir(&self.dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeMap::new()),
            entries => entries
                .and_then(Iterator::collect::<io::Result<Vec<_>>>)
                .map_err(cannot("read", &self.dir))?,
        };
        Ok(entries
            .iter()
            .filter_map(|entry| Some((entry.file_name().to_str()?.parse().ok()?, entry.path())))
            .collect())
    }
}

fn day_of(time: u64) -> u64 {
    time / DAY.as_secs()
}

/// About 500,000 periods.
const MAX_BYTES: u64 = 64 << 20;
/// Keeps a user who suspends and resumes without a pause from displacing the periods of others.
const MAX_OF_USER: u32 = 1000;
const MAX_DAY_BYTES: u64 = 2 << 20;
