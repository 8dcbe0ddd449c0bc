//! Monitoring a [`Node`]: status, events and metrics.

use quorumlite_base::boxed::boxed;
use quorumlite_base::error::Result;
use quorumlite_base::events::EventStream;
use quorumlite_base::status::{Member, Status};

use crate::node::Node;

impl Node {
    /// The backup that [`Config::restore`](crate::Config::restore) restored when this node opened.
    /// `None` if the directory already had a database, or started from a SQLite file or empty.
    ///
    /// # Errors
    /// `Closed`.
    pub fn restored(&self) -> Result<Option<crate::Restored>> {
        Ok(self.backend.unported().core()?.restored.clone())
    }

    /// This node's view of itself and its cluster. Never waits for the network or the disk.
    ///
    /// # Errors
    /// `Closed`.
    pub fn status(&self) -> Result<Status> {
        Ok(self.backend.unported().core()?.reporter.status())
    }

    /// Lists the members, contacting each for its reachability and applied index.
    ///
    /// # Errors
    /// `Closed`.
    pub fn members(&self) -> impl Future<Output = Result<Vec<Member>>> + Send {
        boxed(async move { Ok(self.backend.unported().core()?.reporter.ping_members().await) })
    }

    /// Subscribes to the events that this node observes: leader and membership changes, unreachable
    /// members and faults. The stream starts with the current leader and faults, so nothing is
    /// missed between [`Node::status`] and the first event. It ends when this handle closes.
    ///
    /// # Errors
    /// `Closed`.
    pub fn events(&self) -> Result<EventStream> {
        Ok(self.backend.unported().core()?.observer.subscribe(self.backend.closing()))
    }

    /// This node's metrics in the Prometheus text format: the numbers of [`Node::status`], and
    /// counters since the node opened. Never waits. `docs/operations.md` lists them.
    ///
    /// They are also sent every two seconds to the `metrics` (0.25) recorder, if one was installed
    /// before the node opened.
    ///
    /// # Errors
    /// `Closed`.
    pub fn metrics_text(&self) -> Result<String> {
        Ok(self.backend.unported().core()?.reporter.metrics_text())
    }
}
