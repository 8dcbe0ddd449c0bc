//! [`sync_all`] and [`sync_data`]: the syncs of the standard library, with a fallback.
//!
//! On Apple systems those are `F_FULLFSYNC`, which also empties the drive's cache. A file system
//! that lacks it, such as SMB, gets a plain `fsync` instead, as it does from SQLite.

#![allow(clippy::disallowed_methods)]

use std::fs::File;
use std::io;

/// Makes the content and the metadata of a file or directory durable.
pub fn sync_all(file: &File) -> io::Result<()> {
    file.sync_all().or_else(|error| fall_back(file, error))
}

/// As [`sync_all`], but may skip metadata that a read does not need.
pub fn sync_data(file: &File) -> io::Result<()> {
    file.sync_data().or_else(|error| fall_back(file, error))
}

/// Never repeats a sync that the disk has failed: the second could succeed without the data.
#[cfg(unix)]
fn fall_back(file: &File, error: io::Error) -> io::Result<()> {
    use std::sync::atomic::{AtomicBool, Ordering};

    /// How a file system says that it lacks the call. Linux also reports failures of a disk with
    /// the two other numbers.
    const UNSUPPORTED: &[i32] = if cfg!(target_vendor = "apple") {
        &[libc::ENOTTY, libc::ENOTSUP, libc::EINVAL]
    } else {
        &[libc::ENOTTY]
    };
    static HAS_WARNED: AtomicBool = AtomicBool::new(false);

    if !error.raw_os_error().is_some_and(|number| UNSUPPORTED.contains(&number)) {
        return Err(error);
    }
    if !HAS_WARNED.swap(true, Ordering::Relaxed) {
        tracing::warn!(
            "this file system cannot empty the drive's cache, so a power failure can lose the \
             last commits on this machine: keep the data directory on a local disk"
        );
    }
    Ok(rustix::io::retry_on_intr(|| rustix::fs::fsync(file))?)
}

#[cfg(windows)]
fn fall_back(_: &File, error: io::Error) -> io::Result<()> {
    Err(error)
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn only_an_unsupported_sync_is_replaced() {
        let file = tempfile::tempfile().unwrap();
        let is_replaced = |number| fall_back(&file, io::Error::from_raw_os_error(number)).is_ok();
        assert!(is_replaced(libc::ENOTTY));
        assert_eq!(is_replaced(libc::EINVAL), cfg!(target_vendor = "apple"));
        assert!(!is_replaced(libc::EIO));
        assert!(!is_replaced(libc::ENOSPC));
    }
}
