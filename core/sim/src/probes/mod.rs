//! Invariants that the simulator checks by making its own calls to the nodes, one per file.

pub mod equal_state;
pub mod live_query;
pub mod liveness;
pub mod pages;
pub mod sound_majority;
pub mod write_lock;
pub mod writers;
