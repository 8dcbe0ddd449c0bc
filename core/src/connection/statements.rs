//! How a connection runs the application's statements: one, a batch, or a query with a cursor.

use std::sync::Arc;

use quorumlite_base::error::{ConflictCause, Error, ErrorCode, Result};
use quorumlite_base::statement::{Params, Rows, Statement};
use quorumlite_base::{env, params};
use quorumlite_cluster::check_size;
use quorumlite_sqlite::{
    Access, Cursor, Limits, Outcome, Verb, after_blanks, changes_like, locate, timed_out,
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
        statement: Statement,
        limits: &Limits,
    ) -> Result<TransactionResult> {
        self.run_into(statement, limits, None)
    }

    /// As [`State::run`]. The rows of a large result come from the stream instead, and wait in a
    /// file.
    pub(crate) fn run_streaming(
        &mut self,
        statement: Statement,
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
        statement: Statement,
        limits: &Limits,
        sink: Sink<'_>,
    ) -> Result<TransactionResult> {
        self.prepare(limits)?;
        let Some(statement) = self.adapt_to_migration(statement, limits)? else {
            return Ok(TransactionResult::default());
        };
        // A failed look at the statement can end the transaction, and it would then commit alone.
        if self.open.is_some() && !self.connection()?.in_transaction() {
            return Err(self.lose_snapshot());
        }
        let verb = Verb::of(&statement.sql);
        if let Some(open) = &mut self.open {
            open.has_run_change |= verb == Verb::Change;
        }
        // A write whose rows were refused would have its effect anyway.
        let limits = &Limits {
            max_bytes: if verb == Verb::Read { limits.max_bytes } else { usize::MAX },
            ..limits.clone()
        };
        let own = self.connection()?.settings();
        let settings = statement.settings.or(own);
        self.connection()?.configure(settings)?;
        let result = self.execute(statement, limits, sink);
        if settings != own {
            self.connection()?.configure(own)?;
        }
        let has_transaction = self.connection()?.in_transaction();
        match (&result, &mut self.open) {
            (Err(error), Some(_))
                if !has_transaction || error.has_cause(ConflictCause::StaleBase) =>
            {
                self.abort(rolled_back(error))
            }
            (_, Some(_)) => {}
            (_, None) => self.record_position(),
        }
        if verb == Verb::Change && self.is_session() {
            match &result {
                Ok(result) => self.note_change(result),
                Err(_) if self.connection()?.changes() == 0 => self.status.last_change = None,
                Err(_) => {}
            }
        }
        result
    }

    fn execute(
        &mut self,
        mut statement: Statement,
        limits: &Limits,
        sink: Sink<'_>,
    ) -> Result<TransactionResult> {
        let access = self.access(&statement, limits)?;
        let is_session = self.is_session();
        let connection = self.connection.as_mut().ok_or_else(Error::closed)?.get();
        match self.open.as_mut().and_then(|open| open.record.as_mut()).zip(access) {
            Some((record, access)) => {
                if is_session && access.reads_last_rowid && !record.may_set_rowid {
                    record.add_own(SET_ROWID, params![connection.last_insert_rowid()]);
                }
                statement.settings = connection.settings();
                record.run(connection, statement, &access, limits, sink)
            }
            // A recorded query runs to its end, because the leader compares its whole result.
            None if statement.needs_only_first_row => connection
                .execute_to_first_row(&statement.sql, &statement.params, limits)
                .map(|result| TransactionResult::new(result, true)),
            None => connection
                .execute_into(&statement.sql, &statement.params, limits, sink)
                .map(|result| TransactionResult::new(result, true)),
        }
    }

    /// What `statement` does, if that matters. Takes the write lock if it is due.
    fn access(&mut self, statement: &Statement, limits: &Limits) -> Result<Option<Arc<Access>>> {
        self.status.has_extensions |= self.is_session() && changes_like(&statement.sql);
        let is_recorded = self.open.as_ref().is_some_and(|open| open.record.is_some());
        let may_create = self.is_session() && Verb::of(&statement.sql) == Verb::Other;
        let connection = self.connection()?;
        if !is_recorded && !may_create {
            return Ok(None);
        }
        let access = connection.access(&statement.sql, limits)?;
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

    fn note_change(&mut self, result: &TransactionResult) {
        let (changes, rowid) = result.counts.peek();
        self.status.total_changes += changes + result.indirect_changes();
        self.status.last_change = Some(result.without_rows());
        if rowid != 0 {
            self.status.last_insert = Some(result.without_rows());
        }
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
                    _ => this.run(statement.clone(), limits),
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
        let total = self.atomically(|this| {
            let mut total = Outcome::default();
            for (position, params) in rows.iter().enumerate() {
                let result = if env::now() >= limits.deadline {
                    Err(timed_out())
                } else {
                    this.run(Statement::new(sql, params.clone()), limits)
                };
                let result = result.map_err(|error| locate(error, position, rows.len()))?;
                total.rows_affected += result.rows_affected();
                total.indirect_changes += result.indirect_changes();
                if result.last_insert_rowid() != 0 {
                    total.last_insert_rowid = result.last_insert_rowid();
                }
            }
            Ok(total)
        })?;
        Ok(TransactionResult::new(total, true))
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

fn write_to_attached() -> Error {
    let message = "a device with a token or offline_writes can only read an attached database: \
                   write through database(name), or use a temporary table";
    Error::new(ErrorCode::ForbiddenStatement, message)
}

fn control_in_batch() -> Error {
    let message = "a batch is atomic, and cannot control transactions: run that statement alone";
    Error::new(ErrorCode::ForbiddenStatement, message)
}
