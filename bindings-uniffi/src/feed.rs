//! [`NativeFeed`]: the core's change feeds.

use std::sync::Arc;

use quorumlite::{Feed, FeedOptions};

use crate::cancellation::Cancellation;
use crate::commit::Commit;
use crate::config::seconds;
use crate::node::NativeNode;
use crate::operation::{Result, cancellable, detachable};

/// An HTTP endpoint that receives the changes of a feed.
#[derive(Debug, Clone, PartialEq, Eq, uniffi::Record)]
pub struct Webhook {
    /// An `http` or `https` URL.
    pub url: String,
    /// The name of the signing secret.
    pub credential: Option<String>,
    /// `rqlite` or `debezium`.
    pub format: String,
}

impl TryFrom<Webhook> for quorumlite::Webhook {
    type Error = quorumlite::Error;

    fn try_from(Webhook { url, credential, format }: Webhook) -> quorumlite::Result<Self> {
        Ok(quorumlite::Webhook { url, credential, format: format.parse()? })
    }
}

#[uniffi::export]
impl NativeNode {
    /// Creates a feed, unless it exists with the same definition.
    #[allow(clippy::too_many_arguments, reason = "one for each option")]
    pub async fn create_feed(
        &self,
        name: String,
        tables: Option<Vec<String>>,
        snapshot: bool,
        max_bytes: Option<u64>,
        webhook: Option<Webhook>,
        databases: Option<Vec<String>>,
        lossy: bool,
    ) -> Result<()> {
        let node = self.node.clone();
        let webhook = webhook.map(quorumlite::Webhook::try_from).transpose()?;
        let options = FeedOptions { tables, snapshot, max_bytes, webhook, databases, lossy };
        detachable(async move { node.create_feed(&name, options).await }).await
    }

    /// Opens a consumer of a feed. Returns `None` if cancelled.
    pub async fn feed(
        self: Arc<Self>,
        name: String,
        cancellation: Arc<Cancellation>,
    ) -> Result<Option<Arc<NativeFeed>>> {
        let work = async move {
            let feed = self.node.feed(&name).await?;
            Ok(Arc::new(NativeFeed { feed, _node: self }))
        };
        cancellation.run(cancellable(work)).await
    }
}

/// The native handle of a feed's consumer. When it is dropped, it closes in the background.
#[derive(uniffi::Object)]
pub struct NativeFeed {
    feed: Feed,
    /// Keeps the node open: this may be its last reference.
    _node: Arc<NativeNode>,
}

#[uniffi::export]
impl NativeFeed {
    /// Waits for the next commit; `None` after `timeout` seconds or `end`.
    ///
    /// A cancelled caller must call `end`. This call may already have taken a commit, which a later
    /// acknowledgement would delete before the application has seen it.
    pub async fn next(&self, timeout: Option<f64>) -> Result<Option<Commit>> {
        let feed = self.feed.clone();
        let timeout = seconds("timeout", timeout)?;
        Ok(cancellable(async move { feed.next(timeout).await }).await?.map(Into::into))
    }

    /// Durably acknowledges all commits up to `position`.
    pub async fn ack(&self, position: u64) -> Result<()> {
        let feed = self.feed.clone();
        detachable(async move { feed.ack(position).await }).await
    }

    /// The SQL that acknowledges all commits up to `position` as part of a transaction.
    pub fn ack_statement(&self, position: u64) -> Result<String> {
        Ok(self.feed.ack_statement(position)?.sql)
    }

    /// Whether `end` or `shutdown` was called.
    pub fn is_closed(&self) -> bool {
        self.feed.is_closed()
    }

    /// Closes the consumer and wakes its reader. Idempotent. (UniFFI reserves the name `close`.)
    pub fn end(&self) {
        // `close` takes effect at once. Its future only waits for the lock's release.
        drop(self.feed.close());
    }

    /// Like `end`, but waits until a standby can take over.
    pub async fn shutdown(&self) {
        self.feed.close().await;
    }
}
