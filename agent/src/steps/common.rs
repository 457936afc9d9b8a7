//! What several steps use.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

pub(super) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Each step takes milliseconds, unless a disk or the name service hangs.
pub(super) const STEP_LIMIT: Duration = Duration::from_secs(3);
