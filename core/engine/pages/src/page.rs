//! Pages, their checksums, and the [`Position`] that names a state of the database.
//!
//! The offsets in the first page are those of <https://www.sqlite.org/fileformat2.html>.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::error::{Error, Result};

/// The first bytes of a database.
pub const MAGIC: &[u8; 16] = b"SQLite format 3\0";
/// The magic, the page size and the choice of WAL mode. No commit may change them, because the file
/// could not be opened again.
pub(crate) const FIXED_BYTES: usize = 20;
/// The change counter, and its copy that shows whether the page count is valid.
pub(crate) const CHANGE_COUNTERS: [usize; 2] = [24, 92];
const ROLLBACK_BIT: u8 = 0x80;
/// SQLite locks the bytes from this offset of the database file, and stores nothing in their page.
pub(crate) const LOCK_OFFSET: u64 = 1 << 30;

/// A state of a database, after some commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// The commit's place in the caller's log. It increases with each commit, and may skip numbers.
    pub index: u64,
    /// The caller's ID for the commit. This crate only passes it on to readers.
    pub version: u64,
    /// The checksum of the whole database: see [`Pages::checksum`].
    pub checksum: u64,
}

/// The size and the number of a database's pages. Pages are numbered from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shape {
    /// In bytes: a power of two from 512 to 65,536.
    pub page_size: u32,
    /// At least 1.
    pub page_count: u32,
}

/// One state of a database.
pub trait Pages {
    /// The size and the number of its pages.
    fn shape(&self) -> Shape;

    /// The wrapping sum of [`Shape::checksum`] and of the [`page_checksum`] of every page.
    fn checksum(&self) -> u64;

    /// Fills `page`, which has the page size, with the page `number`.
    ///
    /// # Errors
    /// `DamagedPage`; `Malformed` if there is no such page; `Io`.
    fn read(&mut self, number: u32, page: &mut [u8]) -> Result<()>;
}

/// The checksum of the page `number`. It is 0 for a page of zeros, which a new page is.
///
/// A CRC would not do: in a sum of CRCs, the same change to two pages can cancel out.
pub fn page_checksum(number: u32, page: &[u8]) -> u64 {
    if page.chunks(512).all(|chunk| *chunk == [0; 512]) {
        0
    } else {
        xxh3_64_with_seed(page, number.into())
    }
}

impl Shape {
    /// The shape's share of [`Pages::checksum`], which tells trailing pages of zeros from none.
    pub fn checksum(self) -> u64 {
        xxh3_64_with_seed(&self.page_count.to_le_bytes(), self.page_size.into())
    }

    /// The size of the database in bytes.
    pub fn bytes(self) -> u64 {
        u64::from(self.page_count) * u64::from(self.page_size)
    }

    pub(crate) fn check(self) -> Result<Shape> {
        let is_valid = is_page_size(self.page_size) && (1..u32::MAX).contains(&self.page_count);
        is_valid.then_some(self).ok_or(Error::Malformed)
    }

    /// Checks that the database has a page `number`, and that `page` has its size.
    pub(crate) fn check_page(self, number: u32, page: &[u8]) -> Result<()> {
        let fits = (1..=self.page_count).contains(&number) && page.len() == self.page_size as usize;
        fits.then_some(()).ok_or(Error::Malformed)
    }

    /// The page at [`LOCK_OFFSET`]. It counts as zeros, and is never read or written.
    pub(crate) fn lock_page(self) -> u32 {
        (LOCK_OFFSET / u64::from(self.page_size)) as u32 + 1
    }

    pub(crate) fn zeros(self) -> Vec<u8> {
        vec![0; self.page_size as usize]
    }
}

pub(crate) fn is_page_size(bytes: u32) -> bool {
    bytes.is_power_of_two() && (512..=65_536).contains(&bytes)
}

pub(crate) fn sum_of_checksums(checksums: &[u64]) -> u64 {
    checksums.iter().fold(0, |sum, checksum| sum.wrapping_add(*checksum))
}

/// SQLite stores a page size in 16 bits, with 1 for 65,536.
pub(crate) fn pack_page_size(page_size: u32) -> u16 {
    (page_size & 0xff00 | page_size >> 16) as u16
}

pub(crate) fn unpack_page_size(packed: u16) -> u32 {
    if packed == 1 { 65_536 } else { packed.into() }
}

/// The only page of a database in WAL mode that has no tables. Every replica starts from these
/// bytes, so they must never change.
pub(crate) fn empty_database(page_size: u32) -> Vec<u8> {
    let mut page = vec![0; page_size as usize];
    page[..16].copy_from_slice(MAGIC);
    page[16..18].copy_from_slice(&pack_page_size(page_size).to_be_bytes());
    // The versions for WAL mode, no reserved bytes, and the fixed payload fractions.
    page[18..24].copy_from_slice(&[2, 2, 0, 64, 32, 32]);
    // The page count.
    page[31] = 1;
    // The schema table is a leaf without cells, whose content begins at the end of the page.
    page[100] = 13;
    page[105..107].copy_from_slice(&(page_size as u16).to_be_bytes());
    page
}

/// Whether the application has chosen WAL mode for the database whose first page begins with
/// `header`.
///
/// The file itself is always in WAL mode, in which SQLite ignores the change counter. The counter's
/// highest bit therefore records a rollback journal, and the choice travels with every copy of the
/// pages.
pub fn shows_wal(header: &[u8]) -> bool {
    header[CHANGE_COUNTERS[0]] & ROLLBACK_BIT == 0
}

/// Sets what [`shows_wal`] returns.
pub fn set_shows_wal(header: &mut [u8], shows_wal: bool) {
    for at in CHANGE_COUNTERS {
        header[at] = if shows_wal { header[at] & !ROLLBACK_BIT } else { header[at] | ROLLBACK_BIT };
    }
}

/// A database without tables, with this page size. A new database starts from it.
pub struct EmptyDatabase(pub u32);

impl Pages for EmptyDatabase {
    fn shape(&self) -> Shape {
        Shape { page_size: self.0, page_count: 1 }
    }

    fn checksum(&self) -> u64 {
        let page = self.shape().check().map(|_| empty_database(self.0)).unwrap_or_default();
        self.shape().checksum().wrapping_add(page_checksum(1, &page))
    }

    fn read(&mut self, number: u32, page: &mut [u8]) -> Result<()> {
        self.shape().check()?.check_page(number, page)?;
        page.copy_from_slice(&empty_database(self.0));
        Ok(())
    }
}
