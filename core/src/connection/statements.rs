//! How a connection runs the application's statements: one, a batch, or a query with a cursor.

use std::sync::Arc;

use quorumlite_base::error::{ConflictCause, Error, ErrorCode, Result};
use quorumlite_base::statement::{Params, Rows, Statement};
use quorumlite_base::{env, params};
use quorumlite_cluster::check_size;
use quorumlite_sqlite::{
    Access, Connection, Cursor, Limits, Outcome, Verb, after_blanks, changes_like, locate,
    timed_out,
};

use super::options::TransactionMode;
use super::record::Sink;
use super::result::TransactionResult;
use super::row_stream::RowStream;
use super::spool::Spool;
use super::state::{Open, Purpose, SET_ROWID, State};
use super::transaction::rolled_back;

impl State {
    /// See [`quorumlite_sqlite::Connection::uses_vectors`].
    pub(crate) fn uses_vectors(&mut self, sql: &str, limits: &Limits) -> Result<bool> {
        self.prepare(limits)?;
        Ok(self.connection()?.uses_vectors(sql, limits))
    }

    /// Runs a statement of the application.
    pub(crate) fn run(
        &mut self,
        statement: &Statement,
        limits: &Limits,
    ) -> Result<TransactionResult> {
        self.run_into(statement, limits, None)
    }

    /// As [`State::run`]. The rows of a large result come from the stream instead, and wait in a
    /// file.
    pub(crate) fn run_streaming(
        &mut self,
        statement: &Statement,
        limits: &Limits,
    ) -> Result<(TransactionResult, Option<RowStream>)> {
        let mut spool = Spool::new(self.node.sql().pool.mount().dir());
        let mut result = self.run_into(statement, limits, Some(&mut |rows| spool.push(rows)))?;
        let stream = (!spool.is_empty())
            .then(|| spool.into_stream(result.take_rows(), self.node.closing()))
            .transpose()?;
        Ok((result, stream))
    }

    pub(crate) fn run_into(
        &mut self,
        statement: &Statement,
        limits: &Limits,
        sink: Sink<'_>,
    ) -> Result<TransactionResult> {
        self.prepare(limits)?;
        let Some(settings) = self.adapt_to_migration(statement, limits)? else {
            return Ok(TransactionResult::default());
        };
        let verb = Verb::of(&statement.sql);
        let connection = self.begin_statement(verb)?;
        let own = connection.settings();
        let settings = settings.or(own);
        connection.configure(settings)?;
        let result = match verb {
            Verb::Read => self.execute(statement, verb, limits, sink),
            _ => self.execute(statement, verb, &for_write(limits), sink),
        };
        if settings != own {
            self.connection()?.configure(own)?;
        }
        if let Ok(result) = &result
            && verb == Verb::Change
            && self.is_session()
        {
            self.status.note_change(result);
        }
        self.end_statement(verb, result.as_ref().err())?;
        result
    }

    fn begin_statement(&mut self, verb: Verb) -> Result<&mut Connection> {
        // A failed look at the statement can end the transaction, and it would then commit alone.
        if self.open.is_some() && !self.connection()?.in_transaction() {
            return Err(self.lose_snapshot());
        }
        if let Some(open) = &mut self.open {
            open.has_run_change |= verb == Verb::Change;
        }
        self.connection()
    }

    fn end_statement(&mut self, verb: Verb, error: Option<&Error>) -> Result<()> {
        if self.open.is_none() {
            self.record_position();
        }
        let Some(error) = error else { return Ok(()) };
        if self.open.is_some()
            && (!self.connection()?.in_transaction() || error.has_cause(ConflictCause::StaleBase))
        {
            self.abort(rolled_back(error));
        }
        if verb == Verb::Change && self.is_session() && self.connection()?.changes() == 0 {
            self.status.last_change = None;
        }
        Ok(())
    }

    fn execute(
        &mut self,
        statement: &Statement,
        verb: Verb,
        limits: &Limits,
        sink: Sink<'_>,
    ) -> Result<TransactionResult> {
        let access = self.access(statement, verb, limits)?;
        let is_session = self.is_session();
        let connection = self.connection.as_mut().ok_or_else(Error::closed)?.get();
        let Statement { sql, params, .. } = statement;
        match self.open.as_mut().and_then(|open| open.record.as_mut()).zip(access) {
            Some((record, access)) => {
                if is_session && access.reads_last_rowid && !record.may_set_rowid {
                    record.add_own(SET_ROWID, params![connection.last_insert_rowid()]);
                }
                let statement = Statement { settings: connection.settings(), ..statement.clone() };
                record.run(connection, statement, &access, limits, sink)
            }
            // A recorded query runs to its end, because the leader compares its whole result.
            None if statement.needs_only_first_row => {
                connection.execute_to_first_row(sql, params, limits).map(TransactionResult::new)
            }
            None => connection.execute_into(sql, params, limits, sink).map(TransactionResult::new),
        }
    }

    /// What `statement` does, if that matters. Takes the write lock if it is due.
    fn access(
        &mut self,
        statement: &Statement,
        verb: Verb,
        limits: &Limits,
    ) -> Result<Option<Arc<Access>>> {
        self.status.has_extensions |=
            self.is_session() && verb != Verb::Change && changes_like(&statement.sql);
        let may_create = self.is_session() && verb == Verb::Other;
        if !self.is_recorded() && !may_create {
            return Ok(None);
        }
        let access = self.connection()?.access(&statement.sql, limits)?;
        if access.changes_attached && self.is_always_optimistic() {
            return Err(write_to_attached());
        }
        self.status.has_temporary |= access.uses_temporary;
        self.status.has_extensions |= access.attaches;
        if let Some(Open { mode, record: Some(record), .. }) = &self.open {
            let size = check_size(record.bytes + statement.size() + 1024, record.len() + 1);
            if self.is_always_optimistic() {
                size?;
            } else if size.is_err() || *mode == TransactionMode::Deferred && access.writes_main() {
                self.lock(limits)?;
            }
        }
        Ok(Some(access))
    }

    fn is_recorded(&self) -> bool {
        self.open.as_ref().is_some_and(|open| open.record.is_some())
    }

    /// Runs `statements` atomically within the open transaction.
    pub(crate) fn run_batch(
        &mut self,
        statements: &[Statement],
        limits: &Limits,
    ) -> Result<Vec<TransactionResult>> {
        self.prepare(limits)?;
        let has_sql = statements.iter().any(|statement| !after_blanks(&statement.sql).is_empty());
        self.atomically(|this| {
            let run = |(position, statement): (usize, &Statement)| {
                let result = match this.connection()?.access(&statement.sql, limits) {
                    Ok(access) if access.control.is_some() => Err(control_in_batch()),
                    Err(error) if error.code() == ErrorCode::SqlEmpty && has_sql => {
                        Ok(TransactionResult::default())
                    }
                    _ if env::now() >= limits.deadline => Err(timed_out()),
                    _ => this.run(statement, limits),
                };
                result.map_err(|error| locate(error, position, statements.len()))
            };
            statements.iter().enumerate().map(run).collect()
        })
    }

    /// Runs `sql` for each of `rows`, atomically within the open transaction. Takes the write lock.
    pub(crate) fn run_many(
        &mut self,
        sql: &str,
        rows: &[Params],
        limits: &Limits,
    ) -> Result<TransactionResult> {
        self.prepare(limits)?;
        self.lock(limits)?;
        self.atomically(|this| {
            let mut total = Outcome::default();
            let mut done = 0;
            let ran = this.run_each(sql, rows, limits, |result| {
                total.rows_affected += result.rows_affected();
                total.indirect_changes += result.indirect_changes();
                if result.last_insert_rowid() != 0 {
                    total.last_insert_rowid = result.last_insert_rowid();
                }
                done += 1;
            });
            ran.map_err(|error| locate(error, done, rows.len()))?;
            Ok(TransactionResult::new(total))
        })
    }

    /// Runs `sql` for each of `rows`, and gives each result to `each`, up to the first error.
    fn run_each(
        &mut self,
        sql: &str,
        rows: &[Params],
        limits: &Limits,
        mut each: impl FnMut(&TransactionResult),
    ) -> Result<()> {
        let verb = Verb::of(sql);
        if rows.is_empty()
            || verb != Verb::Change
            || self.is_recorded()
            || self.migration().is_some()
        {
            for params in rows {
                if env::now() >= limits.deadline {
                    return Err(timed_out());
                }
                each(&self.run(&Statement::new(sql, params.clone()), limits)?);
            }
            return Ok(());
        }
        self.begin_statement(verb)?;
        let is_session = self.is_session();
        let connection = self.connection.as_mut().ok_or_else(Error::closed)?.get();
        let ran = connection.execute_many(sql, rows, &for_write(limits), |outcome| {
            let result = TransactionResult::new(outcome);
            if is_session {
                self.status.note_change(&result);
            }
            each(&result);
        });
        self.end_statement(verb, ran.as_ref().err())?;
        ran
    }

    pub(super) fn open_cursor(
        &mut self,
        statement: &Statement,
        limits: &Limits,
    ) -> Result<(Cursor, (Rows, bool))> {
        self.enter(limits)?;
        self.prepare(limits)?;
        let connection = self.connection()?;
        connection.configure(statement.settings.or(connection.settings()))?;
        let cursor = connection.open_cursor(statement, limits)?;
        Ok((cursor, self.fetch(cursor, limits)?))
    }

    pub(super) fn fetch(&mut self, cursor: Cursor, limits: &Limits) -> Result<(Rows, bool)> {
        self.check()?;
        self.prepare(limits)?;
        let fetched = self.connection()?.fetch(cursor, limits);
        let is_stream = matches!(self.purpose, Purpose::Stream { .. });
        if is_stream && !matches!(fetched, Ok((_, false))) {
            self.roll_back()?;
        }
        fetched
    }
}

/// A write whose rows were refused would have its effect anyway.
fn for_write(limits: &Limits) -> Limits {
    Limits { max_bytes: usize::MAX, ..limits.clone() }
}

fn write_to_attached() -> Error {
    let message = "a device with a token or offline_writes can only read an attached database: \
                   write through database(name), or use a temporary table";
    Error::new(ErrorCode::ForbiddenStatement, message)
}

fn control_in_batch() -> Error {
    let message = "a batch is atomic, and cannot control transactions: run that statement alone";
    Error::new(ErrorCode::ForbiddenStatement, message)
}
