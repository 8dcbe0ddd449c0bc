//! How a connection begins a transaction, takes the write lock, uses savepoints and rolls back.

use quorumlite_base::env;
use quorumlite_base::error::{ConflictCause, Effect, Error, ErrorCode, Result};
use quorumlite_base::statement::Params;
use quorumlite_sqlite::{Connection, Limits};

use super::options::TransactionMode;
use super::record::Record;
use super::state::{Open, Source, State};

impl State {
    /// Begins a transaction. With a token or `offline_writes`, it is optimistic in any `mode`.
    pub(crate) fn begin(&mut self, mode: TransactionMode, limits: &Limits) -> Result<()> {
        let mode = if self.is_always_optimistic() { TransactionMode::Optimistic } else { mode };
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
            self.wait(Effect::None, async move { node.check_key(key).await })?;
        }
        let connection = self.connection()?;
        connection.native().set_speculative(is_recorded || is_read_only);
        let has_snapshot = is_immediate && !is_read_only;
        connection.run(if has_snapshot { "BEGIN IMMEDIATE" } else { "BEGIN" }, limits)?;
        if has_snapshot {
            self.finish_turn();
        }
        let now = env::now();
        let cancel = limits.cancel.clone();
        let is_offline = self.node.sql().offline_writes && self.key.is_none();
        let record = is_recorded.then(|| Record::new(self.node.is_dial_out(), is_offline));
        self.open = Some(Open {
            mode,
            record,
            has_snapshot,
            has_run_change: false,
            savepoints: Vec::new(),
            is_savepoint: false,
            wants_keys_off: false,
            migration: None,
            began: now,
            idle_since: now,
            expiry: None,
            cancel,
            watched: None,
        });
        Ok(())
    }

    /// Fails if the transaction has ended, or must end.
    pub(crate) fn check(&mut self) -> Result<()> {
        if let Some(open) = &self.open
            && let Some(reason) = open.cancel.reason().or_else(|| self.node.check_running().err())
        {
            self.abort(reason);
        }
        self.failure.clone().map_or(Ok(()), Err)
    }

    fn check_not_expired(&self) -> Result<()> {
        match self.open.as_ref().and_then(|open| open.expiry.clone()) {
            Some(error) => Err(error),
            None => Ok(()),
        }
    }

    /// Rolls back, and makes later calls fail with `reason`.
    pub(crate) fn abort(&mut self, reason: Error) {
        _ = self.roll_back();
        if let Some(Source::Pooled(pooled)) = &mut self.connection {
            pooled.discard_after(&reason);
        }
        self.failure = Some(reason);
    }

    /// Rolls back a transaction that could not read a page, and returns the conflict to report.
    pub(super) fn lose_snapshot(&mut self) -> Error {
        let message = "the transaction could not read a page of its snapshot: run it again";
        let conflict = Error::conflict(ConflictCause::SnapshotLost, message);
        self.abort(conflict.clone());
        conflict
    }

    /// The transaction ends even if this fails.
    pub(crate) fn roll_back(&mut self) -> Result<()> {
        let result = self.opened().map_or(Ok(()), Connection::roll_back);
        self.end_transaction();
        result
    }

    pub(super) fn end_transaction(&mut self) {
        let is_optimistic = self.is_always_optimistic();
        self.open = None;
        if let Some(connection) = self.opened() {
            connection.native().set_speculative(is_optimistic);
        }
    }

    /// Gets ready for a statement that may take the snapshot. Compiling one may take it too.
    pub(crate) fn prepare(&mut self, limits: &Limits) -> Result<()> {
        self.check_not_expired()?;
        if self.open.as_ref().is_none_or(|open| !open.has_snapshot) {
            self.catch_up(None, limits)?;
        }
        if let Some(open) = &mut self.open {
            open.has_snapshot = true;
        }
        Ok(())
    }

    /// Continues a recorded transaction with the write lock, on the newest state. A failure ends
    /// it.
    pub(crate) fn lock(&mut self, limits: &Limits) -> Result<()> {
        if self.is_always_optimistic() {
            return Ok(());
        }
        let Some(record) = self.open.as_mut().and_then(|open| open.record.take()) else {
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
        self.check_not_expired()?;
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

    /// The mode of the one transaction of a handle that is no session.
    pub(super) fn mode(&self) -> TransactionMode {
        match self.options.mode {
            Some(mode) => mode,
            // A device's slow or lost connection must not keep the members from writing.
            None if self.options.read_only || self.node.is_dial_out() => {
                TransactionMode::Optimistic
            }
            None => TransactionMode::Immediate,
        }
    }

    /// Runs `work` after [`State::enter`]. A wait for the write lock does not use up its time.
    pub(crate) fn within_transaction<T>(
        &mut self,
        limits: &Limits,
        work: impl FnOnce(&mut State, &Limits) -> Result<T>,
    ) -> Result<T> {
        let was_open = self.open.is_some();
        self.enter(limits)?;
        if !was_open && self.has_lock() {
            let renewed = self.limits(&limits.cancel);
            work(self, &renewed)
        } else {
            work(self, limits)
        }
    }

    /// Begins the one transaction of a handle that is no session, unless it is open or has ended.
    pub(crate) fn enter(&mut self, limits: &Limits) -> Result<()> {
        self.check()?;
        if self.open.is_some() {
            Ok(())
        } else {
            self.begin(self.mode(), limits).inspect_err(|error| self.abort(error.clone()))
        }
    }
}

pub(super) fn rolled_back(cause: &Error) -> Error {
    cause.clone().context("the transaction was rolled back by an earlier statement")
}
