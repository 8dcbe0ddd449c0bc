//! Keeps our files off descriptors 0, 1 and 2, as SQLite does. If the application has closed one of
//! them, the next file opened gets that number, and anything that the process prints corrupts the
//! file.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, IntoRawFd, OwnedFd};

use rustix::fs::{Mode, OFlags};

/// The lowest descriptor that our files may use.
const FIRST: i32 = 3;

/// The soft limit on the descriptors of this process, if it has one.
pub fn limit() -> Option<usize> {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current?;
    limit.try_into().ok()
}

/// Opens `/dev/null` on any of descriptors 0 to 2 that is closed. Call this before a library opens
/// descriptors that we cannot move, such as a runtime's.
pub fn fill_standard() -> io::Result<()> {
    // SAFETY: the call takes no pointers.
    let is_open = |number| unsafe { libc::fcntl(number, libc::F_GETFD) } != -1;
    // Open `/dev/null` only if needed, since it may not exist.
    if (0..FIRST).all(is_open) {
        return Ok(());
    }
    loop {
        // No close-on-exec: the next program also expects these descriptors to be open.
        let null = rustix::fs::open(c"/dev/null", OFlags::RDWR, Mode::empty())?;
        if null.as_raw_fd() >= FIRST {
            return Ok(());
        }
        let _kept = null.into_raw_fd();
    }
}

pub(super) fn is_above_standard(opened: &impl AsRawFd) -> bool {
    opened.as_raw_fd() >= FIRST
}

/// Opens a writable file so that it never has descriptor 0, 1 or 2, even briefly.
pub fn open_above<T: Into<OwnedFd> + From<OwnedFd> + AsRawFd>(
    open: impl FnOnce() -> io::Result<T>,
) -> io::Result<T> {
    // If `/dev/null` is missing, the descriptor is moved after opening.
    let _ = fill_standard();
    open().and_then(above_standard)
}

/// Moves `opened` off descriptors 0 to 2, which may have been closed since [`fill_standard`].
pub fn above_standard<T: Into<OwnedFd> + From<OwnedFd> + AsRawFd>(opened: T) -> io::Result<T> {
    if is_above_standard(&opened) {
        return Ok(opened);
    }
    let mut low: OwnedFd = opened.into();
    let moved = rustix::io::fcntl_dupfd_cloexec(&low, FIRST)?;
    let null = File::options().read(true).write(true).open("/dev/null")?;
    // Replace the descriptor atomically, so that no other file can get its number.
    rustix::io::dup2(&null, &mut low)?;
    let _kept = low.into_raw_fd();
    Ok(T::from(moved))
}
