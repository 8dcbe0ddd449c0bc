//! [`Image`]: the database's pages at one log position, for snapshot transfers; and verification of
//! received images.
//!
//! The sender suspends checkpoints and reads the live database through SQLite's `xRead`. It
//! abandons the image once the WAL exceeds both the database's size and 1 GiB. A received image
//! replaces the database only after all connections are closed.

use std::fmt::Write as _;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::files;
use quorumlite_base::host::files::File;
use quorumlite_base::host::memory_folder::MemoryFolder;
use rusqlite::{Connection, OpenFlags};

use crate::exec::connection::prepare_to_check;
use crate::read::gate::Eviction;
use crate::runtime::error::bad_image;
use crate::runtime::internal::node_error;
use crate::runtime::{allocator, error};
use crate::state::dedup::{DedupTable, Limits};
use crate::state::meta;
use crate::state::meta::{Applied, Owner};
use crate::storage::checkpointer::Mode;
use crate::storage::database::Database;
use crate::storage::image_file::{HEADER, ImageFile, check_header, read_pages, verify_trailers};
use crate::storage::integrity;
use crate::vfs::page_trailer::PAGE;
use crate::vfs::paths::disk_error;
use crate::vfs::{memory, paths};

/// How long each attempt waits for reads and writes.
const GATE_WAIT: Duration = Duration::from_millis(100);
/// The number of attempts. The second half interrupts reads.
const ATTEMPTS: u32 = 20;
/// How long a backup waits for transactions and streams before it ends them.
const GRACE_PERIOD: Duration = Duration::from_secs(5);

/// How far the WAL may grow during an image, in bytes; larger images allow their own size. Pages
/// already transferred are reused for the next image.
const MAX_WAL_BYTES: u64 = 1 << 30;

/// The database file after a complete checkpoint. Drop it promptly, as it blocks checkpoints.
#[derive(Clone)]
pub struct Image(Arc<ImageFile>);

impl Database {
    /// Takes a page image, briefly blocking reads and writes for a checkpoint. Concurrent callers
    /// share one image.
    ///
    /// # Errors
    /// `Busy` if reads or writes kept blocking the checkpoint, `Closed`, or a disk failure.
    pub fn image(&self) -> Result<Image> {
        self.image_with_wal_limit(MAX_WAL_BYTES)
    }

    /// The main file of a quarantined replica, without a checkpoint. Its pages are inconsistent and
    /// may change. `None` if the replica is sound.
    pub fn damaged_image(&self) -> Option<Result<Image>> {
        self.health().check_sound().err()?;
        let checkpointer = self.shared.checkpointer.lock();
        let open = |()| ImageFile::open(&self.shared.files, self.applied(), u64::MAX);
        Some(checkpointer.check_open().and_then(open).map(|file| Image(Arc::new(file))))
    }

    /// As [`Database::image`], but evicts even protected reads.
    fn urgent_image(&self) -> Result<Image> {
        self.try_image(MAX_WAL_BYTES, Eviction::Always)?.map_or_else(|| self.image(), Ok)
    }

    /// As [`Database::image`], with an explicit limit on WAL growth.
    pub(crate) fn image_with_wal_limit(&self, bytes: u64) -> Result<Image> {
        for attempt in 0..ATTEMPTS {
            let eviction =
                if attempt < ATTEMPTS / 2 { Eviction::Never } else { Eviction::UnlessProtected };
            if let Some(image) = self.try_image(bytes, eviction)? {
                return Ok(image);
            }
        }
        Err(busy())
    }

    /// As [`Database::image`], but first gives open transactions and streams time to finish.
    /// Returns `None` if protected ones prevent it.
    ///
    /// # Errors
    /// Also cancellation.
    pub(crate) fn image_with_grace_period(&self, cancel: &Cancel) -> Result<Option<Image>> {
        let until = env::now() + GRACE_PERIOD;
        for _ in 0..ATTEMPTS / 2 {
            while self.readers().has_long_reads() && env::now() < until {
                if self.readers().has_protected_reads() {
                    return Ok(None);
                }
                cancel.reason().map_or(Ok(()), Err)?;
                env::block_for(GATE_WAIT / 10);
            }
            if let Some(image) = self.try_image(MAX_WAL_BYTES, Eviction::Never)? {
                return Ok(Some(image));
            }
        }
        match self.image() {
            Err(e) if e.kind() == ErrorKind::Busy && self.readers().has_protected_reads() => {
                Ok(None)
            }
            image => image.map(Some),
        }
    }

    fn try_image(&self, bytes: u64, eviction: Eviction) -> Result<Option<Image>> {
        let shared = &self.shared;
        shared.check()?;
        shared.health.check_sound()?;
        let checkpointer = shared.checkpointer.lock();
        checkpointer.check_open()?;
        if let Some(image) = shared.image() {
            return Ok(Some(Image(image)));
        }
        if eviction != Eviction::Always && shared.readers.is_wal_pinned() {
            return Ok(None);
        }
        let image = shared.empty_wal(&checkpointer, Mode::Truncate, GATE_WAIT, eviction, || {
            let image = ImageFile::open(&shared.files, self.applied(), bytes)?;
            shared.names.check().map_err(|e| shared.fail(e))?;
            Ok(Arc::new(image))
        })?;
        if let Some(image) = &image {
            *shared.image.lock() = Arc::downgrade(image);
        }
        Ok(image.map(Image))
    }
}

/// Repeated attempts to take an image for another node. Protected reads may delay it while writes continue, but not
/// forever, and not for long while they stop: the quorum may need the image's receiver.
pub struct ImageRequest {
    database: Database,
    start: Instant,
    /// The applied index, and when it was first seen.
    applied: (u64, Instant),
}

impl ImageRequest {
    const MAX_DELAY: Duration = Duration::from_secs(600);
    const MAX_DELAY_WITHOUT_WRITES: Duration = Duration::from_secs(30);

    pub fn new(database: &Database) -> ImageRequest {
        ImageRequest { database: database.clone(), start: env::now(), applied: (0, env::now()) }
    }

    /// Fails as [`Database::image`].
    pub fn try_image(&mut self) -> Result<Image> {
        if self.applied.0 != self.database.applied_index() {
            self.applied = (self.database.applied_index(), env::now());
        }
        let is_urgent = env::since(self.start) >= Self::MAX_DELAY
            || env::since(self.applied.1) >= Self::MAX_DELAY_WITHOUT_WRITES;
        if is_urgent { self.database.urgent_image() } else { self.database.image() }
    }
}

impl Image {
    /// The image's applied state.
    pub fn applied(&self) -> &Applied {
        &self.0.applied
    }

    /// The size in bytes; a multiple of the page size.
    pub fn len(&self) -> u64 {
        self.0.len
    }

    /// The size of a page in bytes.
    pub fn page_size(&self) -> u32 {
        self.0.page_size
    }

    /// # Errors
    /// `Busy` if the WAL has outgrown its limit. Drop this image and take a new one.
    pub fn check_wal_limit(&self) -> Result<()> {
        if files::len(&self.0.wal).is_ok_and(|wal| wal > self.0.max_wal_bytes) {
            return Err(Error::new(
                ErrorKind::Busy,
                "BUSY_IMAGE",
                "the write-ahead log grew too large during a snapshot transfer, which must restart \
                 with a new snapshot",
            ));
        }
        Ok(())
    }

    /// The `len` bytes from `offset` on, fewer at the end of the image.
    ///
    /// # Errors
    /// Those of [`Image::check_wal_limit`]; `Corruption` (`SQLITE_IOERR_DATA`) if a page fails its
    /// checksum, which quarantines the replica; or the disk failed.
    pub fn read(&self, offset: u64, len: usize) -> Result<Vec<u8>> {
        let Some(checksums) = &self.0.checksums else { return self.read_unverified(offset, len) };
        let before = (offset % PAGE as u64) as usize;
        let (start, end) = (offset - before as u64, len.saturating_add(before));
        let mut bytes = self.read_unverified(start, end.div_ceil(PAGE).saturating_mul(PAGE))?;
        verify_trailers(checksums, start, &bytes, |_| false)?;
        bytes.truncate(end);
        bytes.drain(..before.min(bytes.len()));
        Ok(bytes)
    }

    /// As [`Image::read`], but returns damaged pages too.
    pub fn read_unverified(&self, offset: u64, len: usize) -> Result<Vec<u8>> {
        self.check_wal_limit()?;
        let left = self.0.len.saturating_sub(offset);
        let len = usize::try_from(left).map_or(len, |left| left.min(len));
        let mut bytes = vec![0; len];
        let conn = self.0.conn.lock();
        let mut done = 0;
        while let Some(conn) = conn.as_ref().filter(|_| done < len) {
            // SQLite counts in a C int.
            let chunk = (len - done).min(1 << 20);
            read_pages(conn, offset + done as u64, &mut bytes[done..done + chunk])?;
            done += chunk;
        }
        drop(conn);
        self.check()?;
        Ok(bytes)
    }

    /// # Errors
    /// `Busy` if the file was replaced, so that the pages read may be inconsistent.
    pub fn check(&self) -> Result<()> {
        if !self.0.is_stale.load(Ordering::Acquire) {
            return Ok(());
        }
        Err(Error::new(
            ErrorKind::Busy,
            "BUSY_IMAGE",
            "another copy of the database replaced the one that was being read: try again",
        ))
    }
}

/// Verifies a closed page image file, and returns its applied state.
///
/// # Errors
/// `Corruption` if it is not a complete, sound replica.
pub fn verify_image(path: &Path) -> Result<Applied> {
    let conn = open_image(path)?;
    let problems = integrity::problems(&conn);
    let problems = problems.map_err(|e| bad_image("it cannot be read").with_source(e))?;
    if let Some(problem) = problems.first() {
        return Err(bad_image(problem));
    }
    load_applied(&conn)
}

/// The catalog in a file that has passed [`verify_image`].
///
/// # Errors
/// The file cannot be read.
pub fn catalog_of(path: &Path) -> Result<crate::Catalog> {
    crate::state::catalog::load(&open_image(path)?)
}

/// As [`verify_image`], for a file whose pages the caller has checked.
pub(crate) fn verify_metadata(path: &Path) -> Result<Applied> {
    load_applied(&open_image(path)?)
}

/// Checks the header of an image and opens it.
fn open_image(path: &Path) -> Result<Connection> {
    let mut file = File::open(path).map_err(|e| disk_error("open", path, e))?;
    let len = file.len().map_err(|e| disk_error("stat", path, e))?;
    let mut header = [0; HEADER];
    file.read_exact(&mut header)
        .map_err(|e| bad_image("it is shorter than a database").with_source(e))?;
    check_header(&header, len)?;
    drop(file);

    open_immutable(path)
}

fn load_applied(conn: &Connection) -> Result<Applied> {
    // Malformed internal tables show up as SQL errors.
    let of_image = |e: Error| match e.kind() {
        ErrorKind::Sql => bad_image(e.message()).with_source(e),
        _ => e,
    };
    if !Applied::exists(conn).map_err(of_image)? {
        return Err(bad_image("it is empty"));
    }
    let applied = Applied::load(conn).map_err(of_image)?;
    DedupTable::load(conn, Limits::default()).map_err(of_image)?;
    Ok(applied)
}

/// Sets the directory ID in a verified image that is not open.
///
/// # Errors
/// The disk failed.
pub(crate) fn change_owner(path: &Path, owner: Owner) -> Result<()> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let conn = Connection::open_with_flags_and_vfs(
        paths::absolute(path)?,
        flags,
        memory::vfs::vfs_of(path)?,
    )
    .map_err(error::internal)?;
    prepare_to_check(&conn)?;
    meta::store_owner(&conn, owner)?;
    // Only the main file is renamed, so the WAL must be empty.
    let busy: bool = conn
        .query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0))
        .map_err(error::internal)?;
    if busy {
        return Err(node_error("DISK_ERROR", format!("{} is in use", path.display())));
    }
    drop(conn);
    let mut wal = path.as_os_str().to_owned();
    wal.push("-wal");
    files::remove_file(Path::new(&wal)).map_err(|e| disk_error("remove", Path::new(&wal), e))
}

/// Opens an immutable file, without locks or journal files.
pub(crate) fn open_immutable(path: &Path) -> Result<Connection> {
    open_immutable_for(path, path)
}

/// As [`open_immutable`], on a connection that can also write the file `copy`.
pub(crate) fn open_immutable_for(path: &Path, copy: &Path) -> Result<Connection> {
    let uri = file_uri(path, "immutable=1")?;
    let conn = open_to_read(Path::new(&uri), OpenFlags::SQLITE_OPEN_URI, copy)?;
    prepare_to_check(&conn)?;
    Ok(conn)
}

/// The name of `path` with query parameters (<https://www.sqlite.org/uri.html>).
pub(crate) fn file_uri(path: &Path, parameters: &str) -> Result<String> {
    let path = std::path::absolute(path).map_err(|e| disk_error("find", path, e))?;
    // After `//`, a drive letter would be parsed as a host.
    let mut uri = String::from(if cfg!(windows) { "file:" } else { "file://" });
    for byte in path.as_os_str().as_encoded_bytes() {
        match byte {
            b'/' | b'.' | b'-' | b'_' => uri.push(char::from(*byte)),
            b if b.is_ascii_alphanumeric() => uri.push(char::from(*b)),
            b => {
                let _ = write!(uri, "%{b:02x}");
            }
        }
    }
    Ok(format!("{uri}?{parameters}"))
}

/// Opens a file read-only with standard locking, on a connection that can also write `copy`.
pub(crate) fn open_to_read(name: &Path, flags: OpenFlags, copy: &Path) -> Result<Connection> {
    let flags = flags | OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    allocator::install();
    let opened = match MemoryFolder::is_memory_path(copy) {
        true => Connection::open_with_flags_and_vfs(name, flags, memory::vfs::name()?),
        false => Connection::open_with_flags(name, flags),
    };
    opened.map_err(error::internal)
}

#[cfg(all(test, windows))]
mod tests {
    use quorumlite_base::host::system::FileExt;

    use super::*;
    use crate::vfs::file_lock::{FileLock, LOCKED_BYTE};

    #[test]
    fn a_large_file_is_read_around_its_lock() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("database");
        let file = std::fs::File::create(&path).unwrap();
        let conn = Connection::open(&path).unwrap();
        file.write_all_at(&[1, 2, 3, 4, 5], LOCKED_BYTE - 2).unwrap();
        let _lock = FileLock::take(&path).unwrap();
        for (skipped, expected) in [(0, &[1, 2, 0, 4, 5][..]), (0, &[1, 2, 0]), (2, &[0, 4])] {
            let mut read = vec![0; expected.len()];
            read_pages(&conn, LOCKED_BYTE - 2 + skipped, &mut read).unwrap();
            assert_eq!(read, expected);
        }
    }
}

pub(super) fn busy() -> Error {
    Error::new(
        ErrorKind::Busy,
        "BUSY_IMAGE",
        "reads and writes kept blocking a checkpoint: try again",
    )
}
