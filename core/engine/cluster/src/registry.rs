//! [`Registry`]: two opens of one directory in one process share one node.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use quorumlite_base::host::per_process::PerProcess;
use quorumlite_base::sync::Mutex;

use crate::ClusterCore;

/// The entry of one directory. It is locked while a node opens or closes there.
pub type Slot = Arc<tokio::sync::Mutex<Weak<ClusterCore>>>;

/// All directories that this process has opened.
pub struct Registry;

static SLOTS: PerProcess<Mutex<HashMap<PathBuf, Slot>>> = PerProcess::new();

impl Registry {
    /// The slot of a directory, named by its canonical path.
    pub fn slot(path: PathBuf) -> Slot {
        let mut slots = SLOTS.get().lock();
        // Remove unused slots.
        slots.retain(|_, slot| {
            Arc::strong_count(slot) > 1 || slot.try_lock().is_ok_and(|core| core.strong_count() > 0)
        });
        slots.entry(path).or_default().clone()
    }
}
