//! [`FeedReader`]: follows one feed on the local replica, and reads its records.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use quorumlite_base::changes::Commit;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::env::{FOREVER, blocking};
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_system::feeds;
use quorumlite_system::feeds::FeedState;
use tokio::sync::watch;

use crate::backend::Backend;
use crate::ipc::protocol::FeedId;
use crate::local::LocalNode;

/// The encoded size of a batch. A consumer has at most two batches in memory.
const BATCH_BYTES: usize = 1 << 20;
const RETRY_DELAY: Duration = Duration::from_millis(100);

pub(crate) struct FeedReader {
    node: LocalNode,
    id: FeedId,
    states: watch::Receiver<Vec<FeedState>>,
}

impl FeedReader {
    pub(crate) fn new(node: &LocalNode, id: FeedId) -> Result<FeedReader> {
        let states = node.core()?.consensus.system_database().watch_feeds();
        Ok(FeedReader { node: node.clone(), id, states })
    }

    /// The acknowledged and the newest position. Fails if the feed was dropped or is lost.
    pub(crate) fn positions(&self) -> Result<(u64, u64)> {
        let states = self.states.borrow();
        match states.iter().find(|feed| feed.name == self.id.name && feed.start == self.id.start) {
            None => {
                let message = format!("the feed {:?} was dropped while it was open", self.id.name);
                Err(Error::new(ErrorCode::ConfigFeedUnknown, message))
            }
            Some(feed) if feed.lost => Err(feeds::lost(&self.id.name)),
            Some(feed) => Ok((feed.acknowledged, feed.position)),
        }
    }

    async fn changed(&mut self) -> Result<()> {
        self.states.changed().await.map_err(|_| Error::closed())
    }

    /// Waits until the feed is dropped or lost, or the node stops.
    pub(super) async fn ended(mut self) -> Result<Infallible> {
        let consensus = self.node.core()?.consensus.clone();
        let mut stopped = pin!(consensus.stopped());
        loop {
            self.positions()?;
            tokio::select! {
                biased;
                error = &mut stopped => return Err(error),
                changed = self.changed() => changed?,
            }
        }
    }

    /// The number of unacknowledged records. If it should `wait`, this returns once there are any.
    pub(super) async fn lag(mut self, wait: bool) -> Result<u64> {
        loop {
            let (acknowledged, newest) = self.positions()?;
            if newest > acknowledged || !wait {
                return Ok(newest - acknowledged);
            }
            self.changed().await?;
        }
    }

    /// Waits for unacknowledged commits after `after`, for the consumer with this fencing token.
    pub(super) async fn fetch(mut self, token: u64, after: u64) -> Result<Vec<Commit>> {
        // The token is a log index that no acknowledgement of an earlier consumer follows.
        self.node.core()?.replica.wait_applied(token, env::now() + FOREVER).await?;
        loop {
            let (acknowledged, newest) = self.positions()?;
            let after = acknowledged.max(after);
            let commits = if newest > after { self.read(after).await? } else { Vec::new() };
            if commits.first().is_some_and(|first| first.position == after + 1) {
                return Ok(commits);
            }
            // A gap means that an acknowledgement or a drop was applied since `positions`.
            self.changed().await?;
        }
    }

    /// The stored commits after `after`. Retries while the replica is being repaired.
    async fn read(&self, after: u64) -> Result<Vec<Commit>> {
        use ErrorKind::{Closed, Config, Corruption};
        loop {
            let replica = self.node.core()?.replica.clone();
            let name = self.id.name.clone();
            match blocking(move || replica.feed_records(&name, after, BATCH_BYTES)).await {
                Err(error) if !matches!(error.kind(), Closed | Config | Corruption) => {
                    tracing::warn!(feed = self.id.name, %error, "cannot read a feed; retrying");
                }
                result => return result,
            }
            env::sleep(RETRY_DELAY).await;
        }
    }
}

/// Finds the feed `name`, even if another node has only just created it.
async fn find(backend: &Backend, node: &LocalNode, name: &str) -> Result<FeedState> {
    // At `acknowledged`, every consumer would take a read lease and so slow down all writes.
    backend.catch_up_at(Some(Consistency::Linearizable)).await?;
    let states = node.core()?.consensus.system_database().watch_feeds();
    let found = states.borrow().iter().find(|feed| feed.name == name).cloned();
    found.ok_or_else(|| feeds::unknown(name))
}

/// The `FeedId::start` of a feed that applications may consume.
pub(super) async fn start_without_webhook(
    backend: &Backend,
    node: &LocalNode,
    name: &str,
) -> Result<u64> {
    let feed = find(backend, node, name).await?;
    if feed.webhook.is_some() {
        let message = format!("the feed {name:?} is consumed by its webhook: create another feed");
        return Err(Error::new(ErrorCode::ConfigFeed, message));
    }
    Ok(feed.start)
}

/// See [`Database::read_feed`](crate::Database::read_feed).
pub(super) async fn read(
    backend: &Backend,
    node: &LocalNode,
    name: &str,
    after: Option<u64>,
    timeout: Option<Duration>,
) -> Result<Vec<Commit>> {
    let deadline = env::now() + timeout.unwrap_or(FOREVER).min(FOREVER);
    let start = find(backend, node, name).await?.start;
    let mut feed = FeedReader::new(node, FeedId { name: name.to_owned(), start })?;
    loop {
        let (acknowledged, newest) = feed.positions()?;
        let after = after.unwrap_or(acknowledged);
        if !(acknowledged..=newest).contains(&after) {
            let message = format!(
                "the feed {name:?} cannot be read after position {after}: it is acknowledged up to \
                 {acknowledged}, and its newest position is {newest}"
            );
            return Err(Error::new(ErrorCode::ConfigFeed, message));
        }
        let commits = if newest > after { feed.read(after).await? } else { Vec::new() };
        if commits.first().is_some_and(|first| first.position == after + 1) {
            return Ok(commits);
        }
        let Ok(changed) =
            env::timeout_at(deadline, node.handle().closing.unless(feed.changed())).await
        else {
            return Ok(Vec::new());
        };
        changed?;
    }
}
