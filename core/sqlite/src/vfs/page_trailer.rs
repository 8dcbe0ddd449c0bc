//! The checksum of a page in the main file: a marker, then the CRC32C of everything before it, in
//! SQLite's reserved bytes (<https://www.sqlite.org/fileformat2.html#reserved_bytes_per_page>).
//!
//! The page number is not included, so a transfer can reuse a page at any offset.

use quorumlite_base::env::InjectedBug;

use crate::runtime::context::{self, Scoped};

/// The page size of every replica.
pub(crate) const PAGE: usize = 4096;
/// The trailer's size. With 8, SQLite's checksum extension would claim the file.
pub(crate) const RESERVE: u8 = 10;

/// Not UTF-8, so that the schema of a file without checksums does not contain it.
const MARKER: [u8; 6] = *b"\xffQLC\xfe\x01";
const MARKER_AT: usize = PAGE - RESERVE as usize;
const CRC_AT: usize = PAGE - 4;

/// Whether a database header declares pages with room for a trailer.
pub(crate) fn is_reserved(header: &[u8]) -> bool {
    matches!(header.get(16..21), Some([0x10, 0, _, _, RESERVE]))
}

/// Whether a file with this first page has checksums. One flipped bit cannot hide both signs.
pub(super) fn is_expected(first: &[u8; PAGE]) -> bool {
    is_reserved(first) || first[MARKER_AT..CRC_AT] == MARKER
}

/// A copy of `page` with its trailer; `None` if it is not one page.
pub(crate) fn stamped(page: &[u8]) -> Option<[u8; PAGE]> {
    let mut page: [u8; PAGE] = page.try_into().ok()?;
    page[MARKER_AT..CRC_AT].copy_from_slice(&MARKER);
    let crc = crc32c::crc32c(&page[..CRC_AT]);
    page[CRC_AT..].copy_from_slice(&crc.to_le_bytes());
    Some(page)
}

pub(super) fn is_valid(page: &[u8]) -> bool {
    page.len() == PAGE && page[CRC_AT..] == crc32c::crc32c(&page[..CRC_AT]).to_le_bytes()
        || InjectedBug::SkipPageChecksum.is_active()
}

/// SQLite never writes the lock page, and may skip free pages.
pub(crate) fn is_valid_or_unwritten(page: &[u8]) -> bool {
    is_valid(page) || page.iter().all(|byte| *byte == 0)
}

/// Declares whether the files that this thread opens will reserve trailers. When SQLite fills an
/// empty file, it writes the header last.
pub(crate) fn expect_in_new_files(expected: bool) -> Scoped<bool> {
    context::scoped(|c| &c.stamps_new_files, expected)
}
