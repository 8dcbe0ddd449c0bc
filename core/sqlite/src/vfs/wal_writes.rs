//! [`WalBuffer`]: combines a transaction's writes to the write-ahead log into one.
//!
//! SQLite writes each frame with two system calls, first the page and then the header before it.
//! No other connection can see a frame until the commit frame is written, whose header has a
//! non-zero database size (<https://www.sqlite.org/fileformat2.html#walformat>). So frames are
//! buffered until then. Any other operation on the file must flush the buffer first.

use std::ffi::c_int;

use rusqlite::ffi;

use super::file::and_then;

/// The size of a frame header, and the smallest page size.
const HEADER: usize = 24;
const MIN_PAGE: usize = 512;
/// The default VFS only accepts writes below 128 KiB.
const MAX_WRITE: usize = 64 << 10;
/// Buffering more than this gains nothing.
const MAX_BUFFER: usize = 256 << 10;

/// Its methods take a function that writes bytes at an offset, and return SQLite result codes.
#[derive(Default)]
pub(crate) struct WalBuffer {
    bytes: Vec<u8>,
    /// The file offset of `bytes`.
    at: i64,
    /// The position in `bytes` reserved for the header of the last page, until that header arrives.
    /// None arrives if SQLite is only overwriting the page of an uncommitted frame.
    missing_header: Option<usize>,
    /// The end of the last unbuffered write. A page that starts there already has its header.
    written_to: i64,
}

impl WalBuffer {
    pub(super) fn write(
        &mut self,
        bytes: &[u8],
        offset: i64,
        out: &mut impl FnMut(&[u8], i64) -> c_int,
    ) -> c_int {
        let is_header = |at: &mut usize| bytes.len() == HEADER && offset == self.at + *at as i64;
        if let Some(at) = self.missing_header.take_if(is_header) {
            self.bytes[at..at + HEADER].copy_from_slice(bytes);
            let is_commit = bytes[4..8] != [0; 4];
            return if is_commit || self.bytes.len() > MAX_BUFFER {
                self.flush(out)
            } else {
                ffi::SQLITE_OK
            };
        }
        if bytes.len() < MIN_PAGE || offset == self.written_to {
            self.written_to = offset + bytes.len() as i64;
            return and_then(self.flush(out), || out(bytes, offset));
        }
        let frame = offset - HEADER as i64;
        if self.missing_header.is_some() || frame != self.at + self.bytes.len() as i64 {
            let code = self.flush(out);
            if code != ffi::SQLITE_OK {
                return code;
            }
            self.at = frame;
        }
        self.missing_header = Some(self.bytes.len());
        self.bytes.extend_from_slice(&[0; HEADER]);
        self.bytes.extend_from_slice(bytes);
        ffi::SQLITE_OK
    }

    /// Empties the buffer even if a write fails, because SQLite then rolls back.
    pub(super) fn flush(&mut self, out: &mut impl FnMut(&[u8], i64) -> c_int) -> c_int {
        let (mut code, end) = (ffi::SQLITE_OK, self.bytes.len());
        let gap = self.missing_header.take().map_or(end..end, |at| at..at + HEADER);
        for range in [0..gap.start, gap.end..end] {
            let mut at = self.at + range.start as i64;
            for chunk in self.bytes[range].chunks(MAX_WRITE) {
                code = and_then(code, || out(chunk, at));
                at += chunk.len() as i64;
            }
        }
        self.bytes.clear();
        code
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends `(offset, length, byte)` writes through a buffer, checks that the file equals an
    /// unbuffered one without a final flush, and returns the number of real writes.
    fn real_writes(writes: &[(usize, usize, u8)]) -> usize {
        let (mut file, mut expected, mut count) = ([9; 2000], [9; 2000], 0);
        let mut buffer = WalBuffer::default();
        for &(offset, length, byte) in writes {
            expected[offset..][..length].fill(byte);
            buffer.write(&vec![byte; length], offset as i64, &mut |bytes, at| {
                file[at as usize..][..bytes.len()].copy_from_slice(bytes);
                count += 1;
                ffi::SQLITE_OK
            });
        }
        assert_eq!(file, expected);
        count
    }

    #[test]
    fn a_commit_reaches_the_file_in_either_write_order() {
        let (header, page) = ((32, 24, 0), (56, 512, 2));
        let (commit, last_page) = ((568, 24, 1), (592, 512, 3));
        assert_eq!(real_writes(&[page, header, last_page, commit]), 1);
        assert_eq!(real_writes(&[header, page, commit, last_page]), 4);
        // Overwriting a page leaves its header untouched.
        assert_eq!(real_writes(&[page, last_page, commit]), 2);
    }
}
