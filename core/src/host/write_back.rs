//! [`WriteBack`]: sends a large file to the disk piece by piece, while it is written.
//!
//! Left to itself the system keeps all of it until it is synced, and then fills the disk's queue: the syncs of the log wait
//! behind that, and with them every write. Nothing is durable by this; the file still has to be synced.

use std::io;

use super::files::File;

/// So many bytes go at once.
const PIECE: u64 = 1 << 20;

/// See the module's documentation. For one file, which is written from its beginning on.
#[derive(Default)]
pub(crate) struct WriteBack {
    written: u64,
    sent: u64,
}

impl WriteBack {
    /// `bytes` more were written to `file`. Where the disk `is_shared` with somebody who waits for it, this returns when
    /// the disk has nothing of the file left to do; otherwise it works while the caller goes on.
    ///
    /// # Errors
    /// The disk has failed, which a later sync would not tell again.
    pub(crate) fn wrote(&mut self, file: &File, bytes: usize, is_shared: bool) -> io::Result<()> {
        self.written += bytes as u64;
        let Some(file) = file.on_disk().filter(|_| self.written - self.sent >= PIECE) else {
            return Ok(());
        };
        let from = std::mem::replace(&mut self.sent, self.written);
        send(file, from, self.written - from, is_shared)
    }
}

#[cfg(target_os = "linux")]
fn send(file: &std::fs::File, from: u64, bytes: u64, waits: bool) -> io::Result<()> {
    use std::os::fd::AsRawFd;
    let wait = if waits { libc::SYNC_FILE_RANGE_WAIT_AFTER } else { 0 };
    let (from, bytes, flags) =
        (from.cast_signed(), bytes.cast_signed(), libc::SYNC_FILE_RANGE_WRITE | wait);
    // SAFETY: the descriptor is open, and no memory is named.
    if unsafe { libc::sync_file_range(file.as_raw_fd(), from, bytes, flags) } == 0 {
        return Ok(());
    }
    let error = io::Error::last_os_error();
    match error.raw_os_error() {
        // A sandbox or a file system that does not have it.
        Some(libc::ENOSYS | libc::EPERM | libc::EINVAL | libc::EOPNOTSUPP) => Ok(()),
        _ => Err(error),
    }
}

/// There a plain fsync is just this: it hands the file to the drive, and does not empty the drive's cache.
#[cfg(target_vendor = "apple")]
fn send(file: &std::fs::File, _: u64, _: u64, waits: bool) -> io::Result<()> {
    if waits { Ok(rustix::fs::fsync(file)?) } else { Ok(()) }
}

#[cfg(not(any(target_os = "linux", target_vendor = "apple")))]
fn send(_: &std::fs::File, _: u64, _: u64, _: bool) -> io::Result<()> {
    Ok(())
}
