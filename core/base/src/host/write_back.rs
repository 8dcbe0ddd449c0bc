//! [`WriteBack`]: sends a large file to the disk piece by piece, while it is written.
//!
//! Left to itself the system keeps all of it until it is synced, and then fills the disk's queue: the syncs of the log wait
//! behind that, and with them every write. Nothing is durable by this; the file still has to be synced.

use std::io;
use std::time::{Duration, Instant};

use super::files::File;
use crate::clock;

/// So many bytes go at once.
const PIECE: u64 = 1 << 20;
/// And so many where a log is written meanwhile: they keep a fast disk busy for as long as one of its syncs.
const SMALL_PIECE: u64 = 256 << 10;
/// After so many bytes that were only handed to the system, the processor is offered to others.
const BETWEEN_TURNS: u64 = 32 << 10;
/// For how long a [`Trickle`] goes on.
const TRICKLING: Duration = Duration::from_millis(50);

/// See the module's documentation. For one file, which is written from its beginning on.
#[derive(Default)]
pub struct WriteBack {
    written: u64,
    sent: u64,
}

impl WriteBack {
    /// `bytes` more were written to `file`. Where the disk `is_shared` with somebody who waits for it, this returns when
    /// the disk has nothing of the file left to do; otherwise it works while the caller goes on.
    ///
    /// # Errors
    /// The disk has failed, which a later sync would not tell again.
    pub fn wrote(&mut self, file: &File, bytes: usize, is_shared: bool) -> io::Result<()> {
        self.written += bytes as u64;
        let piece = if is_shared { SMALL_PIECE } else { PIECE };
        let Some(file) = file.on_disk().filter(|_| self.written - self.sent >= piece) else {
            return Ok(());
        };
        let from = std::mem::replace(&mut self.sent, self.written);
        send(file, from, self.written - from, is_shared)
    }
}

/// Sends what one task has written to the disk in small pieces, each when the one before is there. Only on Linux: elsewhere
/// no part of a file can be named. And only for a while: a disk that takes long for each would not keep up.
///
/// It gives way on the processor too: a write that is woken behind it would wait for the end of its time slice.
#[derive(Clone, Copy)]
pub struct Trickle {
    until: Instant,
    unsent: u64,
}

impl Trickle {
    pub fn begin() -> Trickle {
        Trickle { until: clock::now() + TRICKLING, unsent: 0 }
    }

    fn goes_on(&self) -> bool {
        cfg!(target_os = "linux") && clock::now() < self.until
    }

    /// Lets the threads that wait for this processor go first.
    pub fn give_way(&self) {
        if self.goes_on() {
            clock::let_others_run();
        }
    }

    /// Sends what is new in the first `len` bytes of `file`.
    ///
    /// # Errors
    /// As [`WriteBack::wrote`].
    pub fn send_range(&self, file: &std::fs::File, len: u64) -> io::Result<()> {
        let mut pieces = (0..len).step_by(SMALL_PIECE as usize).take_while(|_| self.goes_on());
        pieces.try_for_each(|from| send(file, from, SMALL_PIECE, true))
    }

    /// `bytes` more were written, anywhere in a file. Whether it is time for [`Trickle::send_all`].
    pub fn wrote(&mut self, bytes: u64) -> bool {
        let unsent = self.unsent + bytes;
        if unsent / BETWEEN_TURNS > self.unsent / BETWEEN_TURNS {
            self.give_way();
        }
        self.unsent = unsent % SMALL_PIECE;
        unsent >= SMALL_PIECE && self.goes_on()
    }

    /// Sends all that is new in `file`.
    ///
    /// # Errors
    /// As [`WriteBack::wrote`].
    pub fn send_all(file: &std::fs::File) -> io::Result<()> {
        // No length means all.
        send(file, 0, 0, true)
    }
}

#[cfg(target_os = "linux")]
fn send(file: &std::fs::File, from: u64, bytes: u64, waits: bool) -> io::Result<()> {
    use std::os::fd::AsRawFd;
    let wait = if waits { libc::SYNC_FILE_RANGE_WAIT_AFTER } else { 0 };
    let (from, bytes, flags) =
        (from.cast_signed(), bytes.cast_signed(), libc::SYNC_FILE_RANGE_WRITE | wait);
    // SAFETY: the descriptor is open, and no memory is named.
    let call = |flags| unsafe { libc::sync_file_range(file.as_raw_fd(), from, bytes, flags) } == 0;
    if call(flags) {
        return Ok(());
    }
    unless_lacking(io::Error::last_os_error(), || call(0))
}

/// A sandbox or a file system that does not have the call refuses it without flags, too. A disk may fail with the same numbers.
#[cfg(target_os = "linux")]
fn unless_lacking(error: io::Error, works_without_flags: impl FnOnce() -> bool) -> io::Result<()> {
    let refusals = [libc::ENOSYS, libc::EPERM, libc::EACCES, libc::EINVAL, libc::EOPNOTSUPP];
    let is_refusal = error.raw_os_error().is_some_and(|e| refusals.contains(&e));
    if is_refusal && !works_without_flags() { Ok(()) } else { Err(error) }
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

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    /// Whatever is sent of it fails.
    fn pipe() -> std::fs::File {
        std::os::fd::OwnedFd::from(io::pipe().unwrap().1).into()
    }

    #[test]
    fn a_trickle_sends_after_each_piece_and_tells_failures_until_its_time_is_over() {
        let mut trickle = Trickle { until: clock::now() + Duration::from_secs(3600), unsent: 0 };
        let due = [(); 4].map(|()| trickle.wrote(SMALL_PIECE / 2));
        assert_eq!(due, [false, true, false, true]);
        assert_eq!(trickle.send_range(&pipe(), 1).unwrap_err().raw_os_error(), Some(libc::ESPIPE));
        trickle.until = clock::now();
        assert!(!trickle.wrote(SMALL_PIECE));
        assert!(trickle.send_range(&pipe(), 1).is_ok(), "nothing is sent any more");
    }

    #[test]
    fn only_a_call_that_is_not_there_is_no_failure() {
        let is_ok =
            |number, works| unless_lacking(io::Error::from_raw_os_error(number), || works).is_ok();
        assert!(is_ok(libc::ENOSYS, false) && is_ok(libc::EPERM, false));
        assert!(!is_ok(libc::EINVAL, true), "the call is there, so the disk has said that");
        assert!(!is_ok(libc::EIO, false) && !is_ok(libc::ENOSPC, false));
    }
}
