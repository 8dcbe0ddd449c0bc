//! [`ApplyMonitor`]: lets other threads see what the apply thread is running, and for how long.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorumlite_base::env::threads::ProcessorTime;

use super::marker_file::{MarkFile, SLOW_AT, write};

/// The minimum CPU time before a command is voided.
const LEAST: Duration = Duration::from_secs(30);

/// The longest time that one budget step takes on a slow machine.
const STEP: Duration = Duration::from_nanos(480);

#[derive(Debug)]
pub struct ApplyMonitor {
    pub(crate) file: Option<MarkFile>,
    /// The number of the transaction that is applied, 0 if none is.
    pub(crate) busy: AtomicU64,
    /// The entry whose command runs, 0 if none does, and how many have begun to.
    pub(crate) entry: AtomicU64,
    pub(crate) commands: AtomicU64,
    /// What a command may use, in steps.
    pub(crate) steps: AtomicU64,
    /// The apply thread's CPU clock.
    pub(crate) time: OnceLock<ProcessorTime>,
    pub(crate) after_reboot: bool,
}

/// Measures the CPU time of the running command.
#[derive(Debug, Default)]
pub struct CommandTimer {
    command: u64,
    /// What the apply thread had used when it was first seen.
    since: Duration,
}

impl ApplyMonitor {
    pub(crate) fn new(file: Option<MarkFile>, after_reboot: bool) -> ApplyMonitor {
        ApplyMonitor {
            file,
            busy: AtomicU64::new(0),
            entry: AtomicU64::new(0),
            commands: AtomicU64::new(0),
            steps: AtomicU64::new(0),
            time: OnceLock::new(),
            after_reboot,
        }
    }

    /// The entry whose command runs.
    pub fn applying(&self) -> Option<u64> {
        Some(self.entry.load(Ordering::Acquire)).filter(|entry| *entry > 0)
    }

    /// Whether a transaction is being applied, also between two of its commands.
    pub fn is_busy(&self) -> bool {
        self.busy.load(Ordering::Acquire) != 0
    }

    /// Whether the machine was started again since the node was open the last time.
    pub fn is_after_reboot(&self) -> bool {
        self.after_reboot
    }

    /// The entry whose command has used far more of a processor than its budget stands for, or more than
    /// `bound`. `seen` is the caller's, from call to call.
    pub fn runaway(&self, seen: &mut CommandTimer, bound: Option<Duration>) -> Option<u64> {
        let command = self.commands.load(Ordering::Acquire);
        let entry = self.entry.load(Ordering::Acquire);
        let used = self.time.get()?.used();
        if entry == 0 || command != seen.command {
            *seen = CommandTimer { command, since: used };
            return None;
        }
        let steps = u32::try_from(self.steps.load(Ordering::Relaxed)).unwrap_or(u32::MAX);
        let bound = bound.unwrap_or(STEP.saturating_mul(steps).max(LEAST));
        (used.saturating_sub(seen.since) > bound).then_some(entry)
    }

    /// Call this twice a second: notes where one transaction takes long. `seen` is what the call
    /// before returned.
    pub fn watch(&self, seen: u64) -> u64 {
        let busy = self.busy.load(Ordering::Acquire);
        if busy != 0 && busy == seen {
            // At worst this falls on the next transaction, which then counts for less.
            write(self.file.as_ref(), SLOW_AT, &[1]);
        }
        busy
    }
}
