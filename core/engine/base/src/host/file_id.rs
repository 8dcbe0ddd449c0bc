//! [`FileId`]: the device and inode number of a file.

#[cfg(unix)]
use std::{
    fs::{self, File, Metadata},
    io,
    os::{fd::AsRawFd, unix::fs::MetadataExt},
    path::Path,
};

/// Uniquely identifies a file among those that currently exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileId {
    pub(super) device: u64,
    #[cfg(unix)]
    pub(super) inode: u64,
    #[cfg(windows)]
    pub(super) inode: u128,
}

#[cfg(unix)]
impl FileId {
    pub fn of(file: &File) -> io::Result<FileId> {
        FileId::of_descriptor(file.as_raw_fd())
    }

    /// Whether the descriptor of `file` still refers to this file.
    pub fn is_of(self, file: &File) -> bool {
        FileId::of(file).is_ok_and(|now| now == self)
    }

    /// The ID of the file that descriptor `number` refers to.
    pub fn of_descriptor(number: std::ffi::c_int) -> io::Result<FileId> {
        #[cfg(all(target_os = "linux", not(miri)))]
        if let Some(id) = FileId::without_times(number) {
            return Ok(id);
        }
        // SAFETY: all fields of this structure may be 0.
        let mut found: libc::stat = unsafe { std::mem::zeroed() };
        // SAFETY: `found` is writable; an invalid descriptor only causes an error.
        if unsafe { libc::fstat(number, &raw mut found) } == -1 {
            return Err(io::Error::last_os_error());
        }
        // The field types vary by platform.
        #[allow(clippy::unnecessary_cast)]
        Ok(FileId { device: found.st_dev as u64, inode: found.st_ino as u64 })
    }

    /// Avoids reading timestamps, because this runs before every write. After they are read, Linux
    /// updates them on the next write (<https://docs.kernel.org/filesystems/multigrain-ts.html>),
    /// so every sync would also write the inode. `None` if `statx` is missing or forbidden.
    #[cfg(all(target_os = "linux", not(miri)))]
    fn without_times(number: std::ffi::c_int) -> Option<FileId> {
        // The `libc` crate does not define this struct for musl.
        const { assert!(size_of::<rustix::fs::Statx>() == 256) };
        // SAFETY: all fields of this structure may be 0.
        let mut found: rustix::fs::Statx = unsafe { std::mem::zeroed() };
        let flags = libc::AT_EMPTY_PATH;
        let wanted = rustix::fs::StatxFlags::INO.bits();
        // SAFETY: as for `fstat`; the name is NUL-terminated. This is a raw system call because old
        // C libraries have no wrapper.
        let code = unsafe {
            libc::syscall(libc::SYS_statx, number, c"".as_ptr(), flags, wanted, &raw mut found)
        };
        let device = libc::makedev(found.stx_dev_major, found.stx_dev_minor);
        (code == 0 && found.stx_mask & wanted != 0)
            .then_some(FileId { device, inode: found.stx_ino })
    }

    /// The ID of the file at `path`, without following a symbolic link.
    pub fn at(path: &Path) -> io::Result<FileId> {
        fs::symlink_metadata(path).map(|found| FileId::from(&found))
    }

    /// The ID of the file at `path`, following symbolic links.
    pub fn of_target(path: &Path) -> io::Result<FileId> {
        fs::metadata(path).map(|found| FileId::from(&found))
    }

    /// The device and file numbers, which are the same in all processes.
    pub fn numbers(self) -> (u64, u64) {
        (self.device, self.inode)
    }
}

#[cfg(unix)]
impl From<&Metadata> for FileId {
    fn from(found: &Metadata) -> FileId {
        FileId { device: found.dev(), inode: found.ino() }
    }
}
