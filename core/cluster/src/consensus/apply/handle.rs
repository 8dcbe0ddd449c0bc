//! [`ApplyHandle`]: the apply thread as other tasks see it.

use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::env::blocking;
use quorumlite_base::error::Result;
use quorumlite_sqlite::{ApplyMonitor, Database};
use tokio::sync::watch;

use super::queue::{ApplyQueue, ReadyImage, Work};
use super::replica_hashes::ReplicaHashes;
use crate::consensus::failure::Failure;

/// Watches the progress of the apply thread, without keeping the thread alive.
pub struct ApplyHandle {
    pub(in crate::consensus) applied: watch::Receiver<u64>,
    pub(in crate::consensus) queued_index: watch::Receiver<u64>,
    pub(in crate::consensus) hashes: ReplicaHashes,
    pub(in crate::consensus) queue: ApplyQueue,
    pub(in crate::consensus) database: Database,
    pub(in crate::consensus) failure: Failure,
}

impl ApplyHandle {
    /// Watches the index that SQLite has applied.
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.applied.clone()
    }

    /// Watches the last index queued for the apply thread.
    pub fn queued_index(&self) -> watch::Receiver<u64> {
        self.queued_index.clone()
    }

    /// The hashes that this replica made.
    pub(crate) fn hashes(&self) -> &ReplicaHashes {
        &self.hashes
    }

    /// Retries the halted entry and applies those after it.
    pub async fn retry_apply(&self) -> Result<()> {
        self.queue.retry().await.map_err(|e| self.failure.get().unwrap_or(e))
    }

    /// Replaces the database with `image`, whose last entry this node's log must have committed,
    /// and ends any pause. The node keeps running if the image is refused.
    pub(crate) async fn install(&self, image: ReadyImage) -> Result<()> {
        self.queue.request(|reply| Work::TakePages(image, reply)).await
    }

    /// Makes the apply thread panic after its queued work.
    #[cfg(any(test, feature = "testing"))]
    pub async fn panic_applying(&self) {
        self.queue.panic().await;
    }

    /// Whether the apply thread works on a transaction.
    pub(crate) fn is_applying(&self) -> bool {
        self.database.monitor().upgrade().is_some_and(|pace| pace.is_busy())
    }

    /// The entry whose command is being applied.
    pub fn applying(&self) -> Option<u64> {
        self.database.monitor().upgrade()?.applying()
    }
}

/// The interval of checks for a long-running transaction.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) async fn watch_apply_progress(
    pace: std::sync::Weak<ApplyMonitor>,
    mut queued_index: watch::Receiver<u64>,
    applied: watch::Receiver<u64>,
) {
    let mut seen = 0;
    while let Some(pace) = pace.upgrade() {
        seen = match pace.transaction() {
            // This writes a file, and a disk that hangs must not block the runtime.
            running if running != 0 && running == seen => {
                _ = blocking::run(move || pace.flag_slow()).await;
                running
            }
            running => {
                drop(pace);
                running
            }
        };
        if *applied.borrow() >= *queued_index.borrow_and_update()
            && queued_index.changed().await.is_err()
        {
            return;
        }
        env::sleep(PROGRESS_INTERVAL).await;
    }
}
