//! [`Drain`]: the stages in which a closing owner stops serving its clients.

use std::time::Duration;

use quorumlite_base::env;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

/// The time for calls in flight to finish.
const CALLS_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct Drain {
    /// Cancelled by the node's shutdown.
    pub(super) started: CancellationToken,
    /// The calls in flight, except long polls. Closed once new calls are refused.
    calls: TaskTracker,
    /// Tells the connections to end.
    pub(super) disconnecting: CancellationToken,
    /// The connections, until their handles are closed.
    pub(super) connections: TaskTracker,
}

impl Drain {
    pub(super) fn new(started: CancellationToken) -> Drain {
        Drain { started, ..Drain::default() }
    }

    /// Returns a token to hold until the call is answered, or `None` if it must not start.
    pub(super) fn admit_call(&self) -> Option<TaskTrackerToken> {
        let token = self.calls.token();
        (!self.calls.is_closed()).then_some(token)
    }

    /// Returns when all clients are disconnected.
    pub(super) async fn run(&self) {
        self.calls.close();
        if env::timeout(CALLS_TIMEOUT, self.calls.wait()).await.is_err() {
            tracing::info!("timed out waiting for the calls of other processes while closing");
        }
        self.disconnecting.cancel();
        self.connections.close();
        self.connections.wait().await;
    }
}
