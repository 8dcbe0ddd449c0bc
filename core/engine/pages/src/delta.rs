//! [`Delta`]: the bytes that a transaction has changed.
//!
//! ```text
//! delta = page size: u32, page count: u32, range*
//! range = page number: u32, offset: u16, length - 1: u16, bytes
//! ```
//!
//! Numbers are little-endian. Pages beyond the page count are dropped, and new pages start as
//! zeros. A large transaction is a sequence of deltas with the same page count.

use std::ops::Range;

use crate::error::{Error, Result};
use crate::page::{FIXED_BYTES, Pages, Shape, page_checksum};

const HEADER: usize = 8;
/// Pages are compared in words of this size. A smaller gap would not pay for another range header.
const WORD: usize = 8;
/// Equal bytes are skipped in blocks of this size.
const BLOCK: usize = 8 * WORD;

/// An encoded delta whose ranges all lie within the database.
#[derive(Debug, Clone, Copy)]
pub struct Delta<'a> {
    shape: Shape,
    ranges: &'a [u8],
}

impl<'a> Delta<'a> {
    /// Checks `bytes`, which may come from another machine. The caller must limit the growth of the
    /// database, which takes no space in a delta.
    ///
    /// # Errors
    /// `Malformed`.
    pub fn parse(bytes: &'a [u8]) -> Result<Delta<'a>> {
        let (page_size, rest) = bytes.split_first_chunk().ok_or(Error::Malformed)?;
        let (page_count, ranges) = rest.split_first_chunk().ok_or(Error::Malformed)?;
        let [page_size, page_count] = [*page_size, *page_count].map(u32::from_le_bytes);
        let shape = Shape { page_size, page_count }.check()?;
        let mut rest = ranges;
        while !rest.is_empty() {
            let (number, offset, bytes) = next_range(&mut rest).ok_or(Error::Malformed)?;
            if !(1..=page_count).contains(&number)
                || number == shape.lock_page()
                || (number == 1 && offset < FIXED_BYTES)
                || offset + bytes.len() > page_size as usize
            {
                return Err(Error::Malformed);
            }
        }
        Ok(Delta { shape, ranges })
    }

    /// The shape of the database after this delta.
    pub fn shape(&self) -> Shape {
        self.shape
    }

    /// The page number, the offset within the page, and the new bytes of each changed range.
    pub fn ranges(&self) -> impl Iterator<Item = (u32, usize, &'a [u8])> + use<'a> {
        ranges(self.ranges)
    }
}

/// The ranges of the delta `bytes`, which may lie outside the database unless it has been parsed.
pub(crate) fn unchecked_ranges(bytes: &[u8]) -> impl Iterator<Item = (u32, usize, &[u8])> {
    ranges(bytes.get(HEADER..).unwrap_or_default())
}

fn ranges(mut rest: &[u8]) -> impl Iterator<Item = (u32, usize, &[u8])> {
    std::iter::from_fn(move || next_range(&mut rest))
}

fn next_range<'a>(rest: &mut &'a [u8]) -> Option<(u32, usize, &'a [u8])> {
    let (number, after) = rest.split_first_chunk()?;
    let (offset, after) = after.split_first_chunk()?;
    let (length, after) = after.split_first_chunk()?;
    let (bytes, after) = after.split_at_checked(usize::from(u16::from_le_bytes(*length)) + 1)?;
    *rest = after;
    Some((u32::from_le_bytes(*number), u16::from_le_bytes(*offset).into(), bytes))
}

/// Compares a transaction's pages with the state on which it ran.
///
/// The old pages are verified as they are read, so local damage cannot reach other replicas.
pub struct DeltaEncoder<'a, P: ?Sized> {
    base: &'a mut P,
    shape: Shape,
    checksum: u64,
    last_page: u32,
    old: Vec<u8>,
    encoded: Vec<u8>,
}

impl<'a, P: Pages + ?Sized> DeltaEncoder<'a, P> {
    /// Starts a delta that takes `base` to `page_count` pages.
    ///
    /// # Errors
    /// `Malformed` for a page count of 0, and those of [`Pages::read`].
    pub fn new(base: &'a mut P, page_count: u32) -> Result<Self> {
        let before = base.shape();
        let shape = Shape { page_count, ..before }.check()?;
        let mut old = before.zeros();
        let mut checksum =
            base.checksum().wrapping_sub(before.checksum()).wrapping_add(shape.checksum());
        for dropped in page_count + 1..=before.page_count {
            base.read(dropped, &mut old)?;
            checksum = checksum.wrapping_sub(page_checksum(dropped, &old));
        }
        Ok(DeltaEncoder { base, shape, checksum, last_page: 0, old, encoded: header(shape) })
    }

    /// Adds the new content of a page. Numbers must increase. A page beyond the new end is ignored,
    /// because SQLite may write one before it shrinks the database.
    ///
    /// # Errors
    /// `Malformed` for a wrong number or size, or another page size or journal mode in the first
    /// page. Also those of [`Pages::read`].
    pub fn add(&mut self, number: u32, page: &[u8]) -> Result<()> {
        let previous = std::mem::replace(&mut self.last_page, number);
        if number <= previous {
            return Err(Error::Malformed);
        }
        if number > self.shape.page_count || number == self.shape.lock_page() {
            return Ok(());
        }
        self.shape.check_page(number, page)?;
        if number <= self.base.shape().page_count {
            self.base.read(number, &mut self.old)?;
        } else {
            self.old.fill(0);
        }
        if number == 1 && page[..FIXED_BYTES] != self.old[..FIXED_BYTES] {
            return Err(Error::Malformed);
        }
        // With a rollback journal, each commit has the first page, which seldom differs.
        if page == self.old {
            return Ok(());
        }
        let change = page_checksum(number, page).wrapping_sub(page_checksum(number, &self.old));
        self.checksum = self.checksum.wrapping_add(change);
        for range in changed_ranges(&self.old, page) {
            self.encoded.extend(number.to_le_bytes());
            self.encoded.extend((range.start as u16).to_le_bytes());
            self.encoded.extend(((range.len() - 1) as u16).to_le_bytes());
            self.encoded.extend(&page[range]);
        }
        Ok(())
    }

    /// If the delta so far has at least `bytes`, returns it and starts another.
    pub fn take_chunk(&mut self, bytes: usize) -> Option<Vec<u8>> {
        let is_due = self.encoded.len() >= bytes.max(HEADER + 1);
        is_due.then(|| std::mem::replace(&mut self.encoded, header(self.shape)))
    }

    /// Returns the last delta, and the checksum of the database after it.
    pub fn finish(self) -> (Vec<u8>, u64) {
        (self.encoded, self.checksum)
    }
}

fn header(shape: Shape) -> Vec<u8> {
    [shape.page_size.to_le_bytes(), shape.page_count.to_le_bytes()].concat()
}

/// The runs of differing words, without the equal bytes at their ends.
fn changed_ranges<'a>(old: &'a [u8], new: &'a [u8]) -> impl Iterator<Item = Range<usize>> + 'a {
    let mut done = 0;
    std::iter::from_fn(move || {
        let blocks = pairs::<BLOCK>(&old[done..], &new[done..]);
        let skipped = done + BLOCK * blocks.take_while(|(old, new)| old == new).count();
        let differences = pairs::<WORD>(&old[skipped..], &new[skipped..])
            .map(|(old, new)| u64::from_le_bytes(*old) ^ u64::from_le_bytes(*new));
        let mut words = (skipped / WORD..).zip(differences);
        let differs = |(_, bits): &(usize, u64)| *bits != 0;
        let (first_word, first_bits) = words.find(differs)?;
        let rest_of_run = words.take_while(differs);
        let (last_word, last_bits) = rest_of_run.last().unwrap_or((first_word, first_bits));
        let start = first_word * WORD + first_bits.trailing_zeros() as usize / 8;
        done = (last_word + 1) * WORD;
        Some(start..done - last_bits.leading_zeros() as usize / 8)
    })
}

fn pairs<'a, const N: usize>(
    old: &'a [u8],
    new: &'a [u8],
) -> impl Iterator<Item = (&'a [u8; N], &'a [u8; N])> {
    old.as_chunks().0.iter().zip(new.as_chunks().0)
}
