//! Read indexes for linearizable reads, and the staleness of local reads.

pub(super) mod barrier;
pub(super) mod freshness;
pub(super) mod index;
