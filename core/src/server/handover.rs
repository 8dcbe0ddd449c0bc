//! [`Handover`]: the stages in which a closing owner stops serving its clients.

use std::time::Duration;

use quorumlite_base::env;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

/// The time for open transactions, cursors and backups to finish.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
/// The further time for a transaction that holds the write lock. All stages together stay below the
/// ten seconds of an exit hook, and of the default timeout of the calls that wait.
const WRITER_TIMEOUT: Duration = Duration::from_secs(4);
/// The time for calls in flight to finish after that.
const CALLS_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Handover {
    /// Cancelled by the node's shutdown. No transaction, cursor or backup may begin afterwards.
    pub(super) draining: CancellationToken,
    /// Those that have begun.
    pub(super) open_work: TaskTracker,
    /// The calls in flight, except long polls. Closed once new calls are refused.
    calls: TaskTracker,
    /// Tells the connections to end.
    pub(super) disconnecting: CancellationToken,
    /// The connections, until their handles are closed.
    pub(super) connections: TaskTracker,
}

impl Handover {
    pub(super) fn new(draining: CancellationToken) -> Handover {
        Handover { draining, ..Handover::default() }
    }

    /// Returns a token to hold until the call is answered, or `None` if it must not start.
    pub(super) fn admit_call(&self) -> Option<TaskTrackerToken> {
        let token = self.calls.token();
        (!self.calls.is_closed()).then_some(token)
    }

    /// Returns when all clients are disconnected.
    pub(super) async fn run(&self, has_writer: impl Fn() -> bool) {
        if !finish(&self.open_work, DRAIN_TIMEOUT).await && has_writer() {
            finish(&self.open_work, WRITER_TIMEOUT).await;
        }
        if !finish(&self.calls, CALLS_TIMEOUT).await || !self.open_work.is_empty() {
            tracing::info!("timed out waiting for the work of other processes while closing");
        }
        self.disconnecting.cancel();
        self.connections.close();
        self.connections.wait().await;
    }
}

/// Returns false if `work` is still running after `timeout`.
async fn finish(work: &TaskTracker, timeout: Duration) -> bool {
    work.close();
    env::timeout(timeout, work.wait()).await.is_ok()
}
