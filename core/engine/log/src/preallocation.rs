//! [`Preallocation`]: zero-fills the next segment's file in the background. That takes as long as
//! hundreds of syncs and would otherwise stall every write.
//!
//! The file has a temporary name and no data, so recovery removes it after a crash. If
//! preallocation fails, the writer creates the file itself and reports any error then.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;

use quorumlite_base::env::threads;

use crate::storage::{SegmentFile, Storage};

/// A file being created in the background. Dropping this waits for the file and removes it.
pub(super) struct Preallocation {
    storage: Arc<dyn Storage>,
    name: String,
    len: u64,
    /// `None` if the thread could not be started.
    worker: Option<JoinHandle<io::Result<Arc<dyn SegmentFile>>>>,
}

impl Preallocation {
    /// Starts creating the temporary file of `len` bytes for segment `sequence`.
    pub(super) fn begin(storage: Arc<dyn Storage>, sequence: u64, len: u64) -> Preallocation {
        let name = temp_name(sequence);
        let folder = storage.clone();
        let temp = name.clone();
        let make = move || {
            let made = folder.create(&temp, len).and_then(|file| file.sync().map(|()| file));
            // On a full disk, the partial file holds the last free space.
            made.inspect_err(|_| drop(folder.remove(&temp)))
        };
        Preallocation { storage, name, len, worker: threads::spawn("quorumlite-log", make).ok() }
    }

    /// Waits for the file. `None` if creation failed, its size is not `len`, or it was unlinked.
    pub(super) fn take(mut self, len: u64) -> Option<Arc<dyn SegmentFile>> {
        let file = self.worker.take()?.join().ok()?.ok()?;
        (self.len == len && self.storage.check(&self.name, &*file).is_ok()).then_some(file)
    }
}

impl Drop for Preallocation {
    fn drop(&mut self) {
        if let Some(worker) = self.worker.take() {
            drop(worker.join());
            _ = self.storage.remove(&self.name);
        }
    }
}

/// The name under which segment `sequence` is prepared.
pub(super) fn temp_name(sequence: u64) -> String {
    format!("{sequence:020}.new")
}
