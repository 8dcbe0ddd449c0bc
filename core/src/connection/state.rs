//! [`State`]: a connection and its open transaction. The methods block.

use std::sync::Arc;
use std::time::Instant;

use quorumlite_base::cancel::{Cancel, CancelOnDrop};
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::error::{ConflictCause, Error, ErrorCode, Result};
use quorumlite_base::params;
use quorumlite_base::settings::ConnectionSettings;
use quorumlite_base::statement::{Params, Rows, Statement};
use quorumlite_cluster::check_size;
use quorumlite_sqlite::HolderPermit;
use quorumlite_sqlite::{
    Access, Connection, Cursor, Limits, Outcome, Pooled, Scope, Verb, after_blanks, changes_like,
    locate, timed_out,
};
use quorumlite_system::Key;

use super::options::{TransactionMode, TransactionOptions};
use super::record::{Record, Sink};
use super::result::TransactionResult;
use super::spool::Spool;
use crate::backend::Backend;
use crate::connection::row_stream::RowStream;
use crate::options::ReadOptions;

pub(super) const SET_ROWID: &str = "SELECT quorumlite_set_rowid(?)";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Many transactions, on a connection of its own. It replaces text that is not UTF-8 if it
    /// `is_lossy`.
    Session { scope: Scope, settings: ConnectionSettings, is_lossy: bool },
    /// One transaction, on a connection from the pool.
    Transaction,
    /// The same for one query.
    Stream,
}

pub(crate) struct State {
    pub(super) node: Backend,
    pub(super) purpose: Purpose,
    pub(super) options: TransactionOptions,
    pub(super) key: Option<Key>,
    pub(super) after: u64,
    connection: Option<Source>,
    permit: Option<HolderPermit>,
    pub(super) open: Option<Open>,
    /// Why the transaction has ended, if its caller may not know that.
    pub(crate) failure: Option<Error>,
    /// The error of the last statement, if that was a COMMIT which ended its transaction.
    pub(crate) failed_commit: Option<Error>,
    pub(super) status: Status,
}

enum Source {
    Own(Box<Connection>),
    Pooled(Box<Pooled>),
}

/// A transaction.
pub(crate) struct Open {
    mode: TransactionMode,
    /// Present while it runs without the write lock, and may write.
    pub(super) record: Option<Record>,
    /// Whether it has caught up for its first statement, which probably takes the snapshot.
    has_snapshot: bool,
    /// Whether it has run an INSERT, UPDATE or DELETE, with any result.
    pub(super) has_run_change: bool,
    /// The names of its savepoints, for its user.
    pub(crate) savepoints: Vec<String>,
    /// Releasing the first savepoint commits.
    pub(crate) is_savepoint: bool,
    /// Its user has tried to turn foreign keys off, which SQLite ignores within a transaction.
    pub(crate) wants_keys_off: bool,
    pub(super) began: Instant,
    pub(super) idle_since: Instant,
    /// Why its snapshot was released. Its record can still be committed.
    pub(super) expiry: Option<Error>,
    cancel: Cancel,
    /// Stops the task that enforces its timeouts.
    watched: Option<CancelOnDrop>,
}

/// What a caller can ask without waiting for the connection.
#[derive(Clone, Default)]
pub(crate) struct Status {
    pub(crate) in_transaction: bool,
    pub(crate) failure: Option<Error>,
    /// The log index of the last commit.
    pub(crate) committed: Option<u64>,
    /// The last statement that may have changed rows, and the last that has inserted one.
    pub(crate) last_change: TransactionResult,
    pub(crate) last_insert: TransactionResult,
    pub(crate) total_changes: u64,
    /// The session has something that other connections lack, other than temporary objects.
    pub(crate) has_extensions: bool,
    pub(crate) has_temporary: bool,
}

impl State {
    pub(super) fn new(
        node: &Backend,
        purpose: Purpose,
        options: TransactionOptions,
        after: u64,
    ) -> Result<State> {
        let key = options.key.as_deref().map(Key::of_transaction).transpose()?;
        let (connection, permit, open, failure, failed_commit, status) = Default::default();
        Ok(State {
            node: node.clone(),
            purpose,
            options,
            key,
            after,
            connection,
            permit,
            open,
            failure,
            failed_commit,
            status,
        })
    }

    pub(super) fn is_session(&self) -> bool {
        matches!(self.purpose, Purpose::Session { .. })
    }

    pub(crate) fn has_token(&self) -> bool {
        self.node.sql().has_token
    }

    pub(super) fn has_lock(&mut self) -> bool {
        self.opened().is_some_and(|connection| connection.native().has_lock())
    }

    pub(super) fn needs_permit(&mut self) -> bool {
        self.permit.is_none() && !self.has_lock()
    }

    /// Returns `permit` if it is needed only during the call.
    pub(super) fn keep_permit(&mut self, mut permit: Option<HolderPermit>) -> Option<HolderPermit> {
        if !self.is_session() && self.permit.is_none() {
            self.permit = permit.take();
        }
        permit
    }

    /// The limits of a call that starts now.
    pub(super) fn limits(&self, closed: &Cancel) -> Limits {
        let options = &self.options;
        let lock_deadline = self.node.deadline(self.options.timeout);
        let began = self
            .open
            .as_ref()
            .filter(|open| open.expiry.is_none())
            .map_or_else(env::now, |open| open.began);
        let own = if options.long_running { env::now() + env::FOREVER } else { lock_deadline };
        Limits {
            deadline: own.min(began + options.total_timeout.min(env::FOREVER)),
            lock_deadline,
            cancel: self
                .open
                .as_ref()
                .map_or_else(|| Cancel::child([closed]), |open| open.cancel.clone()),
            is_lossy: matches!(self.purpose, Purpose::Session { is_lossy: true, .. }),
            ..Limits::none()
        }
    }

    /// Returns the two signals for a new task that enforces the timeouts, if one is needed.
    pub(super) fn end_call(&mut self) -> Option<(Cancel, Cancel)> {
        if self.open.is_none() && !self.is_session() {
            self.release();
        }
        let open = self.open.as_mut()?;
        open.idle_since = env::now();
        let ended = open.watched.is_none().then(Cancel::new)?;
        open.watched = Some(ended.on_drop());
        Some((open.cancel.clone(), ended))
    }

    pub(super) fn status(&self) -> Status {
        let in_transaction = self.open.is_some() || self.failure.is_some();
        let failure = self.failure.clone();
        Status { in_transaction, failure, ..self.status.clone() }
    }

    /// Gives the connection up, which rolls back. This does not block.
    pub(super) fn release(&mut self) {
        self.open = None;
        self.connection = None;
        self.permit = None;
    }

    pub(crate) fn opened(&mut self) -> Option<&mut Connection> {
        self.connection.as_mut().map(Source::get)
    }

    /// Opens the connection, unless it is open.
    pub(crate) fn connection(&mut self) -> Result<&mut Connection> {
        if self.connection.is_none() {
            let sql = self.node.sql();
            let options = self.node.vfs_options(self.options.timeout);
            let (mut source, settings) = match self.purpose {
                Purpose::Session { scope, settings, .. } => {
                    let mut connection =
                        Connection::open(sql.pool.mount(), &sql.database, options)?;
                    connection.set_policy(scope, sql.origin);
                    connection.native().set_speculative(sql.has_token);
                    (Source::Own(connection.into()), settings.or(sql.settings))
                }
                _ if sql.creates_database => {
                    let mut connection =
                        Connection::open_with(sql.pool.mount(), &sql.database, options, true)?;
                    connection.set_policy(Scope::Write, sql.origin);
                    (Source::Own(connection.into()), sql.settings)
                }
                _ => {
                    let scope = if self.options.read_only { Scope::Query } else { Scope::Write };
                    (
                        Source::Pooled(sql.pool.take(&sql.database, scope, sql.origin)?.into()),
                        sql.settings,
                    )
                }
            };
            *source.get().native().options() = options;
            source.get().configure(settings)?;
            self.connection = Some(source);
        }
        self.opened().ok_or_else(Error::closed)
    }

    /// Adds a function, a collation or an extension.
    pub(crate) fn extend(&mut self, add: impl FnOnce(&mut Connection) -> Result<()>) -> Result<()> {
        self.status.has_extensions = true;
        add(self.connection()?)
    }

    pub(crate) fn transaction(&mut self) -> Option<&mut Open> {
        self.open.as_mut()
    }

    /// Runs `work` on the node's runtime, and waits for it.
    pub(super) fn wait<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        let result = env::park_until(self.node.runtime().spawn(work), None, || false);
        result.ok().and_then(Result::ok).unwrap_or_else(|| Err(Error::closed()))
    }

    /// Waits until the files have what a snapshot at `consistency`, or the usual level, must
    /// include.
    pub(crate) fn catch_up(&self, consistency: Option<Consistency>, limits: &Limits) -> Result<()> {
        let consistency = consistency.or(self.options.consistency);
        let cancel = Some(limits.cancel.clone());
        let options = ReadOptions {
            consistency,
            timeout: self.options.timeout,
            cancel,
            ..ReadOptions::default()
        };
        if self.node.is_caught_up(&options, self.after) {
            return Ok(());
        }
        let node = self.node.clone();
        let after = self.after;
        self.wait(async move { node.catch_up(&options, after).await })
    }

    /// Begins a transaction. A device with a token never gets the write lock.
    pub(crate) fn begin(&mut self, mode: TransactionMode, limits: &Limits) -> Result<()> {
        let mode = if self.has_token() { TransactionMode::Optimistic } else { mode };
        let is_read_only = self.options.read_only;
        let is_immediate = mode == TransactionMode::Immediate;
        // A session's deferred transaction is SQLite's own.
        let is_recorded = !is_read_only
            && (mode == TransactionMode::Optimistic || !is_immediate && !self.is_session());
        // The write lock alone does not prove that the replica is current: a new leader may grant
        // it too.
        if is_immediate || self.key.is_some() {
            self.catch_up(None, limits)?;
        }
        if let Some(key) = self.key {
            let node = self.node.clone();
            self.wait(async move { node.check_key(key).await })?;
        }
        let connection = self.connection()?;
        connection.native().set_speculative(is_recorded || is_read_only);
        let has_snapshot = is_immediate && !is_read_only;
        connection.run(if has_snapshot { "BEGIN IMMEDIATE" } else { "BEGIN" }, limits)?;
        let now = env::now();
        let cancel = limits.cancel.clone();
        let record = is_recorded.then(|| Record::new(self.node.is_dial_out()));
        let (savepoints, is_savepoint, wants_keys_off, expiry, watched) = Default::default();
        self.open = Some(Open {
            mode,
            record,
            has_snapshot,
            has_run_change: false,
            savepoints,
            is_savepoint,
            wants_keys_off,
            began: now,
            idle_since: now,
            expiry,
            cancel,
            watched,
        });
        Ok(())
    }

    /// Fails if the transaction has ended, or must end.
    pub(crate) fn check(&mut self) -> Result<()> {
        let stopped = || self.node.check_running().err();
        if let Some(reason) =
            self.open.as_ref().and_then(|open| open.cancel.reason().or_else(stopped))
        {
            self.abort(reason);
        }
        self.failure.clone().map_or(Ok(()), Err)
    }

    /// Rolls back, and makes later calls fail with `reason`.
    pub(crate) fn abort(&mut self, reason: Error) {
        _ = self.roll_back();
        if let Some(Source::Pooled(pooled)) = &mut self.connection {
            pooled.discard_after(&reason);
        }
        self.failure = Some(reason);
    }

    /// # Errors
    /// `CONFLICT` if the transaction has seen a commit that failed.
    pub(crate) fn roll_back(&mut self) -> Result<()> {
        let result = self.opened().map_or(Ok(()), Connection::roll_back);
        self.end_transaction();
        result
    }

    pub(super) fn end_transaction(&mut self) {
        let has_token = self.has_token();
        self.open = None;
        if let Some(connection) = self.opened() {
            connection.native().set_speculative(has_token);
        }
    }

    /// Gets ready for a statement that may take the snapshot. Compiling one may take it too.
    pub(crate) fn prepare(&mut self, limits: &Limits) -> Result<()> {
        self.open.as_ref().and_then(|open| open.expiry.clone()).map_or(Ok(()), Err)?;
        if self.open.as_ref().is_none_or(|open| !open.has_snapshot) {
            self.catch_up(None, limits)?;
        }
        if let Some(open) = &mut self.open {
            open.has_snapshot = true;
        }
        Ok(())
    }

    /// See [`Connection::uses_vectors`].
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
        match (&result, verb) {
            (Ok(result), Verb::Change) => self.note_change(result),
            (Err(_), Verb::Change) if self.connection()?.counters().1 == 0 => {
                self.status.last_change = TransactionResult::default();
            }
            _ => {}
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
                    record.add_own(SET_ROWID, params![connection.counters().0]);
                }
                statement.settings = connection.settings();
                record.run(connection, statement, &access, limits, sink)
            }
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
        let Some(access) = (is_recorded || may_create)
            .then(|| connection.access(&statement.sql, limits))
            .transpose()?
        else {
            return Ok(None);
        };
        self.status.has_temporary |= access.uses_temporary;
        self.status.has_extensions |= access.attaches;
        if let Some(Open { mode, record: Some(record), .. }) = &self.open {
            let size = check_size(record.bytes + statement.size() + 1024, record.len() + 1);
            if self.has_token() {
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
        self.status.last_change = result.without_rows();
        if rowid != 0 {
            self.status.last_insert = result.without_rows();
        }
    }

    /// Makes the node's later reads include what this connection has seen.
    pub(super) fn record_position(&mut self) {
        let index = self.opened().map_or(0, |connection| connection.native().index());
        self.node.advance_to(index);
    }

    /// Continues a recorded transaction with the write lock, on the newest state. A failure ends
    /// it.
    pub(crate) fn lock(&mut self, limits: &Limits) -> Result<()> {
        let has_token = self.has_token();
        let Some(record) =
            self.open.as_mut().filter(|_| !has_token).and_then(|open| open.record.take())
        else {
            return Ok(());
        };
        let connection = self.connection()?;
        let locked = connection.roll_back().and_then(|()| {
            connection.native().set_speculative(false);
            connection.run("BEGIN IMMEDIATE", limits)?;
            record.replay(connection, limits)
        });
        let locked = locked.map_err(|error| match error.code() {
            // After that code a driver repeats the statement, which would then run on its own.
            ErrorCode::SQLITE_BUSY if self.is_session() => {
                let message = "the transaction needed the write lock, which was not free in time. \
                               Nothing was applied: run the transaction again";
                Error::new(ErrorCode::Conflict, message)
            }
            _ => error,
        });
        locked.inspect_err(|error| self.abort(error.clone()))
    }

    /// Runs a statement of our own that concerns a savepoint.
    pub(crate) fn run_own(&mut self, sql: &str) -> Result<()> {
        self.open.as_ref().and_then(|open| open.expiry.clone()).map_or(Ok(()), Err)?;
        let limits = &Limits::none();
        self.connection()?.run(sql, limits)?;
        let connection = self.connection.as_mut().ok_or_else(Error::closed)?.get();
        if let Some(record) = self.open.as_mut().and_then(|open| open.record.as_mut()) {
            record.add_own(sql, Params::default());
            let access = connection.trusted(|connection| connection.access(sql, limits))?;
            if let Some(control) = &access.control {
                record.note(control);
            }
        }
        Ok(())
    }

    /// Runs `work` within the open transaction, and undoes it if it fails.
    pub(crate) fn atomically<T>(
        &mut self,
        work: impl FnOnce(&mut State) -> Result<T>,
    ) -> Result<T> {
        self.run_own("SAVEPOINT quorumlite_batch")?;
        let result = work(self);
        if self.open.is_some() {
            let undone =
                if result.is_err() { self.run_own("ROLLBACK TO quorumlite_batch") } else { Ok(()) };
            undone
                .and_then(|()| self.run_own("RELEASE quorumlite_batch"))
                .inspect_err(|error| self.abort(rolled_back(error)))?;
        }
        result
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
                total.last_insert_rowid = Some(result.last_insert_rowid())
                    .filter(|rowid| *rowid != 0)
                    .unwrap_or(total.last_insert_rowid);
            }
            Ok(total)
        })?;
        Ok(TransactionResult::new(total, true))
    }

    /// Begins the one transaction of a handle that is no session, unless it is open or has ended.
    pub(crate) fn enter(&mut self, limits: &Limits) -> Result<()> {
        self.check()?;
        if self.open.is_some() {
            Ok(())
        } else {
            self.begin(self.options.mode, limits).inspect_err(|error| self.abort(error.clone()))
        }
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
        if self.purpose == Purpose::Stream && !matches!(fetched, Ok((_, false))) {
            self.roll_back()?;
        }
        fetched
    }
}

impl Source {
    fn get(&mut self) -> &mut Connection {
        match self {
            Source::Own(connection) => connection,
            Source::Pooled(pooled) => pooled,
        }
    }
}

fn rolled_back(cause: &Error) -> Error {
    cause.clone().context("the transaction was rolled back by an earlier statement")
}

fn control_in_batch() -> Error {
    let message = "a batch is atomic, and cannot control transactions: run that statement alone";
    Error::new(ErrorCode::ForbiddenStatement, message)
}
