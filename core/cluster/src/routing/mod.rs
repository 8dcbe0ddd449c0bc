//! The way to the leader for what only the leader can do, and what is answered to other nodes.

mod group;
pub(super) mod leader;
pub(super) mod peers_reads;
mod reads;
pub(super) mod router;
mod succession;
pub(super) mod turns;
pub(super) mod write_identity;
mod writes;

pub use group::GroupedWrite;
pub use turns::Turn;
pub use writes::{MAX_COMMAND_BYTES, MAX_STATEMENTS, check_size};
