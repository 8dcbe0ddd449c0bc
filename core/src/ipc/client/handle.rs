//! [`RemoteNode`]: the state of one handle that was opened as a client.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::{Error, Result};
use quorumlite_cluster::config::Config;
use quorumlite_pages::{ClosableMemory, MemoryGuard, SharedMemory};
use quorumlite_sqlite::Pool;
use quorumlite_vfs::Mount;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::attachment::{Attachment, Dialer};
use super::link::{CallError, Link};
use super::status_cache::StatusCache;
use crate::handle::write_queue::WriteQueues;
use crate::ipc::protocol::{Reply, request};
use crate::local::LocalNode;

/// How long closing waits for writes in flight.
const WRITES_WAIT: Duration = Duration::from_secs(2);
/// A call without a timeout of its own that has run this long gets a new deadline when its owner
/// ends.
const LONG_CALL: Duration = Duration::from_secs(1);

/// Clones close together. Dropping the last one closes the handle in the background.
#[derive(Clone)]
pub(crate) struct RemoteNode {
    handle: Arc<Handle>,
}

struct Handle {
    attachment: Arc<Attachment>,
    /// With `Config::through_socket`, the handle that keeps the owner open.
    host: Option<LocalNode>,
    pool: Arc<Pool>,
    memory: Arc<ClosableMemory>,
    queue: Arc<WriteQueues>,
    status_cache: StatusCache,
    closed: AtomicBool,
    closing: Cancel,
    /// Cancelled when closing has finished.
    ended: CancellationToken,
    writes: TaskTracker,
    runtime: env::Spawner,
}

impl RemoteNode {
    pub(crate) fn new(
        attachment: Arc<Attachment>,
        host: Option<LocalNode>,
        config: &Config,
    ) -> Result<RemoteNode> {
        let dir = config.dir();
        let handle = Handle {
            attachment,
            host,
            memory: ClosableMemory::new(SharedMemory::open(dir)?).into(),
            pool: Pool::new(Mount::open(dir)?, config.max_cache_bytes),
            queue: Arc::default(),
            status_cache: StatusCache::default(),
            closed: AtomicBool::new(false),
            closing: Cancel::new(),
            ended: CancellationToken::new(),
            writes: TaskTracker::new(),
            runtime: env::Spawner::current(),
        };
        Ok(RemoteNode { handle: Arc::new(handle) })
    }

    /// The node in this process that the handle keeps open, if any.
    pub(crate) fn owned(&self) -> Option<&LocalNode> {
        self.promoted().or(self.handle.host.as_ref())
    }

    /// Whether the handle will never connect again.
    pub(crate) fn is_detached(&self) -> bool {
        self.handle.attachment.stop.is_cancelled()
    }

    pub(crate) fn status_cache(&self) -> &StatusCache {
        &self.handle.status_cache
    }

    /// The local handle, once this process has taken over.
    pub(crate) fn promoted(&self) -> Option<&LocalNode> {
        self.handle.attachment.dialer.promoted()
    }

    /// The newest link, which may have ended.
    pub(crate) fn last_link(&self) -> Link {
        self.handle.attachment.last_link()
    }

    /// Waits for a link that has not ended. It works until closing has finished, and after a
    /// takeover by this process. Any error other than `Timeout` is permanent.
    pub(crate) async fn link(&self, deadline: Instant) -> Result<Link> {
        self.handle.attachment.link(deadline).await
    }

    /// Waits until `old` has ended, and then as [`RemoteNode::link`].
    pub(crate) async fn next_link(&self, old: &Link, deadline: Instant) -> Result<Link> {
        self.handle.attachment.next_link(old, deadline).await
    }

    /// Sends a call that is safe to repeat, to each owner in turn, until the handle starts closing.
    /// An error in the reply is returned as `Err`.
    pub(crate) fn call(
        &self,
        body: request::Body,
        timeout: Option<Duration>,
    ) -> Boxed<'_, Result<(Reply, Link)>> {
        boxed(self.closing().unless(async move {
            let started = env::now();
            let mut deadline = started + self.timeout(timeout);
            let mut link = self.link(deadline).await?;
            loop {
                let sent = env::now();
                let left = timeout.map(|timeout| timeout.saturating_sub(sent - started));
                let result = link.call(&body, left).await;
                match result {
                    Ok(mut reply) => {
                        reply.body = reply.take_body()?;
                        return Ok((reply, link));
                    }
                    Err(CallError::Unresponsive(e) | CallError::Rejected(e)) => return Err(e),
                    Err(CallError::NotStarted | CallError::Lost) => {}
                }
                if timeout.is_none() && env::since(sent) >= LONG_CALL.min(self.timeout(None)) {
                    deadline = env::now() + self.timeout(None);
                } else if env::now() >= deadline {
                    return Err(self.handle.attachment.no_owner());
                }
                link = boxed(self.next_link(&link, deadline)).await?;
            }
        }))
    }

    /// The source of links, for tasks that must not keep the handle open.
    pub(crate) fn attachment(&self) -> Arc<Attachment> {
        self.handle.attachment.clone()
    }

    pub(crate) fn pool(&self) -> &Arc<Pool> {
        &self.handle.pool
    }

    /// The memory that each owner in turn shares with its clients.
    pub(crate) fn shared(&self) -> MemoryGuard {
        self.handle.memory.get()
    }

    pub(crate) fn check_open(&self) -> Result<()> {
        if self.handle.closed.load(Ordering::Acquire) { Err(Error::closed()) } else { Ok(()) }
    }

    pub(crate) fn closing(&self) -> &Cancel {
        &self.handle.closing
    }

    pub(crate) fn writes(&self) -> &TaskTracker {
        &self.handle.writes
    }

    pub(crate) fn dialer(&self) -> &Dialer {
        &self.handle.attachment.dialer
    }

    pub(crate) fn queue(&self) -> &Arc<WriteQueues> {
        &self.handle.queue
    }

    pub(crate) fn runtime(&self) -> &env::Spawner {
        &self.handle.runtime
    }

    pub(crate) fn timeout(&self, timeout: Option<Duration>) -> Duration {
        timeout.unwrap_or(self.handle.attachment.dialer.timeout).min(env::FOREVER)
    }

    /// Drains the queue and the writes, then closes the link, then the promoted handle.
    pub(crate) fn close(&self) -> Boxed<'static, Result<()>> {
        let handle = self.handle.clone();
        boxed(async move {
            handle.start_closing();
            handle.ended.cancelled().await;
            handle.queue.take_loss().map_or(Ok(()), Err)
        })
    }
}

impl Handle {
    fn start_closing(&self) {
        if self.closed.swap(true, Ordering::AcqRel) {
            return;
        }
        // Also fires if the runtime drops the task.
        let ended = self.ended.clone().drop_guard();
        let attachment = self.attachment.clone();
        let host = self.host.clone();
        let queue = self.queue.clone();
        let writes = self.writes.clone();
        let memory = self.memory.clone();
        self.closing.close();
        self.pool.close();
        if let Some(promoted) = attachment.dialer.promoted() {
            promoted.closing().close();
        }
        self.runtime.spawn(async move {
            // The takeover task still runs, in case these writes need a new owner.
            queue.close().await;
            writes.close();
            if env::timeout(WRITES_WAIT, writes.wait()).await.is_err() {
                tracing::warn!("timed out waiting for running calls while closing");
            }
            attachment.close().await;
            if let Some(local) = attachment.dialer.promoted().cloned().or(host) {
                // Closing can fail only if writes are queued, and its own queue is unused.
                _ = local.close().await;
            }
            memory.close();
            drop((attachment, ended));
        });
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.start_closing();
    }
}

impl std::fmt::Debug for RemoteNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let link = self.last_link();
        f.debug_struct("Node").field("node_id", &link.owner().node_id).finish_non_exhaustive()
    }
}
