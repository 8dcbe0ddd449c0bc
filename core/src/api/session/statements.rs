//! Runs the statements of a session. SQLite runs them all, but the session begins and commits the
//! transactions itself, so that each has its timeouts and reaches the log in the right way.

use std::borrow::Cow;

use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::settings::ConnectionSetting;
use quorumlite_base::statement::Statement;
use quorumlite_sqlite::{
    Control, Limits, Pragma, UnknownName, Verb, after_blanks, changes_like, first_keyword,
    has_keyword, is_one_of, offset_in, quote, setting_of, sqlite_error, tokens,
};

use crate::connection::row_stream::RowStream;
use crate::connection::{Intent, State, TransactionMode, TransactionResult, is_conflict};

/// How often a write outside a transaction runs again after a conflict.
const RETRIES: u32 = 10;

pub(crate) type Streamed = (TransactionResult, Option<RowStream>);

/// Runs one statement of any kind. A plain BEGIN has `mode`.
pub(crate) fn execute(
    state: &mut State,
    statement: &Statement,
    mode: TransactionMode,
    streams: bool,
    limits: &Limits,
) -> Result<Streamed> {
    let adapted = keeping_children(state, statement);
    let statement = adapted.as_ref().unwrap_or(statement);
    let keyword = first_keyword(&statement.sql);
    let is = |words: &[&str]| is_one_of(keyword, words);
    if is(&["BEGIN", "COMMIT", "END", "ROLLBACK", "SAVEPOINT", "RELEASE"]) {
        return control(state, &statement.sql, mode, limits)
            .map(|()| (TransactionResult::default(), None));
    }
    if is(&["VACUUM"]) && state.is_always_optimistic() && !has_keyword(&statement.sql, "INTO") {
        let message = "a device with a token or offline_writes cannot VACUUM the database: run that \
                       on a member";
        return Err(Error::new(ErrorCode::ForbiddenRights, message));
    }
    if state.is_always_optimistic() && changes_like(&statement.sql) {
        let message = "PRAGMA case_sensitive_like is not available on a device with a token or offline_writes, \
                       because the leader runs its writes: use GLOB";
        return Err(Error::new(ErrorCode::ForbiddenPragma, message));
    }
    let run = |state: &mut State| {
        if streams {
            state.run_streaming(statement, limits)
        } else {
            state.run(statement, limits).map(|result| (result, None))
        }
    };
    if Verb::of(&statement.sql) == Verb::Change
        || is(&["CREATE", "ALTER", "DROP", "ANALYZE", "REINDEX"])
        || is_stored_pragma(&statement.sql)
    {
        return write(state, limits, |state| {
            if state.uses_vectors(&statement.sql, limits)? {
                state.atomically(run)
            } else {
                run(state)
            }
        });
    }
    reporting(state, run)
}

/// Whether `sql` will probably ask for the write lock. A plain BEGIN has `mode`.
pub(super) fn intent(sql: &str, mode: TransactionMode) -> Intent {
    let is_begin = first_keyword(sql).eq_ignore_ascii_case("BEGIN");
    let begins_immediate = is_begin && transaction_mode(sql, mode).0 == TransactionMode::Immediate;
    if begins_immediate || Verb::of(sql) == Verb::Change { Intent::Write } else { Intent::Other }
}

/// Migration tools turn foreign keys off after BEGIN to rebuild a table. Its DROP must not cascade
/// then, and is replaced by the result.
fn keeping_children(state: &mut State, statement: &Statement) -> Option<Statement> {
    let open = state.transaction()?;
    let keyword = first_keyword(&statement.sql);
    open.wants_keys_off |= is_one_of(keyword, &["PRAGMA"])
        && setting_of(&statement.sql) == Some((ConnectionSetting::ForeignKeys, false));
    (open.wants_keys_off && is_one_of(keyword, &["DROP"])).then(|| {
        let settings = statement.settings.with(ConnectionSetting::ForeignKeys, false);
        Statement { settings, ..statement.clone() }
    })
}

/// Whether `sql` is a PRAGMA that writes to the database.
pub(crate) fn is_stored_pragma(sql: &str) -> bool {
    Pragma::of(sql).is_some_and(|pragma| pragma.is_stored() && pragma.argument.is_some())
}

/// Runs `work` in the open transaction, or else in one of its own.
pub(super) fn write<T>(
    state: &mut State,
    limits: &Limits,
    work: impl Fn(&mut State) -> Result<T>,
) -> Result<T> {
    reporting(state, |state| {
        if state.transaction().is_some() {
            return work(state);
        }
        let mut attempts = 0;
        let mut may_be_stale = true;
        loop {
            state.begin(TransactionMode::Deferred, limits)?;
            let result = work(state).and_then(|result| state.commit(limits).map(|_| result));
            let result = state.roll_back().and(result);
            state.failure = None;
            match result {
                Err(error) if is_conflict(&error) && attempts < RETRIES => attempts += 1,
                // SQLite compiles before it takes the lock, so a new table may be missing here.
                Err(error)
                    if UnknownName::of(&error).is_some_and(UnknownName::belongs_to_schema)
                        && std::mem::take(&mut may_be_stale) =>
                {
                    state.catch_up(Some(Consistency::Acknowledged), limits).or(Err(error))?;
                }
                result => return result,
            }
        }
    })
}

/// Fails if the transaction has ended without the caller's knowledge, because the caller would
/// otherwise apply the rest of it without the start. Such a failure is reported once, but the
/// loss of the write lock until ROLLBACK or COMMIT.
pub(super) fn reporting<T>(
    state: &mut State,
    work: impl FnOnce(&mut State) -> Result<T>,
) -> Result<T> {
    let result = state.check().and_then(|()| work(state));
    state.failure.take_if(|failure| failure.code() != ErrorCode::BusyWriteLockLost);
    state.failed_commit = None;
    result
}

/// The mode that a BEGIN asks for, and the statement as SQLite knows it.
fn transaction_mode(sql: &str, default: TransactionMode) -> (TransactionMode, Cow<'_, str>) {
    let Some(second) = tokens(after_blanks(sql)).nth(1) else { return (default, sql.into()) };
    match second.to_ascii_uppercase().as_str() {
        "CONCURRENT" if first_keyword(sql).eq_ignore_ascii_case("BEGIN") => {
            let rest = &sql[offset_in(sql, second) + second.len()..];
            (TransactionMode::Optimistic, format!("BEGIN{rest}").into())
        }
        "IMMEDIATE" | "EXCLUSIVE" => (TransactionMode::Immediate, sql.into()),
        "DEFERRED" => (TransactionMode::Deferred, sql.into()),
        _ => (default, sql.into()),
    }
}

fn control(state: &mut State, sql: &str, default: TransactionMode, limits: &Limits) -> Result<()> {
    let (mode, sql) = transaction_mode(sql, default);
    let sql = &*sql;
    let control = state.connection()?.access(sql, &Limits::none())?.control.clone();
    // SQLite leaves a transaction open when its COMMIT fails, so libraries repeat that or send a
    // ROLLBACK.
    if let Some(Control::Rollback | Control::Commit) = control
        && let Some(error) = state.check().err().or_else(|| state.failed_commit.take())
    {
        let error = (control == Some(Control::Commit)).then_some(error);
        state.failure = None;
        state.failed_commit = error.clone();
        return error.map_or(Ok(()), Err);
    }
    let mut commits = false;
    let result = reporting(state, |state| {
        let find = |names: &[String], name: &String| {
            names
                .iter()
                .rposition(|savepoint| savepoint == name)
                .ok_or_else(|| sqlite_error(format!("no such savepoint: {name}")))
        };
        match (control, state.transaction()) {
            (Some(Control::Begin), None) => state.begin(mode, limits),
            (Some(Control::Savepoint(name)), open) => {
                let is_first = open.is_none();
                if is_first {
                    state.begin(default, limits)?;
                }
                state.run_own(&format!("SAVEPOINT {}", quote(&name)))?;
                if let Some(open) = state.transaction() {
                    open.is_savepoint |= is_first;
                    open.savepoints.push(name.clone());
                }
                Ok(())
            }
            (Some(Control::Rollback), Some(_)) => state.roll_back(),
            (Some(Control::RollbackTo(name)), Some(open)) => {
                open.savepoints.truncate(find(&open.savepoints, &name)? + 1);
                state.run_own(&format!("ROLLBACK TO {}", quote(&name)))
            }
            (Some(Control::Release(name)), Some(open))
                if !open.is_savepoint || find(&open.savepoints, &name)? > 0 =>
            {
                open.savepoints.truncate(find(&open.savepoints, &name)?);
                state.run_own(&format!("RELEASE {}", quote(&name)))
            }
            (Some(Control::Commit | Control::Release(_)), Some(_)) => {
                commits = true;
                state.commit(limits).map(drop)
            }
            (Some(Control::Begin), Some(_)) => {
                Err(sqlite_error("cannot start a transaction within a transaction"))
            }
            // SQLite has the right error for each.
            _ => state.connection()?.run(sql, limits).map(drop),
        }
    });
    state.failed_commit = result.clone().err().filter(|_| commits && state.transaction().is_none());
    result
}
