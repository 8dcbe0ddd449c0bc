//! [`Calls`]: tracks the threads in native code, so that interpreter exit can wait for them.
//!
//! During finalization, CPython before 3.14 unwinds any other thread that requests the GIL. Rust
//! frames on that stack would abort the process, or free Python objects without the GIL. A thread
//! requests the GIL after waiting, and periodically in any Python code. Therefore:
//!
//! - Anything that may run Python code is a `CallGuard`, and exit waits for all of them. Later
//!   calls are refused, and creating that error (`errors.rs`) runs no Python code.
//! - A thread that exit could not wait for parks forever instead of returning.
//! - Conversions may happen at any time, so they disable the garbage collector (`gc.rs`),
//!   which would run Python finalizers.

use std::sync::{Condvar, Mutex, PoisonError};
use std::thread::{self, ThreadId};
use std::time::Instant;

use pyo3::prelude::*;

use crate::errors::Failure;
use crate::lock::lock;

#[derive(Default)]
struct State {
    /// Calls in progress.
    inside: usize,
    /// Threads that ask for the GIL at this moment.
    returning: usize,
    /// The thread that runs interpreter exit. Only it may begin further calls.
    exiting: Option<ThreadId>,
    /// Only the exiting thread may still request the GIL.
    abandoned: bool,
}

impl State {
    /// Whether the caller may be ended at any time from now on.
    fn may_end(&self) -> bool {
        self.exiting.is_some_and(|exiting| exiting != thread::current().id())
    }
}

/// The calls of one process.
#[derive(Default)]
pub(crate) struct Calls {
    state: Mutex<State>,
    /// Signalled when a count reaches 0, but only during exit: even an unheard signal is a system
    /// call.
    none: Condvar,
}

impl Calls {
    /// Counts a new call, unless the interpreter is exiting.
    pub(crate) fn enter(&self) -> Result<(), Failure> {
        let mut state = lock(&self.state);
        if state.may_end() {
            return Err(Failure::closed());
        }
        state.inside += 1;
        Ok(())
    }

    pub(crate) fn leave(&self) {
        let mut state = lock(&self.state);
        state.inside -= 1;
        if state.inside == 0 && state.exiting.is_some() {
            self.none.notify_all();
        }
    }

    /// Refuses new calls, waits for those in progress until `deadline`, and then lets no thread
    /// come back. Returns whether all have ended. To be called without the GIL.
    pub(crate) fn end(&self, deadline: Instant) -> bool {
        let mut state = lock(&self.state);
        state.exiting = Some(thread::current().id());
        while state.inside > 0 {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            state = self.none.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0;
        }
        state.abandoned = true;
        // No timeout is needed: these threads wait only for the GIL.
        while state.returning > 0 {
            state = self.none.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        state.inside == 0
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
        let mut state = lock(&self.state);
        if state.abandoned && state.may_end() {
            drop(state);
            loop {
                thread::park();
            }
        }
        state.returning += 1;
    }

    pub(crate) fn after_gil_acquire(&self) {
        let mut state = lock(&self.state);
        state.returning -= 1;
        if state.returning == 0 && state.exiting.is_some() {
            self.none.notify_all();
        }
    }
}
