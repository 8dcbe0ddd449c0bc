//! [`FeedSource`]: a consumer's requests about its feed.

use std::convert::Infallible;
use std::time::Duration;

use quorumlite_base::changes::Commit;
use quorumlite_base::error::Result;

use crate::backend::{Backend, FeedReader, Request};
use crate::ipc::protocol::subscription_call::Call;
use crate::ipc::protocol::{FeedId, FeedLag, FetchFeed, ReadFeed, body_of, unexpected};

/// The node keeps no state for a source, so a takeover does not affect it.
#[derive(Clone)]
pub(super) struct FeedSource {
    pub(super) node: Backend,
    pub(super) id: FeedId,
}

impl FeedSource {
    pub(super) fn name(&self) -> &str {
        &self.id.name
    }

    /// Fails if the feed was dropped or is lost. A client learns that from [`FeedSource::ended`].
    pub(super) fn check(&self) -> Result<()> {
        let Some(node) = self.node.local() else { return Ok(()) };
        FeedReader::new(node, self.id.clone())?.positions().map(drop)
    }

    /// Waits until the feed is dropped or lost, or the node stops.
    pub(super) async fn ended(self) -> Result<Infallible> {
        self.node.send(Call::FeedEnded(self.id.clone()).into()).await?;
        Err(unexpected())
    }

    /// The number of unacknowledged records. If it should `wait`, this returns once there are any.
    pub(super) async fn lag(&self, wait: bool) -> Result<u64> {
        let call = Call::FeedLag(FeedLag { feed: Some(self.id.clone()), wait });
        body_of!(Number, self.node.ask(call.into()).await?)
    }

    /// Waits for unacknowledged commits after `after`, for the consumer with this fencing token.
    pub(super) async fn fetch(&self, token: u64, after: u64) -> Result<Vec<Commit>> {
        let call = Call::FetchFeed(FetchFeed { feed: Some(self.id.clone()), token, after });
        self.node.send(call.into()).await?.into_commits()
    }
}

/// See [`Database::read_feed`](crate::Database::read_feed).
pub(crate) async fn read(
    node: &Backend,
    name: String,
    after: Option<u64>,
    timeout: Option<Duration>,
) -> Result<Vec<Commit>> {
    let call = Call::ReadFeed(ReadFeed { name, after });
    node.send(Request::Subscription(call, timeout)).await?.into_commits()
}
