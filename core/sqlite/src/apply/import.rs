//! Converts an external SQLite file into a replica, for bootstrap or for a load.
//!
//! The file is rewritten with a replica's page size and the same rowids. Its schema is first run in
//! an empty database under the writer's rules, so the same things are refused as in writes.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::files;
use quorumlite_base::host::files::File;
use rusqlite::types::Value;
use rusqlite::{Connection, OpenFlags, OptionalExtension};

use crate::apply::command::Command;
use crate::apply::entry::{Entry, EntryKind};
use crate::apply::scratch;
use crate::apply::step::Step;
use crate::exec::connection;
use crate::exec::connection::prepare_to_check;
use crate::exec::recorded_calls::{RecordedCalls, called_in_index};
use crate::feature_versions::FeatureVersions;
use crate::functions;
use crate::policy::analyze::read_statistics;
use crate::policy::{automerge, modules};
use crate::runtime::callbacks::missing_function;
use crate::runtime::internal::{INTERNAL_PREFIX, reload_schema};
use crate::runtime::limits::MAX_VALUE_BYTES;
use crate::runtime::stack::with_deep_stack;
use crate::runtime::{error, internal};
use crate::sql::{offset_in, quote, tokens};
use crate::state::meta::{self, Applied, Position};
use crate::storage::content_hash::{content_hash, rowid_name};
use crate::storage::copy::{check_free_space, vacuum_replica_into};
use crate::storage::database::Database;
use crate::storage::image::{file_uri, open_immutable, open_immutable_for, open_to_read};
use crate::storage::private_copy::{INSTRUCTIONS, on_copy, set_journal_mode, with_copy};
use crate::vfs::paths::{Files, beside, disk_error};

/// The log position of an imported database. No node has this entry, so joining members receive a
/// snapshot.
pub(crate) const FIRST: Position = Position { term: 1, index: 1 };

/// The key in `_quorumlite_meta` of the imported file's hash.
const IMPORTED: &str = "imported";

impl Database {
    /// Creates a database at position [`FIRST`] with the content of `file`, and syncs it. `dir`
    /// must not contain a database. `hash` is stored for [`Database::imported_hash`].
    ///
    /// # Errors
    /// As [`content`], or a disk error.
    pub fn adopt(dir: &Path, file: &Path, hash: Option<&str>) -> Result<()> {
        let files = Files::prepare(dir)?;
        let cancel = Cancel::new();
        content(dir, file, &files.main, FeatureVersions::default().newest, &cancel)?;
        on_copy(&files.main, &cancel, prepare_to_check, |conn| {
            internal::run(conn, "BEGIN")?;
            Applied::create(conn)?;
            hash.map_or(Ok(()), |hash| meta::put(conn, IMPORTED, hash))?;
            let applied = Applied { position: Some(FIRST), ..Applied::default() };
            applied.store(&Applied::default(), false, conn)?;
            internal::run(conn, "COMMIT")
        })?;
        files::sync(&files.main).map_err(|e| disk_error("sync", &files.main, e))?;
        files.sync_dir()
    }

    /// The [`file_hash`] of the file that the cluster imported, if any. A load does not change it.
    pub fn imported_hash(&self) -> Result<Option<String>> {
        let deadline = env::now() + Duration::from_secs(10);
        let stored = self
            .readers()
            .with_connection(deadline, &Cancel::new(), |conn| meta::get(conn, IMPORTED))?;
        Ok(if let Some(Value::Text(hash)) = stored { Some(hash) } else { None })
    }
}

/// The content hash of an external SQLite file, including its WAL, or `None` if its schema is empty.
/// A checkpoint does not change it. Reads every row.
///
/// # Errors
/// SQLite's errors.
pub fn file_hash(file: &Path) -> Result<Option<String>> {
    with_deep_stack(|| {
        let conn = open(file, file)?;
        if !internal::with(&conn, "SELECT 1 FROM sqlite_schema", |s| s.exists([]))? {
            return Ok(None);
        }
        content_hash(&conn).map(|(hash, _)| Some(hash))
    })
    .map_err(error::internal)?
}

/// Rewrites `file` as a replica into `main`, which is empty or missing. Validates the schema in a
/// new folder in `dir`, by the rules of `feature_version`. A file that is not a database is run
/// as SQL text.
///
/// # Errors
/// `Config` (`CONFIG_LOAD`) if the file is unreadable or corrupt; the error of a schema statement
/// that cannot be replicated; cancellation; disk errors.
pub fn content(
    dir: &Path,
    file: &Path,
    main: &Path,
    feature_version: u32,
    cancel: &Cancel,
) -> Result<()> {
    // SQLite compiles parts of the schema while copying it.
    with_deep_stack(|| {
        let refused = |e: Error| match cancel.reason() {
            Some(reason) => reason,
            None => unusable(file, e.message()).with_source(e),
        };
        let source = open(file, main).or_else(|e| match e.code() {
            "SQLITE_NOTADB" => open(&scratch::from_text(dir, file, cancel)?, main),
            _ => Err(e),
        });
        let mut source = source.map_err(refused)?;
        let ends = cancel.clone();
        source
            .progress_handler(INSTRUCTIONS, Some(move || ends.ended()))
            .map_err(error::internal)?;
        let objects = objects(&source, file, refused)?;
        // Validate first: a refused schema could stall or crash the later steps.
        validate_schema(&dir.join("validation"), feature_version, objects)
            .map_err(|e| e.context(file.display()))?;
        rewrite(&source, file, main, refused)?;
        drop(source);
        check_can_open(main, cancel).map_err(refused)?;
        on_copy(main, cancel, modules::install, |conn| check_rows(conn, file))?;
        on_copy(main, cancel, prepare_to_check, |conn| {
            set_journal_mode(conn, "delete")?;
            reindex(conn).map_err(refused)?;
            automerge::clear_stored(conn).map_err(refused)?;
            check(conn, file)
        })
    })
    .map_err(error::internal)?
}

/// The schema's objects in creation order.
fn objects(
    conn: &Connection,
    file: &Path,
    refused: impl Fn(Error) -> Error,
) -> Result<Vec<(String, String, String)>> {
    let encoding: String =
        internal::with(conn, "PRAGMA encoding", |s| s.query_row([], |row| row.get(0)))
            .map_err(&refused)?;
    if encoding != "UTF-8" {
        let advice = "is its text encoding, but a node requires UTF-8: rewrite it with sqlite3 \
                      old.db .dump | sqlite3 new.db";
        return Err(unusable(file, format!("{encoding} {advice}")));
    }
    // Virtual tables come first because they create shadow tables.
    let sql = "SELECT type, name, sql FROM sqlite_schema ORDER BY type <> 'table', type = 'table' AND rootpage > 0, rowid";
    let all: Vec<(String, String, Option<String>)> = internal::with(conn, sql, |s| {
        s.query_map([], |row| Ok((row.get(0)?, row.get(1)?, row.get(2)?)))?.collect()
    })
    .map_err(refused)?;
    let mut objects = Vec::new();
    for (kind, name, sql) in all {
        let lower = name.to_ascii_lowercase();
        if lower.starts_with(INTERNAL_PREFIX) {
            return Err(unusable(file, "it is the database of a node: take a backup of that node"));
        }
        match sql {
            // Every node would mistake such a table for SQLite's own.
            Some(sql) if lower.starts_with("sqlite_") && !SQLITE_TABLES.contains(&&*sql) => {
                let reason = format!("{name} uses a name reserved by SQLite: drop it");
                return Err(unusable(file, reason));
            }
            Some(sql) if kind == "table" && sql.to_ascii_lowercase().contains(INTERNAL_PREFIX) => {
                let reason = format!("{name} refers to an internal table ({INTERNAL_PREFIX}...)");
                return Err(unusable(file, reason));
            }
            Some(sql) if !lower.starts_with("sqlite_") => objects.push((kind, name, sql)),
            _ => {}
        }
    }
    Ok(objects)
}

/// SQLite's own tables, with their exact definitions.
const SQLITE_TABLES: [&str; 5] = [
    "CREATE TABLE sqlite_sequence(name,seq)",
    "CREATE TABLE sqlite_stat1(tbl,idx,stat)",
    "CREATE TABLE sqlite_stat2(tbl,idx,sampleno,sample)",
    "CREATE TABLE sqlite_stat3(tbl,idx,neq,nlt,ndlt,sample)",
    "CREATE TABLE sqlite_stat4(tbl,idx,neq,nlt,ndlt,sample)",
];

/// Checks that nodes can open the database, since installing it cannot be undone.
fn check_can_open(main: &Path, cancel: &Cancel) -> Result<()> {
    // The writer would sync the whole file to change its journal mode.
    with_copy(main, cancel, prepare_to_check, |conn| set_journal_mode(conn, "wal"))?;
    let conn = connection::open_writer(main)?;
    reload_schema(&conn)?;
    read_statistics(&conn).map(drop)
}

/// Copies `file`, which `conn` has open, into the empty `main`.
fn rewrite(
    conn: &Connection,
    file: &Path,
    main: &Path,
    refused: impl Fn(Error) -> Error,
) -> Result<()> {
    let size = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size";
    let size: i64 =
        internal::with(conn, size, |s| s.query_row([], |row| row.get(0))).map_err(&refused)?;
    // SQLite accepts an existing empty file and keeps its permissions.
    File::create(main)
        .and_then(|main| check_free_space(&main, size.cast_unsigned()))
        .map_err(|e| disk_error("write", main, e))?;
    // Statement limits assume this page size.
    internal::batch(conn, "PRAGMA page_size = 4096").map_err(&refused)?;
    // This applies to the copy. A load deletes it, and `adopt` syncs it when it is complete.
    internal::batch(conn, "PRAGMA synchronous = OFF").map_err(&refused)?;
    vacuum_replica_into(conn, main).map_err(&refused)?;
    check_rowids(conn, &open_immutable(main)?, file)
}

/// Detects renumbered rowids, which VACUUM produces for files in the pre-2012 index format.
///
/// It numbers n rows from 1 to n, so the rowids are unchanged if the first and the last one are.
fn check_rowids(before: &Connection, after: &Connection, file: &Path) -> Result<()> {
    for (table, rowid) in tables_with_rowids(after)? {
        let range = format!(
            "SELECT (SELECT min({rowid}) FROM {0}) || ' ' || (SELECT max({rowid}) FROM {0})",
            quote(&table)
        );
        let of = |conn: &Connection| {
            internal::with(conn, &range, |s| s.query_row([], |row| row.get::<_, Option<String>>(0)))
        };
        if of(before)? != of(after)? {
            let advice = "its old format would change the rowids: rewrite it with sqlite3 old.db \
                          '.dump --preserve-rowids' | sqlite3 new.db";
            return Err(unusable(file, advice));
        }
    }
    Ok(())
}

/// The tables whose rowid is accessible, each with the name that reaches it.
fn tables_with_rowids(conn: &Connection) -> Result<Vec<(String, &'static str)>> {
    let tables = "SELECT name FROM sqlite_schema WHERE type = 'table' AND rootpage > 0";
    let tables: Vec<String> =
        internal::with(conn, tables, |s| s.query_map([], |row| row.get(0))?.collect())?;
    let mut named = Vec::new();
    for table in tables {
        let columns = "SELECT name FROM pragma_table_xinfo(?1)";
        let columns: Vec<String> =
            internal::with(conn, columns, |s| s.query_map([&table], |row| row.get(0))?.collect())?;
        if let Some(rowid) = rowid_name(conn, &table, columns.iter().map(|name| &**name)) {
            named.push((table, rowid));
        }
    }
    Ok(named)
}

/// Opens `file` for copying into `main`. Its checksums are not verified, since other programs do not
/// update them.
fn open(file: &Path, main: &Path) -> Result<Connection> {
    let path = std::path::absolute(file).map_err(|e| disk_error("find", file, e))?;
    // SQLite resets a WAL index that no other process has locked, but another copy of SQLite in
    // this process may be using it.
    let uri = file_uri(&path, &format!("readonly_shm={}", beside(&path, "-shm").exists()))?;
    let opened = open_to_read(Path::new(&uri), OpenFlags::SQLITE_OPEN_URI, main).and_then(|conn| {
        let read = conn.query_row("SELECT count(*) FROM sqlite_schema", [], |_| Ok(()));
        read.map(|()| conn).map_err(error::internal)
    });
    let conn = match opened {
        // In WAL mode SQLite needs to create files in the same folder.
        Err(e) if e.code().starts_with("SQLITE_CANTOPEN") && path.is_file() => {
            let log = beside(&path, "-wal");
            if fs::metadata(&log).is_ok_and(|found| found.len() > 0) {
                let reason = format!(
                    "{} is its WAL, which SQLite cannot read in that folder: copy both to a \
                     writable folder",
                    log.display()
                );
                return Err(Error::config("CONFIG_LOAD", reason).with_source(e));
            }
            open_immutable_for(&path, main)?
        }
        opened => opened?,
    };
    functions::install(&conn)?;
    Ok(conn)
}

/// Rebuilds indexes, because other SQLite versions format some numbers differently in expression
/// indexes. Skips indexes on user-defined functions.
fn reindex(conn: &Connection) -> Result<()> {
    let lacks_function =
        |result: &Result<()>| result.as_ref().err().and_then(missing_function).is_some();
    let all = internal::batch(conn, "REINDEX");
    if !lacks_function(&all) {
        return all;
    }
    let indexes = "SELECT name FROM sqlite_schema WHERE type = 'index'";
    let indexes: Vec<String> =
        internal::with(conn, indexes, |s| s.query_map([], |row| row.get(0))?.collect())?;
    let each =
        indexes.iter().map(|name| internal::batch(conn, &format!("REINDEX main.{}", quote(name))));
    each.filter(|one| !lacks_function(one)).collect()
}

fn check(conn: &Connection, file: &Path) -> Result<()> {
    let query = |sql| internal::with(conn, sql, |s| s.query_row([], |row| row.get::<_, String>(0)));
    let problem = match query("PRAGMA integrity_check(1)") {
        // The other indexes were just rebuilt.
        Err(e) if missing_function(&e).is_some() => query("PRAGMA quick_check(1)")?,
        problem => problem?,
    };
    if problem != "ok" {
        return Err(unusable(file, format!("it is damaged: {problem}")));
    }
    for (table, rowid) in tables_with_rowids(conn)? {
        let last = format!("SELECT 1 FROM {} WHERE {rowid} = {}", quote(&table), i64::MAX);
        if internal::with(conn, &last, |s| s.exists([]))? {
            let reason = format!(
                "the table {table} has a row with the largest rowid, {}, after which SQLite picks \
                 rowids at random: change that rowid",
                i64::MAX
            );
            return Err(unusable(file, reason));
        }
    }
    Ok(())
}

/// Refuses rows over the size limit, which would be unreadable.
fn check_rows(conn: &Connection, file: &Path) -> Result<()> {
    let large = "SELECT name FROM dbstat WHERE mx_payload > ?1 LIMIT 1";
    let large: Option<String> = internal::with(conn, large, |s| {
        s.query_row([MAX_VALUE_BYTES], |row| row.get(0)).optional()
    })?;
    large.map_or(Ok(()), |table| {
        let reason =
            format!("a row of {table} has more than {} MiB: split it", MAX_VALUE_BYTES >> 20);
        Err(unusable(file, reason))
    })
}

/// Creates all objects in an empty database.
fn validate_schema(
    dir: &Path,
    feature_version: u32,
    objects: Vec<(String, String, String)>,
) -> Result<()> {
    files::create_dir_all(dir).map_err(|e| disk_error("create", dir, e))?;
    let (database, mut writer) = Database::open(dir)?;
    let kind = EntryKind::FeatureVersion(feature_version.min(FeatureVersions::default().newest));
    writer.apply(vec![Entry { position: FIRST, kind }])?;
    let mut index = FIRST.index;
    let mut run = |sql: String, steps: Vec<Step>| {
        index += 1;
        let command = Command {
            client: 0,
            sequence: index,
            acked_below: index,
            seed: 0,
            statements: Arc::new([sql.into()]),
            steps,
            key: None,
            outbox: None,
            device: None,
            fence: None,
            locked: None,
        };
        let kind = EntryKind::Commands { timestamp_us: 1, commands: vec![command] };
        let entry = Entry { position: Position { term: 1, index }, kind };
        let mut results = writer.apply(vec![entry])?;
        results.pop().and_then(|mut results| results.pop()).unwrap_or_else(|| Ok(Vec::new()))
    };
    // SQLite accepts double-quoted strings in an existing schema.
    run("PRAGMA quorumlite_dqs_ddl = ON".into(), Vec::new())?;
    let mut made = Ok(());
    for (kind, mut name, sql) in objects {
        // Shadow tables already exist.
        let exists = format!(
            "SELECT 1 FROM sqlite_schema WHERE type = '{kind}' AND name = '{}' COLLATE NOCASE",
            name.replace('\'', "''")
        );
        let existing = run(exists, Vec::new())?;
        let mut outcome = Ok(Vec::new());
        if existing.first().is_none_or(|found| found.rows.is_empty()) {
            outcome = run(sql.clone(), Vec::new());
        }
        // A user's table may have the name of a shadow table that its virtual table does not use.
        if kind == "table"
            && outcome.as_ref().is_err_and(|e| e.message().starts_with("object name reserved"))
            && let Some(columns) = tokens(&sql).find(|token| *token == "(")
        {
            name += " (renamed)";
            let columns = &sql[offset_in(&sql, columns)..];
            outcome = run(format!("CREATE TABLE {}{columns}", quote(&name)), Vec::new());
        }
        if kind == "index" && outcome.as_ref().err().and_then(missing_function).is_some() {
            // The table is empty, so the functions are never called.
            let answers = Some(Arc::new(RecordedCalls {
                names: called_in_index(&sql),
                ..Default::default()
            }));
            outcome = run(sql, vec![Step { answers, ..Step::default() }]).or(outcome);
        }
        // SQLite compiles this query without limits when it copies the table.
        if outcome.is_ok() && kind == "table" {
            outcome = run(format!("SELECT * FROM {} LIMIT 0", quote(&name)), Vec::new());
        }
        if let Err(e) = outcome {
            made = Err(e.context(format_args!("{kind} {name}")));
            break;
        }
    }
    drop(writer);
    database.close();
    made
}

fn unusable(file: &Path, reason: impl std::fmt::Display) -> Error {
    Error::config("CONFIG_LOAD", format!("{} cannot be loaded: {reason}", file.display()))
}
