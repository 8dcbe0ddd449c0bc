//! The way to a node in this process.

use std::time::Duration;

use quorumlite_base::boxed::Boxed;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::Result;
use quorumlite_base::events::EventStream;
use quorumlite_base::status::Status;
use quorumlite_cluster::Write;
use quorumlite_pages::{MemoryGuard, SharedMemory};

use super::Backend;
use super::access::Access;
use super::answer::answer;
use super::request::{Answer, Request};
use crate::handle::Handle;
use crate::handle::write_queue::PendingAdmission;
use crate::ipc::client::RemoteNode;
use crate::local::LocalNode;

impl Access for LocalNode {
    fn send<'a>(&'a self, backend: &'a Backend, request: Request<'a>) -> Boxed<'a, Result<Answer>> {
        answer(backend, self, request)
    }

    fn local(&self) -> Option<&LocalNode> {
        Some(self)
    }

    fn client(&self) -> Option<&RemoteNode> {
        None
    }

    fn handle(&self) -> &Handle {
        LocalNode::handle(self)
    }

    fn shared(&self) -> MemoryGuard {
        LocalNode::shared(self)
    }

    fn enqueue(&self, backend: &Backend, write: Write) -> Result<PendingAdmission> {
        backend.queue().enter(&backend.sql.database, write, self.core()?, backend.runtime())
    }

    fn close(&self) -> Boxed<'static, Result<()>> {
        LocalNode::close(self)
    }

    fn is_current(
        &self,
        _: &SharedMemory,
        level: Consistency,
        max_staleness: Option<Duration>,
    ) -> Option<bool> {
        LocalNode::is_current(self, level, max_staleness)
    }

    fn is_dial_out(&self) -> bool {
        LocalNode::is_dial_out(self)
    }

    fn ids(&self) -> Result<(String, String)> {
        let replica = &self.core()?.replica;
        Ok((replica.node_id().to_owned(), replica.identity.cluster_hex()))
    }

    fn incarnation(&self) -> Result<u16> {
        Ok(self.core()?.replica.incarnation)
    }

    fn status(&self) -> Result<Status> {
        Ok(self.core()?.reporter.status())
    }

    fn metrics_text(&self) -> Result<String> {
        Ok(self.core()?.reporter.metrics_text())
    }

    fn events(&self, backend: &Backend) -> Result<EventStream> {
        Ok(self.core()?.observer.subscribe(backend.closing()))
    }
}
