//! Cluster tests: membership, leadership, and consistency while they change.

mod clocks;
mod divergence;
mod engines;
mod exactly_once;
mod feeds;
mod halted_commands;
mod linearizability;
mod locks;
mod members;
mod migrations;
mod observability;
mod outbox;
mod queued_writes;
mod replication;
mod runaway;
#[path = "../support/mod.rs"]
mod support;
mod versions;
