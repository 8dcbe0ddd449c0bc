//! File operations that work both on disk and in a [`MemoryFolder`], depending on the path.

use std::fs;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::descriptors::open_above;
use super::memory_file::MemoryFile;
use super::memory_folder::MemoryFolder;
use super::system;
use crate::host::private::{self, Existing};

/// An open file for sequential reading or writing.
pub enum File {
    Disk(fs::File),
    /// The file and the current offset.
    Memory(Arc<MemoryFile>, AtomicU64),
}

impl File {
    /// Opens a file to read.
    pub fn open(path: &Path) -> io::Result<File> {
        match MemoryFolder::containing(path) {
            Some(folder) => Ok(File::Memory(folder.open(path)?, AtomicU64::new(0))),
            None => fs::File::open(path).map(File::Disk),
        }
    }

    /// Like [`File::open`], for a file that is read after its directory is removed.
    pub fn open_before_removal(path: &Path) -> io::Result<File> {
        if MemoryFolder::is_memory_path(path) {
            File::open(path)
        } else {
            system::open_before_removal(path).map(File::Disk)
        }
    }

    /// Creates an empty, writable file with owner-only permissions.
    pub fn create(path: &Path) -> io::Result<File> {
        match MemoryFolder::containing(path) {
            Some(folder) => Ok(File::Memory(folder.create(path), AtomicU64::new(0))),
            None => private::create_file(path, Existing::Truncate).map(File::Disk),
        }
    }

    /// Its length in bytes.
    pub fn len(&self) -> io::Result<u64> {
        match self {
            File::Disk(file) => Ok(file.metadata()?.len()),
            File::Memory(file, _) => Ok(file.len()),
        }
    }

    /// The underlying file, unless it is in memory.
    pub fn on_disk(&self) -> Option<&fs::File> {
        match self {
            File::Disk(file) => Some(file),
            File::Memory(..) => None,
        }
    }
}

impl Read for &File {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        match self {
            File::Disk(file) => (&*file).read(buf),
            File::Memory(file, at) => {
                let read = file.read_at(buf, at.load(Ordering::Relaxed));
                at.fetch_add(read as u64, Ordering::Relaxed);
                Ok(read)
            }
        }
    }
}

impl Read for File {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        (&*self).read(buf)
    }
}

impl Write for File {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            File::Disk(file) => file.write(bytes),
            File::Memory(file, at) => {
                file.write_at(bytes, *at.get_mut())?;
                *at.get_mut() += bytes.len() as u64;
                Ok(bytes.len())
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Creates an empty owner-only file. Returns false if it already exists.
pub fn create_new(path: &Path) -> io::Result<bool> {
    if let Some(folder) = MemoryFolder::containing(path) {
        let is_new = folder.open(path).is_err();
        folder.make(path);
        return Ok(is_new);
    }
    match private::create_file(path, Existing::Refuse) {
        Err(e) if e.kind() == io::ErrorKind::AlreadyExists => Ok(false),
        made => made.map(|_| true),
    }
}

/// Reads a whole file.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    let (mut file, mut bytes) = (File::open(path)?, Vec::new());
    bytes.try_reserve_exact(usize::try_from(file.len()?).unwrap_or(usize::MAX))?;
    file.read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// A file's length in bytes, without opening it.
pub fn len(path: &Path) -> io::Result<u64> {
    match MemoryFolder::containing(path) {
        Some(folder) => Ok(folder.open(path)?.len()),
        None => Ok(fs::metadata(path)?.len()),
    }
}

/// Whether a file or directory exists. In memory, empty directories do not exist.
pub fn exists(path: &Path) -> bool {
    match MemoryFolder::containing(path) {
        Some(folder) => !folder.below(path).is_empty(),
        None => path.exists(),
    }
}

/// Lists a directory that contains only files.
pub fn list(path: &Path) -> io::Result<Vec<PathBuf>> {
    match MemoryFolder::containing(path) {
        Some(folder) => Ok(folder.below(path)),
        None => fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect(),
    }
}

/// Syncs a file that is not open.
pub fn sync(path: &Path) -> io::Result<()> {
    if MemoryFolder::is_memory_path(path) {
        return Ok(());
    }
    open_above(|| fs::File::options().write(true).open(path))?.sync_all()
}

/// Makes a directory's entries durable.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    if MemoryFolder::is_memory_path(path) { Ok(()) } else { system::sync_dir(path) }
}

/// Like [`private::create_dir_all`].
pub fn create_dir_all(path: &Path) -> io::Result<()> {
    if MemoryFolder::is_memory_path(path) { Ok(()) } else { private::create_dir_all(path) }
}

/// Like [`fs::rename`].
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    match MemoryFolder::containing(from) {
        Some(folder) => folder.rename(from, to),
        None => system::rename(from, to),
    }
}

/// Like [`fs::remove_file`].
pub fn remove_file(path: &Path) -> io::Result<()> {
    match MemoryFolder::containing(path) {
        Some(folder) => folder.remove(path),
        None => system::remove_file(path),
    }
}

/// Removes a directory tree, if it exists.
pub fn remove_dir_all(path: &Path) -> io::Result<()> {
    let removed = match MemoryFolder::containing(path) {
        Some(folder) => folder.remove(path),
        // The in-memory directory was dropped with its node.
        None if MemoryFolder::is_memory_path(path) => Ok(()),
        None => fs::remove_dir_all(path),
    };
    match removed {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
