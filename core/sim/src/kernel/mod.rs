//! Deterministic threads, clocks and randomness, implemented by intercepting the C library.
//!
//! Threads are real, but only one runs at a time, and it yields whenever it would block
//! (`scheduler.rs`). All blocking in Rust uses a futex or a sleep, which are intercepted
//! (`calls.rs`). Locks, condition variables, channels and tokio's timers therefore run unmodified
//! in simulated time.
//!
//! Each thread belongs to a [`Process`] with its own clocks. A paused process is not scheduled. A
//! killed one is never scheduled again, so no destructor runs, as with `kill -9`.

mod calls;
mod clocks;
mod heap;
mod native;
mod scheduler;

pub use heap::heap_bytes;
pub use scheduler::{
    Process, count_as_sleep, fingerprint, is_paused, jump_wall_clock, kill, now, pause, resume,
    settle, sleep_until, spawn, start, this_process, with_random,
};
