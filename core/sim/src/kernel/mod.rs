//! Threads, clocks and chance, below the C library.
//!
//! Threads are the system's, but only one of them runs at any moment: it has the turn, and hands it on where it would wait
//! (`scheduler.rs`). Whatever waits in Rust does so with a futex or a sleep, which this program takes over (`calls.rs`). So
//! locks, condition variables, channels and tokio's timers work as they are, in simulated time.
//!
//! Threads belong to a [`Process`], which has clocks of its own. To pause one is not to give its threads the turn; to kill
//! it is never to do so again, so that no destructor runs, as with `kill -9`.

mod calls;
mod clocks;
mod heap;
mod scheduler;

pub use heap::heap_bytes;
pub use scheduler::{
    Process, fingerprint, jump_wall_clock, kill, now, pause, resume, settle, spawn, start,
    this_process, with_random,
};
