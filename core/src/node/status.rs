//! What a [`Node`] tells those who look after it: its state now, its changes, its figures.

use quorumlite_base::boxed::boxed;
use quorumlite_base::error::Result;
use quorumlite_base::events::EventStream;
use quorumlite_base::status::{Member, Status};

use crate::node::Node;

impl Node {
    /// What [`Config::restore`](crate::Config::restore) has filled the directory with when this node was opened. None
    /// where it had a database already, or began with an SQLite file or with nothing.
    ///
    /// # Errors
    /// `Closed`.
    pub fn restored(&self) -> Result<Option<crate::Restored>> {
        Ok(self.local.core()?.restored.clone())
    }

    /// What this node knows about itself and its cluster. Never waits: neither for another node nor for a disk.
    ///
    /// # Errors
    /// `Closed`.
    pub fn status(&self) -> Result<Status> {
        Ok(self.local.core()?.reporter.status())
    }

    /// The members, each asked whether it answers and what it has applied.
    ///
    /// # Errors
    /// `Closed`.
    pub fn members(&self) -> impl Future<Output = Result<Vec<Member>>> + Send {
        boxed(async move { Ok(self.local.core()?.reporter.ping_members().await) })
    }

    /// What happens on this node and in its cluster from now on: who leads, who joins and leaves, who does not
    /// answer, what is wrong. It begins with who leads, if somebody does, and with what is wrong now, so that
    /// nothing gets lost between [`Node::status`] and the first event. It ends when this handle is closed.
    ///
    /// Each node tells what it sees itself.
    ///
    /// # Errors
    /// `Closed`.
    pub fn events(&self) -> Result<EventStream> {
        Ok(self.local.core()?.observer.subscribe(self.local.closing()))
    }

    /// The figures of this node in Prometheus's text format: what [`Node::status`] says in numbers, and counters
    /// since it was opened. Never waits. `docs/operations.md` lists them, with what to watch.
    ///
    /// The same figures go to the recorder of the crate `metrics` (0.25), every two seconds, if the application had
    /// installed one when it opened the node.
    ///
    /// # Errors
    /// `Closed`.
    pub fn metrics_text(&self) -> Result<String> {
        Ok(self.local.core()?.reporter.metrics_text())
    }
}
