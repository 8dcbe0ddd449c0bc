//! [`WriteBack`]: flushes a large file in chunks while it is being written.
//!
//! Otherwise the OS buffers the whole file and floods the disk queue at the final sync, delaying
//! log syncs and thus every write. Write-back does not make data durable: the file must still be
//! synced.

use std::io;
use std::time::{Duration, Instant};

use crate::clock;

/// Bytes per flush.
const CHUNK: u64 = 1 << 20;
/// Bytes per flush while the log is active. On a fast disk this takes about as long as a log sync.
const SMALL_CHUNK: u64 = 256 << 10;
/// The CPU is yielded after this many bytes of buffered writes.
const YIELD_BYTES: u64 = 32 << 10;
/// How long a [`PacedWriteBack`] stays active.
const MAX_PACING: Duration = Duration::from_millis(50);

/// Write-back state for one sequentially written file.
#[derive(Default)]
pub struct WriteBack {
    written: u64,
    sent: u64,
}

impl WriteBack {
    /// Records that `bytes` were appended to `file`, and flushes a full chunk. Waits for the flush
    /// if the disk `is_shared` with latency-sensitive writes.
    ///
    /// # Errors
    /// An I/O error, which a later sync would not report again.
    pub fn wrote(&mut self, file: &std::fs::File, bytes: usize, is_shared: bool) -> io::Result<()> {
        self.written += bytes as u64;
        let chunk = if is_shared { SMALL_CHUNK } else { CHUNK };
        if self.written - self.sent < chunk {
            return Ok(());
        }
        let from = std::mem::replace(&mut self.sent, self.written);
        send(file, from, self.written - from, is_shared)
    }
}

/// Flushes one task's writes in small chunks, waiting for each. Linux only, since it needs
/// `sync_file_range`. Pacing is limited in time because a high-latency disk could not keep up.
///
/// It also yields the CPU, so that a foreground write need not wait for the end of its time slice.
#[derive(Clone, Copy)]
pub struct PacedWriteBack {
    until: Instant,
    unsent: u64,
}

impl PacedWriteBack {
    pub fn begin() -> PacedWriteBack {
        PacedWriteBack { until: clock::now() + MAX_PACING, unsent: 0 }
    }

    fn is_active(&self) -> bool {
        cfg!(target_os = "linux") && clock::now() < self.until
    }

    /// Yields the CPU while pacing is active.
    pub fn yield_cpu(&self) {
        if self.is_active() {
            clock::yield_cpu();
        }
    }

    /// Flushes dirty pages in the first `len` bytes of `file`.
    ///
    /// # Errors
    /// Like [`WriteBack::wrote`].
    pub fn send_range(&self, file: &std::fs::File, len: u64) -> io::Result<()> {
        for from in (0..len).step_by(SMALL_CHUNK as usize) {
            if !self.is_active() {
                break;
            }
            send(file, from, SMALL_CHUNK, true)?;
        }
        Ok(())
    }

    /// Counts `bytes` written at any offset. Returns whether [`PacedWriteBack::send_all`] is due.
    pub fn wrote(&mut self, bytes: u64) -> bool {
        let unsent = self.unsent + bytes;
        if unsent / YIELD_BYTES > self.unsent / YIELD_BYTES {
            self.yield_cpu();
        }
        self.unsent = unsent % SMALL_CHUNK;
        unsent >= SMALL_CHUNK && self.is_active()
    }

    /// Flushes all dirty pages of `file`.
    ///
    /// # Errors
    /// Like [`WriteBack::wrote`].
    pub fn send_all(file: &std::fs::File) -> io::Result<()> {
        // A length of 0 means the whole file.
        send(file, 0, 0, true)
    }
}

#[cfg(target_os = "linux")]
fn send(file: &std::fs::File, from: u64, bytes: u64, waits: bool) -> io::Result<()> {
    use std::os::fd::AsRawFd;
    let wait = if waits { libc::SYNC_FILE_RANGE_WAIT_AFTER } else { 0 };
    let from = from.cast_signed();
    let bytes = bytes.cast_signed();
    let flags = libc::SYNC_FILE_RANGE_WRITE | wait;
    // SAFETY: the descriptor is open and the call takes no pointers.
    let call = |flags| unsafe { libc::sync_file_range(file.as_raw_fd(), from, bytes, flags) } == 0;
    if call(flags) {
        return Ok(());
    }
    ignore_unsupported(io::Error::last_os_error(), || call(0))
}

/// A failing disk can return the same errors as an unsupported call. Only the latter also fails
/// without flags.
#[cfg(target_os = "linux")]
fn ignore_unsupported(
    error: io::Error,
    works_without_flags: impl FnOnce() -> bool,
) -> io::Result<()> {
    let refusals = [libc::ENOSYS, libc::EPERM, libc::EACCES, libc::EINVAL, libc::EOPNOTSUPP];
    let is_refusal = error.raw_os_error().is_some_and(|e| refusals.contains(&e));
    if is_refusal && !works_without_flags() { Ok(()) } else { Err(error) }
}

/// On Apple systems a plain fsync writes back without flushing the drive's cache.
#[cfg(target_vendor = "apple")]
fn send(file: &std::fs::File, _: u64, _: u64, waits: bool) -> io::Result<()> {
    if waits { Ok(rustix::fs::fsync(file)?) } else { Ok(()) }
}

/// Android kills a process for a system call that its filter does not list. Every version allows
/// this one.
#[cfg(target_os = "android")]
fn send(file: &std::fs::File, _: u64, _: u64, waits: bool) -> io::Result<()> {
    if waits { Ok(rustix::fs::fdatasync(file)?) } else { Ok(()) }
}

#[cfg(not(any(target_os = "linux", target_os = "android", target_vendor = "apple")))]
fn send(_: &std::fs::File, _: u64, _: u64, _: bool) -> io::Result<()> {
    Ok(())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    /// A file on which every flush fails.
    fn pipe() -> std::fs::File {
        std::os::fd::OwnedFd::from(io::pipe().unwrap().1).into()
    }

    #[test]
    fn paced_write_back_flushes_each_chunk_and_reports_errors_until_it_expires() {
        let mut paced =
            PacedWriteBack { until: clock::now() + Duration::from_secs(3600), unsent: 0 };
        let due = [(); 4].map(|()| paced.wrote(SMALL_CHUNK / 2));
        assert_eq!(due, [false, true, false, true]);
        assert_eq!(paced.send_range(&pipe(), 1).unwrap_err().raw_os_error(), Some(libc::ESPIPE));
        paced.until = clock::now();
        assert!(!paced.wrote(SMALL_CHUNK));
        assert!(paced.send_range(&pipe(), 1).is_ok(), "nothing is sent any more");
    }

    #[test]
    fn only_an_unsupported_call_is_ignored() {
        let is_ok = |number, works| {
            ignore_unsupported(io::Error::from_raw_os_error(number), || works).is_ok()
        };
        assert!(is_ok(libc::ENOSYS, false) && is_ok(libc::EPERM, false));
        assert!(!is_ok(libc::EINVAL, true), "the call exists, so this is a disk error");
        assert!(!is_ok(libc::EIO, false) && !is_ok(libc::ENOSPC, false));
    }
}
