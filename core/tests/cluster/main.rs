//! Clusters: members that come, go and lead, and writes and reads that are right meanwhile.

mod clocks;
mod divergence;
mod exactly_once;
mod linearizability;
mod locks;
mod members;
mod migrations;
mod observability;
mod queued_writes;
mod replication;
mod runaway;
#[path = "../support/mod.rs"]
mod support;
mod versions;
mod way_out;
