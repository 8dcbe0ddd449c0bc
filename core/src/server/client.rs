//! [`Client`]: what the owner keeps for one handle in another process.

use std::any::Any;
use std::sync::Arc;

use quorumlite_base::error::Result;
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::local::LocalNode;
use crate::node::Node;

/// Shared by the client's connections.
pub(super) struct Client {
    /// A handle with the client's defaults, which closes when it disconnects.
    pub(super) node: Node,
    /// The backend of `node`.
    pub(super) local: LocalNode,
}

impl Client {
    /// Stores an object until the client releases it or disconnects. Returns its ID, never 0.
    pub(super) fn insert<T: Any + Send + Sync>(&self, object: Arc<T>) -> u64 {
        todo!()
    }

    /// Fails with `Closed` if there is no such object of this type.
    pub(super) fn get<T: Any + Send + Sync>(&self, id: u64) -> Result<Arc<T>> {
        todo!()
    }

    /// Whether the owner is closing. A call that would begin a transaction, cursor or backup is
    /// then answered with `moved`.
    pub(super) fn is_draining(&self) -> bool {
        todo!()
    }

    /// Delays the owner's shutdown, for a limited time, until the token is dropped.
    pub(super) fn delay_shutdown(&self) -> TaskTrackerToken {
        todo!()
    }
}
