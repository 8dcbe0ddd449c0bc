//! Monitoring a [`Node`]: status, events and metrics.

use std::sync::Arc;

use quorumlite_base::boxed::boxed;
use quorumlite_base::error::Result;
use quorumlite_base::events::EventStream;
use quorumlite_base::status::{Member, Status};

use crate::api::node::Node;
use crate::backend::statement_hook::StatementEvent;
use crate::ipc::protocol::admin_call::Call;
use crate::ipc::protocol::{Empty, body_of};

impl Node {
    /// The backup that [`Config::restore`](crate::Config::restore) restored when this node opened.
    /// `None` if the directory already had a database, or started from a SQLite file or empty,
    /// or if another process opened the node.
    ///
    /// # Errors
    /// `Closed`.
    pub fn restored(&self) -> Result<Option<crate::Restored>> {
        self.backend.check_open()?;
        let Some(node) = self.backend.local() else { return Ok(None) };
        Ok(node.core()?.restored().cloned())
    }

    /// This node's view of itself and its cluster. Never waits for the network or the disk.
    ///
    /// If another process owns the node, this waits for it for up to 100 ms, and otherwise returns
    /// its last answer. [`Status::not_serving`] reports an owner that is gone or has timed out.
    /// On a runtime with one thread, this returns the last answer at once and requests a new one.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # async fn example(node: Node) -> Result<()> {
    /// let status = node.status()?;
    /// println!("{} is {}; the leader is {:?}", status.node_id, status.state, status.leader_id);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// `Closed`.
    pub fn status(&self) -> Result<Status> {
        self.backend.node().status()
    }

    /// Lists the members, contacting each for its reachability and applied index. Each also makes a
    /// test write, so a disk that hangs delays the result by up to 3 s and shows as a `problem`.
    ///
    /// # Errors
    /// `Closed`.
    pub fn members(&self) -> impl Future<Output = Result<Vec<Member>>> + Send {
        boxed(
            async move { body_of!(Records, self.ask(Call::Members(Empty {}), None).await?)?.parse() },
        )
    }

    /// Subscribes to the events that this node observes: leader and membership changes, unreachable
    /// members and faults. The stream starts with the current leader and faults, so nothing is
    /// missed between [`Node::status`] and the first event. It ends when this handle closes.
    ///
    /// When another process takes over the node, the stream again reports the current leader and
    /// faults. Other events during the takeover may be missing. So may the first ones, in the cases
    /// where [`Node::status`] returns the last answer.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # async fn example(node: Node) -> Result<()> {
    /// let events = node.events()?;
    /// while let Some(event) = events.next().await {
    ///     println!("{}: {}", event.kind, event.message);
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// `Closed`.
    pub fn events(&self) -> Result<EventStream> {
        self.backend.node().events(&self.backend)
    }

    /// This node's metrics in the Prometheus text format: the numbers of [`Node::status`], and
    /// counters since the node opened. See `docs/guides/monitoring.md`. It waits only as
    /// [`Node::status`] does.
    ///
    /// They are also sent every two seconds to the `metrics` (0.25) recorder, if one was installed
    /// before the node opened.
    ///
    /// # Errors
    /// `Closed`.
    pub fn metrics_text(&self) -> Result<String> {
        self.backend.node().metrics_text()
    }

    /// Calls `hook` after each statement, batch, script and commit of this handle, its databases,
    /// transactions and sessions, and replaces any earlier hook. It runs in the task that awaits
    /// the statement, so it must be quick. A stream is reported when it has opened. Queued writes,
    /// the outbox, live queries and calls whose futures are dropped are not reported.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # #[tokio::main] async fn main() -> Result<()> {
    /// # let node = Node::open(Config::new(":memory:")).await?;
    /// node.on_statement(|event| println!("{} took {:?}", event.sql, event.duration));
    /// node.query("SELECT 1", ()).await?;
    /// # node.close().await }
    /// ```
    pub fn on_statement(&self, hook: impl Fn(StatementEvent<'_>) + Send + Sync + 'static) {
        self.backend.sql().hook.set(Arc::new(hook));
    }

    /// Adds a password that the HTTP server did not accept to the metrics.
    #[doc(hidden)]
    pub fn count_wrong_password(&self, is_limited: bool) {
        if let Some(node) = self.backend.local()
            && let Ok(core) = node.core()
        {
            core.counters().wrong_password(is_limited);
        }
    }
}
