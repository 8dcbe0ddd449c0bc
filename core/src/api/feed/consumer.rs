//! [`Feed`]: a consumer of a change feed.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::Stream;
use futures_util::stream::try_unfold;
use quorumlite_base::boxed::boxed;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::changes::Commit;
use quorumlite_base::env;
use quorumlite_base::env::FOREVER;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::statement::Statement;
use quorumlite_base::sync::Mutex;
use quorumlite_pages::proto::Condition;
use quorumlite_system::feeds;
use quorumlite_vfs::condition_statement;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::catalog;
use super::fetcher::{Batch, Fetcher, LOCK_TTL, renewed_while_busy};
use super::source::FeedSource;
use crate::api::lock::{Lock, LockOptions, Queues, release_abandoned, try_lock};
use crate::backend::Backend;

/// A consumer from [`Database::feed`](crate::Database::feed). One consumer of a feed is active in the
/// cluster, and the others are standbys.
///
/// Clones are the same consumer. Dropping the last one closes it in the background.
#[derive(Clone)]
pub struct Feed(Arc<Consumer>);

struct Consumer {
    node: Backend,
    feed: FeedSource,
    batches: tokio::sync::Mutex<mpsc::Receiver<Batch>>,
    delivery: Mutex<Delivery>,
    closed: AtomicBool,
    /// Stops the fetcher and pending calls, and keeps the error for later calls.
    stop: Cancel,
    /// Cancelled when the fetcher has released the lock.
    released: CancellationToken,
}

/// What the application has received.
#[derive(Default)]
struct Delivery {
    batch: Option<Batch>,
    /// The fencing token for acknowledgements. It changes only when a commit is delivered, so a
    /// newer lock never authorizes work that began under a lost one.
    token: Option<u64>,
    /// The last delivered position, until the application tries to acknowledge it.
    outstanding: Option<u64>,
}

impl Delivery {
    /// The lock of the batch, if that has commits that the next renewal will release.
    fn awaited_lock(&self) -> Option<Arc<Lock>> {
        let batch = self.batch.as_ref()?;
        (!batch.commits.is_empty() && !batch.lock.has_ended()).then(|| batch.lock.clone())
    }

    fn pop(&mut self, name: &str) -> Result<Option<Commit>> {
        let Some(batch) = self.batch.as_mut().filter(|batch| batch.lock.is_held()) else {
            return Ok(None);
        };
        let token = Some(batch.lock.token());
        // The application may be collecting commits that another consumer has since processed.
        if self.token != token && self.outstanding.take().is_some() {
            return Err(conflict(format!(
                "this consumer of the feed {name:?} was inactive for a while. Discard its \
                 unacknowledged commits: it continues after the last acknowledgement"
            )));
        }
        let Some(commit) = batch.commits.pop_front() else { return Ok(None) };
        self.token = token;
        self.outstanding = Some(commit.position);
        Ok(Some(commit))
    }
}

impl Feed {
    pub(crate) async fn open(node: Backend, queues: Arc<Queues>, name: String) -> Result<Feed> {
        let id = catalog::find_without_webhook(&node, &name).await?;
        release_abandoned(&node, &feeds::lock_name(&name)).await?;
        // Try before returning, so that the consumer that opens first is the active one.
        let options = LockOptions { ttl: Some(LOCK_TTL), timeout: None };
        let lock = try_lock(&node, &feeds::lock_name(&name), options).await?;
        let feed = FeedSource { node: node.clone(), id };
        let lock = lock.map(|lock| renewed_while_busy(lock, &feed));
        let token = lock.as_ref().map(|lock| lock.token());
        let (batches, receiver) = mpsc::channel(1);
        let mut fetcher = Fetcher { node: node.clone(), queues, feed: feed.clone(), batches, lock };
        let consumer = Consumer {
            stop: Cancel::child([node.closing()]),
            node,
            feed,
            batches: receiver.into(),
            delivery: Mutex::new(Delivery { token, ..Delivery::default() }),
            closed: AtomicBool::new(false),
            released: CancellationToken::new(),
        };
        let stop = consumer.stop.clone();
        let released = consumer.released.clone().drop_guard();
        consumer.node.runtime().spawn(async move {
            let Err(error) = stop.unless(fetcher.run()).await;
            stop.fail(error);
            fetcher.release().await;
            drop((fetcher, released));
        });
        Ok(Feed(Arc::new(consumer)))
    }

    /// Waits for the next commit. A standby waits until it is active. Returns `None` at the timeout
    /// and after [`Feed::close`]. Dropping the future loses no commit.
    ///
    /// # Errors
    /// `Conflict` (`CONFLICT_FEED`), once, if this consumer became inactive with commits that it
    /// had not tried to acknowledge; the next call continues after the last acknowledgement. All
    /// other errors are permanent: `Config` (`CONFIG_FEED_LOST`, or `CONFIG_FEED_UNKNOWN` after a
    /// drop); `Closed` if the node is closed; `Unavailable` if it has stopped or was removed.
    pub fn next(
        &self,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<Option<Commit>>> + Send {
        boxed(async move {
            let result = match self.pop() {
                Ok(None) => {
                    let received = self.0.stop.unless(self.receive());
                    match timeout.filter(|timeout| *timeout < FOREVER) {
                        Some(timeout) => env::timeout(timeout, received).await.ok().transpose(),
                        None => received.await.map(Some),
                    }
                }
                result => result,
            };
            if self.is_closed() { Ok(None) } else { result }
        })
    }

    /// The next commit of the current batch, if it has one.
    fn pop(&self) -> Result<Option<Commit>> {
        self.check_open()?;
        self.0.delivery.lock().pop(self.0.feed.name())
    }

    async fn receive(&self) -> Result<Commit> {
        let mut batches = self.0.batches.lock().await;
        loop {
            if let Some(commit) = self.pop()? {
                return Ok(commit);
            }
            let awaited = self.0.delivery.lock().awaited_lock();
            if let Some(lock) = awaited {
                lock.renewed().await;
                continue;
            }
            let Some(batch) = batches.recv().await else {
                return Err(self.0.stop.reason().unwrap_or_else(Error::closed));
            };
            self.0.delivery.lock().batch = Some(batch);
        }
    }

    /// Durably acknowledges all commits up to `position`, which deletes them. Repeating an
    /// acknowledgement does nothing. Dropping the future does not undo it.
    ///
    /// # Errors
    /// `Conflict` (`CONFLICT_FEED`) if this consumer is not the active one; `Config`
    /// (`CONFIG_FEED`) if the feed has not reached `position`; `Closed` after [`Feed::close`]; the
    /// permanent errors of [`Feed::next`]; those of [`Database::execute`](crate::Database::execute).
    pub fn ack(&self, position: u64) -> impl Future<Output = Result<()>> + Send {
        boxed(async move {
            let node = &self.0.node;
            let token = self.token_for(position)?;
            node.command(
                feeds::acknowledge(self.0.feed.name(), position, Some(token)),
                node.deadline(None),
            )
            .await
        })
    }

    /// A statement without parameters that acknowledges all commits up to `position`. The other
    /// writes of its batch or transaction take effect exactly once, because it fails with
    /// `CONFLICT_FEED` if this consumer is no longer active or `position` is already acknowledged.
    ///
    /// # Errors
    /// `Conflict` (`CONFLICT_FEED`) on a standby; `Closed` after [`Feed::close`]; the permanent
    /// errors of [`Feed::next`].
    pub fn ack_statement(&self, position: u64) -> Result<Statement> {
        let name = self.0.feed.name().to_owned();
        let token = self.token_for(position)?;
        Ok(condition_statement(&Condition { name, token, position: Some(position) }).into())
    }

    fn token_for(&self, position: u64) -> Result<u64> {
        self.check_open()?;
        let mut delivery = self.0.delivery.lock();
        delivery.outstanding = delivery.outstanding.filter(|delivered| *delivered > position);
        let name = self.0.feed.name();
        delivery.token.ok_or_else(|| {
            conflict(format!(
                "this consumer of the feed {name:?} is a standby and cannot acknowledge"
            ))
        })
    }

    fn check_open(&self) -> Result<()> {
        self.0.stop.reason().map_or_else(|| self.0.feed.check(), Err)
    }

    /// Closes this consumer and waits until a standby can take over. The feed keeps recording.
    /// Idempotent; it takes effect even if the future is dropped.
    pub fn close(&self) -> impl Future<Output = ()> + Send + use<> {
        self.0.closed.store(true, Ordering::Release);
        let message = "this consumer is closed; open the feed again to use it";
        self.0.stop.fail(Error::new(ErrorCode::Closed, message));
        self.0.released.clone().cancelled_owned()
    }

    /// Whether [`Feed::close`] was called.
    pub fn is_closed(&self) -> bool {
        self.0.closed.load(Ordering::Acquire)
    }

    /// The results of [`Feed::next`] as a stream, which ends after [`Feed::close`] or an error.
    /// Keep a clone of this consumer to acknowledge with.
    pub fn into_stream(self) -> impl Stream<Item = Result<Commit>> + Send + Unpin {
        Box::pin(try_unfold(self, |feed| async move {
            let next = feed.next(None).await;
            next.map(|commit| commit.map(|commit| (commit, feed)))
        }))
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.stop.close();
    }
}

impl fmt::Debug for Feed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Feed").field("name", &self.0.feed.name()).finish_non_exhaustive()
    }
}

fn conflict(message: String) -> Error {
    Error::new(ErrorCode::ConflictFeed, message).with_retryable(false)
}
