//! [`Access`]: a way to the node, and the choice between this process and the owner's.

use std::fmt::Debug;
use std::time::Duration;

use quorumlite_base::boxed::Boxed;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::Result;
use quorumlite_base::events::EventStream;
use quorumlite_base::status::Status;
use quorumlite_cluster::Write;
use quorumlite_pages::{MemoryGuard, SharedMemory};

use super::Backend;
use super::request::{Answer, Request};
use crate::handle::Handle;
use crate::handle::write_queue::PendingAdmission;
use crate::ipc::client::RemoteNode;
use crate::ipc::protocol::reply::Body;
use crate::local::LocalNode;

/// A new call is a [`Request`]. The other methods are for what cannot wait for an answer.
pub(crate) trait Access: Debug + Send + Sync {
    fn send<'a>(&'a self, backend: &'a Backend, request: Request<'a>) -> Boxed<'a, Result<Answer>>;

    /// The node, if this process owns it.
    fn local(&self) -> Option<&LocalNode>;

    /// The client, if this way leads over the socket.
    fn client(&self) -> Option<&RemoteNode>;

    fn handle(&self) -> &Handle;

    /// The memory that the node shares with all readers.
    fn shared(&self) -> MemoryGuard;

    /// Gives `write` its position in the handle's queue.
    fn enqueue(&self, backend: &Backend, write: Write) -> Result<PendingAdmission>;

    /// See [`Node::close`](crate::Node::close).
    fn close(&self) -> Boxed<'static, Result<()>>;

    /// Whether the applied log is recent enough for a read. `None` leaves that to `shared`.
    fn is_current(
        &self,
        shared: &SharedMemory,
        level: Consistency,
        max_staleness: Option<Duration>,
    ) -> Option<bool>;

    fn is_dial_out(&self) -> bool;

    /// The IDs of the node and of its cluster.
    fn ids(&self) -> Result<(String, String)>;

    /// The low 16 bits of the holder IDs of new locks.
    fn incarnation(&self) -> Result<u16>;

    fn status(&self) -> Result<Status>;

    fn metrics_text(&self) -> Result<String>;

    /// The stream ends when `backend` closes.
    fn events(&self, backend: &Backend) -> Result<EventStream>;
}

impl Backend {
    /// Where a new call goes. A takeover by this process changes that from the socket to the node,
    /// and nothing changes it back.
    pub(crate) fn node(&self) -> &dyn Access {
        match self.opened.local() {
            Some(node) => node,
            None => &*self.opened,
        }
    }

    /// Sends `request` to the node. If that is in this process, the caller's future does the work.
    pub(crate) fn send<'a>(&'a self, request: Request<'a>) -> Boxed<'a, Result<Answer>> {
        let access = if request.continues_earlier_call() { &*self.opened } else { self.node() };
        access.send(self, request)
    }

    /// As [`Backend::send`], for a request that is answered with a message.
    pub(crate) async fn ask(&self, request: Request<'_>) -> Result<Option<Body>> {
        self.send(request).await.map(Answer::into_body)
    }

    /// The node, for what only the process that owns it can do.
    pub(crate) fn local(&self) -> Option<&LocalNode> {
        self.opened.local()
    }

    /// The client, while another process owns the node.
    pub(crate) fn client(&self) -> Option<&RemoteNode> {
        self.node().client()
    }

    /// The node in this process that the handle keeps open, if any.
    pub(crate) fn kept_open(&self) -> Option<&LocalNode> {
        self.local().or_else(|| self.opened.client()?.host())
    }

    /// Whether the handle is a client that will never connect again.
    pub(crate) fn is_detached(&self) -> bool {
        self.opened.client().is_some_and(RemoteNode::is_detached)
    }
}
