//! All sources of nondeterminism: clocks, randomness, tasks, threads and sockets. `clippy.toml`
//! forbids their direct use elsewhere, so this module lists what the simulator must control to
//! replay a seed.
//!
//! In production each function is an inlined call to tokio or the OS. The simulator (`core/sim`)
//! replaces the network through [`simulation`]. It intercepts clocks, randomness and threads at the
//! C library, because tokio, openraft, SQLite and `HashMap` use them too.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod acceptor;
pub mod blocking;
pub mod caller;
mod eager;
#[cfg(target_os = "linux")]
pub mod guest_socket;
mod injected_bug;
#[cfg_attr(windows, path = "windows/local_socket.rs")]
pub mod local_socket;
#[cfg_attr(windows, path = "windows/local_stream.rs")]
mod local_stream;
mod park;
mod peer_user;
pub mod random;
pub mod runtime;
pub mod simulation;
pub mod socket;
mod task_group;
mod tasks;
pub mod threads;
#[cfg_attr(not(target_os = "linux"), path = "no_unlinked_socket.rs")]
mod unlinked_socket;
pub mod variables;

pub use blocking::blocking;
pub use eager::{Eager, run_woken};
pub use injected_bug::InjectedBug;
pub use park::{ParkError, park_until};
pub use task_group::TaskGroup;
pub use tasks::{Spawner, spawn, spawn_tracked};

pub use crate::clock::{
    Elapsed, FOREVER, block_for, coalesced_delay, interval, now, since, sleep, sleep_until,
    suspended_time, time_since_boot, timeout, timeout_at, wall_clock,
};
