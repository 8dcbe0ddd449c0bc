//! [`NodeConnection`]: access to a directory's node, which runs in another process or is opened for
//! this command.

use quorumlite::ErrorCode;
use std::path::Path;

use quorumlite::host::Runtime;
use quorumlite::{Config, Node};

use crate::failure::Failure;
use crate::node_options::NodeOptions;
use crate::paths::{refuse_wrong_path, require_database};
use crate::runtime::{threads, unless_interrupted};

/// An open handle and its runtime.
pub struct NodeConnection {
    pub node: Node,
    pub threads: &'static Runtime,
}

impl NodeConnection {
    /// Opens the node in `dir`, or attaches to it if the directory is locked.
    pub fn new(dir: &Path, options: &NodeOptions) -> Result<NodeConnection, Failure> {
        NodeConnection::exclusive(dir, options)
            .or_else(|failure| NodeConnection::attach_if_in_use(failure, dir, options))
    }

    /// As [`NodeConnection::new`], for a command that must not create a database.
    pub fn existing(dir: &Path, options: &NodeOptions) -> Result<NodeConnection, Failure> {
        require_database(dir).and_then(|()| NodeConnection::new(dir, options))
    }

    /// Opens the node in this process, creating `dir` if it is missing.
    pub fn exclusive(dir: &Path, options: &NodeOptions) -> Result<NodeConnection, Failure> {
        refuse_wrong_path(dir)?;
        NodeConnection::open(options.config(dir)?.exclusive(true))
    }

    /// Attaches if `failure` means that `dir` is in use.
    pub fn attach_if_in_use(
        failure: Failure,
        dir: &Path,
        options: &NodeOptions,
    ) -> Result<NodeConnection, Failure> {
        let in_use = match failure {
            Failure::Node(error) if error.code() == ErrorCode::ConfigInUse => error,
            failure => return Err(failure),
        };
        if options.are_for_opening() {
            let reason = "to attach to the running node, pass no node options except --timeout \
                          and --consistency";
            return Err(in_use.context(reason).into());
        }
        // A command that took over would keep the application from becoming the owner again.
        NodeConnection::open(options.config(dir)?.client_only(true))
    }

    pub fn open(config: Config) -> Result<NodeConnection, Failure> {
        let threads = threads()?;
        let node = threads.block_on(unless_interrupted(async { Ok(Node::open(config).await?) }))?;
        Ok(NodeConnection { node, threads })
    }

    /// Whether the node runs in another process.
    pub fn is_attached(&self) -> bool {
        !self.node.is_owner()
    }

    pub fn close(self) -> Result<(), Failure> {
        self.threads.block_on(unless_interrupted(async { Ok(self.node.close().await?) }))
    }

    /// Runs `work` until it ends or Ctrl-C is pressed, then closes the node even on failure.
    pub fn once<T>(
        self,
        work: impl AsyncFnOnce(&Node) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let done = self.threads.block_on(unless_interrupted(work(&self.node)));
        let closed = self.close();
        let done = done?;
        closed.map(|()| done)
    }
}
