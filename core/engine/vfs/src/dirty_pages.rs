//! [`DirtyPages`]: what SQLite has written to the database file, when it uses a rollback journal.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use quorumlite_base::error::Result;

use crate::spool::Spool;

/// The written pages, which outlast their commit until the snapshot ends or includes it.
pub(crate) struct DirtyPages {
    spool: Spool,
    /// The unit of storage. It is not the page size of a `VACUUM` that changes that.
    block_size: usize,
    /// The place of each block in the spool. Blocks are numbered from 1.
    offsets: BTreeMap<u32, u64>,
    /// The blocks that were written since the last commit.
    pub(crate) uncommitted: BTreeSet<u32>,
    /// The size of the file in bytes, if SQLite has changed it.
    pub(crate) file_size: Option<u64>,
}

impl DirtyPages {
    pub(crate) fn new(spool: Spool) -> DirtyPages {
        DirtyPages {
            spool,
            block_size: 0,
            offsets: BTreeMap::new(),
            uncommitted: BTreeSet::new(),
            file_size: None,
        }
    }

    /// `page_size` is 0 if the database is new.
    pub(crate) fn write(&mut self, offset: u64, bytes: &[u8], page_size: usize) -> Result<()> {
        if self.offsets.is_empty() {
            self.block_size = if page_size == 0 { bytes.len().max(512) } else { page_size };
        }
        for Part { number, within, range } in split(offset, bytes.len(), self.block_size) {
            let end = self.spool.len().next_multiple_of(self.block_size as u64);
            let start = self.offsets.get(&number).copied().unwrap_or(end);
            self.spool.write(start + within as u64, &bytes[range])?;
            self.offsets.insert(number, start);
            self.uncommitted.insert(number);
        }
        Ok(())
    }

    /// Copies the written parts of the file from `offset` on into `buffer`, and lets `other` fill
    /// the rest, given each part's offset.
    pub(crate) fn read(
        &mut self,
        offset: u64,
        buffer: &mut [u8],
        mut other: impl FnMut(u64, &mut [u8]) -> Result<()>,
    ) -> Result<()> {
        if self.offsets.is_empty() {
            return other(offset, buffer);
        }
        for Part { number, within, range } in split(offset, buffer.len(), self.block_size) {
            match self.offsets.get(&number) {
                Some(start) => _ = self.spool.read(start + within as u64, &mut buffer[range])?,
                None => other(offset + range.start as u64, &mut buffer[range])?,
            }
        }
        Ok(())
    }

    /// As [`DirtyPages::read`], with zeros for the rest.
    pub(crate) fn read_written(&mut self, offset: u64, buffer: &mut [u8]) -> Result<()> {
        self.read(offset, buffer, |_, rest| {
            rest.fill(0);
            Ok(())
        })
    }

    pub(crate) fn truncate(&mut self, file_size: u64) {
        let first_dropped = file_size.div_ceil(self.block_size.max(1) as u64).min(u32::MAX.into());
        self.offsets.split_off(&(first_dropped as u32).saturating_add(1));
        self.uncommitted.retain(|number| self.offsets.contains_key(number));
        self.file_size = Some(file_size);
    }

    pub(crate) fn clear(&mut self) {
        if self.file_size.take().is_some() {
            self.offsets.clear();
            self.uncommitted.clear();
            self.spool.truncate(0);
        }
    }
}

/// The bytes of a read or write that lie within one page.
pub(crate) struct Part {
    /// The number of the page.
    pub(crate) number: u32,
    /// The offset within the page.
    pub(crate) within: usize,
    /// The place in the caller's buffer.
    pub(crate) range: Range<usize>,
}

/// Divides the `len` bytes from `offset` of a file among its pages of `page_size`.
pub(crate) fn split(offset: u64, len: usize, page_size: usize) -> impl Iterator<Item = Part> {
    let mut done = 0;
    std::iter::from_fn(move || {
        if done == len {
            return None;
        }
        let at = offset + done as u64;
        let number = (at / page_size as u64) as u32 + 1;
        let within = (at % page_size as u64) as usize;
        let start = done;
        done = len.min(start + page_size - within);
        Some(Part { number, within, range: start..done })
    })
}
