//! [`Handle`]: the lifetime, default timeout and write queue of one handle, wherever its node runs.

mod write_failures;
pub(crate) mod write_queue;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::{self, FOREVER};
use quorumlite_base::error::{Error, Result};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use self::write_queue::WriteQueues;

/// How long closing waits for writes in flight. Without a leader they run until their deadlines.
const WRITES_WAIT: Duration = Duration::from_secs(2);

/// A client keeps this after a takeover, which preserves the order of its queued writes.
pub(crate) struct Handle {
    pub(crate) queue: Arc<WriteQueues>,
    /// Cancelled when closing starts. That ends the handle's reads.
    pub(crate) closing: Cancel,
    /// The writes in flight, for which closing waits.
    pub(crate) writes: TaskTracker,
    /// The runtime on which the handle was opened.
    pub(crate) runtime: env::Spawner,
    timeout: Duration,
    is_closed: AtomicBool,
    /// Cancelled when closing has finished.
    ended: CancellationToken,
}

impl Handle {
    pub(crate) fn new(timeout: Duration) -> Handle {
        Handle {
            queue: Arc::default(),
            closing: Cancel::new(),
            writes: TaskTracker::new(),
            runtime: env::Spawner::current(),
            timeout,
            is_closed: AtomicBool::new(false),
            ended: CancellationToken::new(),
        }
    }

    pub(crate) fn timeout(&self, timeout: Option<Duration>) -> Duration {
        timeout.unwrap_or(self.timeout).min(FOREVER)
    }

    pub(crate) fn deadline(&self, timeout: Option<Duration>) -> Instant {
        env::now() + self.timeout(timeout)
    }

    /// Fails with `Closed` once the handle has started closing.
    pub(crate) fn check_open(&self) -> Result<()> {
        if self.is_closed.load(Ordering::Acquire) { Err(Error::closed()) } else { Ok(()) }
    }

    /// Refuses new calls. Only the first caller gets a guard, and must close the handle. Dropping
    /// the guard ends [`Handle::closed`], also if the runtime drops the task that has it.
    pub(crate) fn begin_closing(&self) -> Option<DropGuard> {
        (!self.is_closed.swap(true, Ordering::AcqRel)).then(|| self.ended.clone().drop_guard())
    }

    /// Waits a limited time for the queued writes, and then for those in flight.
    pub(crate) fn drain(&self) -> impl Future<Output = ()> + Send + use<> {
        let queue = self.queue.clone();
        let writes = self.writes.clone();
        async move {
            queue.close().await;
            writes.close();
            if env::timeout(WRITES_WAIT, writes.wait()).await.is_err() {
                tracing::warn!("timed out waiting for running calls while closing");
            }
        }
    }

    /// Waits until closing has finished. Fails, once, if queued writes were lost or have failed.
    pub(crate) async fn closed(&self) -> Result<()> {
        self.ended.cancelled().await;
        self.queue.take_loss().map_or(Ok(()), Err)
    }
}
