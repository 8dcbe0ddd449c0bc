//! [`ApplyHandle`]: the apply thread as other tasks see it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorumlite_base::error::Result;
use tokio::sync::watch;

use super::queue::{ApplyQueue, ReadyImage, Work};

/// Watches the progress of the apply thread, without keeping the thread alive.
pub struct ApplyHandle {
    pub(crate) applied: watch::Receiver<u64>,
    pub(crate) queued_index: watch::Receiver<u64>,
    pub(crate) queue: ApplyQueue,
    pub(crate) is_closing: Arc<AtomicBool>,
}

impl ApplyHandle {
    /// Watches the index up to which the files and the system database have the log.
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.applied.clone()
    }

    /// Watches the last index queued for the apply thread.
    pub fn queued_index(&self) -> watch::Receiver<u64> {
        self.queued_index.clone()
    }

    /// Whether committed entries wait for the apply thread, or are being applied.
    pub fn is_applying(&self) -> bool {
        let queued = *self.queued_index.borrow();
        queued > *self.applied.borrow()
    }

    /// Replaces the system database with `image`, whose last entry this node's log must have
    /// committed, and ends any pause. The node keeps running if the image is refused.
    pub(crate) async fn install(&self, image: ReadyImage) -> Result<()> {
        self.queue.request(|reply| Work::TakePages(image, reply)).await
    }

    /// Ends a wait for disk space.
    pub(crate) fn close(&self) {
        self.is_closing.store(true, Ordering::Relaxed);
    }

    /// Makes the apply thread panic after its queued work.
    #[cfg(any(test, feature = "testing"))]
    pub async fn panic_applying(&self) {
        _ = self.queue.send(Work::Panic).await;
    }
}
