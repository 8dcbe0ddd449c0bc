//! [`PrivateWal`]: the WAL and the index that one connection believes it shares with others
//! (<https://www.sqlite.org/walformat.html>).
//!
//! Between read transactions the WAL counts as checkpointed, so SQLite reads every page through the
//! database file. The WAL has only the frames of the current read transaction, and stores only
//! those of its last write transaction. SQLite reads only the last frame of a page, so the snapshot
//! can supply the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use quorumlite_base::error::Result;
use quorumlite_pages::empty_index_header;

use crate::spool::Spool;

const HEADER: u64 = 32;
const FRAME_HEADER: usize = 24;
const REGION_WORDS: usize = 8192;

// Words of the index's first region.
const CHANGE: usize = 2;
const LAST_FRAME: usize = 4;
const BACKFILLED: usize = 24;

pub(crate) struct PrivateWal {
    /// The content of the WAL after its first `discarded_bytes`.
    file: Spool,
    discarded_bytes: u64,
    /// SQLite has pointers into these.
    regions: Vec<Arc<[AtomicU32]>>,
    /// The page number of each frame.
    numbers: Vec<u32>,
    /// The number of frames before the current write transaction.
    earlier_frames: usize,
    /// The last write of the current write transaction.
    last_write: Option<FrameWrite>,
    /// The half of a frame that this version of SQLite writes first.
    first_half: Half,
    /// The page count in the last frame header, which is 0 unless it commits.
    page_count: u32,
}

/// SQLite writes the two halves of a frame separately.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Half {
    Header,
    Page,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct FrameWrite {
    /// It counts from 0.
    frame: usize,
    half: Half,
}

/// The frames of a transaction.
pub(crate) struct Frames {
    /// Where the last content of each page is in the file.
    pub(crate) offsets: BTreeMap<u32, u64>,
    pub(crate) page_count: u32,
    /// The number of the commit frame.
    pub(crate) last: u32,
}

impl PrivateWal {
    pub(crate) fn new(file: Spool) -> PrivateWal {
        let mut wal = PrivateWal {
            file,
            discarded_bytes: 0,
            regions: Vec::new(),
            numbers: Vec::new(),
            earlier_frames: 0,
            last_write: None,
            first_half: Half::Header,
            page_count: 0,
        };
        wal.region(0);
        wal.drop_cache();
        wal
    }

    /// A region of the index, which lives as long as this.
    pub(crate) fn region(&mut self, number: usize) -> *const AtomicU32 {
        let zeros = || (0..REGION_WORDS).map(|_| AtomicU32::new(0)).collect();
        self.regions.resize_with(self.regions.len().max(number + 1), zeros);
        self.regions[number].as_ptr()
    }

    /// The last frame that SQLite regards as committed.
    pub(crate) fn last_frame(&self) -> u32 {
        self.regions[0][LAST_FRAME].load(Relaxed)
    }

    /// Changes the header of the index, at which SQLite drops its page cache.
    pub(crate) fn drop_cache(&mut self) {
        let words = &self.regions[0];
        let header = empty_index_header(words[CHANGE].load(Relaxed).wrapping_add(1));
        // The two copies of the header are followed by the number of checkpointed frames.
        let values = header.into_iter().chain(header).chain([0]);
        for (word, value) in words.iter().zip(values) {
            word.store(value, Relaxed);
        }
    }

    pub(crate) fn begin_write(&mut self) {
        self.earlier_frames = self.last_frame() as usize;
        self.last_write = None;
    }

    /// Discards the frames, as a checkpoint would. SQLite keeps its cache.
    pub(crate) fn end_read(&mut self) {
        self.regions[0][BACKFILLED].store(self.last_frame(), Relaxed);
        if self.len() > 0 {
            self.truncate(0);
            self.numbers = Vec::new();
        }
    }

    /// The size in bytes that SQLite sees.
    pub(crate) fn len(&self) -> u64 {
        self.discarded_bytes + self.file.len()
    }

    /// Shortens it to at most `len` bytes.
    pub(crate) fn truncate(&mut self, len: u64) {
        self.discarded_bytes = self.discarded_bytes.min(len);
        self.file.truncate(len - self.discarded_bytes);
    }

    /// Frees the content of all frames. The snapshot must include those that are committed.
    pub(crate) fn discard_frames(&mut self, page_size: u32) {
        if self.len() > 0 && self.last_frame() > 0 {
            self.discarded_bytes = HEADER + u64::from(self.last_frame()) * frame_size(page_size);
            self.file.truncate(0);
        }
    }

    /// If `offset` is within the page of a discarded frame, returns that byte's offset in the
    /// database.
    pub(crate) fn place_in_database(&self, offset: u64, page_size: u32) -> Option<u64> {
        if !(HEADER..self.discarded_bytes).contains(&offset) {
            return None;
        }
        let frame = (offset - HEADER) / frame_size(page_size);
        let within_frame = (offset - HEADER) % frame_size(page_size);
        let within_page = within_frame.checked_sub(FRAME_HEADER as u64)?;
        let number = self.numbers[frame as usize];
        Some(u64::from(number - 1) * u64::from(page_size) + within_page)
    }

    /// As [`Spool::read`], with zeros for a discarded frame. Of its header SQLite reads only the
    /// checksum, to compute later ones, which nobody verifies.
    pub(crate) fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<bool> {
        if offset < self.discarded_bytes {
            buffer.fill(0);
            return Ok(true);
        }
        self.file.read(offset - self.discarded_bytes, buffer)
    }

    /// Stores a write to the WAL, and returns the transaction if that completes a commit frame.
    pub(crate) fn write(
        &mut self,
        offset: u64,
        bytes: &[u8],
        page_size: u32,
    ) -> Result<Option<Frames>> {
        // SQLite overwrites a committed frame only when it starts the WAL again.
        if offset < self.discarded_bytes {
            self.truncate(offset);
        }
        self.file.write(offset - self.discarded_bytes, bytes)?;
        let Some(offset) = offset.checked_sub(HEADER) else {
            // With a new header, the WAL starts again.
            self.earlier_frames = 0;
            return Ok(None);
        };
        let frame = (offset / frame_size(page_size)) as usize;
        let half = if offset % frame_size(page_size) == 0 { Half::Header } else { Half::Page };
        if half == Half::Header {
            self.note_frame_header(frame, bytes);
        }
        let is_complete = self.note_write(FrameWrite { frame, half });
        let commits = is_complete && self.page_count != 0;
        Ok(commits.then(|| self.transaction_ending_at(frame, page_size)))
    }

    fn note_frame_header(&mut self, frame: usize, header: &[u8]) {
        let [number, page_count, ..] = header.as_chunks().0 else { return };
        if self.numbers.len() <= frame {
            self.numbers.resize(frame + 1, 0);
        }
        self.numbers[frame] = u32::from_be_bytes(*number);
        self.page_count = u32::from_be_bytes(*page_count);
    }

    /// Returns whether `write` completes its frame. The order of the halves matters, because after
    /// `ROLLBACK TO` the first half of a new frame can follow the second half of the discarded one.
    fn note_write(&mut self, write: FrameWrite) -> bool {
        let Some(previous) = self.last_write.replace(write) else {
            // A transaction begins with a new frame, which shows the order.
            self.first_half = write.half;
            return false;
        };
        let follows_first_half = previous == FrameWrite { half: self.first_half, ..write };
        follows_first_half && write.half != self.first_half
    }

    fn transaction_ending_at(&self, last: usize, page_size: u32) -> Frames {
        let mut offsets = BTreeMap::new();
        for (frame, number) in self.numbers[..=last].iter().enumerate().skip(self.earlier_frames) {
            let start = HEADER + frame as u64 * frame_size(page_size);
            offsets.insert(*number, start + FRAME_HEADER as u64);
        }
        Frames { offsets, page_count: self.page_count, last: last as u32 + 1 }
    }
}

fn frame_size(page_size: u32) -> u64 {
    FRAME_HEADER as u64 + u64::from(page_size)
}
