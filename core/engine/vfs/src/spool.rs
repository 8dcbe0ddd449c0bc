//! [`Spool`]: a private file that is in memory while it is small.

use std::io;
use std::path::PathBuf;

use quorumlite_base::error::Result;

use crate::buffered_file::BufferedFile;

/// Bytes beyond this offset are in a temporary file.
const MEMORY_BYTES: usize = 4 << 20;
/// The first write reserves enough for a small transaction.
const FIRST_BYTES: usize = 16 << 10;
/// An empty spool keeps this much memory for the next transaction.
const KEPT_BYTES: usize = 128 << 10;

pub(crate) struct Spool {
    /// Where the temporary file is created. The system's folder may be too small, or in memory.
    dir: PathBuf,
    memory: Vec<u8>,
    /// Has no name, and is never synced.
    file: Option<BufferedFile>,
    len: u64,
}

impl Spool {
    pub(crate) fn new(dir: PathBuf) -> Spool {
        Spool { dir, memory: Vec::new(), file: None, len: 0 }
    }

    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    pub(crate) fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<()> {
        let (head, tail) = bytes.split_at(in_memory(offset, bytes.len()));
        if !head.is_empty() {
            self.write_in_memory(offset as usize, head);
        }
        if !tail.is_empty() {
            self.on_file(|file| file.write(offset.saturating_sub(MEMORY_BYTES as u64), tail))?;
        }
        self.len = self.len.max(offset + bytes.len() as u64);
        Ok(())
    }

    fn write_in_memory(&mut self, offset: usize, bytes: &[u8]) {
        if self.memory.capacity() == 0 {
            self.memory.reserve(FIRST_BYTES);
        }
        self.memory.resize(self.memory.len().max(offset), 0);
        let (replaced, added) = bytes.split_at(bytes.len().min(self.memory.len() - offset));
        self.memory[offset..][..replaced.len()].copy_from_slice(replaced);
        self.memory.extend_from_slice(added);
    }

    /// Fills `buffer` from `offset`, with zeros beyond the end. Returns whether it did not reach
    /// that.
    pub(crate) fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<bool> {
        let present = self.len.saturating_sub(offset).min(buffer.len() as u64) as usize;
        let (wanted, beyond) = buffer.split_at_mut(present);
        let (head, tail) = wanted.split_at_mut(in_memory(offset, present));
        let stored = self.memory.get(offset as usize..).unwrap_or_default();
        let (copied, hole) = head.split_at_mut(stored.len().min(head.len()));
        copied.copy_from_slice(&stored[..copied.len()]);
        hole.fill(0);
        if !tail.is_empty() {
            self.on_file(|file| file.read(offset.saturating_sub(MEMORY_BYTES as u64), tail))?;
        }
        beyond.fill(0);
        Ok(beyond.is_empty())
    }

    /// Shortens it to at most `len` bytes.
    pub(crate) fn truncate(&mut self, len: u64) {
        self.len = self.len.min(len);
        self.memory.truncate(self.len as usize);
        if self.len == 0 {
            self.memory.shrink_to(KEPT_BYTES);
            self.file = None;
        }
    }

    fn on_file(&mut self, work: impl FnOnce(&mut BufferedFile) -> io::Result<()>) -> Result<()> {
        let create = || match tempfile::tempfile_in(&self.dir) {
            Err(_) if quorumlite_pages::is_guest(&self.dir) => tempfile::tempfile(),
            created => created,
        };
        let open = || create().map(|file| BufferedFile::new(file, 0));
        let file = self.file.take().map_or_else(open, Ok);
        let result = file.and_then(|file| work(self.file.insert(file)));
        result.map_err(|error| quorumlite_pages::Error::Io(self.dir.clone(), error).into())
    }
}

/// How many of the `len` bytes from `offset` are in memory.
fn in_memory(offset: u64, len: usize) -> usize {
    (MEMORY_BYTES as u64).saturating_sub(offset).min(len as u64) as usize
}
