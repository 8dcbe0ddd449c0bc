//! The parts of the replicated state. Each is a function of the log, whatever the batching,
//! restarts and snapshots. Small ones are in memory, and large ones are read from the rows.

pub(crate) mod applied;
pub(crate) mod catalog;
pub(crate) mod dedup;
pub(crate) mod keys;
pub mod leases;
pub(crate) mod outboxes;
pub(crate) mod permissions;
pub mod sightings;
pub mod tokens;
