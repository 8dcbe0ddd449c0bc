//! [`ChecksumFile`]: what this crate knows about a database and SQLite's own files cannot hold.
//!
//! ```text
//!    0  the stamp: which database file the checksums describe
//!   64  the positions of the last commits, for readers in other processes
//!  704  the intent: the positions before and after a commit that no log can repeat
//!  768  the origin: the boot and the volume in which the file was last used
//!  960  the seal: the position at which the database file alone was last complete
//! 1024  the checksum of each page of the database file, as 8 bytes
//! ```
//!
//! A checkpoint writes a page and its checksum together, so SQLite's protocol protects both from
//! readers. A page in the WAL has the WAL's checksum instead. Numbers are little-endian, and each
//! record ends with its own hash.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use xxhash_rust::xxh3::xxh3_64;

use crate::error::Result;
use crate::file::File;
use crate::origin::Origin;
use crate::page::Position;
use crate::wal::WalState;
use crate::wal_index::Header;

const POSITIONS_OFFSET: u64 = 64;
const POSITIONS: u32 = 8;
/// A position takes the six words of its index header, its own three, and the hash.
const POSITION_WORDS: usize = 10;
const INTENT_OFFSETS: [u64; 2] = [704, 736];
const ORIGIN_OFFSET: u64 = 768;
const SEAL_OFFSET: u64 = 960;
const CHECKSUMS_OFFSET: u64 = 1024;
/// How far repeated calls of [`Stamp::renew`] may have set a time back, in nanoseconds.
const MAX_BACKDATING: u64 = 200_000;

/// Says whether the checksums can be used without reading the whole database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stamp {
    /// They describe the database file with this size, modification time and inode.
    File([u64; 3]),
    /// A checkpoint is copying pages from the WAL with `salt`. They describe all other pages.
    Checkpoint { salt: [u8; 8], inode: u64 },
}

impl Stamp {
    pub(crate) fn of(database: &File) -> Result<Stamp> {
        Ok(Stamp::from_metadata(&database.metadata()?))
    }

    /// As [`Stamp::of`], for a file that may just have been written. The system's clock for files
    /// ticks only every few milliseconds, so this sets the time back a little: any later write then
    /// changes it.
    pub(crate) fn renew(database: &File) -> Result<Stamp> {
        database.backdate(Duration::from_micros(1));
        Stamp::of(database)
    }

    pub(crate) fn at(path: &Path) -> Option<Stamp> {
        Some(Stamp::from_metadata(&path.metadata().ok()?))
    }

    /// It is 0 if it is not known.
    pub(crate) fn inode(self) -> u64 {
        let (Stamp::File([.., inode]) | Stamp::Checkpoint { inode, .. }) = self;
        inode
    }

    /// Whether `later` is that of the same file, to which no other program is known to have
    /// written.
    pub(crate) fn describes(self, later: Stamp) -> bool {
        let Stamp::File([size, modified, inode]) = self else {
            return self.inode() != 0 && self.inode() == later.inode();
        };
        let Stamp::File([later_size, later_modified, later_inode]) = later else { return false };
        let backdating = modified.checked_sub(later_modified);
        size == later_size
            && inode == later_inode
            && backdating.is_some_and(|by| by <= MAX_BACKDATING)
    }

    pub(crate) fn from_metadata(found: &std::fs::Metadata) -> Stamp {
        let modified = found.modified().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        #[cfg(unix)]
        let inode = std::os::unix::fs::MetadataExt::ino(found);
        #[cfg(not(unix))]
        let inode = 0;
        Stamp::File([found.len(), modified.unwrap_or_default().as_nanos() as u64, inode])
    }
}

/// The stamp of the file at `path`, for [`Open`](crate::proto::Open). A link has none.
pub fn file_stamp(path: &Path) -> Option<Vec<u64>> {
    let found = path.symlink_metadata().ok().filter(std::fs::Metadata::is_file)?;
    let Stamp::File(numbers) = Stamp::from_metadata(&found) else { return None };
    Some(numbers.into())
}

#[derive(Clone)]
pub(crate) struct ChecksumFile(pub(crate) Arc<File>);

impl ChecksumFile {
    /// Opens the file for reading.
    pub(crate) fn open(path: &Path) -> Option<ChecksumFile> {
        Some(ChecksumFile(File::open_existing(path, false).ok()?.into()))
    }

    /// Call this before removing the database file, which would otherwise count as deleted by the
    /// user.
    pub(crate) fn clear_stamp(path: &Path) -> Result<()> {
        if path.metadata().is_ok_and(|found| found.len() > 0) {
            let file = File::open_existing(path, true)?;
            file.write(0, &[0; POSITIONS_OFFSET as usize])?;
            // Otherwise a power cut could keep the removal and bring the stamp back.
            file.sync()?;
        }
        Ok(())
    }

    pub(crate) fn origin(&self) -> Option<Origin> {
        let [boot, mount_level, _] = self.read_record(ORIGIN_OFFSET).ok()??;
        Some(Origin { boot, mount_level })
    }

    pub(crate) fn set_origin(&self, origin: Origin) -> Result<()> {
        self.write_record(ORIGIN_OFFSET, &[origin.boot, origin.mount_level])
    }

    /// The highest log index that is recorded, or 0.
    pub(crate) fn last_index(&self) -> u64 {
        let positions = self.positions().unwrap_or_default();
        positions.iter().map(|position| position.index).max().unwrap_or(0)
    }

    /// Whether one of the last commits has left the WAL in `state`.
    pub(crate) fn has_record_of(&self, state: &WalState) -> bool {
        let read = |slot| self.read_record::<POSITION_WORDS>(position_offset(slot)).ok()?;
        (0..POSITIONS).filter_map(read).any(|record| {
            let change = (record[1] >> 32) as u32;
            record[..6] == pack(&Header::new(state, change))
        })
    }

    pub(crate) fn stamp(&self) -> Result<Option<Stamp>> {
        Ok(match self.read_record(0)? {
            Some([1, size, modified, inode, _]) => Some(Stamp::File([size, modified, inode])),
            Some([2, salt, _, inode, _]) => {
                Some(Stamp::Checkpoint { salt: salt.to_le_bytes(), inode })
            }
            _ => None,
        })
    }

    pub(crate) fn set_stamp(&self, stamp: Stamp) -> Result<()> {
        match stamp {
            Stamp::File([size, modified, inode]) => {
                self.write_record(0, &[1, size, modified, inode])
            }
            Stamp::Checkpoint { salt, inode } => {
                self.write_record(0, &[2, u64::from_le_bytes(salt), 0, inode])
            }
        }
    }

    /// The position of the commit with this index header, unless later ones have replaced it.
    pub(crate) fn position(&self, header: &Header) -> Result<Option<Position>> {
        let record = self.read_record::<POSITION_WORDS>(position_offset(header.change()))?;
        Ok(record.filter(|record| record[..6] == pack(header)).map(position))
    }

    /// All positions that are still recorded.
    pub(crate) fn positions(&self) -> Result<Vec<Position>> {
        let read = |change| self.read_record(position_offset(change)).transpose();
        let recent = (0..POSITIONS).filter_map(read).map(|record| record.map(position));
        let intent = INTENT_OFFSETS.into_iter().filter_map(|at| self.read_position(at).transpose());
        recent.chain(intent).collect()
    }

    /// Records that the files are at `current` or at `next`. An earlier record of `current` keeps
    /// its place and its bytes, so a torn write cannot lose it.
    pub(crate) fn set_intent(&self, current: Option<Position>, next: Position) -> Result<()> {
        let [mut kept, mut free] = INTENT_OFFSETS;
        if self.read_position(free)? == current {
            std::mem::swap(&mut kept, &mut free);
        }
        if let Some(current) = current {
            self.write_position(kept, current)?;
        }
        self.write_position(free, next)
    }

    /// Call this before `header` is published.
    pub(crate) fn set_position(&self, header: &Header, position: Position) -> Result<()> {
        let Position { index, version, checksum } = position;
        let words = [&pack(header)[..], &[index, version, checksum]].concat();
        self.write_record(position_offset(header.change()), &words)
    }

    pub(crate) fn seal(&self) -> Result<Option<Position>> {
        self.read_position(SEAL_OFFSET)
    }

    pub(crate) fn set_seal(&self, position: Position) -> Result<()> {
        self.write_position(SEAL_OFFSET, position)
    }

    pub(crate) fn remove_seal(&self) -> Result<()> {
        self.0.write(SEAL_OFFSET, &[0; (CHECKSUMS_OFFSET - SEAL_OFFSET) as usize])
    }

    pub(crate) fn checksum(&self, number: u32) -> Result<u64> {
        self.0.read_array(checksum_offset(number)).map(u64::from_le_bytes)
    }

    /// The checksums of the first `count` pages.
    pub(crate) fn checksums(&self, count: u32) -> Result<Vec<u64>> {
        self.checksums_from(1, count)
    }

    /// The checksums of `count` consecutive pages from `first` on.
    pub(crate) fn checksums_from(&self, first: u32, count: u32) -> Result<Vec<u64>> {
        let mut words = vec![[0; 8]; count as usize];
        self.0.read(checksum_offset(first), words.as_flattened_mut())?;
        Ok(words.into_iter().map(u64::from_le_bytes).collect())
    }

    /// Sets the checksums of consecutive pages from `first` on.
    pub(crate) fn set_checksums(&self, first: u32, checksums: &[u64]) -> Result<()> {
        self.0.write(checksum_offset(first), &to_bytes(checksums))
    }

    pub(crate) fn truncate(&self, page_count: u32) -> Result<()> {
        self.0.set_len(checksum_offset(page_count + 1))
    }

    fn read_position(&self, offset: u64) -> Result<Option<Position>> {
        let record = self.read_record(offset)?;
        Ok(record.map(|[index, version, checksum, _]| Position { index, version, checksum }))
    }

    fn write_position(&self, offset: u64, position: Position) -> Result<()> {
        self.write_record(offset, &[position.index, position.version, position.checksum])
    }

    /// `N` includes the hash. Returns `None` if that does not match.
    fn read_record<const N: usize>(&self, offset: u64) -> Result<Option<[u64; N]>> {
        let mut words = [[0; 8]; N];
        self.0.read(offset, words.as_flattened_mut())?;
        let is_intact = xxh3_64(words[..N - 1].as_flattened()).to_le_bytes() == words[N - 1];
        Ok(is_intact.then(|| words.map(u64::from_le_bytes)))
    }

    fn write_record(&self, offset: u64, words: &[u64]) -> Result<()> {
        let mut bytes = to_bytes(words);
        bytes.extend(xxh3_64(&bytes).to_le_bytes());
        self.0.write(offset, &bytes)
    }
}

fn to_bytes(words: &[u64]) -> Vec<u8> {
    words.iter().flat_map(|word| word.to_le_bytes()).collect()
}

fn pack(header: &Header) -> [u64; 6] {
    std::array::from_fn(|i| u64::from(header.0[2 * i]) << 32 | u64::from(header.0[2 * i + 1]))
}

fn position([.., index, version, checksum, _]: [u64; POSITION_WORDS]) -> Position {
    Position { index, version, checksum }
}

fn position_offset(change: u32) -> u64 {
    POSITIONS_OFFSET + u64::from(change % POSITIONS) * 8 * POSITION_WORDS as u64
}

fn checksum_offset(number: u32) -> u64 {
    CHECKSUMS_OFFSET + 8 * u64::from(number - 1)
}
