//! Compiles statements within limits, with the same outcome on every node regardless of its caches.

use quorumlite_base::error::{Error, ErrorKind};
use rusqlite::{CachedStatement, Connection, ffi};

use crate::exec::diagnostics::{check_memory, explain};
use crate::policy::analyze;
use crate::policy::authorizer::UserStatement;
use crate::policy::compile_cost::CompileCost;
use crate::policy::request::Role;
use crate::policy::table_access::TableRecorder;
use crate::runtime::budget::Budget;
use crate::runtime::context::Tables;
use crate::runtime::error::Failure;
use crate::runtime::internal::{INTERNAL_MARK, reload_schema};
use crate::runtime::memory::MemoryLimit;
use crate::runtime::{budget, context, error, internal};
use crate::sql;
use crate::sql::{first_keyword, only_statement, trim};

/// Compiles a statement or takes it from the cache.
///
/// Compilation is limited but not charged, since some nodes have a cache hit. Its cost varies with
/// the cached views, so near the limit the command reruns on a cold connection.
pub(crate) fn compile<'conn>(
    conn: &'conn Connection,
    sql: &str,
    role: Role,
    user: &UserStatement,
) -> Result<CachedStatement<'conn>, Failure> {
    // The statement cache trims trailing Unicode whitespace, which in SQL is part of a name.
    let ended = sql::ends_with_unicode_space(sql).then(|| format!("{sql};"));
    let sql = ended.as_deref().unwrap_or(sql);
    // A cached statement is not authorized again, so devices must not share those of members.
    let marked = context::is_from_device().then(|| format!("{INTERNAL_MARK}/* device */{sql}"));
    let sql = marked.as_deref().unwrap_or(sql);
    let attempt = || {
        let _free = Budget::suspend();
        let memory_limit = MemoryLimit::compiling();
        let compile_cost = CompileCost::begin(sql);
        let result = conn.prepare_cached(sql).map_err(|error| {
            if memory_limit.was_refused() || compile_cost.is_exceeded() {
                return Failure::Statement(too_complex());
            }
            explain(user, error)
        });
        (result, memory_limit.was_near_limit() || compile_cost.is_near_limit())
    };
    let (result, near_limit) = attempt();
    match role {
        Role::Reader => match result {
            // For some errors SQLite does not check whether its cached schema is stale.
            Err(_) if !near_limit => {
                drop(user.denial());
                user.pause();
                reload_schema(conn).map_err(Failure::Node)?;
                user.resume();
                attempt().0
            }
            result => result,
        },
        Role::Writer if near_limit && !Budget::is_decisive() => {
            if let Ok(prepared) = result {
                prepared.discard();
            }
            budget::mark_near_limit();
            Err(Failure::Statement(too_complex()))
        }
        Role::Writer => result,
    }
}

/// Rolls back to a savepoint and refreshes the schema. SQLite does not refresh one that was
/// reloaded within the transaction.
///
/// # Errors
/// A local failure.
pub(crate) fn roll_back_to(conn: &Connection, sql: &str) -> quorumlite_base::error::Result<()> {
    internal::run(conn, sql)?;
    reload_schema(conn)
}

/// Flushes the pending writes of virtual tables. At the next savepoint or COMMIT, an error could
/// not be attributed to a command.
pub(crate) fn flush_virtual_tables(conn: &Connection) -> Result<(), Failure> {
    begin_flush(conn)?;
    // FTS5 keeps counting rows without tokens until a rollback. Nothing is pending now.
    internal::run(conn, "ROLLBACK TO quorumlite_flush").map_err(Failure::Node)?;
    internal::run(conn, "RELEASE quorumlite_flush").map_err(Failure::Node)
}

/// As [`flush_virtual_tables`] without the rollback, which reloads a changed schema.
pub(crate) fn flush_pending_writes(conn: &Connection) -> Result<(), Failure> {
    begin_flush(conn)?;
    internal::run(conn, "RELEASE quorumlite_flush").map_err(Failure::Node)
}

fn begin_flush(conn: &Connection) -> Result<(), Failure> {
    let user = UserStatement::begin("");
    user.pause();
    let mut statement = conn
        .prepare_cached("/* quorumlite */ SAVEPOINT quorumlite_flush")
        .map_err(|error| Failure::Node(error::internal(error)))?;
    let _memory_limit = MemoryLimit::running(true);
    // FTS4 flushes with an INSERT, which resets the last rowid.
    let rowid = conn.last_insert_rowid();
    statement.raw_execute().map_err(|error| explain(&user, error))?;
    // SAFETY: the handle is open.
    unsafe { ffi::sqlite3_set_last_insert_rowid(conn.handle(), rowid) };
    check_memory()
}

/// The cost of loading one table, index, view or trigger, in steps.
const SCHEMA_OBJECT_STEPS: u64 = 500;

/// Makes the connection cold, as after a restart. May be called anywhere in a transaction.
pub(crate) fn clear_caches(conn: &Connection) -> Result<(), Failure> {
    flush_virtual_tables(conn)?;
    // If this exhausts the budget, the next statement fails.
    budget::charge(schema_load_cost(conn).map_err(Failure::Node)?);
    analyze::reload(conn).map_err(Failure::Node)
}

/// The cost of loading the schema, in steps.
pub(crate) fn schema_load_cost(conn: &Connection) -> quorumlite_base::error::Result<u64> {
    let count = internal::with(conn, "SELECT count(*) FROM sqlite_schema", |statement| {
        statement.query_row([], |row| row.get::<_, i64>(0))
    });
    Ok(SCHEMA_OBJECT_STEPS * u64::try_from(count?).unwrap_or(0))
}

/// The tables that `sql` reads and writes, including through views, triggers and foreign keys.
/// `None` if it does not compile, or if compiling it has side effects.
pub(crate) fn tables_of(conn: &Connection, sql: &str) -> Option<Tables> {
    let sql = only_statement(trim(sql)).ok()?;
    let keyword = first_keyword(sql);
    if keyword.is_empty() || keyword.eq_ignore_ascii_case("PRAGMA") {
        return None;
    }
    let recorder = TableRecorder::begin();
    let _user = UserStatement::begin(keyword);
    let (_free, _memory_limit) = (Budget::suspend(), MemoryLimit::compiling());
    let _compile_cost = CompileCost::begin(sql);
    // Bypass the cache, as the authorizer only runs during compilation.
    let compiled = conn.prepare(sql).is_ok();
    recorder.end().filter(|_| compiled)
}

/// Whether `sql` may touch a virtual table, which may cache its effects.
pub(crate) fn may_touch_virtual_table(
    conn: &Connection,
    sql: &str,
) -> quorumlite_base::error::Result<bool> {
    let Some(tables) = tables_of(conn, sql) else { return Ok(true) };
    let is_virtual = "SELECT 1 FROM sqlite_schema WHERE type = 'table' AND rootpage = 0 \
                      AND name = ?1 COLLATE NOCASE";
    tables.read.iter().chain(&tables.written).try_fold(false, |found, table| {
        Ok(found || internal::with(conn, is_virtual, |statement| statement.exists([table]))?)
    })
}

/// The error of a statement that exceeds the compilation limits.
pub fn too_complex() -> Error {
    Error::new(
        ErrorKind::Sql,
        "SQL_TOO_COMPLEX",
        "the statement takes too much memory to compile: views, subqueries or generated columns \
         that refer to another one twice double the cost at each level. Nest fewer of them, or \
         store intermediate results",
    )
}
