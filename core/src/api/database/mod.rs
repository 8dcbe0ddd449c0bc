//! [`Database`]: the public handle for SQL. Each file documents one group of calls.

mod backups;
mod feeds;
mod outbox;
mod reads;
mod temporary_feed;
mod transactions;
mod writes;

use std::sync::Arc;

pub use outbox::{Outbox, OutboxRow, OutboxWrite};
use quorumlite_base::sync::Mutex;
pub use temporary_feed::TemporaryFeed;
use tokio::sync::oneshot;

use crate::api::lock::Queues;
use crate::api::watch::LazyDispatcher;
use crate::backend::Backend;

/// One of a node's SQLite databases, from [`Node::database`](crate::Node::database). A
/// [`Node`](crate::Node) dereferences to the one that it was opened with, usually `main`.
///
/// It holds no resources of its own, so it is cheap to get one for each request. A `timeout` of
/// `None` means [`Config::timeout`](crate::Config::timeout), 10 seconds by default. After the node
/// is closed, calls fail with `Closed`.
#[derive(Clone)]
pub struct Database {
    pub(crate) backend: Backend,
    pub(crate) lock_queues: Arc<Queues>,
    pub(crate) dispatcher: Arc<LazyDispatcher>,
    /// Completes with the latest [`Outbox::add_batch`], for which the next one waits.
    last_outbox_add: Arc<Mutex<Option<oneshot::Receiver<()>>>>,
}

impl Database {
    pub(crate) fn new(backend: Backend) -> Database {
        Database {
            backend,
            lock_queues: Arc::default(),
            dispatcher: Arc::default(),
            last_outbox_add: Arc::default(),
        }
    }

    /// The name of the database, such as `main` or `users/ann`.
    pub fn name(&self) -> &str {
        &self.backend.sql().database
    }

    /// Another database of the same node, which need not exist.
    #[doc(hidden)]
    pub fn sibling(&self, name: &str) -> Database {
        let mut sibling = self.clone();
        sibling.backend = sibling.backend.with(|sql| sql.is_chosen = true);
        if self.name() != name {
            sibling.backend = sibling.backend.with(|sql| sql.database = name.into());
            sibling.dispatcher = Default::default();
        }
        sibling
    }

    /// The same database, whose writes do not go through the outbox.
    pub(crate) fn writing_directly(self) -> Database {
        Database { backend: self.backend.with(|sql| sql.offline_writes = false), ..self }
    }

    /// The same database, whose transactions may create it.
    pub(crate) fn creating(self) -> Database {
        let backend = self.backend.with(|sql| sql.creates_database = true);
        Database { backend, ..self }.writing_directly()
    }
}

impl std::fmt::Debug for Database {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Database").field("name", &self.name()).finish_non_exhaustive()
    }
}
