//! [`NodeConnection`]: access to a directory's node, which runs in another process or is opened for
//! this command.

use std::path::Path;

use quorumlite::host::Runtime;
use quorumlite::ipc::Client;

use crate::failure::Failure;
use crate::node_options::NodeOptions;
use crate::run::{Opened, threads, unless_interrupted};

/// A client, and the node itself if this command opened it.
pub struct NodeConnection {
    pub client: Client,
    pub threads: &'static Runtime,
    /// `None` if the node runs in another process.
    opened: Option<Opened>,
}

impl NodeConnection {
    /// Opens the node in `dir`, or attaches to it if the directory is locked.
    pub fn new(dir: &Path, options: &NodeOptions) -> Result<NodeConnection, Failure> {
        match Opened::new(dir, options) {
            Ok(opened) => {
                let client = Client::of(opened.node.clone(), options.timeout);
                Ok(NodeConnection { client, threads: opened.threads, opened: Some(opened) })
            }
            Err(failure) => NodeConnection::attach_if_in_use(failure, dir, options),
        }
    }

    /// Attaches if `failure` means that `dir` is in use.
    pub fn attach_if_in_use(
        failure: Failure,
        dir: &Path,
        options: &NodeOptions,
    ) -> Result<NodeConnection, Failure> {
        let in_use = match failure {
            Failure::Node(error) if error.code() == "CONFIG_IN_USE" => error,
            failure => return Err(failure),
        };
        if options.are_for_opening() {
            let reason = "to attach to the running node, pass no node options except --timeout and --consistency";
            return Err(in_use.context(reason).into());
        }
        let threads = threads()?;
        let attach = async { Ok(Client::attach(dir, options.timeout).await?) };
        let Some(client) = threads.block_on(unless_interrupted(attach))? else {
            let reason = "cannot attach (the node is still starting, was opened without a socket, or runs in a \
                       container with a network of its own: run the tool there)";
            return Err(in_use.context(reason).into());
        };
        Ok(NodeConnection { client, threads, opened: None })
    }

    /// Whether the node runs in another process.
    pub fn is_attached(&self) -> bool {
        self.opened.is_none()
    }

    /// Closes the node if this command opened it.
    pub fn close(self) -> Result<(), Failure> {
        self.opened.map_or(Ok(()), Opened::close)
    }

    /// Runs `work` until it ends or Ctrl-C is pressed, then closes the node even on failure.
    pub fn once<T>(
        self,
        work: impl AsyncFnOnce(&Client) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let done = self.threads.block_on(unless_interrupted(work(&self.client)));
        let closed = self.close();
        let done = done?;
        closed.map(|()| done)
    }
}
