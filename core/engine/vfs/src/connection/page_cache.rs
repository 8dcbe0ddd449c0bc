//! [`PageCache`]: what SQLite's page cache may hold.
//!
//! The VFS cannot look into that cache. It notes each page that SQLite reads or commits, and can
//! make SQLite drop all of them when a transaction begins.

const WORDS: usize = 512;

pub(super) struct PageCache {
    /// The version of the database that the pages belong to. `None` if they must be dropped.
    version: Option<u64>,
    /// A bit for each page number, modulo their count.
    pages: Box<[u64; WORDS]>,
    /// Some may be of a commit that is not known to have succeeded.
    pub(super) has_pending_pages: bool,
}

impl PageCache {
    pub(super) fn new() -> PageCache {
        PageCache { version: None, pages: Box::new([0; WORDS]), has_pending_pages: false }
    }

    /// Prepares for a transaction that reads `version`. Returns whether SQLite must drop its cache.
    pub(super) fn begin(&mut self, version: u64) -> bool {
        if self.has_pending_pages {
            self.invalidate();
        }
        self.has_pending_pages = false;
        let is_stale = self.version != Some(version);
        if is_stale {
            self.version = Some(version);
            self.pages.fill(0);
        }
        is_stale
    }

    /// Says that SQLite has committed `version`. Its cache has the new pages, so it stays valid.
    pub(super) fn commit(&mut self, version: u64) {
        if self.version.is_some() {
            self.version = Some(version);
        }
    }

    pub(super) fn invalidate(&mut self) {
        self.version = None;
    }

    pub(super) fn add(&mut self, number: u32) {
        self.pages[word_of(number)] |= bit_of(number);
    }

    /// It is also true for some pages that were never added.
    pub(super) fn may_have(&self, number: u32) -> bool {
        self.pages[word_of(number)] & bit_of(number) != 0
    }
}

fn word_of(number: u32) -> usize {
    number as usize / 64 % WORDS
}

fn bit_of(number: u32) -> u64 {
    1 << (number % 64)
}
