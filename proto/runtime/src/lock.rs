//! Locks whose data stays usable after a panic.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks the mutex, also if a thread has panicked while it held it.
pub fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
