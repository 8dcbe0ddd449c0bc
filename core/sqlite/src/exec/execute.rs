//! Running one statement of a user's: compile (cached), bind, step, collect.

use std::borrow::Cow;
use std::cell::RefCell;

use quorumlite_base::error::{Error, ErrorKind};
use quorumlite_base::statement::{DeclaredTypes, Rows, Statement};
use quorumlite_base::value::Value;
use rusqlite::types::ValueRef;
use rusqlite::{CachedStatement, Connection, ffi};

use crate::exec::bind::{BindError, bind};
use crate::exec::compile::{compile, reload_schema, with_deep_stack};
use crate::exec::diagnostics::{
    check_memory, check_not_aborted, explain, result_too_large, rowid_exhausted,
};
use crate::exec::lossy::Lossy;
use crate::exec::plain_dml::is_plain_dml;
use crate::exec::rowids::RowidWatch;
use crate::exec::{alter, compile, directives, foreign_keys};
use crate::functions::full_text;
use crate::policy::authorizer::{InTransaction, Role, UserStatement};
use crate::policy::planner::Sampling;
use crate::policy::{
    analyze, authorizer, catalog, column_names, external_content, generated, joins, local_time,
    modules, refusals, shadow,
};
use crate::read::temporary::SessionConnection;
use crate::runtime::budget::Budget;
pub use crate::runtime::error::Failure;
use crate::runtime::memory::MemoryLimit;
use crate::runtime::{budget, error, internal, memory};
use crate::sql::{after_blanks, begins_with, first_keyword, only_statement, tokens, trim};
use crate::state::settings;
use crate::state::settings::Request;
use crate::vfs::disk_full;
use crate::vfs::temporary::TemporaryFiles;

/// How every statement of our own that is compiled with `prepare_cached` must begin.
///
/// A compiled statement keeps its permission, and the cache knows it by its text: a user's text
/// must never find one of ours, so [`run`] refuses texts that begin like this.
pub(crate) const INTERNAL_MARK: &str = "/* quorumlite */";

/// The most bytes of values that one read may return.
pub(crate) const RESULT_LIMIT: usize = 64 << 20;

/// The most bytes of values that all statements of one command may return. Less than a message
/// between nodes can carry: the answer of a write that was applied must always arrive.
pub(crate) const COMMAND_RESULT_LIMIT: usize = 16 << 20;

/// What a row and a value count towards [`RESULT_LIMIT`] beside their bytes: about the memory that
/// they take. Fixed numbers, as each node must come to the same sum.
const ROW_SIZE: usize = 24;
const VALUE_SIZE: usize = 32;

/// A read that finds less than this of its thread's stack left, in bytes, gets one of its own. SQLite takes
/// more where it is not optimized.
const STACK: usize = if cfg!(debug_assertions) { 3 << 20 } else { 1 << 20 };
const NEW_STACK: usize = 4 << 20;

/// The most of them in what the schema keeps: each ALTER TABLE works them out again, which nothing bounds.
const NATURAL_JOINS: usize = 8;

/// Texts longer than this are compiled each time: 256 of them would be too much memory.
pub(crate) const CACHED_SQL: usize = 16 << 10;

/// What one statement did.
#[derive(Debug, Default)]
pub struct StatementOutcome {
    /// `sqlite3_changes()` for INSERT, UPDATE and DELETE, 0 for all others.
    pub rows_affected: u64,
    /// The rowid of the last row that this statement inserted, else 0.
    pub last_insert_rowid: i64,
    /// The rows of SELECT or RETURNING.
    pub rows: Rows,
    /// What the rows count towards [`COMMAND_RESULT_LIMIT`].
    pub result_bytes: usize,
}

/// Runs `statement` on a writer connection. `result_limit` is what the command's statements before
/// this one have left of [`COMMAND_RESULT_LIMIT`].
///
/// The caller has entered the command's context and a savepoint, and rolls back to it on any
/// failure: a failed statement may have left changes behind (`OR FAIL`, a result that was too
/// large, a rowid at the maximum).
///
/// # Errors
/// [`Failure::Statement`] is the same on every node; [`Failure::Node`] is this node's trouble.
pub fn run(
    conn: &Connection,
    statement: &Statement,
    result_limit: usize,
) -> Result<StatementOutcome, Failure> {
    run_holding(conn, statement, result_limit, &mut None)
}

/// What is compiled of a text that comes again at once. To put it into the cache and find it there takes half as long as
/// to insert a row.
pub(crate) type Held<'conn> = Option<CachedStatement<'conn>>;

/// As [`run`]. `held` is what the call before has left there, if that had the same text and nothing has run since; else none.
///
/// # Errors
/// As [`run`].
pub(crate) fn run_holding<'conn>(
    conn: &'conn Connection,
    statement: &Statement,
    result_limit: usize,
    held: &mut Held<'conn>,
) -> Result<StatementOutcome, Failure> {
    let is_plain_dml = is_plain_dml(&statement.sql);
    if !is_plain_dml && let Some(outcome) = run_own(conn, statement, result_limit) {
        return outcome;
    }
    let total_before = conn.total_changes();
    let rowid_before = conn.last_insert_rowid();
    let watch = RowidWatch::begin(rowid_before);
    disk_full::forget();
    let result = step_all(conn, statement, Role::Writer, result_limit, held);
    if !is_plain_dml {
        analyze::forget_compiled(conn, statement);
    }
    // Once a rowid is at the maximum SQLite picks further ones at random, so whatever happened
    // after that is not to be trusted, success or not.
    if watch.saw_maximum() && !matches!(result, Err(Failure::Node(_))) {
        return Err(Failure::Statement(rowid_exhausted()));
    }
    let (rows, result_bytes) = result?;
    if !is_plain_dml && modules::makes_virtual_table(&statement.sql) {
        // A new one takes part in the savepoints from the next one on. What it held back until then would outlive a
        // rollback of those that there are.
        compile::flush_virtual_tables(conn)?;
    }
    let rowid = conn.last_insert_rowid();
    // What the triggers of other statements insert does not count, as for SQLite.
    let inserts = || begins_with(&statement.sql, &["INSERT", "REPLACE", "WITH"]);
    let inserted = rowid != rowid_before || (watch.inserted_there() && inserts());
    Ok(StatementOutcome {
        // Only INSERT, UPDATE and DELETE move the total, and each sets the number of changes.
        rows_affected: if conn.total_changes() == total_before { 0 } else { conn.changes() },
        last_insert_rowid: if inserted { rowid } else { 0 },
        rows,
        result_bytes,
    })
}

/// Runs what looks like a pragma and is done by us.
fn run_own(
    conn: &Connection,
    statement: &Statement,
    result_limit: usize,
) -> Option<Result<StatementOutcome, Failure>> {
    if let Some(directive) = directives::directive(statement) {
        let done = directive.apply(conn).map_err(Failure::Node);
        return Some(done.map(|()| StatementOutcome::default()));
    }
    if let Some(request) = settings::request(statement) {
        let rows = request
            .map_err(Failure::Statement)
            .and_then(|request| settings::run(conn, request).map_err(Failure::Node));
        return Some(rows.map(|rows| StatementOutcome { rows, ..StatementOutcome::default() }));
    }
    if let Some(outcome) = super::leases::run_guard(conn, statement) {
        return Some(outcome);
    }
    if statement.sql == foreign_keys::FOREIGN_KEYS_HOLD {
        return Some(foreign_keys::require_all(conn, result_limit));
    }
    foreign_keys::is_check_of_all(statement).then(|| foreign_keys::check_all(conn, result_limit))
}

/// Runs `statement` on a reader connection.
///
/// # Errors
/// Also [`ErrorKind::Forbidden`] where the statement writes.
pub fn read(conn: &Connection, statement: &Statement) -> Result<Rows, Failure> {
    match settings::request(statement) {
        None => {}
        Some(Err(error)) => return Err(Failure::Statement(error)),
        Some(Ok(Request::Set(..))) => return Err(Failure::Statement(refusals::write_in_query())),
        Some(Ok(look)) => return settings::run(conn, look).map_err(Failure::Node),
    }
    let read =
        || step_all(conn, statement, Role::Reader, RESULT_LIMIT, &mut None).map(|(rows, _)| rows);
    if begins_with(&statement.sql, &["EXPLAIN"]) {
        return with_deep_stack(read).map_err(error::failure)?;
    }
    // What SQLite needs at most follows from its limits on depth.
    with_stack(read)
}

/// Runs `work`, which runs what is compiled already, on a thread that may be anybody's.
pub(crate) fn with_stack<T>(work: impl FnOnce() -> T) -> T {
    stacker::maybe_grow(STACK, NEW_STACK, work)
}

/// Makes `last_insert_rowid()` 0, and `changes()` too where somebody may ask for it, as on a fresh
/// connection: what an earlier command left there depends on how commands were spread over
/// transactions and restarts. To be called before each command, inside its transaction, on a
/// database that has the meta table.
///
/// # Errors
/// Only this node's own trouble.
pub(crate) fn reset_connection_state(
    conn: &Connection,
    uses_changes: bool,
) -> quorumlite_base::error::Result<()> {
    // SAFETY: the handle is open.
    unsafe { ffi::sqlite3_set_last_insert_rowid(conn.handle(), 0) };
    if uses_changes && conn.changes() != 0 {
        // There is no call that sets changes(); a DELETE that deletes nothing does.
        internal::run(conn, "DELETE FROM _quorumlite_meta WHERE 0")?;
    }
    Ok(())
}

/// Runs `statement` on a reader connection and hands each row over as it comes, with what it counts
/// towards limits. No row is larger than [`RESULT_LIMIT`].
///
/// # Errors
/// As [`read`], and those of `each`.
pub(crate) fn read_each(
    conn: &Connection,
    statement: &Statement,
    each: EachRow<'_>,
) -> Result<Columns, Failure> {
    with_stack(|| step_each(conn, statement, Role::Reader, RESULT_LIMIT, &mut None, each))
}

/// The names of a result's columns, and the types that they were declared with.
pub type Columns = (Vec<String>, DeclaredTypes);

/// Takes a row, and the statement that it comes from.
pub type EachRow<'a> =
    &'a mut dyn FnMut(&rusqlite::Statement<'_>, Vec<Value>, usize) -> Result<(), Failure>;

fn step_all<'conn>(
    conn: &'conn Connection,
    statement: &Statement,
    role: Role,
    result_limit: usize,
    held: &mut Held<'conn>,
) -> Result<(Rows, usize), Failure> {
    let mut values = Vec::new();
    let mut size = 0;
    let (columns, types) =
        step_each(conn, statement, role, result_limit, held, &mut |_, line, bytes| {
            size += bytes;
            if size > result_limit {
                return Err(Failure::Statement(result_too_large(role)));
            }
            values.push(line);
            Ok(())
        })?;
    if columns.is_empty() && values.is_empty() {
        return Ok((Rows::default(), 0));
    }
    // The names too: a table may have long ones, and each result holds them.
    size += columns.iter().map(|name| VALUE_SIZE + name.len()).sum::<usize>();
    if size > result_limit {
        return Err(Failure::Statement(result_too_large(role)));
    }
    Ok((Rows::new(columns, values).with_types(types), size))
}

/// Keeps nothing compiled: SQLite asks about a statement only when it is compiled.
struct FlushCacheOnDrop<'conn>(&'conn Connection);

impl Drop for FlushCacheOnDrop<'_> {
    fn drop(&mut self) {
        self.0.flush_prepared_statement_cache();
    }
}

fn step_each<'conn>(
    conn: &'conn Connection,
    statement: &Statement,
    role: Role,
    row_limit: usize,
    held: &mut Held<'conn>,
    each: EachRow<'_>,
) -> Result<Columns, Failure> {
    let sql = trim(&statement.sql);
    let keyword = first_keyword(sql);
    let is_checked =
        role == Role::Writer && !sql.is_empty() && CHECKED.with_borrow(|checked| checked == sql);
    let sql =
        if is_checked { sql } else { check(sql, keyword, role).map_err(Failure::Statement)? };
    let shown = match role {
        Role::Reader => catalog::rewrite(sql),
        Role::Writer if InTransaction::is_active() => catalog::rewrite_in_transaction(sql),
        Role::Writer => Cow::Borrowed(sql),
    };
    let sql = &*shown;
    let keyword = if is_checked { keyword } else { first_keyword(sql) };
    let looks = |word: &str| role == Role::Reader && keyword.eq_ignore_ascii_case(word);
    if looks("EXPLAIN") {
        // One that was compiled with an older schema would go on showing the plan of then: nothing
        // makes SQLite compile it again.
        conn.flush_prepared_statement_cache();
    }
    // Which names are taken SQLite asks of the schema in its memory, which a rollback may have emptied.
    let names = role == Role::Writer && keyword.eq_ignore_ascii_case("CREATE");
    if names || looks("PRAGMA") || looks("EXPLAIN") {
        reload_schema(conn).map_err(Failure::Node)?;
    }
    if looks("PRAGMA") && sql.to_ascii_lowercase().contains("_check") {
        // A full-text index would be compared with what this connection has read of it last.
        full_text::read_options(conn)?;
    }
    let user = UserStatement::begin(keyword);
    let fail = |error: rusqlite::Error| explain(&user, error);

    // From compiling on: what ANALYZE compiles without samples does not count the rows that it would
    // run over with them, and writes past its memory if it gets them.
    let analyzes = role == Role::Writer && keyword.eq_ignore_ascii_case("ANALYZE");
    let _sampling = analyzes.then(|| {
        conn.flush_prepared_statement_cache();
        Sampling::begin(conn)
    });
    let mut forgetting = None;
    let mut prepared = match held.take() {
        Some(prepared) => prepared,
        None => compile(conn, sql, role, &user)?,
    };
    if role == Role::Writer
        && full_text::exposes_connection_state(conn, &user).map_err(Failure::Node)?
    {
        if !Budget::is_decisive() {
            // The whole command runs again, on a connection that remembers nothing.
            prepared.discard();
            budget::mark_near_limit();
            return Err(Failure::Statement(compile::too_complex()));
        }
        forgetting = Some(FlushCacheOnDrop(conn));
    }
    // EXPLAIN only shows the program. Of the pragmas the authorizer lets through those that look;
    // SQLite says of some of them that they could write.
    let only_looks = prepared.is_explain() != 0 || looks("PRAGMA");
    if role == Role::Reader
        && !only_looks
        && !prepared.readonly()
        && !SessionConnection::is_active()
    {
        return Err(Failure::Statement(refusals::write_in_query()));
    }
    match bind(&mut prepared, &statement.params) {
        Ok(()) => {}
        Err(BindError::Parameters(error)) => {
            // A statement from this node's cache may no longer compile, and another node, without
            // it in its cache, would say so instead.
            prepared.discard();
            with_deep_stack(|| compile(conn, sql, role, &user).map(drop))
                .map_err(error::failure)??;
            return Err(Failure::Statement(error));
        }
        Err(BindError::Sqlite(error)) => return Err(fail(error)),
    }
    let _memory_limit = MemoryLimit::running(role == Role::Writer);
    let _temporary = TemporaryFiles::of(conn);
    if analyzes && analyze::is_of_all_tables(sql) {
        user.pause();
        analyze::all_tables(conn).map_err(fail)?;
        return Ok(Columns::default());
    }
    if role == Role::Writer && keyword.eq_ignore_ascii_case("ALTER") {
        user.pause();
        alter::check_index(conn, sql)?;
        alter::charge(conn, sql)?;
    }
    if role == Role::Writer {
        full_text::begin(conn, &user)?;
        Budget::of(&prepared);
    }
    user.step();

    let mut cursor = prepared.raw_query();
    while let Some(row) = cursor.next().map_err(fail)? {
        check_not_aborted()?;
        // Stepping may have compiled the statement again, with other columns: count them now.
        let columns = row.as_ref().column_count();
        let mut line = Vec::with_capacity(columns);
        let mut size = ROW_SIZE + columns * VALUE_SIZE;
        for column in 0..columns {
            let value = memory::granted(|| row.get_ref(column)).map_err(fail)?;
            let value = self::value(value, column)?;
            size += value.size();
            line.push(value);
            if size > row_limit {
                return Err(Failure::Statement(result_too_large(role)));
            }
        }
        each(row.as_ref(), line, size)?;
    }
    drop(cursor);
    check_memory()?;
    let (columns, types) = self::columns(&prepared).map_err(fail)?;
    // A pragma in the cache would not ask the authorizer again.
    if sql.len() > CACHED_SQL || keyword.eq_ignore_ascii_case("PRAGMA") {
        prepared.discard();
    } else if role == Role::Writer && forgetting.is_none() && is_plain_dml(&statement.sql) {
        *held = Some(prepared);
    }
    if role == Role::Writer {
        user.pause();
        let defines = names || keyword.eq_ignore_ascii_case("ALTER");
        let mut refusal = column_names::check(conn, &user, &columns)?;
        if refusal.is_none() && defines && shadow::may_concern(sql) {
            refusal = shadow::check(conn).map_err(Failure::Node)?;
        }
        if refusal.is_none() && keyword.eq_ignore_ascii_case("ALTER") {
            refusal = generated::check(conn).map_err(Failure::Node)?;
            if let Some(sql) = alter::reindex(conn, sql).map_err(Failure::Node)? {
                conn.execute_batch(&sql).map_err(fail)?;
            }
        }
        if let Some(error) = refusal {
            return Err(Failure::Statement(error));
        }
        if keyword.eq_ignore_ascii_case("ALTER") {
            alter::check_added(conn, sql, &user)?;
        }
        if defines {
            external_content::check(conn)?;
        }
    }
    Ok((columns, types))
}

pub fn columns(prepared: &rusqlite::Statement<'_>) -> rusqlite::Result<Columns> {
    if prepared.column_count() == 0 {
        return Ok(Columns::default());
    }
    let name = |name: &str| catalog::restored(name).unwrap_or_else(|| name.to_string());
    let names = (0..prepared.column_count()).map(|i| prepared.column_name(i).map(name));
    let names = names.collect::<rusqlite::Result<Vec<String>>>()?;
    let mut types = DeclaredTypes::default();
    // Not before all names are known to be there: it panics where one is not.
    prepared.columns().enumerate().for_each(|(i, column)| types.add(i, column.decl_type()));
    Ok((names, types))
}

fn value(value: ValueRef<'_>, column: usize) -> Result<Value, Failure> {
    Ok(match value {
        ValueRef::Null => Value::Null,
        ValueRef::Integer(v) => Value::Integer(v),
        ValueRef::Real(v) => Value::Real(v),
        ValueRef::Blob(v) => Value::Blob(v.to_vec()),
        ValueRef::Text(v) => match std::str::from_utf8(v) {
            Ok(text) => Value::Text(text.to_string()),
            Err(_) if Lossy::is_active() => Value::Text(String::from_utf8_lossy(v).into_owned()),
            Err(_) => {
                return Err(Failure::Statement(Error::new(
                    ErrorKind::Sql,
                    "SQL_INVALID_UTF8",
                    format!(
                        "the TEXT in column {} of the result is not valid UTF-8: read it \
                         with CAST(... AS BLOB)",
                        column + 1
                    ),
                )));
            }
        },
    })
}

thread_local! {
    /// The text of the last write that [`check`] gave back as it was: many rows often come with one text.
    static CHECKED: RefCell<String> = const { RefCell::new(String::new()) };
}

/// The one statement in `sql`.
fn check<'a>(sql: &'a str, keyword: &str, role: Role) -> Result<&'a str, Error> {
    check_text(sql, keyword, role)?;
    let only = only_statement(sql)?;
    if role == Role::Writer && only == sql && sql.len() <= CACHED_SQL {
        CHECKED.with_borrow_mut(|checked| sql.clone_into(checked));
    }
    Ok(only)
}

/// What can be said about a text before SQLite sees it.
fn check_text(sql: &str, keyword: &str, role: Role) -> Result<(), Error> {
    if sql.as_bytes().contains(&0) {
        return Err(Error::new(
            ErrorKind::Sql,
            "SQL_NUL",
            "the SQL text holds a NUL character, at which SQLite would stop reading: pass it in a \
             parameter",
        ));
    }
    if sql.starts_with(INTERNAL_MARK) {
        return Err(Error::new(
            ErrorKind::Forbidden,
            "FORBIDDEN_STATEMENT",
            format!("a statement may not begin with the comment {INTERNAL_MARK}"),
        ));
    }
    if keyword.is_empty() && after_blanks(sql).is_empty() {
        return Err(Error::new(
            ErrorKind::Sql,
            "SQL_EMPTY",
            "the text holds no SQL statement, only blanks or comments",
        ));
    }
    if keyword.eq_ignore_ascii_case("VACUUM") {
        return Err(refusals::vacuum());
    }
    if role == Role::Writer && keyword.eq_ignore_ascii_case("EXPLAIN") {
        return Err(refusals::explain_in_write());
    }
    if role == Role::Writer && local_time::is_kept(sql) {
        return Err(local_time::refusal());
    }
    if role == Role::Writer && keyword.eq_ignore_ascii_case("CREATE") {
        generated::check_text(sql)?;
        modules::check_text(sql)?;
        let joins = tokens(sql).filter(|token| token.eq_ignore_ascii_case("NATURAL")).count();
        if joins > NATURAL_JOINS {
            return Err(Error::new(
                ErrorKind::Sql,
                "SQL_TOO_COMPLEX",
                format!(
                    "more than {NATURAL_JOINS} NATURAL joins: SQLite compares all columns of all tables each \
                     time. Name the columns, with USING"
                ),
            ));
        }
    }
    if role == Role::Writer {
        joins::check(sql)?;
    }
    if role == Role::Writer && keyword.eq_ignore_ascii_case("ALTER") {
        alter::check_text(sql)?;
    }
    // A foreign key or a new name that refers to our tables is nothing that the authorizer sees.
    if role == Role::Writer
        && (keyword.eq_ignore_ascii_case("CREATE") || keyword.eq_ignore_ascii_case("ALTER"))
        && sql.to_ascii_lowercase().contains(authorizer::INTERNAL_PREFIX)
    {
        return Err(refusals::internal_table());
    }
    Ok(())
}
