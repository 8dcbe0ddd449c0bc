//! [`LiveDatabase`]: a snapshot whose transfer has not started.

use quorumlite_base::env::blocking;
use quorumlite_base::error::Result;
use quorumlite_system::{Database, Image};

use super::io::not_ready;
use super::retention::{LogRetention, RetentionGuard};
use crate::proto::PagesRequest;

/// A lazy reference to the database. openraft requests a snapshot before it knows that the receiver
/// is reachable, and treats an error as fatal, so creating this is cheap and infallible.
pub(crate) struct LiveDatabase {
    pub(super) database: Database,
    log: LogRetention,
    /// The index reported to openraft.
    index: u64,
    /// Set if the receiver asked for the transfer, outside Raft.
    pub(crate) request: Option<PagesRequest>,
}

impl LiveDatabase {
    pub(crate) fn new(database: Database, log: LogRetention, index: u64) -> Self {
        LiveDatabase { database, log, index, request: None }
    }

    /// Retains the log after the index reported to openraft, or after `image`, which may predate it.
    /// `None` if it was purged meanwhile.
    pub(crate) fn retain_log(&self, image: Option<&Image>) -> Option<RetentionGuard> {
        self.log.retain_after(image.map_or(self.index, |image| image.applied().index()))
    }

    /// # Errors
    /// Those of [`Database::image`]; `NOT_READY` if a request cannot be met.
    pub(crate) async fn image(&self) -> Result<Image> {
        let database = self.database.clone();
        let image = blocking(move || database.image()).await?;
        if self.request.as_ref().is_some_and(|request| image.applied().index() < request.min_index)
        {
            return Err(not_ready("the sending member is still using an older snapshot"));
        }
        Ok(image)
    }
}
