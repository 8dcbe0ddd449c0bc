//! B-tree pages and their cells: <https://www.sqlite.org/fileformat2.html#b_tree_pages>.

use std::ops::Range;

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_pages::Pages;

/// The size of the database header, which precedes the b-tree in page 1.
pub(crate) const HEADER: usize = 100;
/// SQLite refuses deeper trees too.
const MAX_DEPTH: usize = 20;

pub(crate) fn damaged(page: u32) -> Error {
    let message = format!("the database is malformed at page {page}");
    Error::new(ErrorCode::CorruptionPages, message)
}

/// Takes a variable-length integer from the front of `bytes`.
pub(crate) fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for _ in 0..8 {
        let byte = *bytes.split_off_first()?;
        value = value << 7 | u64::from(byte & 0x7f);
        if byte < 0x80 {
            return Some(value);
        }
    }
    Some(value << 8 | u64::from(*bytes.split_off_first()?))
}

fn u16_at(bytes: &[u8], at: usize) -> Option<usize> {
    Some(u16::from_be_bytes(*bytes.get(at..)?.first_chunk()?).into())
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_be_bytes(*bytes.get(at..)?.first_chunk()?))
}

#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) enum Encoding {
    #[default]
    Utf8,
    Utf16Le,
    Utf16Be,
}

/// What the meaning of a page's bytes depends on.
#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) struct Format {
    page_size: usize,
    /// The page size without the reserved bytes. At least 480.
    usable: usize,
    pub encoding: Encoding,
}

impl Format {
    pub(crate) fn of(first_page: &[u8]) -> Result<Format> {
        let encoding = match u32_at(first_page, 56) {
            // It is 0 until the first table is created.
            Some(0 | 1) => Encoding::Utf8,
            Some(2) => Encoding::Utf16Le,
            Some(3) => Encoding::Utf16Be,
            _ => return Err(damaged(1)),
        };
        let page_size = first_page.len();
        let usable = page_size.saturating_sub(first_page[20].into());
        if usable < 480 { Err(damaged(1)) } else { Ok(Format { page_size, usable, encoding }) }
    }
}

/// A database for one walk, which reads no page twice. Counting the reads therefore ends any cycle.
pub(crate) struct File<'a> {
    pages: &'a mut dyn Pages,
    pub format: Format,
    reads_left: u32,
}

impl<'a> File<'a> {
    pub(crate) fn new(pages: &'a mut dyn Pages, format: Format) -> File<'a> {
        File { reads_left: pages.shape().page_count, pages, format }
    }

    fn read(&mut self, number: u32) -> Result<Vec<u8>> {
        if self.reads_left == 0 || !(1..=self.pages.shape().page_count).contains(&number) {
            return Err(damaged(number));
        }
        self.reads_left -= 1;
        let mut page = vec![0; self.format.page_size];
        self.pages.read(number, &mut page)?;
        page.truncate(self.format.usable);
        Ok(page)
    }

    /// The number of the next page of the chain or 0, and the page, whose content starts at byte 4.
    pub(crate) fn overflow(&mut self, number: u32) -> Result<(u32, Vec<u8>)> {
        let page = self.read(number)?;
        Ok((u32_at(&page, 0).unwrap_or_default(), page))
    }

    pub(crate) fn node(&mut self, number: u32) -> Result<Node> {
        let page = self.read(number)?;
        let start = if number == 1 { HEADER } else { 0 };
        let (is_leaf, has_rowids) = match page[start] {
            2 => (false, false),
            5 => (false, true),
            10 => (true, false),
            13 => (true, true),
            _ => return Err(damaged(number)),
        };
        let count = u16_at(&page, start + 3).unwrap_or_default();
        let pointers = start + if is_leaf { 8 } else { 12 };
        Ok(Node { number, page, pointers, count, is_leaf, has_rowids })
    }
}

/// A page of a b-tree.
pub(crate) struct Node {
    number: u32,
    pub page: Vec<u8>,
    /// The offset of the array of cell offsets.
    pointers: usize,
    count: usize,
    is_leaf: bool,
    has_rowids: bool,
}

/// Where a row is stored.
#[derive(Clone)]
pub(crate) struct Cell {
    pub rowid: Option<i64>,
    /// The size of the record in bytes.
    pub size: usize,
    /// The part of the record that is in the b-tree page.
    pub local: Range<usize>,
    /// The first page of the rest, or 0.
    pub overflow: u32,
}

impl Node {
    pub(crate) fn children(&self) -> usize {
        if self.is_leaf { 0 } else { self.count + 1 }
    }

    /// Interior pages hold rows only in a WITHOUT ROWID table.
    pub(crate) fn rows(&self) -> usize {
        if self.is_leaf || !self.has_rowids { self.count } else { 0 }
    }

    pub(crate) fn child(&self, index: usize) -> Result<u32> {
        let at = if index == self.count { Some(self.pointers - 4) } else { self.offset(index) };
        at.and_then(|at| u32_at(&self.page, at)).ok_or_else(|| damaged(self.number))
    }

    pub(crate) fn row(&self, index: usize) -> Result<Cell> {
        self.cell(index).ok_or_else(|| damaged(self.number))
    }

    fn offset(&self, index: usize) -> Option<usize> {
        u16_at(&self.page, self.pointers + 2 * index)
    }

    fn cell(&self, index: usize) -> Option<Cell> {
        let mut rest = self.page.get(self.offset(index)? + if self.is_leaf { 0 } else { 4 }..)?;
        let size = varint(&mut rest).filter(|size| *size < 1 << 31)? as usize;
        let rowid = if self.has_rowids { Some(varint(&mut rest)? as i64) } else { None };
        let usable = self.page.len();
        let most = if self.has_rowids { usable - 35 } else { (usable - 12) * 64 / 255 - 23 };
        let mut length = size;
        let mut overflow = 0;
        if size > most {
            let least = (usable - 12) * 32 / 255 - 23;
            let filled = least + (size - least) % (usable - 4);
            length = if filled <= most { filled } else { least };
            overflow = u32_at(rest, length).filter(|page| *page != 0)?;
        }
        let start = usable - rest.len();
        (length <= rest.len()).then_some(Cell {
            rowid,
            size,
            local: start..start + length,
            overflow,
        })
    }
}

/// Visits the rows of a tree in the order of their keys.
pub(crate) struct Cursor<'a> {
    pub file: File<'a>,
    /// Accepts the subtrees to leave out.
    skip: &'a dyn Fn(u32) -> bool,
    backwards: bool,
    /// The pages from the root to the current row, each with the number of its entries visited.
    path: Vec<(Node, usize)>,
    /// The current row, or `None` after the last.
    pub cell: Option<Cell>,
}

impl<'a> Cursor<'a> {
    /// Starts at the first row. A `root` of 0 is an empty tree.
    pub(crate) fn new(
        mut file: File<'a>,
        root: u32,
        skip: &'a dyn Fn(u32) -> bool,
        backwards: bool,
    ) -> Result<Cursor<'a>> {
        let path = if root == 0 || skip(root) { Vec::new() } else { vec![(file.node(root)?, 0)] };
        let mut cursor = Cursor { file, skip, backwards, path, cell: None };
        cursor.advance().map(|()| cursor)
    }

    pub(crate) fn advance(&mut self) -> Result<()> {
        while let Some((node, visited)) = self.path.last_mut() {
            let entries = node.children() + node.rows();
            if *visited == entries {
                self.path.pop();
                continue;
            }
            let entry = if self.backwards { entries - 1 - *visited } else { *visited };
            *visited += 1;
            let alternates = !node.is_leaf && !node.has_rowids;
            let index = if alternates { entry / 2 } else { entry };
            if node.is_leaf || alternates && entry % 2 == 1 {
                self.cell = Some(node.row(index)?);
                return Ok(());
            }
            let child = node.child(index)?;
            if !(self.skip)(child) {
                if self.path.len() == MAX_DEPTH {
                    return Err(damaged(child));
                }
                self.path.push((self.file.node(child)?, 0));
            }
        }
        self.cell = None;
        Ok(())
    }

    /// The number of the page that has the current row.
    pub(crate) fn page(&self) -> u32 {
        self.path.last().map_or(0, |(node, _)| node.number)
    }

    fn local(&self) -> &[u8] {
        match (self.path.last(), &self.cell) {
            (Some((node, _)), Some(cell)) => &node.page[cell.local.clone()],
            _ => &[],
        }
    }

    /// Whether both are at rows that are known to be equal without reading their overflow.
    pub(crate) fn is_at_same_row(&self, other: &Cursor<'_>) -> bool {
        let (Some(a), Some(b)) = (&self.cell, &other.cell) else { return false };
        (a.rowid, a.size, a.overflow) == (b.rowid, b.size, b.overflow)
            && (a.overflow == 0 || (self.skip)(a.overflow))
            && self.file.format == other.file.format
            && self.local() == other.local()
    }

    /// The record of the current row. It grows as pages are read, because its size may be false.
    pub(crate) fn record(&mut self) -> Result<Vec<u8>> {
        let (size, mut next) = self.cell.as_ref().map_or((0, 0), |cell| (cell.size, cell.overflow));
        let mut record = self.local().to_vec();
        while record.len() < size {
            let page;
            (next, page) = self.file.overflow(next)?;
            record.extend_from_slice(&page[4..page.len().min(4 + size - record.len())]);
        }
        Ok(record)
    }
}
