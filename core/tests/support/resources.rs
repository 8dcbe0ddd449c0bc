//! Limits and measures the descriptors and threads of this process.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Sets the soft limit on descriptors.
pub fn set_limit(descriptors: u64) {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let current = Some(descriptors.min(maximum.unwrap_or(u64::MAX)));
    setrlimit(Resource::Nofile, Rlimit { current, maximum }).expect("a limit");
}

/// The highest number of something that a thread has seen, which looks until this is dropped.
pub struct Peak(Arc<AtomicUsize>);

impl Peak {
    pub fn of_descriptors() -> Peak {
        Peak::of_entries("/proc/self/fd")
    }

    pub fn of_threads() -> Peak {
        Peak::of_entries("/proc/self/task")
    }

    fn of_entries(folder: &'static str) -> Peak {
        let peak = Arc::new(AtomicUsize::new(0));
        let shared = Arc::downgrade(&peak);
        std::thread::spawn(move || {
            while let Some(peak) = shared.upgrade() {
                // Without a free descriptor, the folder cannot be read.
                peak.fetch_max(
                    std::fs::read_dir(folder).map_or(usize::MAX, Iterator::count),
                    SeqCst,
                );
                std::thread::sleep(Duration::from_millis(5));
            }
        });
        Peak(peak)
    }

    pub fn get(&self) -> usize {
        self.0.load(SeqCst)
    }
}
