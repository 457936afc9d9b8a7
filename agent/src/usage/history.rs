//! When sessions were running. A period is a line of JSON in the file of the day (UTC) on which its end was noticed.
//!
//! Periods that can't be written wait in memory. What is lost leaves a [`Marker`], so that reports can name the gap.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Display;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::ops::{Range, RangeInclusive};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use anyhow::Result;
use proto::usage::{KEPT_DAYS, Periods};
use proto::v1::UsageResponse;
use runtime::files::{self, PRIVATE, cannot, directory_of};
use runtime::{DAY, LogLimit, locked};
use serde::{Deserialize, Serialize};

use super::keepers::Keepers;
use super::marker::Marker;
use super::names::Names;

/// The time from a start or resume to the next suspension or end, in seconds since 1970.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Period {
    pub(super) session: String,
    pub(super) user: String,
    pub(super) profile: Option<String>,
    pub(super) start: u64,
    pub(super) end: u64,
    /// A first agent finds periods that ended days ago. In the files of those days, they would look like a backup.
    #[serde(skip)]
    pub(super) noticed: u64,
}

/// Its methods block.
#[derive(Debug)]
pub(crate) struct History {
    dir: PathBuf,
    /// Up to when each was last seen, and when the sessions were last read.
    running: Mutex<(Vec<Period>, u64)>,
    unwritten: Mutex<VecDeque<Period>>,
    /// The time of this process's [`Marker::Unsaved`].
    unsaved_since: Mutex<Option<u64>>,
    /// By day and user.
    n_appended: Mutex<BTreeMap<(u64, String), u32>>,
}

impl History {
    pub(crate) fn new(state_directory: &Path) -> Self {
        Self {
            dir: state_directory.join("usage-history"),
            running: Mutex::default(),
            unwritten: Mutex::default(),
            unsaved_since: Mutex::default(),
            n_appended: Mutex::default(),
        }
    }

    pub(super) fn set_running(&self, periods: Vec<Period>, read_at: u64) {
        *locked(&self.running) = (periods, read_at);
    }

    /// Notes a request of an operator host that saves the usage.
    pub(crate) fn note_keeper(&self, host: &str, saved_until: u64, now: u64) {
        static WARNINGS: LogLimit<()> = LogLimit::new(Duration::from_secs(3600));
        if let Err(error) = Keepers::note(directory_of(&self.dir), host, saved_until, now)
            && WARNINGS.record(()).is_some()
        {
            tracing::warn!(
                error = runtime::chain_text(&error),
                "if this server leaves the farm, it may not wait until its usage is saved"
            );
        }
    }

    pub(super) fn mark_begin(&self, now: u64) -> Result<()> {
        self.create(Marker::Begin(now)).map(drop)
    }

    /// Turns what an earlier agent process has not saved into a gap.
    pub(super) fn close_unsaved(&self, now: u64) -> Result<()> {
        for (marker, path) in self.entries(Marker::parse)? {
            if let Marker::Unsaved(from) = marker {
                let gap = self.path_of(Marker::Gap { from, until: now });
                fs::rename(&path, gap).map_err(cannot("rename", &path))?;
            }
        }
        Ok(())
    }

    /// Writes the periods that earlier calls could not write, and then these.
    pub(super) fn append(&self, periods: Vec<Period>) -> Result<()> {
        let unwritten = || locked(&self.unwritten);
        unwritten().extend(periods);
        let oldest = || unwritten().front().cloned();
        while let Some(period) = oldest() {
            if let Err(error) = self.write(&period) {
                if unwritten().len() <= MAX_UNWRITTEN {
                    return Err(error);
                }
                let _logged = self.discard(&period);
            }
            unwritten().pop_front();
        }
        Ok(())
    }

    pub(super) fn has_unsaved(&self) -> bool {
        locked(&self.unsaved_since).is_some()
    }

    /// Notes that the end of this process would lose usage. The time of the first call counts.
    pub(super) fn set_unsaved(&self, since: u64) -> Result<()> {
        let mut own = locked(&self.unsaved_since);
        self.create(Marker::Unsaved(*own.get_or_insert(since)))
            .map(drop)
    }

    pub(super) fn set_saved(&self) -> Result<()> {
        let mut own = locked(&self.unsaved_since);
        if let Some(path) = own.map(|since| self.path_of(Marker::Unsaved(since)))
            && files::exists(&path)?
        {
            fs::remove_file(&path).map_err(cannot("remove", &path))?;
        }
        *own = None;
        Ok(())
    }

    /// Discards a period that exceeds a limit.
    fn write(&self, period: &Period) -> Result<()> {
        let day = day_of(period.end.max(period.noticed));
        let mut counts = locked(&self.n_appended);
        counts.retain(|(counted_day, _), _| *counted_day >= day);
        let count = counts.entry((day, period.user.clone())).or_default();
        let mut file = self.create(day)?;
        let length = file.metadata()?.len();
        if *count >= MAX_OF_USER || length >= MAX_DAY_BYTES {
            return self.discard(period);
        }
        // The line break comes first, so that a line that a crash has cut does not spoil this one.
        let line = format!("\n{}", serde_json::to_string(period)?);
        if let Err(error) = file
            .write_all(line.as_bytes())
            .and_then(|()| file.sync_data())
        {
            let _or_damaged = file.set_len(length);
            return Err(cannot("write", &self.path_of(day))(error).into());
        }
        *count += 1;
        Ok(())
    }

    fn discard(&self, period: &Period) -> Result<()> {
        static WARNINGS: LogLimit<()> = LogLimit::new(Duration::from_secs(3600));
        if WARNINGS.record(()).is_some() {
            tracing::warn!(
                user = period.user,
                "too many connections for the history of usage; some are left out"
            );
        }
        self.mark_lost(day_of(period.start)..=day_of(period.end))
    }

    /// Whole days keep the markers few.
    fn mark_lost(&self, days: RangeInclusive<u64>) -> Result<()> {
        let from = start_of(*days.start());
        let until = start_of(days.end().saturating_add(1));
        self.create(Marker::Gap { from, until }).map(drop)
    }

    /// Opens the file of a day or a marker for appending.
    fn create(&self, name: impl Display) -> Result<File> {
        files::make_directory(&self.dir)?;
        let path = self.path_of(name);
        let opened = OpenOptions::new()
            .append(true)
            .create(true)
            .mode(PRIVATE)
            .open(&path);
        Ok(opened.map_err(cannot("write", &path))?)
    }

    fn path_of(&self, name: impl Display) -> PathBuf {
        self.dir.join(name.to_string())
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
        for (day, path) in days.iter().rev() {
            n_bytes += path.metadata()?.len();
            if n_bytes > MAX_BYTES {
                tracing::warn!(file = %path.display(), "the history of usage is full, so its oldest day is removed");
                self.mark_lost(*day..=*day)?;
                fs::remove_file(path)?;
            }
        }
        // A wrong clock must not remove the gaps of days that are still there.
        let first_day = days
            .keys()
            .copied()
            .fold(day_of(now).saturating_sub(KEPT_DAYS), u64::min);
        for (marker, path) in self.entries(Marker::parse)? {
            if matches!(marker, Marker::Gap { until, .. } if day_of(until) < first_day) {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    pub(crate) fn read(&self, wanted: Range<u64>) -> Result<UsageResponse> {
        // First, so that a period that ends meanwhile is found in its file.
        let (running, read_at) = locked(&self.running).clone();
        let unwritten = locked(&self.unwritten).clone();
        let mut days = self.days()?;
        let mut answer = Periods::new(wanted.clone());
        self.add_markers(&mut answer, &days)?;
        let mut damaged_days = BTreeSet::new();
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
        for (day, path) in &days.split_off(&day_of(wanted.start)) {
            for line in files::read_optional(path)?
                .lines()
                .filter(|line| !line.is_empty())
            {
                match serde_json::from_str(line) {
                    Ok(period) => add(period),
                    Err(_) => {
                        tracing::warn!(file = %path.display(), "a damaged line is missing in the usage");
                        damaged_days.insert(*day);
                    }
                }
            }
        }
        unwritten.into_iter().chain(running).for_each(add);
        for day in damaged_days {
            answer.add_gap(start_of(day)..start_of(day.saturating_add(1)));
        }
        Ok(UsageResponse {
            complete_until: Some(read_at),
            former_names: Names::read(directory_of(&self.dir))?.former(),
            ..answer.into()
        })
    }

    fn add_markers(&self, answer: &mut Periods, days: &BTreeMap<u64, PathBuf>) -> Result<()> {
        // Locked, so that the marker neither appears nor goes meanwhile.
        let own = locked(&self.unsaved_since);
        let mut begins = BTreeSet::new();
        for (marker, _) in self.entries(Marker::parse)? {
            match marker {
                Marker::Begin(time) => drop(begins.insert(time)),
                Marker::Gap { from, until } => answer.add_gap(from..until),
                Marker::Unsaved(since) if Some(since) == *own => {}
                Marker::Unsaved(since) => answer.add_gap(since..u64::MAX),
            }
        }
        // Whatever precedes a beginning is from a backup.
        for &begin in &begins {
            let earlier_day = days
                .range(..day_of(begin))
                .next_back()
                .map(|(day, _)| start_of(*day));
            let earlier_begin = begins.range(..begin).next_back().copied();
            if let Some(from) = earlier_day.max(earlier_begin) {
                answer.add_gap(from..begin);
            }
        }
        // Version 0.4.0 has written no markers.
        let first_day = days.keys().next().map(|day| start_of(*day));
        let candidates = begins.first().copied().into_iter().chain(first_day);
        if let Some(begin) = candidates.min_by_key(|time| day_of(*time)) {
            answer.set_begin(begin);
        }
        Ok(())
    }

    pub(crate) fn has_days(&self) -> Result<bool> {
        Ok(!self.days()?.is_empty())
    }

    /// Returns the files by their names, which count the days since 1970.
    fn days(&self) -> Result<BTreeMap<u64, PathBuf>> {
        Ok(BTreeMap::from_iter(self.entries(|name| name.parse().ok())?))
    }

    /// Returns the files whose names can be parsed.
    fn entries<T>(&self, parse: fn(&str) -> Option<T>) -> Result<Vec<(T, PathBuf)>> {
        let entries = match fs::read_dir(&self.dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries
                .and_then(Iterator::collect::<io::Result<Vec<_>>>)
                .map_err(cannot("read", &self.dir))?,
        };
        Ok(entries
            .iter()
            .filter_map(|entry| Some((parse(entry.file_name().to_str()?)?, entry.path())))
            .collect())
    }
}

fn day_of(time: u64) -> u64 {
    time / DAY.as_secs()
}

fn start_of(day: u64) -> u64 {
    day.saturating_mul(DAY.as_secs())
}

/// Weeks of a large server, in 2 MB.
const MAX_UNWRITTEN: usize = 10_000;
/// About 500,000 periods.
const MAX_BYTES: u64 = 64 << 20;
/// Keeps a user who suspends and resumes without a pause from displacing the periods of others.
const MAX_OF_USER: u32 = 1000;
const MAX_DAY_BYTES: u64 = 2 << 20;
