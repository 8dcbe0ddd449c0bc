//! [`LiveDatabase`]: what openraft holds for a snapshot that nobody receives yet.

use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_sqlite::{Database, Image};

use super::retention::{LogRetention, RetentionGuard};
use super::send::blocking;
use crate::consensus::storage::state_machine::ApplyQueue;

/// With this after each chunk, some 60 MB are sent in a second.
const THROTTLE_DELAY: Duration = Duration::from_millis(3);
/// The write-ahead log grows all the while, and the image is given up where that is too large. From a quarter of the way on,
/// there is no more rest.
const THROTTLE_WAL_LIMIT: u64 = 256 << 20;

/// The database as it goes on being written. openraft asks for a snapshot before it knows whether the
/// receiver is there, and takes an error for the end of the node: so this costs nothing and cannot fail.
pub struct LiveDatabase {
    database: Database,
    queue: ApplyQueue,
    log: LogRetention,
    /// The index that openraft was told.
    index: u64,
}

impl LiveDatabase {
    pub(crate) fn new(
        database: Database,
        queue: ApplyQueue,
        log: LogRetention,
        index: u64,
    ) -> Self {
        LiveDatabase { database, queue, log, index }
    }

    /// Keeps the log that the receiver will be sent next. None where that has gone since openraft asked.
    pub(crate) fn retain_log(&self) -> Option<RetentionGuard> {
        self.log.retain_after(self.index)
    }

    /// Keeps the log after `image`. Where that was just being made when openraft asked, it may be older than what openraft was told.
    pub(crate) fn retain_log_for(&self, image: &Image) -> Option<RetentionGuard> {
        self.log.retain_after(image.applied().index())
    }

    /// To be awaited after each chunk of `image` that is sent. Where something was written since the one before, which found
    /// the applied index `seen`, the transfer leaves the processor and the disk to the writes for a moment.
    pub(crate) async fn throttle(&self, image: &Image, seen: &mut u64) {
        let applied = self.database.applied_index();
        if std::mem::replace(seen, applied) != applied
            && self.database.wal_bytes() < THROTTLE_WAL_LIMIT.max(image.len() / 4)
        {
            env::sleep(THROTTLE_DELAY).await;
        }
    }

    /// Its pages as they are now, or after the write that is being applied.
    ///
    /// # Errors
    /// `Closed`, or the disk failed.
    pub(crate) async fn image(&self) -> Result<Image> {
        loop {
            // No checkpoint ends beside a write: there is no use in holding up reads for one.
            self.queue.applied().await?;
            let database = self.database.clone();
            match blocking(move || database.image()).await {
                Err(e) if e.kind() == ErrorKind::Busy => {
                    tracing::debug!(error = %e, "a snapshot waits");
                }
                result => return result,
            }
        }
    }
}
