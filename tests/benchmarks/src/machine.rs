//! Describes the benchmark machine and its disk.

use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use load::Result;
use serde_json::{Value, json};

/// The microseconds that `slow_disk.c` adds to each sync; 0 on the disk as it is.
pub fn sync_delay_us() -> u64 {
    std::env::var("SYNC_DELAY_US").ok().and_then(|us| us.parse().ok()).unwrap_or(0)
}

/// Describes the machine, with the disk that `dir` is on.
///
/// # Errors
/// `dir` is not writable, or the requested sync delay has no effect.
pub fn describe(dir: &Path) -> Result<Value> {
    let sync_us = sync_us(dir)?;
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    // A busy disk may be that slow for a moment by itself.
    let slowed = read("/proc/self/maps").contains("slow_disk") && sync_us >= sync_delay_us();
    if sync_delay_us() > 0 && !slowed {
        return Err("SYNC_DELAY_US is set, but slow_disk.so does not slow the syncs".into());
    }
    let cpu = read("/proc/cpuinfo");
    let cpu = cpu.lines().find_map(|l| l.strip_prefix("model name")?.split_once(": "));
    Ok(json!({
        "cores": std::thread::available_parallelism().map_or(0, std::num::NonZero::get),
        "cpu": cpu.map_or("unknown", |(_, name)| name),
        "kernel": read("/proc/sys/kernel/osrelease").trim(),
        "load_at_start": read("/proc/loadavg").split(' ').next().and_then(|l| l.parse::<f64>().ok()),
        "unix_time": SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_secs()),
        "sync_us": sync_us,
        "sync_delay_us": sync_delay_us(),
    }))
}

/// The median time of writing a page and syncing it.
fn sync_us(dir: &Path) -> Result<u64> {
    let file = tempfile::tempfile_in(dir)?;
    let mut times = Vec::new();
    for turn in 0..101 {
        let started = Instant::now();
        file.write_all_at(&[turn; 4096], 0)?;
        file.sync_data()?;
        times.push(started.elapsed().as_micros() as u64);
    }
    times.sort_unstable();
    Ok(times[times.len() / 2])
}
