//! Lookups in the name service (NSS), with a cache and a timeout.
//!
//! A lookup can block, for example while NSS queries a directory server. So lookups run on blocking
//! threads: one for each key at a time, and a few for all keys. If the system hangs, requests wait
//! only until the timeout.

use std::collections::HashMap;
use std::fmt;
use std::hash::Hash;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use runtime::LogLimit;
use tokio::time::{Instant, timeout};
use tracing::warn;

use crate::keyed_limiter::KeyedLimiter;

/// A lookup whose results are cached. Cheap to clone.
#[derive(Clone)]
pub(super) struct CachedLookup<K, V>(Arc<Inner<K, V>>);

/// Asks the system, and can block.
type LookUp<K, V> = dyn Fn(&K) -> nix::Result<V> + Send + Sync;

struct Inner<K, V> {
    look_up: Box<LookUp<K, V>>,
    /// The result for a key that does not exist.
    missing: V,
    running: KeyedLimiter<K>,
    /// The results, each with the time of its lookup.
    found: Mutex<HashMap<K, (V, Instant)>>,
}

/// Why a lookup failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LookupError {
    #[error("the name service failed: {0}")]
    System(#[from] nix::Error),
    #[error("the name service did not answer in time")]
    Timeout,
    #[error("the lookup panicked")]
    Panic,
}

impl<K, V> CachedLookup<K, V>
where
    K: Clone + Eq + Hash + Send + Sync + 'static,
    V: Clone + Send + Sync + 'static,
{
    /// Caches the results of `look_up`, which can block. `missing` is the result for a key that does not exist.
    pub(super) fn new(
        look_up: impl Fn(&K) -> nix::Result<V> + Send + Sync + 'static,
        missing: V,
    ) -> Self {
        Self(Arc::new(Inner {
            look_up: Box::new(look_up),
            missing,
            running: KeyedLimiter::new(MAX_CONCURRENT, 1),
            found: Mutex::default(),
        }))
    }

    /// Returns the cached result, or looks it up. If that fails, the last result stays in use until it is
    /// [`MAX_AGE`] old.
    pub(super) async fn get(&self, key: K) -> Result<V, LookupError> {
        if let Some(found) = self.cached(&key, CACHE_TIME) {
            return Ok(found);
        }
        let looked_up = timeout(TIMEOUT, self.look_up(key.clone()))
            .await
            .unwrap_or(Err(LookupError::Timeout));
        match (looked_up, self.cached(&key, MAX_AGE)) {
            (Ok(found), _) | (Err(_), Some(found)) => Ok(found),
            // Not cached: a part of the name service may just be starting. For the same reason, a key that was
            // known is not missing.
            (Err(LookupError::System(errno)), None)
                if means_missing(errno) && self.cached(&key, Duration::MAX).is_none() =>
            {
                Ok(self.0.missing.clone())
            }
            (Err(error), None) => {
                log_error(error);
                Err(error)
            }
        }
    }

    async fn look_up(&self, key: K) -> Result<V, LookupError> {
        let permit = self.0.running.acquire(key.clone()).await;
        // Another request may have looked it up meanwhile.
        if let Some(found) = self.cached(&key, CACHE_TIME) {
            return Ok(found);
        }
        let lookup = self.clone();
        let task = tokio::task::spawn_blocking(move || {
            let found = (lookup.0.look_up)(&key);
            if let Ok(found) = &found {
                lookup.cache(key, found.clone());
            }
            // Held until the lookup returns, even after a timeout.
            drop(permit);
            found
        });
        match task.await {
            Ok(found) => Ok(found?),
            Err(_panic) => Err(LookupError::Panic),
        }
    }

    fn cached(&self, key: &K, max_age: Duration) -> Option<V> {
        let cache = self.0.found.lock().unwrap_or_else(PoisonError::into_inner);
        let (found, since) = cache.get(key)?;
        (since.elapsed() < max_age).then(|| found.clone())
    }

    fn cache(&self, key: K, found: V) {
        let mut cache = self.0.found.lock().unwrap_or_else(PoisonError::into_inner);
        if cache.len() >= MAX_CACHED {
            cache.clear();
        }
        cache.insert(key, (found, Instant::now()));
    }
}

/// Whether an error of getpwnam(3) or getgrnam(3) can mean that there is no such name. A module of the name
/// service whose program does not run returns such errors, too, for example `sss` without sssd.
pub(super) fn means_missing(error: nix::Error) -> bool {
    use nix::Error;
    matches!(
        error,
        Error::ENOENT | Error::ESRCH | Error::EBADF | Error::EPERM
    )
}

/// Logs an error, unless one was just logged: while a directory server is down, the lookups of every
/// request fail.
fn log_error(error: LookupError) {
    static ERRORS: LogLimit<()> = LogLimit::new(LOG_INTERVAL);
    if ERRORS.record(()).is_some() {
        warn!(%error, "accounts or groups are unknown; profiles whose ACLs depend on them are hidden");
    }
}

impl<K, V> fmt::Debug for CachedLookup<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CachedLookup").finish_non_exhaustive()
    }
}

/// A directory service normally answers within milliseconds.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The minimum time between two log messages about errors.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// A client sends two or three requests to start a session. A user who was just added to a group has
/// to wait only briefly.
const CACHE_TIME: Duration = Duration::from_secs(30);

/// Long enough to restart a directory service. A user who was removed from a group meanwhile keeps its rights so long.
const MAX_AGE: Duration = Duration::from_secs(120);

/// Each lookup uses a thread, which a hanging NSS module can block forever.
const MAX_CONCURRENT: usize = 8;

/// Maximum number of cached results.
const MAX_CACHED: usize = 10_000;

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
    use std::sync::{Arc, Mutex, mpsc};

    use tokio::task::JoinSet;

    use super::{CACHE_TIME, CachedLookup, LookupError};

    // With the real clock, writing the backtrace of the panic could take longer than the timeout.
    #[tokio::test(start_paused = true)]
    async fn results_are_cached_and_errors_are_not() {
        let n_lookups = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&n_lookups);
        let lookup = CachedLookup::new(
            move |key: &u32| {
                counter.fetch_add(1, Ordering::Relaxed);
                match key {
                    1 => Ok("one"),
                    2 => panic!("as a test"),
                    4 => Err(nix::Error::ENOENT),
                    _ => Err(nix::Error::EIO),
                }
            },
            "missing",
        );
        let mut requests = JoinSet::new();
        for _ in 0..10 {
            let lookup = lookup.clone();
            requests.spawn(async move { lookup.get(1).await });
        }
        assert!(
            requests
                .join_all()
                .await
                .iter()
                .all(|found| *found == Ok("one"))
        );
        assert_eq!(n_lookups.load(Ordering::Relaxed), 1);
        let failed = LookupError::System(nix::Error::EIO);
        for (key, error) in [(2, LookupError::Panic), (3, failed), (3, failed)] {
            assert_eq!(lookup.get(key).await, Err(error));
        }
        assert_eq!(n_lookups.load(Ordering::Relaxed), 4);
        assert_eq!(lookup.get(4).await, Ok("missing"));
    }

    #[tokio::test(start_paused = true)]
    async fn last_result_stays_in_use_for_two_minutes_while_lookups_fail() {
        for error in [nix::Error::ENOENT, nix::Error::EIO] {
            let is_first = AtomicBool::new(true);
            let look_up = move |_: &u32| {
                if is_first.swap(false, Ordering::Relaxed) {
                    Ok("found")
                } else {
                    Err(error)
                }
            };
            let lookup = CachedLookup::new(look_up, "missing");
            for _ in 0..2 {
                assert_eq!(lookup.get(1).await, Ok("found"), "{error}");
                tokio::time::advance(CACHE_TIME * 2).await;
            }
            assert_eq!(lookup.get(1).await, Err(error.into()));
        }
    }

    #[tokio::test]
    async fn hanging_lookup_affects_only_its_key() {
        let (release, held) = mpsc::channel::<()>();
        let held = Mutex::new(held);
        let lookup = CachedLookup::new(
            move |key: &u32| {
                if *key == 0 {
                    let _released = held.lock().unwrap().recv();
                }
                Ok(*key)
            },
            u32::MAX,
        );
        let mut requests = JoinSet::new();
        for _ in 0..20 {
            let lookup = lookup.clone();
            requests.spawn(async move { lookup.get(0).await });
        }
        let hung = requests.join_all().await;
        assert!(hung.iter().all(|found| *found == Err(LookupError::Timeout)));
        assert_eq!(lookup.get(1).await, Ok(1));
        drop(release);
    }
}
