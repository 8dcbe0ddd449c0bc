//! Tells whether commits fit on the disk before they are applied.
//!
//! A commit that fails for lack of space makes its database unreadable, because the file is then
//! behind the applied log. A node that waits with the commit can still read what it has.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use quorumlite_base::host::ballast;
use quorumlite_base::host::disk::Space;

use super::Wals;
use crate::proto::Change;
use crate::store::database::Database;
use crate::wal::FRAME_HEADER;

/// A commit that changes more pages than this is checked even if space is not low.
const LARGE_PAGES: usize = 64;

impl Wals {
    /// Whether the WAL of each database has room for `changes`, which follow the applied ones and
    /// come with their log indexes. This is an estimate, and true if it is not known. Unless space
    /// `is_low`, only large commits are checked. It waits for a file only if the free space alone
    /// is not enough.
    pub fn have_space<'a>(
        &self,
        changes: impl Iterator<Item = (u64, &'a Change)> + Clone,
        is_low: bool,
    ) -> bool {
        if !is_low && !changes.clone().any(|(_, change)| is_large(change)) {
            return true;
        }
        let mut by_database = BTreeMap::<_, Vec<_>>::new();
        for (index, change) in changes {
            if index > self.catalog.applied() {
                by_database.entry(&change.database).or_default().push((index, change));
            }
        }
        by_database.into_iter().all(|(name, changes)| self.has_space(name, &changes))
    }

    /// The size of the frames that `changes` add to the WAL of `name`, or 0 if they are few. The
    /// changes follow the applied ones. This does not block.
    pub fn large_frame_bytes(&self, name: &str, changes: &[Change]) -> u64 {
        if !changes.iter().any(is_large) {
            return 0;
        }
        let changes: Vec<_> = changes.iter().map(|change| (u64::MAX, change)).collect();
        frame_bytes(&self.catalog.database(name), &changes, 0, false)
    }

    fn has_space(&self, name: &str, changes: &[(u64, &Change)]) -> bool {
        let database = self.catalog.database(name);
        let path = self.places.paths(name).database;
        if frame_bytes(&database, changes, 0, false) <= free_bytes(&path) {
            return true;
        }
        ballast::release_if_full(self.places.dir());
        let fits = || self.growth(&database, changes) <= free_bytes(&path);
        // After a checkpoint, the frames can overwrite the old ones.
        fits() || (self.checkpoint(name, false).is_ok() && fits())
    }

    /// By how many bytes the WAL file would grow. It is 0 if the file would not get the changes now
    /// in any case.
    fn growth(&self, database: &Arc<Database>, changes: &[(u64, &Change)]) -> u64 {
        let mut file = database.file.lock();
        if database.has_problem() || self.replicas.update(database, &mut file).is_err() {
            return 0;
        }
        let Some(writer) = &file.writer else {
            let is_staged =
                file.staged.is_some() && !self.places.paths(&database.name).database.exists();
            return frame_bytes(database, changes, 0, is_staged);
        };
        // After a restart, the file can be ahead of the applied log.
        let present = writer.position().map_or(0, |position| position.index);
        frame_bytes(database, changes, present, false).saturating_sub(writer.spare_wal_bytes())
    }
}

fn is_large(change: &Change) -> bool {
    change.chunks > 0 || change.page_numbers().nth(LARGE_PAGES).is_some()
}

/// The free space for the file at `path`, whose folder need not exist yet.
fn free_bytes(path: &Path) -> u64 {
    path.ancestors().skip(1).find_map(Space::at).map_or(u64::MAX, |space| space.free)
}

/// The size of the frames of those commits among `changes` that come after the log index `present`.
/// If the earlier chunks are staged, they have their space already.
fn frame_bytes(
    database: &Database,
    changes: &[(u64, &Change)],
    present: u64,
    is_staged: bool,
) -> u64 {
    // The pages in the chunks of the current commit, and in those of all complete ones.
    let mut uploaded = if is_staged { 0 } else { database.history.lock().uploaded_pages() };
    let mut chunked = 0;
    let mut pages = BTreeSet::new();
    let mut page_size = 0;
    for (index, change) in changes {
        if change.chunks == 0 {
            uploaded = 0;
        }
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
