//! The IDs of the users and accounts that requests name.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use proto::{BrokerUser, Username};
use tokio::time::{Instant, timeout};

use crate::host;

/// A user, and the account that the user asks for; None for the own one.
pub(super) type Names = (BrokerUser, Option<Username>);

/// The IDs of both names; None for those that do not exist on this server.
pub(super) type Ids = [Option<u32>; 2];

/// Looks up the names in requests, and caches the answers. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct AskedNames {
    /// Can block.
    look_up: fn(&Names) -> Ids,
    found: Arc<Mutex<HashMap<Names, (Ids, Instant)>>>,
}

impl AskedNames {
    pub(super) fn of_system() -> Self {
        Self::new(|(user, account)| {
            let account = account.as_ref();
            [
                host::uid_in_any_spelling(user.as_str()),
                account.and_then(host::uid_of),
            ]
        })
    }

    fn new(look_up: fn(&Names) -> Ids) -> Self {
        Self {
            look_up,
            found: Arc::default(),
        }
    }

    /// Returns None if the name service does not answer in time.
    pub(super) async fn ids(&self, names: Names) -> Option<Ids> {
        if let Some(ids) = self.cached(&names) {
            return Some(ids);
        }
        let asked = self.clone();
        let asking = host::ask(move || asked.cached(&names).unwrap_or_else(|| asked.find(names)));
        timeout(host::LOOK_UP_TIMEOUT, asking).await.ok()?
    }

    fn find(&self, names: Names) -> Ids {
        let ids = (self.look_up)(&names);
        // A name service that is starting knows no names.
        if ids.iter().any(Option::is_some) {
            let mut found = self.found.lock().unwrap_or_else(PoisonError::into_inner);
            if found.len() >= MAX_CACHED {
                found.clear();
            }
            found.insert(names, (ids, Instant::now()));
        }
        ids
    }

    fn cached(&self, names: &Names) -> Option<Ids> {
        let found = self.found.lock().unwrap_or_else(PoisonError::into_inner);
        let (ids, since) = found.get(names)?;
        (since.elapsed() < CACHE_TIME).then_some(*ids)
    }
}

/// A login has several requests. A new account has to wait only briefly.
const CACHE_TIME: Duration = Duration::from_secs(30);
/// More users than log in to a server within this time.
const MAX_CACHED: usize = 1000;

#[cfg(test)]
mod tests {
    use std::sync::Mutex;
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::time::Duration;

    use proto::BrokerUser;
    use tokio::task::{JoinSet, spawn_blocking};
    use tokio::time::timeout;

    use super::{AskedNames, Names};
    use crate::host::MAX_ASKING;

    fn names(user: &str) -> Names {
        (BrokerUser::parse(user).unwrap(), None)
    }

    #[tokio::test]
    async fn known_names_are_cached() {
        static N_LOOKUPS: AtomicU32 = AtomicU32::new(0);
        let asked = AskedNames::new(|(user, _)| {
            let n_lookups = N_LOOKUPS.fetch_add(1, Ordering::Relaxed);
            [(user.as_str() == "ann").then_some(n_lookups), None]
        });
        for (user, id) in [
            ("ann", Some(0)),
            ("ann", Some(0)),
            ("bob", None),
            ("bob", None),
        ] {
            assert_eq!(asked.ids(names(user)).await, Some([id, None]));
        }
        assert_eq!(N_LOOKUPS.load(Ordering::Relaxed), 3);
    }

    #[test]
    fn hanging_name_service_leaves_a_thread_for_other_work() {
        static ANSWER: Mutex<()> = Mutex::new(());
        let hanging = ANSWER.lock().unwrap();
        let asked = AskedNames::new(|_| {
            drop(ANSWER.lock());
            [None, None]
        });
        let runtime = tokio::runtime::Builder::new_current_thread()
            .max_blocking_threads(MAX_ASKING + 1)
            .enable_all()
            .build()
            .unwrap();
        runtime.block_on(async {
            let mut asking = JoinSet::new();
            for n in 0..10 {
                let asked = asked.clone();
                asking.spawn(async move { asked.ids(names(&format!("user{n}"))).await });
            }
            // Now all of them wait.
            tokio::task::yield_now().await;
            let other_work = spawn_blocking(|| ());
            let done = timeout(Duration::from_secs(60), other_work).await;
            done.unwrap().unwrap();
        });
        drop(hanging);
    }
}
