//! Wrappers for the standard library's locks that ignore poisoning.
//!
//! parking_lot is not fork-safe: it keeps waiters in a global table, and a child forked while that
//! table is locked deadlocks.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{self, PoisonError, TryLockError};
use std::time::{Duration, Instant};

use crate::clock;

/// See [`sync::Mutex`].
#[derive(Default)]
pub struct Mutex<T> {
    inner: sync::Mutex<T>,
}

impl<T> Mutex<T> {
    pub const fn new(value: T) -> Mutex<T> {
        Mutex { inner: sync::Mutex::new(value) }
    }

    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.guard(self.inner.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        match self.inner.try_lock() {
            Ok(inner) => Some(self.guard(inner)),
            Err(TryLockError::Poisoned(inner)) => Some(self.guard(inner.into_inner())),
            Err(TryLockError::WouldBlock) => None,
        }
    }

    fn guard<'a>(&'a self, inner: sync::MutexGuard<'a, T>) -> MutexGuard<'a, T> {
        MutexGuard { lock: self, inner: Some(inner) }
    }
}

impl<T: fmt::Debug> fmt::Debug for Mutex<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

/// See [`sync::MutexGuard`].
pub struct MutexGuard<'a, T> {
    lock: &'a Mutex<T>,
    /// `None` only while the lock is temporarily released.
    inner: Option<sync::MutexGuard<'a, T>>,
}

impl<T> MutexGuard<'_, T> {
    /// Runs `f` with the lock released.
    pub fn unlocked<R>(&mut self, f: impl FnOnce() -> R) -> R {
        self.inner = None;
        let result = f();
        self.inner = self.lock.lock().inner.take();
        result
    }
}

const HELD: &str = "the guard holds the lock";

impl<T> Deref for MutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.inner.as_ref().expect(HELD)
    }
}

impl<T> DerefMut for MutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        self.inner.as_mut().expect(HELD)
    }
}

/// A [`sync::Condvar`] that skips the system call if no thread is waiting, which is common on the
/// write path. The notifier must have held the lock during or after the change to the condition.
#[derive(Debug, Default)]
pub struct Condvar {
    /// Incremented under the lock, so the next holder sees it.
    waiting: AtomicU32,
    inner: sync::Condvar,
}

impl Condvar {
    pub const fn new() -> Condvar {
        Condvar { waiting: AtomicU32::new(0), inner: sync::Condvar::new() }
    }

    pub fn notify_one(&self) {
        if self.waiting.load(Ordering::Relaxed) > 0 {
            self.inner.notify_one();
        }
    }

    pub fn notify_all(&self) {
        if self.waiting.load(Ordering::Relaxed) > 0 {
            self.inner.notify_all();
        }
    }

    pub fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        let inner = guard.inner.take().expect(HELD);
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let inner = self.inner.wait(inner).unwrap_or_else(PoisonError::into_inner);
        self.waiting.fetch_sub(1, Ordering::Relaxed);
        guard.inner = Some(inner);
    }

    /// Returns true if `deadline` has passed.
    pub fn wait_until<T>(&self, guard: &mut MutexGuard<'_, T>, deadline: Instant) -> bool {
        let left = deadline.saturating_duration_since(clock::now());
        let inner = guard.inner.take().expect(HELD);
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let waited = self.inner.wait_timeout(inner, left).unwrap_or_else(PoisonError::into_inner);
        self.waiting.fetch_sub(1, Ordering::Relaxed);
        guard.inner = Some(waited.0);
        waited.1.timed_out()
    }

    pub fn wait_while<T>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        mut condition: impl FnMut(&mut T) -> bool,
    ) {
        while condition(guard) {
            self.wait(guard);
        }
    }

    /// Returns true if `condition` still holds after `bound`.
    pub fn wait_while_for<T>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        mut condition: impl FnMut(&mut T) -> bool,
        bound: Duration,
    ) -> bool {
        let Some(deadline) = clock::now().checked_add(bound) else {
            self.wait_while(guard, condition);
            return false;
        };
        while condition(guard) {
            if self.wait_until(guard, deadline) {
                return condition(guard);
            }
        }
        false
    }
}

/// See [`sync::RwLock`].
#[derive(Debug, Default)]
pub struct RwLock<T>(sync::RwLock<T>);

impl<T> RwLock<T> {
    pub const fn new(value: T) -> RwLock<T> {
        RwLock(sync::RwLock::new(value))
    }

    pub fn read(&self) -> sync::RwLockReadGuard<'_, T> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn write(&self) -> sync::RwLockWriteGuard<'_, T> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn no_notification_is_lost() {
        let turns = Arc::new((Mutex::new(0u32), Condvar::new()));
        let other = turns.clone();
        let take_turns = |turns: &(Mutex<u32>, Condvar), mine: u32| {
            for _ in 0..20_000 {
                let mut turn = turns.0.lock();
                turns.1.wait_while(&mut turn, |turn| *turn % 2 != mine);
                *turn += 1;
                drop(turn);
                turns.1.notify_one();
            }
        };
        let thread = std::thread::spawn(move || take_turns(&other, 1));
        take_turns(&turns, 0);
        thread.join().unwrap();
        assert_eq!(*turns.0.lock(), 40_000);
    }

    #[test]
    fn a_panic_does_not_poison_a_lock() {
        let lock = Arc::new(Mutex::new(1));
        let panics = lock.clone();
        let thread = std::thread::spawn(move || {
            let _guard = panics.lock();
            panic!("in this test");
        });
        assert!(thread.join().is_err());
        assert_eq!(*lock.lock(), 1);
        assert!(lock.try_lock().is_some());
    }
}
