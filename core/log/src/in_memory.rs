//! [`InMemory`]: log storage for an in-memory node. Segments allocate memory as they fill.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorumlite_base::host::memory_file::MemoryFile;
use quorumlite_base::host::memory_folder::MemoryFolder;

use crate::storage::{SegmentFile, Storage};

/// A folder within a [`MemoryFolder`].
pub(super) struct InMemory {
    folder: Arc<MemoryFolder>,
    path: PathBuf,
}

impl InMemory {
    /// Returns the storage for `path` if it is an in-memory path.
    pub(super) fn at(path: &Path) -> Option<InMemory> {
        MemoryFolder::containing(path).map(|folder| InMemory { folder, path: path.to_owned() })
    }
}

impl Storage for InMemory {
    fn list(&self) -> io::Result<Vec<String>> {
        let paths = self.folder.below(&self.path);
        Ok(paths.iter().filter_map(|path| Some(path.file_name()?.to_str()?.to_owned())).collect())
    }

    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn SegmentFile>> {
        let file = self.folder.create(&self.path(name));
        file.set_len(len);
        Ok(file)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn SegmentFile>> {
        Ok(self.folder.open(&self.path(name))?)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.folder.rename(&self.path(from), &self.path(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.folder.remove(&self.path(name))
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }
}

impl SegmentFile for MemoryFile {
    fn len(&self) -> io::Result<u64> {
        Ok(MemoryFile::len(self))
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        let is_filled = MemoryFile::read_at(self, buf, offset) == buf.len();
        if is_filled { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        MemoryFile::write_at(self, bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
