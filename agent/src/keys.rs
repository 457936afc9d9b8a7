//! Temporary SSH keys for accounts of this server.
//!
//! Each request for a key has a task of its own:
//!
//! 1. It writes the key to the journal, so that the next agent process removes the keys of one that
//!    died. A key that can't be written there is not installed.
//! 2. The setuid program adds a line to the user's file. The line ends with a unique mark, so the agent
//!    removes only lines that it has added.
//! 3. When the key expires, or if the login gave up or has been ended, the setuid program removes the line.
//!    The task tries again until that succeeds, and then removes the key from the journal.
//!
//! In [`KeysMode::Command`], the agent changes no files: sshd queries it for keys through
//! [`socket::answer_sshd`].

mod journal;
mod life;
mod line;
pub(crate) mod requested;
pub mod socket;
mod sshd;
pub(crate) mod sshd_settings;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use proto::{
    ADD_KEY_TIMEOUT, Code, Generation, KeyFile, KeyGrant, KeyOutcome, NodeId, Problem, Username,
};
use tokio::sync::{Notify, Semaphore, oneshot, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::shim_client::{KeyEdit, ShimClient};
use journal::Journal;
pub use line::LineRules;
use logins::ended_logins::{EndedLogins, Login};
use runtime::Clock;
pub use sshd::sshd_knows_utc_expiry;

/// Settings of [`Keys`].
#[derive(Clone, Debug)]
pub struct KeysSetup {
    /// How sshd gets the keys.
    pub mode: KeysMode,
    /// Options of the key lines.
    pub rules: LineRules,
    /// The directory of the journal.
    pub state_directory: PathBuf,
    /// Start of all marks. Unique for each agent and each of its starts; see [`mark_prefix`].
    pub mark_prefix: String,
    /// The keys of these logins are removed early.
    pub ended: EndedLogins,
}

/// Who gets a key.
#[derive(Clone, Debug)]
pub struct Holder {
    pub account: Username,
    /// The key ends with it.
    pub login: Login,
    /// Whether PAM may create a missing home. Not for a user whom sshd refuses.
    pub may_get_home: bool,
}

/// How keys get to sshd.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum KeysMode {
    /// From the users' authorized-keys files.
    Files,
    /// From the agent, by an `AuthorizedKeysCommand` ([`socket::answer_sshd`]).
    Command,
    /// No keys are installed.
    Off,
}

/// Published state of the temporary keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeysState {
    /// Whether a new key can probably be installed.
    pub installs: bool,
    /// Number of keys that are installed or must still be removed.
    pub n_keys: u32,
}

/// Installs and removes temporary keys. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Keys(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    setup: KeysSetup,
    shim: ShimClient,
    clock: Clock,
    list: Mutex<List>,
    state: watch::Sender<KeysState>,
    /// Notified after each check of the setuid program.
    checked: Notify,
    journal: Journal,
    /// The permit to write the journal.
    writing: Arc<Semaphore>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

/// All keys that are or may be installed.
#[derive(Debug, Default)]
struct List {
    keys: BTreeMap<u64, Key>,
    next_id: u64,
    /// Number of changes of `keys`.
    version: u64,
    /// The version in the journal.
    saved: Option<u64>,
    /// The key files that brokers have requested.
    files: BTreeSet<Arc<str>>,
    /// Whether the setuid program and the journal worked when they were last checked.
    can_install: bool,
}

/// A requested key.
#[derive(Clone, Debug)]
struct Key {
    id: u64,
    edit: KeyEdit,
    /// The key is removed when it ends.
    login: Login,
    until: Instant,
    /// Whether the line belongs in the user's file. Otherwise, sshd queries it.
    in_file: bool,
    /// Whether sshd may find the line. Also true if adding it failed, but may have had an effect.
    is_added: Arc<AtomicBool>,
    access: Arc<FileAccess>,
}

/// Access to the key files of a user, which are changed once at a time.
#[derive(Debug)]
struct FileAccess {
    /// The permit to change a file.
    change: Semaphore,
    /// Only one removal waits for `change`, so that a login does not wait for many.
    removal: Semaphore,
    /// Notified after each change: those that failed before may succeed now.
    changed: Notify,
}

/// Returns the prefix of the marks for one start of one agent. It names the node, since servers
/// may share homes.
pub fn mark_prefix(node: &NodeId, generation: Generation) -> String {
    format!("{}{node}:{generation}", journal::MARK)
}

impl Keys {
    /// Takes over the keys of earlier agent processes. `stop` ends all tasks; keys that are still
    /// installed then stay in the journal. Blocks briefly.
    pub fn new(setup: KeysSetup, shim: ShimClient, clock: Clock, stop: CancellationToken) -> Self {
        let (journal, stored) = Journal::open(&setup.state_directory);
        // Assumes that the administrator has configured sshd to query the agent.
        let can_install = setup.mode == KeysMode::Command;
        let keys = Self(Arc::new(Shared {
            setup,
            shim,
            clock,
            list: Mutex::default(),
            state: watch::Sender::default(),
            journal,
            checked: Notify::new(),
            writing: Arc::new(Semaphore::new(1)),
            tasks: TaskTracker::new(),
            stop,
        }));
        keys.with_list(|list| list.can_install = can_install);
        keys.take_over(stored);
        keys
    }

    /// Installs a key for an account. Returns within [`ADD_KEY_TIMEOUT`]. A key that is
    /// installed later is removed again as soon as possible.
    pub async fn grant(&self, holder: Holder, grant: KeyGrant) -> KeyOutcome {
        if self.0.setup.mode == KeysMode::Off {
            return KeyOutcome::Refused;
        }
        self.note_file(&grant.file).await;
        let user = &holder.account;
        let Some(key) = self.add(user, holder.login.clone(), grant) else {
            tracing::warn!(%user, "temporary key not added: there are too many");
            return KeyOutcome::Failed;
        };
        let (login, outcome) = oneshot::channel();
        if key.in_file {
            self.spawn(self.clone().keep_in_file(key, holder, login));
        } else {
            self.spawn(self.clone().keep_for_sshd(key, login));
        }
        match timeout(ADD_KEY_TIMEOUT, outcome).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) | Err(_) => KeyOutcome::Failed,
        }
    }

    /// Stores that a broker uses this file, for the check of sshd's settings.
    async fn note_file(&self, file: &KeyFile) {
        let changed = self.with_list(|list| {
            if list.files.len() >= MAX_FILES || list.files.contains(file.as_str()) {
                return None;
            }
            list.files.insert(file.as_str().into());
            Some(list.files.clone())
        });
        let Some(files) = changed else {
            return;
        };
        let directory = self.0.setup.state_directory.clone();
        let storing = tokio::task::spawn_blocking(move || {
            requested::store(&directory, files.iter().map(AsRef::as_ref))
        });
        if let Ok(Err(error)) = storing.await {
            let error = runtime::chain_text(&error);
            tracing::warn!(error, "the settings of sshd can't be checked");
        }
    }

    /// Returns the key lines that are valid for `user` now, in [`KeysMode::Command`].
    pub fn lines_for(&self, user: &Username) -> BTreeSet<Arc<str>> {
        let now = Instant::now();
        self.with_list(|list| {
            let mut lines = BTreeSet::new();
            for key in list.keys.values() {
                let is_valid = key.until > now && key.is_added.load(Ordering::SeqCst);
                if key.edit.user == *user && !key.in_file && is_valid {
                    lines.insert(Arc::clone(&key.edit.line));
                }
            }
            lines
        })
    }

    /// Returns the current state.
    pub fn state(&self) -> KeysState {
        *self.0.state.borrow()
    }

    /// Returns a receiver for changes of the state.
    pub fn watch_state(&self) -> watch::Receiver<KeysState> {
        self.0.state.subscribe()
    }

    /// Waits until it is known whether keys can be installed. Only for the start of the agent.
    pub(crate) async fn first_check(&self) {
        if self.0.setup.mode == KeysMode::Files {
            self.0.checked.notified().await;
        }
    }

    /// Notes whether keys can be installed: the setuid program must work, and the journal must be writable.
    /// Returns a problem with the journal.
    pub(crate) async fn note_program(&self, works: bool) -> Option<Problem> {
        if self.0.setup.mode != KeysMode::Files {
            return None;
        }
        let saved = self.save().await;
        self.with_list(|list| list.can_install = works && saved.is_ok());
        self.0.checked.notify_one();
        let error = saved.err()?;
        let text = format!(
            "users must type their passwords, since no temporary key can be stored: {error}"
        );
        Some(Problem::new(Code::KeysUnsaved, text))
    }

    /// Adds a key to the list. Returns none if this server or this user has too many.
    fn add(&self, user: &Username, login: Login, grant: KeyGrant) -> Option<Key> {
        let until = Instant::now() + grant.life;
        let since_epoch = self.0.clock.since_epoch();
        let setup = &self.0.setup;
        self.with_list(|list| {
            let of_user = list.keys.values().filter(|key| key.edit.user == *user);
            if list.keys.len() >= MAX_KEYS || of_user.count() >= MAX_KEYS_OF_USER {
                return None;
            }
            let mark = format!("{}:{}", setup.mark_prefix, list.next_id);
            let edit = KeyEdit {
                user: user.clone(),
                line: setup.rules.line(&grant, since_epoch, &mark).into(),
                file: grant.file,
            };
            let in_file = setup.mode == KeysMode::Files;
            Some(list.insert(edit, login, until, in_file))
        })
    }

    /// Reads or changes the list, and publishes the new state.
    fn with_list<T>(&self, access: impl FnOnce(&mut List) -> T) -> T {
        let mut list = self.0.list.lock().unwrap_or_else(PoisonError::into_inner);
        let result = access(&mut list);
        let state = KeysState {
            installs: list.can_install && list.keys.len() < MAX_KEYS,
            n_keys: u32::try_from(list.keys.len()).unwrap_or(u32::MAX),
        };
        self.0.state.send_if_modified(|published| {
            let is_new = *published != state;
            *published = state;
            is_new
        });
        result
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let stop = self.0.stop.clone();
        self.0
            .tasks
            .spawn(async move { stop.run_until_cancelled(task).await });
    }
}

impl List {
    fn insert(&mut self, edit: KeyEdit, login: Login, until: Instant, in_file: bool) -> Key {
        let same_user = self.keys.values().find(|key| key.edit.user == edit.user);
        let access = match same_user {
            Some(key) => Arc::clone(&key.access),
            None => Arc::new(FileAccess {
                change: Semaphore::new(1),
                removal: Semaphore::new(1),
                changed: Notify::new(),
            }),
        };
        let key = Key {
            id: self.next_id,
            edit,
            login,
            is_added: Arc::default(),
            until,
            in_file,
            access,
        };
        self.next_id += 1;
        self.version += 1;
        self.keys.insert(key.id, key.clone());
        key
    }

    fn remove(&mut self, key: &Key) {
        self.version += 1;
        self.keys.remove(&key.id);
    }
}

/// Enough for a burst of logins, and for many keys that can't be removed. With the usual key types,
/// the journal stays below two megabytes.
const MAX_KEYS: usize = 1536;
/// High enough for a shared account (a broker can map all users to one, `* = kiosk`) when a room of
/// kiosks is switched on. Leaves most of the space to other users.
const MAX_KEYS_OF_USER: usize = 64;
/// More key files than the profiles of a farm name.
const MAX_FILES: usize = 16;

#[cfg(test)]
mod tests;
