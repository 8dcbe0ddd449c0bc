//! The storage interface. All of the log's I/O goes through it, so tests can inject lost writes,
//! torn writes and errors.

use quorumlite_base::host::durable;
use quorumlite_base::host::temporary_folder::TemporaryFolder;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorumlite_base::env::InjectedBug;
use quorumlite_base::host::folder::{FileId, Folder, check_descriptor};
use quorumlite_base::host::fork::CloseOnFork;
use quorumlite_base::host::private;
use quorumlite_base::host::system::FileExt;
use quorumlite_base::host::write_back::PacedWriteBack;

/// The write size for zero-filling. Linux sizes page cache folios by the writes that create them,
/// and walks a whole folio on each later write and sync.
const ZEROS: u64 = 32 << 10;

/// A directory of segment files.
pub(super) trait Storage: Send + Sync {
    /// The names of all files.
    fn list(&self) -> io::Result<Vec<String>>;
    /// Creates or replaces a file of `len` zeros, without syncing it.
    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn SegmentFile>>;
    /// An existing file.
    fn open(&self, name: &str) -> io::Result<Arc<dyn SegmentFile>>;
    /// Renames a file. Durable after [`Storage::sync`].
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file. Durable after [`Storage::sync`]. Open handles stay valid.
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Makes the directory's entries durable.
    fn sync(&self) -> io::Result<()>;
    /// Checks that the directory has not moved and that `name` still refers to `file`. Otherwise
    /// writes would be missing after a restart.
    ///
    /// # Errors
    /// `STORAGE_REPLACED`.
    fn check(&self, _name: &str, _file: &dyn SegmentFile) -> io::Result<()> {
        Ok(())
    }
    /// The path of a file, for messages.
    fn path(&self, name: &str) -> PathBuf;
}

/// One file of a [`Storage`].
pub(super) trait SegmentFile: Send + Sync {
    /// Length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// The file's ID, or `None` if it cannot be replaced externally.
    fn id(&self) -> Option<FileId> {
        None
    }
    /// Fills `buf` from `offset`.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()>;
    /// Writes all of `bytes` at `offset`, inside the length of the file.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Makes everything written so far durable.
    fn sync(&self) -> io::Result<()>;
}

/// A real directory.
pub(super) struct Directory {
    folder: Folder,
    /// Nothing in it is synced.
    is_temporary: bool,
}

impl Directory {
    /// Opens the directory `path`, creating it if needed.
    pub(super) fn open(path: &Path) -> io::Result<Directory> {
        let is_temporary = TemporaryFolder::contains(path);
        if !path.is_dir() {
            private::create_dir_all(path)?;
            if let Some(parent) =
                path.parent().filter(|parent| !parent.as_os_str().is_empty() && !is_temporary)
            {
                Folder::open(parent)?.sync()?;
            }
        }
        Ok(Directory { folder: Folder::open(path)?, is_temporary })
    }
}

impl Storage for Directory {
    fn list(&self) -> io::Result<Vec<String>> {
        let names = fs::read_dir(self.folder.path())?
            .map(|entry| Ok(entry?.file_name().into_string().ok()));
        names.filter_map(Result::transpose).collect()
    }

    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn SegmentFile>> {
        let file = self.folder.create_file(name)?;
        if self.is_temporary {
            file.set_len(len)?;
            return Ok(Arc::new(DiskFile::new(file, false)?));
        }
        // Write real zeros: with holes or unwritten extents, each later sync would wait for a file
        // system metadata update.
        let zeros = vec![0; len.min(ZEROS) as usize];
        let mut offset = 0;
        let filling = PacedWriteBack::begin();
        while offset < len {
            let chunk = &zeros[..(len - offset).min(zeros.len() as u64) as usize];
            file.write_all_at(chunk, offset)?;
            offset += chunk.len() as u64;
            filling.yield_cpu();
        }
        PacedWriteBack::begin().send_range(&file, len)?;
        Ok(Arc::new(DiskFile::new(file, true)?))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn SegmentFile>> {
        Ok(Arc::new(DiskFile::new(self.folder.open_file(name)?, !self.is_temporary)?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.folder.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.folder.remove(name)
    }

    fn sync(&self) -> io::Result<()> {
        if self.is_temporary || InjectedBug::SkipDirectorySync.is_active() {
            Ok(())
        } else {
            self.folder.sync()
        }
    }

    fn check(&self, name: &str, file: &dyn SegmentFile) -> io::Result<()> {
        self.folder.check()?;
        file.id().map_or(Ok(()), |id| self.folder.check_file(name, id))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }
}

struct DiskFile {
    file: CloseOnFork<File>,
    id: FileId,
    syncs: bool,
}

impl DiskFile {
    fn new(file: CloseOnFork<File>, syncs: bool) -> io::Result<DiskFile> {
        Ok(DiskFile { id: FileId::of(&file)?, file, syncs })
    }

    fn check(&self) -> io::Result<()> {
        check_descriptor(&self.file, self.id, Path::new("its log"))
    }
}

impl SegmentFile for DiskFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn id(&self) -> Option<FileId> {
        Some(self.id)
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_exact_at(buf, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        // If the descriptor was closed and reused, this write would corrupt another file.
        self.check()?;
        self.file.write_all_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        let synced = if self.syncs { durable::sync_data(&self.file) } else { Ok(()) };
        // It may have been closed in the meantime.
        self.check()?;
        synced
    }
}
