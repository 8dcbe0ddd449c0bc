//! Runs blocking work outside the runtime's worker threads.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use tokio::sync::oneshot::{Receiver, channel};

use crate::error::{Error, Result};
use crate::host::floats::StandardFloats;
use crate::sync::Mutex;

/// Starts `work` on the runtime's blocking pool. The receiver yields its result, or an error if it
/// panicked. Dropping the receiver does not cancel the work.
///
/// Tokio panics if the pool is empty and no thread can be started. The calling thread then does the
/// work, because closing a node must always finish. This can only happen on an application's
/// runtime, not on [`super::runtime::runtime`].
pub fn run<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Receiver<T> {
    let (result, receiver) = channel();
    start(Box::new(move || {
        let _standard = StandardFloats::new();
        let value = work();
        super::run_woken(|| drop(result.send(value)));
    }));
    receiver
}

/// As [`run`], for work that can fail. If it panics or the runtime ends, the error is `Closed`.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    run(work).await.unwrap_or_else(|error| Err(Error::interrupted().with_source(error)))
}

/// Not generic, so that tokio's code for a task is compiled only once.
fn start(work: Box<dyn FnOnce() + Send>) {
    // After such a panic the job stays in tokio's queue, where a later thread may find it.
    let work = Arc::new(Mutex::new(Some(work)));
    let queued = work.clone();
    let take = |work: &Mutex<Option<_>>| work.lock().take();
    #[allow(clippy::disallowed_methods)]
    let started = catch_unwind(AssertUnwindSafe(|| {
        tokio::task::spawn_blocking(move || take(&queued).map(|work| work()))
    }));
    if started.is_err()
        && let Some(work) = take(&work)
    {
        work();
    }
}
