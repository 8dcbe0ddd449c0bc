//! [`File`]: the one connection to the SQLite file of the system database. It uses a rollback
//! journal, so the file is complete and durable after each transaction.
//!
//! The file has a single SQL table of keys and values, whose rows are the system database's state.
//! The first byte of a key says to which [`Table`](super::rows::Table) the row belongs.
//!
//! **Garbage** is a range of rows that are no longer used, such as the acknowledged records of a
//! feed. It can be too large to delete at once, so one row records the range, and each transaction
//! deletes a part of it.

use std::collections::BTreeMap;
use std::ffi::c_int;
use std::io;
use std::path::{Path, PathBuf};
use std::ptr::null_mut;

use bytes::Bytes;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::files;
use quorumlite_base::host::folder::{TrackedPath, as_replaced, replaced};
use quorumlite_base::host::temporary_folder::TemporaryFolder;
use rusqlite::{Connection, OpenFlags, OptionalExtension, ffi};

use super::checksums::{self, PAGE, RESERVED};
use super::errors::{damaged, disk_error, from_sqlite};

/// The folder of the file within a node's directory.
const FOLDER: &str = "state";
/// Not named `.db`, to discourage opening it with other tools.
const NAME: &str = "quorumlite.system";
/// SQLite's `MAX_PATHNAME`, less what it adds for the name of the journal.
const MAX_PATH_BYTES: usize = 512 - 8;

/// The first byte of the key of a row that records a range of garbage. The rest of the key is the
/// start of the range, and the value is its end.
pub(super) const GARBAGE: u8 = b'~';
/// One transaction deletes about this many bytes of garbage, since its journal needs as many.
const SWEEP_BYTES: i64 = 2 << 20;

/// New values by key. `None` deletes a row.
pub(crate) type Changes = BTreeMap<Vec<u8>, Option<Bytes>>;

pub(crate) struct File {
    conn: Connection,
    tracked: TrackedPath,
}

/// The path of the file in the data directory `dir`.
pub(crate) fn path_in(dir: &Path) -> PathBuf {
    dir.join(FOLDER).join(NAME)
}

/// Creates the folder of the file in the data directory `dir`, and returns the file's path.
pub(crate) fn prepare_path(dir: &Path) -> Result<PathBuf> {
    let folder = dir.join(FOLDER);
    if !folder.is_dir() {
        let created = files::create_dir_all(&folder).and_then(|()| files::sync_dir(dir));
        created.map_err(|e| disk_error("create", &folder, e))?;
    }
    Ok(path_in(dir))
}

/// Makes the durable file `new` take the place of the closed one at `path`.
pub(crate) fn replace(path: &Path, new: &Path) -> Result<()> {
    let sync = || files::sync_dir(path.parent().unwrap_or(path));
    // SQLite would apply the old journal to the new file.
    let removed = files::remove_if_exists(&journal_of(path)).and_then(|()| sync());
    let renamed = removed.and_then(|()| files::rename(new, path)).and_then(|()| sync());
    _ = files::remove_if_exists(&journal_of(new));
    renamed.map_err(|e| disk_error("replace", path, e))
}

/// Makes the present state of the closed file at `path` durable. A killed process may have
/// committed by truncating the journal, or moved a snapshot's system database into place, without
/// the sync that follows. A power cut would then undo a state up to which the log has been purged.
pub(crate) fn sync_after_crash(path: &Path) -> Result<()> {
    let journal = journal_of(path);
    if journal.exists() {
        files::sync(&journal).map_err(|e| disk_error("sync", &journal, e))?;
    }
    let folder = path.parent().unwrap_or(path);
    files::sync_dir(folder).map_err(|e| disk_error("sync", folder, e))
}

fn journal_of(path: &Path) -> PathBuf {
    let mut journal = path.as_os_str().to_owned();
    journal.push("-journal");
    journal.into()
}

impl File {
    /// Opens or creates the file, and rolls back a transaction that a crash has interrupted.
    pub(crate) fn open(path: &Path) -> Result<File> {
        // SQLite parses a name that starts with `file:` as a URI.
        let path = &std::path::absolute(path).map_err(|e| disk_error("find", path, e))?;
        if path.as_os_str().len() > MAX_PATH_BYTES {
            let message = format!(
                "{} is longer than the {MAX_PATH_BYTES} bytes that SQLite can use: choose a data \
                 directory with a shorter path",
                path.display()
            );
            return Err(Error::invalid(message));
        }
        if !path.exists() {
            // SQLite would make it readable for all users.
            let folder = path.parent().unwrap_or(path);
            let created = files::create(path).and_then(|_| files::sync_dir(folder));
            created.map_err(|e| disk_error("create", path, e))?;
        }
        let tracked = TrackedPath::of(path).map_err(|e| disk_error("find", path, e))?;
        let conn = connect(path).map_err(from_sqlite)?;
        // If SQLite had to create it on a full disk, its error would not tell that from a broken
        // one.
        if !journal_of(path).exists() {
            _ = files::create(&journal_of(path));
        }
        Ok(File { conn, tracked })
    }

    /// # Errors
    /// `STORAGE_REPLACED` if the file was removed, moved or replaced, or its descriptor was closed.
    pub(crate) fn check_path(&self) -> Result<()> {
        self.tracked.check().and_then(|()| self.check_descriptor()).map_err(|error| {
            as_replaced(&error).unwrap_or_else(|| disk_error("find", self.tracked.path(), error))
        })
    }

    /// Fails if SQLite's descriptor no longer refers to the file. SQLite does not reveal the
    /// descriptor, so this compares the size that it reports with that of the file at the path.
    fn check_descriptor(&self) -> io::Result<()> {
        let mut file = null_mut::<ffi::sqlite3_file>();
        let mut size = -1;
        let path = self.tracked.path();
        // SAFETY: the connection is open, and so is the file to which this operation returns a
        // pointer.
        unsafe {
            let operation = ffi::SQLITE_FCNTL_FILE_POINTER;
            let argument = (&raw mut file).cast();
            ffi::sqlite3_file_control(self.conn.handle(), c"main".as_ptr(), operation, argument);
            (*(*file).pMethods).xFileSize.map(|size_of| size_of(file, &raw mut size));
        }
        if u64::try_from(size) == Ok(files::len(path)?) {
            Ok(())
        } else {
            Err(io::Error::other(replaced(path)))
        }
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let get = || {
            let mut select =
                self.conn.prepare_cached("SELECT value FROM entries WHERE key = ?1")?;
            select.query_row([key], |row| row.get::<_, Vec<u8>>(0)).optional()
        };
        Ok(get().map_err(from_sqlite)?.map(Bytes::from))
    }

    /// The rows whose keys begin with `table`, without that byte.
    pub(crate) fn list(&self, table: u8) -> Result<Vec<(Vec<u8>, Bytes)>> {
        let list = || {
            let sql = "SELECT key, value FROM entries WHERE key >= ?1 AND key < ?2 ORDER BY key";
            let mut select = self.conn.prepare_cached(sql)?;
            let rows = select.query_map([[table], [table + 1]], |row| {
                let key: Vec<u8> = row.get(0)?;
                let value: Vec<u8> = row.get(1)?;
                Ok((key.into_iter().skip(1).collect(), value.into()))
            });
            rows?.collect::<rusqlite::Result<_>>()
        };
        list().map_err(from_sqlite)
    }

    /// Stores `changes` atomically and durably, and deletes some garbage. Returns whether more is
    /// left.
    pub(crate) fn write(&mut self, changes: &Changes) -> Result<bool> {
        self.check_path()?;
        let mut write = || {
            let transaction = self.conn.transaction()?;
            let sql = "INSERT INTO entries VALUES (?1, ?2) ON CONFLICT DO UPDATE SET value = ?2";
            let mut put = transaction.prepare_cached(sql)?;
            let mut delete = transaction.prepare_cached("DELETE FROM entries WHERE key = ?1")?;
            for (key, value) in changes {
                match value {
                    Some(value) => put.execute([&key[..], value])?,
                    None => delete.execute([key])?,
                };
            }
            drop((put, delete));
            let has_garbage = sweep(&transaction)?;
            transaction.commit().map(|()| has_garbage)
        };
        let has_garbage = write().map_err(from_sqlite)?;
        // SQLite keeps writing to a file that was deleted.
        self.check_path().map(|()| has_garbage)
    }

    /// Checks the structure of the whole file.
    pub(crate) fn check_structure(&self) -> Result<()> {
        let found = self.conn.query_row("PRAGMA quick_check(1)", [], |row| row.get::<_, String>(0));
        match found.map_err(from_sqlite)? {
            found if found == "ok" => Ok(()),
            found => Err(damaged(found)),
        }
    }
}

fn connect(path: &Path) -> rusqlite::Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let conn = Connection::open_with_flags_and_vfs(path, flags, checksums::vfs_name())?;
    let mut reserved = RESERVED as c_int;
    // SAFETY: the connection is open, and this operation takes a pointer to an `int`.
    unsafe {
        let operation = ffi::SQLITE_FCNTL_RESERVE_BYTES;
        let argument = (&raw mut reserved).cast();
        ffi::sqlite3_file_control(conn.handle(), c"main".as_ptr(), operation, argument);
    }
    let synchronous = if TemporaryFolder::contains(path) { "OFF" } else { "FULL" };
    // With `secure_delete`, SQLite writes every page of the file, so each has a checksum.
    // On Apple systems, a sync without `fullfsync` leaves the data in the drive's cache.
    conn.execute_batch(&format!(
        "PRAGMA fullfsync = ON;
         PRAGMA page_size = {PAGE}; PRAGMA locking_mode = EXCLUSIVE; PRAGMA secure_delete = ON;
         PRAGMA temp_store = MEMORY; PRAGMA synchronous = {synchronous};
         PRAGMA journal_mode = TRUNCATE"
    ))?;
    if !conn.prepare("SELECT 1 FROM sqlite_schema")?.exists([])? {
        conn.execute_batch(
            "BEGIN; PRAGMA auto_vacuum = FULL;
             CREATE TABLE entries(key BLOB NOT NULL UNIQUE, value BLOB NOT NULL); COMMIT",
        )?;
    }
    Ok(conn)
}

/// Deletes up to [`SWEEP_BYTES`] of garbage, and returns whether more is left.
fn sweep(conn: &Connection) -> rusqlite::Result<bool> {
    let sql = "SELECT key, value FROM entries WHERE key >= ?1 ORDER BY key LIMIT 1";
    let mut next_range = conn.prepare_cached(sql)?;
    let sql = "SELECT key, length(value) FROM entries WHERE key >= ?1 AND key < ?2 LIMIT 1";
    let mut next_row = conn.prepare_cached(sql)?;
    let mut delete = conn.prepare_cached("DELETE FROM entries WHERE key = ?1")?;
    let mut left = SWEEP_BYTES;
    while let Some((range, end)) = next_range
        .query_row([[GARBAGE]], |row| Ok((row.get::<_, Vec<u8>>(0)?, row.get::<_, Vec<u8>>(1)?)))
        .optional()?
    {
        while let Some((key, bytes)) = next_row
            .query_row([&range[1..], &end], |row| {
                Ok((row.get::<_, Vec<u8>>(0)?, row.get::<_, i64>(1)?))
            })
            .optional()?
        {
            if left < 0 {
                return Ok(true);
            }
            left -= bytes + 2 * key.len() as i64;
            delete.execute([key])?;
        }
        delete.execute([range])?;
    }
    Ok(false)
}
