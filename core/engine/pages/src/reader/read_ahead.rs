//! [`ReadAhead`]: reads many pages with one system call, for a scan or a large value.
//!
//! Its pages may be stale or torn, because a checkpoint can overwrite those that the snapshot has in
//! the WAL. They count only if they have the right checksum, as any page of the file does.

use crate::file::File;
use crate::page::Shape;

/// It stays within the processor's cache.
const MAX_BYTES: u32 = 64 << 10;
/// Fewer pages are read one by one.
const MIN_PAGES: u32 = 4;
/// The pages of other tables and of indexes may lie between those of a scan.
const MAX_STEP: u32 = 4;

#[derive(Default)]
pub(super) struct ReadAhead {
    /// The number of the page that was asked for last.
    last: u32,
    /// How many pages the next read gets. Each consecutive page adds one, and each gap takes one.
    streak: u32,
    /// The number of the first of `pages`.
    first: u32,
    pages: Vec<u8>,
}

impl ReadAhead {
    /// The unverified page `number` of `file`, or `None` if the caller should read it alone.
    pub(super) fn page(&mut self, file: &File, shape: Shape, number: u32) -> Option<&[u8]> {
        self.streak = match number.wrapping_sub(self.last) {
            1 => (self.streak + 1).min(MAX_BYTES / shape.page_size),
            2..=MAX_STEP => self.streak.saturating_sub(1),
            _ => 0,
        };
        self.last = number;
        let page_size = shape.page_size as usize;
        let count = (self.pages.len() / page_size) as u32;
        if !(self.first..self.first + count).contains(&number) {
            self.fill(file, shape, number)?;
        }
        self.pages.chunks_exact(page_size).nth((number - self.first) as usize)
    }

    fn fill(&mut self, file: &File, shape: Shape, first: u32) -> Option<()> {
        // Windows refuses to read the bytes that SQLite locks.
        let before_lock = shape.lock_page().checked_sub(first).unwrap_or(u32::MAX);
        let count = self.streak.min(shape.page_count - first + 1).min(before_lock);
        if count < MIN_PAGES {
            return None;
        }
        self.first = first;
        self.pages.resize((count * shape.page_size) as usize, 0);
        let offset = u64::from(first - 1) * u64::from(shape.page_size);
        // The fault may be in a page that nobody needs.
        file.read(offset, &mut self.pages).inspect_err(|_| self.pages.clear()).ok()
    }
}
