//! Descriptors 0, 1 and 2: what the process prints goes there, whatever they are. Where the application
//! has closed them, the next file that is opened gets such a number, and the next message destroys it.
//! So none of ours ever keeps one, which is SQLite's rule for its files too.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, IntoRawFd, OwnedFd};
use std::os::unix::net::UnixStream;

use rustix::fs::{Mode, OFlags};

use crate::host::disk::is_too_many_files;

/// The first number that a file of ours may have.
const FIRST: i32 = 3;

/// Opens the null device at those of the three numbers that are free. Before anything is opened whose
/// number we do not choose: a runtime's files, sockets.
pub fn fill_standard() -> io::Result<()> {
    // SAFETY: the call takes numbers.
    let is_open = |number| unsafe { libc::fcntl(number, libc::F_GETFD) } != -1;
    // There may be no null device, and no need for it.
    if (0..FIRST).all(is_open) {
        return Ok(());
    }
    loop {
        // Not closed on exec: the next program is as little prepared for it.
        let null = rustix::fs::open(c"/dev/null", OFlags::RDWR, Mode::empty())?;
        if null.as_raw_fd() >= FIRST {
            return Ok(());
        }
        let _kept = null.into_raw_fd();
    }
}

/// Whether the process may open `number` more files now.
pub fn are_free(number: usize) -> bool {
    let pairs = (0..number.div_ceil(2)).map(|_| UnixStream::pair()).collect::<io::Result<Vec<_>>>();
    // Where there are no such sockets, nothing is known.
    !pairs.is_err_and(|e| e.raw_os_error().is_some_and(is_too_many_files))
}

pub(super) fn is_above_standard(opened: &impl AsRawFd) -> bool {
    opened.as_raw_fd() >= FIRST
}

/// Opens a file that is written to, which has none of the three numbers, not even for the moment until it could get another
/// one: what somebody prints then would be in it.
pub fn open_above<T: Into<OwnedFd> + From<OwnedFd> + AsRawFd>(
    open: impl FnOnce() -> io::Result<T>,
) -> io::Result<T> {
    // Without a null device it gets another number afterwards.
    let _ = fill_standard();
    open().and_then(above_standard)
}

/// `opened`, under another number where it has one of the three: they may have been closed since
/// [`fill_standard`].
pub fn above_standard<T: Into<OwnedFd> + From<OwnedFd> + AsRawFd>(opened: T) -> io::Result<T> {
    if is_above_standard(&opened) {
        return Ok(opened);
    }
    let low: OwnedFd = opened.into();
    // SAFETY: the descriptor is open, and the call takes a number.
    let number = unsafe { libc::fcntl(low.as_raw_fd(), libc::F_DUPFD_CLOEXEC, FIRST) };
    if number == -1 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the call has just made it, for us alone.
    let moved = unsafe { OwnedFd::from_raw_fd(number) };
    let null = File::options().read(true).write(true).open("/dev/null")?;
    // Replaced, not closed: the number is never free in between, for somebody else's file.
    // SAFETY: both are open descriptors that we own.
    if unsafe { libc::dup2(null.as_raw_fd(), low.as_raw_fd()) } == -1 {
        return Err(io::Error::last_os_error());
    }
    let _kept = low.into_raw_fd();
    Ok(T::from(moved))
}
