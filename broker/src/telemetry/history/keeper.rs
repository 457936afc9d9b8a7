//! The task that finds the accounts for the names in the history, and stores the entries that have one.
//!
//! With the accounts, operators also see a person's attempts under any spelling.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use runtime::locked;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::History;
use super::file::HistoryFile;
use crate::access::accounts::Accounts;

impl History {
    /// Runs until `stop`.
    pub(crate) async fn keep(self, state_directory: PathBuf, stop: CancellationToken) {
        let history = self.clone();
        let opening = spawn_blocking(move || HistoryFile::open(history, &state_directory));
        let mut file = opening.await.ok().flatten();
        let mut is_last = false;
        while !is_last {
            is_last = stop.run_until_cancelled(sleep(PAUSE)).await.is_none();
            self.resolve_names().await;
            if let Some(mut open) = file.take() {
                let saving = spawn_blocking(move || {
                    open.save();
                    open
                });
                file = saving.await.ok();
            }
        }
    }

    /// The names for which the time is too short, or whose lookup fails, stay for the next call.
    pub(crate) async fn resolve_names(&self) {
        // A cache of its own, so that guessed names take nothing from logins.
        static ACCOUNTS: LazyLock<Accounts> = LazyLock::new(Accounts::from_system);
        let (refused, admitted) = {
            let lists = locked(&self.lists);
            let mut admitted = lists.logins.unresolved(MAX_NAMES);
            admitted.extend(lists.events.unresolved(MAX_NAMES));
            (lists.refusals.unresolved(MAX_REFUSED_NAMES), admitted)
        };
        let look_up = async |names: Vec<String>| {
            let mut accounts = HashMap::new();
            let lookups = async {
                for name in names {
                    if let Ok(account) = ACCOUNTS.of_user(&name).await {
                        accounts.insert(name, account.map(|account| account.name));
                    }
                }
            };
            let _or_slow = timeout(LOOKUPS_TIMEOUT, lookups).await;
            accounts
        };
        // Guessed names are slow, because no cache has them.
        let (mut accounts, more) = tokio::join!(look_up(admitted), look_up(refused));
        accounts.extend(more);
        self.resolve(&accounts);
    }

    pub(super) fn resolve(&self, accounts: &HashMap<String, Option<String>>) {
        if accounts.is_empty() {
            return;
        }
        let mut lists = locked(&self.lists);
        lists.events.resolve(accounts);
        lists.logins.resolve(accounts);
        lists.refusals.resolve(accounts);
    }
}

/// Together, these two limit the queries that a flood of names causes at the directory.
const PAUSE: Duration = Duration::from_secs(10);
const MAX_REFUSED_NAMES: usize = 200;
const MAX_NAMES: usize = 2000;
/// An operator may be waiting.
const LOOKUPS_TIMEOUT: Duration = Duration::from_millis(700);
