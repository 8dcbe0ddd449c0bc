//! [`OldCopy`]: a local database file from which a transfer reuses pages.
//!
//! The file may be damaged or may change, so each page is hashed again when it is used.

use std::collections::HashMap;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;

use quorumlite_base::host::descriptors::above_standard;
use sha2::{Digest, Sha256};

/// The former database of a node that rejoins, in the folder for incoming snapshots.
pub(super) const SEED_FILE: &str = "seed";
/// A file smaller than this, in bytes, is not worth comparing.
const MIN_DIFF_BYTES: u64 = 256 << 10;
/// Bytes that are read and hashed at once.
pub(super) const HASH_BUFFER: usize = 1 << 20;

/// Identifies a page by 128 bits of its SHA-256.
pub(crate) type PageHash = [u8; 16];

/// See [`PageHash`].
pub(crate) fn page_hash(page: &[u8]) -> PageHash {
    let mut hash = PageHash::default();
    hash.copy_from_slice(&Sha256::digest(page)[..16]);
    hash
}

/// A file and the offset of each of its pages.
pub(super) struct OldCopy {
    file: File,
    offsets: HashMap<PageHash, u64>,
}

impl OldCopy {
    /// Indexes the file at `path`, as far as it can be read. Blocks.
    pub(super) fn open(path: &Path, page_size: usize) -> Option<OldCopy> {
        let file = File::open(path).and_then(above_standard).ok()?;
        let len = Some(file.metadata().ok()?.len()).filter(|len| *len >= MIN_DIFF_BYTES)?;
        let mut copy = OldCopy { file, offsets: HashMap::new() };
        for start in (0..len).step_by(HASH_BUFFER) {
            let bytes = copy.read(start, HASH_BUFFER).unwrap_or_default();
            copy.offsets
                .extend(bytes.chunks(page_size).map(page_hash).zip((start..).step_by(page_size)));
        }
        Some(copy)
    }

    /// Up to `len` bytes from `offset` on; `None` if they cannot be read.
    fn read(&self, offset: u64, len: usize) -> Option<Vec<u8>> {
        let mut file = &self.file;
        let mut bytes = Vec::with_capacity(len);
        file.seek(SeekFrom::Start(offset)).ok()?;
        file.take(len as u64).read_to_end(&mut bytes).ok()?;
        Some(bytes)
    }

    /// The page with this `hash`, if the file has it.
    pub(super) fn page(&self, hash: &[u8], page_size: usize) -> Option<Vec<u8>> {
        let page = self.read(*self.offsets.get(hash)?, page_size)?;
        (page_hash(&page) == hash).then_some(page)
    }
}
