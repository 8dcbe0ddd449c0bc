//! Deterministic simulation of a Quorumlite cluster in one process. See `docs/testing.md`.
//!
//! Nodes run their real code, including threads, runtime, log and SQLite. Their environment is
//! simulated:
//!
//! - `kernel` lets one thread run at a time, chosen by the seed, and has the clocks and the random
//!   numbers. Time passes only where all threads wait, so a minute takes a fraction of a second.
//! - `network` stands in for TCP.
//! - `quorumlite_sim_disk` records writes and syncs, and reconstructs the disk after a power cut.
//!
//! The seed determines a `plan`. On each `machine` an `application` opens a node and runs
//! `workloads`, while the `nemesis` injects faults and `invariants` are checked. `run` executes one
//! seed in its own process; `campaign` executes many, and `bug_search` does so with injected bugs.
//!
//! The `world` is the simulated environment of one run, and its `trace` records what has happened.
//! The `supervisor` starts and stops the process on each machine, and is unrelated to that of
//! `quorumlite run`. `hooks` connects the nodes to the network, the trace and the invariants, and
//! `probes` are invariants that make their own calls to the nodes.
//!
//! Layers, lowest first: `kernel`; `trace`, `network` and `plan`; `machine`; `world`; `invariants`;
//! `hooks` and `workloads`; `probes`; `application`; `supervisor`; `nemesis`; `run`.

#![cfg(all(target_os = "linux", target_env = "gnu"))]

mod application;
mod bug_search;
mod campaign;
mod command;
mod hooks;
mod identity;
mod invariants;
mod kernel;
mod lock;
mod machine;
mod nemesis;
mod network;
mod plan;
mod probes;
mod rng;
mod run;
mod supervisor;
mod trace;
mod watchdog;
mod workloads;
mod world;

pub use command::main;
