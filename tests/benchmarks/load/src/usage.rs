//! [`Usage`]: process resource use, which is more stable than throughput on a busy machine.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

use serde_json::{Value, json};

/// Metrics keyed by their names in the results. Unavailable ones are omitted.
#[derive(Debug, Default, Clone, PartialEq)]
pub struct Usage(BTreeMap<String, f64>);

impl Usage {
    /// Parses the output of [`Usage::each`].
    pub fn from_json(json: &Value) -> Usage {
        let amounts = json.as_object().into_iter().flatten();
        Usage(amounts.filter_map(|(name, n)| Some((name.clone(), n.as_f64()?))).collect())
    }

    /// The average per operation.
    pub fn each(&self, operations: f64) -> Value {
        self.0.iter().map(|(name, n)| (name.clone(), json!(n / operations))).collect()
    }

    fn add(&mut self, name: &str, amount: f64) {
        *self.0.entry(name.to_owned()).or_default() += amount;
    }

    fn add_time(&mut self, user_us: f64, system_us: f64) {
        self.add("cpu_us", user_us + system_us);
        self.add("system_us", system_us);
    }

    /// This process's total usage, including threads that have exited.
    pub fn of_this_process() -> Usage {
        // SAFETY: `rusage` consists of numbers, and the call only writes to it.
        let own = unsafe {
            let mut own: libc::rusage = std::mem::zeroed();
            libc::getrusage(libc::RUSAGE_SELF, &mut own);
            own
        };
        let micros = |time: libc::timeval| time.tv_sec as f64 * 1e6 + time.tv_usec as f64;
        let mut usage = Usage::default();
        usage.add_time(micros(own.ru_utime), micros(own.ru_stime));
        usage.add("wakeups", own.ru_nvcsw as f64);
        usage.add("preemptions", own.ru_nivcsw as f64);
        usage.add("allocations", COUNTERS.iter().map(|c| c.0.load(Relaxed)).sum::<u64>() as f64);
        usage
    }

    /// The increase since `earlier`.
    pub fn since(mut self, earlier: &Usage) -> Usage {
        for (name, n) in earlier.0.iter() {
            self.add(name, -n);
        }
        self
    }
}

/// Measures resource use over an interval.
pub struct Meter {
    /// None for this process.
    others: Vec<u32>,
    start: Usage,
    threads: BTreeMap<String, [f64; 2]>,
}

impl Meter {
    /// Starts measuring the given processes externally, or this process if there are none.
    pub fn start(others: &[u32]) -> Meter {
        let start = if others.is_empty() { Usage::of_this_process() } else { time_of(others) };
        Meter { others: others.to_vec(), start, threads: switches_of(others) }
    }

    /// The usage since the start. Linux reports other processes' context switches per thread, so
    /// those of exited threads are missing.
    pub fn read(&self) -> Usage {
        if self.others.is_empty() {
            return Usage::of_this_process().since(&self.start);
        }
        let mut usage = time_of(&self.others).since(&self.start);
        for (thread, now) in switches_of(&self.others) {
            let before = self.threads.get(&thread).copied().unwrap_or_default();
            usage.add("wakeups", now[0] - before[0]);
            usage.add("preemptions", now[1] - before[1]);
        }
        usage
    }
}

/// proc_pid_stat(5): the fields 14 and 15, in ticks; the second field is a name in parentheses.
fn time_of(processes: &[u32]) -> Usage {
    // SAFETY: it only returns a number.
    let tick_us = 1e6 / unsafe { libc::sysconf(libc::_SC_CLK_TCK) } as f64;
    let mut usage = Usage::default();
    for id in processes {
        let stat = std::fs::read_to_string(format!("/proc/{id}/stat")).unwrap_or_default();
        let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
        let mut ticks = fields.skip(11).map(|field| field.parse::<f64>().ok());
        if let (Some(user), Some(system)) = (ticks.next().flatten(), ticks.next().flatten()) {
            usage.add_time(user * tick_us, system * tick_us);
        }
    }
    usage
}

fn switches_of(processes: &[u32]) -> BTreeMap<String, [f64; 2]> {
    let folders = processes.iter().flat_map(|id| std::fs::read_dir(format!("/proc/{id}/task")));
    let of = |thread: std::fs::DirEntry| {
        let status = std::fs::read_to_string(thread.path().join("status")).ok()?;
        let voluntary = status_field(&status, "voluntary_ctxt_switches")?;
        let forced = status_field(&status, "nonvoluntary_ctxt_switches")?;
        Some((thread.file_name().into_string().ok()?, [voluntary, forced]))
    };
    folders.flatten().flatten().filter_map(of).collect()
}

/// A number in the text of `/proc/…/status`.
pub fn status_field(status: &str, name: &str) -> Option<f64> {
    let rest = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    rest.split_whitespace().next()?.parse().ok()
}

/// Padded to two cache lines, since processors prefetch the adjacent one.
#[repr(align(128))]
struct Counter(AtomicU64);

static COUNTERS: [Counter; 256] = [const { Counter(AtomicU64::new(0)) }; 256];
static THREADS: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static COUNTER: Cell<Option<&'static Counter>> = const { Cell::new(None) };
}

/// Counts calls to the system allocator. Excludes C code such as SQLite.
struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn count() {
    let counter = COUNTER.get().unwrap_or_else(|| {
        let counter = &COUNTERS[THREADS.fetch_add(1, Relaxed) % COUNTERS.len()];
        COUNTER.set(Some(counter));
        counter
    });
    // An atomic add would skew the results. Counters are shared only above 256 threads.
    counter.0.store(counter.0.load(Relaxed) + 1, Relaxed);
}

// SAFETY: every call is forwarded unchanged, and counting does not allocate.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count();
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count();
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, at: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count();
        unsafe { System.realloc(at, layout, size) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        unsafe { System.dealloc(at, layout) }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn internal_and_external_measurements_agree() {
        let inside = Meter::start(&[]);
        let outside = Meter::start(&[std::process::id()]);
        for _ in 0..100 {
            std::thread::sleep(std::time::Duration::from_micros(200));
        }
        let mut boxes = 0.0;
        while inside.read().0["cpu_us"] < 200_000.0 {
            for n in 0..10_000 {
                drop(std::hint::black_box(Box::new(n)));
            }
            boxes += 10_000.0;
        }
        let outside = outside.read().0;
        let inside = inside.read().0;
        assert!((boxes..boxes * 1.05).contains(&inside["allocations"]), "{boxes}: {inside:?}");
        assert!(inside["wakeups"] >= 90.0 && outside["wakeups"] >= 90.0, "{inside:?} {outside:?}");
        assert!((inside["cpu_us"] - outside["cpu_us"]).abs() < 40_000.0, "{inside:?} {outside:?}");
        assert!(!outside.contains_key("allocations"));
    }
}
