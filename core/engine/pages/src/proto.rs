//! The messages about databases, generated from `proto/*.proto`, and their methods.
//!
//! Adjacent versions must read the same log. Add fields; never renumber or reuse them.

#![allow(missing_docs, reason = "the comments are in the .proto files")]

use std::ops::Range;

use bytes::Bytes;

use crate::delta::{Delta, unchecked_ranges};
use crate::page::{Position, Shape};
use crate::places::is_valid_name;

include!("../proto/generated.rs");

/// The name of the socket in the data directory on which the node accepts [`Request`]s.
pub const SOCKET: &str = "quorumlite.vfs";
/// A commit with more changed bytes than this is sent in chunks.
pub const CHUNK_BYTES: usize = 1 << 20;
/// The largest message on the socket.
pub const MAX_FRAME_BYTES: usize = 4 * CHUNK_BYTES;

/// The bytes of the first page that ordinary commits change: the size, the free list and the
/// version of SQLite (<https://www.sqlite.org/fileformat2.html#the_database_header>).
const BOOKKEEPING: [Range<usize>; 2] = [28..40, 96..100];

/// By their [entries](Permission::entry).
pub type Permissions = std::collections::BTreeMap<String, Permission>;

impl State {
    pub fn exists(&self) -> bool {
        self.page_count > 0
    }

    pub fn shape(&self) -> Shape {
        Shape { page_size: self.page_size, page_count: self.page_count }
    }

    pub fn position(&self) -> Position {
        Position { index: self.index, version: self.version, checksum: self.checksum }
    }

    /// Whether its commit creates, replaces or drops the database, and so needs no earlier pages.
    pub fn is_independent(&self) -> bool {
        self.id == self.version || !self.exists()
    }
}

impl Change {
    /// The state after the commit.
    pub fn result(&self) -> State {
        self.state.unwrap_or_default()
    }

    /// Whether it commits the first version of a database that did not exist.
    pub fn is_creation(&self) -> bool {
        self.base_version == 0 && self.result().exists() && !self.is_chunk
    }

    /// Whether it drops or replaces the data of an existing database.
    pub fn discards_data(&self) -> bool {
        let is_drop = self.state.is_some_and(|state| !state.exists());
        self.is_replacement || is_drop && self.renamed_to.is_empty()
    }

    /// This change, and for a rename the drop of the old name.
    pub fn with_old_name(&self) -> impl Iterator<Item = &Change> {
        std::iter::once(self).chain(self.renamed_from.as_deref())
    }

    /// The ranges of [`Delta::ranges`]. They may lie outside the database unless the change
    /// [fits](Change::fits).
    pub fn ranges(&self) -> impl Iterator<Item = (u32, usize, &[u8])> {
        unchecked_ranges(&self.delta)
    }

    /// The number of each changed page, once.
    pub(crate) fn page_numbers(&self) -> impl Iterator<Item = u32> {
        let mut last = 0;
        self.ranges().filter_map(move |(number, ..)| {
            let is_new = number != last;
            last = number;
            is_new.then_some(number)
        })
    }

    /// Whether it changes the schema or a setting. Every transaction reads those from the first
    /// page.
    pub fn changes_header(&self) -> bool {
        let is_bookkeeping = |start: usize, length: usize| {
            BOOKKEEPING.iter().any(|range| range.start <= start && start + length <= range.end)
        };
        let mut first_page = self.ranges().take_while(|(number, ..)| *number == 1);
        self.result().is_independent()
            || first_page.any(|(_, offset, bytes)| !is_bookkeeping(offset, bytes.len()))
    }

    /// The change as the log stores it. Its delta is compressed if that saves an eighth.
    pub fn compressed(self) -> Change {
        let compressed = lz4_flex::block::compress_prepend_size(&self.delta);
        if compressed.len() > self.delta.len() / 8 * 7 || self.delta.len() > MAX_FRAME_BYTES {
            return self;
        }
        Change { delta: Bytes::new(), compressed_delta: compressed, ..self }
    }

    /// Undoes [`Change::compressed`].
    ///
    /// # Errors
    /// `Malformed`.
    pub fn decompress(&mut self) -> crate::Result<()> {
        let compressed = std::mem::take(&mut self.compressed_delta);
        if compressed.is_empty() {
            return Ok(());
        }
        let (length, block) = compressed.split_first_chunk().ok_or(crate::Error::Malformed)?;
        let length = (u32::from_le_bytes(*length) as usize).min(MAX_FRAME_BYTES);
        let delta = lz4_flex::block::decompress(block, length);
        self.delta = delta.map_err(|_| crate::Error::Malformed)?.into();
        Ok(())
    }

    /// Whether every replica can apply it to a database in the state `base`.
    pub fn fits(&self, base: &State) -> bool {
        let state = self.result();
        let has_valid_delta = if state.exists() {
            Delta::parse(&self.delta).is_ok_and(|delta| delta.shape() == state.shape())
        } else {
            !self.is_chunk && self.chunks == 0
        };
        has_valid_delta
            && self.compressed_delta.is_empty()
            && is_valid_name(&self.database)
            && state.version != 0
            && self.base_checksum == base.checksum
            && (state.is_independent() || (state.id, state.page_size) == (base.id, base.page_size))
    }
}

impl Request {
    /// The database that this makes the one of its link, if it does.
    pub fn chosen_database(&self) -> Option<&str> {
        match self.call.as_ref()? {
            request::Call::Open(open) => Some(&open.database),
            request::Call::Resume(resume) => {
                Some(&resume.commit.as_ref()?.change.as_ref()?.database)
            }
            _ => None,
        }
    }
}

impl Commit {
    /// Whether it has nothing for the log, and only asks whether the transaction saw current data.
    pub fn is_confirmation(&self) -> bool {
        let has_pages = self.change.as_ref().is_some_and(|change| change.state.is_some());
        !has_pages && self.conditions.is_empty() && self.receipts.is_empty()
    }

    /// Whether it is a part of a large commit, and has no effect of its own.
    pub fn is_chunk(&self) -> bool {
        self.change.as_ref().is_some_and(|change| change.is_chunk)
    }

    /// The number by which it can be found in the log.
    pub fn log_id(&self) -> u64 {
        let state = self.change.as_ref().and_then(|change| change.state);
        state.map_or(self.id, |state| state.version)
    }
}
