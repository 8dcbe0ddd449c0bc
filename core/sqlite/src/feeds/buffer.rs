//! [`Buffer`]: the records of one command for one feed, until the command has succeeded.

use std::borrow::Cow;
use std::ffi::{CStr, c_int};

use quorumlite_base::error::{Error, Result};
use rusqlite::ffi;

use crate::runtime::internal::sqlite_io_error;
use crate::vfs::scratch::ScratchFile;

/// The size limit of a record with more than one change. Part of the replicated format.
pub(super) const RECORD_BYTES: usize = 256 << 10;
/// The most bytes that stay in memory if there is a scratch file.
const MEMORY_BYTES: usize = 1 << 20;

/// The VFS of scratch files, or `None` to keep everything in memory.
pub(crate) type ScratchVfs = Option<&'static CStr>;

/// The content is the first `spilled` bytes of `file`, followed by `tail`.
#[derive(Default)]
pub(super) struct Buffer {
    vfs: ScratchVfs,
    file: Option<ScratchFile>,
    spilled: usize,
    tail: Vec<u8>,
    /// The offset of each record.
    starts: Vec<usize>,
    /// The last header of the last record; empty if it is unknown.
    header: Vec<u8>,
}

impl Buffer {
    pub(super) fn new(vfs: ScratchVfs) -> Buffer {
        Buffer { vfs, ..Buffer::default() }
    }

    pub(super) fn len(&self) -> usize {
        self.spilled + self.tail.len()
    }

    pub(super) fn record_count(&self) -> usize {
        self.starts.len()
    }

    /// Appends `item`, preceded by `header` unless that is already in effect.
    pub(super) fn push(&mut self, header: &[u8], item: &[u8]) -> Result<()> {
        let offset = self.len();
        let end = offset + header.len() + item.len();
        if self.starts.last().is_none_or(|start| end - start > RECORD_BYTES) {
            self.starts.push(offset);
            self.header.clear();
        }
        if self.header != header {
            header.clone_into(&mut self.header);
            self.tail.extend_from_slice(header);
        }
        self.tail.extend_from_slice(item);
        if let Some(vfs) = self.vfs.filter(|_| self.tail.len() > MEMORY_BYTES) {
            let file = self.file.take().map_or_else(|| ScratchFile::open(vfs), Ok);
            let file = self.file.insert(file.map_err(io_error)?);
            check(file.write(&self.tail, self.spilled as i64))?;
            self.spilled += std::mem::take(&mut self.tail).len();
        }
        Ok(())
    }

    /// Returns to an earlier [`Buffer::len`].
    pub(super) fn truncate(&mut self, len: usize) {
        self.spilled = self.spilled.min(len);
        self.tail.truncate(len - self.spilled);
        self.starts.truncate(self.starts.partition_point(|start| *start < len));
        self.header.clear();
        if len == 0 {
            self.file = None;
            self.tail.shrink_to(RECORD_BYTES);
        }
    }

    pub(super) fn record(&mut self, number: usize) -> Result<Cow<'_, [u8]>> {
        let start = self.starts[number];
        let end = self.starts.get(number + 1).copied().unwrap_or(self.len());
        let spilled = self.spilled;
        let in_memory = &self.tail[start.saturating_sub(spilled)..end.saturating_sub(spilled)];
        let Some(file) = self.file.as_mut().filter(|_| start < spilled) else {
            return Ok(Cow::Borrowed(in_memory));
        };
        let mut bytes = vec![0; end.min(spilled) - start];
        check(file.read(&mut bytes, start as i64))?;
        bytes.extend_from_slice(in_memory);
        Ok(Cow::Owned(bytes))
    }
}

fn check(code: c_int) -> Result<()> {
    if code == ffi::SQLITE_OK { Ok(()) } else { Err(io_error(code)) }
}

fn io_error(code: c_int) -> Error {
    sqlite_io_error("cannot buffer a feed's changes in a temporary file", code)
}
