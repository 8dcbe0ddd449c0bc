//! Read indexes for linearizable reads, read leases, and the staleness of local reads.

pub(super) mod barrier;
pub(super) mod freshness;
mod holder_delays;
pub(super) mod index;
pub(super) mod leases;
