//! [`Poller`]: drives a future on the calling thread for a limited time.
//!
//! The write lock then passes directly from one Python thread to the next. A task on the runtime
//! would add a thread switch to the serial part of every transaction.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use crate::errors::Failure;
use crate::lock::lock;
use crate::process::Process;

#[derive(Default)]
struct Signal {
    woken: Mutex<bool>,
    changed: Condvar,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        *lock(&self.woken) = true;
        self.changed.notify_one();
    }
}

/// A future and the waker of the thread that polls it.
pub(crate) struct Poller<F> {
    process: &'static Process,
    future: Pin<Box<F>>,
    signal: Arc<Signal>,
}

impl<T, F: Future<Output = quorumlite::Result<T>>> Poller<F> {
    pub(crate) fn new(process: &'static Process, future: F) -> Self {
        Poller { process, future: Box::pin(future), signal: Arc::default() }
    }

    /// Polls once. `None` means that the future is pending.
    pub(crate) fn poll(&mut self) -> Option<Result<T, Failure>> {
        let _entered = match self.process.runtime() {
            Ok(runtime) => runtime.enter(),
            Err(failure) => return Some(Err(failure)),
        };
        let waker = Waker::from(self.signal.clone());
        let poll = || self.future.as_mut().poll(&mut Context::from_waker(&waker));
        match catch_unwind(AssertUnwindSafe(poll)) {
            Ok(Poll::Ready(result)) => Some(result.map_err(Failure::from)),
            Ok(Poll::Pending) => None,
            Err(_) => Some(Err(Failure::Panic)),
        }
    }

    /// Polls the future whenever it is woken, for up to `limit`.
    pub(crate) fn block(&mut self, limit: Duration) -> Option<Result<T, Failure>> {
        let deadline = Instant::now() + limit;
        loop {
            if let Some(result) = self.poll() {
                return Some(result);
            }
            let left = deadline.checked_duration_since(Instant::now())?;
            let woken = lock(&self.signal.woken);
            let waited = self.signal.changed.wait_timeout_while(woken, left, |woken| !*woken);
            *waited.unwrap_or_else(PoisonError::into_inner).0 = false;
        }
    }

    /// Returns the pending future, for the runtime to finish.
    pub(crate) fn into_future(self) -> Pin<Box<F>> {
        self.future
    }
}
