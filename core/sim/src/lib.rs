//! A whole Quorumlite cluster in one process, from one seed. `docs/testing.md` says how to use it.
//!
//! The nodes are the real ones, with their threads, their runtime, their log and SQLite. What is simulated lies below them:
//!
//! - `kernel` lets one thread run at a time, chosen by the seed, and has the clocks and the random numbers. Time passes
//!   only where all threads wait, so a minute takes a fraction of a second.
//! - `network` stands in for TCP.
//! - `quorumlite_sim_disk` records what is written and synced, and lays down what a power cut leaves.
//!
//! A `plan` is drawn from the seed. On each `machine` an `application` opens a node and runs `workloads`, while the
//! `nemesis` breaks things; `invariants` look on. `run` is one seed from its beginning to its end, in a process of its own;
//! `campaign` is many.

#![cfg(all(target_os = "linux", target_env = "gnu"))]

mod application;
mod campaign;
mod chance;
mod command;
mod invariants;
mod kernel;
mod machine;
mod nemesis;
mod network;
mod plan;
mod run;
mod trace;
mod workloads;
mod world;

pub use command::main;
