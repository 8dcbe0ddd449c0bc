//! Gives the database file each commit at once, so that a copy of that file alone is complete.
//!
//! A checkpoint needs four syncs, because the WAL starts again afterwards. Here the WAL keeps its
//! frames, so the database file need not be durable. It is enough that no recovery reads the pages
//! that were written. That holds for a page that has a synced frame, and for one beyond the end of
//! the database at that sync. So only the first change to an older page needs a sync of the WAL.

use std::collections::BTreeSet;

use super::Writer;
use crate::error::Result;

/// What has been written through since the WAL has started.
#[derive(Default)]
pub(super) struct WrittenThrough {
    /// The last frame whose page the database file has.
    frame: u32,
    synced: Option<SyncedWal>,
}

/// What a recovery is sure to find in the WAL.
struct SyncedWal {
    pages: BTreeSet<u32>,
    page_count: u32,
}

impl SyncedWal {
    /// Whether a recovery does without the page `number` of the database file.
    fn covers(&self, number: u32) -> bool {
        number > self.page_count || self.pages.contains(&number)
    }
}

impl Writer {
    /// Copies all frames into the database file, or none if a snapshot prevents that. They still
    /// count as unmerged, so the next checkpoint copies them again.
    ///
    /// # Errors
    /// Those of [`Writer::checkpoint`].
    pub fn write_through(&mut self) -> Result<()> {
        self.check_not_failed()?;
        let copied = self.written_through.frame.max(self.files.index.backfilled());
        let last = self.state.frames;
        if self.position.is_none() || copied == last || self.last_frame_of_all_snapshots()? < last {
            return Ok(());
        }
        self.without_readers_of_file(|writer| writer.write_frames_after(copied)).map(drop)
    }

    fn write_frames_after(&mut self, copied: u32) -> Result<()> {
        let last = self.state.frames;
        if !self.is_covered_after(copied)? {
            self.sync_wal()?;
            let pages = self.frames.keys().copied().collect();
            let page_count = self.state.shape.page_count;
            self.written_through.synced = Some(SyncedWal { pages, page_count });
        }
        // No sync makes such a WAL cover anything.
        if self.has_damaged_wal {
            return self.backfill(self.files.index.backfilled(), last);
        }
        self.copy_frames(copied, last)?;
        self.written_through.frame = last;
        Ok(())
    }

    /// Whether a recovery needs no page that copying the frames after `copied` would change or cut off.
    fn is_covered_after(&self, copied: u32) -> Result<bool> {
        let Some(synced) = &self.written_through.synced else { return Ok(false) };
        let shrinks = self.files.database.len()? > self.state.shape.bytes();
        let mut changed = self.frames.iter().filter(|(_, frame)| **frame > copied);
        Ok(!shrinks && changed.all(|(number, _)| synced.covers(*number)))
    }
}
