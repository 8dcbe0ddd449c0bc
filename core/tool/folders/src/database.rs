//! [`Database`]: the replicated database that has the files, and all of its SQL.
//!
//! One counter, the **sequence**, provides the IDs of entries and of chunks, and orders the changes.
//! A large file does not fit in one commit, so its chunks are **staged** in several. They take effect
//! together, when a last commit **publishes** them by moving the stored sequence beyond their IDs.
//! The staged chunks of a writer that has crashed are deleted by the next one.

use std::collections::HashSet;
use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorumlite::tool::files::{FILES_DATABASE, FOLDER, Mount, Options, capture_error};
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::host::private;
use rusqlite::{Connection, OpenFlags, Params, Row, params};

use crate::directory::cannot;
use crate::stat::{NANOSECONDS, safe_mode};
use crate::tree::{Digest, Entry, Id, Kind, TOP, Tree, is_plain_name};

/// Changes with any difference in the tables that an older build would misread.
const FORMAT: i64 = 1;

const SCHEMA: &str = "
    -- One row. Entries with a sequence below `purged` may have been removed without a trace.
    CREATE TABLE state(format INTEGER, sequence INTEGER, purged INTEGER);
    -- The times are in nanoseconds since 1970. `deleted` and `last_path` are null until the entry
    -- is deleted. Its row and its chunks then stay for a while, so that this can be undone.
    CREATE TABLE entry(
        id INTEGER PRIMARY KEY, parent INTEGER, name BLOB, kind INTEGER, mode INTEGER, owner TEXT,
        modified INTEGER, size INTEGER, digest BLOB, is_sqlite INTEGER,
        sequence INTEGER, created INTEGER, deleted INTEGER, last_path BLOB);
    CREATE INDEX entry_sequence ON entry(sequence);
    CREATE INDEX entry_deleted ON entry(deleted) WHERE deleted IS NOT NULL;
    CREATE TABLE chunk(id INTEGER PRIMARY KEY, entry INTEGER, number INTEGER, hash BLOB, bytes BLOB);
    CREATE INDEX chunk_number ON chunk(entry, number, hash);
    -- What each machine has in the folders that are not replicated yet.
    CREATE TABLE offer(node TEXT, folder TEXT, digest BLOB, entries INTEGER, rank INTEGER);";

/// The columns that [`read_entry`] expects first.
pub(crate) const ENTRY: &str =
    "id, parent, name, kind, mode, owner, modified, size, digest, is_sqlite";

/// One connection.
pub(crate) struct Database(Connection);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct State {
    /// The first number that is not published.
    pub(crate) sequence: i64,
    pub(crate) purged: i64,
}

/// A stored chunk.
#[derive(Clone, Copy)]
pub(crate) struct Chunk {
    pub(crate) id: i64,
    pub(crate) hash: Digest,
}

impl Database {
    /// Whether this node has the database. Opening it would create an empty file.
    pub(crate) fn exists(mount: &Mount) -> bool {
        let path = mount.places().paths(FILES_DATABASE).database;
        path.metadata().is_ok_and(|file| file.len() > 0)
    }

    pub(crate) fn open(mount: &Mount, options: Options) -> Result<Database> {
        quorumlite::driver::register_bundled(false)?;
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE
            | OpenFlags::SQLITE_OPEN_CREATE
            | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let path = mount.path(FILES_DATABASE);
        let folder = mount.dir().join(FOLDER);
        private::create_dir_all(&folder).map_err(cannot("create", &folder))?;
        checked(|| {
            let sqlite =
                Connection::open_with_flags_and_vfs(path, flags, quorumlite::driver::VFS_NAME)?;
            sqlite.pragma_update(None, "quorumlite_options", options.to_string())?;
            sqlite.busy_timeout(options.timeout.min(std::time::Duration::from_secs(3600)))?;
            // The cache holds all pages of a commit.
            sqlite.execute_batch("PRAGMA cache_size = -10000; PRAGMA secure_delete = OFF")?;
            Ok(Database(sqlite))
        })
    }

    pub(crate) fn execute(&self, sql: &str, params: impl Params) -> Result<usize> {
        checked(|| self.0.prepare_cached(sql)?.execute(params))
    }

    /// Passes each row of a query to `each`.
    pub(crate) fn for_each(
        &self,
        sql: &str,
        params: impl Params,
        mut each: impl FnMut(&Row) -> Result<()>,
    ) -> Result<()> {
        checked(|| {
            let mut statement = self.0.prepare_cached(sql)?;
            let mut rows = statement.query(params)?;
            while let Some(row) = rows.next()? {
                if let Err(error) = each(row) {
                    return Ok(Err(error));
                }
            }
            Ok(Ok(()))
        })?
    }

    pub(crate) fn rows<T>(
        &self,
        sql: &str,
        params: impl Params,
        read: impl FnMut(&Row) -> rusqlite::Result<T>,
    ) -> Result<Vec<T>> {
        checked(|| self.0.prepare_cached(sql)?.query_map(params, read)?.collect())
    }

    /// Begins a snapshot, and returns its state. `None` if no machine has created the tables.
    pub(crate) fn begin_read(&self) -> Result<Option<State>> {
        self.execute("BEGIN", ())?;
        self.state()
    }

    /// Takes the write lock, and returns the state. It creates the tables if necessary.
    pub(crate) fn begin_write(&self) -> Result<State> {
        if self.state()?.is_none() {
            checked(|| self.0.execute_batch("PRAGMA page_size = 16384; PRAGMA auto_vacuum = 2"))?;
        }
        self.continue_write()?;
        if let Some(state) = self.state()? {
            return Ok(state);
        }
        checked(|| self.0.execute_batch(SCHEMA))?;
        self.execute("INSERT INTO state VALUES (?, 1, 0)", [FORMAT])?;
        Ok(State { sequence: 1, purged: 0 })
    }

    /// Takes the write lock of a database that has its tables.
    pub(crate) fn continue_write(&self) -> Result<()> {
        self.execute("BEGIN IMMEDIATE", ()).map(drop)
    }

    /// Ends the transaction, if there is one. A write is then on disk on a majority.
    pub(crate) fn commit(&self) -> Result<()> {
        if self.0.is_autocommit() { Ok(()) } else { self.execute("COMMIT", ()).map(drop) }
    }

    pub(crate) fn state(&self) -> Result<Option<State>> {
        if self.rows("SELECT 1 FROM sqlite_schema LIMIT 1", (), |_| Ok(()))?.is_empty() {
            return Ok(None);
        }
        let read =
            |row: &Row| Ok((row.get(0)?, State { sequence: row.get(1)?, purged: row.get(2)? }));
        match self.rows("SELECT format, sequence, purged FROM state", (), read)?[..] {
            [(FORMAT, state)] => Ok(Some(state)),
            _ => {
                let message =
                    "a newer version of Quorumlite has stored the files: upgrade this one";
                Err(Error::new(ErrorCode::FormatTooNew, message))
            }
        }
    }

    /// Makes the chunks below `sequence` take effect with the commit.
    pub(crate) fn publish(&self, sequence: i64) -> Result<()> {
        self.execute("UPDATE state SET sequence = ?", [sequence]).map(drop)
    }

    pub(crate) fn delete_staged_chunks(&self, state: State) -> Result<()> {
        self.execute("DELETE FROM chunk WHERE id >= ?", [state.sequence]).map(drop)
    }

    /// The keys of the replicated folders.
    pub(crate) fn folders(&self) -> Result<Vec<String>> {
        if self.state()?.is_none() {
            return Ok(Vec::new());
        }
        let sql = "SELECT CAST(name AS TEXT) FROM entry WHERE parent = ? AND deleted IS NULL";
        self.rows(sql, [TOP], |row| row.get(0))
    }

    /// The entries that are not deleted.
    pub(crate) fn tree(&self) -> Result<Tree> {
        let mut tree = Tree::default();
        self.changes(0, |entry, is_deleted| {
            if !is_deleted {
                tree.insert(entry);
            }
        })?;
        Ok(tree)
    }

    /// Passes each entry that has changed since `sequence` to `each`, and whether it is deleted.
    pub(crate) fn changes(&self, sequence: i64, mut each: impl FnMut(Entry, bool)) -> Result<()> {
        let sql = format!("SELECT {ENTRY}, deleted IS NOT NULL FROM entry WHERE sequence >= ?");
        let mut owners = HashSet::<Arc<str>>::new();
        self.for_each(&sql, [sequence], |row| {
            let mut entry = read_entry(row)?;
            match owners.get(&entry.owner) {
                Some(shared) => entry.owner = shared.clone(),
                None => _ = owners.insert(entry.owner.clone()),
            }
            each(entry, row.get(10).map_err(convert)?);
            Ok(())
        })
    }

    /// Stores a new, changed or restored entry.
    pub(crate) fn put(&self, entry: &Entry, sequence: i64, now: i64) -> Result<()> {
        let sql = "INSERT INTO entry VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12, NULL, NULL)
                   ON CONFLICT DO UPDATE SET
                   (parent, name, mode, owner, modified, size, digest, is_sqlite, sequence, deleted, last_path)
                   = (?2, ?3, ?5, ?6, ?7, ?8, ?9, ?10, ?11, NULL, NULL)";
        let values = params![
            entry.id,
            entry.parent,
            entry.name.as_bytes(),
            entry.kind as u8,
            entry.mode,
            &*entry.owner,
            entry.modified,
            entry.size as i64,
            entry.digest.to_le_bytes(),
            entry.is_sqlite,
            sequence,
            now,
        ];
        self.execute(sql, values).map(drop)
    }

    /// Marks an entry as deleted. Without a `last_path`, the user cannot undo that, and it
    /// has already expired.
    pub(crate) fn delete(
        &self,
        id: Id,
        last_path: Option<&Path>,
        sequence: i64,
        now: i64,
    ) -> Result<()> {
        let last_path = last_path.map(|path| path.as_os_str().as_bytes());
        let sql = "UPDATE entry SET deleted = ?, last_path = ?, sequence = ? WHERE id = ?";
        let time = if last_path.is_some() { now } else { 0 };
        self.execute(sql, params![time, last_path, sequence, id]).map(drop)
    }

    /// The chunks of an entry that has no staged ones, in their order.
    pub(crate) fn chunks(&self, entry: Id) -> Result<Vec<Chunk>> {
        let read =
            |row: &Row| Ok(Chunk { id: row.get(0)?, hash: Digest::from_le_bytes(row.get(1)?) });
        self.rows("SELECT id, hash FROM chunk WHERE entry = ? ORDER BY number", [entry], read)
    }

    pub(crate) fn stage(&self, chunk: Chunk, entry: Id, number: usize, bytes: &[u8]) -> Result<()> {
        let values = params![chunk.id, entry, number as i64, chunk.hash.to_le_bytes(), bytes];
        self.execute("INSERT INTO chunk VALUES (?, ?, ?, ?, ?)", values).map(drop)
    }

    pub(crate) fn delete_chunk(&self, id: i64) -> Result<()> {
        self.execute("DELETE FROM chunk WHERE id = ?", [id]).map(drop)
    }

    /// Passes the number and the bytes of each chunk of `entry` to `each`, if it was published at
    /// `sequence` or later.
    pub(crate) fn read_chunks(
        &self,
        entry: Id,
        sequence: i64,
        mut each: impl FnMut(u64, &[u8]) -> Result<()>,
    ) -> Result<()> {
        let sql = "SELECT number, bytes FROM chunk
                   WHERE entry = ? AND +id >= ? AND +id < (SELECT sequence FROM state) ORDER BY number";
        self.for_each(sql, [entry, sequence], |row| {
            let number: u32 = row.get(0).map_err(convert)?;
            let bytes = row.get_ref(1).map_err(convert)?.as_blob().map_err(|_| damaged())?;
            each(number.into(), bytes)
        })
    }

    /// The target of the link `entry`.
    pub(crate) fn target(&self, entry: Id) -> Result<PathBuf> {
        let mut target = Vec::new();
        self.read_chunks(entry, 0, |_, bytes| {
            target.extend_from_slice(bytes);
            Ok(())
        })?;
        Ok(OsString::from_vec(target).into())
    }

    /// The number of bytes in the pages that have become free.
    pub(crate) fn free_bytes(&self) -> Result<i64> {
        let sql = "SELECT freelist_count * page_size FROM pragma_freelist_count, pragma_page_size";
        Ok(self.rows(sql, (), |row| row.get(0))?.pop().unwrap_or(0))
    }

    /// Copies this node's WAL into its file, as far as the readers allow.
    pub(crate) fn checkpoint(&self) -> Result<()> {
        self.rows("PRAGMA wal_checkpoint", (), |_| Ok(())).map(drop)
    }

    /// Returns up to 4 MiB of the free pages to the file system.
    pub(crate) fn shrink(&self) -> Result<()> {
        self.rows("PRAGMA incremental_vacuum(256)", (), |_| Ok(())).map(drop)
    }
}

/// Reads the columns [`ENTRY`]. No entry with a name that could lead out of its folder gets past
/// this, and no mode with which a program would run as its owner.
pub(crate) fn read_entry(row: &Row) -> Result<Entry> {
    let read = || {
        let kinds = [Kind::Folder, Kind::File, Kind::Link];
        let number: u8 = row.get(3)?;
        let Some(kind) = kinds.into_iter().find(|kind| *kind as u8 == number) else {
            return Ok(None);
        };
        Ok(Some(Entry {
            id: row.get(0)?,
            parent: row.get(1)?,
            name: OsString::from_vec(row.get(2)?),
            kind,
            mode: safe_mode(kind, row.get(4)?),
            owner: row.get::<_, String>(5)?.into(),
            modified: row.get(6)?,
            size: row.get::<_, i64>(7)? as u64,
            digest: Digest::from_le_bytes(row.get(8)?),
            is_sqlite: row.get(9)?,
        }))
    };
    let is_sound = |entry: &Entry| {
        entry.id != TOP && (entry.parent == TOP || is_plain_name(entry.name.as_bytes()))
    };
    read().map_err(convert)?.filter(is_sound).ok_or_else(damaged)
}

/// Reads a column that has a path.
pub(crate) fn read_path(row: &Row, column: usize) -> Result<PathBuf> {
    Ok(OsString::from_vec(row.get(column).map_err(convert)?).into())
}

/// Converts a number of seconds to the unit of the stored times.
pub(crate) const fn seconds(count: i64) -> i64 {
    count * NANOSECONDS
}

/// Runs calls of SQLite, and replaces its result code with the reason that the VFS has.
fn checked<T>(work: impl FnOnce() -> rusqlite::Result<T>) -> Result<T> {
    let (result, cause) = capture_error(work);
    result.map_err(|error| cause.unwrap_or_else(|| convert(error)))
}

pub(crate) fn convert(error: rusqlite::Error) -> Error {
    let Some(code) = error.sqlite_error().map(|error| error.extended_code.into()) else {
        return damaged();
    };
    let code = ErrorCode::sqlite(code);
    let is_busy = code.primary() == ErrorCode::SQLITE_BUSY;
    let kind = if is_busy { ErrorKind::Busy } else { ErrorKind::Unavailable };
    Error::of_kind(kind, code, error.to_string()).with_retryable(is_busy)
}

fn damaged() -> Error {
    let message = "the database of the replicated files has an invalid row: restore a backup";
    Error::new(ErrorCode::CorruptionPages, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(name: &[u8], mode: u32) -> Result<Entry> {
        let sql = "SELECT 2, 1, ?, 1, ?, 'root:root', 0, 0, zeroblob(16), 0";
        let sqlite = Connection::open_in_memory().unwrap();
        sqlite.query_row(sql, params![name, mode], |row| Ok(read_entry(row))).unwrap()
    }

    #[test]
    fn a_row_can_neither_name_another_folder_nor_make_a_setuid_file() {
        assert_eq!(read(b"tool", 0o6755).unwrap().mode, 0o755);
        for name in [&b".."[..], b".", b"", b"../x", b"/etc", b"a/b", b"a\0"] {
            assert!(read(name, 0o644).is_err(), "{name:?}");
        }
    }
}
