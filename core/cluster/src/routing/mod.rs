//! Reads, writes and write reservations, routed to the leader when necessary.

pub(super) mod dispatch;
mod failover;
pub(super) mod forwarded_reads;
mod group;
pub(super) mod leader;
mod reads;
pub(super) mod request_id;
pub(super) mod reservations;
mod writes;

pub use group::GroupedWrite;
pub use reservations::WriteReservation;
pub use writes::{MAX_COMMAND_BYTES, MAX_STATEMENTS, check_size};
