//! [`Spare`]: the file of the next segment, filled with zeros while the one before it is still in use. That takes as
//! long as hundreds of syncs, and every write would wait for it.
//!
//! It has the name of a draft and nothing in it, so a crash leaves nothing that recovery does not remove. Whatever goes
//! wrong with it is tried once more by the writer itself, and told then.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;

use quorumlite_base::env::threads;

use crate::storage::{SegmentFile, Storage};

/// See the module's documentation. Dropping it waits for the file and removes it.
pub(super) struct Spare {
    storage: Arc<dyn Storage>,
    name: String,
    len: u64,
    /// None where there was no thread to be had.
    making: Option<JoinHandle<io::Result<Arc<dyn SegmentFile>>>>,
}

impl Spare {
    /// Begins to make the draft of segment `sequence`, of `len` bytes.
    pub(super) fn begin(storage: Arc<dyn Storage>, sequence: u64, len: u64) -> Spare {
        let name = draft_name(sequence);
        let (folder, draft) = (storage.clone(), name.clone());
        let make = move || {
            let made = folder.create(&draft, len).and_then(|file| file.sync().map(|()| file));
            // On a full disk it has taken the last of the room.
            made.inspect_err(|_| drop(folder.remove(&draft)))
        };
        Spare { storage, name, len, making: threads::spawn("quorumlite-log", make).ok() }
    }

    /// Waits for the file. None where it was not made, has not `len` bytes, or has lost its name meanwhile.
    pub(super) fn take(mut self, len: u64) -> Option<Arc<dyn SegmentFile>> {
        let file = self.making.take()?.join().ok()?.ok()?;
        (self.len == len && self.storage.check(&self.name, &*file).is_ok()).then_some(file)
    }
}

impl Drop for Spare {
    fn drop(&mut self) {
        if let Some(making) = self.making.take() {
            drop(making.join());
            _ = self.storage.remove(&self.name);
        }
    }
}

/// The name under which segment `sequence` is prepared.
pub(super) fn draft_name(sequence: u64) -> String {
    format!("{sequence:020}.new")
}
