//! [`Tasks`]: background tasks that shutdown stops together.

use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

#[derive(Default)]
pub struct Tasks {
    /// Shutdown waits for these.
    pub tracker: TaskTracker,
    /// Tells them to end.
    pub stop: CancellationToken,
}

impl Tasks {
    /// Tells the tasks to end. The tracker's wait returns once they have.
    pub(super) fn cancel(&self) {
        self.stop.cancel();
        self.tracker.close();
    }
}
