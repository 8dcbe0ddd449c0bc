//! [`Transaction`]: changes that become visible together, as one commit in the WAL.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::io;

use super::Writer;
use crate::delta::Delta;
use crate::error::{Error, Result};
use crate::file::at;
use crate::page::{FIXED_BYTES, Position, Shape, empty_database, page_checksum, sum_of_checksums};
use crate::wal::WalState;

/// Beyond this many bytes, changed pages go to the WAL before the commit.
const MAX_DIRTY_BYTES: usize = 2 << 20;

/// A transaction of any size: beyond 2 MiB, it needs about 40 bytes of memory for each changed
/// page. Dropping it rolls it back. After an error it can only be dropped.
pub struct Transaction<'a> {
    writer: &'a mut Writer,
    /// The WAL with this transaction's frames so far, and the new shape.
    state: WalState,
    /// The lowest page count so far. Later pages have lost their old content.
    kept_pages: u32,
    dirty: BTreeMap<u32, DirtyPage>,
    /// The pages that this transaction has written to the WAL.
    written: BTreeMap<u32, WrittenPage>,
    /// The page number of each of its frames.
    frames: Vec<u32>,
    /// Some of those frames are missing from the file.
    has_failed_write: bool,
}

#[derive(Default)]
struct DirtyPage {
    content: Vec<u8>,
    /// A commit needs it twice. Any change to `content` clears it.
    checksum: OnceCell<u64>,
}

impl DirtyPage {
    fn new(content: Vec<u8>) -> DirtyPage {
        DirtyPage { content, checksum: OnceCell::new() }
    }

    fn checksum(&self, number: u32) -> u64 {
        *self.checksum.get_or_init(|| page_checksum(number, &self.content))
    }

    fn change(&mut self) -> &mut [u8] {
        self.checksum.take();
        &mut self.content
    }
}

#[derive(Clone, Copy)]
struct WrittenPage {
    /// The last one that has the page.
    frame: u32,
    checksum: u64,
}

impl Writer {
    /// Begins a transaction, to apply commits or to install pages of another replica. The current
    /// position need not be known.
    pub fn begin(&mut self) -> Result<Transaction<'_>> {
        self.check_not_failed()?;
        self.sealed = None;
        self.restart_wal(false)?;
        self.has_truncated_wal = false;
        if !self.has_wal_header {
            // If the old header outlived a power cut, it would make some of the old frames valid
            // again.
            self.files.wal.write(0, &self.state.header())?;
            self.guard_sync(|writer| writer.files.wal.sync())?;
            self.has_wal_header = true;
        }
        Ok(Transaction {
            state: self.state,
            kept_pages: self.state.shape.page_count,
            dirty: BTreeMap::new(),
            written: BTreeMap::new(),
            frames: Vec::new(),
            has_failed_write: false,
            writer: self,
        })
    }
}

impl Transaction<'_> {
    /// Applies a delta on top of the changes so far.
    ///
    /// # Errors
    /// `Malformed` if it has another page size; `DamagedPage`; `Io`.
    pub fn apply(&mut self, delta: Delta<'_>) -> Result<()> {
        self.resize(delta.shape())?;
        let mut ranges = delta.ranges().peekable();
        while let Some(&(number, ..)) = ranges.peek() {
            let page = self.load(number)?;
            while let Some((_, offset, bytes)) = ranges.next_if(|range| range.0 == number) {
                page[offset..][..bytes.len()].copy_from_slice(bytes);
            }
        }
        Ok(())
    }

    /// Sets the number of pages. New pages are zeros.
    ///
    /// # Errors
    /// `Malformed` if `shape` has another page size, which needs a new file.
    pub fn resize(&mut self, shape: Shape) -> Result<()> {
        if shape.check()?.page_size != self.state.shape.page_size {
            return Err(Error::Malformed);
        }
        self.state.shape = shape;
        self.kept_pages = self.kept_pages.min(shape.page_count);
        self.dirty.split_off(&(shape.page_count + 1));
        self.written.split_off(&(shape.page_count + 1));
        Ok(())
    }

    /// Replaces a page without reading it, so it may be damaged.
    ///
    /// # Errors
    /// `Malformed` for a wrong number or size, or another page size or journal mode in the first
    /// page; `Io`.
    pub fn put(&mut self, number: u32, page: &[u8]) -> Result<()> {
        self.state.shape.check_page(number, page)?;
        if number == 1 && page[..FIXED_BYTES] != empty_database(page.len() as u32)[..FIXED_BYTES] {
            return Err(Error::Malformed);
        }
        if number != self.state.shape.lock_page() {
            self.make_room()?;
            self.dirty.insert(number, DirtyPage::new(page.to_vec()));
        }
        Ok(())
    }

    /// The size in bytes of the frames that it has written to the WAL so far.
    pub(crate) fn wal_bytes(&self) -> u64 {
        self.state.end_of(self.state.frames) - self.state.end_of(self.writer.state.frames)
    }

    /// Makes the changes visible as `position`. They are durable only after [`Writer::sync`].
    ///
    /// # Errors
    /// `ChecksumMismatch` if the database would not have the position's checksum; `DamagedPage`;
    /// `Io`.
    pub fn commit(mut self, position: Position) -> Result<()> {
        let shape = self.state.shape;
        if self.has_failed_write {
            let cause = io::Error::other("an earlier write has failed");
            return Err(at(self.writer.files.wal.path())(cause));
        }
        let sum = self.sum();
        if sum.wrapping_add(shape.checksum()) != position.checksum {
            return Err(Error::ChecksumMismatch);
        }
        // The files may still hold old content for new pages that no delta has touched.
        for number in self.kept_pages + 1..=shape.page_count {
            if !self.dirty.contains_key(&number) && !self.written.contains_key(&number) {
                self.put(number, &shape.zeros())?;
            }
        }
        if self.dirty.is_empty() {
            // Only a frame can mark a commit.
            self.load(1)?;
        }
        let last_frames = self.encode(true);
        let Transaction { writer, state, kept_pages, written, frames, .. } = self;
        // The old content is right wherever this commit keeps it.
        writer.refresh_checksums(kept_pages, |number| written.contains_key(&number))?;
        writer.files.index.reserve(state.frames)?;
        // Before the frames, so that the next writer knows their position if this one dies.
        let header = writer.prepare_header(&state, Some(position))?;
        let offset = state.end_of(state.frames) - last_frames.len() as u64;
        writer.files.wal.write(offset, &last_frames)?;

        // Nothing can fail from here on.
        for (frame, number) in (writer.state.frames + 1..).zip(frames) {
            writer.files.index.append(frame, number);
            writer.frames.insert(number, frame);
        }
        writer.files.index.publish(&header);
        writer.checksums.truncate(kept_pages as usize);
        writer.checksums.resize(shape.page_count as usize, 0);
        for (number, WrittenPage { checksum, .. }) in written {
            writer.checksums[number as usize - 1] = checksum;
        }
        writer.has_stale_checksums = false;
        writer.state = state;
        writer.change = header.change();
        writer.sum = sum;
        writer.position = Some(position);
        Ok(())
    }

    /// The sum of all page checksums after this transaction.
    fn sum(&self) -> u64 {
        let (kept, dropped) = self.writer.checksums.split_at(self.kept_pages as usize);
        let mut sum = self.writer.sum.wrapping_sub(sum_of_checksums(dropped));
        let mut replace = |number: u32, new: u64| {
            // A new page starts as zeros, whose checksum is 0.
            let old = kept.get(number as usize - 1).copied().unwrap_or(0);
            sum = sum.wrapping_sub(old).wrapping_add(new);
        };
        for (number, written) in &self.written {
            if !self.dirty.contains_key(number) {
                replace(*number, written.checksum);
            }
        }
        for (number, page) in &self.dirty {
            replace(*number, page.checksum(*number));
        }
        sum
    }

    /// Makes a page dirty, and returns its current content.
    fn load(&mut self, number: u32) -> Result<&mut [u8]> {
        if !self.dirty.contains_key(&number) {
            self.make_room()?;
            let mut page = self.state.shape.zeros();
            if let Some(&WrittenPage { frame, checksum }) = self.written.get(&number) {
                self.state.read(&self.writer.files.wal, frame, &mut page)?;
                if page_checksum(number, &page) != checksum {
                    return Err(Error::DamagedPage(number));
                }
            } else if number <= self.kept_pages {
                self.writer.read_verified(number, &mut page)?;
            }
            self.dirty.insert(number, DirtyPage::new(page));
        }
        Ok(self.dirty.entry(number).or_default().change())
    }

    /// Writes the dirty pages to the WAL if they take too much memory. No reader sees them yet.
    fn make_room(&mut self) -> Result<()> {
        if self.dirty.len() * (self.state.shape.page_size as usize) < MAX_DIRTY_BYTES {
            return Ok(());
        }
        let offset = self.state.end_of(self.state.frames);
        let frames = self.encode(false);
        self.writer.files.wal.write(offset, &frames).inspect_err(|_| self.has_failed_write = true)
    }

    /// Turns the dirty pages into the next frames, which the caller must write.
    fn encode(&mut self, commits: bool) -> Vec<u8> {
        let bytes = self.state.end_of(self.dirty.len() as u32) as usize;
        let mut output = Vec::with_capacity(bytes);
        while let Some((number, page)) = self.dirty.pop_first() {
            let is_commit_frame = commits && self.dirty.is_empty();
            self.state.append(number, &page.content, is_commit_frame, &mut output);
            let checksum = page.checksum(number);
            self.written.insert(number, WrittenPage { frame: self.state.frames, checksum });
            self.frames.push(number);
        }
        output
    }
}
