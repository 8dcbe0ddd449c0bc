//! The format of SQLite's write-ahead log (<https://www.sqlite.org/fileformat2.html#walformat>).
//!
//! After the header come frames, numbered from 1, each with one page. A frame's checksum continues
//! that of the previous frame, so the valid frames always form a prefix of the file.

use quorumlite_base::env;

use crate::error::{Error, Result};
use crate::file::{File, at};
use crate::page::{Shape, is_page_size};

/// The lowest bit says whether checksums read their words as big-endian.
pub(crate) const MAGIC: u32 = 0x377f_0682;
/// The version of the WAL and of its index.
pub(crate) const FORMAT_VERSION: u32 = 3_007_000;
const HEADER: usize = 32;
pub(crate) const FRAME_HEADER: usize = 24;

pub(crate) type Checksum = [u32; 2];

/// The WAL up to some frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WalState {
    /// The page size and page count of the database.
    pub(crate) shape: Shape,
    /// The number of frames.
    pub(crate) frames: u32,
    /// Sets this WAL's frames apart from older ones in the same file.
    pub(crate) salt: [u8; 8],
    pub(crate) is_big_endian: bool,
    /// The checksum of the last frame, or else of the header.
    pub(crate) checksum: Checksum,
}

/// The committed content of a WAL file.
pub(crate) struct Recovered {
    pub(crate) state: WalState,
    /// The page number of each frame.
    pub(crate) pages: Vec<u32>,
}

impl WalState {
    /// A WAL without frames, and with a new salt.
    pub(crate) fn empty(shape: Shape, file: &File) -> Result<WalState> {
        let salt = env::random::u64().map_err(std::io::Error::other).map_err(at(file.path()))?;
        let salt = salt.to_be_bytes();
        let is_big_endian = cfg!(target_endian = "big");
        let state = WalState { shape, frames: 0, salt, is_big_endian, checksum: [0; 2] };
        Ok(WalState { checksum: stored_checksum(&state.header()), ..state })
    }

    pub(crate) fn header(&self) -> Vec<u8> {
        let fields =
            [MAGIC | u32::from(self.is_big_endian), FORMAT_VERSION, self.shape.page_size, 0];
        let mut header = [fields.map(u32::to_be_bytes).as_flattened(), &self.salt].concat();
        let checksum = add_to_checksum([0; 2], &header, self.is_big_endian);
        header.extend(checksum.map(u32::to_be_bytes).as_flattened());
        header
    }

    /// The size of the file up to the end of `frame`.
    pub(crate) fn end_of(&self, frame: u32) -> u64 {
        HEADER as u64 + u64::from(frame) * (FRAME_HEADER as u64 + u64::from(self.shape.page_size))
    }

    /// Adds the next frame to `output`. A commit frame stores the page count of
    /// [`WalState::shape`].
    pub(crate) fn append(
        &mut self,
        number: u32,
        page: &[u8],
        is_commit: bool,
        output: &mut Vec<u8>,
    ) {
        let fields =
            [number, if is_commit { self.shape.page_count } else { 0 }].map(u32::to_be_bytes);
        self.checksum = self.frame_checksum(self.checksum, fields.as_flattened(), page);
        self.frames += 1;
        let checksum = self.checksum.map(u32::to_be_bytes);
        for part in [fields.as_flattened(), &self.salt, checksum.as_flattened(), page] {
            output.extend(part);
        }
    }

    /// Reads the page of `frame`, without verifying it.
    pub(crate) fn read(&self, file: &File, frame: u32, page: &mut [u8]) -> Result<()> {
        file.read(self.end_of(frame - 1) + FRAME_HEADER as u64, page)
    }

    /// Reads the page of `frame`, and verifies that it is an intact page `number` of this WAL.
    pub(crate) fn read_verified(
        &self,
        file: &File,
        frame: u32,
        number: u32,
        page: &mut [u8],
        buffer: &mut Vec<u8>,
    ) -> Result<()> {
        // One read, from the checksum before this frame, is faster than three that skip a page.
        let before_end =
            if frame == 1 { HEADER as u64 } else { self.end_of(frame - 2) + FRAME_HEADER as u64 };
        buffer.resize((self.end_of(frame) - before_end + 8) as usize, 0);
        file.read(before_end - 8, buffer)?;
        let (before, rest) = buffer.split_at(buffer.len() - page.len() - FRAME_HEADER);
        let (header, content) = rest.split_at(FRAME_HEADER);
        page.copy_from_slice(content);
        if word(header, 0) == number && self.is_valid(stored_checksum(&before[..8]), header, page) {
            Ok(())
        } else {
            Err(Error::DamagedPage(number))
        }
    }

    fn is_valid(&self, before: Checksum, header: &[u8], page: &[u8]) -> bool {
        header[8..16] == self.salt
            && word(header, 0) != 0
            && self.frame_checksum(before, &header[..8], page) == stored_checksum(header)
    }

    fn frame_checksum(&self, before: Checksum, fields: &[u8], page: &[u8]) -> Checksum {
        let checksum = add_to_checksum(before, fields, self.is_big_endian);
        add_to_checksum(checksum, page, self.is_big_endian)
    }
}

/// Finds the last commit, as SQLite's recovery does. Returns `None` if there is none.
pub(crate) fn recover(file: &File) -> Result<Option<Recovered>> {
    let header = file.read_array::<HEADER>(0)?;
    let is_big_endian = word(&header, 0) & 1 == 1;
    let page_size = word(&header, 8);
    let checksum = add_to_checksum([0; 2], &header[..HEADER - 8], is_big_endian);
    if [word(&header, 0) & !1, word(&header, 4)] != [MAGIC, FORMAT_VERSION]
        || !is_page_size(page_size)
        || checksum != stored_checksum(&header)
    {
        return Ok(None);
    }
    let shape = Shape { page_size, page_count: 0 };
    let salt = std::array::from_fn(|i| header[16 + i]);
    let mut state = WalState { shape, frames: 0, salt, is_big_endian, checksum };
    let mut committed = None;
    let mut pages = Vec::new();
    let mut frame = vec![0; FRAME_HEADER + page_size as usize];
    let length = file.len()?;
    while state.end_of(state.frames + 1) <= length {
        file.read(state.end_of(state.frames), &mut frame)?;
        let (header, page) = frame.split_at(FRAME_HEADER);
        if !state.is_valid(state.checksum, header, page) {
            break;
        }
        pages.push(word(header, 0));
        state.frames += 1;
        state.checksum = stored_checksum(header);
        state.shape.page_count = word(header, 4);
        if state.shape.page_count != 0 {
            committed = Some(state);
        }
    }
    Ok(committed.map(|state| {
        pages.truncate(state.frames as usize);
        Recovered { state, pages }
    }))
}

/// Continues SQLite's checksum over `bytes`, whose length is a multiple of 8.
pub(crate) fn add_to_checksum(
    [mut a, mut b]: Checksum,
    bytes: &[u8],
    is_big_endian: bool,
) -> Checksum {
    let read =
        |word| if is_big_endian { u32::from_be_bytes(word) } else { u32::from_le_bytes(word) };
    for &[first, second] in bytes.as_chunks::<4>().0.as_chunks::<2>().0 {
        a = a.wrapping_add(read(first)).wrapping_add(b);
        b = b.wrapping_add(read(second)).wrapping_add(a);
    }
    [a, b]
}

/// The checksum at the end of a header.
fn stored_checksum(header: &[u8]) -> Checksum {
    [word(header, header.len() - 8), word(header, header.len() - 4)]
}

fn word(bytes: &[u8], at: usize) -> u32 {
    u32::from_be_bytes(std::array::from_fn(|i| bytes[at + i]))
}
