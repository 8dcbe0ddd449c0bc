//! Copies whole databases, prepares the private files in which backups and loads are staged, and
//! commits those of loads.

use std::fs::File;
use std::io::{Seek, SeekFrom, Write};
use std::path::Path;

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::disk::{backup_failed, check_free_space};
use quorumlite_base::host::files;
use quorumlite_base::params;
use quorumlite_base::statement::Statement;
use quorumlite_base::value::Value;
use quorumlite_pages::Shape;
use rusqlite::backup::{Backup, StepResult};
use rusqlite::{OpenFlags, ffi};

use crate::connection::{Connection, Limits};
use crate::error::{convert, from_code};
use crate::main_file::MainFile;
use crate::policy::{Origin, Scope};
use crate::settings::sqlite_defaults;
use crate::sql::{
    ScriptStatement, Statements, first_keyword, invalid_script, is_one_of, quote,
    unfinished_script, with_parameters,
};
use crate::unknown_name::UnknownName;

/// The pages between two checks for cancellation.
const STEP_PAGES: i32 = 256;
/// The same in bytes, for a copy that needs no pages of a WAL.
const STEP_BYTES: usize = 1 << 20;
/// The offset of the two bytes that say whether a file is in WAL mode
/// (<https://www.sqlite.org/fileformat2.html#file_format_version_numbers>).
const FORMAT_VERSIONS: u64 = 18;
/// The name of each of the application's objects, and whether it is a table that stores rows.
const OWN_OBJECTS: &str = "SELECT name, type = 'table' AND rootpage > 0 FROM sqlite_schema \
                           WHERE name NOT GLOB 'sqlite_*' ORDER BY 1, 2";

impl Connection {
    /// Opens a file that nothing else uses, or creates it. Nothing is synced.
    pub fn open_private(path: &Path) -> Result<Connection> {
        if !path.exists() {
            files::create(path).map_err(|e| backup_failed("create", path, e))?;
        }
        // `vacuum_into` names its file with a URI.
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_URI;
        let mut connection = Connection::open_plain(path, flags)?;
        connection.run("PRAGMA synchronous = OFF", &Limits::none())?;
        Ok(connection)
    }

    /// Opens the file of another program, and changes neither it nor its WAL.
    pub fn open_foreign(path: &Path, limits: &Limits) -> Result<Connection> {
        // On Unix, SQLite keeps its journals beside the target of a symbolic link.
        let target = if cfg!(unix) { path.canonicalize().ok() } else { None };
        let has = |suffix: &str| {
            let mut name = target.as_deref().unwrap_or(path).as_os_str().to_owned();
            name.push(suffix);
            files::len(name.as_ref()).is_ok_and(|bytes| bytes > 0)
        };
        let open = |option: &str| {
            let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_URI;
            let mut connection = Connection::open_plain(file_uri(path, option).as_ref(), flags)?;
            connection.run("PRAGMA schema_version", limits).map(|_| connection)
        };
        // SQLite resets a WAL index that no other process has locked, but another copy of SQLite in
        // this process may be using it.
        match open(&format!("readonly_shm={}", has("-shm"))) {
            // In WAL mode, SQLite must be able to create files in the folder.
            Err(error)
                if matches!(
                    error.code().primary(),
                    ErrorCode::SQLITE_CANTOPEN | ErrorCode::SQLITE_READONLY
                ) =>
            {
                if has("-wal") {
                    Err(error.with_advice("copy it and its WAL to a writable folder"))
                } else if has("-journal") {
                    // An immutable file would be read with half of an interrupted transaction.
                    Err(error.with_advice("open it once with SQLite, to roll back its journal"))
                } else {
                    open("immutable=true")
                }
            }
            opened => opened,
        }
    }

    /// # Errors
    /// `FORMAT_TOO_OLD` if the file has the internal tables of version 0.2.
    pub fn check_not_old_replica(&mut self) -> Result<()> {
        let sql = "SELECT 1 FROM sqlite_schema WHERE name = '_quorumlite_meta'";
        if self.run(sql, &Limits::none()).is_ok_and(|rows| !rows.is_empty()) {
            return Err(Error::written_by_0_2("it"));
        }
        Ok(())
    }

    /// The value of the PRAGMA `name`.
    pub fn pragma(&mut self, name: &str, limits: &Limits) -> Result<Value> {
        let rows = self.run(&format!("PRAGMA {name}"), limits)?;
        Ok(rows.into_values().into_iter().flatten().next().unwrap_or(Value::Null))
    }

    /// The size of the database in bytes.
    pub fn size(&mut self, limits: &Limits) -> Result<u64> {
        self.shape(limits).map(Shape::bytes)
    }

    fn shape(&mut self, limits: &Limits) -> Result<Shape> {
        let mut number =
            |name| self.pragma(name, limits).map(|value| value.as_i64().unwrap_or(0) as u32);
        Ok(Shape { page_count: number("page_count")?, page_size: number("page_size")? })
    }

    /// Writes one snapshot to the new file `path`, which is not in WAL mode. `progress` gets the
    /// bytes done and their total.
    ///
    /// # Errors
    /// `BACKUP_FAILED`, and those of reading.
    pub fn copy_to(
        &mut self,
        path: &Path,
        limits: &Limits,
        progress: impl Fn(u64, u64),
    ) -> Result<()> {
        let failed = |e| backup_failed("write", path, e);
        self.run("BEGIN", limits)?;
        let shape = self.shape(limits)?;
        let total = shape.bytes();
        let mut file = files::create(path).map_err(failed)?;
        check_free_space(&file, total).map_err(failed)?;
        progress(0, total);
        self.with_sqlite(limits, |from| {
            let Some(from) = MainFile::of(from, shape.page_size).filter(|_| total > 0) else {
                let step = |done: u64, of: u64| progress(total / of.max(1) * done, total);
                return copy_pages(from, path, limits, step)
                    .map_err(|error| unwritable(error, path));
            };
            let mut block = vec![0; total.min(STEP_BYTES as u64) as usize];
            for offset in (0..total).step_by(STEP_BYTES) {
                limits.cancel.reason().map_or(Ok(()), Err)?;
                block.truncate((total - offset).min(STEP_BYTES as u64) as usize);
                from.read(offset, &mut block)?;
                file.write_all(&block).map_err(failed)?;
                progress(offset + block.len() as u64, total);
            }
            Ok(())
        })?;
        // The copy of a database without pages has one.
        if total != 0 && file.metadata().map_err(failed)?.len() != total {
            return Err(differs(path));
        }
        file.seek(SeekFrom::Start(FORMAT_VERSIONS))
            .and_then(|_| file.write_all(&[1, 1]))
            .map_err(failed)?;
        self.roll_back()
    }

    /// Writes a private database without its free pages to the new file `path`, and compares the
    /// two. Rowids are kept.
    ///
    /// # Errors
    /// `BACKUP_FAILED`; `Sql` if an index needs a function or a collation of the application.
    pub fn vacuum_into(&mut self, path: &Path, limits: &Limits) -> Result<()> {
        let failed = |e| backup_failed("write", path, e);
        let bytes = self.size(limits)?;
        files::create(path).and_then(|file| check_free_space(&file, bytes)).map_err(failed)?;
        // A path need not be Unicode, and SQLite would decode its bytes in the database's encoding.
        let uri = file_uri(&std::path::absolute(path).map_err(failed)?, "mode=rw");
        self.execute("VACUUM INTO ?", &params![uri], limits).map_err(|e| unwritable(e, path))?;
        if Connection::open_private(path)?.inventory(limits)? != self.inventory(limits)? {
            return Err(differs(path));
        }
        Ok(())
    }

    /// What a copy with other pages must have too: the fields of the header, the names of all
    /// objects, and the number of rows in each table.
    fn inventory(&mut self, limits: &Limits) -> Result<Vec<Value>> {
        let mut inventory = Vec::new();
        for name in ["encoding", "user_version", "application_id"] {
            inventory.push(self.pragma(name, limits)?);
        }
        for object in self.run(OWN_OBJECTS, limits)?.into_values() {
            if let [Value::Text(table), Value::Integer(1)] = &object[..] {
                let count = format!("SELECT count(*) FROM {} NOT INDEXED", quote(table));
                inventory.extend(self.run(&count, limits)?.into_values().concat());
            }
            inventory.extend(object);
        }
        Ok(inventory)
    }

    /// Replaces the database with the private file `path` in one transaction, and returns the log
    /// index of that. Both must have the same page size.
    pub fn replace_with(mut self, path: &Path, limits: &Limits) -> Result<u64> {
        let shape = Connection::open_private(path)?.complete_file(limits)?;
        self.run("BEGIN IMMEDIATE", limits)?;
        self.call(limits, |this| this.native().replace_with(path, shape, &limits.cancel))?;
        Ok(self.native().index())
    }

    /// Makes the file of a private database hold all of it, with at least one page, and returns its
    /// shape.
    fn complete_file(&mut self, limits: &Limits) -> Result<Shape> {
        if self.size(limits)? == 0 {
            self.run("PRAGMA user_version = 0", limits)?;
        }
        // A dump may have chosen WAL mode, and SQLite ignores a failed checkpoint when it closes.
        self.run("PRAGMA wal_checkpoint(TRUNCATE)", limits)?;
        self.shape(limits)
    }

    /// Fills a private file from the SQL text `file`, with SQLite's own default settings.
    ///
    /// # Errors
    /// That of the first failed statement, with its line; `SQL_INVALID`; `DISK_ERROR`.
    pub fn run_file(&mut self, file: &Path, limits: &Limits) -> Result<()> {
        let text = File::open(file).map_err(crate::sql::unreadable_script)?;
        self.configure(sqlite_defaults())?;
        self.set_policy(Scope::Script, Origin::Http);
        let mut statements = Statements::new(text);
        let mut has_committed = false;
        while let Some(ScriptStatement { sql, line, .. }) = statements.next_statement()? {
            has_committed |= is_one_of(first_keyword(&sql), &["COMMIT", "END"]);
            let run = |sql: &str| {
                let Statement { sql, params, .. } = with_parameters(sql);
                self.execute_into(&sql, &params, limits, Some(&mut |_| Ok(())))
            };
            with_sequences(&sql, run)
                .map_err(|error| error.context(format_args!("line {line}")))?;
        }
        if self.in_transaction() {
            return Err(unfinished_script());
        }
        self.reload_schema(limits)?;
        // A dump that was aborted ends in ROLLBACK, and must not stand for an empty database.
        if has_committed || !self.run("SELECT 1 FROM sqlite_schema LIMIT 1", limits)?.is_empty() {
            Ok(())
        } else {
            Err(invalid_script("the script creates nothing"))
        }
    }

    /// Parses the schema again, after statements may have written it directly.
    ///
    /// # Errors
    /// `SQL_INVALID` if it is invalid.
    pub fn reload_schema(&mut self, limits: &Limits) -> Result<()> {
        self.run("PRAGMA writable_schema = RESET", limits)?;
        self.call(limits, |this| this.check_schema()).map_err(|error| match error.code() {
            ErrorCode::SQLITE_CORRUPT => invalid_script(error.message()),
            _ => error,
        })
    }
}

/// Runs a statement of a script. `sqlite_sequence` comes with the first AUTOINCREMENT column, but a
/// dump may fill it earlier, so it is created on demand.
pub fn with_sequences<T>(sql: &str, mut run: impl FnMut(&str) -> Result<T>) -> Result<T> {
    match run(sql) {
        Err(error) if UnknownName::of(&error) == Some(UnknownName::Table("sqlite_sequence")) => {
            run("CREATE TABLE main._quorumlite_sequence(id INTEGER PRIMARY KEY AUTOINCREMENT)")?;
            run("DROP TABLE main._quorumlite_sequence")?;
            run(sql)
        }
        result => result,
    }
}

/// Copies to the private file `path` with the [backup API](https://www.sqlite.org/backup.html).
/// `progress` gets the pages done and their total.
fn copy_pages(
    from: &rusqlite::Connection,
    path: &Path,
    limits: &Limits,
    progress: impl Fn(u64, u64),
) -> Result<()> {
    let mut copy = Connection::open_private(path)?;
    copy.run("PRAGMA journal_mode = OFF", limits)?;
    let backup = Backup::new(from, &mut copy.sqlite).map_err(convert)?;
    loop {
        limits.cancel.reason().map_or(Ok(()), Err)?;
        // The message of the connection is set only when the backup ends.
        let step = backup.step(STEP_PAGES).map_err(|error| match error.sqlite_error() {
            Some(code) => from_code(code.extended_code.into(), code.to_string()),
            None => convert(error),
        })?;
        let total = backup.progress().pagecount as u64;
        let left = backup.progress().remaining as u64;
        progress(total - left, total);
        match step {
            StepResult::More => {}
            StepResult::Done => return Ok(()),
            _ => return Err(from_code(ffi::SQLITE_BUSY, "database is locked".into())),
        }
    }
}

fn differs(copy: &Path) -> Error {
    let message = format!("the copy {} differs from its source, so it is not used", copy.display());
    Error::new(ErrorCode::BackupFailed, message)
}

/// Tells a failure to write `path` from other errors.
fn unwritable(error: Error, path: &Path) -> Error {
    if !matches!(
        error.code(),
        ErrorCode::SQLITE_FULL | ErrorCode::SQLITE_IOERR_WRITE | ErrorCode::SQLITE_CANTOPEN
    ) {
        return error;
    }
    let message = format!("cannot write {}: {}; free some space", path.display(), error.message());
    Error::new(ErrorCode::BackupFailed, message).with_source(error)
}

/// <https://www.sqlite.org/uri.html>. `path` must be absolute.
fn file_uri(path: &Path, option: &str) -> String {
    let escape = |byte: &u8| {
        if byte.is_ascii_alphanumeric() || b"/.-_".contains(byte) {
            char::from(*byte).to_string()
        } else {
            format!("%{byte:02x}")
        }
    };
    let path: String = path.as_os_str().as_encoded_bytes().iter().map(escape).collect();
    // After `//`, a drive letter would be taken for a host.
    format!("file:{}{path}?{option}", if cfg!(windows) { "" } else { "//" })
}
