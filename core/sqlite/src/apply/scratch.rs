//! Runs a script on a private file with SQLite's default settings, which dumps rely on.
//!
//! The script runs on one node, so it need not be deterministic. The file is then imported like
//! any other, which refuses content that cannot be replicated.

use std::io::Read;
use std::path::{Path, PathBuf};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::disk::backup_failed;
use quorumlite_base::host::files::File;
use quorumlite_base::statement::Statement;
use rusqlite::config::DbConfig;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use rusqlite::limits::Limit;
use rusqlite::{Connection, OpenFlags, ffi};

use crate::exec::bind::{BindError, bind};
use crate::exec::diagnostics::check_memory;
use crate::functions;
use crate::policy::schema::virtual_tables;
use crate::policy::{modules, pragmas};
use crate::runtime::error::Failure;
use crate::runtime::limits::{LIMITS, PROGRESS_INSTRUCTIONS};
use crate::runtime::memory::MemoryLimit;
use crate::runtime::stack::with_deep_stack;
use crate::runtime::{error, internal};
use crate::sql::{
    ScriptStatement, Statements, begins_with, has_keyword, invalid_script, is_one_of,
    parameterized, quote, starts_with, tokens, unfinished_script, unquote, unreadable_script,
};
use crate::storage::copy::check_free_space;
use crate::storage::private_copy::check_cancelled;
use crate::vfs::memory::vfs::vfs_of;
use crate::vfs::temporary::TemporaryFiles;

/// The pragmas that affect content. Other settings are ignored, since some apply to the process.
const PRAGMAS: &[&str] = &[
    "application_id",
    "auto_vacuum",
    "case_sensitive_like",
    "defer_foreign_keys",
    "foreign_keys",
    "ignore_check_constraints",
    "legacy_alter_table",
    // ALTER TABLE runs it.
    "quick_check",
    "recursive_triggers",
    "user_version",
    "writable_schema",
];
/// The bytes of SQL between two checks of the free disk space.
const SPACE_CHECK_BYTES: u64 = 1 << 20;

/// What [`run_on_scratch`] did.
#[derive(Default)]
pub struct ScratchSummary {
    pub statements: u64,
    pub rows_affected: u64,
    /// The script committed a transaction or left a non-empty schema.
    has_content: bool,
}

/// Runs `script` on the existing database file `scratch`. A failure leaves the file undefined.
///
/// # Errors
/// The first failed statement's, with its line; `SQL_SCRIPT`; cancellation; disk errors.
pub fn run_on_scratch(
    scratch: &Path,
    script: impl Read,
    cancel: &Cancel,
) -> Result<ScratchSummary> {
    let result = with_deep_stack(|| run_all(scratch, Statements::new(script), cancel));
    result.map_err(error::internal)?.map_err(|e| match cancel.reason() {
        Some(reason) => reason,
        // A script can write an invalid schema. That is no fault of the replica.
        None if e.code() == "SQLITE_CORRUPT" => invalid_script(e.message()),
        None => e,
    })
}

/// Builds a new database in `dir` from the SQL text in `file`, and returns its path.
pub(crate) fn from_text(dir: &Path, file: &Path, cancel: &Cancel) -> Result<PathBuf> {
    let scratch = dir.join("scratch");
    File::create(&scratch).map_err(|e| backup_failed("create", &scratch, e))?;
    let summary = run_on_scratch(&scratch, File::open(file).map_err(unreadable_script)?, cancel);
    // An aborted dump ends in ROLLBACK, and must not replace a database with an empty one.
    match summary.map_err(|e| e.context("file is not a database, and fails as SQL"))?.has_content {
        true => Ok(scratch),
        false => Err(invalid_script("file is not a database, and creates nothing as SQL")),
    }
}

fn run_all(
    path: &Path,
    mut script: Statements<impl Read>,
    cancel: &Cancel,
) -> Result<ScratchSummary> {
    let failed = |e| backup_failed("write", path, e);
    let file = File::open(path).map_err(failed)?;
    let conn = open(path, cancel)?;
    let _temporary = TemporaryFiles::of(&conn);
    let (mut summary, mut bytes) = (ScratchSummary::default(), 0);
    while let Some(ScriptStatement { sql, line }) = script.next_statement()? {
        check_cancelled(cancel)?;
        bytes += sql.len() as u64;
        if bytes >= SPACE_CHECK_BYTES {
            check_free_space(&file, std::mem::take(&mut bytes)).map_err(failed)?;
        }
        summary.statements += 1;
        summary.has_content |= begins_with(&sql, &["COMMIT", "END"]);
        let statement = parameterized(sql);
        summary.rows_affected += match run(&conn, &statement) {
            Err(e) if is_redundant(&conn, &statement.sql, &e)? => 0,
            result => result.map_err(|e| explain(e).context(format_args!("line {line}")))?,
        };
    }
    if !conn.is_autocommit() {
        return Err(unfinished_script());
    }
    check_virtual_tables(&conn)?;
    summary.has_content |= internal::with(&conn, "SELECT 1 FROM sqlite_schema", |s| s.exists([]))?;
    Ok(summary)
}

fn open(path: &Path, cancel: &Cancel) -> Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let mut conn =
        Connection::open_with_flags_and_vfs(path, flags, vfs_of(path)?).map_err(error::internal)?;
    functions::install(&conn)?;
    modules::install(&conn)?;
    // `Statements` limits the length of the SQL.
    for (limit, value) in LIMITS.iter().chain(&[(Limit::SQLITE_LIMIT_SQL_LENGTH, i32::MAX)]) {
        conn.set_limit(*limit, *value).map_err(error::internal)?;
    }
    // The bundled build enforces foreign keys by default, unlike a standard one.
    conn.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, false).map_err(error::internal)?;
    internal::batch(&conn, "PRAGMA synchronous = OFF")?;
    let cancel = cancel.clone();
    conn.progress_handler(PROGRESS_INSTRUCTIONS, Some(move || cancel.ended()))
        .map_err(error::internal)?;
    conn.authorizer(Some(authorize)).map_err(error::internal)?;
    Ok(conn)
}

fn authorize(context: AuthContext<'_>) -> Authorization {
    match context.action {
        // VACUUM INTO attaches its target. A computed file name arrives as `Unknown`.
        AuthAction::Attach { .. } | AuthAction::Unknown { code: ffi::SQLITE_ATTACH, .. } => {
            Authorization::Deny
        }
        AuthAction::Pragma { pragma_name: name, pragma_value: Some(_) } => {
            let is_directory = is_one_of(name, &["temp_store_directory", "data_store_directory"]);
            if is_directory || starts_with(name, "quorumlite_") {
                Authorization::Deny
            } else if is_one_of(name, PRAGMAS) || pragmas::is_schema_pragma(name) {
                Authorization::Allow
            } else {
                Authorization::Ignore
            }
        }
        _ => Authorization::Allow,
    }
}

fn explain(error: Error) -> Error {
    if error.code() != "SQLITE_AUTH" {
        return error;
    }
    let message = "a dump cannot access other files or change the cluster's settings";
    Error::new(ErrorKind::Forbidden, "FORBIDDEN_STATEMENT", message)
}

/// Runs one statement within the memory limits, and returns the number of changed rows.
fn run(conn: &Connection, Statement { sql, params, .. }: &Statement) -> Result<u64> {
    if sql.contains('\0') {
        return Err(invalid_script("the script contains a NUL character"));
    }
    // The import vacuums the file.
    if begins_with(sql, &["VACUUM"]) && !has_keyword(sql, "INTO") {
        return Ok(0);
    }
    let before = conn.total_changes();
    let mut prepared = within(MemoryLimit::compiling(), || conn.prepare_cached(sql))?;
    bind(&mut prepared, params).map_err(|e| match e {
        BindError::Parameters(e) => e,
        BindError::Sqlite(e) => error::internal(e),
    })?;
    within(MemoryLimit::running(false), || {
        let mut rows = prepared.raw_query();
        while rows.next()?.is_some() {}
        Ok(())
    })?;
    if prepared.parameter_count() == 0 {
        prepared.discard();
    }
    Ok(if conn.total_changes() == before { 0 } else { conn.changes() })
}

fn within<T>(_limit: MemoryLimit, work: impl FnOnce() -> rusqlite::Result<T>) -> Result<T> {
    let result = work();
    check_memory().map_err(Failure::into_error)?;
    result.map_err(error::internal)
}

/// Whether `sql` failed on a missing table, but the dump is complete without it. The `sqlite3`
/// shell reports these errors and continues.
fn is_redundant(conn: &Connection, sql: &str, error: &Error) -> Result<bool> {
    let table = unquote(tokens(sql).nth(2).unwrap_or_default());
    if error.message().strip_prefix("no such table: ") != Some(&*table) {
        return Ok(false);
    }
    // Python dumps a virtual table's rows in addition to its shadow tables. Older shells dump
    // obsolete statistics, and clear the sequences even if no table has one.
    Ok(match begins_with(sql, &["INSERT"]) {
        true if table.starts_with("sqlite_stat") => true,
        true => virtual_tables(conn)?.iter().any(|(name, _)| *name == *table),
        false => table == "sqlite_sequence",
    })
}

/// Checks that the schema loads, and that each virtual table has its shadow tables.
fn check_virtual_tables(conn: &Connection) -> Result<()> {
    internal::batch(conn, "PRAGMA writable_schema = RESET")?;
    for (name, _) in virtual_tables(conn)? {
        match internal::parse(conn, &format!("PRAGMA main.table_info({})", quote(&name))) {
            // The import refuses it.
            Err(e) if e.message().starts_with("no such module") => {}
            result => result.map_err(|e| e.context(format_args!("table {name}")))?,
        }
    }
    Ok(())
}
