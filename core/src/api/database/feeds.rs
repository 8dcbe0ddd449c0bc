//! Creating, listing and opening change feeds. See `docs/guides/changes.md#change-feeds`.

use std::time::Duration;

use quorumlite_base::boxed::boxed;
use quorumlite_base::changes::{Commit, FeedOptions};
use quorumlite_base::error::Result;
use quorumlite_base::status::FeedInfo;

use super::Database;
use crate::api::feed::{Feed, catalog, source};

impl Database {
    /// Creates the feed `name`, which records the net changes of each later commit of this handle's
    /// database, or of [`FeedOptions::databases`], until they are acknowledged. Does nothing if the
    /// feed exists with the same definition, so every instance may call it at start.
    ///
    /// # Errors
    /// `Config`: `CONFIG_FEED` for an invalid name, table, size limit or URL; `CONFIG_EXISTS`
    /// if the feed has another definition; `CONFIG_FEED_LOST` if it is lost, until it is dropped.
    /// Otherwise as [`Database::execute`].
    pub fn create_feed(
        &self,
        name: &str,
        options: FeedOptions,
    ) -> impl Future<Output = Result<()>> + Send {
        let name = name.to_owned();
        boxed(async move { catalog::create(&self.backend, &name, &options).await })
    }

    /// Deletes the feed `name` and its records. Its consumers fail with `CONFIG_FEED_UNKNOWN`.
    ///
    /// # Errors
    /// `Config` (`CONFIG_FEED_UNKNOWN`) if there is no such feed. Otherwise as [`Database::execute`].
    pub fn drop_feed(&self, name: &str) -> impl Future<Output = Result<()>> + Send {
        let name = self.full_name(name);
        boxed(async move { catalog::remove(&self.backend, &name?).await })
    }

    /// Lets a cluster that was restored from a backup send the webhook of the feed `name`.
    ///
    /// # Errors
    /// As [`Database::drop_feed`].
    pub fn resume_feed(&self, name: &str) -> impl Future<Output = Result<()>> + Send {
        let name = self.full_name(name);
        boxed(async move { catalog::resume(&self.backend, &name?).await })
    }

    /// Lists the feeds of this handle's database by name. The answer is as fresh as this handle's
    /// reads.
    ///
    /// # Errors
    /// As [`Database::query`].
    pub fn feeds(&self) -> impl Future<Output = Result<Vec<FeedInfo>>> + Send {
        boxed(catalog::list(&self.backend))
    }

    /// As [`Database::feeds`], for all databases.
    #[doc(hidden)]
    pub fn all_feeds(&self) -> impl Future<Output = Result<Vec<FeedInfo>>> + Send {
        boxed(catalog::list_all(&self.backend))
    }

    /// Opens a consumer of the feed `name`, which starts after the last acknowledgement. If another
    /// consumer is active, this call does not wait for it: it returns a standby.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # async fn example(node: Node) -> Result<()> {
    /// node.create_feed("audit", FeedOptions::default()).await?;
    /// let feed = node.feed("audit").await?;
    /// while let Some(commit) = feed.next(None).await? {
    ///     println!("{:?}", commit.changes);
    ///     feed.ack(commit.position).await?;
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// `Config`: `CONFIG_FEED_UNKNOWN`, or `CONFIG_FEED` if the feed has a webhook. `Unavailable`
    /// or `Timeout` without a quorum; `Closed`.
    pub fn feed(&self, name: &str) -> impl Future<Output = Result<Feed>> + Send {
        let name = self.full_name(name);
        boxed(
            async move { Feed::open(self.backend.clone(), self.lock_queues.clone(), name?).await },
        )
    }

    /// Reads about 1 MiB of the commits after the position `after`, by default the acknowledged
    /// one. Waits if there are none, and returns an empty list at the timeout. It changes nothing,
    /// so it works beside a consumer or webhook.
    ///
    /// # Errors
    /// `Config`: `CONFIG_FEED` if a later position is acknowledged or the feed has not reached
    /// `after`; `CONFIG_FEED_UNKNOWN`; `CONFIG_FEED_LOST`. `Unavailable` or `Timeout` without a
    /// quorum; `Closed`.
    pub fn read_feed(
        &self,
        name: &str,
        after: Option<u64>,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<Vec<Commit>>> + Send {
        let name = self.full_name(name);
        boxed(async move { source::read(&self.backend, name?, after, timeout).await })
    }

    /// Acknowledges all commits up to `position`, for callers of [`Database::read_feed`]. Unlike
    /// [`Feed::ack`], it is not limited to the active consumer.
    ///
    /// # Errors
    /// As [`Database::feed`] and [`Database::execute`]; `CONFIG_FEED` if the feed has not reached
    /// `position`.
    pub fn ack_feed(&self, name: &str, position: u64) -> impl Future<Output = Result<()>> + Send {
        let name = self.full_name(name);
        boxed(async move { catalog::acknowledge(&self.backend, &name?, position).await })
    }

    fn full_name(&self, feed: &str) -> Result<String> {
        quorumlite_system::feeds::full_name(&self.backend.sql().database, feed)
    }
}
