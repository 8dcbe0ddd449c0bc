//! [`File`]: positional I/O and byte-range locks, with the path in every error.
//!
//! The locks belong to the open file, not to the process as POSIX locks do. They therefore also
//! hold between threads, and against another copy of SQLite in this process.

use quorumlite_base::host::temporary_folder::TemporaryFolder;
use quorumlite_base::host::write_back::PacedWriteBack;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::{fs, io};

use memmap2::{MmapOptions, MmapRaw};
use quorumlite_base::budget::{self, Counted};
use quorumlite_base::host::descriptors::open_above;
use quorumlite_base::host::folder::{FileId, replaced};
use quorumlite_base::host::fork::{CloseOnFork, ForkGuard};
use quorumlite_base::host::system::FileExt;
use quorumlite_base::host::{durable, exposed};

use crate::error::{Error, Result};

/// Whole files are read in parts of this size.
const BLOCK_BYTES: usize = 256 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lock {
    Shared,
    Exclusive,
}

pub(crate) struct File {
    inner: CloseOnFork<fs::File>,
    path: PathBuf,
    /// Other code in the process may close the descriptor by mistake, and reuse its number.
    opened: Option<FileId>,
    _counted: Counted,
}

/// Attaches `path` to an I/O error.
pub(crate) fn at(path: &Path) -> impl FnOnce(io::Error) -> Error + '_ {
    move |error| Error::Io(path.to_owned(), error)
}

/// Removes a file if it exists.
pub(crate) fn remove(path: &Path) -> Result<()> {
    quorumlite_base::host::files::remove_if_exists(path).map_err(at(path))
}

/// The number of names that a file has.
#[cfg(unix)]
pub(crate) fn link_count(found: &fs::Metadata) -> u64 {
    std::os::unix::fs::MetadataExt::nlink(found)
}

#[cfg(not(unix))]
pub(crate) fn link_count(_: &fs::Metadata) -> u64 {
    1
}

/// The ID of the user to whom a file belongs.
#[cfg(unix)]
pub(crate) fn owner(found: &fs::Metadata) -> u32 {
    std::os::unix::fs::MetadataExt::uid(found)
}

#[cfg(not(unix))]
pub(crate) fn owner(_: &fs::Metadata) -> u32 {
    0
}

impl File {
    pub(crate) fn open(path: &Path, options: &fs::OpenOptions) -> Result<File> {
        File::open_with(path, || exposed::open(path, options))
    }

    /// The file at `path`, which the node has opened for this process.
    pub(crate) fn lent(path: &Path, file: &fs::File) -> Result<File> {
        File::open_with(path, || file.try_clone())
    }

    fn open_with(path: &Path, open: impl Fn() -> io::Result<fs::File>) -> Result<File> {
        let open = || {
            // A forked child that kept the descriptor would also keep its locks.
            let _no_fork = ForkGuard::new();
            open_above(&open).and_then(CloseOnFork::new)
        };
        let (inner, _counted) = budget::open(open).map_err(at(path))?;
        Ok(File { opened: FileId::of(&inner).ok(), inner, path: path.to_owned(), _counted })
    }

    /// Opens a file to read and write. If it is missing, it is created with the permissions and the
    /// owner of `database`, as SQLite does, so that whoever can use the one can use the other.
    pub(crate) fn open_beside(path: &Path, database: &File) -> Result<File> {
        let mut options = fs::File::options();
        options.read(true).write(true);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::custom_flags(&mut options, libc::O_NOFOLLOW);
        let file = match File::open(path, options.clone().create_new(true)) {
            Err(Error::Io(_, error)) if error.kind() == io::ErrorKind::AlreadyExists => {
                return File::open(path, &options);
            }
            created => created?,
        };
        // Some file systems have no permissions, and only root may give a file away.
        let model = database.metadata()?;
        _ = file.inner.set_permissions(model.permissions());
        #[cfg(unix)]
        {
            use std::os::unix::fs::{MetadataExt, fchown};
            _ = fchown(&*file.inner, Some(model.uid()), Some(model.gid()));
        }
        Ok(file)
    }

    pub(crate) fn open_existing(path: &Path, is_writable: bool) -> Result<File> {
        File::open(path, fs::File::options().read(true).write(is_writable))
    }

    pub(crate) fn id(&self) -> Result<FileId> {
        FileId::of(&self.inner).map_err(at(&self.path))
    }

    /// Whether its path still leads to this file.
    pub(crate) fn is_in_place(&self) -> bool {
        self.opened.is_some() && self.opened == FileId::at(&self.path).ok()
    }

    /// Maps the first `bytes`, which the file must have, into shared memory.
    pub(crate) fn map(&self, bytes: usize) -> Result<MmapRaw> {
        MmapOptions::new().len(bytes).map_raw(&*self.inner).map_err(at(&self.path))
    }

    /// As [`File::map`]. A write to that memory would crash the process.
    pub(crate) fn map_read_only(&self, bytes: usize) -> Result<MmapRaw> {
        MmapOptions::new().len(bytes).map_raw_read_only(&*self.inner).map_err(at(&self.path))
    }

    #[cfg(unix)]
    pub(crate) fn inner(&self) -> &fs::File {
        &self.inner
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn metadata(&self) -> Result<fs::Metadata> {
        self.inner.metadata().map_err(at(&self.path))
    }

    /// Sets the mode, and before that the IDs that are given, even if those cannot be set.
    #[cfg(unix)]
    pub(crate) fn set_permissions(
        &self,
        owner: Option<u32>,
        group: Option<u32>,
        mode: u32,
    ) -> Result<()> {
        use std::os::unix::fs::{PermissionsExt, fchown};
        let given = fchown(&*self.inner, owner, group);
        let set = self.inner.set_permissions(fs::Permissions::from_mode(mode));
        given.and(set).map_err(at(&self.path))
    }

    /// Makes the modification time earlier, if this user owns the file.
    pub(crate) fn backdate(&self, by: std::time::Duration) {
        let modified = self.inner.metadata().and_then(|found| found.modified());
        _ = modified.ok().and_then(|at| at.checked_sub(by)).map(|at| self.inner.set_modified(at));
    }

    pub(crate) fn len(&self) -> Result<u64> {
        Ok(self.metadata()?.len())
    }

    pub(crate) fn set_len(&self, bytes: u64) -> Result<()> {
        self.inner.set_len(bytes).map_err(at(&self.path))
    }

    pub(crate) fn sync(&self) -> Result<()> {
        if self.opened.is_some() && self.opened != Some(self.id()?) {
            return Err(at(&self.path)(io::Error::other(replaced(&self.path))));
        }
        if TemporaryFolder::contains(&self.path) {
            return Ok(());
        }
        durable::sync_data(&self.inner).map_err(at(&self.path))
    }

    /// Waits until the disk has taken the changes so far. Unlike a sync, this promises nothing.
    pub(crate) fn write_back(&self) -> Result<()> {
        if TemporaryFolder::contains(&self.path) {
            return Ok(());
        }
        PacedWriteBack::send_all(&self.inner).map_err(at(&self.path))
    }

    /// Fills `buffer` from `offset`. Bytes beyond the end of the file are zeros.
    pub(crate) fn read(&self, mut offset: u64, mut buffer: &mut [u8]) -> Result<()> {
        while !buffer.is_empty() {
            match os::read(&self.inner, buffer, offset) {
                Ok(0) => break,
                Ok(bytes) => {
                    offset += bytes as u64;
                    buffer = &mut buffer[bytes..];
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(at(&self.path)(error)),
            }
        }
        buffer.fill(0);
        Ok(())
    }

    pub(crate) fn read_array<const N: usize>(&self, offset: u64) -> Result<[u8; N]> {
        let mut bytes = [0; N];
        self.read(offset, &mut bytes).map(|()| bytes)
    }

    pub(crate) fn write(&self, offset: u64, buffer: &[u8]) -> Result<()> {
        self.inner.write_all_at(buffer, offset).map_err(at(&self.path))
    }

    /// Copies the content and the permissions to a new file, and syncs that. A failure leaves no
    /// file.
    pub(crate) fn copy_to(&self, path: &Path) -> Result<()> {
        let copy = || {
            remove(path)?;
            let target = File::open_beside(path, self)?;
            let length = self.len()?;
            let mut block = vec![0; BLOCK_BYTES];
            for offset in (0..length).step_by(BLOCK_BYTES) {
                block.truncate((length - offset).min(BLOCK_BYTES as u64) as usize);
                self.read(offset, &mut block)?;
                target.write(offset, &block)?;
            }
            target.sync()
        };
        copy().inspect_err(|_| _ = remove(path))
    }

    pub(crate) fn have_same_bytes(one: &Path, other: &Path) -> Result<bool> {
        let one = File::open_existing(one, false)?;
        let other = File::open_existing(other, false)?;
        if one.len()? != other.len()? {
            return Ok(false);
        }
        let mut blocks = [vec![0; BLOCK_BYTES], vec![0; BLOCK_BYTES]];
        for offset in (0..one.len()?).step_by(BLOCK_BYTES) {
            one.read(offset, &mut blocks[0])?;
            other.read(offset, &mut blocks[1])?;
            if blocks[0] != blocks[1] {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Where the file is now, if the system can tell.
    #[cfg(target_os = "linux")]
    pub(crate) fn current_path(&self) -> Option<PathBuf> {
        let link = format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&*self.inner));
        let path = fs::read_link(link).ok()?;
        // The file may still have another name, which the system does not know.
        (!path.as_os_str().as_encoded_bytes().ends_with(b" (deleted)")).then_some(path)
    }

    #[cfg(not(target_os = "linux"))]
    pub(crate) fn current_path(&self) -> Option<PathBuf> {
        None
    }

    /// Whether the file is known to have no name any more.
    pub(crate) fn is_deleted(&self) -> bool {
        self.metadata().is_ok_and(|found| link_count(&found) == 0)
    }

    /// Locks `bytes`, on which this file must hold no lock. Returns false if another lock
    /// conflicts.
    pub(crate) fn try_lock(&self, bytes: Range<u64>, lock: Lock) -> Result<bool> {
        os::try_lock(&self.inner, bytes, lock).map_err(at(&self.path))
    }

    /// # Errors
    /// `NoLocks` if the system or the file system lacks the locks of [`File::try_lock`].
    pub(crate) fn check_locks(&self) -> Result<()> {
        // Windows would keep others from reading a locked byte, so this one is beyond the end.
        let end = self.len()?;
        match os::try_lock(&self.inner, end..end + 1, Lock::Shared) {
            Ok(true) => self.unlock(end..end + 1),
            Ok(false) => Ok(()),
            Err(error) if os::lacks_locks(&error) => Err(Error::NoLocks(self.path.clone(), error)),
            Err(error) => Err(at(&self.path)(error)),
        }
    }

    /// Whether another descriptor may hold a POSIX lock on `bytes`.
    pub(crate) fn has_posix_lock(&self, bytes: Range<u64>) -> bool {
        os::has_posix_lock(&self.inner, bytes)
    }

    /// On Windows, `bytes` must be exactly the range of one earlier lock.
    pub(crate) fn unlock(&self, bytes: Range<u64>) -> Result<()> {
        os::unlock(&self.inner, bytes).map_err(at(&self.path))
    }
}

#[cfg(unix)]
mod os {
    use std::ffi::{c_int, c_short};
    use std::os::fd::AsRawFd;
    use std::os::unix::fs::FileExt;

    use super::{Lock, Range, fs, io};

    pub(super) fn read(file: &fs::File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        file.read_at(buffer, offset)
    }

    pub(super) fn try_lock(file: &fs::File, bytes: Range<u64>, lock: Lock) -> io::Result<bool> {
        let kind = if lock == Lock::Shared { libc::F_RDLCK } else { libc::F_WRLCK };
        match fcntl(file, libc::F_OFD_SETLK, bytes, kind as c_short) {
            Err(e) if matches!(e.raw_os_error(), Some(libc::EAGAIN | libc::EACCES)) => Ok(false),
            locked => locked.map(|_| true),
        }
    }

    /// A kernel answers a command that it does not know with `EINVAL`.
    pub(super) fn lacks_locks(error: &io::Error) -> bool {
        let numbers = [libc::EINVAL, libc::ENOTSUP, libc::ENOSYS, libc::ENOLCK];
        error.raw_os_error().is_some_and(|number| numbers.contains(&number))
    }

    pub(super) fn unlock(file: &fs::File, bytes: Range<u64>) -> io::Result<()> {
        fcntl(file, libc::F_OFD_SETLK, bytes, libc::F_UNLCK as c_short).map(drop)
    }

    pub(super) fn has_posix_lock(file: &fs::File, bytes: Range<u64>) -> bool {
        let conflict = fcntl(file, libc::F_OFD_GETLK, bytes, libc::F_WRLCK as c_short);
        conflict.is_ok_and(|kind| kind != libc::F_UNLCK as c_short)
    }

    /// Returns the kind of lock that the call has left in its argument.
    fn fcntl(
        file: &fs::File,
        command: c_int,
        bytes: Range<u64>,
        kind: c_short,
    ) -> io::Result<c_short> {
        // SAFETY: all fields of this structure may be 0.
        let mut lock: libc::flock = unsafe { std::mem::zeroed() };
        lock.l_type = kind;
        lock.l_whence = libc::SEEK_SET as c_short;
        lock.l_start = bytes.start as i64;
        lock.l_len = (bytes.end - bytes.start) as i64;
        // SAFETY: the descriptor is open, and the structure outlives the call.
        match unsafe { libc::fcntl(file.as_raw_fd(), command, &raw mut lock) } {
            0 => Ok(lock.l_type),
            _ => Err(io::Error::last_os_error()),
        }
    }
}

#[cfg(windows)]
mod os {
    use std::os::windows::fs::FileExt;
    use std::os::windows::io::AsRawHandle;

    use quorumlite_base::host::system::{check_win32, is_one_of, unlock_bytes};
    use windows_sys::Win32::Foundation::ERROR_LOCK_VIOLATION;
    use windows_sys::Win32::Storage::FileSystem::{
        LOCKFILE_EXCLUSIVE_LOCK, LOCKFILE_FAIL_IMMEDIATELY, LockFileEx,
    };
    use windows_sys::Win32::System::IO::OVERLAPPED;

    use super::{Lock, Range, fs, io};

    pub(super) fn read(file: &fs::File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        file.seek_read(buffer, offset)
    }

    pub(super) fn try_lock(file: &fs::File, bytes: Range<u64>, lock: Lock) -> io::Result<bool> {
        let exclusive = if lock == Lock::Exclusive { LOCKFILE_EXCLUSIVE_LOCK } else { 0 };
        let flags = LOCKFILE_FAIL_IMMEDIATELY | exclusive;
        let length = bytes.end - bytes.start;
        let mut start = OVERLAPPED::default();
        // All of SQLite's locks lie below 4 GiB.
        start.Anonymous.Anonymous.Offset = bytes.start as u32;
        // SAFETY: the handle is open and synchronous, so the structure is not used after the call.
        let locked =
            unsafe { LockFileEx(file.as_raw_handle(), flags, 0, length as u32, 0, &raw mut start) };
        match check_win32(locked) {
            Err(error) if is_one_of(&error, &[ERROR_LOCK_VIOLATION]) => Ok(false),
            locked => locked.map(|()| true),
        }
    }

    pub(super) fn lacks_locks(_: &io::Error) -> bool {
        false
    }

    pub(super) fn has_posix_lock(_: &fs::File, _: Range<u64>) -> bool {
        false
    }

    pub(super) fn unlock(file: &fs::File, bytes: Range<u64>) -> io::Result<()> {
        unlock_bytes(file, bytes.start, (bytes.end - bytes.start) as u32)
    }
}
