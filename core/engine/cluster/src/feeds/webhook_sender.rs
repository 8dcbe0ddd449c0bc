//! [`Sender`]: delivers one feed, one request at a time.
//!
//! Every leader must form the same batches, so the log decides where they end. An acknowledgement
//! that reaches `FeedState::sealed` moves it to the newest record. Only sealed records are sent,
//! split by size, and only the end of a batch is acknowledged. A deposed leader can therefore
//! repeat a request, but cannot alter or skip one.
//!
//! Each acknowledgement is committed during the next request, except the last of a sealed range.
//! Ranges grow with the backlog, so that wait does not limit throughput.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::backoff::Backoff;
use quorumlite_base::changes::Webhook;
use quorumlite_base::env::{self, blocking};
use quorumlite_base::sync::Mutex;
use quorumlite_system::feeds::{self, FeedState};

use crate::replica::Replica;
use crate::routing::Caller;
use crate::webhook::{Endpoint, Origin, Request, WebhookOptions};
use crate::writes::Writes;

/// The stored size of a batch, unless one record is larger. All members must use the same value.
const BATCH_BYTES: usize = 256 << 10;
const BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(100), Duration::from_secs(30)).with_jitter(0.25);
const ACK_TIMEOUT: Duration = Duration::from_secs(10);

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

pub(super) struct Sender {
    pub name: String,
    /// Distinguishes the feed from a later one with the same name.
    pub start: u64,
    pub is_shared: bool,
    pub webhook: Webhook,
    pub options: WebhookOptions,
    pub replica: Arc<Replica>,
    pub writes: Arc<Writes>,
    /// The last failure, until an attempt succeeds.
    pub error: Mutex<Option<String>>,
}

#[derive(Default)]
struct Progress {
    /// The last position that the receiver has accepted.
    delivered: u64,
    /// Discarded after a failed request, so that renewed certificates are read.
    endpoint: Option<Endpoint>,
}

impl Sender {
    pub(super) fn serves(&self, feed: &FeedState) -> bool {
        feed.name == self.name && feed.start == self.start
    }

    /// Runs until the node stops. It may be cancelled at any point.
    pub(super) async fn run(self: Arc<Self>) {
        let mut feeds = self.replica.consensus.system_database().watch_feeds();
        let mut progress = Progress::default();
        let mut failures = 0;
        while self.replica.stopped().is_none() {
            let feed = feeds.borrow_and_update().iter().find(|feed| self.serves(feed)).cloned();
            let Some(feed) = feed.filter(|feed| feed.acknowledged < feed.position) else {
                self.report(None);
                if feeds.changed().await.is_err() {
                    return;
                }
                continue;
            };
            match self.step(&feed, &mut progress).await {
                Ok(()) => {
                    failures = 0;
                    self.report(None);
                }
                Err(error) => {
                    self.report(Some(error.to_string()));
                    env::sleep(BACKOFF.pause(failures)).await;
                    failures += 1;
                }
            }
        }
    }

    fn report(&self, error: Option<String>) {
        let previous = std::mem::replace(&mut *self.error.lock(), error.clone());
        let feed = self.name.as_str();
        match &error {
            _ if error == previous => {}
            Some(error) => tracing::warn!(feed, %error, "webhook delivery failed; retrying"),
            None => tracing::info!(feed, "webhook delivery has recovered"),
        }
    }

    /// Sends the next batch and acknowledges the previous one.
    async fn step(self: &Arc<Self>, feed: &FeedState, progress: &mut Progress) -> Result<()> {
        let delivered = progress.delivered.max(feed.acknowledged);
        progress.delivered = delivered;
        if delivered >= feed.sealed {
            self.acknowledge(delivered).await?;
        } else if delivered == feed.acknowledged {
            self.send(progress, feed.sealed).await?;
        } else {
            let (acknowledged, sent) =
                tokio::join!(self.acknowledge(delivered), self.send(progress, feed.sealed));
            sent.and(acknowledged)?;
        }
        Ok(())
    }

    async fn acknowledge(&self, position: u64) -> Result<()> {
        let action = feeds::acknowledge(&self.name, position, None);
        self.writes.command(action, Caller::default(), env::now() + ACK_TIMEOUT).await?;
        Ok(())
    }

    async fn send(self: &Arc<Self>, progress: &mut Progress, sealed: u64) -> Result<()> {
        let this = self.clone();
        let after = progress.delivered;
        let endpoint = progress.endpoint.take();
        let prepare = move || -> Result<_> {
            let endpoint = match endpoint {
                Some(endpoint) => endpoint,
                None => Endpoint::new(this.webhook.clone(), &this.options)?,
            };
            Ok((this.batch(&endpoint, after, sealed)?, endpoint))
        };
        let (batch, endpoint) = blocking::run(prepare).await??;
        if let Some((request, last)) = batch {
            request.send().await?;
            progress.delivered = last;
        }
        progress.endpoint = Some(endpoint);
        Ok(())
    }

    /// The request for the records after `after`, and its last position. `None` if another leader
    /// has acknowledged them or the feed was replaced. Blocks.
    fn batch(
        &self,
        endpoint: &Endpoint,
        after: u64,
        sealed: u64,
    ) -> Result<Option<(Request, u64)>> {
        let mut commits = self.replica.feed_records(&self.name, after, BATCH_BYTES)?;
        commits.retain(|commit| commit.position <= sealed);
        let first = after + 1;
        let last = after + commits.len() as u64;
        if commits.first().is_none_or(|commit| commit.position != first) {
            return Ok(None);
        }
        let cluster = self.replica.identity.cluster_hex();
        // A dot separates the ID from the rest of the signed text, and a header must be ASCII.
        let escape = |byte: u8| match byte {
            b'.' => "~".to_owned(),
            _ if byte.is_ascii_alphanumeric() || b"_-/:".contains(&byte) => char::from(byte).into(),
            _ => format!("%{byte:02X}"),
        };
        let id = format!(
            "{cluster}_{}_{first}_{last}",
            String::from_iter(self.name.bytes().map(escape))
        );
        let origin = Origin { cluster: &cluster, feed: &self.name, is_shared: self.is_shared };
        Ok(Some((endpoint.request(&id, origin, &commits)?, last)))
    }
}
