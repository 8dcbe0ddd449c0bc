//! Suspending and resuming a node's network activity.

use quorumlite_base::error::Result;

use super::Node;
use crate::ipc::protocol::Empty;
use crate::ipc::protocol::admin_command::Command;

impl Node {
    /// Disconnects the node from its cluster until [`Node::resume`], for example while a mobile
    /// application is in the background. A leader first transfers leadership, and any node waits to
    /// apply the writes whose calls have returned. Together, that takes at most two seconds.
    /// Idempotent.
    ///
    /// Local reads and live queries keep working, and so do the writes of a cluster's only voter.
    /// Calls that need another node fail with `SUSPENDED`, on a member after their timeout. This
    /// affects all handles in all processes, and ends when the node's owner closes it.
    ///
    /// # Errors
    /// `Closed`, or the error that stopped the node.
    pub fn suspend(&self) -> impl Future<Output = Result<()>> + Send {
        self.admin(Command::Suspend(Empty {}), None)
    }

    /// Ends a suspension. The node listens again at the same address, and reconnects and catches up
    /// in the background. It keeps trying if the address is unavailable. Idempotent.
    ///
    /// # Errors
    /// As [`Node::suspend`].
    pub fn resume(&self) -> impl Future<Output = Result<()>> + Send {
        self.admin(Command::Resume(Empty {}), None)
    }
}
