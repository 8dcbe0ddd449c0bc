//! Crash-point testing: power cuts, I/O errors and full disks at every point where they could
//! matter.
//!
//! A workload runs on real nodes while `core/sim/disk` records their disk operations. Before and
//! after each sync, the test reconstructs what a power cut could leave: no unsynced data, a torn
//! last write, or a random subset. A node must then open or report `Corruption`. No acknowledged
//! row may be missing, none may be duplicated or partial, and each must match the original run,
//! including its random value and timestamp.
//!
//! `QUORUMLITE_FAULT_SEED` repeats a run; `QUORUMLITE_FAULT_ROUNDS` asks for more random losses.

#![cfg(target_os = "linux")]

mod backups;
mod cluster_power_cut;
mod devices;
mod evicted_files;
mod failing_disk;
mod failing_member;
mod killed_flush;
mod ledger;
mod power_cut;
mod short_log;
#[path = "../support/mod.rs"]
mod support;
mod torn_transaction;

use std::path::Path;

use quorumlite_sim_disk::{calls, model};

/// The number in an environment variable.
fn number(variable: &str) -> Option<u64> {
    let value = std::env::var(variable).ok()?;
    Some(value.parse().unwrap_or_else(|_| panic!("{variable}={value:?} is no number")))
}

/// The seed of this run, printed so that it can be repeated.
fn seed() -> u64 {
    let seed = number("QUORUMLITE_FAULT_SEED").unwrap_or_else(|| {
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        now.expect("a clock after 1970").as_nanos() as u64
    });
    println!("QUORUMLITE_FAULT_SEED={seed}");
    seed
}

/// A directory in memory where there is one: only the recording knows what is synced.
fn temporary() -> tempfile::TempDir {
    let memory = Path::new("/dev/shm");
    let dir = if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() };
    dir.expect("a directory")
}
