//! [`Registry`]: two opens of one directory in one process share one node.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock, Weak};

use quorumlite_base::host::fork;
use quorumlite_base::sync::Mutex;

use crate::ClusterCore;

/// The entry of one directory. It is locked while a node opens or closes there.
pub type Slot = Arc<tokio::sync::Mutex<Weak<ClusterCore>>>;

/// All directories that this process has opened.
pub struct Registry {
    pid: u32,
    slots: Mutex<HashMap<PathBuf, Slot>>,
    // A forked child needs its own registry: no thread serves the inherited nodes and locks.
    child: OnceLock<Box<Registry>>,
}

static REGISTRY: OnceLock<Registry> = OnceLock::new();

impl Registry {
    fn new() -> Self {
        let slots = Mutex::new(HashMap::new());
        Registry { pid: std::process::id(), slots, child: OnceLock::new() }
    }

    /// The registry of the calling process.
    fn current() -> &'static Registry {
        let mut registry = fork::once(&REGISTRY, Registry::new);
        while registry.pid != std::process::id() {
            registry = registry.child.get_or_init(|| Box::new(Registry::new()));
        }
        registry
    }

    /// The slot of a directory, named by its canonical path.
    pub fn slot(path: PathBuf) -> Slot {
        let mut slots = Registry::current().slots.lock();
        // Remove unused slots.
        slots.retain(|_, slot| {
            Arc::strong_count(slot) > 1 || slot.try_lock().is_ok_and(|core| core.strong_count() > 0)
        });
        slots.entry(path).or_default().clone()
    }
}
