//! Reads, writes and the write lock, routed to the leader when necessary.

mod acknowledge;
pub(super) mod deadline;
pub(super) mod failover;
pub(super) mod forwarded_reads;
pub(super) mod group;
pub(super) mod leader;
pub(super) mod lease;
pub(super) mod lease_arbiter;
pub(super) mod lease_keeper;
mod lock_delays;
pub(super) mod lock_queue;
pub(super) mod read_lease;
pub(super) mod reads;
mod relay;
pub(super) mod request_id;
pub(super) mod write_lock;
pub(super) mod writes;

pub use acknowledge::log_index;
pub use deadline::WaitLimits;
pub use group::{GroupedWrite, group_from_proto, group_to_proto};
pub use request_id::{Caller, ExternalId, RequestId, RequestIds};
pub use write_lock::WriteGuard;
pub use writes::{MAX_COMMAND_BYTES, MAX_STATEMENTS, check_size};
