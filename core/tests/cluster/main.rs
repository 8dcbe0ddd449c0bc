//! Cluster tests: membership, leadership, and consistency while they change.

mod clocks;
mod damage;
mod databases;
mod defaults;
mod empty_commits;
mod exactly_once;
mod failure_timeout;
mod feeds;
mod linearizability;
mod locks;
mod members;
mod migrations;
mod observability;
mod outages;
mod outbox;
mod pending_commits;
mod queued_writes;
mod replication;
mod runaway;
mod shared_feeds;
#[path = "../support/mod.rs"]
mod support;
mod versions;
