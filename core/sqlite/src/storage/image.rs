//! [`Image`]: the pages of the database at one position of the log, for a node that needs all of
//! it; and the checks of one that was received.

use std::ffi::c_int;
use std::fmt::Write as _;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::ptr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::files;
use quorumlite_base::host::files::File;
use quorumlite_base::host::memory_folder::MemoryFolder;
use quorumlite_base::sync::Mutex;
use rusqlite::config::DbConfig;
use rusqlite::{Connection, OpenFlags, ffi};

use crate::exec::connection;
use crate::functions;
use crate::runtime::internal::node_error;
use crate::runtime::{allocator, error};
use crate::state::dedup::{DedupTable, Limits};
use crate::state::meta;
use crate::state::meta::{Applied, Owner};
use crate::storage::checkpoint::{Mode, sqlite_io_error};
use crate::storage::database::{Database, Files, disk_error};
use crate::storage::integrity;
use crate::vfs::memory;

/// How long reads and writes may hold up an image, each time that it tries.
const PATIENCE: Duration = Duration::from_millis(100);
/// How often it tries; from the middle on it interrupts reads.
const ATTEMPTS: u32 = 20;
/// How long a backup waits for transactions and streams before it ends them.
const SPARED: Duration = Duration::from_secs(5);

/// How far SQLite's write-ahead log may grow while an image is read, in bytes, where the image is not
/// longer than that itself. What has come over is not lost: the next image is compared with it.
const HELD_UP: u64 = 1 << 30;

/// The database file as it is after a complete checkpoint. While it lives, commits go into the
/// write-ahead log only and no checkpoint is made, so do not keep it for longer than needed.
#[derive(Clone)]
pub struct Image(Arc<ImageFile>);

pub struct ImageFile {
    /// Only its file is used. Opened through SQLite, since opening and closing the file by any
    /// other means would drop the locks that SQLite holds on it in this process.
    conn: Mutex<Option<Connection>>,
    applied: Applied,
    len: u64,
    page_size: u32,
    wal: PathBuf,
    /// It may not be read any more once the write-ahead log is longer than this.
    held_up: u64,
    /// The file has changed since.
    is_over: AtomicBool,
}

impl Database {
    /// The database as a page image. Completes a checkpoint, for which reads and writes wait a
    /// moment; afterwards they go on. Images that live at the same time are the same image.
    ///
    /// # Errors
    /// `Busy` where reads and writes never made way, `Closed`, or the disk failed.
    pub fn image(&self) -> Result<Image> {
        self.image_holding_up(HELD_UP)
    }

    /// As [`Database::image`], with another limit to how much the image may hold up.
    pub(crate) fn image_holding_up(&self, bytes: u64) -> Result<Image> {
        for attempt in 0..ATTEMPTS {
            if let Some(image) = self.try_image(bytes, attempt >= ATTEMPTS / 2)? {
                return Ok(image);
            }
        }
        Err(Error::new(
            ErrorKind::Busy,
            "BUSY_IMAGE",
            "reads and writes left no moment for a checkpoint: try again",
        ))
    }

    /// As [`Database::image`], but open transactions and streams get a while to end by themselves.
    ///
    /// # Errors
    /// Also what `cancel` says.
    pub(crate) fn image_with_grace_period(&self, cancel: &Cancel) -> Result<Image> {
        let until = env::now() + SPARED;
        for _ in 0..ATTEMPTS / 2 {
            while self.readers().is_held() && env::now() < until {
                cancel.why().map_or(Ok(()), Err)?;
                env::block_for(PATIENCE / 10);
            }
            if let Some(image) = self.try_image(HELD_UP, false)? {
                return Ok(image);
            }
        }
        self.image()
    }

    fn try_image(&self, bytes: u64, interrupt: bool) -> Result<Option<Image>> {
        let shared = &self.shared;
        shared.check()?;
        let checkpointer = shared.checkpointer.lock();
        checkpointer.check_open()?;
        if let Some(image) = shared.image() {
            return Ok(Some(Image(image)));
        }
        let image = checkpointer.emptied(shared, Mode::Truncate, PATIENCE, interrupt, || {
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

impl Image {
    /// What the image contains.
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
    /// `Busy` where too much was written since the image was made: checkpoints cannot wait for it any
    /// longer, so it must go, and another one be asked for.
    pub fn check_held_up(&self) -> Result<()> {
        if files::len(&self.0.wal).is_ok_and(|wal| wal > self.0.held_up) {
            return Err(Error::new(
                ErrorKind::Busy,
                "BUSY_IMAGE",
                "more was written than a checkpoint may leave while a snapshot is sent: it begins \
                 again with a new one",
            ));
        }
        Ok(())
    }

    /// The `len` bytes from `offset` on, fewer at the end of the image.
    ///
    /// # Errors
    /// Those of [`Image::check_held_up`], or the disk failed.
    pub fn read(&self, offset: u64, len: usize) -> Result<Vec<u8>> {
        self.check_held_up()?;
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
    /// `Busy` where what was read since the image was made may not be of one state.
    pub fn check(&self) -> Result<()> {
        if !self.0.is_over.load(Ordering::Acquire) {
            return Ok(());
        }
        Err(Error::new(
            ErrorKind::Busy,
            "BUSY_IMAGE",
            "another copy of the database was put in the place of the one that was being read: try again",
        ))
    }
}

impl ImageFile {
    fn open(files: &Files, applied: Applied, held_up: u64) -> Result<ImageFile> {
        let conn = connection::open_reader(&files.main)?;
        let len = main_size(&conn)?;
        let mut header = [0; HEADER];
        read_main(&conn, 0, &mut header)?;
        let page_size = check_header(&header, len)?;
        let (wal, held_up) = (files.wal.clone(), held_up.max(len));
        let (conn, is_over) = (Mutex::new(Some(conn)), AtomicBool::new(false));
        Ok(ImageFile { conn, applied, len, page_size, wal, held_up, is_over })
    }

    /// The file is about to change: returns when nobody reads it, and nobody will.
    pub fn end(&self) {
        let _nobody_reads = self.conn.lock();
        self.is_over.store(true, Ordering::Release);
    }

    /// As [`ImageFile::end`], and does not keep the file open.
    pub fn close(&self) {
        self.end();
        *self.conn.lock() = None;
    }

    /// What it contains.
    pub fn applied(&self) -> &Applied {
        &self.applied
    }
}

/// As [`read_main`], into zeros, from anywhere in a file that is locked.
fn read_pages(conn: &Connection, offset: u64, bytes: &mut [u8]) -> Result<()> {
    #[cfg(windows)]
    {
        use crate::vfs::file_lock::LOCKED_BYTE;

        if (offset..offset + bytes.len() as u64).contains(&LOCKED_BYTE) {
            let (before, after) = bytes.split_at_mut((LOCKED_BYTE - offset) as usize);
            let parts = [(offset, before), (LOCKED_BYTE + 1, &mut after[1..])];
            let mut parts = parts.into_iter().filter(|(_, part)| !part.is_empty());
            return parts.try_for_each(|(offset, part)| read_main(conn, offset, part));
        }
    }
    read_main(conn, offset, bytes)
}

/// Checks a page image in a file of its own that nobody has open, and says what it contains.
///
/// # Errors
/// `Corruption` where it is not a complete, sound replica.
pub fn verify_image(path: &Path) -> Result<Applied> {
    let mut file = File::open(path).map_err(|e| disk_error("open", path, e))?;
    let len = file.len().map_err(|e| disk_error("stat", path, e))?;
    let mut header = [0; HEADER];
    file.read_exact(&mut header)
        .map_err(|e| bad_image("it is shorter than a database").with_source(e))?;
    check_header(&header, len)?;
    drop(file);

    let conn = open_immutable(path)?;
    let problems = integrity::problems(&conn);
    let problems = problems.map_err(|e| bad_image("it cannot be read").with_source(e))?;
    if let Some(problem) = problems.first() {
        return Err(bad_image(problem));
    }
    // Tables of ours that are of another form make SQL of ours wrong.
    let of_image = |e: Error| match e.kind() {
        ErrorKind::Sql => bad_image(e.message()).with_source(e),
        _ => e,
    };
    if !Applied::exists(&conn).map_err(of_image)? {
        return Err(bad_image("it is empty"));
    }
    let applied = Applied::load(&conn).map_err(of_image)?;
    DedupTable::load(&conn, Limits::default()).map_err(of_image)?;
    Ok(applied)
}

/// Says in a sound image, which nobody has open, whose database it will be.
///
/// # Errors
/// The disk failed.
pub(crate) fn change_owner(path: &Path, owner: Owner) -> Result<()> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let conn = Connection::open_with_flags_and_vfs(
        connection::absolute(path)?,
        flags,
        connection::vfs_of(path)?,
    )
    .map_err(error::internal)?;
    prepare_to_check(&conn)?;
    meta::store_owner(&conn, owner)?;
    // All of it must be in the one file that is renamed.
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

/// Opens a file that nobody writes, without locks and without files beside it.
pub(crate) fn open_immutable(path: &Path) -> Result<Connection> {
    open_immutable_for(path, path)
}

/// As [`open_immutable`], on a connection that can also write the file `copy`.
pub(crate) fn open_immutable_for(path: &Path, copy: &Path) -> Result<Connection> {
    let path = std::path::absolute(path).map_err(|e| disk_error("find", path, e))?;
    // What begins with a drive would be taken for a host.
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
    uri.push_str("?immutable=1");
    let conn = open_to_read(Path::new(&uri), OpenFlags::SQLITE_OPEN_URI, copy)?;
    prepare_to_check(&conn)?;
    Ok(conn)
}

/// Opens a file read-only, as every program does that uses SQLite, on a connection that can also write the file `copy`.
pub(crate) fn open_to_read(name: &Path, flags: OpenFlags, copy: &Path) -> Result<Connection> {
    let flags = flags | OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    allocator::install();
    let opened = match MemoryFolder::holds(copy) {
        true => Connection::open_with_flags_and_vfs(name, flags, memory::vfs::name()?),
        false => Connection::open_with_flags(name, flags),
    };
    opened.map_err(error::internal)
}

/// Makes a connection that was just opened one on which `PRAGMA quick_check` asks for the soundness
/// of pages, and nothing of users' is run.
///
/// # Errors
/// SQLite refuses: the file may be damaged.
pub(crate) fn prepare_to_check(conn: &Connection) -> Result<()> {
    // SAFETY: the handle is that of the connection just opened; NULL means all modules.
    let rc = unsafe { ffi::sqlite3_drop_modules(conn.handle(), ptr::null_mut()) };
    if rc != ffi::SQLITE_OK {
        return Err(sqlite_io_error("cannot open the image", rc));
    }
    // The database and its write-ahead log are to stay as they are.
    conn.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)
        .map_err(error::internal)?;
    // Indexes and columns may be made of them.
    functions::install(conn)?;
    // Whether pages are sound is asked here, not whether users keep their own promises: a CHECK
    // may fail, or a full-text index lag behind, in a replica as good as all others.
    conn.execute_batch(
        "PRAGMA trusted_schema = OFF; PRAGMA ignore_check_constraints = ON;
         PRAGMA cell_size_check = ON;",
    )
    .map_err(|e| bad_image("it cannot be opened").with_source(e))
}

/// The size of SQLite's header, <https://www.sqlite.org/fileformat2.html#the_database_header>.
const HEADER: usize = 100;

/// Checks the header of a database file of `len` bytes and gives its page size.
fn check_header(header: &[u8; HEADER], len: u64) -> Result<u32> {
    if !header.starts_with(b"SQLite format 3\0") {
        return Err(bad_image("it is not an SQLite database"));
    }
    let page_size = match u16::from_be_bytes([header[16], header[17]]) {
        1 => 65_536,
        n => u32::from(n),
    };
    if !page_size.is_power_of_two() || page_size < 512 {
        return Err(bad_image("its page size is wrong"));
    }
    if header[18] != 2 || header[19] != 2 {
        return Err(bad_image("it is not in WAL mode"));
    }
    let pages = u32::from_be_bytes([header[28], header[29], header[30], header[31]]);
    if u64::from(pages) * u64::from(page_size) != len {
        return Err(bad_image("its size is not what its header says"));
    }
    Ok(page_size)
}

fn bad_image(why: &str) -> Error {
    Error::new(
        ErrorKind::Corruption,
        "BAD_IMAGE",
        format!("the page image of the database is damaged: {why}; it has to be sent again"),
    )
}

fn main_size(conn: &Connection) -> Result<u64> {
    let mut size = 0;
    with_main_file(conn, |file, methods| {
        // SAFETY: `file` is open and these are its methods, see `with_main_file`.
        methods.xFileSize.map(|f| unsafe { f(file, &mut size) })
    })?;
    u64::try_from(size).map_err(|_| node_error("SQLITE_MISUSE", "a file of negative size"))
}

/// Fills `bytes` from the main database file of `conn`.
fn read_main(conn: &Connection, offset: u64, bytes: &mut [u8]) -> Result<()> {
    let (Ok(offset), Ok(len)) = (i64::try_from(offset), c_int::try_from(bytes.len())) else {
        return Err(node_error("SQLITE_MISUSE", "reading beyond what SQLite can address"));
    };
    with_main_file(conn, |file, methods| {
        // SAFETY: `file` is open and these are its methods, see `with_main_file`; the buffer has
        // `len` bytes.
        methods.xRead.map(|f| unsafe { f(file, bytes.as_mut_ptr().cast(), len, offset) })
    })
}

fn with_main_file(
    conn: &Connection,
    f: impl FnOnce(*mut ffi::sqlite3_file, &ffi::sqlite3_io_methods) -> Option<c_int>,
) -> Result<()> {
    let mut file: *mut ffi::sqlite3_file = ptr::null_mut();
    // SAFETY: the handle is that of an open connection that the caller has to itself. FILE_POINTER
    // stores a `sqlite3_file*` through its argument; the main file stays open, with the same
    // methods, for as long as the connection.
    let (rc, methods) = unsafe {
        let rc = ffi::sqlite3_file_control(
            conn.handle(),
            c"main".as_ptr(),
            ffi::SQLITE_FCNTL_FILE_POINTER,
            (&raw mut file).cast(),
        );
        (rc, if file.is_null() { None } else { (*file).pMethods.as_ref() })
    };
    let rc = match (rc, methods) {
        (ffi::SQLITE_OK, Some(methods)) => f(file, methods).unwrap_or(ffi::SQLITE_MISUSE),
        (ffi::SQLITE_OK, None) => ffi::SQLITE_MISUSE,
        (rc, _) => rc,
    };
    if rc == ffi::SQLITE_OK {
        Ok(())
    } else {
        Err(sqlite_io_error("reading the database file", rc))
    }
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
