//! Makes commits durable, and moves them from the WAL into the database file.

use super::{Writer, WrittenThrough, free_mark};
use crate::checksum_file::Stamp;
use crate::error::{Error, Result};
use crate::file::Lock;
use crate::page::{Position, page_checksum};
use crate::wal::{FRAME_HEADER, WalState};
use crate::wal_index::MARKS;

/// A WAL file up to this size is overwritten instead of truncated, which makes its syncs faster.
const MAX_KEPT_WAL_BYTES: u64 = 16 << 20;
/// A checkpoint writes up to this many bytes of adjacent pages together.
const RUN_BYTES: usize = 256 << 10;

impl Writer {
    /// Makes all commits durable. The caller may then record [`Writer::position`] as synced, and
    /// discard its log up to there.
    ///
    /// # Errors
    /// `DamagedPage` or `DamagedWal`; `Io`, also if a file has been deleted or replaced. After a
    /// failed sync, open the database again.
    pub fn sync(&mut self) -> Result<()> {
        self.sync_wal()?;
        if self.has_damaged_wal {
            // Its first frames must not return after a power cut.
            if !self.truncate_wal()? {
                return Err(Error::DamagedWal);
            }
            self.sync_wal()?;
        }
        Ok(())
    }

    /// Prepares for a commit of `next` that no log can repeat or identify. Whenever the power
    /// fails, [`Writer::open`] then finds the files at the current position or at `next`.
    ///
    /// This must precede the commit, because the system may store its frames at any time.
    pub(crate) fn record_intent(&mut self, next: Position) -> Result<()> {
        if self.synced != self.position {
            self.sync_wal()?;
        }
        self.files.checksums.set_intent(self.position, next)?;
        self.sync_checksums()
    }

    /// Copies frames into the database file, as far as the snapshots of readers allow. Returns
    /// whether that file now holds the whole database, so that the WAL can start again. It does
    /// nothing while the position is unknown.
    ///
    /// # Errors
    /// `DamagedPage`, and those of [`Writer::sync`]. After a lack of space, it can be repeated.
    pub fn checkpoint(&mut self) -> Result<bool> {
        self.checkpoint_at_least(0)
    }

    /// Does nothing unless the snapshots allow copying this many frames.
    fn checkpoint_at_least(&mut self, min_frames: u32) -> Result<bool> {
        self.check_not_failed()?;
        if self.position.is_none() {
            return Ok(false);
        }
        let backfilled = self.files.index.backfilled();
        if backfilled == self.state.frames {
            return Ok(true);
        }
        let limit = self.last_frame_of_all_snapshots()?;
        if limit <= backfilled || limit < min_frames {
            return Ok(false);
        }
        let has_copied =
            self.without_readers_of_file(|writer| writer.backfill(backfilled, limit))?;
        Ok(has_copied && limit == self.state.frames)
    }

    /// Runs `change` unless somebody has read mark 0, and returns whether it did. Those readers use
    /// the database file alone, so it must not change under them.
    pub(super) fn without_readers_of_file(
        &mut self,
        change: impl FnOnce(&mut Writer) -> Result<()>,
    ) -> Result<bool> {
        if !self.files.index.try_lock_marks(0..1, Lock::Exclusive)? {
            return Ok(false);
        }
        let changed = change(self);
        self.files.index.unlock_marks(0..1)?;
        changed.map(|()| true)
    }

    /// The last frame that every snapshot includes. Earlier read marks that nobody holds are reset.
    pub(super) fn last_frame_of_all_snapshots(&self) -> Result<u32> {
        let index = &self.files.index;
        let mut limit = self.state.frames;
        for mark in 1..MARKS {
            let frame = index.mark(mark);
            if frame < limit && !index.try_set_mark(mark, free_mark(mark, limit))? {
                limit = frame;
            }
        }
        Ok(limit)
    }

    /// Checkpoints, and starts the WAL from its beginning. Returns false if a snapshot prevents
    /// that.
    pub fn rewind_wal(&mut self) -> Result<bool> {
        Ok(self.checkpoint()? && self.restart_wal(false)?)
    }

    /// As [`Writer::rewind_wal`], but copies and syncs nothing unless it can copy all frames.
    pub(crate) fn rewind_wal_at_once(&mut self) -> Result<bool> {
        Ok(self.checkpoint_at_least(self.state.frames)? && self.restart_wal(false)?)
    }

    /// Checkpoints, and empties the WAL file. Returns false if a snapshot prevents that.
    pub fn truncate_wal(&mut self) -> Result<bool> {
        Ok(self.checkpoint()? && self.restart_wal(true)?)
    }

    /// Syncs the database and releases it. Returns whether it is **sealed**: the database file
    /// alone holds all commits, so that it can be copied, and any later change is another
    /// program's.
    pub fn close(mut self) -> Result<bool> {
        if !self.seal()? {
            return Ok(false);
        }
        self.files.remove_wal_if_unused(&self.paths)?;
        Ok(true)
    }

    /// As [`Writer::close`], but keeps the files open and locked.
    pub(crate) fn seal(&mut self) -> Result<bool> {
        self.sync()?;
        if !self.truncate_wal()? {
            return Ok(false);
        }
        if !self.is_sealed() {
            if let Some(position) = self.position {
                self.files.checksums.set_seal(position)?;
            }
            self.guard_sync(|writer| writer.files.wal.sync().and(writer.files.checksums.0.sync()))?;
            self.sealed = self.position;
        }
        Ok(true)
    }

    pub(super) fn sync_wal(&mut self) -> Result<()> {
        self.check_not_failed()?;
        if self.is_sealed() {
            self.check_paths()?;
            return self.check_not_overwritten();
        }
        if let Some(frames) = self.inherited_frames {
            if frames > 0 {
                self.rewrite_wal(frames)?;
                // The system may have dropped the lost frames from its cache since the recovery.
                self.check_wal()?;
            }
            self.guard_sync(|writer| {
                // An adopted file may never have been synced.
                writer.files.database.sync()?;
                writer.paths.sync_folders()
            })?;
        }
        if self.synced_wal != Some(self.state) {
            self.guard_sync(|writer| writer.files.wal.sync())?;
            self.synced_wal = Some(self.state);
        }
        self.inherited_frames = None;
        self.synced = self.position;
        self.check_paths()?;
        self.check_not_overwritten()
    }

    /// Verifies all pages if another program has touched the database file, as `cp` does.
    pub(super) fn check_not_overwritten(&mut self) -> Result<()> {
        let stamp = Stamp::of(&self.files.database)?;
        if self.stamp.is_some_and(|expected| expected != stamp) {
            let mut page = self.state.shape.zeros();
            for number in 1..=self.state.shape.page_count {
                self.read_verified(number, &mut page)?;
            }
            self.stamp = Some(stamp);
        }
        Ok(())
    }

    /// Writes the first `frames` again, because an earlier writer's sync may have failed. The
    /// system then still shows the data, but never stores it.
    fn rewrite_wal(&self, frames: u32) -> Result<()> {
        let mut buffer = Vec::new();
        let mut start = 0;
        // Frame 0 stands for the header.
        for frame in 0..=frames {
            let end = self.state.end_of(frame);
            buffer.resize((end - start) as usize, 0);
            self.files.wal.read(start, &mut buffer)?;
            self.files.wal.write(start, &buffer)?;
            start = end;
        }
        Ok(())
    }

    /// Merges the frames after `backfilled` and up to `limit`.
    pub(super) fn backfill(&mut self, backfilled: u32, limit: u32) -> Result<()> {
        // After a power cut, the WAL must be able to repeat whatever reaches the database file.
        self.sync_wal()?;
        self.copy_frames(backfilled, limit)?;
        // Only a complete checkpoint lets the WAL start again, so only that needs to be durable.
        if limit == self.state.frames {
            self.guard_sync(|writer| writer.files.database.sync())?;
            self.sync_checksums()?;
        }
        self.files.index.set_backfilled(limit);
        Ok(())
    }

    /// Copies the pages whose last frame is after `copied` and up to `limit`. A page with a later
    /// frame can wait: each snapshot that lacks that frame began earlier, and finds the page in the
    /// WAL.
    pub(super) fn copy_frames(&mut self, copied: u32, limit: u32) -> Result<()> {
        self.files.index.set_backfill_attempted(limit);
        self.stamp = None;
        let shape = self.state.shape;
        let files = &self.files;
        self.stamp_as_changing()?;
        let due = self.frames.range(..=shape.page_count).map(|(number, frame)| (*number, *frame));
        let due: Vec<_> = due.filter(|(_, frame)| (copied + 1..=limit).contains(frame)).collect();
        let runs = due.chunk_by(|(one, _), (next, _)| one + 1 == *next);
        let mut frames = Vec::new();
        let mut pages = Vec::new();
        for run in runs.flat_map(|run| run.chunks(RUN_BYTES / shape.page_size as usize)) {
            self.read_run(run, &mut frames, &mut pages)?;
            let (first, _) = run[0];
            files.database.write(u64::from(first - 1) * u64::from(shape.page_size), &pages)?;
            let checksums = &self.checksums[first as usize - 1..][..run.len()];
            files.checksums.set_checksums(first, checksums)?;
        }
        if limit == self.state.frames {
            files.database.set_len(shape.bytes())?;
            files.checksums.truncate(shape.page_count)?;
        }
        let stamp = Stamp::renew(&files.database)?;
        self.stamp = Some(stamp);
        files.checksums.set_stamp(stamp)
    }

    /// Makes `pages` the verified content of the pages whose numbers and frames are in `run`.
    /// Adjacent frames are read together, into `buffer`.
    fn read_run(
        &self,
        run: &[(u32, u32)],
        buffer: &mut Vec<u8>,
        pages: &mut Vec<u8>,
    ) -> Result<()> {
        let frame_bytes = FRAME_HEADER + self.state.shape.page_size as usize;
        pages.clear();
        for adjacent in run.chunk_by(|(_, one), (_, next)| one + 1 == *next) {
            let (_, first_frame) = adjacent[0];
            buffer.resize(adjacent.len() * frame_bytes, 0);
            self.files.wal.read(self.state.end_of(first_frame - 1), buffer)?;
            for (&(number, _), frame) in adjacent.iter().zip(buffer.chunks(frame_bytes)) {
                let page = &frame[FRAME_HEADER..];
                if page_checksum(number, page) != self.checksums[number as usize - 1] {
                    return Err(Error::DamagedPage(number));
                }
                pages.extend_from_slice(page);
            }
        }
        Ok(())
    }

    /// Call this before writing to the database file.
    pub(super) fn stamp_as_changing(&self) -> Result<()> {
        let inode = Stamp::of(&self.files.database)?.inode();
        self.files.checksums.set_stamp(Stamp::Checkpoint { salt: self.state.salt, inode })
    }

    /// Starts the WAL from its beginning, if the database file has all frames and no snapshot uses
    /// them. Returns whether the WAL is empty now.
    pub(crate) fn restart_wal(&mut self, truncates: bool) -> Result<bool> {
        let index = &self.files.index;
        if self.state.frames > 0 {
            if index.backfilled() < self.state.frames
                || !index.try_lock_marks(1..MARKS, Lock::Exclusive)?
            {
                return Ok(false);
            }
            let restarted = self.publish_empty_wal();
            self.files.index.unlock_marks(1..MARKS)?;
            restarted?;
        }
        if truncates || (!self.has_wal_header && self.files.wal.len()? > MAX_KEPT_WAL_BYTES) {
            self.has_wal_header = false;
            self.files.wal.set_len(0)?;
            self.has_truncated_wal = true;
        } else if !self.has_wal_header {
            // With the old header, a recovery would apply the old frames to a file copied over this
            // one.
            self.has_truncated_wal = false;
            self.files.wal.write(0, &self.state.header())?;
        }
        Ok(true)
    }

    fn publish_empty_wal(&mut self) -> Result<()> {
        let state = WalState::empty(self.state.shape, &self.files.wal)?;
        let header = self.prepare_header(&state, self.position)?;
        let index = &self.files.index;
        index.set_backfilled(0);
        index.publish(&header);
        index.set_backfill_attempted(0);
        for mark in 1..MARKS {
            index.set_mark(mark, free_mark(mark, 0));
        }
        self.state = state;
        self.change = header.change();
        self.has_wal_header = false;
        self.frames.clear();
        self.written_through = WrittenThrough::default();
        self.has_damaged_wal = false;
        Ok(())
    }
}
