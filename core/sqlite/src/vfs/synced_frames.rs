//! [`SyncedFile`]: records how much of the WAL is durable.
//!
//! SQLite's recovery silently drops all frames after a damaged one. If some of them were
//! checkpointed, pages of different ages mix, each with a valid checksum. The record is never ahead
//! of the disk, so recovering fewer frames proves damage.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use quorumlite_base::host::folder::FileId;
use quorumlite_base::host::fork::CloseOnFork;
use quorumlite_base::host::private::{self, Existing};
use quorumlite_base::host::system::FileExt;

/// The salt, the number of frames, and the CRC32C of both.
const LENGTH: usize = 16;

/// The first `frames` of the WAL with this salt.
#[derive(Clone, Copy, Default)]
pub(crate) struct SyncedFrames {
    pub(crate) salt: [u8; 8],
    pub(crate) frames: u32,
}

impl SyncedFrames {
    /// `None` if the record is missing, cleared or torn.
    pub(crate) fn read(path: &Path) -> Option<SyncedFrames> {
        let bytes = std::fs::read(path).ok()?;
        let (salt, rest) = bytes.split_first_chunk()?;
        let found = SyncedFrames { salt: *salt, frames: u32::from_le_bytes(*rest.first_chunk()?) };
        (found.encode() == bytes).then_some(found)
    }

    fn encode(self) -> Vec<u8> {
        let mut bytes = [&self.salt[..], &self.frames.to_le_bytes()[..]].concat();
        let crc = crc32c::crc32c(&bytes);
        bytes.extend(crc.to_le_bytes());
        bytes
    }
}

/// Stays open, so that checkpoints work while the process has no free descriptor.
pub(crate) struct SyncedFile {
    path: PathBuf,
    file: CloseOnFork<File>,
    id: FileId,
    /// The disk is known to hold no record.
    is_clear: bool,
}

impl SyncedFile {
    pub(crate) fn open(path: &Path) -> io::Result<SyncedFile> {
        let is_clear = !path.try_exists()?;
        let file = CloseOnFork::new(private::create_file(path, Existing::Keep)?)?;
        if is_clear {
            // This only allocates the block.
            _ = file.write_all_at(&[0; LENGTH], 0);
        }
        Ok(SyncedFile { path: path.to_owned(), id: FileId::of(&file)?, file, is_clear })
    }

    /// Needs no sync and ignores errors, since an older or invalid record claims nothing false.
    pub(super) fn write(&mut self, synced: SyncedFrames) {
        _ = self.file().and_then(|file| file.write_all_at(&synced.encode(), 0));
        self.is_clear = false;
    }

    /// Removes the record durably.
    pub(crate) fn clear(&mut self) -> io::Result<()> {
        if !self.is_clear {
            let file = self.file()?;
            // A copy-on-write file system needs free space even to overwrite.
            file.write_all_at(&[0; LENGTH], 0).or_else(|_| file.set_len(0))?;
            file.sync_data()?;
            self.is_clear = true;
        }
        Ok(())
    }

    /// Opens the file again if other code has closed its descriptor.
    fn file(&mut self) -> io::Result<&File> {
        if !self.id.is_of(&self.file) {
            let reopened = SyncedFile::open(&self.path)?;
            // The old number may belong to another file now.
            std::mem::forget(std::mem::replace(self, reopened).file);
        }
        Ok(&self.file)
    }
}
