//! The health of this node and of the cluster: its status and events, and the tasks that react to a
//! full disk, a slow leader, a faulty network or a damaged system database.

mod clock_warning;
pub(crate) mod fenced_locks;
pub(crate) mod network_check;
pub(crate) mod observer;
pub(crate) mod repair;
pub(crate) mod slow_leader;
pub(crate) mod space;
pub(crate) mod status;
mod tolerance;
