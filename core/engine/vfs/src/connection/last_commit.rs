//! [`LastCommit`]: the pages of a connection's own last commit, which its next one often changes
//! again.
//!
//! They are never stale, because they are used only for their version, and no other state has that.
//! They need no verification, because they are the very bytes from which the commit was encoded.

use quorumlite_pages::{Error, Pages, Result, Shape};

use crate::header::Header;
use crate::snapshot::Snapshot;

/// Of a larger commit, only the first pages are kept.
const MAX_BYTES: usize = 32 << 10;

#[derive(Default)]
pub(super) struct LastCommit {
    /// 0 before the first commit.
    pub(super) version: u64,
    pages: Vec<(u32, Box<[u8]>)>,
}

/// The pages on which a commit is encoded.
pub(super) struct Base<'a> {
    pub(super) last_commit: &'a LastCommit,
    pub(super) snapshot: &'a mut Snapshot,
}

impl LastCommit {
    /// Keeps the new content of a page, if there is room.
    pub(super) fn add(&mut self, number: u32, page: &[u8]) {
        if (self.pages.len() + 1) * page.len() <= MAX_BYTES {
            self.pages.push((number, page.into()));
        }
    }

    /// The page `number` of `version`, if this has it.
    pub(super) fn page(&self, version: u64, number: u32) -> Option<&[u8]> {
        let (_, page) = self.pages.iter().find(|(kept, _)| *kept == number)?;
        (version == self.version).then_some(page)
    }

    /// The header of `version`, if this has it.
    pub(super) fn header(&self, version: u64) -> Option<Header> {
        self.page(version, 1)?.first_chunk().copied()
    }
}

impl Base<'_> {
    /// Whether a commit of the pages `numbers` that ends with `shape` reads nothing from the files.
    pub(super) fn is_in_memory(&self, shape: Shape, numbers: &[u32]) -> bool {
        let base = self.snapshot.state;
        let is_known = |number: &u32| {
            *number > base.page_count || self.last_commit.page(base.version, *number).is_some()
        };
        shape.page_count >= base.page_count && numbers.iter().all(is_known)
    }
}

impl Pages for Base<'_> {
    fn shape(&self) -> Shape {
        self.snapshot.shape()
    }

    fn checksum(&self) -> u64 {
        self.snapshot.checksum()
    }

    fn read(&mut self, number: u32, page: &mut [u8]) -> Result<()> {
        match self.last_commit.page(self.snapshot.state.version, number) {
            Some(kept) => page.copy_from_slice(kept),
            None if self.snapshot.is_pinned() => self.snapshot.read(number, page)?,
            None => return Err(Error::NotOpen),
        }
        Ok(())
    }
}
