//! [`WalIndex`]: SQLite's `-shm` file, which all users of a database map into memory
//! (<https://www.sqlite.org/walformat.html#the_wal_index_file_format>).
//!
//! It has a header that describes the last commit, hash tables that find a page's frames, and five
//! **read marks**. A reader holds a shared lock on one mark, and a checkpoint copies no frame
//! beyond a locked mark. Mark 0 is for readers that use only the database file.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicU16, AtomicU32};

use memmap2::MmapRaw;
use quorumlite_base::env::InjectedBug;

use crate::error::{Error, Result};
use crate::file::{File, Lock};
use crate::lock_file::LockFile;
use crate::page::{Shape, pack_page_size, unpack_page_size};
use crate::wal::{FORMAT_VERSION, WalState, add_to_checksum};

/// The file consists of regions. Each has the page numbers of its frames, and then their hash
/// table.
const REGION_BYTES: usize = 32_768;
const REGION_FRAMES: usize = 4096;
const SLOTS: usize = 8192;
const HASH_FACTOR: usize = 383;

// The first region begins with these words instead of page numbers.
const HEADER_WORDS: usize = 12;
const BACKFILLED: usize = 24;
const FIRST_MARK: usize = 25;
const BACKFILL_ATTEMPTED: usize = 32;
const RESERVED_WORDS: usize = 34;

pub(crate) const MARKS: usize = 5;
pub(crate) const UNUSED_MARK: u32 = u32::MAX;

// The locks are single bytes of the file.
const WRITE_LOCK: u64 = 120;
const CHECKPOINT_LOCK: u64 = 121;
const FIRST_MARK_LOCK: u64 = 123;
/// Every user holds this shared. Without any user, the file may be left from before a power cut.
const IN_USE_LOCK: u64 = 128;

/// The header of the index, as it is stored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Header(pub(crate) [u32; HEADER_WORDS]);

impl Header {
    /// `change` must differ from that of the previous header, so that SQLite drops its page cache.
    pub(crate) fn new(state: &WalState, change: u32) -> Header {
        let WalState { shape, frames, salt: [s0, s1, s2, s3, s4, s5, s6, s7], .. } = *state;
        let [size0, size1] = pack_page_size(shape.page_size).to_ne_bytes();
        let flags = u32::from_ne_bytes([1, state.is_big_endian.into(), size0, size1]);
        // Without frames, SQLite must take the size from the file, which the application may
        // overwrite. Our readers find it in the second word, which SQLite does not use.
        let mut words = [0; HEADER_WORDS];
        words[..5].copy_from_slice(&[FORMAT_VERSION, shape.page_count, change, flags, frames]);
        words[5] = if frames == 0 { 0 } else { shape.page_count };
        words[6..8].copy_from_slice(&state.checksum);
        words[8..10].copy_from_slice(&[[s0, s1, s2, s3], [s4, s5, s6, s7]].map(u32::from_ne_bytes));
        [words[10], words[11]] = Header(words).checksum();
        Header(words)
    }

    pub(crate) fn change(&self) -> u32 {
        self.0[2]
    }

    /// The shape has zeros if SQLite has built the index from an empty WAL.
    pub(crate) fn state(&self) -> WalState {
        let [_, own_size, _, flags, frames, size, a, b, salt0, salt1, ..] = self.0;
        let [_, is_big_endian, size0, size1] = flags.to_ne_bytes();
        let page_size = unpack_page_size(u16::from_ne_bytes([size0, size1]));
        let salt = [salt0, salt1].map(u32::to_ne_bytes);
        WalState {
            shape: Shape { page_size, page_count: own_size.max(size) },
            frames,
            salt: std::array::from_fn(|i| salt.as_flattened()[i]),
            is_big_endian: is_big_endian != 0,
            checksum: [a, b],
        }
    }

    fn checksum(&self) -> [u32; 2] {
        add_to_checksum([0; 2], &self.0.map(u32::to_le_bytes).as_flattened()[..40], false)
    }

    fn is_valid(&self) -> bool {
        self.0[0] == FORMAT_VERSION && self.checksum() == self.0[10..]
    }
}

/// The header of an index whose WAL is empty. SQLite drops its page cache when `change` differs.
pub fn empty_index_header(change: u32) -> [u32; HEADER_WORDS] {
    let shape = Shape { page_size: 0, page_count: 0 };
    let state = WalState { shape, frames: 0, salt: [0; 8], is_big_endian: false, checksum: [0; 2] };
    Header::new(&state, change).0
}

pub(crate) struct WalIndex {
    /// Covers at least one region.
    map: MmapRaw,
    /// Holds the locks.
    file: LockFile,
    /// The same file, opened again. A mapping keeps the locks of its descriptor alive, and a forked
    /// child inherits it.
    mapped: Arc<LockFile>,
}

impl WalIndex {
    /// Takes the lock that keeps all others from writing.
    pub(crate) fn for_writer(file: LockFile) -> Result<WalIndex> {
        if !InjectedBug::AllowPlainWriter.is_active()
            && !file.try_lock(byte(WRITE_LOCK), Lock::Exclusive)?
        {
            return Err(Error::Locked);
        }
        join(&file)?;
        grow(&file, 1)?;
        WalIndex::new(Arc::new(file.reopen()?), file)
    }

    pub(crate) fn for_reader(file: LockFile) -> Result<WalIndex> {
        join(&file)?;
        WalIndex::new(Arc::new(file.reopen()?), file)
    }

    /// Another user of this index, with locks of its own.
    pub(crate) fn try_clone(&self) -> Result<WalIndex> {
        let file = self.file.reopen()?;
        join(&file)?;
        WalIndex::new(self.mapped.clone(), file)
    }

    fn new(mapped: Arc<LockFile>, file: LockFile) -> Result<WalIndex> {
        Ok(WalIndex { map: map(&mapped, 1)?, file, mapped })
    }

    pub(crate) fn is_in_place(&self) -> bool {
        self.file.is_in_place()
    }

    /// Releases the locks of every user. Nothing may be read until [`WalIndex::rejoin`] succeeds,
    /// because the next first user empties the file.
    pub(crate) fn leave(&self) -> Result<()> {
        self.file.unlock(byte(CHECKPOINT_LOCK))?;
        self.file.unlock(byte(IN_USE_LOCK))
    }

    /// Undoes [`WalIndex::leave`].
    ///
    /// # Errors
    /// `NotOpen` if the file no longer covers the mapping; `Locked`; `Io`.
    pub(crate) fn rejoin(&self) -> Result<()> {
        join(&self.file)?;
        if self.file.len()? < self.map.len() as u64 {
            return Err(Error::NotOpen);
        }
        Ok(())
    }

    /// Maps the regions up to `frame`, which the file must have.
    pub(crate) fn map_up_to(&mut self, frame: u32) -> Result<()> {
        let regions = locate(frame).0 + 1;
        if self.map.len() < regions * REGION_BYTES {
            self.map = map(&self.mapped, regions)?;
        }
        Ok(())
    }

    /// Makes room for the frames up to `frame`.
    pub(crate) fn reserve(&mut self, frame: u32) -> Result<()> {
        let regions = locate(frame).0 + 1;
        if self.map.len() < regions * REGION_BYTES {
            grow(&self.file, regions)?;
        }
        self.map_up_to(frame)
    }

    /// The header of the last commit. The writer changes its two copies one after the other, so one
    /// is valid even if it has died in between.
    pub(crate) fn header(&self) -> Option<Header> {
        let copy = |words: &[AtomicU32]| Header(std::array::from_fn(|i| words[i].load(SeqCst)));
        self.words(0).chunks(HEADER_WORDS).take(2).map(copy).find(Header::is_valid)
    }

    /// Makes a commit visible.
    pub(crate) fn publish(&self, header: &Header) {
        for copy in self.words(0).chunks(HEADER_WORDS).take(2).rev() {
            for (word, value) in copy.iter().zip(header.0) {
                word.store(value, SeqCst);
            }
        }
    }

    /// The number of frames that the database file already has.
    pub(crate) fn backfilled(&self) -> u32 {
        self.words(0)[BACKFILLED].load(SeqCst)
    }

    pub(crate) fn set_backfilled(&self, frames: u32) {
        self.words(0)[BACKFILLED].store(frames, SeqCst);
    }

    /// Tells SQLite's snapshot API that the database file may have pages of these frames.
    pub(crate) fn set_backfill_attempted(&self, frames: u32) {
        self.words(0)[BACKFILL_ATTEMPTED].store(frames, SeqCst);
    }

    pub(crate) fn mark(&self, mark: usize) -> u32 {
        self.words(0)[FIRST_MARK + mark].load(SeqCst)
    }

    /// The caller must hold the mark's exclusive lock.
    pub(crate) fn set_mark(&self, mark: usize, frame: u32) {
        self.words(0)[FIRST_MARK + mark].store(frame, SeqCst);
    }

    /// Sets a mark if no reader uses it, and returns whether it did.
    pub(crate) fn try_set_mark(&self, mark: usize, frame: u32) -> Result<bool> {
        if !self.try_lock_marks(mark..mark + 1, Lock::Exclusive)? {
            return Ok(false);
        }
        self.set_mark(mark, frame);
        self.unlock_marks(mark..mark + 1).map(|()| true)
    }

    pub(crate) fn try_lock_marks(&self, marks: Range<usize>, lock: Lock) -> Result<bool> {
        self.file.try_lock(mark_locks(marks), lock)
    }

    pub(crate) fn unlock_marks(&self, marks: Range<usize>) -> Result<()> {
        self.file.unlock(mark_locks(marks))
    }

    /// The offset of the lock of the earliest of `marks` that is in use. The caller must hold none
    /// of them.
    pub(crate) fn oldest_lock(&self, marks: Range<usize>) -> Result<Option<u64>> {
        let mut marks = Vec::from_iter(marks);
        marks.sort_by_cached_key(|mark| self.mark(*mark));
        for mark in marks {
            if !self.try_lock_marks(mark..mark + 1, Lock::Exclusive)? {
                return Ok(Some(FIRST_MARK_LOCK + mark as u64));
            }
            self.unlock_marks(mark..mark + 1)?;
        }
        Ok(None)
    }

    /// The last frame after `after` and up to `last` that holds the page `number`.
    pub(crate) fn find(&self, number: u32, after: u32, last: u32) -> Option<u32> {
        let regions = if after < last { locate(after + 1).0..locate(last).0 + 1 } else { 0..0 };
        regions.rev().find_map(|region| {
            let pages = self.pages(region);
            let slots = self.slots(region);
            let entries = probe(number).map(|slot| usize::from(slots[slot].load(Relaxed)));
            let is_match = |entry: &usize| {
                pages.get(entry - 1).is_some_and(|page| page.load(Relaxed) == number)
            };
            let entries = entries.take_while(|entry| *entry != 0).filter(is_match);
            let frames = entries.map(|entry| frames_before(region) + entry as u32);
            frames.filter(|frame| (after + 1..=last).contains(frame)).max()
        })
    }

    /// The number of the page in `frame`.
    pub(crate) fn page_of(&self, frame: u32) -> u32 {
        let (region, entry) = locate(frame);
        self.pages(region)[entry - 1].load(Relaxed)
    }

    /// Adds the next frame, for which [`WalIndex::reserve`] has made room. Readers ignore it until
    /// a header includes it.
    pub(crate) fn append(&self, frame: u32, number: u32) {
        let (region, entry) = locate(frame);
        let slots = self.slots(region);
        if entry == 1 {
            for page in self.pages(region) {
                page.store(0, Relaxed);
            }
            for slot in slots {
                slot.store(0, Relaxed);
            }
        }
        self.pages(region)[entry - 1].store(number, Relaxed);
        if let Some(free) = probe(number).find(|slot| slots[*slot].load(Relaxed) == 0) {
            slots[free].store(entry as u16, Relaxed);
        }
    }

    /// Rewrites the tables for a recovered WAL, whose frames have these page numbers. Readers may
    /// be using them: each entry that they can need gets the value that it already has.
    ///
    /// # Errors
    /// `Locked` if the WAL has lost frames, and a snapshot may depend on them.
    pub(crate) fn rebuild(&mut self, state: &WalState, mut numbers: &[u32]) -> Result<()> {
        let published = self.header().map(|header| header.state()).filter(|old| old.frames > 0);
        if published.is_some_and(|old| old.salt != state.salt || old.frames > state.frames) {
            if !self.try_lock_marks(1..MARKS, Lock::Exclusive)? {
                return Err(Error::Locked);
            }
            self.publish(&Header([0; HEADER_WORDS]));
            self.unlock_marks(1..MARKS)?;
        }
        self.reserve(numbers.len() as u32)?;
        for region in 0..=locate(numbers.len() as u32).0 {
            let pages = self.pages(region);
            let (own, later) = numbers.split_at(numbers.len().min(pages.len()));
            let mut slots = vec![0; SLOTS];
            for (entry, number) in (1..).zip(own) {
                if let Some(free) = probe(*number).find(|slot| slots[*slot] == 0) {
                    slots[free] = entry;
                }
            }
            let padded = own.iter().chain(std::iter::repeat(&0));
            for (page, number) in pages.iter().zip(padded) {
                page.store(*number, Relaxed);
            }
            for (slot, entry) in self.slots(region).iter().zip(slots) {
                slot.store(entry, Relaxed);
            }
            numbers = later;
        }
        Ok(())
    }

    /// The page numbers of the frames of `region`.
    fn pages(&self, region: usize) -> &[AtomicU32] {
        &self.words(region)[if region == 0 { RESERVED_WORDS } else { 0 }..]
    }

    /// The first half of `region`.
    fn words(&self, region: usize) -> &[AtomicU32] {
        // SAFETY: see `region`. Other processes change the memory, so it is accessed only
        // atomically.
        unsafe { std::slice::from_raw_parts(self.region(region).cast(), REGION_FRAMES) }
    }

    /// The second half of `region`.
    fn slots(&self, region: usize) -> &[AtomicU16] {
        // SAFETY: as for `words`, with which this does not overlap.
        unsafe {
            std::slice::from_raw_parts(self.region(region).add(REGION_BYTES / 2).cast(), SLOTS)
        }
    }

    /// An aligned pointer to [`REGION_BYTES`] of memory, which stay mapped while `self` is
    /// borrowed. Nobody truncates the file while this holds [`IN_USE_LOCK`].
    fn region(&self, region: usize) -> *mut u8 {
        assert!((region + 1) * REGION_BYTES <= self.map.len(), "the region is not mapped");
        self.map.as_mut_ptr().wrapping_add(region * REGION_BYTES)
    }
}

/// Takes the locks of every user. The first one empties the file, whose content cannot be trusted.
///
/// The checkpoint lock keeps SQLite from checkpointing, which would not update the checksums, and
/// from rebuilding the index.
fn join(file: &File) -> Result<()> {
    if file.try_lock(byte(IN_USE_LOCK), Lock::Exclusive)? {
        // Windows cannot truncate a file whose mapping lingers.
        file.set_len(0).or_else(|_| file.write(0, &[0; WRITE_LOCK as usize]))?;
        file.unlock(byte(IN_USE_LOCK))?;
    }
    for lock in [IN_USE_LOCK, CHECKPOINT_LOCK] {
        if !file.try_lock(byte(lock), Lock::Shared)? {
            return Err(Error::Locked);
        }
    }
    Ok(())
}

/// Allocates disk space for `regions`. A write through the mapping could not report a full disk.
fn grow(file: &File, regions: usize) -> Result<()> {
    const BLOCK: u64 = 4096;
    let blocks = file.len()? / BLOCK..(regions * REGION_BYTES) as u64 / BLOCK;
    // On Windows, the locked bytes cannot be written.
    blocks.into_iter().try_for_each(|block| file.write((block + 1) * BLOCK - 1, &[0]))
}

fn map(file: &File, regions: usize) -> Result<MmapRaw> {
    if file.len()? >= (regions * REGION_BYTES) as u64 {
        file.map(regions * REGION_BYTES)
    } else {
        Err(Error::NotOpen)
    }
}

fn byte(offset: u64) -> Range<u64> {
    offset..offset + 1
}

fn mark_locks(marks: Range<usize>) -> Range<u64> {
    FIRST_MARK_LOCK + marks.start as u64..FIRST_MARK_LOCK + marks.end as u64
}

/// The region of `frame`, and its entry there, counted from 1.
fn locate(frame: u32) -> (usize, usize) {
    let region = (frame as usize + RESERVED_WORDS - 1) / REGION_FRAMES;
    (region, (frame - frames_before(region)) as usize)
}

fn frames_before(region: usize) -> u32 {
    (region * REGION_FRAMES).saturating_sub(RESERVED_WORDS) as u32
}

/// The slots in which the page `number` is looked up, in order.
fn probe(number: u32) -> impl Iterator<Item = usize> {
    (0..SLOTS).map(move |step| (number as usize * HASH_FACTOR + step) % SLOTS)
}
