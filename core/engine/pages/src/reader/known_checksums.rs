//! [`KnownChecksums`]: the parts of the checksum file that a reader has read.
//!
//! The checksum of a page changes only when a frame of that page is copied from the WAL. A reader
//! that begins later finds the page in the WAL, and needs no checksum, until the number of merged
//! frames or the WAL's salt changes. So a checksum is never stale within one [`Generation`].

use crate::checksum_file::ChecksumFile;
use crate::error::Result;
use crate::page::Shape;

/// The checksums of this many pages are read at once.
const BLOCK_PAGES: u32 = 256;
/// These take 1 MiB, and cover 512 MiB of pages of the usual size.
const MAX_BLOCKS: u32 = 512;

/// A state of the database file, as far as readers use that.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Generation {
    pub(super) salt: [u8; 8],
    /// The number of frames that the file has, so that readers do not look at them.
    pub(super) merged_frames: u32,
}

/// Each block has one place, which it may share with others.
#[derive(Default)]
pub(super) struct KnownChecksums(Vec<Block>);

#[derive(Default)]
struct Block {
    generation: Generation,
    /// The number of its first page.
    first: u32,
    checksums: Vec<u64>,
}

impl KnownChecksums {
    /// The checksum of the page `number`, which `shape` must have.
    pub(super) fn get(
        &mut self,
        file: &ChecksumFile,
        generation: Generation,
        shape: Shape,
        number: u32,
    ) -> Result<u64> {
        let within = (number - 1) % BLOCK_PAGES;
        let first = number - within;
        let place = ((number - 1) / BLOCK_PAGES % MAX_BLOCKS) as usize;
        if self.0.len() <= place {
            self.0.resize_with(place + 1, Block::default);
        }
        let block = &mut self.0[place];
        let is_current = block.generation == generation && block.first == first;
        if !is_current || block.checksums.len() <= within as usize {
            let count = BLOCK_PAGES.min(shape.page_count - first + 1);
            *block = Block { generation, first, checksums: file.checksums_from(first, count)? };
        }
        Ok(block.checksums[within as usize])
    }
}
