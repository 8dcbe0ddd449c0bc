//! [`FeedSource`]: reads a feed from this process's replica, or through the node's owner.

use std::convert::Infallible;
use std::time::Duration;

use quorumlite_base::changes::Commit;
use quorumlite_base::error::Result;

use super::reader::{self, FeedReader};
use crate::backend::{Backend, Route};
use crate::ipc::client::RemoteNode;
use crate::ipc::protocol::subscription_call::Call;
use crate::ipc::protocol::{FeedId, FeedLag, FetchFeed, ReadFeed, body_of, unexpected};

/// The owner keeps no state for a remote source, so a takeover does not affect it.
#[derive(Clone)]
pub(super) enum FeedSource {
    Local(FeedReader),
    Remote(RemoteNode, FeedId),
}

impl FeedSource {
    pub(super) fn new(node: &Backend, id: FeedId) -> Result<FeedSource> {
        Ok(match node.route() {
            Route::Local(node) => FeedSource::Local(FeedReader::new(node, id)?),
            Route::Remote(node) => FeedSource::Remote(node.clone(), id),
        })
    }

    pub(super) fn name(&self) -> &str {
        match self {
            FeedSource::Local(FeedReader { id, .. }) | FeedSource::Remote(_, id) => &id.name,
        }
    }

    /// Fails if the feed was dropped or is lost. A client learns that from [`FeedSource::ended`].
    pub(super) fn check(&self) -> Result<()> {
        match self {
            FeedSource::Local(reader) => reader.positions().map(drop),
            FeedSource::Remote(..) => Ok(()),
        }
    }

    /// See [`FeedReader::ended`].
    pub(super) async fn ended(self) -> Result<Infallible> {
        match self {
            FeedSource::Local(reader) => reader.ended().await,
            FeedSource::Remote(node, id) => {
                node.long_poll(Call::FeedEnded(id), None).await?;
                Err(unexpected())
            }
        }
    }

    /// See [`FeedReader::lag`].
    pub(super) async fn lag(&self, wait: bool) -> Result<u64> {
        match self.clone() {
            FeedSource::Local(reader) => reader.lag(wait).await,
            FeedSource::Remote(node, id) => {
                let call = Call::FeedLag(FeedLag { feed: Some(id), wait });
                body_of!(Number, node.long_poll(call, None).await?)
            }
        }
    }

    /// See [`FeedReader::fetch`].
    pub(super) async fn fetch(&self, token: u64, after: u64) -> Result<Vec<Commit>> {
        match self.clone() {
            FeedSource::Local(reader) => reader.fetch(token, after).await,
            FeedSource::Remote(node, id) => {
                let call = Call::FetchFeed(FetchFeed { feed: Some(id), token, after });
                body_of!(Commits, node.long_poll(call, None).await?)?.into_vec()
            }
        }
    }
}

/// See [`Database::read_feed`](crate::Database::read_feed).
pub(crate) async fn read(
    node: &Backend,
    name: String,
    after: Option<u64>,
    timeout: Option<Duration>,
) -> Result<Vec<Commit>> {
    match node.route() {
        Route::Local(local) => reader::read(node, local, &name, after, timeout).await,
        Route::Remote(node) => {
            let call = Call::ReadFeed(ReadFeed { name, after });
            body_of!(Commits, node.long_poll(call, timeout).await?)?.into_vec()
        }
    }
}
