//! [`OpenFiles`]: limits how many databases have a writer.
//!
//! An idle database stays open if it is in a place, because its writer locks other programs out.
//! Other idle databases have no open file.

use std::collections::VecDeque;
use std::sync::Arc;

use quorumlite_base::sync::Mutex;

use super::database::{Database, FileState};
use crate::places::Places;
use crate::writer::Writer;

/// Beyond this many open databases, or as many as may stay locked, those without a user are closed
/// at once.
const MAX_OPEN: usize = 128;
const DESCRIPTORS_PER_DATABASE: u64 = 5;
/// A higher limit on descriptors counts as this one, because each database also needs a memory
/// mapping.
const MAX_DESCRIPTORS: u64 = 1 << 17;

pub(super) struct OpenFiles {
    /// The databases that may have a writer, in the order in which they are closed if there are too
    /// many.
    databases: Mutex<VecDeque<Arc<Database>>>,
    /// How many databases may stay open only to lock other programs out.
    max_locked: usize,
}

impl OpenFiles {
    pub(super) fn new(places: &Places) -> OpenFiles {
        let max_locked = if places.is_empty() { 0 } else { max_locked() };
        OpenFiles { databases: Mutex::default(), max_locked }
    }

    pub(super) fn all(&self) -> VecDeque<Arc<Database>> {
        self.databases.lock().clone()
    }

    /// Whether those that are open may all stay so, to lock other programs out.
    pub(super) fn may_all_stay(&self) -> bool {
        self.databases.lock().len() <= self.max_locked
    }

    /// Whether one more may be opened for that purpose.
    pub(super) fn has_room(&self) -> bool {
        self.databases.lock().len() < self.max_locked
    }

    /// Makes `writer` that of `file`, and drops the writers of unused databases if too many are
    /// open.
    pub(super) fn add(&self, database: &Arc<Database>, file: &mut FileState, writer: Box<Writer>) {
        file.writer = Some(writer);
        file.is_evicted = false;
        let mut open = self.databases.lock();
        open.retain(|other| !Arc::ptr_eq(other, database));
        let mut excess = open.len().saturating_sub(MAX_OPEN.max(self.max_locked));
        open.retain(|other| {
            let is_evicted = excess > 0 && try_evict(other);
            if is_evicted {
                excess -= 1;
            }
            !is_evicted
        });
        open.push_back(database.clone());
    }

    pub(super) fn remove(&self, database: &Arc<Database>) {
        self.databases.lock().retain(|other| !Arc::ptr_eq(other, database));
    }

    /// Removes the databases that no longer have any descriptor.
    pub(super) fn remove_closed(&self) {
        self.databases.lock().retain(|database| match database.file.try_lock() {
            Some(file) => file.writer.is_some() || file.change.is_some(),
            None => true,
        });
    }

    pub(super) fn clear(&self) {
        self.databases.lock().clear();
    }
}

/// Drops the writer of `database` if nothing needs it, and returns whether it has none now. This
/// waits for no lock, because the caller holds that of another file.
fn try_evict(database: &Database) -> bool {
    if database.has_users() {
        return false;
    }
    let Some(mut file) = database.file.try_lock() else { return false };
    // Files that another program has removed stay open until they are inspected.
    if file.writer.as_ref().is_some_and(|writer| !writer.is_in_place()) {
        return false;
    }
    if let Some(writer) = file.writer.take() {
        let is_closed = writer.is_sealed() && writer.close().unwrap_or(false);
        file.is_evicted |= !is_closed;
    }
    true
}

/// The locked databases take at most half of the process's descriptors.
fn max_locked() -> usize {
    #[cfg(unix)]
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    // Windows does not let the application delete or rename a file that is open.
    #[cfg(not(unix))]
    let limit = Some(0);
    let descriptors = limit.map_or(MAX_DESCRIPTORS, |limit| MAX_DESCRIPTORS.min(limit));
    (descriptors / 2 / DESCRIPTORS_PER_DATABASE) as usize
}
