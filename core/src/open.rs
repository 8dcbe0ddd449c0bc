//! [`Node::open`]: starts the local node and its listener for the command line tool.

use quorumlite_base::boxed::boxed;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_cluster::ClusterCore;
use quorumlite_cluster::config::Config;

use crate::ipc;
use crate::local::LocalNode;
use crate::node::Node;

impl Node {
    /// Opens a data directory: a standalone database, the first node of a cluster, or a node that
    /// joins one. `:memory:` stands for a standalone database without files, which is gone with its last
    /// handle. Returns when the node can serve. Must be called on a tokio runtime, which has to
    /// live as long as the node.
    ///
    /// # Errors
    /// `Config` for options that are wrong or a directory that cannot be used, `Forbidden` where
    /// the cluster refuses this node, `Unavailable` where it cannot be reached in time,
    /// `Corruption` where the directory is damaged.
    pub fn open(config: Config) -> impl Future<Output = Result<Node>> + Send {
        boxed(async move {
            config.validate()?;
            // A task of its own: a half-opened directory must be closed again even where the caller
            // does not wait any longer.
            let (_waiting, waits) = tokio::sync::oneshot::channel::<()>();
            let abandoned = async move { _ = waits.await };
            let opening = env::spawn(async move {
                let listen = |core: &ClusterCore, config: &Config, weak| {
                    ipc::open(core, config, Node::new(weak))
                };
                LocalNode::open(config, abandoned, listen).await.map(Node::new)
            });
            opening.await.unwrap_or_else(|e| {
                Err(Error::new(
                    ErrorKind::Unavailable,
                    "START_FAILED",
                    format!("opening the node did not end: {e}"),
                ))
            })
        })
    }
}
