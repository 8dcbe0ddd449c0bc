//! Availability and latency during leader failures, suspended members and connection floods.
//!
//! The ignored tests measure time, so `make rust-test-slow` runs each of them alone. With
//! `cargo test`, pass `--ignored --test-threads=1`.

mod failover;
#[cfg(unix)]
mod hostile_network;
mod large_packets;
#[cfg(unix)]
mod read_leases;
#[cfg(target_os = "linux")]
mod slow_members;
#[path = "../support/mod.rs"]
mod support;
mod suspended_learner;
#[cfg(unix)]
mod transactions;
mod unauthenticated;
#[cfg(unix)]
mod write_lock;
