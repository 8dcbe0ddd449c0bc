//! [`ClientFeed`]: a [`Feed`](crate::Feed) on a connection of its own.

use std::time::Duration;

use quorumlite_base::changes::{Commit, FeedOptions};
use quorumlite_base::error::Result;
use quorumlite_cluster::random::random_u64;

use super::connection::{Connection, unexpected};
use super::feed_wire::{FeedDefinition, WireCommit};
use super::wire::{ReplyBody, RequestBody};

/// Created by [`Client::feed`](super::Client::feed). Dropping it closes it in the background.
///
/// Calls fail as on a [`Feed`](crate::Feed), and with `ATTACH_FAILED` if the node is gone.
pub struct ClientFeed {
    pub(super) connection: Connection,
}

impl ClientFeed {
    /// Creates a feed that the node drops when this connection closes. Returns its name.
    pub async fn create_temporary(&mut self, options: FeedOptions) -> Result<String> {
        let name = format!("changes-{:016x}", random_u64()?);
        let definition = FeedDefinition::new(&name, options);
        self.connection.call(RequestBody::CreateTemporaryFeed(definition), None).await?;
        Ok(name)
    }

    /// As [`Node::feed`](crate::Node::feed).
    pub async fn open(&mut self, name: &str) -> Result<()> {
        self.connection.call(RequestBody::OpenFeed(name.to_owned()), None).await.map(drop)
    }

    /// The next commits, or none at the timeout. Not cancel safe: only `close` may follow a
    /// dropped call.
    pub async fn next_batch(&mut self, timeout: Option<Duration>) -> Result<Vec<Commit>> {
        match self.connection.call(RequestBody::MoreCommits(()), timeout).await? {
            Some(ReplyBody::Commits(batch)) => {
                batch.commits.into_iter().map(WireCommit::into_commit).collect()
            }
            _ => Err(unexpected()),
        }
    }

    /// As [`Feed::ack`](crate::Feed::ack).
    pub async fn ack(&mut self, position: u64) -> Result<()> {
        self.connection.call(RequestBody::Acknowledge(position), None).await.map(drop)
    }

    /// Closes the consumer and drops the temporary feed, if there is one.
    pub async fn close(mut self) -> Result<()> {
        self.connection.call(RequestBody::CloseFeed(()), None).await.map(drop)
    }
}
