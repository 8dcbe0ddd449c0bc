//! Tells whether commits fit on the disk before they are applied.
//!
//! A commit that fails for lack of space makes its database unreadable, because the file is then behind
//! the applied log. A node that waits with the commit can still read what it has.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use quorumlite_base::host::disk::Space;

use super::{Database, Store};
use crate::proto::Change;
use crate::wal::FRAME_HEADER;

const LARGE_PAGES: usize = 64;

impl Store {
    /// Whether the WAL of each database has room for `changes`, which follow the applied ones and come
    /// with their log indexes. This is an estimate, and true if it is not known. Unless space `is_low`,
    /// only large commits are checked. It waits for a file only if the free space alone is not enough.
    pub fn has_space<'a>(
        &self,
        changes: impl Iterator<Item = (u64, &'a Change)> + Clone,
        is_low: bool,
    ) -> bool {
        let is_large = |it: &Change| it.chunks > 0 || it.page_numbers().nth(LARGE_PAGES).is_some();
        if !is_low && !changes.clone().any(|(_, change)| is_large(change)) {
            return true;
        }
        let mut by_database = BTreeMap::<_, Vec<_>>::new();
        for (index, change) in changes.filter(|(index, _)| *index > self.applied()) {
            by_database.entry(&change.database).or_default().push((index, change));
        }
        by_database.into_iter().all(|(name, changes)| {
            let database = self.database(name);
            let path = self.places.paths(name).database;
            let free =
                || path.ancestors().skip(1).find_map(Space::at).map_or(u64::MAX, |it| it.free);
            let fits = || self.growth_of_wal(&database, &changes) <= free();
            wal_bytes(&database, &changes, 0) <= free()
                || fits()
                || self.checkpoint(name, false).is_ok() && fits()
        })
    }

    /// The folder of a place whose disk has no room for more pages. This does not block.
    pub fn full_folder(&self) -> Option<PathBuf> {
        let is_full = |space: Space| space.free < space.reserve();
        self.places.folders().map(|it| it.0).find(|folder| Space::at(folder).is_some_and(is_full))
    }

    /// In bytes. It is 0 if the file would not get the changes now in any case.
    fn growth_of_wal(&self, database: &Arc<Database>, changes: &[(u64, &Change)]) -> u64 {
        let mut file = database.file.lock();
        let is_sound = database.history.lock().problem.is_none();
        if !is_sound || self.update(database, &mut file).is_err() {
            return 0;
        }
        let Some(writer) = &file.writer else { return wal_bytes(database, changes, 0) };
        // After a restart, the file can be ahead of the applied log.
        let present = writer.position().map_or(0, |at| at.index);
        wal_bytes(database, changes, present).saturating_sub(writer.spare_wal_bytes())
    }
}

/// The size of the frames of those commits among `changes` that come after the log index `present`.
fn wal_bytes(database: &Database, changes: &[(u64, &Change)], present: u64) -> u64 {
    let mut uploaded = database.history.lock().uploaded_pages();
    let mut pages = BTreeSet::new();
    let mut chunked = 0;
    let mut page_size = 0;
    for (index, change) in changes {
        uploaded = if change.chunks == 0 { 0 } else { uploaded };
        if change.is_chunk {
            uploaded += change.page_numbers().count() as u64;
        } else if *index > present {
            pages.extend(change.page_numbers());
            chunked += uploaded;
            page_size = change.result().page_size;
        }
    }
    (chunked + pages.len() as u64) * (FRAME_HEADER as u64 + u64::from(page_size))
}
