//! Creating, listing and opening change feeds. See `docs/feeds.md`.

use quorumlite_base::boxed::boxed;
use quorumlite_base::changes::FeedOptions;
use quorumlite_base::error::Result;
use quorumlite_base::status::FeedInfo;

use super::Node;
use crate::feed::{Feed, catalog};

impl Node {
    /// Creates the feed `name`, which records each later change until it is acknowledged. Does
    /// nothing if the feed exists with the same definition, so every instance may call it at start.
    ///
    /// # Errors
    /// `Config`: `CONFIG_FEED` for an invalid name, table, size limit or URL; `CONFIG_FEED_EXISTS`
    /// if the feed has another definition; `CONFIG_FEATURE` without the cargo feature `feeds`.
    /// Otherwise as [`Node::execute`].
    pub fn create_feed(
        &self,
        name: &str,
        options: FeedOptions,
    ) -> impl Future<Output = Result<()>> + Send {
        let name = name.to_owned();
        boxed(async move { catalog::create(&self.local, &name, &options).await })
    }

    /// Deletes the feed `name` and its records. Its consumers fail with `CONFIG_FEED_UNKNOWN`.
    ///
    /// # Errors
    /// `Config` (`CONFIG_FEED_UNKNOWN`); as [`Node::execute`].
    pub fn drop_feed(&self, name: &str) -> impl Future<Output = Result<()>> + Send {
        let name = name.to_owned();
        boxed(async move { catalog::remove(&self.local, &name).await })
    }

    /// Lets a cluster that was restored from a backup send the webhook of the feed `name`.
    ///
    /// # Errors
    /// As [`Node::drop_feed`].
    pub fn resume_feed(&self, name: &str) -> impl Future<Output = Result<()>> + Send {
        let name = name.to_owned();
        boxed(async move { catalog::resume(&self.local, &name).await })
    }

    /// Lists the feeds by name. The answer is as fresh as this handle's reads.
    ///
    /// # Errors
    /// As [`Node::query`].
    pub fn feeds(&self) -> impl Future<Output = Result<Vec<FeedInfo>>> + Send {
        boxed(catalog::list(&self.local))
    }

    /// Opens a consumer of the feed `name`, which starts after the last acknowledgement. If another
    /// consumer is active, this call does not wait for it: it returns a standby.
    ///
    /// # Errors
    /// `Config`: `CONFIG_FEED_UNKNOWN`, or `CONFIG_FEED` if the feed has a webhook. `Unavailable`
    /// or `Timeout` without a quorum; `Closed`.
    pub fn feed(&self, name: &str) -> impl Future<Output = Result<Feed>> + Send {
        boxed(Feed::open(self.local.clone(), self.lock_queues.clone(), name.to_owned()))
    }
}
