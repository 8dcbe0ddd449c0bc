//! Entry points for running one user statement as a read or a write.

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::settings::ConnectionSettings;
use quorumlite_base::statement::{Rows, Statement};
use rusqlite::{Connection, ffi};

use crate::exec::cursor::{
    Columns, EachRow, ReusedStatement, StatementOutcome, step_all, step_each,
};
use crate::exec::diagnostics::{read_limit, rowid_exhausted};
use crate::exec::packed::{Repeats, unpack_into};
use crate::exec::plain_dml::is_plain_dml;
use crate::exec::rowids::RowidWatch;
use crate::exec::{compile, directives, foreign_keys};
use crate::policy::request::Role;
use crate::policy::{analyze, automerge, modules, refusals};
use crate::runtime::error::Failure;
use crate::runtime::limits::{COMMAND_RESULT_LIMIT, RESULT_LIMIT};
use crate::runtime::stack::{with_deep_stack, with_stack};
use crate::runtime::{context, error, internal};
use crate::sql::begins_with;
use crate::state::active_settings::ActiveSettings;
use crate::state::settings;
use crate::state::settings::Request;
use crate::vfs::disk_full;

/// Runs `statement` on a writer connection. `result_limit` is the part of [`COMMAND_RESULT_LIMIT`]
/// that the command has not used yet.
///
/// The caller must enter the command's context, open a savepoint and roll back to it on any
/// failure, since a failed statement may leave changes (`OR FAIL`, an oversized result, the maximum
/// rowid).
///
/// # Errors
/// [`Failure::Statement`] is the same on every node; [`Failure::Node`] is a local failure.
pub(crate) fn run(
    conn: &Connection,
    statement: &Statement,
    result_limit: usize,
) -> Result<StatementOutcome, Failure> {
    run_reusing(conn, statement, result_limit, &mut None)
}

/// As [`run`]. `held` must be empty unless the previous statement had the same text.
///
/// # Errors
/// As [`run`].
pub(crate) fn run_reusing<'conn>(
    conn: &'conn Connection,
    statement: &Statement,
    result_limit: usize,
    held: &mut ReusedStatement<'conn>,
) -> Result<StatementOutcome, Failure> {
    disk_full::clear();
    let is_plain_dml = is_plain_dml(&statement.sql);
    if !is_plain_dml && let Some(outcome) = run_pseudo_pragma(conn, statement, result_limit) {
        return outcome;
    }
    if !is_plain_dml && begins_with(&statement.sql, &["ALTER"]) && context::has_added_modules() {
        // ALTER reconnects virtual tables. A replaced FTS4 connection would flush only at COMMIT.
        compile::flush_pending_writes(conn)?;
    }
    if !ActiveSettings::matches(conn, statement.settings) {
        *held = None;
        configure(conn, statement.settings)?;
    }
    let total_before = conn.total_changes();
    let rowid_before = conn.last_insert_rowid();
    let watch = RowidWatch::begin(rowid_before);
    let result = step_all(conn, statement, Role::Writer, result_limit, held);
    let undone = automerge::undo(conn).map_err(Failure::Node);
    let result = if matches!(result, Err(Failure::Node(_))) { result } else { undone.and(result) };
    if !is_plain_dml {
        analyze::flush_if_schema_changed(conn, statement);
    }
    // After the maximum rowid SQLite picks rowids at random, so neither a success nor an error is
    // deterministic.
    if watch.saw_maximum() && !matches!(result, Err(Failure::Node(_))) {
        return Err(Failure::Statement(rowid_exhausted()));
    }
    let (rows, result_bytes) = result?;
    if !is_plain_dml && modules::creates_virtual_table(&statement.sql) {
        // A new virtual table joins only later savepoints, so its pending writes would survive a
        // rollback of the existing ones.
        compile::flush_virtual_tables(conn)?;
    }
    let rowid = conn.last_insert_rowid();
    // As in SQLite, rows inserted by the triggers of other statements do not count.
    let inserts = || begins_with(&statement.sql, &["INSERT", "REPLACE", "WITH"]);
    let inserted = rowid != rowid_before || (watch.reused_rowid() && inserts());
    // Only INSERT, UPDATE and DELETE move the total, and each sets the number of changes.
    let all_changes = conn.total_changes().wrapping_sub(total_before);
    let rows_affected = if all_changes == 0 { 0 } else { conn.changes() };
    Ok(StatementOutcome {
        rows_affected,
        indirect_changes: all_changes.saturating_sub(rows_affected),
        last_insert_rowid: if inserted { rowid } else { 0 },
        rows,
        result_bytes,
    })
}

/// Configures a writer connection between two statements of a transaction.
pub(crate) fn configure(conn: &Connection, settings: ConnectionSettings) -> Result<(), Failure> {
    ActiveSettings::of(conn).map_err(Failure::Node)?.configure(settings, compile::clear_caches)
}

/// Runs the pseudo-pragmas that Quorumlite implements itself.
fn run_pseudo_pragma(
    conn: &Connection,
    statement: &Statement,
    result_limit: usize,
) -> Option<Result<StatementOutcome, Failure>> {
    if let Some(directive) = directives::directive(statement) {
        let done = directive.apply(conn).map_err(Failure::Node);
        return Some(done.map(|()| StatementOutcome::default()));
    }
    if let Some(request) = settings::request(statement)
        && !context::is_from_device()
    {
        let rows = request
            .map_err(Failure::Statement)
            .and_then(|request| settings::run_in_write(conn, request));
        return Some(rows.map(|rows| StatementOutcome { rows, ..StatementOutcome::default() }));
    }
    if let Some(outcome) = super::leases::run_guard(conn, statement) {
        return Some(outcome);
    }
    if statement.sql == foreign_keys::ASSERT_FOREIGN_KEYS {
        return Some(foreign_keys::require_all(conn, result_limit));
    }
    foreign_keys::is_full_check(statement).then(|| foreign_keys::check_all(conn, result_limit))
}

/// Runs `statement` on a reader connection.
///
/// # Errors
/// Also `ErrorKind::Forbidden` if the statement writes.
pub(crate) fn read(conn: &Connection, statement: &Statement) -> Result<Rows, Failure> {
    read_with(conn, statement, statement.settings)
}

/// As [`read`], with other settings than the statement's own.
pub(crate) fn read_with(
    conn: &Connection,
    statement: &Statement,
    settings: ConnectionSettings,
) -> Result<Rows, Failure> {
    match settings::request(statement) {
        None => {}
        Some(Err(error)) => return Err(Failure::Statement(error)),
        Some(Ok(Request::Set(..) | Request::Storage(..))) => {
            return Err(Failure::Statement(refusals::write_in_query()));
        }
        Some(Ok(get)) => return settings::run(conn, get).map_err(Failure::Node),
    }
    let limit = read_limit();
    let read = || {
        ActiveSettings::configure_reader(conn, settings).map_err(Failure::Node)?;
        step_all(conn, statement, Role::Reader, limit, &mut None).map(|(rows, _)| rows)
    };
    if begins_with(&statement.sql, &["EXPLAIN"]) {
        return with_deep_stack(read).map_err(error::failure)?;
    }
    // SQLite's depth limits bound the stack that it needs.
    with_stack(read)
}

/// Resets `last_insert_rowid()` to 0, and `changes()` too if `uses_changes`. Their previous values
/// depend on batching and restarts. Call this before each command, inside its transaction, on a
/// database that has the meta table.
///
/// # Errors
/// A local failure.
pub(crate) fn reset_connection_state(
    conn: &Connection,
    uses_changes: bool,
) -> quorumlite_base::error::Result<()> {
    // SAFETY: the handle is open.
    unsafe { ffi::sqlite3_set_last_insert_rowid(conn.handle(), 0) };
    if uses_changes && conn.changes() != 0 {
        // `changes()` has no setter, but an empty DELETE resets it.
        internal::run(conn, "DELETE FROM _quorumlite_meta WHERE 0")?;
    }
    Ok(())
}

/// Runs `statement` on a reader connection and passes each row and its size to `each`. No row is
/// larger than [`RESULT_LIMIT`].
///
/// # Errors
/// As [`read`], and those of `each`.
pub(crate) fn read_each(
    conn: &Connection,
    statement: &Statement,
    each: EachRow<'_>,
) -> Result<Columns, Failure> {
    with_stack(|| {
        ActiveSettings::configure_reader(conn, statement.settings).map_err(Failure::Node)?;
        step_each(conn, statement, Role::Reader, RESULT_LIMIT, &mut None, each)
    })
}

/// Runs one statement of a transaction, speculatively or during apply. Then flushes virtual tables,
/// so that their writes are attributed to this statement.
pub(crate) fn run_in_transaction(
    conn: &Connection,
    statement: &Statement,
    virtual_tables: bool,
) -> Result<StatementOutcome, Failure> {
    in_transaction(conn, virtual_tables, || run(conn, statement, COMMAND_RESULT_LIMIT))
}

/// As [`run_in_transaction`], and again with each of `repeats`. The outcome has the total number of
/// changes, the last rowid, and no rows.
pub(crate) fn run_repeated(
    conn: &Connection,
    statement: &Statement,
    repeats: &Repeats,
    virtual_tables: bool,
) -> Result<StatementOutcome, Failure> {
    let (mut statement, mut rest) = (statement.clone(), &repeats.0[..]);
    in_transaction(conn, virtual_tables, || {
        let (mut total, mut held) = (StatementOutcome::default(), None);
        loop {
            let outcome = run_reusing(conn, &statement, COMMAND_RESULT_LIMIT, &mut held)?;
            total.rows_affected += outcome.rows_affected;
            total.indirect_changes += outcome.indirect_changes;
            if outcome.last_insert_rowid != 0 {
                total.last_insert_rowid = outcome.last_insert_rowid;
            }
            if rest.is_empty() {
                return Ok(total);
            }
            unpack_into(&mut statement.params, &mut rest).ok_or_else(|| {
                let message = "the parameters of a repeated statement are malformed";
                Failure::Statement(Error::new(ErrorKind::Corruption, "MALFORMED_MESSAGE", message))
            })?;
        }
    })
}

/// Calls `run` as a statement of a transaction: see [`run_in_transaction`].
pub(crate) fn in_transaction<T>(
    conn: &Connection,
    virtual_tables: bool,
    run: impl FnOnce() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let in_transaction = context::scoped(|c| &c.in_transaction, true);
    let outcome = run()?;
    drop(in_transaction);
    if virtual_tables && !conn.is_autocommit() {
        compile::flush_virtual_tables(conn)?;
    }
    Ok(outcome)
}

/// Shared by speculative execution and apply.
pub(crate) const SAVEPOINT: &str = "SAVEPOINT quorumlite_nested";

pub(crate) const ROLLBACK_TO_SAVEPOINT: &str = "ROLLBACK TO quorumlite_nested";

pub(crate) const RELEASE_SAVEPOINT: &str = "RELEASE quorumlite_nested";
