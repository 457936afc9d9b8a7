//! A limiter of concurrent operations, in total and for each key.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Issues a limited number of permits, of which each key gets only a part. Keys without permits are
/// forgotten.
#[derive(Debug)]
pub(crate) struct KeyedLimiter<K> {
    total: Arc<Semaphore>,
    max_per_key: usize,
    by_key: Mutex<HashMap<K, Weak<Semaphore>>>,
}

/// Permit for one operation; dropping it releases it.
#[derive(Debug)]
pub(crate) struct Permit {
    _of_key: Option<OwnedSemaphorePermit>,
    _of_total: OwnedSemaphorePermit,
}

impl<K: Eq + Hash> KeyedLimiter<K> {
    /// Allows `max_total` operations at once, and `max_per_key` for each key.
    pub(crate) fn new(max_total: usize, max_per_key: usize) -> Self {
        Self {
            total: Arc::new(Semaphore::new(max_total)),
            max_per_key,
            by_key: Mutex::default(),
        }
    }

    /// Limits only the operations for each key.
    pub(crate) fn per_key(max: usize) -> Self {
        Self::new(Semaphore::MAX_PERMITS, max)
    }

    /// Waits for a permit, in order of arrival. Without a key, only the total limit applies. The
    /// number of waiting tasks is not limited; that is up to the caller.
    #[expect(clippy::expect_used, reason = "the semaphores are never closed")]
    pub(crate) async fn acquire(&self, key: impl Into<Option<K>>) -> Permit {
        let never_closed = "the semaphore is never closed";
        // The key's permit comes first: a task that waits for it must not hold one of the total.
        let of_key = match key.into() {
            Some(key) => {
                let semaphore = self.semaphore(key, self.max_per_key);
                Some(semaphore.acquire_owned().await.expect(never_closed))
            }
            None => None,
        };
        let total = Arc::clone(&self.total);
        Permit {
            _of_key: of_key,
            _of_total: total.acquire_owned().await.expect(never_closed),
        }
    }

    /// Returns a permit if one is free.
    pub(crate) fn try_acquire(&self, key: impl Into<Option<K>>) -> Option<Permit> {
        self.try_acquire_up_to(self.max_per_key, key)
    }

    /// Like [`Self::try_acquire`], for a key with its own limit `max`, which must be the same in each call.
    pub(crate) fn try_acquire_up_to(
        &self,
        max: usize,
        key: impl Into<Option<K>>,
    ) -> Option<Permit> {
        let of_key = match key.into() {
            Some(key) => Some(self.semaphore(key, max).try_acquire_owned().ok()?),
            None => None,
        };
        Some(Permit {
            _of_key: of_key,
            _of_total: Arc::clone(&self.total).try_acquire_owned().ok()?,
        })
    }

    /// Returns how many more operations the total limit allows.
    pub(crate) fn n_free(&self) -> usize {
        self.total.available_permits()
    }

    /// Returns the permits of a key.
    fn semaphore(&self, key: K, max: usize) -> Arc<Semaphore> {
        let mut by_key = self.by_key.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(semaphore) = by_key.get(&key).and_then(Weak::upgrade) {
            return semaphore;
        }
        // Unused keys are removed only when the map is full, because this looks at all keys.
        if by_key.len() == by_key.capacity() {
            by_key.retain(|_, semaphore| semaphore.strong_count() > 0);
        }
        let semaphore = Arc::new(Semaphore::new(max));
        by_key.insert(key, Arc::downgrade(&semaphore));
        semaphore
    }
}

#[cfg(test)]
mod tests {
    use super::KeyedLimiter;

    #[tokio::test]
    async fn permits_are_limited_per_key_and_in_total() {
        let limiter = KeyedLimiter::new(3, 2);
        let first = limiter.acquire("a").await;
        let second = limiter.try_acquire("a");
        assert!(second.is_some() && limiter.try_acquire("a").is_none());
        let other = limiter.try_acquire("b");
        assert!(other.is_some());
        assert!(limiter.try_acquire("c").is_none() && limiter.try_acquire(None).is_none());
        drop(first);
        assert!(limiter.try_acquire("c").is_some() && limiter.try_acquire(None).is_some());
    }

    #[test]
    fn key_can_have_its_own_limit() {
        let limiter = KeyedLimiter::new(6, 1);
        let permits: Vec<_> = (0..6)
            .filter_map(|_| limiter.try_acquire_up_to(3, "own"))
            .collect();
        assert_eq!(permits.len(), 3);
        let other = limiter.try_acquire("other");
        assert!(other.is_some() && limiter.try_acquire("other").is_none());
    }

    #[tokio::test]
    async fn unused_keys_are_removed() {
        let limiter = KeyedLimiter::per_key(1);
        for n in 0..10_000 {
            drop(limiter.acquire(n).await);
        }
        assert!(limiter.by_key.lock().unwrap().len() < 100);
    }
}
