//! [`Node`]: the public handle. Each file documents one group of calls; the modules below implement
//! them.

mod admin;
mod backups;
mod databases;
mod feeds;
mod lifecycle;
mod locks;
mod members;
mod outbox;
mod reads;
mod repair;
mod status;
mod temporary_feed;
mod tokens;
mod transactions;
mod writes;

use std::sync::Arc;

use futures_util::future::OptionFuture;
pub use outbox::{Outbox, OutboxWrite};
use quorumlite_base::error::Result;
use quorumlite_base::sync::Mutex;
pub use temporary_feed::TemporaryFeed;
use tokio::sync::oneshot;

use crate::api::lock::Queues;
use crate::api::watch::LazyDispatcher;
use crate::backend::{Backend, Opened, Route};
use crate::local::LocalNode;

/// A member of a cluster, or a standalone database. Create one with [`Node::open`].
///
/// Clones are the same handle, so closing one closes all. Opening the directory again, in this
/// process or another one, gives an independent handle to the same node.
///
/// A `timeout` of `None` means [`Config::timeout`](crate::Config::timeout), 10 seconds by default.
/// After [`Node::close`], calls fail with `Closed`.
#[derive(Clone)]
pub struct Node {
    pub(crate) backend: Backend,
    lock_queues: Arc<Queues>,
    pub(crate) dispatcher: Arc<LazyDispatcher>,
    /// Completes with the latest [`Outbox::add_batch`], for which the next one waits.
    last_outbox_add: Arc<Mutex<Option<oneshot::Receiver<()>>>>,
    /// It comes from [`Node::database`], and does not close the node.
    is_borrowed: bool,
}

impl Node {
    pub(crate) fn new(local: LocalNode) -> Node {
        Node::on(Backend::local(local))
    }

    pub(crate) fn on(backend: Backend) -> Node {
        Node {
            backend,
            lock_queues: Arc::default(),
            dispatcher: Arc::default(),
            last_outbox_add: Arc::default(),
            is_borrowed: false,
        }
    }

    /// Whether this process owns the node. Otherwise the handle is a client of the process that
    /// does. A takeover can change this to true, and nothing changes it back.
    pub fn is_owner(&self) -> bool {
        matches!(self.backend.route(), Route::Local(_))
    }

    /// Closes this handle. Closing the owner's last one transfers leadership, stops the node and
    /// releases its directory. One of its clients then takes over, and their transactions continue
    /// unless another writer has got the lock meanwhile.
    ///
    /// Running reads and open transactions fail with `Closed`. Writes
    /// in progress get two seconds to finish, and [queued writes](Node::enqueue) five. Idempotent;
    /// dropping the future does not stop the shutdown.
    ///
    /// Before the node stops, its HTTP server gets
    /// [`DRAIN_TIMEOUT`](crate::api::http::DRAIN_TIMEOUT) to answer the requests in progress.
    /// Closing a handle from [`Node::database`] does nothing.
    ///
    /// # Errors
    /// `Timeout` (`TIMEOUT_MAYBE_APPLIED`), once, if queued writes did not finish. The handle is
    /// closed.
    pub fn close(&self) -> impl Future<Output = Result<()>> + Send + use<> {
        let closing = (!self.is_borrowed).then(|| self.backend.close());
        async move { OptionFuture::from(closing).await.unwrap_or(Ok(())) }
    }
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.backend.opened {
            Opened::Local(node) => node.fmt(f),
            Opened::Remote(node) => node.fmt(f),
        }
    }
}
