//! Blocks on a future from a thread outside the runtime.
//!
//! This does not use `std::thread::park`. On Apple systems, that waits on a semaphore of
//! libdispatch, which gets a Mach port at the thread's first wait. A forked child inherits the
//! semaphore without the port, and libdispatch ends the child when it uses that. The standard
//! library's channels park too. Its mutexes and condition variables, and so Tokio's waits, do not.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Instant;

use crate::sync::{Condvar, Mutex};

#[derive(Default)]
pub(super) struct Parker {
    is_woken: Mutex<bool>,
    woken: Condvar,
}

impl Parker {
    /// Waits until `deadline`, or until there has been a wake since the last call.
    pub(super) fn park(&self, deadline: Option<Instant>) {
        let mut is_woken = self.is_woken.lock();
        if !*is_woken {
            match deadline {
                Some(deadline) => _ = self.woken.wait_until(&mut is_woken, deadline),
                None => self.woken.wait(&mut is_woken),
            }
        }
        *is_woken = false;
    }
}

impl Wake for Parker {
    fn wake(self: Arc<Self>) {
        *self.is_woken.lock() = true;
        self.woken.notify_one();
    }
}

/// Why [`park_until`] returned before the future completed.
#[derive(Debug, PartialEq, Eq)]
pub enum ParkError {
    Stopped,
    TimedOut,
}

/// Blocks on `future` until `deadline`, or until it is woken and `should_stop` returns true.
pub fn park_until<T>(
    future: impl Future<Output = T>,
    deadline: Option<Instant>,
    should_stop: impl Fn() -> bool,
) -> Result<T, ParkError> {
    let parker = Arc::new(Parker::default());
    let waker = Waker::from(parker.clone());
    let mut cx = Context::from_waker(&waker);
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(value) = future.as_mut().poll(&mut cx) {
            return Ok(value);
        }
        if should_stop() {
            return Err(ParkError::Stopped);
        }
        if deadline.is_some_and(|deadline| deadline <= super::now()) {
            return Err(ParkError::TimedOut);
        }
        parker.park(deadline);
    }
}
