//! Reads, writes and write reservations, routed to the leader when necessary.

pub(super) mod deadline;
pub(super) mod failover;
pub(super) mod forwarded_reads;
pub(super) mod group;
pub(super) mod leader;
pub(super) mod reads;
pub(super) mod request_id;
pub(super) mod reservations;
pub(super) mod writes;

pub use group::GroupedWrite;
pub use reservations::WriteReservation;
pub use writes::{MAX_COMMAND_BYTES, MAX_STATEMENTS, check_size};
