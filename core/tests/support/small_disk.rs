//! A file system of its own that a test may fill or make read-only.

use std::ffi::CString;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// A small file system in memory, unmounted when dropped.
pub struct SmallDisk {
    path: PathBuf,
}

impl SmallDisk {
    /// Returns `None` if this user cannot mount.
    pub fn mount(path: PathBuf, megabytes: u32) -> Option<SmallDisk> {
        std::fs::create_dir_all(&path).expect("a mount point");
        match mount(&path, &format!("size={megabytes}m"), 0) {
            Ok(()) => Some(SmallDisk { path }),
            Err(e) => {
                quorumlite_base::testing::report_skipped(&format!(
                    "a full disk (cannot mount a tmpfs: {e})"
                ));
                None
            }
        }
    }

    pub fn set(&self, options: &str, flags: libc::c_ulong) -> std::io::Result<()> {
        mount(&self.path, options, libc::MS_REMOUNT | flags)
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let path = c_string(self.path.as_os_str().as_bytes());
        // SAFETY: a C string is all that it takes.
        unsafe { libc::umount2(path.as_ptr(), libc::MNT_DETACH) };
    }
}

fn c_string(bytes: &[u8]) -> CString {
    CString::new(bytes).expect("no NUL")
}

fn mount(path: &Path, options: &str, flags: libc::c_ulong) -> std::io::Result<()> {
    let path = c_string(path.as_os_str().as_bytes());
    let options = c_string(options.as_bytes());
    let tmpfs = c"tmpfs".as_ptr();
    // SAFETY: all are C strings that live until the call returns; tmpfs takes its options as one.
    let done = unsafe { libc::mount(tmpfs, path.as_ptr(), tmpfs, flags, options.as_ptr().cast()) };
    if done == 0 { Ok(()) } else { Err(std::io::Error::last_os_error()) }
}
