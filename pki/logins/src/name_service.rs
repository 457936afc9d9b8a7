//! Notices when the directory with the accounts of this host stops working.
//!
//! Neither PAM nor the name service says so: they answer "wrong password" and "no such user". So this module
//! compares with what worked earlier. What has never worked proves nothing.

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::io::ErrorKind;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nix::unistd::User;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};

use runtime::files::{PRIVATE, read_optional, write_file};
use runtime::locked;
use runtime::{Clock, DAY};

/// Watches the name service. Cheap to clone.
#[derive(Clone, Debug)]
pub struct NameService {
    memory: Arc<Mutex<Memory>>,
    /// A name service that hangs blocks one thread.
    looking: Arc<Semaphore>,
    /// Has a line `SERVICE DAY` for each service that has run.
    file: Option<PathBuf>,
}

/// How the directory fails.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Outage {
    #[error("{0} does not run, so accounts of the directory are unknown")]
    Stopped(&'static str),
    #[error("accounts of the directory that were known no longer resolve: {0}")]
    AccountsLost(String),
    #[error("SSSD reaches no server of the directory, so only cached users can log in")]
    Offline,
}

#[derive(Clone, Debug, Default)]
struct Memory {
    /// Users who have logged in since the last look.
    new: VecDeque<String>,
    /// The latest accounts that are not in `/etc/passwd`, and when each last resolved.
    known: VecDeque<(String, Instant)>,
    /// The services that have run, each with the last such day, counted from 1970.
    have_run: BTreeMap<&'static str, u64>,
    was_online: bool,
    last: Option<Outage>,
}

/// What the name service says about an account.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Answer {
    Found,
    Missing,
    Error,
}

impl Default for NameService {
    fn default() -> Self {
        Self {
            memory: Arc::default(),
            looking: Arc::new(Semaphore::new(1)),
            file: None,
        }
    }
}

impl NameService {
    /// Remembers in a state directory which services have run, since they often fail to start at a boot. Blocks briefly.
    pub fn with_state(directory: &Path) -> Self {
        let file = directory.join("name-services");
        let have_run = parse(&read_optional(&file).unwrap_or_default(), today());
        Self {
            memory: Arc::new(Mutex::new(Memory {
                have_run,
                ..Memory::default()
            })),
            file: Some(file),
            ..Self::default()
        }
    }

    /// Notes a user who may have an account in the directory.
    pub fn note(&self, user: &str) {
        let new = &mut locked(&self.memory).new;
        if !new.iter().any(|name| name == user) {
            new.push_front(user.to_owned());
            new.truncate(MAX_ACCOUNTS);
        }
    }

    /// Looks for an outage. Returns the last result if the name service does not answer in time.
    pub async fn outage(&self) -> Option<Outage> {
        if let Ok(permit) = Arc::clone(&self.looking).try_acquire_owned() {
            let this = self.clone();
            let looking = spawn_blocking(move || {
                let _held_until_the_answer = permit;
                this.look();
            });
            let _or_late = timeout(TIMEOUT, looking).await;
        }
        locked(&self.memory).last.clone()
    }

    fn look(&self) {
        let mut memory = {
            let mut shared = locked(&self.memory);
            let copy = shared.clone();
            shared.new.clear();
            copy
        };
        let switches = fs::read_to_string("/etc/nsswitch.conf").unwrap_or_default();
        let had_run = memory.have_run.clone();
        let stopped = memory.stopped(&switches, accepts_connections, today());
        if let Some(file) = self.file.as_ref().filter(|_| memory.have_run != had_run) {
            let lines = memory
                .have_run
                .iter()
                .map(|(service, day)| format!("{service} {day}\n"));
            // Another check reports a full disk.
            let _or_only_in_memory = write_file(file, String::from_iter(lines), PRIVATE);
        }
        let is_offline = memory.is_offline(&switches, sssd_knows_a_server());
        memory.last = stopped
            .or_else(|| memory.lost_accounts(is_local, ask, Instant::now()))
            .or(is_offline.then_some(Outage::Offline));
        let mut shared = locked(&self.memory);
        memory.new = std::mem::take(&mut shared.new);
        *shared = memory;
    }
}

impl Memory {
    /// Programs keep answers of a stopped service for minutes, but PAM fails at once.
    fn stopped(
        &mut self,
        switches: &str,
        runs: impl Fn(&str) -> bool,
        today: u64,
    ) -> Option<Outage> {
        let used = SERVICES.iter().filter(|(it, ..)| uses(switches, it));
        for (_, service, socket) in used {
            if runs(socket) {
                self.have_run.insert(service, today);
            } else if self.have_run.contains_key(service) {
                return Some(Outage::Stopped(service));
            }
        }
        None
    }

    fn is_offline(&mut self, switches: &str, is_online: bool) -> bool {
        self.was_online = uses(switches, "sss") && (self.was_online || is_online);
        self.was_online && !is_online
    }

    /// One account that is missing was probably deleted. It takes all known ones, and two of them or an error.
    fn lost_accounts(
        &mut self,
        is_local: impl Fn(&str) -> bool,
        ask: impl Fn(&str) -> Answer,
        now: Instant,
    ) -> Option<Outage> {
        while let Some(user) = self.new.pop_back() {
            if !is_local(&user) && ask(&user) == Answer::Found {
                self.known.retain(|(name, _)| *name != user);
                self.known.push_front((user, now));
            }
        }
        self.known.truncate(MAX_ACCOUNTS);
        let mut has_error = false;
        let is_any_found = self.known.iter().any(|(user, _)| {
            let answer = ask(user);
            has_error |= answer == Answer::Error;
            answer == Answer::Found
        });
        if is_any_found {
            for (_, resolved_at) in &mut self.known {
                *resolved_at = now;
            }
            return None;
        }
        self.known.retain(|(_, at)| now - *at < DELETED_AFTER);
        let users: Vec<&str> = self.known.iter().map(|(user, _)| user.as_str()).collect();
        let n_needed = if has_error { 1 } else { 2 };
        (users.len() >= n_needed).then(|| Outage::AccountsLost(users.join(", ")))
    }
}

/// Returns the services in the file that have run lately.
fn parse(text: &str, today: u64) -> BTreeMap<&'static str, u64> {
    let entry = |line: &str| {
        let (name, day) = line.split_once(' ')?;
        let (_, service, _) = SERVICES.iter().find(|(_, service, _)| *service == name)?;
        let day = day.parse().ok()?;
        (today.saturating_sub(day) < RETIRED_AFTER_DAYS).then_some((*service, day))
    };
    text.lines().filter_map(entry).collect()
}

fn today() -> u64 {
    Clock::system().since_epoch().as_secs() / DAY.as_secs()
}

/// Returns whether nsswitch.conf(5) looks for accounts with this module.
fn uses(switches: &str, module: &str) -> bool {
    let mut lines = switches.lines();
    let sources = lines.find_map(|line| line.trim_start().strip_prefix("passwd:"));
    let sources = sources.and_then(|line| line.split('#').next());
    sources.is_some_and(|line| line.split_whitespace().any(|word| word == module))
}

fn accepts_connections(socket: &str) -> bool {
    let error = UnixStream::connect(socket).err().map(|error| error.kind());
    !matches!(
        error,
        Some(ErrorKind::NotFound | ErrorKind::ConnectionRefused)
    )
}

/// SSSD publishes its Kerberos server while it is online, see sssd_krb5_locator_plugin(8).
fn sssd_knows_a_server() -> bool {
    let files = fs::read_dir("/var/lib/sss/pubconf").into_iter().flatten();
    let mut names = files.flatten().map(|file| file.file_name());
    names.any(|name| name.as_encoded_bytes().starts_with(b"kdcinfo."))
}

fn is_local(user: &str) -> bool {
    let accounts = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let mut names = accounts.lines().map(|line| line.split(':').next());
    names.any(|name| name == Some(user))
}

fn ask(user: &str) -> Answer {
    match User::from_name(user) {
        Ok(Some(_)) => Answer::Found,
        Ok(None) => Answer::Missing,
        Err(_) => Answer::Error,
    }
}

/// Modules of the name service, their services, and the sockets of these.
const SERVICES: [(&str, &str, &str); 3] = [
    ("sss", "sssd", "/var/lib/sss/pipes/nss"),
    ("ldap", "nslcd", "/run/nslcd/socket"),
    ("winbind", "winbind", "/run/samba/winbindd/pipe"),
];
/// A service that has not run for this long at a start was turned off on purpose.
const RETIRED_AFTER_DAYS: u64 = 7;
/// Usually only the first one is looked up.
const MAX_ACCOUNTS: usize = 4;
/// Accounts that are missing for longer no longer count, since a whole class may have been deleted.
const DELETED_AFTER: Duration = Duration::from_secs(3600);
/// Lookups take milliseconds. A refused login waits longer than this anyway.
const TIMEOUT: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::{Answer, DELETED_AFTER, Memory, Outage, parse};

    #[test]
    fn only_a_service_that_has_run_and_is_used_counts_as_stopped() {
        let with = "passwd: files systemd sss\n";
        let without = "passwd: files # sss\n";
        let mut memory = Memory::default();
        assert_eq!(memory.stopped(with, |_| false, 0), None);
        assert_eq!(memory.stopped(with, |_| true, 0), None);
        assert_eq!(
            memory.stopped(with, |_| false, 0),
            Some(Outage::Stopped("sssd"))
        );
        assert_eq!(memory.stopped(without, |_| false, 0), None);
    }

    #[test]
    fn service_that_has_run_before_the_start_counts_for_a_week() {
        for (today, expected) in [(106, Some(Outage::Stopped("sssd"))), (107, None)] {
            let mut memory = Memory {
                have_run: parse("other 100\nsssd 100\n", today),
                ..Memory::default()
            };
            assert_eq!(memory.stopped("passwd: sss", |_| false, today), expected);
        }
    }

    #[test]
    fn deleted_account_is_no_outage() {
        let now = Instant::now();
        let is_local = |user: &str| user == "local";
        for (users, answer, is_outage) in [
            ("ann", Answer::Missing, false),
            ("ann local", Answer::Missing, false),
            ("ann", Answer::Error, true),
            ("ann ben", Answer::Missing, true),
            ("ann ben", Answer::Found, false),
        ] {
            let mut memory = Memory::default();
            memory.new.extend(users.split(' ').map(str::to_owned));
            assert_eq!(memory.lost_accounts(is_local, |_| Answer::Found, now), None);
            let found = memory.lost_accounts(is_local, |_| answer, now);
            assert_eq!(found.is_some(), is_outage, "{users}");
            let later = now + DELETED_AFTER;
            assert_eq!(memory.lost_accounts(is_local, |_| answer, later), None);
        }
    }
}
