//! Resource use does not grow with history. An idle node's log, directory and memory stay within
//! bounds set by its options and data (`docs/operations.md`).

use std::path::Path;
use std::time::Duration;

use crate::kernel;
use crate::plan::MAX_LOG_BYTES;
use crate::trace::{broken, note};
use crate::world::{name, world};

/// Must cover the two-minute timeout of a snapshot transfer whose sender is gone.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(130);
const MIB: u64 = 1 << 20;

/// The log goes in whole segments, a quarter of its bound each, which large entries may leave half empty.
const LOG: u64 = MAX_LOG_BYTES * 5 / 2;
/// The log; a database of 1 MiB at most, and as much of a snapshot that broke off; SQLite's log, which is emptied from 4 MiB on.
const DIRECTORY: u64 = LOG + (1 + 1 + 4) * MIB + MIB / 2;
/// Without what SQLite takes: the end of the log and the buffer of its writer...
const HEAP: u64 = 3 * MIB;
/// ...and for each machine the buffers of six connections.
const HEAP_PER_MACHINE: u64 = MIB;

pub fn check() {
    let most_heap = HEAP + HEAP_PER_MACHINE * world().plan.machines.max(3) as u64;
    for machine in world().all() {
        let is_within =
            |(log, directory, heap)| log <= LOG && directory <= DIRECTORY && heap <= most_heap;
        let holds = world().wait_until(CLEANUP_TIMEOUT, || sizes(machine).is_some_and(is_within));
        let (log, directory, heap) = sizes(machine).unwrap_or_default();
        let found = format!(
            "{} has a log of {log}, files of {directory} and a heap of {heap} bytes",
            name(machine)
        );
        if !holds {
            broken!("{found}; the bounds are {LOG}, {DIRECTORY} and {most_heap}")
        }
        // The heap is left out: it holds paths, whose lengths the seed does not choose.
        note!("{} has a log of {log} and files of {directory} bytes", name(machine));
    }
}

fn sizes(machine: usize) -> Option<(u64, u64, u64)> {
    let machine = world().machine(machine);
    let running = machine.running.as_ref()?;
    let heap = kernel::heap_bytes(running.process).saturating_sub(running.watch.recorded_bytes());
    Some((bytes_in(&running.dir.join("log")), bytes_in(&running.dir), heap as u64))
}

fn bytes_in(path: &Path) -> u64 {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| bytes_in(&entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |file| file.len()),
    }
}
