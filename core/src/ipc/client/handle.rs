//! [`RemoteNode`]: what a handle that was opened as a client has in place of a node.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_cluster::config::Config;
use quorumlite_pages::{ClosableMemory, MemoryGuard, SharedMemory};
use quorumlite_sqlite::Pool;
use quorumlite_vfs::Mount;

use super::attachment::{Attachment, Dialer};
use super::link::{CallError, Link};
use super::status_cache::StatusCache;
use crate::handle::Handle;
use crate::ipc::protocol::{Reply, request};
use crate::local::LocalNode;

/// A call without a timeout of its own that has run this long gets a new deadline when its owner
/// ends.
const LONG_CALL: Duration = Duration::from_secs(1);

/// Clones close together. Dropping the last one closes the handle in the background.
#[derive(Clone)]
pub(crate) struct RemoteNode {
    inner: Arc<Inner>,
}

struct Inner {
    handle: Handle,
    attachment: Arc<Attachment>,
    /// With `Config::through_socket`, the handle that keeps the owner open.
    host: Option<LocalNode>,
    pool: Arc<Pool>,
    memory: Arc<ClosableMemory>,
    status_cache: StatusCache,
}

impl RemoteNode {
    pub(crate) fn new(
        attachment: Arc<Attachment>,
        host: Option<LocalNode>,
        config: &Config,
    ) -> Result<RemoteNode> {
        let dir = config.dir();
        let inner = Inner {
            handle: Handle::new(config.timeout),
            attachment,
            host,
            memory: ClosableMemory::new(SharedMemory::open(dir)?).into(),
            pool: Pool::new(Mount::open(dir)?, config.max_cache_bytes),
            status_cache: StatusCache::default(),
        };
        Ok(RemoteNode { inner: Arc::new(inner) })
    }

    pub(crate) fn handle(&self) -> &Handle {
        &self.inner.handle
    }

    /// With `Config::through_socket`, the owner, which this handle keeps open.
    pub(crate) fn host(&self) -> Option<&LocalNode> {
        self.inner.host.as_ref()
    }

    /// Whether the handle will never connect again.
    pub(crate) fn is_detached(&self) -> bool {
        self.inner.attachment.stop.is_cancelled()
    }

    pub(crate) fn status_cache(&self) -> &StatusCache {
        &self.inner.status_cache
    }

    /// The local handle, once this process has taken over.
    pub(crate) fn promoted(&self) -> Option<&LocalNode> {
        self.inner.attachment.dialer.promoted()
    }

    /// The newest link, which may have ended.
    pub(crate) fn last_link(&self) -> Link {
        self.inner.attachment.last_link()
    }

    /// Waits for a link that has not ended. It works until closing has finished, and after a
    /// takeover by this process. Any error other than `Timeout` is permanent.
    pub(crate) async fn link(&self, deadline: Instant) -> Result<Link> {
        self.inner.attachment.link(deadline).await
    }

    /// Waits until `old` has ended, and then as [`RemoteNode::link`].
    pub(crate) async fn next_link(&self, old: &Link, deadline: Instant) -> Result<Link> {
        self.inner.attachment.next_link(old, deadline).await
    }

    /// Sends a call that is safe to repeat, to each owner in turn, until the handle starts closing.
    /// An error in the reply is returned as `Err`.
    pub(crate) fn call(
        &self,
        body: request::Body,
        timeout: Option<Duration>,
    ) -> Boxed<'_, Result<(Reply, Link)>> {
        boxed(self.handle().closing.unless(async move {
            let started = env::now();
            let mut deadline = started + self.handle().timeout(timeout);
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
                if timeout.is_none()
                    && env::since(sent) >= LONG_CALL.min(self.handle().timeout(None))
                {
                    deadline = env::now() + self.handle().timeout(None);
                } else if env::now() >= deadline {
                    return Err(self.inner.attachment.no_owner());
                }
                link = boxed(self.next_link(&link, deadline)).await?;
            }
        }))
    }

    /// The source of links, for tasks that must not keep the handle open.
    pub(crate) fn attachment(&self) -> Arc<Attachment> {
        self.inner.attachment.clone()
    }

    pub(crate) fn pool(&self) -> &Arc<Pool> {
        &self.inner.pool
    }

    /// The memory that each owner in turn shares with its clients.
    pub(crate) fn shared(&self) -> MemoryGuard {
        self.inner.memory.get()
    }

    pub(crate) fn dialer(&self) -> &Dialer {
        &self.inner.attachment.dialer
    }

    /// Drains the queue and the writes, then closes the link, then the promoted handle.
    pub(crate) fn close(&self) -> Boxed<'static, Result<()>> {
        let inner = self.inner.clone();
        boxed(async move {
            inner.start_closing();
            inner.handle.closed().await
        })
    }
}

impl Inner {
    fn start_closing(&self) {
        let Some(ended) = self.handle.begin_closing() else { return };
        let attachment = self.attachment.clone();
        let host = self.host.clone();
        let drain = self.handle.drain();
        let memory = self.memory.clone();
        self.handle.closing.close();
        self.pool.close();
        if let Some(promoted) = attachment.dialer.promoted() {
            promoted.handle().closing.close();
        }
        self.handle.runtime.spawn(async move {
            // The takeover task still runs, in case these writes need a new owner.
            drain.await;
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

impl Drop for Inner {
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
