//! [`LiveDatabase`]: a snapshot whose transfer has not started.

use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_sqlite::{Database, Image, ImageRequest};

use super::io::{blocking, not_ready};
use super::retention::{LogRetention, RetentionGuard};
use crate::consensus::apply::queue::ApplyQueue;
use crate::proto::PagesRequest;

/// The delay after each chunk, which limits a transfer to about 60 MB/s.
const THROTTLE_DELAY: Duration = Duration::from_millis(3);
/// The write-ahead log grows during a transfer, which is aborted at a limit. Throttling stops at a
/// quarter of that limit.
const THROTTLE_WAL_LIMIT: u64 = 256 << 20;
/// The pause between attempts to take an image, which protected reads can prevent for a long time.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// A lazy reference to the database. openraft requests a snapshot before it knows that the receiver
/// is reachable, and treats an error as fatal, so creating this is cheap and infallible.
pub(crate) struct LiveDatabase {
    pub(super) database: Database,
    queue: ApplyQueue,
    log: LogRetention,
    /// The index reported to openraft.
    index: u64,
    /// Set if the receiver asked for the transfer, outside Raft.
    pub(crate) request: Option<PagesRequest>,
    /// The receiver fetches the files of the catalog before it answers.
    pub(crate) has_databases: bool,
}

impl LiveDatabase {
    pub(crate) fn new(
        database: Database,
        queue: ApplyQueue,
        log: LogRetention,
        index: u64,
    ) -> Self {
        LiveDatabase { database, queue, log, index, request: None, has_databases: false }
    }

    /// Retains the log that the receiver needs next. `None` if it was purged meanwhile.
    pub(crate) fn retain_log(&self) -> Option<RetentionGuard> {
        self.log.retain_after(self.index)
    }

    /// Retains the log after `image`, which may predate the index reported to openraft.
    pub(crate) fn retain_log_for(&self, image: &Image) -> Option<RetentionGuard> {
        self.log.retain_after(image.applied().index())
    }

    /// Call after each chunk. Pauses in favour of writes if the applied index has moved from
    /// `seen`.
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
    /// `Closed`, `REPLICA_DAMAGED`, a disk failure, or `SNAPSHOT_NOT_READY` if a request cannot be met.
    pub(crate) async fn image(&self) -> Result<Image> {
        let Some(request) = &self.request else { return self.wait_for_image().await };
        let wait = Duration::from_millis(request.wait_ms).min(env::FOREVER);
        match env::timeout(wait, self.wait_for_image()).await.ok().transpose()? {
            Some(image) if image.applied().index() >= request.min_index => Ok(image),
            _ => Err(not_ready(
                "the sending member cannot take a snapshot while reads or an older snapshot are \
                 in progress",
            )),
        }
    }

    async fn wait_for_image(&self) -> Result<Image> {
        let mut request = ImageRequest::new(&self.database);
        loop {
            // A checkpoint cannot finish during a write, and would only block reads.
            self.queue.applied().await?;
            let image;
            (image, request) = blocking(move || Ok((request.try_image(), request))).await?;
            match image {
                Err(e) if e.kind() == ErrorKind::Busy => {
                    tracing::debug!(error = %e, "a snapshot is delayed");
                    env::sleep(RETRY_DELAY).await;
                }
                result => return result,
            }
        }
    }
}
