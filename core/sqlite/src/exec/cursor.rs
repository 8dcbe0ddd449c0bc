//! The loop that every user statement goes through, read or write: check, compile, bind, step.

use std::borrow::Cow;

use quorumlite_base::error::{Error, ErrorKind};
use quorumlite_base::settings::ConnectionSetting;
use quorumlite_base::statement::{DeclaredTypes, Rows, Statement};
use quorumlite_base::value::Value;
use rusqlite::types::ValueRef;
use rusqlite::{CachedStatement, Connection};

use crate::exec::bind::{BindError, bind};
use crate::exec::compile::compile;
use crate::exec::diagnostics::{check_memory, check_not_aborted, explain, result_too_large};
use crate::exec::plain_dml::is_plain_dml;
use crate::exec::text_checks::check;
use crate::exec::{alter, compile};
use crate::policy::authorizer::UserStatement;
use crate::policy::planner::Sampling;
use crate::policy::request::Role;
use crate::policy::{
    analyze, catalog, column_names, external_content, fts_state, generated, refusals, shadow,
    stored_like,
};
use crate::runtime::budget::Budget;
use crate::runtime::context::{CACHE, Scoped};
use crate::runtime::error::Failure;
use crate::runtime::internal::{LEASE_QUERY, ONLY_LEASES, reload_schema};
use crate::runtime::limits::CACHED_SQL;
use crate::runtime::memory::MemoryLimit;
use crate::runtime::stack::with_deep_stack;
use crate::runtime::{budget, context, error, hidden_failures, memory};
use crate::sql::{first_keyword, has_keyword, is_query, trim};
use crate::state::active_settings::ActiveSettings;
use crate::vfs::temporary::TemporaryFiles;

/// The overhead that a row and a value count toward the result limit. Fixed, so that all nodes
/// agree.
const ROW_SIZE: usize = 24;

const VALUE_SIZE: usize = 32;

/// The result of one statement.
#[derive(Debug, Default)]
pub struct StatementOutcome {
    /// `sqlite3_changes()` for INSERT, UPDATE and DELETE, 0 for all others.
    pub rows_affected: u64,
    /// What `sqlite3_total_changes()` counts in addition. It must not affect the replicated state.
    pub indirect_changes: u64,
    /// The rowid of the last row that this statement inserted, else 0.
    pub last_insert_rowid: i64,
    /// The rows of SELECT or RETURNING.
    pub rows: Rows,
    /// The size of the rows, counted toward `COMMAND_RESULT_LIMIT`.
    pub result_bytes: usize,
}

/// A compiled statement kept for an immediate repeat. A round trip through the cache costs half as
/// much as inserting a row.
pub(crate) type ReusedStatement<'conn> = Option<CachedStatement<'conn>>;

/// A result's column names and declared types.
pub(crate) type Columns = (Vec<String>, DeclaredTypes);

/// A callback that receives the statement, one row and the row's size.
pub(crate) type EachRow<'a> =
    &'a mut dyn FnMut(&rusqlite::Statement<'_>, Vec<Value>, usize) -> Result<(), Failure>;

pub(crate) fn step_all<'conn>(
    conn: &'conn Connection,
    statement: &Statement,
    role: Role,
    result_limit: usize,
    held: &mut ReusedStatement<'conn>,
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
    // Column names count too: they may be long, and each result has a copy.
    size += columns.iter().map(|name| VALUE_SIZE + name.len()).sum::<usize>();
    if size > result_limit {
        return Err(Failure::Statement(result_too_large(role)));
    }
    Ok((Rows::new(columns, values).with_types(types), size))
}

/// Flushes the statement cache, so that the authorizer sees the statement again next time.
struct FlushCacheOnDrop<'conn>(&'conn Connection);

impl Drop for FlushCacheOnDrop<'_> {
    fn drop(&mut self) {
        self.0.flush_prepared_statement_cache();
    }
}

pub(crate) fn step_each<'conn>(
    conn: &'conn Connection,
    statement: &Statement,
    role: Role,
    row_limit: usize,
    held: &mut ReusedStatement<'conn>,
    each: EachRow<'_>,
) -> Result<Columns, Failure> {
    let sql = trim(&statement.sql);
    let keyword = first_keyword(sql);
    let is_checked = role == Role::Writer
        && !sql.is_empty()
        && CACHE.with(|c| {
            let checked = &*c.last_checked.borrow();
            checked == sql
        });
    let sql =
        if is_checked { sql } else { check(sql, keyword, role).map_err(Failure::Statement)? };
    let reads_lease = role == Role::Reader && sql == LEASE_QUERY;
    let rewritten = match role {
        Role::Reader if reads_lease => Cow::Borrowed(ONLY_LEASES),
        Role::Reader => catalog::rewrite(sql),
        Role::Writer if context::with(|c| c.in_transaction.get()) => {
            catalog::rewrite_in_transaction(sql)
        }
        Role::Writer => Cow::Borrowed(sql),
    };
    let sql = &*rewritten;
    let keyword = if is_checked { keyword } else { first_keyword(sql) };
    let is_read_of = |word: &str| role == Role::Reader && keyword.eq_ignore_ascii_case(word);
    if is_read_of("EXPLAIN") {
        // SQLite never recompiles a cached EXPLAIN, so it would show an outdated plan.
        conn.flush_prepared_statement_cache();
    }
    // SQLite checks new names against its cached schema, which a rollback may have emptied.
    let names = role == Role::Writer && keyword.eq_ignore_ascii_case("CREATE");
    if names || is_read_of("PRAGMA") || is_read_of("EXPLAIN") {
        reload_schema(conn).map_err(Failure::Node)?;
    }
    if is_read_of("PRAGMA") && sql.to_ascii_lowercase().contains("_check") {
        // Otherwise a full-text index would be checked against this connection's stale cache.
        fts_state::read_options(conn)?;
    }
    // ALTER TABLE runs queries of its own, which expect LIKE to ignore case.
    let case_sensitive_like = ActiveSettings::of(conn)
        .map_err(Failure::Node)?
        .is_on(ConnectionSetting::CaseSensitiveLike)
        && (!keyword.eq_ignore_ascii_case("ALTER") || has_keyword(sql, "LIKE"));
    if case_sensitive_like && role == Role::Writer && held.is_none() && !is_query(sql) {
        stored_like::check(conn)?;
    }
    let user = UserStatement::begin(keyword);
    if reads_lease {
        user.pause();
    }
    let fail = |error: rusqlite::Error| explain(&user, error);

    // Sampling must have the same setting when ANALYZE is compiled as when it runs.
    let analyzes = role == Role::Writer && keyword.eq_ignore_ascii_case("ANALYZE");
    let _sampling = analyzes.then(|| {
        conn.flush_prepared_statement_cache();
        Sampling::begin(conn)
    });
    let mut flush_guard = None;
    let mut prepared = match held.take() {
        Some(prepared) => prepared,
        None => compile(conn, sql, role, &user)?,
    };
    if role == Role::Writer
        && fts_state::exposes_connection_state(conn, &user).map_err(Failure::Node)?
    {
        if !Budget::is_decisive() {
            // Rerun the whole command on a cold connection.
            prepared.discard();
            budget::mark_near_limit();
            return Err(Failure::Statement(compile::too_complex()));
        }
        flush_guard = Some(FlushCacheOnDrop(conn));
    }
    // EXPLAIN runs nothing. The authorizer allows only read-only pragmas, though SQLite flags some
    // as writes.
    let is_introspection = prepared.is_explain() != 0 || is_read_of("PRAGMA");
    if role == Role::Reader
        && !is_introspection
        && !prepared.readonly()
        && !context::with(|c| c.on_session_connection.get())
    {
        return Err(Failure::Statement(refusals::write_in_query()));
    }
    match bind(&mut prepared, &statement.params) {
        Ok(()) => {}
        Err(BindError::Parameters(error)) => {
            // A cached statement may no longer compile. A node with a cache miss would report that
            // error instead, so compile it again.
            prepared.discard();
            with_deep_stack(|| compile(conn, sql, role, &user).map(drop))
                .map_err(error::failure)??;
            return Err(Failure::Statement(error));
        }
        Err(BindError::Sqlite(error)) => return Err(fail(error)),
    }
    let _memory_limit = MemoryLimit::running(role == Role::Writer);
    let _temporary = TemporaryFiles::of(conn);
    if analyzes && analyze::covers_all_tables(sql) {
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
        fts_state::begin(conn, &user)?;
        Budget::reset_steps(&prepared);
    }
    let _failures = hidden_failures::watch();
    if !reads_lease {
        user.step();
    }

    let like = context::scoped(|c| &c.case_sensitive_like, case_sensitive_like);
    let mut cursor = prepared.raw_query();
    while let Some(row) = cursor.next().map_err(fail)? {
        check_not_aborted()?;
        // Stepping may have compiled the statement again, with other columns: count them now.
        let columns = row.as_ref().column_count();
        let mut line = Vec::with_capacity(columns);
        let mut size = ROW_SIZE + columns * VALUE_SIZE;
        for column in 0..columns {
            let value = memory::without_limit(|| row.get_ref(column)).map_err(fail)?;
            let value = self::value(value, column)?;
            size += value.size();
            line.push(value);
            if size > row_limit {
                return Err(Failure::Statement(result_too_large(role)));
            }
        }
        each(row.as_ref(), line, size)?;
    }
    drop((cursor, like));
    check_memory()?;
    let (columns, types) = self::columns(&prepared).map_err(fail)?;
    // A cached pragma would bypass the authorizer.
    if sql.len() > CACHED_SQL || keyword.eq_ignore_ascii_case("PRAGMA") {
        prepared.discard();
    } else if role == Role::Writer && flush_guard.is_none() && is_plain_dml(&statement.sql) {
        *held = Some(prepared);
    }
    if role == Role::Writer {
        user.pause();
        let defines = names || keyword.eq_ignore_ascii_case("ALTER");
        let mut refusal = column_names::check(conn, &user, &columns)?;
        if refusal.is_none() && defines && shadow::may_affect(sql) {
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
        if defines && case_sensitive_like {
            stored_like::check(conn)?;
        }
        if defines {
            external_content::check(conn)?;
        }
    }
    Ok((columns, types))
}

pub(crate) fn columns(prepared: &rusqlite::Statement<'_>) -> rusqlite::Result<Columns> {
    if prepared.column_count() == 0 {
        return Ok(Columns::default());
    }
    let name = |name: &str| catalog::restored(name).unwrap_or_else(|| name.to_string());
    let names = (0..prepared.column_count()).map(|i| prepared.column_name(i).map(name));
    let names = names.collect::<rusqlite::Result<Vec<String>>>()?;
    let mut types = DeclaredTypes::default();
    // `columns()` requires the names to exist, so it comes second.
    prepared.columns().enumerate().for_each(|(i, column)| types.add(i, column.decl_type()));
    Ok((names, types))
}

pub(crate) fn value(value: ValueRef<'_>, column: usize) -> Result<Value, Failure> {
    Ok(match value {
        ValueRef::Null => Value::Null,
        ValueRef::Integer(v) => Value::Integer(v),
        ValueRef::Real(v) => Value::Real(v),
        ValueRef::Blob(v) => Value::Blob(v.to_vec()),
        ValueRef::Text(v) => match std::str::from_utf8(v) {
            Ok(text) => Value::Text(text.to_string()),
            Err(_) if context::with(|c| c.lossy_text.get()) => {
                Value::Text(String::from_utf8_lossy(v).into_owned())
            }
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

/// Makes reads on this thread replace invalid UTF-8 with U+FFFD until the guard is dropped.
/// Not for writes or speculative execution, whose results are compared between nodes.
pub fn lossy_text() -> Scoped<bool> {
    context::scoped(|c| &c.lossy_text, true)
}

/// Lowers the size limit of this thread's read results until the guard is dropped.
pub fn limit_results(max_bytes: Option<usize>) -> Scoped<Option<usize>> {
    context::scoped(|c| &c.max_result_bytes, max_bytes)
}
