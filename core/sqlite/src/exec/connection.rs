//! Opens and configures each kind of connection.

use std::ffi::{CStr, c_int};
use std::path::Path;
use std::ptr;
use std::time::Duration;

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::memory_folder::MemoryFolder;
use rusqlite::config::DbConfig;
use rusqlite::{Connection, OpenFlags, ffi};

use crate::exec::rowids;
use crate::functions;
use crate::functions::{count, counters, full_text, patterns, substring, vectors};
use crate::policy::request::Role;
use crate::policy::{authorizer, catalog, modules, planner};
use crate::runtime::error::bad_image;
use crate::runtime::internal::sqlite_io_error;
use crate::runtime::limits::LIMITS;
use crate::runtime::{budget, error, internal};
use crate::vfs::memory::vfs::vfs_of;
use crate::vfs::page_trailer::RESERVE;
use crate::vfs::paths::absolute;

/// The capacity of each connection's statement cache.
const STATEMENT_CACHE: usize = 256;

/// Beyond this many dirty pages, a speculative transaction spills them to a temporary file.
const SPECULATIVE_PAGES: u32 = 2 << 10;
/// A speculative connection's cache of clean pages, in KiB.
const SPECULATIVE_CACHE: usize = 4096;

/// Readers also open the file read-write, since a read-only file would use system locks instead of
/// in-process ones. `query_only` and the authorizer prevent writes.
const SHARED: OpenFlags = OpenFlags::SQLITE_OPEN_READ_WRITE.union(OpenFlags::SQLITE_OPEN_NO_MUTEX);

const SWITCHES: &[(DbConfig, bool)] = &[
    (DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, true),
    (DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER, true),
    (DbConfig::SQLITE_DBCONFIG_ENABLE_VIEW, true),
    (DbConfig::SQLITE_DBCONFIG_ENABLE_FTS3_TOKENIZER, false),
    (DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true),
    // The planner must not look at bound values, or replicas could take different plans.
    (DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true),
    (DbConfig::SQLITE_DBCONFIG_DEFENSIVE, true),
    (DbConfig::SQLITE_DBCONFIG_TRUSTED_SCHEMA, true),
    (DbConfig::SQLITE_DBCONFIG_DQS_DML, false),
    (DbConfig::SQLITE_DBCONFIG_DQS_DDL, false),
];

/// The limits, for comparison with those of other builds.
pub(crate) fn limits() -> String {
    format!("{LIMITS:?} {SWITCHES:?}")
}

/// Opens the connection that applies commands, and creates the file if it is missing.
///
/// Uses WAL with `synchronous=NORMAL` and no automatic checkpoints. A power cut may rewind the file
/// to an earlier transaction but cannot tear it, and the Raft log replays the rest.
///
/// # Errors
/// `Corruption` if the file is not a database, `Unavailable` if it cannot be opened.
pub(crate) fn open_writer(path: &Path) -> quorumlite_base::error::Result<Connection> {
    let mut conn = open(path, SHARED | OpenFlags::SQLITE_OPEN_CREATE)?;
    // This must precede loading the schema. Tables loaded with samples keep a flag, which the
    // planner checks even if it ignores the samples.
    planner::install(&conn);
    // This must come second, since a query may load the schema.
    if let Some(known) = modules::known_functions() {
        modules::check(&conn, known)?;
    }
    conn.busy_timeout(Duration::from_secs(5)).map_err(error::internal)?;
    // Apple's fsync neither flushes nor orders the drive's cache. When the WAL restarts, its header
    // must be durable before old frames are overwritten.
    #[cfg(target_vendor = "apple")]
    conn.execute_batch("PRAGMA fullfsync = ON").map_err(error::internal)?;
    // This gives a new database page checksums, and does not change an existing one.
    reserve_bytes(&conn, RESERVE.into())?;
    let mode = enable_wal(&conn).map_err(error::internal)?;
    if !mode.eq_ignore_ascii_case("wal") {
        return Err(Error::new(
            ErrorKind::Unavailable,
            "SQLITE_NO_WAL",
            format!(
                "SQLite cannot keep a write-ahead log at {} (journal mode {mode}): put the data \
                 directory on a local file system",
                path.display()
            ),
        )
        .with_retryable(false));
    }
    // A 16 MiB cache halves the time of random access to a large table, compared with SQLite's 2
    // MB. A larger cache gains little.
    conn.execute_batch(
        "PRAGMA synchronous = NORMAL; PRAGMA wal_autocheckpoint = 0; PRAGMA mmap_size = 0; \
         PRAGMA cache_size = -16384; PRAGMA cache_spill = 16384",
    )
    .map_err(error::internal)?;
    make_deterministic(&mut conn, || false)?;
    Ok(conn)
}

/// Opens the checkpoint connection and its WAL. Call this after opening the writer. The connection
/// runs no statements and never waits for locks.
///
/// # Errors
/// As [`open_writer`].
pub(crate) fn open_checkpointer(path: &Path) -> quorumlite_base::error::Result<Connection> {
    let conn = open(path, SHARED)?;
    conn.execute_batch("PRAGMA synchronous = NORMAL; PRAGMA checkpoint_fullfsync = ON")
        .map_err(error::internal)?;
    conn.busy_timeout(Duration::ZERO).map_err(error::internal)?;
    Ok(conn)
}

/// Makes a connection deterministic. `should_stop` interrupts its statements.
fn make_deterministic(
    conn: &mut Connection,
    should_stop: impl FnMut() -> bool + Send + 'static,
) -> quorumlite_base::error::Result<()> {
    full_text::install(conn)?;
    functions::install_seeded_random(conn)?;
    patterns::install(conn)?;
    substring::install(conn)?;
    count::install(conn)?;
    vectors::charge_searches(conn)?;
    rowids::install_update_hook(conn);
    budget::install(conn, should_stop)?;
    authorizer::install(conn, Role::Writer)?;
    #[cfg(debug_assertions)]
    crate::functions::fault::install(conn)?;
    Ok(())
}

/// Opens a connection for speculative execution under the writer's rules. `prepare` runs before the
/// first read; `should_stop` interrupts statements.
///
/// # Errors
/// As [`open_writer`].
pub(crate) fn open_speculative(
    path: &Path,
    prepare: impl FnOnce(&mut Connection) -> quorumlite_base::error::Result<()>,
    should_stop: impl FnMut() -> bool + Send + 'static,
) -> quorumlite_base::error::Result<Connection> {
    let mut conn = open_lazily(path, SHARED, crate::vfs::overlay::name(path)?)?;
    planner::install(&conn);
    // Its locks are private, so it never waits.
    conn.busy_timeout(Duration::ZERO).map_err(error::internal)?;
    prepare(&mut conn)?;
    touch(&conn, path)?;
    conn.execute_batch(&format!(
        "PRAGMA synchronous = NORMAL; PRAGMA wal_autocheckpoint = 0; PRAGMA cache_size = -{SPECULATIVE_CACHE}; \
         PRAGMA cache_spill = {SPECULATIVE_PAGES}"
    ))
    .map_err(error::internal)?;
    make_deterministic(&mut conn, should_stop)?;
    Ok(conn)
}

/// Opens a connection that only compiles what the writer will run.
///
/// # Errors
/// As [`open_writer`].
pub(crate) fn open_compiler(path: &Path) -> quorumlite_base::error::Result<Connection> {
    let conn = open(path, SHARED)?;
    // Be lenient: a statement that fails to compile here goes unchecked.
    for switch in [DbConfig::SQLITE_DBCONFIG_DQS_DML, DbConfig::SQLITE_DBCONFIG_DQS_DDL] {
        conn.set_db_config(switch, true).map_err(error::internal)?;
    }
    planner::install(&conn);
    conn.busy_timeout(Duration::from_millis(250)).map_err(error::internal)?;
    conn.execute_batch("PRAGMA query_only = ON; PRAGMA wal_autocheckpoint = 0")
        .map_err(error::internal)?;
    functions::install_seeded_random(&conn)?;
    patterns::install(&conn)?;
    substring::install(&conn)?;
    count::install(&conn)?;
    authorizer::install(&conn, Role::Writer)?;
    Ok(conn)
}

/// Requests reserved bytes in each page, unless `bytes` is negative, and returns the earlier number.
fn reserve_bytes(conn: &Connection, mut bytes: c_int) -> Result<c_int> {
    let operation = ffi::SQLITE_FCNTL_RESERVE_BYTES;
    // SAFETY: the handle is open and exclusive to this thread, and the operation takes an `int*`.
    error::check(unsafe {
        ffi::sqlite3_file_control(
            conn.handle(),
            c"main".as_ptr(),
            operation,
            (&raw mut bytes).cast(),
        )
    })?;
    Ok(bytes)
}

/// Whether the database that a reader has open reserves bytes for page checksums.
pub(crate) fn has_trailers(reader: &Connection) -> Result<bool> {
    Ok(reserve_bytes(reader, -1)? == c_int::from(RESERVE))
}

/// Requests WAL mode and returns the resulting journal mode.
fn enable_wal(conn: &Connection) -> rusqlite::Result<String> {
    let mut statement = conn.prepare("PRAGMA journal_mode = WAL")?;
    let mut rows = statement.query([])?;
    let mode = rows.next()?.map_or_else(|| Ok(String::new()), |row| row.get(0))?;
    // The row is returned before the change commits, so step to the end to see any error.
    while rows.next()?.is_some() {}
    Ok(mode)
}

/// Opens a connection that answers queries. The file must exist, in WAL mode.
///
/// # Errors
/// As [`open_writer`].
pub(crate) fn open_reader(path: &Path) -> quorumlite_base::error::Result<Connection> {
    let conn = open(path, SHARED)?;
    make_reader(&conn, path)?;
    Ok(conn)
}

/// As [`open_reader`], on a snapshot that another connection holds. `prepare` installs that
/// snapshot's WAL index before the first read.
///
/// # Errors
/// As [`open_writer`].
pub(crate) fn open_snapshot_reader(
    path: &Path,
    prepare: impl FnOnce(&mut Connection) -> quorumlite_base::error::Result<()>,
) -> quorumlite_base::error::Result<Connection> {
    let mut conn = open_lazily(path, SHARED, crate::vfs::overlay::name(path)?)?;
    prepare(&mut conn)?;
    touch(&conn, path)?;
    make_reader(&conn, path)?;
    Ok(conn)
}

fn make_reader(conn: &Connection, path: &Path) -> quorumlite_base::error::Result<()> {
    // WAL readers block only briefly, during recovery or a reset.
    conn.busy_timeout(Duration::from_millis(250)).map_err(error::internal)?;
    // No mmap: if the file is overwritten or the disk fails, a read must return an error instead of
    // killing the application with SIGBUS (https://www.sqlite.org/mmap.html).
    conn.execute_batch(
        "PRAGMA query_only = ON; PRAGMA mmap_size = 0; PRAGMA wal_autocheckpoint = 0",
    )
    .map_err(error::internal)?;
    let in_memory = MemoryFolder::is_memory_path(path);
    catalog::install(conn, in_memory).map_err(error::internal)?;
    full_text::install_functions(conn)?;
    patterns::install_with_indexes(conn)?;
    counters::install(conn)?;
    authorizer::install(conn, Role::Reader)?;
    // Load the schema now, or it would count toward the first query's compilation limit.
    internal::reload_schema(conn)
}

/// Opens a connection for integrity checks, which runs no user code.
///
/// # Errors
/// As [`open_writer`].
pub(crate) fn open_checker(path: &Path) -> quorumlite_base::error::Result<Connection> {
    let conn = open(path, SHARED)?;
    conn.busy_timeout(Duration::from_secs(5)).map_err(error::internal)?;
    conn.execute_batch(
        "PRAGMA query_only = ON; PRAGMA mmap_size = 0; PRAGMA wal_autocheckpoint = 0",
    )
    .map_err(error::internal)?;
    prepare_to_check(&conn)?;
    Ok(conn)
}

fn open(path: &Path, flags: OpenFlags) -> quorumlite_base::error::Result<Connection> {
    let conn = open_lazily(path, flags, vfs_of(path)?)?;
    touch(&conn, path)?;
    Ok(conn)
}

/// Forces the lazy open, so that an invalid file is reported now.
fn touch(conn: &Connection, path: &Path) -> quorumlite_base::error::Result<()> {
    conn.query_row("PRAGMA schema_version", [], |_| Ok(()))
        .map_err(|e| error::internal(e).context(path.display()))
}

fn open_lazily(
    path: &Path,
    flags: OpenFlags,
    vfs: &CStr,
) -> quorumlite_base::error::Result<Connection> {
    let at = |error: rusqlite::Error| error::internal(error).context(path.display());
    let conn = Connection::open_with_flags_and_vfs(absolute(path)?, flags, vfs).map_err(at)?;
    for (switch, on) in SWITCHES {
        conn.set_db_config(*switch, *on).map_err(at)?;
    }
    for (limit, value) in LIMITS {
        conn.set_limit(*limit, *value).map_err(at)?;
    }
    conn.set_prepared_statement_cache_capacity(STATEMENT_CACHE);
    functions::install(&conn).map_err(|e| e.context(path.display()))?;
    modules::install(&conn).map_err(|e| e.context(path.display()))?;
    Ok(conn)
}

/// Configures a new connection so that `PRAGMA quick_check` checks pages and runs no user code.
///
/// # Errors
/// An SQLite error, which may mean that the file is corrupt.
pub(crate) fn prepare_to_check(conn: &Connection) -> Result<()> {
    // Indexes and generated columns may call our functions.
    functions::install(conn)?;
    // SAFETY: the handle is that of the connection just opened; NULL means all modules.
    let rc = unsafe { ffi::sqlite3_drop_modules(conn.handle(), ptr::null_mut()) };
    if rc != ffi::SQLITE_OK {
        return Err(sqlite_io_error("cannot open the snapshot", rc));
    }
    // Leave the database and its WAL unchanged.
    conn.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)
        .map_err(error::internal)?;
    // Check only pages: a healthy replica may have a failing CHECK or an outdated full-text index.
    conn.execute_batch(
        "PRAGMA trusted_schema = OFF; PRAGMA ignore_check_constraints = ON;
         PRAGMA cell_size_check = ON;",
    )
    .map_err(|e| bad_image("it cannot be opened").with_source(e))
}
