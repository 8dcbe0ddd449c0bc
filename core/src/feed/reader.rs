//! [`FeedReader`]: follows one feed on the local replica, and reads its records.

use std::convert::Infallible;
use std::time::Duration;

use quorumlite_base::changes::Commit;
use quorumlite_base::env;
use quorumlite_base::env::{FOREVER, blocking};
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_sqlite::feeds;
use quorumlite_sqlite::feeds::FeedState;
use tokio::sync::watch;

use super::catalog;
use crate::local::LocalNode;

/// The encoded size of a batch. A consumer has at most two batches in memory.
const BATCH_BYTES: usize = 1 << 20;
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(super) struct FeedReader {
    pub name: String,
    /// Distinguishes the feed from a later one with the same name.
    start: u64,
    states: watch::Receiver<Vec<FeedState>>,
}

impl FeedReader {
    pub(super) fn new(node: &LocalNode, feed: FeedState) -> Result<FeedReader> {
        let states = node.core()?.consensus.database().watch_feeds();
        Ok(FeedReader { name: feed.name, start: feed.start, states })
    }

    /// The acknowledged and the newest position. Fails if the feed was dropped or is lost.
    pub(super) fn positions(&self) -> Result<(u64, u64)> {
        let states = self.states.borrow();
        match states.iter().find(|feed| feed.name == self.name && feed.start == self.start) {
            None => {
                let message = format!("the feed {:?} was dropped while it was open", self.name);
                Err(Error::config("CONFIG_FEED_UNKNOWN", message))
            }
            Some(feed) if feed.lost => Err(feeds::lost(&self.name)),
            Some(feed) => Ok((feed.acknowledged, feed.position)),
        }
    }

    pub(super) async fn changed(&mut self) -> Result<()> {
        self.states.changed().await.map_err(|_| Error::closed())
    }

    /// Waits until the feed is dropped or lost.
    pub(super) async fn ended(mut self) -> Result<Infallible> {
        loop {
            self.positions()?;
            self.changed().await?;
        }
    }

    /// The stored commits after `after`. Retries a read that a checkpoint or a snapshot
    /// installation interrupts.
    pub(super) async fn read(&self, node: &LocalNode, after: u64) -> Result<Vec<Commit>> {
        use ErrorKind::{Closed, Config, Corruption};
        loop {
            let database = node.core()?.consensus.database().clone();
            let (name, read_guard) = (self.name.clone(), node.reads().token());
            let read = blocking::run(move || {
                let _read_guard = read_guard;
                database.feed_records(&name, after, BATCH_BYTES)
            });
            match read.await.map_err(|e| Error::closed().with_source(e))? {
                Err(error) if !matches!(error.kind(), Closed | Config | Corruption) => {
                    tracing::warn!(feed = self.name, %error, "cannot read a feed; retrying");
                }
                result => return result,
            }
            env::sleep(RETRY_DELAY).await;
        }
    }
}

/// See [`Node::read_feed`](crate::Node::read_feed).
pub(crate) async fn read(
    node: &LocalNode,
    name: &str,
    after: Option<u64>,
    timeout: Option<Duration>,
) -> Result<Vec<Commit>> {
    let deadline = env::now() + timeout.unwrap_or(FOREVER).min(FOREVER);
    let mut feed = FeedReader::new(node, catalog::find(node, name).await?)?;
    loop {
        let (acknowledged, newest) = feed.positions()?;
        let after = after.unwrap_or(acknowledged);
        if !(acknowledged..=newest).contains(&after) {
            let message = format!(
                "the feed {name:?} cannot be read after position {after}: it is acknowledged up to \
                 {acknowledged}, and its newest position is {newest}"
            );
            return Err(Error::config("CONFIG_FEED", message));
        }
        let commits = if newest > after { feed.read(node, after).await? } else { Vec::new() };
        if commits.first().is_some_and(|first| first.position == after + 1) {
            return Ok(commits);
        }
        let Ok(changed) = env::timeout_at(deadline, node.closing().unless(feed.changed())).await
        else {
            return Ok(Vec::new());
        };
        changed?;
    }
}
