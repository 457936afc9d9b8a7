//! One change of our files for sshd: exclusive, with one reload, and undone if sshd does not come back.

use std::fs::{self, File, TryLockError};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use runtime::files::{PUBLIC, read_optional, write_file};
use tokio::time::{Instant, sleep};

use super::penalties;
use super::printed::OWN_FILE;
use super::service::{PID_FILE, SshdService};
use super::written::Written;

/// The state before the change.
pub(super) struct Transaction {
    /// The content of each of [`FILES`].
    own_texts: Vec<String>,
    all_text: String,
    edited_at: ChangeTime,
    loaded_at: ChangeTime,
}

/// Seconds and nanoseconds. None for a missing file.
type ChangeTime = Option<(i64, i64)>;

/// Excludes other runs. Each change by `--set-up-sshd` also triggers the path unit.
pub(super) struct SetupLock {
    _file: File,
}

impl SetupLock {
    pub(super) async fn acquire() -> Result<Self> {
        let file = File::options()
            .create(true)
            .append(true)
            .mode(0o600)
            .open(LOCK_FILE);
        let file = file.with_context(|| format!("can't open {LOCK_FILE}; run this as root"))?;
        let deadline = Instant::now() + LOCK_TIMEOUT;
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(Self { _file: file }),
                Err(TryLockError::WouldBlock) if Instant::now() < deadline => {
                    sleep(POLL_INTERVAL).await;
                }
                Err(error) => bail!("can't lock {LOCK_FILE}: {error}; try again"),
            }
        }
    }
}

impl Transaction {
    pub(super) fn begin(_lock: &SetupLock) -> Result<Self> {
        let written = Written::read(Path::new(OWN_FILE));
        Ok(Self {
            own_texts: own_texts()?,
            all_text: written.all_text(),
            edited_at: written.paths().filter_map(changed_at).max(),
            loaded_at: loaded_at(),
        })
    }

    /// Returns whether the operator has made edits, and has not reloaded sshd yet.
    pub(super) fn has_pending_edits(&self) -> bool {
        loaded_at() < self.edited_at
    }

    /// Returns whether sshd has read its files during this transaction.
    pub(super) fn overlaps_reload(&self) -> bool {
        loaded_at() > self.loaded_at
    }

    pub(super) fn has_changes(&self) -> bool {
        !own_texts().is_ok_and(|texts| texts == self.own_texts)
    }

    /// Ends without a reload. A file that was withdrawn and put back must not look like a pending edit later.
    pub(super) fn keep(self) -> Result<()> {
        let is_same = Written::read(Path::new(OWN_FILE)).all_text() == self.all_text;
        if is_same && !self.has_pending_edits() {
            write_file(Path::new(CURRENT_STAMP), "", PUBLIC)?;
        }
        Ok(())
    }

    /// Makes a running sshd use the new files, or else restores the old ones.
    pub(super) async fn reload(self) -> Result<()> {
        let service = SshdService::find().await;
        let service = service
            .context("the settings of sshd have changed, but it can't be reloaded; do it now")?;
        if service.is_stopped() {
            return Ok(());
        }
        let probe = match service.prepare_reload().await {
            Ok(probe) => probe,
            Err(error) => {
                self.restore()?;
                bail!("{error:#}\nNothing was changed");
            }
        };
        let Err(error) = service.reload(&probe).await else {
            return Ok(());
        };
        let restored = self.restore();
        match restored.and(service.recover(&probe).await) {
            Ok(()) => bail!("{error:#}\nsshd runs with its previous settings again; {SEE_LOG}"),
            Err(second) => bail!(
                "{error:#}\nReturning to the previous settings has failed too: {second:#}\nsshd may be down, so stay logged in; {SEE_LOG}"
            ),
        }
    }

    fn restore(&self) -> Result<()> {
        let mut files = FILES.into_iter().zip(&self.own_texts);
        files.try_for_each(|(file, text)| replace_file(file, text))
    }
}

/// An empty text removes the file.
pub(super) fn replace_file(file: &str, text: &str) -> Result<()> {
    let path = Path::new(file);
    if !text.is_empty() {
        write_file(path, text, PUBLIC)?;
    } else if path.exists() {
        fs::remove_file(path).with_context(|| format!("can't remove {file}"))?;
    }
    Ok(())
}

fn own_texts() -> Result<Vec<String>> {
    FILES
        .iter()
        .map(|file| Ok(read_optional(Path::new(file))?))
        .collect()
}

/// Returns when sshd was last known to use the settings in its files.
fn loaded_at() -> ChangeTime {
    changed_at(Path::new(PID_FILE)).max(changed_at(Path::new(CURRENT_STAMP)))
}

fn changed_at(path: &Path) -> ChangeTime {
    let metadata = path.metadata().ok()?;
    Some((metadata.ctime(), metadata.ctime_nsec()))
}

const FILES: [&str; 2] = [OWN_FILE, penalties::FILE];
const LOCK_FILE: &str = "/run/x2gobroker-sshd.lock";
const CURRENT_STAMP: &str = "/run/x2gobroker-sshd.current";
const SEE_LOG: &str = "see: journalctl -u ssh -u sshd";
/// Enough for another run to wait for sshd twice.
const LOCK_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
