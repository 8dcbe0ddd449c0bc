//! All that is not a function of a node's input: clocks, chance, tasks and threads, sockets. No other folder names them
//! (`clippy.toml`), so this is the list of what a simulation has to govern for a seed to replay a run.
//!
//! In production each function here is the call of tokio or of the system that it names, inlined. The simulation
//! (`core/sim`) stands in for the network here, through [`simulation`]. Clocks, chance and threads it takes over one level
//! below, at the C library, since tokio, openraft, SQLite and every `HashMap` ask for them there as well.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod blocking;
#[cfg_attr(windows, path = "windows/local_socket.rs")]
pub mod local_socket;
mod mistake;
mod park;
pub mod random;
pub mod runtime;
pub mod simulation;
pub mod socket;
mod task_group;
mod tasks;
pub mod threads;

pub use mistake::Mistake;
pub use park::{Unparked, park_until};
pub use task_group::TaskGroup;
pub use tasks::{Spawner, spawn, spawn_in, spawn_tracked};

pub use crate::clock::{
    Elapsed, FOR_EVER, asleep, block_for, in_step, interval, now, since, sleep, sleep_until,
    timeout, timeout_at, wall_clock,
};
