//! The users whose logins an operator has ended.
//!
//! Replicas keep no list of logins, so they remember the time up to which those of a user are invalid. They tell each
//! other, and store the list for their next start.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use proto::BrokerUser;
use runtime::files::{self, FileError, PRIVATE};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::accounts::Accounts;
use super::names::normal_form;

/// Milliseconds since 1970, by the names of the users in normal form.
pub type EndTimes = BTreeMap<String, u64>;

/// Handle of the list. Cheap to clone.
#[derive(Clone, Debug)]
pub struct EndedLogins {
    times: watch::Sender<Arc<EndTimes>>,
    accounts: Accounts,
}

impl Default for EndedLogins {
    fn default() -> Self {
        Self {
            times: watch::Sender::default(),
            accounts: Accounts::from_system(),
        }
    }
}

impl EndedLogins {
    /// Ends the logins of a user up to `now`, in each spelling of the name. Returns whether this host has the account.
    pub async fn end(&self, user: &BrokerUser, now: u64) -> bool {
        self.learn(user.as_str(), now);
        let Ok(Some(account)) = self.accounts.of_user(user.as_str()).await else {
            return false;
        };
        self.learn(&account.name, now);
        true
    }

    /// Adds an entry, unless the user has a later one.
    pub fn learn(&self, user: &str, until: u64) {
        let user = normal_form(user);
        self.times.send_if_modified(|times| {
            if times.get(&user).is_some_and(|known| *known >= until) {
                return false;
            }
            let oldest = times.iter().min_by_key(|(_, until)| **until);
            let dropped = oldest.filter(|_| times.len() >= MAX_USERS && !times.contains_key(&user));
            if dropped.is_some_and(|(_, oldest)| *oldest >= until) {
                return false;
            }
            let dropped = dropped.map(|(user, _)| user.clone());
            let times = Arc::make_mut(times);
            times.retain(|user, _| Some(user) != dropped.as_ref());
            times.insert(user, until);
            true
        });
    }

    /// Returns whether a login from the time `first` has been ended, or may have been.
    pub async fn has_ended(&self, user: &BrokerUser, first: u64) -> bool {
        let times = Arc::clone(&self.times.borrow());
        let has_entry = |name: &str| times.get(&normal_form(name)).is_some_and(|it| *it >= first);
        if times.values().all(|until| *until < first) {
            return false;
        }
        has_entry(user.as_str())
            || match self.accounts.of_user(user.as_str()).await {
                Ok(account) => account.is_some_and(|account| has_entry(&account.name)),
                Err(_unknown) => true,
            }
    }

    pub fn watch(&self) -> watch::Receiver<Arc<EndTimes>> {
        self.times.subscribe()
    }

    /// Reads the list in a file, and returns the task that stores changes there until `stop`.
    pub fn keep_in(
        &self,
        path: PathBuf,
        stop: CancellationToken,
    ) -> Result<impl Future<Output = ()> + use<>, FileError> {
        for line in files::read_optional(&path)?.lines() {
            match line
                .split_once(' ')
                .map(|(until, user)| (until.parse(), user))
            {
                Some((Ok(until), user)) => self.learn(user, until),
                _ => {
                    warn!(path = %path.display(), line, "a line about ended logins is not understood");
                }
            }
        }
        let mut times = self.watch();
        Ok(async move {
            loop {
                tokio::select! {
                    biased;
                    Ok(()) = times.changed() => {}
                    () = stop.cancelled() => return,
                }
                let all = Arc::clone(&times.borrow_and_update());
                let lines = all.iter().map(|(user, until)| format!("{until} {user}\n"));
                let (text, path) = (String::from_iter(lines), path.clone());
                let stored =
                    tokio::task::spawn_blocking(move || files::write_file(&path, text, PRIVATE));
                if let Ok(Err(error)) = stored.await {
                    let error = runtime::chain_text(&error);
                    warn!(
                        error,
                        "after a restart, only other brokers know which logins have ended"
                    );
                }
            }
        })
    }
}

/// Beyond this, the oldest entry is dropped. Far more than operators end while an AUTHID is valid.
const MAX_USERS: usize = 10_000;
