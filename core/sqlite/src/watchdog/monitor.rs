//! [`ApplyMonitor`]: lets other threads see what the apply thread is running, and for how long.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorumlite_base::env::threads::ProcessorTime;

use super::marker_file::{MarkerFile, SLOW_AT, write};

/// The minimum CPU time before a command is voided.
const MIN_CPU_TIME: Duration = Duration::from_secs(30);

/// The longest time that one budget step takes on a slow machine.
const MAX_STEP_TIME: Duration = Duration::from_nanos(480);

#[derive(Debug)]
pub struct ApplyMonitor {
    pub(crate) file: Option<MarkerFile>,
    /// The number of the running transaction, or 0 if there is none.
    pub(crate) busy: AtomicU64,
    /// The entry of the running command (0 if none), and the number of commands started.
    pub(crate) entry: AtomicU64,
    pub(crate) commands: AtomicU64,
    /// The step budget of a command.
    pub(crate) steps: AtomicU64,
    /// The apply thread's CPU clock.
    pub(crate) time: OnceLock<ProcessorTime>,
}

/// Measures the CPU time of the running command.
#[derive(Debug, Default)]
pub struct CommandTimer {
    command: u64,
    /// The apply thread's CPU time when the command was first seen.
    since: Duration,
}

impl ApplyMonitor {
    pub(crate) fn new(file: Option<MarkerFile>) -> ApplyMonitor {
        ApplyMonitor {
            file,
            busy: AtomicU64::new(0),
            entry: AtomicU64::new(0),
            commands: AtomicU64::new(0),
            steps: AtomicU64::new(0),
            time: OnceLock::new(),
        }
    }

    /// The entry whose command runs.
    pub fn applying(&self) -> Option<u64> {
        Some(self.entry.load(Ordering::Acquire)).filter(|entry| *entry > 0)
    }

    /// Whether a transaction is being applied, even between two commands.
    pub fn is_busy(&self) -> bool {
        self.busy.load(Ordering::Acquire) != 0
    }

    /// The entry whose command has used far more CPU time than its budget implies, or more than
    /// `bound`. The caller keeps `seen` between calls.
    pub fn runaway(&self, seen: &mut CommandTimer, bound: Option<Duration>) -> Option<u64> {
        let command = self.commands.load(Ordering::Acquire);
        let entry = self.entry.load(Ordering::Acquire);
        let used = self.time.get()?.used();
        if entry == 0 || command != seen.command {
            *seen = CommandTimer { command, since: used };
            return None;
        }
        let steps = self.steps.load(Ordering::Relaxed) as f64;
        let bound = bound.unwrap_or(MAX_STEP_TIME.mul_f64(steps).max(MIN_CPU_TIME));
        (used.saturating_sub(seen.since) > bound).then_some(entry)
    }

    /// The number of the running transaction, or 0 if there is none.
    pub fn transaction(&self) -> u64 {
        self.busy.load(Ordering::Acquire)
    }

    /// Flags the running transaction as slow in the marker. At worst this flags the next
    /// transaction, whose crash then scores fewer points.
    pub fn flag_slow(&self) {
        write(self.file.as_ref(), SLOW_AT, &[1]);
    }
}
