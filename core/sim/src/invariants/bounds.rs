//! Resource use does not grow with history. An idle node's log, directory and memory stay within
//! bounds set by its options and data (`docs/reference/limits.md#storage`).

use std::path::Path;
use std::time::Duration;

use crate::identity::name;
use crate::kernel;
use crate::plan::MAX_LOG_BYTES;
use crate::trace::{broken, note};
use crate::world::world;

/// Must cover the time for which a node keeps an image whose receiver is gone.
pub const CLEANUP_TIMEOUT: Duration = Duration::from_secs(130);
const MIB: u64 = 1 << 20;

/// Purges remove whole segments (a quarter of the limit each), which may be half empty.
const LOG: u64 = MAX_LOG_BYTES * 5 / 2;
/// The log, databases of up to 2 MiB, an interrupted snapshot of the same size, and a WAL, which is
/// rewound after the commit that takes it to 8 MiB.
const DIRECTORY: u64 = LOG + (2 + 2 + 8 + 2) * MIB;
/// The WALs of the two further databases that the devices with tokens fill.
const TOKEN_DATABASES: u64 = 2 * 8 * MIB;
/// The log's cache and write buffer. Excludes SQLite's allocations.
const HEAP: u64 = 3 * MIB;
/// The buffers of six connections.
const HEAP_PER_MACHINE: u64 = MIB;

pub fn check() {
    let max_heap = HEAP + HEAP_PER_MACHINE * world().plan.machines.max(3) as u64;
    let max_directory =
        DIRECTORY + if world().plan.token_devices > 0 { TOKEN_DATABASES } else { 0 };
    for machine in world().every_machine() {
        let is_within =
            |(log, directory, heap)| log <= LOG && directory <= max_directory && heap <= max_heap;
        let holds = world().wait_until(CLEANUP_TIMEOUT, || sizes(machine).is_some_and(is_within));
        let (log, directory, heap) = sizes(machine).unwrap_or_default();
        let found = format!(
            "{} has a log of {log}, files of {directory} and a heap of {heap} bytes",
            name(machine)
        );
        if !holds {
            broken!("{found}; the bounds are {LOG}, {max_directory} and {max_heap}")
        }
        // Omit the heap size: it depends on path lengths, which the seed does not determine.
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
        Err(_) if path.ends_with("quorumlite.ballast") => 0,
        Err(_) => path.metadata().map_or(0, |file| file.len()),
    }
}
