//! Notices passwords that are changed or locked in `/etc/shadow`, and lists them for the broker, which ends their logins.
//!
//! Hashes differ between hosts, so each authservice compares the file only with what it has seen itself.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use proto::BrokerUser;
use runtime::files::{self, FileError, FileState, PRIVATE};
use runtime::{Clock, DAY, LogLimit, locked, milliseconds};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::{info, warn};
use zeroize::Zeroizing;

use crate::shadow::{self, SHADOW};

/// Watches `/etc/shadow`. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct PasswordChanges(Arc<Mutex<Watcher>>);

#[derive(Debug)]
struct Watcher {
    /// The list for the broker, and the group that may read it.
    list: (PathBuf, u32),
    /// Keeps `accounts`, so that a change also counts while this service is stopped.
    state_file: Option<PathBuf>,
    compared: Option<FileState>,
    accounts: Accounts,
    /// The time of the latest change of any password.
    changed_at: u64,
}

/// What was last seen of each account, by the digest of its name.
#[derive(Debug, Default, PartialEq, Eq)]
struct Accounts(BTreeMap<u64, Password>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Password {
    /// Of the hash with its salt, so no guess can be tested against it. 0 if no password opens the account.
    digest: u64,
    /// Milliseconds since 1970; 0 if no change was seen.
    changed_at: u64,
}

impl PasswordChanges {
    /// Uses the state directory of the systemd unit, if there is one. Blocks briefly.
    pub(crate) fn new(list: PathBuf, group: u32) -> Self {
        let directory = std::env::var_os("STATE_DIRECTORY");
        let state_file = directory.map(|directory| Path::new(&directory).join("passwords"));
        let stored = state_file.as_ref().and_then(|path| {
            files::read_optional_up_to(path, MAX_STATE_BYTES)
                .inspect_err(log_failure)
                .ok()
        });
        Self(Arc::new(Mutex::new(Watcher {
            list: (list, group),
            state_file,
            compared: None,
            accounts: Accounts::parse(&stored.unwrap_or_default()),
            changed_at: 0,
        })))
    }

    pub(crate) async fn watch(self) {
        loop {
            self.refresh().await;
            sleep(INTERVAL).await;
        }
    }

    /// Returns when a login can begin that no earlier change ends. Logins count in whole seconds.
    pub(crate) async fn wait_for_next_login(&self) {
        let next_second = (self.refresh().await / 1000 + 1) * 1000;
        let rest = next_second.saturating_sub(now());
        if rest > 0 {
            sleep(Duration::from_millis(rest.min(1000) + ROUNDING_MS)).await;
        }
    }

    /// Returns the time of the latest change.
    async fn refresh(&self) -> u64 {
        let watcher = Arc::clone(&self.0);
        let refreshing = spawn_blocking(move || {
            let mut watcher = locked(&watcher);
            if let Err(error) = watcher.compare() {
                log_failure(&error);
            }
            watcher.changed_at
        });
        refreshing.await.unwrap_or_default()
    }
}

impl Watcher {
    fn compare(&mut self) -> Result<(), FileError> {
        let state = files::file_state(SHADOW.as_ref());
        if state == self.compared {
            return Ok(());
        }
        let (text, written_at) = read_shadow().map_err(files::cannot("read", SHADOW.as_ref()))?;
        let mut list = String::new();
        for (user, changed_at) in self.accounts.update(&text, written_at) {
            if changed_at == written_at {
                info!(%user, "the password was changed or locked, so the user's logins end");
            }
            self.changed_at = self.changed_at.max(changed_at);
            if now().saturating_sub(changed_at) < milliseconds(LISTED_FOR) {
                list += &format!("{changed_at} {user}\n");
            }
        }
        let (path, group) = &self.list;
        files::write_file_as(path, list.as_bytes(), 0o640, (0, *group))?;
        self.compared = state;
        match &self.state_file {
            Some(path) => files::write_file(path, self.accounts.to_text(), PRIVATE),
            None => Ok(()),
        }
    }
}

impl Accounts {
    /// Notes the passwords in a file that was written at this time. Returns each of its users whose password has ever
    /// been seen to change, with the time.
    fn update(&mut self, shadow: &[u8], written_at: u64) -> Vec<(BrokerUser, u64)> {
        let mut present = BTreeSet::new();
        let mut changed = Vec::new();
        for (name, hash) in shadow::hashes(shadow) {
            let key = digest_of(name);
            // As in PAM, the first line of a name counts.
            if !present.insert(key) {
                continue;
            }
            let password = self.0.entry(key).or_default();
            let digest = hash.map_or(0, digest_of);
            if password.digest != 0 && password.digest != digest {
                password.changed_at = written_at;
            }
            password.digest = digest;
            if password.changed_at != 0
                && let Ok(user) = BrokerUser::parse(&String::from_utf8_lossy(name))
            {
                changed.push((user, password.changed_at));
            }
        }
        if self.0.len() > present.len() + MAX_MISSING {
            self.0.retain(|key, _| present.contains(key));
        }
        changed
    }

    fn parse(text: &str) -> Self {
        let accounts = text.lines().filter_map(|line| {
            let mut numbers = line.split(' ').map(|word| word.parse().ok());
            let key = numbers.next()??;
            let password = Password {
                digest: numbers.next()??,
                changed_at: numbers.next()??,
            };
            Some((key, password))
        });
        Self(accounts.collect())
    }

    fn to_text(&self) -> String {
        let line = |(key, Password { digest, changed_at }): (&u64, &Password)| {
            format!("{key} {digest} {changed_at}\n")
        };
        self.0.iter().map(line).collect()
    }
}

/// Returns the contents, and when they were written. Unlike the mtime, the ctime can't be set, and follows a rename.
fn read_shadow() -> io::Result<(Zeroizing<Vec<u8>>, u64)> {
    let mut file = File::open(SHADOW)?;
    let mut text = Zeroizing::new(Vec::new());
    file.read_to_end(&mut text)?;
    let metadata = file.metadata()?;
    let written_at = metadata.ctime() * 1000 + metadata.ctime_nsec() / 1_000_000;
    Ok((text, written_at.unsigned_abs().min(now())))
}

fn digest_of(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(runtime::sha256(bytes))
}

fn now() -> u64 {
    milliseconds(Clock::system().since_epoch())
}

fn log_failure(error: &FileError) {
    static FAILURES: LogLimit<()> = LogLimit::new(Duration::from_secs(3600));
    if FAILURES.record(()).is_some() {
        let error = runtime::chain_text(error);
        warn!(error, "a changed password may not end the user's logins");
    }
}

/// An unchanged file costs one system call.
const INTERVAL: Duration = Duration::from_secs(1);
/// A proof computes the start of its login from two clocks, each rounded to a millisecond.
const ROUNDING_MS: u64 = 10;
/// Much longer than a login lasts, for a broker that was stopped. It stores what it has read.
const LISTED_FOR: Duration = DAY.saturating_mul(7);
/// Accounts that are no longer in the file. They may return with another password, or the file may be half written.
const MAX_MISSING: usize = 10_000;
/// A million accounts.
const MAX_STATE_BYTES: usize = 64 << 20;

#[cfg(test)]
mod tests {
    use super::Accounts;

    const OLD: &str = "ann:$y$j9T$salt$old-hash:1::::::\n";
    const NEW: &str = "ann:$y$j9T$salt$new-hash:1::::::\n";
    const LOCKED: &str = "ann:!$y$j9T$salt$old-hash:1::::::\n";

    #[test]
    fn only_the_loss_of_a_working_password_is_a_change_also_across_restarts() {
        let twice = format!("{OLD}{NEW}");
        // The versions of the file, written at the times 1, 2 and so on, and the time of ann's last change.
        let rows: [(&[&str], Option<u64>); 12] = [
            (&[OLD], None),
            (&[OLD, NEW], Some(2)),
            (&[OLD, NEW, NEW], Some(2)),
            (&[OLD, NEW, OLD], Some(3)),
            (&[OLD, LOCKED, OLD], Some(2)),
            (&[OLD, "ann::1::::::\n"], Some(2)),
            (&[OLD, "", NEW], Some(3)),
            (&[LOCKED, OLD], None),
            (&["ann:!:1::::::\n", OLD], None),
            (&[OLD, "ann:$y$j9T$salt$old-hash:2:0:90:7:::\n"], None),
            (&[OLD, "", "ann:$y$j9T$salt$old", OLD], None),
            (&[OLD, &twice], None),
        ];
        for (versions, expected) in rows {
            let (mut stored, mut changed) = (String::new(), Vec::new());
            for (time, version) in (1..).zip(versions) {
                let mut accounts = Accounts::parse(&stored);
                let shadow = format!("bob:$y$j9T$salt$other-hash:1::::::\n{version}");
                changed = accounts.update(shadow.as_bytes(), time);
                stored = accounts.to_text();
            }
            let found = Vec::from_iter(changed.iter().map(|(user, at)| (user.as_str(), *at)));
            let expected = Vec::from_iter(expected.map(|time| ("ann", time)));
            assert_eq!(found, expected, "{versions:?}");
        }
    }
}
