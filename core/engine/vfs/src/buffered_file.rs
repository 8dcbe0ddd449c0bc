//! [`BufferedFile`]: a private file that is read and written in blocks where its use is sequential.

use std::fs::File;
use std::io;

use quorumlite_base::host::system::FileExt;

const BLOCK_BYTES: usize = 64 << 10;
/// A read that skips at most this many bytes, such as the header of a frame, counts as sequential.
const MAX_GAP_BYTES: u64 = 64;

/// Nobody else may write to the file. The block is then never stale, because each write either
/// goes into it, or empties it if the two overlap.
pub(crate) struct BufferedFile {
    /// It has all content that the block lacks.
    file: File,
    len: u64,
    /// The content from `block_offset` on.
    block: Vec<u8>,
    block_offset: u64,
    /// The file lacks something of the block.
    is_dirty: bool,
    last_read_end: u64,
}

impl BufferedFile {
    /// `file` has `len` bytes.
    pub(crate) fn new(file: File, len: u64) -> BufferedFile {
        let block = Vec::with_capacity(BLOCK_BYTES);
        BufferedFile { file, len, block, block_offset: 0, is_dirty: false, last_read_end: 0 }
    }

    /// A failure may concern earlier writes. Those are not lost.
    pub(crate) fn write(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let end = offset + bytes.len() as u64;
        let fits = (self.block_offset..=self.block_end()).contains(&offset)
            && end <= self.block_offset + BLOCK_BYTES as u64;
        if fits {
            let within = (offset - self.block_offset) as usize;
            let (replaced, added) = bytes.split_at(bytes.len().min(self.block.len() - within));
            self.block[within..][..replaced.len()].copy_from_slice(replaced);
            self.block.extend_from_slice(added);
            self.is_dirty = true;
        } else if offset == self.len && bytes.len() <= BLOCK_BYTES {
            self.empty_block(offset)?;
            self.block.extend_from_slice(bytes);
            self.is_dirty = true;
        } else {
            if self.overlaps_block(offset, end) {
                self.empty_block(0)?;
            }
            self.file.write_all_at(bytes, offset)?;
        }
        self.len = self.len.max(end);
        Ok(())
    }

    /// Fills `buffer`, which must end within the file. It needs no free space, so a rollback works
    /// on a full disk.
    pub(crate) fn read(&mut self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let end = offset + buffer.len() as u64;
        let previous_end = std::mem::replace(&mut self.last_read_end, end);
        if offset < self.block_offset || end > self.block_end() {
            let is_sequential = (previous_end..=previous_end + MAX_GAP_BYTES).contains(&offset);
            let suits_block = is_sequential && buffer.len() <= BLOCK_BYTES && end <= self.len;
            if !suits_block || self.flush().is_err() {
                return self.read_around_block(offset, buffer);
            }
            self.read_block(offset)?;
        }
        let within = (offset - self.block_offset) as usize;
        buffer.copy_from_slice(&self.block[within..][..buffer.len()]);
        Ok(())
    }

    /// Takes from the block what that has, and the rest from the file.
    fn read_around_block(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let end = offset + buffer.len() as u64;
        if !self.overlaps_block(offset, end) {
            return self.file.read_exact_at(buffer, offset);
        }
        let shared_start = offset.max(self.block_offset);
        let shared_end = end.min(self.block_end());
        let (before, rest) = buffer.split_at_mut((shared_start - offset) as usize);
        let (shared, after) = rest.split_at_mut((shared_end - shared_start) as usize);
        let within = (shared_start - self.block_offset) as usize;
        shared.copy_from_slice(&self.block[within..][..shared.len()]);
        self.file.read_exact_at(before, offset)?;
        self.file.read_exact_at(after, shared_end)
    }

    /// Replaces the block, which must be flushed.
    fn read_block(&mut self, offset: u64) -> io::Result<()> {
        self.block_offset = offset;
        self.block.resize((self.len - offset).min(BLOCK_BYTES as u64) as usize, 0);
        self.file.read_exact_at(&mut self.block, offset).inspect_err(|_| self.block.clear())
    }

    /// The block then begins at `offset`.
    fn empty_block(&mut self, offset: u64) -> io::Result<()> {
        self.flush()?;
        self.block.clear();
        self.block_offset = offset;
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.is_dirty {
            self.file.write_all_at(&self.block, self.block_offset)?;
            self.is_dirty = false;
        }
        Ok(())
    }

    fn overlaps_block(&self, offset: u64, end: u64) -> bool {
        offset < self.block_end() && end > self.block_offset
    }

    fn block_end(&self) -> u64 {
        self.block_offset + self.block.len() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_can_be_read_while_nothing_can_be_written() {
        let stored = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&stored, b"stored").unwrap();
        let mut file = BufferedFile::new(File::open(&stored).unwrap(), 6);
        file.write(6, b" and kept").unwrap();
        let mut all = [0; 15];
        file.read(0, &mut all[..3]).unwrap();
        file.read(3, &mut all[3..]).unwrap();
        assert_eq!(&all, b"stored and kept");
        assert!(file.flush().is_err());
    }

    #[test]
    fn it_has_what_was_written_in_any_order() {
        let mut state = 1_u64;
        let mut random = |limit: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) as usize % limit
        };
        for _ in 0..30 {
            let mut file = BufferedFile::new(tempfile::tempfile().unwrap(), 0);
            let mut expected = Vec::new();
            let mut last_end = 0;
            for step in 0..300 {
                let len = [1, 24, 4096, 4096, 30_000, BLOCK_BYTES + 1][random(6)];
                let offsets = [last_end, last_end + 24, expected.len(), random(expected.len() + 1)];
                let offset = offsets[random(4)];
                last_end = offset + len;
                let mut bytes = vec![step as u8; len];
                if last_end <= expected.len() && random(3) > 0 {
                    file.read(offset as u64, &mut bytes).unwrap();
                    assert!(bytes == expected[offset..last_end], "step {step}");
                } else {
                    file.write(offset as u64, &bytes).unwrap();
                    expected.resize(expected.len().max(last_end), 0);
                    expected[offset..last_end].copy_from_slice(&bytes);
                }
            }
            let mut all = vec![0; expected.len()];
            file.read(0, &mut all).unwrap();
            assert!(all == expected);
        }
    }
}
