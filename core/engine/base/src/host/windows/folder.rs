//! [`Folder`] and [`FileId`] on Windows. Names are resolved by path, which stays valid because an
//! open directory and its ancestors cannot be moved or removed.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::windows::fs::OpenOptionsExt;
use std::os::windows::io::AsRawHandle;
use std::path::Path;

use windows_sys::Win32::Storage::FileSystem::{
    BY_HANDLE_FILE_INFORMATION, FILE_FLAG_BACKUP_SEMANTICS, FILE_FLAG_OPEN_REPARSE_POINT,
    FILE_ID_INFO, FILE_SHARE_READ, FILE_SHARE_WRITE, FileIdInfo, GetFileInformationByHandle,
    GetFileInformationByHandleEx,
};

use super::{FileId, Folder};
use crate::host::fork::CloseOnFork;
use crate::host::system::{self, check_win32};

/// A share mode that forbids only renaming and deletion.
const NO_SHARE_DELETE: u32 = FILE_SHARE_READ | FILE_SHARE_WRITE;
/// The suffix of files that await deletion.
const REMOVED: &str = ".quorumlite-removed";

impl FileId {
    pub fn of(file: &File) -> io::Result<FileId> {
        let handle = file.as_raw_handle();
        let mut long = FILE_ID_INFO::default();
        let place = (&raw mut long).cast();
        let size = size_of::<FILE_ID_INFO>() as u32;
        // Only this one is unique on ReFS, and not every file system has it.
        // SAFETY: the handle is open, and the output pointer is valid.
        if unsafe { GetFileInformationByHandleEx(handle, FileIdInfo, place, size) } != 0 {
            let inode = u128::from_le_bytes(long.FileId.Identifier);
            return Ok(FileId { device: long.VolumeSerialNumber, inode });
        }
        let mut short = BY_HANDLE_FILE_INFORMATION::default();
        // SAFETY: as above.
        check_win32(unsafe { GetFileInformationByHandle(handle, &raw mut short) })?;
        let inode = u128::from(short.nFileIndexHigh) << 32 | u128::from(short.nFileIndexLow);
        Ok(FileId { device: short.dwVolumeSerialNumber.into(), inode })
    }

    /// Whether `file` still has this ID. Ignores the volume, which Wine loses on a rename.
    pub fn is_of(self, file: &File) -> bool {
        FileId::of(file).is_ok_and(|now| now.inode == self.inode)
    }

    /// The ID of the file at `path`, without following a symbolic link.
    pub fn at(path: &Path) -> io::Result<FileId> {
        FileId::of_path(path, FILE_FLAG_OPEN_REPARSE_POINT)
    }

    /// The ID of the file at `path`, following symbolic links.
    pub fn of_target(path: &Path) -> io::Result<FileId> {
        FileId::of_path(path, 0)
    }

    /// Opens without read or write access, which cannot cause a sharing violation.
    fn of_path(path: &Path, flags: u32) -> io::Result<FileId> {
        let flags = flags | FILE_FLAG_BACKUP_SEMANTICS;
        FileId::of(&File::options().access_mode(0).custom_flags(flags).open(path)?)
    }

    /// The device and file numbers, which are the same in all processes.
    pub fn numbers(self) -> (u64, u64) {
        (self.device, self.inode as u64 ^ ((self.inode >> 64) as u64).rotate_left(32))
    }
}

/// Opens a directory, which cannot be moved or removed until it is closed.
pub(super) fn open_dir(path: &Path) -> io::Result<File> {
    File::options()
        .read(true)
        .share_mode(NO_SHARE_DELETE)
        .custom_flags(FILE_FLAG_BACKUP_SEMANTICS)
        .open(path)
}

impl Folder {
    /// Opens a file to read and write.
    pub fn open_file(&self, name: &str) -> io::Result<CloseOnFork<File>> {
        self.open_with(name, &mut File::options())
    }

    /// Like [`Folder::open_file`], but creates a missing file. It cannot be renamed or removed
    /// while open, because directories cannot be locked and this file is the only lock.
    pub fn make_file(&self, name: &str) -> io::Result<CloseOnFork<File>> {
        self.open_with(name, File::options().create(true).share_mode(NO_SHARE_DELETE))
    }

    /// Creates an empty file, replacing any existing one.
    pub fn create_file(&self, name: &str) -> io::Result<CloseOnFork<File>> {
        self.open_with(name, File::options().create(true).truncate(true))
    }

    fn open_with(&self, name: &str, options: &mut OpenOptions) -> io::Result<CloseOnFork<File>> {
        CloseOnFork::new(options.read(true).write(true).open(self.path().join(name))?)
    }

    /// Renames a file. Durable after [`Folder::sync`].
    pub fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        system::rename(self.path().join(from), self.path().join(to))
    }

    /// Removes a file; durable after [`Folder::sync`].
    ///
    /// An open file may keep its name until it is closed, which blocks reuse of the name and lets
    /// the file reappear after a power cut. It is therefore renamed first.
    pub fn remove(&self, name: &str) -> io::Result<()> {
        let (_, number) = self.id_of(name)?.numbers();
        self.rename(name, &format!("{number:x}{REMOVED}"))?;
        // Also delete earlier leftovers. Failures are retried on the next call.
        for entry in fs::read_dir(self.path())?.flatten() {
            if entry.file_name().as_encoded_bytes().ends_with(REMOVED.as_bytes()) {
                let _ = fs::remove_file(entry.path());
            }
        }
        Ok(())
    }

    /// Makes the directory's entries durable.
    pub fn sync(&self) -> io::Result<()> {
        system::sync_dir(self.path())
    }

    pub(super) fn id_of(&self, name: &str) -> io::Result<FileId> {
        FileId::at(&self.path().join(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::system::FileExt;

    #[test]
    fn an_open_directory_cannot_be_moved() {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("data");
        let moved = home.path().join("moved");
        fs::create_dir(&dir).unwrap();
        let folder = Folder::open(&dir).unwrap();
        assert!(fs::rename(&dir, &moved).is_err());
        folder.check().unwrap();
        drop(folder);
        fs::rename(&dir, &moved).unwrap();
    }

    #[test]
    fn removing_an_open_file_frees_its_name() {
        let dir = tempfile::tempdir().unwrap();
        let folder = Folder::open(dir.path()).unwrap();
        let old = folder.create_file("a").unwrap();
        old.write_all_at(b"old", 0).unwrap();
        folder.remove("a").unwrap();
        folder.create_file("a").unwrap().write_all_at(b"new", 0).unwrap();
        let mut read = [0; 3];
        old.read_exact_at(&mut read, 0).unwrap();
        assert_eq!(&read, b"old");
        drop(old);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
