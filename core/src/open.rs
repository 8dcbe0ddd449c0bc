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
    /// joins one. `:memory:` stands for a standalone database without files, which is gone with its
    /// last handle. Returns when the node can serve. Must be called on a tokio runtime, which has
    /// to live as long as the node.
    ///
    /// # Errors
    /// `Config` for invalid options or an unusable directory, `Forbidden` if the cluster rejects
    /// this node, `Unavailable` if it is unreachable, `Corruption` if the directory is damaged.
    pub fn open(config: Config) -> impl Future<Output = Result<Node>> + Send {
        boxed(async move {
            config.validate()?;
            // Spawn a task, so that a half-opened directory is closed even if the caller cancels.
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
                    format!("opening the node did not complete: {e}"),
                ))
            })
        })
    }
}
