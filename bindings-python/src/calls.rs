//! [`Calls`]: tracks the threads in native code, so that interpreter exit can wait for them.
//!
//! During finalization, CPython before 3.14 unwinds any other thread that requests the GIL. Rust
//! frames on that stack would abort the process, or free Python objects without the GIL. A thread
//! requests the GIL after waiting, and periodically in any Python code. Therefore:
//!
//! - Anything that may run Python code is a `CallGuard`, and exit waits for all of them. Later
//!   calls are refused, and creating that error (`errors.rs`) runs no Python code.
//! - A thread that exit could not wait for parks forever instead of returning.
//! - Conversions need no guard: an allocation only schedules a garbage collection, whose finalizers
//!   then run in Python code.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Condvar, Mutex, PoisonError};
use std::thread::{self, ThreadId};
use std::time::Instant;

use pyo3::prelude::*;

use crate::errors::Failure;
use crate::lock::lock;

// The parts of the state. They share one word, so that a call takes no lock until the exit, and
// either sees a flag or is seen by the thread that sets it.

/// One call in progress.
const INSIDE: u64 = 1;
/// One thread that asks for the GIL at this moment.
const RETURNING: u64 = 1 << 31;
/// Only the exiting thread may begin further calls.
const EXITING: u64 = 1 << 62;
/// Only the exiting thread may still request the GIL.
const ABANDONED: u64 = 1 << 63;

/// The calls of one process.
#[derive(Default)]
pub(crate) struct Calls {
    state: AtomicU64,
    /// The thread that runs interpreter exit.
    exiting: Mutex<Option<ThreadId>>,
    /// Signalled when a count falls, but only during exit.
    fallen: Condvar,
}

impl Calls {
    /// Counts a new call, unless the interpreter is exiting.
    pub(crate) fn enter(&self) -> Result<(), Failure> {
        if self.add(INSIDE, EXITING) { Ok(()) } else { Err(Failure::closed()) }
    }

    pub(crate) fn leave(&self) {
        self.subtract(INSIDE);
    }

    /// Adds `unit`, unless the flag `refusal` is set and this is not the exiting thread.
    fn add(&self, unit: u64, refusal: u64) -> bool {
        let state = &self.state;
        let unless_refused = |now: u64| (now & refusal == 0).then_some(now + unit);
        if state.try_update(Ordering::AcqRel, Ordering::Acquire, unless_refused).is_ok() {
            return true;
        }
        let is_exiting_thread = *lock(&self.exiting) == Some(thread::current().id());
        if is_exiting_thread {
            state.fetch_add(unit, Ordering::AcqRel);
        }
        is_exiting_thread
    }

    fn subtract(&self, unit: u64) {
        if self.state.fetch_sub(unit, Ordering::AcqRel) & EXITING != 0 {
            // `end` holds the lock from reading a count until it waits.
            let _exiting = lock(&self.exiting);
            self.fallen.notify_all();
        }
    }

    fn count(&self, unit: u64) -> u64 {
        self.state.load(Ordering::Acquire) / unit % RETURNING
    }

    /// Refuses new calls, waits for those in progress until `deadline`, and then lets no thread
    /// come back. Returns whether all have ended. To be called without the GIL.
    pub(crate) fn end(&self, deadline: Instant) -> bool {
        let mut exiting = lock(&self.exiting);
        *exiting = Some(thread::current().id());
        self.state.fetch_or(EXITING, Ordering::AcqRel);
        let left = deadline.saturating_duration_since(Instant::now());
        let waited = self.fallen.wait_timeout_while(exiting, left, |_| self.count(INSIDE) > 0);
        let exiting = waited.unwrap_or_else(PoisonError::into_inner).0;
        self.state.fetch_or(ABANDONED, Ordering::AcqRel);
        // No timeout is needed: these threads wait only for the GIL.
        drop(self.fallen.wait_while(exiting, |_| self.count(RETURNING) > 0));
        self.count(INSIDE) == 0
    }

    /// Runs `work`, which needs the GIL, on a thread that does not have it.
    pub(crate) fn with_gil<T>(&self, work: impl FnOnce(Python<'_>) -> T) -> T {
        self.before_gil_acquire();
        Python::attach(|py| {
            self.after_gil_acquire();
            work(py)
        })
    }

    pub(crate) fn before_gil_acquire(&self) {
        if !self.add(RETURNING, ABANDONED) {
            loop {
                thread::park();
            }
        }
    }

    pub(crate) fn after_gil_acquire(&self) {
        self.subtract(RETURNING);
    }
}
