//! [`MemoryFile`]: a random-access file on the heap.

use std::any::Any;
use std::io;
use std::sync::OnceLock;

use crate::sync::RwLock;

/// Data is stored in chunks of this size, so growing a file never copies it.
const CHUNK: usize = 16 << 10;

/// A sparse in-memory file: unwritten ranges use no memory and read as zeros.
#[derive(Default)]
pub struct MemoryFile {
    content: RwLock<Content>,
    shared: OnceLock<Box<dyn Any + Send + Sync>>,
}

/// Invariant: all bytes beyond `len` are zero.
#[derive(Default)]
struct Content {
    /// Each chunk is either empty or full-sized.
    chunks: Vec<Vec<u8>>,
    len: u64,
}

impl MemoryFile {
    /// Its length in bytes.
    pub fn len(&self) -> u64 {
        self.content.read().len
    }

    /// Truncates the file or extends it with zeros.
    pub fn set_len(&self, len: u64) {
        let mut content = self.content.write();
        if len < content.len {
            let (last, kept) = locate(len);
            content.chunks.truncate(last + usize::from(kept > 0));
            if let Some(rest) = content.chunks.get_mut(last).and_then(|last| last.get_mut(kept..)) {
                rest.fill(0);
            }
        }
        content.len = len;
    }

    /// Fills `buf` from `offset`, padding with zeros. Returns the number of bytes within the file.
    pub fn read_at(&self, buf: &mut [u8], offset: u64) -> usize {
        let content = self.content.read();
        let mut done = 0;
        while done < buf.len() {
            let (chunk, at) = locate(offset + done as u64);
            let count = (CHUNK - at).min(buf.len() - done);
            match content.chunks.get(chunk).and_then(|chunk| chunk.get(at..at + count)) {
                Some(bytes) => buf[done..done + count].copy_from_slice(bytes),
                None => buf[done..done + count].fill(0),
            }
            done += count;
        }
        content.len.saturating_sub(offset).min(buf.len() as u64) as usize
    }

    /// Writes all of `bytes` at `offset`; the file grows as needed.
    ///
    /// # Errors
    /// `OutOfMemory` if allocation fails, possibly after a partial write.
    pub fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut content = self.content.write();
        let mut done = 0;
        while done < bytes.len() {
            let (chunk, at) = locate(offset + done as u64);
            let count = (CHUNK - at).min(bytes.len() - done);
            content.allocated(chunk)?[at..at + count].copy_from_slice(&bytes[done..done + count]);
            done += count;
            content.len = content.len.max(offset + done as u64);
        }
        Ok(())
    }

    /// State shared by all users of the file, such as locks. `None` if it was created with another type.
    pub fn shared<T: Any + Default + Send + Sync>(&self) -> Option<&T> {
        self.shared.get_or_init(|| Box::new(T::default())).downcast_ref()
    }
}

impl Content {
    fn allocated(&mut self, chunk: usize) -> io::Result<&mut [u8]> {
        if chunk >= self.chunks.len() {
            self.chunks.try_reserve(chunk + 1 - self.chunks.len())?;
            self.chunks.resize_with(chunk + 1, Vec::new);
        }
        let chunk = &mut self.chunks[chunk];
        if chunk.is_empty() {
            chunk.try_reserve_exact(CHUNK)?;
            chunk.extend_from_slice(&[0; CHUNK]);
        }
        Ok(chunk)
    }
}

/// The chunk index and the position in that chunk for `offset`.
fn locate(offset: u64) -> (usize, usize) {
    let chunk = usize::try_from(offset / CHUNK as u64).unwrap_or(usize::MAX / 2);
    (chunk, (offset % CHUNK as u64) as usize)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::system::FileExt;

    #[test]
    fn it_behaves_like_a_real_file() {
        let (ours, real) = (MemoryFile::default(), tempfile::tempfile().unwrap());
        let mut state = 1_u64;
        // Biased towards chunk boundaries.
        let mut number = |chunks: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let within = [0, 1, CHUNK as u64 - 1, (state >> 20) % CHUNK as u64];
            (state >> 50) % chunks * CHUNK as u64 + within[(state >> 40) as usize % 4]
        };
        for round in 0..600_u32 {
            let (offset, len) = (number(6), number(3) as usize);
            if round % 3 == 0 {
                ours.set_len(offset);
                real.set_len(offset).unwrap();
            } else {
                let bytes = vec![round as u8 | 1; len];
                ours.write_at(&bytes, offset).unwrap();
                real.write_all_at(&bytes, offset).unwrap();
            }
            assert_eq!(ours.len(), real.metadata().unwrap().len(), "round {round}");
            let (offset, len) = (number(6), number(4) as usize);
            let (mut found, mut expected) = (vec![2; len], vec![0; len]);
            let read = len.min(ours.len().saturating_sub(offset) as usize);
            real.read_exact_at(&mut expected[..read], offset).unwrap();
            assert_eq!(ours.read_at(&mut found, offset), read, "round {round}");
            assert!(found == expected, "round {round}");
        }
    }

    #[test]
    fn unwritten_ranges_use_no_memory() {
        let file = MemoryFile::default();
        let held = || file.content.read().chunks.iter().map(Vec::capacity).sum::<usize>();
        file.set_len(16 << 20);
        file.write_at(b"one", 8 << 20).unwrap();
        assert_eq!(held(), CHUNK);
        file.set_len(8 << 20);
        assert_eq!(held(), 0);
    }
}
