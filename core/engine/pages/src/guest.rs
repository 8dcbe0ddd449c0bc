//! The files that a guest and its node pass to each other.
//!
//! A **guest** is a process that may not enter the data directory, such as a worker of a server that
//! has started as root. It shows that it may write a database by sending a descriptor of that file,
//! so the system's own rules decide. In return, it gets read-only descriptors of the two files in
//! the data directory that a reader needs.

use std::fs;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;

use quorumlite_base::host::exposed;
use quorumlite_base::host::folder::FileId;
use rustix::fs::OFlags;

use crate::error::Result;
use crate::file::{File, at};
use crate::files::Paths;
use crate::lock_file::LockFile;
use crate::shared_memory;

/// A descriptor by which a guest shows that it may read and write a database file.
pub struct Proof(LockFile);

impl Proof {
    /// # Errors
    /// `Io`, also if this process may not write the file.
    pub fn open(path: &Path) -> Result<Proof> {
        let mut options = fs::File::options();
        // By this flag, `quorumlite run` tells it from the descriptor of a SQLite without the VFS.
        options.read(true).write(true).custom_flags(libc::O_NONBLOCK);
        LockFile::open(path, true, None, || File::open(path, &options)).map(Proof)
    }

    /// Whether `received` is such a descriptor of the file that is at `path` now.
    pub fn verify(received: &fs::File, path: &Path) -> bool {
        let access = rustix::fs::fcntl_getfl(received).map(|flags| flags & OFlags::ACCMODE);
        access == Ok(OFlags::RDWR) && FileId::at(path).is_ok_and(|id| id.is_of(received))
    }
}

impl AsFd for Proof {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.inner().as_fd()
    }
}

/// Opens the shared memory of the node in `dir` for a guest, and then the checksums if the database
/// at `paths` `exists`.
///
/// # Errors
/// `Io`.
pub fn lend(dir: &Path, paths: &Paths, exists: bool) -> Result<Vec<fs::File>> {
    let memory = dir.join(shared_memory::FILE);
    let lent = [Some(&memory), exists.then_some(&paths.checksums)].into_iter().flatten();
    lent.map(|path| open_for_guest(path).map_err(at(path))).collect()
}

fn open_for_guest(path: &Path) -> std::io::Result<fs::File> {
    let file = exposed::open(path, fs::File::options().read(true))?;
    // Otherwise the guest could open it again through `/proc`, for writing.
    let found = file.metadata()?;
    if found.uid() != 0 || found.mode() & 0o077 != 0 {
        fchown(&file, Some(0), Some(0))?;
        file.set_permissions(fs::Permissions::from_mode(0o600))?;
    }
    Ok(file)
}
