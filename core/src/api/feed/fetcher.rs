//! [`Fetcher`]: the task that acquires a feed's lock and, while it holds it, reads records ahead of
//! the consumer. The apply thread wakes it when a feed changes.
//!
//! The lock matters only while the feed has unacknowledged records. So an idle consumer lets its
//! lease expire, and renews it at the next record, which succeeds unless another has taken the lock.
//! A standby leaves it time for that.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::boxed::boxed;
use quorumlite_base::changes::Commit;
use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, Result};
use quorumlite_system::feeds;
use tokio::sync::mpsc;

use super::source::FeedSource;
use crate::api::lock::{Lock, LockOptions, Queues, lock, wait_until_free};
use crate::backend::Backend;

/// A standby takes over at most this long after the active consumer has died.
pub(super) const LOCK_TTL: Duration = Duration::from_secs(10);
/// How long a standby waits for the active consumer to renew its lease, once there are records. It
/// is longer than the interval of renewals.
const RENEWAL_TIME: Duration = Duration::from_secs(3);
/// The delay before requesting the lock again after an error.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Consecutive commits, which may be delivered only while `lock` is held.
pub(super) struct Batch {
    pub lock: Arc<Lock>,
    pub commits: VecDeque<Commit>,
}

pub(super) struct Fetcher {
    pub node: Backend,
    pub queues: Arc<Queues>,
    pub feed: FeedSource,
    pub batches: mpsc::Sender<Batch>,
    /// `None` on a standby.
    pub lock: Option<Arc<Lock>>,
}

impl Fetcher {
    /// Runs until a permanent error. The caller must then call [`Fetcher::release`].
    pub(super) async fn run(&mut self) -> Result<Infallible> {
        let feed = self.feed.clone();
        tokio::select! {
            biased;
            error = feed.ended() => error,
            error = self.fetch_when_active() => error,
        }
    }

    pub(super) async fn release(&mut self) {
        if let Some(lock) = self.lock.take() {
            // The only error says that the lock was already lost.
            _ = lock.release().await;
        }
    }

    async fn fetch_when_active(&mut self) -> Result<Infallible> {
        loop {
            let lock = match self.lock.clone() {
                Some(lock) => lock,
                None => renewed_while_busy(self.acquire().await?, &self.feed),
            };
            self.lock = Some(lock.clone());
            tokio::select! {
                biased;
                () = lock.lost() => {}
                error = self.fetch(&lock) => return error,
            }
            self.release().await;
        }
    }

    async fn acquire(&self) -> Result<Lock> {
        let name = feeds::lock_name(self.feed.name());
        loop {
            self.node.check_running()?;
            self.feed.lag(true).await?;
            wait_until_free(&self.node, &name, RENEWAL_TIME).await?;
            if self.feed.lag(false).await? == 0 {
                continue;
            }
            let options = LockOptions { ttl: Some(LOCK_TTL), timeout: Some(LOCK_TTL) };
            match lock(&self.node, &self.queues, &name, options).await {
                Err(error) if error.retryable() || error.effect() == Effect::Unknown => {}
                result => return result,
            }
            env::sleep(RETRY_DELAY).await;
        }
    }

    async fn fetch(&self, lock: &Arc<Lock>) -> Result<Infallible> {
        let mut after = 0;
        loop {
            // Wait for room before reading, so that a slow consumer gets full batches.
            let permit = self.batches.reserve().await.map_err(|_| Error::closed())?;
            let commits = self.feed.fetch(lock.token(), after).await?;
            after = commits.last().map_or(after, |last| last.position);
            permit.send(Batch { lock: lock.clone(), commits: commits.into() });
        }
    }
}

/// Has `lock` renewed only while `feed` has unacknowledged records.
pub(super) fn renewed_while_busy(lock: Lock, feed: &FeedSource) -> Arc<Lock> {
    let feed = feed.clone();
    lock.renewed_on(Box::new(move || {
        let feed = feed.clone();
        // After an error, the fetcher ends and releases the lock.
        boxed(async move { _ = feed.lag(true).await })
    }))
}
