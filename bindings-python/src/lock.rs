//! Locks a standard mutex, ignoring poisoning.
//!
//! parking_lot is not fork-safe: its global table of waiters would refer to threads that do not
//! exist in the child.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Waits for a lock.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
