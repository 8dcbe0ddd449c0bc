//! [`Node`]: the public handle. Each file documents one group of calls; the modules below implement
//! them.

mod admin;
mod databases;
mod lifecycle;
mod locks;
mod members;
mod repair;
mod status;
mod storage;
mod tokens;

use std::ops::Deref;

use quorumlite_base::error::Result;

use crate::api::database::Database;
use crate::backend::Backend;
use crate::local::LocalNode;

/// A member of a cluster, or a standalone database. Create one with [`Node::open`].
///
/// It has the calls that concern the cluster. For SQL, it dereferences to the [`Database`] that it
/// was opened with, which is `main` by default.
///
/// Clones are the same handle, so closing one closes all. Opening the directory again, in this
/// process or another one, gives an independent handle to the same node.
///
/// A `timeout` of `None` means [`Config::timeout`](crate::Config::timeout), 10 seconds by default.
/// After [`Node::close`], calls fail with `Closed`.
#[derive(Clone)]
pub struct Node {
    default_database: Database,
}

impl Deref for Node {
    type Target = Database;

    fn deref(&self) -> &Database {
        &self.default_database
    }
}

impl From<Node> for Database {
    fn from(node: Node) -> Database {
        node.default_database
    }
}

impl Database {
    /// The handle on the node that this database came from, which dereferences to this database.
    pub fn node(&self) -> Node {
        Node { default_database: self.clone() }
    }
}

impl Node {
    pub(crate) fn new(local: LocalNode) -> Node {
        Node::on(Backend::direct(local))
    }

    pub(crate) fn on(backend: Backend) -> Node {
        Node { default_database: Database::new(backend) }
    }

    /// Whether this process owns the node. Otherwise the handle is a client of the process that
    /// does. A takeover can change this to true, and nothing changes it back.
    pub fn is_owner(&self) -> bool {
        self.backend.local().is_some()
    }

    /// Whether [`Node::close`] or [`Node::sign_out`] has closed this handle.
    pub fn is_closed(&self) -> bool {
        self.backend.check_open().is_err()
    }

    /// Closes this handle. Closing the owner's last one transfers leadership, stops the node and
    /// releases its directory. One of its clients then takes over, and their transactions continue
    /// unless another writer has got the lock meanwhile.
    ///
    /// Running reads and open transactions fail with `Closed`. Writes
    /// in progress get two seconds to finish, and [queued writes](Database::enqueue) five. Idempotent;
    /// dropping the future does not stop the shutdown.
    ///
    /// Before the node stops, its HTTP server gets
    /// [`DRAIN_TIMEOUT`](crate::api::http::DRAIN_TIMEOUT) to answer the requests in progress.
    ///
    /// # Errors
    /// `Timeout` (`TIMEOUT_MAYBE_APPLIED`), once, if queued writes did not finish. `Config`
    /// (`CONFIG_BACKUPS`), once, if a wrong key has kept writes out of the backups. The handle is closed.
    pub fn close(&self) -> impl Future<Output = Result<()>> + Send + use<> {
        self.backend.close()
    }
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Debug::fmt(self.backend.node(), f)
    }
}
