//! [`Leftovers`]: decides whether the processes that a job has left are only idle helpers.
//!
//! A helper such as gpg-agent never ends, so `run` cannot wait for it. Work in the background must
//! not be cut short, though. So a process counts as working if it has used a database, takes
//! processor time or waits for a disk.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::command_exit::CommandExit;
use super::processes::Processes;

/// For how long all of them must be idle.
const IDLE_TIME: Duration = Duration::from_secs(5);
/// The processor time that the timers of idle helpers may take meanwhile, in clock ticks of 10 ms.
const IDLE_TICKS: u64 = 1;

pub struct Leftovers {
    /// The node's data directory, as `/proc` spells it.
    dir: PathBuf,
    /// When they last worked, and their processor time then.
    worked: Option<(Instant, u64)>,
}

impl Leftovers {
    pub fn new(dir: &Path) -> Leftovers {
        Leftovers { dir: dir.canonicalize().unwrap_or_else(|_| dir.to_owned()), worked: None }
    }

    /// Their names, once all have been idle for long enough. Call it often after the job's `exit`.
    pub fn idle(&mut self, exit: &CommandExit) -> Option<String> {
        let processes = Processes::list(exit).activities(&self.dir);
        let ticks: u64 = processes.iter().map(|process| process.ticks).sum();
        let (since, before) = *self.worked.get_or_insert((Instant::now(), ticks));
        if ticks.abs_diff(before) > IDLE_TICKS
            || processes.iter().any(|process| process.uses_node || process.waits_for_disk)
        {
            self.worked = Some((Instant::now(), ticks));
            return None;
        }
        let names: BTreeSet<_> = processes.into_iter().map(|process| process.name).collect();
        (since.elapsed() >= IDLE_TIME && !names.is_empty())
            .then(|| Vec::from_iter(names).join(", "))
    }
}
