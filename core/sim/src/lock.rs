//! [`Locked`]: locking without poison handling.

use std::sync::{Mutex, MutexGuard};

/// Locks a simulator mutex. Never hold one while time passes: the holder could be killed.
pub trait Locked<T> {
    fn locked(&self) -> MutexGuard<'_, T>;
}

impl<T> Locked<T> for Mutex<T> {
    fn locked(&self) -> MutexGuard<'_, T> {
        self.lock().expect("a panic ends the run")
    }
}
