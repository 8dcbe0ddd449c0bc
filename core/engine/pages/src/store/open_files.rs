//! [`OpenFiles`]: the databases that have a writer, or have lost theirs to the budget.
//!
//! An idle database stays open if it is in a place, because its writer locks other programs out.
//! Other idle databases have no open file.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorumlite_base::budget;
use quorumlite_base::sync::Mutex;

use super::database::{Database, FileState};
use crate::writer::Writer;

#[derive(Default)]
pub(super) struct OpenFiles {
    /// By name. Some may have been closed since.
    databases: Mutex<BTreeMap<String, Arc<Database>>>,
}

/// Whether idle databases may be open with `more` descriptors than now, only to lock other programs
/// out.
pub(super) fn may_lock(more: usize) -> bool {
    // Windows does not let the application delete or rename a file that is open.
    !cfg!(windows) && budget::has_room(more)
}

impl OpenFiles {
    pub(super) fn all(&self) -> Vec<Arc<Database>> {
        self.databases.lock().values().cloned().collect()
    }

    /// Makes `writer` that of `file`, until it is closed or the budget needs its descriptors.
    pub(super) fn add(&self, database: &Arc<Database>, file: &mut FileState, writer: Box<Writer>) {
        file.writer = Some(writer);
        file.is_evicted = false;
        self.databases.lock().insert(database.name.clone(), database.clone());
        let holder = Arc::downgrade(database);
        budget::register(holder);
    }

    pub(super) fn remove(&self, database: &Database) {
        self.databases.lock().remove(&database.name);
    }

    /// Removes the databases that no longer have any descriptor, and need not be closed either.
    pub(super) fn remove_closed(&self) {
        self.databases.lock().retain(|_, database| match database.file.try_lock() {
            Some(file) => file.writer.is_some() || file.is_evicted || file.change.is_some(),
            None => true,
        });
    }

    pub(super) fn clear(&self) {
        self.databases.lock().clear();
    }
}
