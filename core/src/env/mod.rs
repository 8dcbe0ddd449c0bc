//! All that is not a function of a node's input: clocks, chance, tasks and threads, sockets. No other folder names them
//! (`clippy.toml`), so this is the list of what a simulation has to govern for a seed to replay a run.
//!
//! In production each function here is the call of tokio or of the system that it names, inlined. The simulation
//! (`core/sim`) stands in for the network here, through [`simulation`]. Clocks, chance and threads it takes over one level
//! below, at the C library, since tokio, openraft, SQLite and every `HashMap` ask for them there as well.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

pub(crate) mod blocking;
mod clock;
#[cfg_attr(windows, path = "windows/local_socket.rs")]
pub(crate) mod local_socket;
mod mistake;
mod park;
pub(crate) mod random;
pub(crate) mod runtime;
pub mod simulation;
pub(crate) mod socket;
mod task_group;
mod tasks;
pub(crate) mod threads;

pub(crate) use clock::{
    Elapsed, asleep, block_for, in_step, interval, let_others_run, now, since, sleep, sleep_until,
    timeout, timeout_at, wall_clock,
};
pub(crate) use mistake::Mistake;
pub(crate) use park::{Unparked, park_until};
pub(crate) use task_group::TaskGroup;
pub(crate) use tasks::{Spawner, spawn, spawn_in, spawn_tracked};
