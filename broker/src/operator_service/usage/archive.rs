//! The usage that an operator host has saved. All functions block.
//!
//! | file | contents | readers |
//! |---|---|---|
//! | `servers/NAME` | a [`Record`] | all, so that the operator page can name what it lacks |
//! | `weeks/NAME/START` | the [`Activity`] of one week | root |
//! | `weeks/.first-day` | the time before which everything has been removed | root |

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use nix::unistd::geteuid;
use proto::NodeId;
use proto::usage::KEPT_DAYS;
use runtime::files::{self, MAX_FILE_BYTES, PRIVATE, PUBLIC, cannot};
use runtime::{DAY, untrusted_part};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::activity::Activity;
use super::record::Record;
use super::times::{ALWAYS, Span};

/// The directory, which no other process changes meanwhile.
#[derive(Debug)]
pub struct Archive {
    dir: PathBuf,
    _lock: File,
}

/// The usage of one server on its way to another host, as a line of JSON.
#[derive(Serialize, Deserialize)]
struct Line {
    /// Its name also marks the line.
    #[serde(rename = "x2gobroker-usage")]
    server: String,
    record: Record,
    weeks: Vec<Activity>,
}

impl Archive {
    pub const DIRECTORY: &str = "/var/lib/x2gobroker-usage";
    /// How each line of [`Self::export`] begins.
    pub const LINE_START: &str = "{\"x2gobroker-usage\":";

    /// Returns the directory of the host with this directory of a certificate. None for a certificate that is kept
    /// elsewhere, since that may be of another farm.
    pub fn directory_for(identity: &Path) -> Option<PathBuf> {
        let all_roles = identity.parent()?.to_str()?;
        let root = all_roles.strip_suffix(pki::store::DEFAULT_NODE_DIR)?;
        Some(format!("{root}{}", Self::DIRECTORY).into())
    }

    /// Creates the directory if it is missing, and waits for other processes.
    pub fn open(dir: &Path) -> Result<Self> {
        // Under sudo, the caller chooses the path.
        let existing = dir.ancestors().find(|part| part.exists()).unwrap_or(dir);
        let trusted = [0, geteuid().as_raw()];
        if let Some(part) = untrusted_part(existing, &trusted).map_err(cannot("read", dir))? {
            bail!(
                "other accounts than root can change {}; run: chown root {1} && chmod go-w {1}",
                dir.display(),
                part.display()
            );
        }
        for public in [dir, &dir.join(SERVERS)] {
            if !files::exists(public)? {
                files::make_directory(public)?;
                fs::set_permissions(public, Permissions::from_mode(0o755))
                    .map_err(cannot("write", public))?;
            }
        }
        let weeks = dir.join(WEEKS);
        files::make_directory(&weeks)?;
        let lock = File::open(&weeks).map_err(cannot("read", &weeks))?;
        for _ in 0..LOCK_TIMEOUT.as_millis() / LOCK_PAUSE.as_millis() {
            match lock.try_lock() {
                Ok(()) => {
                    let dir = dir.to_owned();
                    return Ok(Self { dir, _lock: lock });
                }
                Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_PAUSE),
                Err(TryLockError::Error(error)) => bail!(cannot("lock", &weeks)(error)),
            }
        }
        bail!("another command still uses {}; try again", dir.display())
    }

    /// Adds activity, and then the record that vouches for it. `known` is the stored record. Returns the new one.
    pub(super) fn add(
        &self,
        server: &str,
        mut known: Option<Record>,
        news: Record,
        activity: impl IntoIterator<Item = (u64, Activity)>,
    ) -> Result<Record> {
        let dir = self.dir.join(WEEKS).join(NodeId::parse(server)?.as_str());
        for (start, week) in activity {
            let path = dir.join(start.to_string());
            let saved = if files::exists(&path)? {
                read(&path)?
            } else {
                files::make_directory(&dir)?;
                Some(Activity::default())
            };
            if let (None, Some(known)) = (&saved, &mut known) {
                known.complete.remove([start, start + WEEK]);
            }
            if saved.as_ref() != Some(&week) {
                let merged = saved.as_ref().unwrap_or(&Activity::default()).merge(&week);
                if saved.as_ref() != Some(&merged) {
                    write(&path, &merged, PRIVATE)?;
                }
            }
        }
        let record = known
            .into_iter()
            .fold(news, |news, known| known.merge(news));
        self.store(server, &record)?;
        Ok(record)
    }

    pub(super) fn store(&self, server: &str, record: &Record) -> Result<()> {
        write(&self.dir.join(SERVERS).join(server), record, PUBLIC)
    }

    /// Passes on each week that overlaps this time. Those that can't be read become gaps in `record`.
    pub(super) fn read(
        &self,
        server: &str,
        record: &mut Record,
        time: Span,
        add: impl FnMut(Activity),
    ) {
        read_weeks(&self.dir, server, record, time, add);
    }

    /// Removes what agents no longer keep either. Does its work once a day.
    pub(super) fn expire(&self, records: &mut BTreeMap<String, Record>, now: u64) -> Result<()> {
        let (first, marker) = (first_kept(now), self.dir.join(WEEKS).join(".first-day"));
        if files::read_optional(&marker)? == first.to_string() {
            return Ok(());
        }
        for (_, dir) in entries(&self.dir.join(WEEKS), server_name)? {
            for (start, path) in entries(&dir, week_start)? {
                if start < first {
                    let week: Activity = read(&path)?.unwrap_or_default();
                    let rest = week.within([first, u64::MAX]);
                    if !rest.is_empty() {
                        write(&path, &rest, PRIVATE)?;
                    // A damaged file still tells of a gap.
                    } else if !week.is_empty() || start + WEEK <= first {
                        fs::remove_file(&path).map_err(cannot("remove", &path))?;
                    }
                }
            }
            let _unless_it_has_files = fs::remove_dir(&dir);
        }
        let is_over = |_: &String, record: &mut Record| record.end().is_some_and(|end| end < first);
        for (server, _) in records.extract_if(.., is_over) {
            let path = self.dir.join(SERVERS).join(server);
            fs::remove_file(&path).map_err(cannot("remove", &path))?;
        }
        Ok(files::write_file(&marker, first.to_string(), PRIVATE)?)
    }

    /// Writes a line for each server. Needs no lock, since a record is stored after its weeks, and read before them.
    pub fn export(dir: &Path, output: &mut impl Write) -> Result<()> {
        for (server, mut record) in records(dir)? {
            let mut weeks = Vec::new();
            read_weeks(dir, &server, &mut record, ALWAYS, |week| weeks.push(week));
            let line = Line {
                server,
                record,
                weeks,
            };
            output.write_all((serde_json::to_string(&line)? + "\n").as_bytes())?;
        }
        Ok(())
    }

    /// Adds the lines of another host's [`Self::export`] to what is saved here.
    pub fn import(&self, lines: impl Iterator<Item = io::Result<String>>, now: u64) -> Result<()> {
        let mut known = records(&self.dir)?;
        for line in lines {
            // The error of the parser could quote a user's name.
            let line = serde_json::from_str(&line?).ok();
            let Line {
                server,
                record,
                weeks,
            } = line.context("the input is incomplete, or from a later version")?;
            let server = server_name(&server).context("a server has an invalid name")?;
            // This host asks each server soon, so that one that leaves waits for it.
            let record = Record {
                last_asked: 0,
                ..record
            };
            let kept = [first_kept(now), now + WEEK];
            let weeks = weeks.iter().flat_map(|week| week.within(kept).split(WEEK));
            self.add(&server, known.remove(&server), record, weeks)?;
        }
        Ok(())
    }
}

/// Returns the records by the names of their servers.
pub(super) fn records(dir: &Path) -> Result<BTreeMap<String, Record>> {
    let files = entries(&dir.join(SERVERS), server_name)?.into_iter();
    files
        .map(|(server, path)| Ok((server, read(&path)?.unwrap_or_default())))
        .collect()
}

/// Returns the start of the first day that agents keep.
pub(super) fn first_kept(now: u64) -> u64 {
    (now / DAY.as_secs()).saturating_sub(KEPT_DAYS) * DAY.as_secs()
}

fn read_weeks(
    dir: &Path,
    server: &str,
    record: &mut Record,
    [from, until]: Span,
    mut add: impl FnMut(Activity),
) {
    let Ok(weeks) = entries(&dir.join(WEEKS).join(server), week_start) else {
        return record.complete.remove(ALWAYS);
    };
    for (start, path) in weeks {
        if start < until && from < start + WEEK {
            match read(&path) {
                Ok(Some(week)) => add(week),
                Ok(None) | Err(_) => record.complete.remove([start, start + WEEK]),
            }
        }
    }
}

/// Returns None if the file is damaged.
fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    let value = serde_json::from_str(&files::read_text(path)?).ok();
    if value.is_none() {
        tracing::error!(file = %path.display(), "this saved usage is damaged; reports name the gap");
    }
    Ok(value)
}

fn write(path: &Path, value: &impl Serialize, mode: u32) -> Result<()> {
    let text = serde_json::to_string(value)?;
    // A full week of an agent's history takes less.
    ensure!(
        text.len() <= MAX_FILE_BYTES,
        "{} would be too large",
        path.display()
    );
    Ok(files::write_file(path, text, mode)?)
}

/// Returns the files whose names can be parsed.
fn entries<T>(dir: &Path, parse: fn(&str) -> Option<T>) -> Result<Vec<(T, PathBuf)>> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries
            .and_then(Iterator::collect::<io::Result<Vec<_>>>)
            .map_err(cannot("read", dir))?,
    };
    Ok(entries
        .iter()
        .filter_map(|entry| Some((parse(entry.file_name().to_str()?)?, entry.path())))
        .collect())
}

fn server_name(text: &str) -> Option<String> {
    Some(NodeId::parse(text).ok()?.to_string())
}

fn week_start(text: &str) -> Option<u64> {
    text.parse().ok().filter(|start| *start < u64::MAX - WEEK)
}

/// With a file for each day, most of the disk space would be unused parts of blocks. Longer files take longer to replace.
pub(super) const WEEK: u64 = 7 * DAY.as_secs();
const SERVERS: &str = "servers";
const WEEKS: &str = "weeks";
/// Longer than a report waits for all agents.
const LOCK_TIMEOUT: Duration = Duration::from_secs(120);
const LOCK_PAUSE: Duration = Duration::from_millis(100);
