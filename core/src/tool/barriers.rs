//! The calls with which `quorumlite-folders` replicates ordinary files. They need the node's owner.

use std::sync::Arc;

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_cluster::ClusterCore;
pub use quorumlite_cluster::{Barrier, FolderReplicator, Machines};
pub use quorumlite_pages::proto::SyncFiles;
use quorumlite_system::Fence;
pub use quorumlite_vfs::ReplicatedFolders;

use crate::api::node::Node;

/// A node that runs in this process.
#[derive(Clone)]
pub struct OwnedNode(Arc<ClusterCore>);

impl OwnedNode {
    /// # Errors
    /// `Config` (`CONFIG_IN_USE`) if another process owns `node`; `Closed`.
    pub fn of(node: &Node) -> Result<OwnedNode> {
        if let Some(node) = node.backend.local() {
            return Ok(OwnedNode(node.core()?.clone()));
        }
        let message = format!(
            "--files needs the node for itself, but process {} has opened it first: end that \
             process, and start it after `run`",
            node.status()?.owner_pid
        );
        Err(Error::new(ErrorCode::ConfigInUse, message))
    }

    /// Makes all later commits on this machine wait for the barrier of `replicator`.
    pub fn set_replicator(&self, replicator: Arc<dyn FolderReplicator>) {
        self.0.databases.folders().set_replicator(replicator);
    }

    /// Makes a later owner of the node refuse the commits with `fence`.
    pub fn require_barrier(&self, fence: Fence) {
        self.0.databases.folders().require_barrier(fence);
    }

    /// Whether the log has created the database `name`, as far as this node has applied it.
    pub fn has_database(&self, name: &str) -> bool {
        self.0.consensus.store().state(name).exists()
    }

    /// Asks the members which of them run the application.
    ///
    /// # Errors
    /// Disk errors.
    pub async fn machines(&self) -> Result<Machines> {
        self.0.databases.machines().await
    }
}
