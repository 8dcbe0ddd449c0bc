//! [`Campaign`]: many seeds, each in a process of its own, on all cores.

use std::collections::BTreeMap;
use std::ops::Range;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::sync::{Mutex, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use quorumlite::simulation::InjectedBug;
use tempfile::TempDir;
use tracing::Level;

use crate::lock::Locked;
use crate::plan::Sickness;
use crate::trace::{FAILED, PASSED};
use crate::watchdog::Watchdog;

const WATCHDOG: Watchdog =
    Watchdog { max_cpu_time: Duration::from_secs(300), max_blocked: Duration::from_secs(60) };

const MALLOC: &str = "glibc.malloc.arena_max=1:glibc.malloc.hugetlb=1:glibc.malloc.top_pad=8388608:\
    glibc.malloc.mmap_threshold=33554432:glibc.malloc.trim_threshold=1073741824";

/// How to run seeds.
pub struct Campaign {
    pub bug: Option<InjectedBug>,
    /// Runs each seed twice, to check determinism.
    pub twice: bool,
}

impl Campaign {
    /// Prints the failing seeds and the coverage of the others. Returns true if all pass.
    pub fn report(&self, seeds: Range<u64>) -> bool {
        let began = Instant::now();
        let mut failed = 0;
        let mut sums = BTreeMap::<String, u64>::new();
        self.run(seeds.clone(), |seed, verdict| {
            match verdict {
                Ok(summary) => {
                    for (what, count) in summary.split(' ').filter_map(|word| word.split_once('='))
                    {
                        *sums.entry(what.to_owned()).or_default() += count.parse().unwrap_or(0);
                    }
                }
                Err(reason) => {
                    failed += 1;
                    let bug = self.bug.map(|m| format!(" BUG={m:?}")).unwrap_or_default();
                    println!("seed {seed} {FAILED} {reason}\n    make sim SEED={seed}{bug}");
                }
            }
            true
        });
        let Range { start, end } = seeds;
        println!(
            "{} seeds from {start} on, {failed} failed, in {:.0?}",
            end - start,
            began.elapsed()
        );
        let sums: Vec<_> = sums.iter().map(|(what, sum)| format!("{sum} {what}")).collect();
        println!("simulated: {}", sums.join(", "));
        failed == 0
    }

    /// Passes each verdict to `should_continue`. If that returns false, running seeds finish and no
    /// more start.
    pub fn run(
        &self,
        seeds: impl Iterator<Item = u64> + Send,
        mut should_continue: impl FnMut(u64, Result<String, String>) -> bool,
    ) {
        let seeds = Mutex::new(Some(seeds));
        let (verdict, verdicts) = mpsc::channel();
        thread::scope(|threads| {
            for core in 0..thread::available_parallelism().map_or(1, usize::from) {
                let verdict = verdict.clone();
                let next = || seeds.locked().as_mut().and_then(Iterator::next);
                threads.spawn(move || {
                    while let Some(seed) = next() {
                        _ = verdict.send((seed, self.run_seed(seed, core)));
                    }
                });
            }
            drop(verdict);
            for (seed, verdict) in verdicts {
                if !should_continue(seed, verdict) {
                    *seeds.locked() = None;
                }
            }
        });
    }

    fn run_seed(&self, seed: u64, core: usize) -> Result<String, String> {
        let first = verdict(seed, core, self.bug);
        match self.twice.then(|| verdict(seed, core, self.bug)) {
            Some(second) if second != first => {
                Err(format!("replay: {first:?}, and then {second:?}"))
            }
            _ => first,
        }
    }
}

/// Prints the trace of `seed`. Returns whether it passes.
pub fn replay(
    seed: u64,
    bug: Option<InjectedBug>,
    only: Option<Sickness>,
    log: Option<Level>,
) -> bool {
    let (mut command, _root) = process(seed, 0, bug);
    command.args(only.map(|sickness| format!("--only={sickness:?}")));
    command.arg("--trace").args(log.map(|level| format!("--log={level}")));
    command.status().expect("this program starts").success()
}

/// The command for one seed, and the folder that it works in.
fn process(seed: u64, core: usize, bug: Option<InjectedBug>) -> (Command, TempDir) {
    let mut folder = tempfile::Builder::new();
    folder.prefix("quorumlite-sim-");
    // Prefer a RAM disk for speed, unless it is too small (64 MB in a container).
    let in_memory =
        has_free_space("/dev/shm").then(|| folder.tempdir_in("/dev/shm").ok()).flatten();
    let root = in_memory.unwrap_or_else(|| folder.tempdir().expect("a temporary folder"));
    let mut command = Command::new("/proc/self/exe");
    command.arg0("quorumlite-sim").arg("seed").arg(seed.to_string());
    command.arg(root.path().canonicalize().expect("it is there")).arg(core.to_string());
    command.args(bug.map(|bug| format!("--bug={bug:?}")));
    // Page faults would dominate a short run, so use one huge-page heap that never shrinks.
    command.env("GLIBC_TUNABLES", MALLOC);
    (command, root)
}

fn has_free_space(folder: &str) -> bool {
    let folder = std::ffi::CString::new(folder).expect("a name");
    // SAFETY: the name is a C string, and the output pointer is valid.
    unsafe {
        let mut found: libc::statvfs = std::mem::zeroed();
        libc::statvfs(folder.as_ptr(), &raw mut found) == 0
            && found.f_bavail * found.f_frsize > 2 << 30
    }
}

/// Runs a seed. Returns its summary, or the reason for its failure.
pub fn verdict(seed: u64, core: usize, bug: Option<InjectedBug>) -> Result<String, String> {
    let (mut command, root) = process(seed, core, bug);
    let mut child = command.stdout(Stdio::piped()).spawn().expect("this program starts");
    let text = WATCHDOG.read_output(&mut child);
    let status = child.wait().expect("it has started");
    let text = text?.replace(&root.path().display().to_string(), "");
    match text.lines().last().and_then(|line| line.split_once(' ')) {
        Some((PASSED, summary)) if status.success() => Ok(summary.to_owned()),
        Some((FAILED, reason)) => Err(reason.to_owned()),
        _ => Err(format!("crash: {status}")),
    }
}
