//! [`Directory`]: an open folder, through which all files are reached.
//!
//! The application may run as another user, and can replace any name with a link at any time. So
//! each call takes one name in a folder that is already open, and none follows a link.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use quorumlite_base::error::{Error, ErrorCode};
use quorumlite_base::host::accounts;
use rustix::fs::{self, AtFlags, Gid, Mode, OFlags, RawDir, RenameFlags, Uid};
use rustix::io::Errno;

use crate::stat::Stat;
use crate::tree::Kind;

const NO_LINKS: OFlags = OFlags::NOFOLLOW.union(OFlags::CLOEXEC);

pub(crate) struct Directory {
    /// Only a reference (`O_PATH`), which needs no permission on the folder itself.
    handle: OwnedFd,
    /// Where the folder was when it was opened.
    pub(crate) path: PathBuf,
    pub(crate) stat: Stat,
}

impl Directory {
    /// Opens an absolute `path` that has no links. Returns `None` if it leads to no folder.
    pub(crate) fn open(path: &Path) -> io::Result<Option<Directory>> {
        let mut directory = Directory::open_at(fs::CWD, "/".as_ref(), "/".into())?;
        for name in path.iter().skip(1) {
            directory = directory.map(|parent| parent.folder(name)).transpose()?.flatten();
        }
        Ok(directory)
    }

    /// As [`Directory::open`], but creates the folders that are missing, with the default mode.
    /// Root gives each to the owner of its parent, because the application may run as that user.
    pub(crate) fn create(path: &Path) -> io::Result<Directory> {
        if let Some(directory) = Directory::open(path)? {
            return Ok(directory);
        }
        let (parent, name) = path.parent().zip(path.file_name()).ok_or(Errno::NOENT)?;
        let parent = Directory::create(parent)?;
        let created = parent.create_folder(name, 0o777)?;
        // That user may have renamed a folder of root's to this name in the meantime.
        if !accounts::is_root() || !created.list()?.is_empty() {
            return Ok(created);
        }
        let user = Some(Uid::from_raw(parent.stat.user));
        let group = Some(Gid::from_raw(parent.stat.group));
        // Root may lack this right in a container, or on some file systems.
        _ = fs::chownat(&created, "", user, group, AtFlags::EMPTY_PATH);
        Ok(Directory { stat: Stat::of(&created)?, ..created })
    }

    fn open_at(parent: BorrowedFd, name: &OsStr, path: PathBuf) -> io::Result<Option<Directory>> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | NO_LINKS;
        let Some(handle) = unless_gone(fs::openat(parent, name, flags, Mode::empty()))? else {
            return Ok(None);
        };
        let stat = Stat::of(&handle)?;
        Ok(Some(Directory { handle, path, stat }))
    }

    /// Returns `None` unless `name` is a folder.
    pub(crate) fn folder(&self, name: &OsStr) -> io::Result<Option<Directory>> {
        Directory::open_at(self.as_fd(), name, self.path.join(name))
    }

    /// Opens the folder `name`, which is created if it is missing.
    pub(crate) fn create_folder(&self, name: &OsStr, mode: u32) -> io::Result<Directory> {
        match fs::mkdirat(self, name, Mode::from_raw_mode(mode)) {
            Ok(()) | Err(Errno::EXIST) => self.folder(name)?.ok_or_else(|| Errno::NOTDIR.into()),
            Err(error) => Err(error.into()),
        }
    }

    pub(crate) fn stat_of(&self, name: &OsStr) -> io::Result<Option<Stat>> {
        Stat::at(self, name)
    }

    /// A descriptor with which the folder can be read and synced.
    pub(crate) fn open_for_reading(&self) -> io::Result<OwnedFd> {
        Ok(fs::openat(self, ".", OFlags::RDONLY | OFlags::DIRECTORY | NO_LINKS, Mode::empty())?)
    }

    /// The names in the folder, sorted. A folder that has been deleted has none.
    pub(crate) fn list(&self) -> io::Result<Vec<OsString>> {
        let mut buffer = vec![MaybeUninit::uninit(); 32 << 10];
        let mut reader = RawDir::new(self.open_for_reading()?, &mut buffer);
        let mut names = Vec::new();
        while let Some(entry) = reader.next() {
            let Some(entry) = unless_gone(entry)? else { break };
            let name = entry.file_name().to_bytes();
            if !matches!(name, b"." | b"..") {
                names.push(OsStr::from_bytes(name).to_owned());
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    /// Waits for the renames and deletions that are in progress here. A name changes a moment before
    /// its inotify event is queued, but the kernel locks the folder against listing for both steps.
    pub(crate) fn await_name_changes(&self) {
        let mut buffer = [MaybeUninit::uninit(); 512];
        if let Ok(readable) = self.open_for_reading() {
            _ = RawDir::new(readable, &mut buffer).next();
        }
    }

    /// Returns `None` unless `name` is a regular file.
    pub(crate) fn open_file(
        &self,
        name: &OsStr,
        access: OFlags,
    ) -> io::Result<Option<(File, Stat)>> {
        // The name may have become a pipe or a terminal since the caller has looked.
        let flags = access | OFlags::NONBLOCK | OFlags::NOCTTY | NO_LINKS;
        let Some(file) = unless_gone(fs::openat(self, name, flags, Mode::empty()))? else {
            return Ok(None);
        };
        let stat = Stat::of(&file)?;
        Ok((stat.kind == Some(Kind::File)).then(|| (file.into(), stat)))
    }

    /// Returns a reference to the link itself. `None` unless `name` is a symbolic link.
    pub(crate) fn open_link(&self, name: &OsStr) -> io::Result<Option<(OwnedFd, Stat)>> {
        let opened = fs::openat(self, name, OFlags::PATH | NO_LINKS, Mode::empty());
        let Some(link) = unless_gone(opened)? else { return Ok(None) };
        let stat = Stat::of(&link)?;
        Ok((stat.kind == Some(Kind::Link)).then_some((link, stat)))
    }

    /// Returns `None` unless `name` is a symbolic link.
    pub(crate) fn target_of(&self, name: &OsStr) -> io::Result<Option<PathBuf>> {
        let Some((link, _)) = self.open_link(name)? else { return Ok(None) };
        let target = fs::readlinkat(link, "", Vec::new())?;
        Ok(Some(OsStr::from_bytes(target.as_bytes()).into()))
    }

    /// Creates a file that only this user can read. It fails if `name` exists.
    pub(crate) fn create_file(&self, name: &OsStr) -> io::Result<File> {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | NO_LINKS;
        Ok(fs::openat(self, name, flags, Mode::RUSR | Mode::WUSR)?.into())
    }

    pub(crate) fn create_link(&self, name: &OsStr, target: &Path) -> io::Result<()> {
        Ok(fs::symlinkat(target, self, name)?)
    }

    /// Moves `name` to `new_name` in `target`. It fails if that exists.
    pub(crate) fn rename(
        &self,
        name: &OsStr,
        target: &Directory,
        new_name: &OsStr,
    ) -> io::Result<()> {
        match fs::renameat_with(self, name, target, new_name, RenameFlags::NOREPLACE) {
            // Some file systems, such as older ZFS, lack the flag.
            Err(Errno::INVAL) if target.stat_of(new_name)?.is_none() => {
                Ok(fs::renameat(self, name, target, new_name)?)
            }
            renamed => Ok(renamed?),
        }
    }

    /// Succeeds if `name` does not exist.
    pub(crate) fn remove_file(&self, name: &OsStr) -> io::Result<()> {
        unless_gone(fs::unlinkat(self, name, AtFlags::empty())).map(drop)
    }

    /// Removes the folder `name` if it is empty, and returns whether it did.
    pub(crate) fn remove_folder(&self, name: &OsStr) -> bool {
        fs::unlinkat(self, name, AtFlags::REMOVEDIR).is_ok()
    }
}

impl AsFd for Directory {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.handle.as_fd()
    }
}

/// A path that leads to the open `file` whatever has happened to its name, for the calls that take
/// no descriptor.
pub(crate) fn path_to(file: impl AsFd) -> String {
    format!("/proc/self/fd/{}", file.as_fd().as_raw_fd())
}

/// Turns the errors that mean "no file of that kind has this name" into `None`.
fn unless_gone<T>(result: Result<T, Errno>) -> io::Result<Option<T>> {
    match result {
        Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::NXIO | Errno::ISDIR) => Ok(None),
        result => Ok(Some(result?)),
    }
}

/// Describes a failure to `verb` the file at `path`.
pub(crate) fn cannot<'a>(verb: &'a str, path: &'a Path) -> impl Fn(io::Error) -> Error + 'a {
    move |cause| {
        if lacks_resources(&cause) {
            return out_of_resources(cause);
        }
        let advice = match cause.kind() {
            io::ErrorKind::PermissionDenied => ": let the user of `run` change that folder",
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => ": free some space",
            _ => "",
        };
        let message = format!("cannot {verb} {} ({cause}){advice}", path.display());
        Error::new(ErrorCode::DatabaseUnavailable, message).with_source(cause)
    }
}

/// Whether `error` is no fault of the file. Skipping it would then lose a file that is sound.
pub(crate) fn lacks_resources(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM))
}

pub(crate) fn out_of_resources(error: io::Error) -> Error {
    Error::new(ErrorCode::OutOfResources, format!("cannot read the files ({error})"))
        .with_retryable(true)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn no_call_follows_a_link() {
        let home = tempfile::tempdir().unwrap();
        let home = home.path().canonicalize().unwrap();
        std::fs::create_dir_all(home.join("outside/inner")).unwrap();
        std::fs::write(home.join("outside/file"), "text").unwrap();
        symlink("outside", home.join("to-folder")).unwrap();
        symlink("outside/file", home.join("to-file")).unwrap();
        symlink("outside/new", home.join("to-nothing")).unwrap();

        let directory = Directory::open(&home).unwrap().unwrap();
        assert!(Directory::open(&home.join("to-folder/inner")).unwrap().is_none());
        assert!(Directory::create(&home.join("to-folder/new")).is_err());
        assert!(directory.folder("to-folder".as_ref()).unwrap().is_none());
        assert!(directory.open_file("to-file".as_ref(), OFlags::RDONLY).unwrap().is_none());
        assert!(directory.create_file("to-nothing".as_ref()).is_err());
        assert!(!home.join("outside/new").exists());
    }
}
