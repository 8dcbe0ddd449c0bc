//! The health of this node and of the cluster: its status and events, and the tasks that watch the
//! disk, the network and the system database, and the resignation of a leader with a fault.

mod clock_warning;
pub(crate) mod fenced_locks;
pub(crate) mod network_check;
mod observed;
pub(crate) mod observer;
mod problems;
pub(crate) mod resignation;
pub(crate) mod space;
pub(crate) mod status;
pub(crate) mod system_repair;
mod tolerance;
