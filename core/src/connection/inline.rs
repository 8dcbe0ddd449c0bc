//! Runs a transaction's short statements on the thread of an event loop, which must not wait.
//!
//! The transaction must hold the write lock or only read, because its statements then need nothing
//! from the node. A query that turns out to be slow is interrupted, and starts again on a worker.
//! Interrupting a write would roll the transaction back, so its program must show beforehand that it
//! is short.

use std::thread;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::{ErrorCode, Result};
use quorumlite_base::statement::Statement;
use quorumlite_sqlite::{INLINE_TIMEOUT, Length, Limits, MAX_INLINE_BYTES, Verb, is_query};

use super::options::TransactionMode;
use super::result::TransactionResult;
use super::state::{Purpose, Source, State};

impl State {
    /// Returns `None` if `statement` needs a worker. It has had no effect then.
    pub(super) fn run_inline(
        &mut self,
        statement: &Statement,
        closed: &Cancel,
    ) -> Option<Result<TransactionResult>> {
        let is_change = !is_query(&statement.sql);
        if is_change && Verb::of(&statement.sql) != Verb::Change {
            return None;
        }
        let limits = self.limits(closed);
        if !is_change && self.only_reads() && self.connection.is_none() && self.failure.is_none() {
            return self.begin_with(statement, limits).map(Ok);
        }
        let has_snapshot = self.only_reads() && self.opened()?.has_snapshot();
        if !has_snapshot && !self.opened()?.native().needs_no_waiting() {
            return None;
        }
        let result =
            self.without_blocking(|state| state.run_if_short(statement, is_change, limits));
        // Only the repair of a damaged page would have had to wait, and that rolls a write back.
        let result = result?.map_err(|error| match error.code() {
            ErrorCode::SQLITE_BUSY => self.lose_snapshot(),
            _ => error,
        });
        if self.is_session() {
            // The result reports it.
            self.failure = None;
        }
        Some(result)
    }

    /// Whether a commit or a rollback needs nothing from the node.
    pub(super) fn may_end_inline(&mut self) -> bool {
        self.only_reads() && self.opened().is_none_or(|open| open.native().ends_reads_alone())
    }

    /// Runs `work`, in which the connection fails where it would wait for the node.
    pub(super) fn without_blocking<T>(&mut self, work: impl FnOnce(&mut State) -> T) -> T {
        self.set_may_block(false);
        let result = work(self);
        self.set_may_block(true);
        result
    }

    fn set_may_block(&mut self, may_block: bool) {
        if let Some(connection) = self.opened() {
            connection.native().set_may_block(may_block);
        }
    }

    /// Whether it is a read-only transaction that needs no more to begin than a query does.
    fn only_reads(&self) -> bool {
        self.purpose == Purpose::Transaction
            && self.options.read_only
            && self.key.is_none()
            && self.mode() != TransactionMode::Immediate
            && !self.node.sql().creates_database
    }

    /// Begins a read-only transaction with a query. Unless that succeeds, it has not begun.
    fn begin_with(&mut self, statement: &Statement, limits: Limits) -> Option<TransactionResult> {
        let result = self.take_idle_connection().and_then(|()| {
            self.without_blocking(|state| {
                state.begin(state.mode(), &limits).ok()?;
                state.open.as_mut()?.has_snapshot = true;
                state.run_if_short(statement, false, limits)?.ok()
            })
        });
        if result.is_none() {
            _ = self.without_blocking(State::roll_back);
            self.failure = None;
            self.release();
        }
        result
    }

    /// Returns `None` unless the files are current, and descriptors and a connection are free.
    fn take_idle_connection(&mut self) -> Option<()> {
        if !self.node.is_caught_up(&self.read_options(None), self.after)
            || !self.try_take_descriptors()
        {
            return None;
        }
        let sql = self.node.sql();
        let mut pooled = sql.pool.try_take(&sql.database, sql.origin)?;
        if !pooled.native().ends_reads_alone() {
            return None;
        }
        self.adopt(Source::Pooled(pooled), sql.settings).ok()
    }

    fn run_if_short(
        &mut self,
        statement: &Statement,
        is_change: bool,
        limits: Limits,
    ) -> Option<Result<TransactionResult>> {
        if !self.allows_inline(statement) {
            return None;
        }
        if is_change {
            let is_short = self.opened()?.length(statement, &limits) == Length::Short;
            return is_short.then(|| self.run(statement, &limits));
        }
        // This also bounds the reading of a new schema.
        let deadline = limits.deadline.min(env::now() + INLINE_TIMEOUT);
        let limits = Limits { deadline, ..limits };
        match self.opened()?.length(statement, &limits) {
            Length::Short | Length::Long => self.try_query(statement, &limits),
            Length::Unknown => None,
        }
    }

    fn allows_inline(&mut self, statement: &Statement) -> bool {
        let is_plain = self.open.as_ref().is_some_and(|open| {
            open.record.is_none() && open.migration.is_none() && !open.cancel.ended()
        });
        // The application's own functions and attached databases may block.
        let has_additions = self.status.has_extensions || self.status.has_temporary;
        is_plain
            && !has_additions
            && statement.size() <= MAX_INLINE_BYTES
            && self.node.check_running().is_ok()
            && self.opened().is_some_and(|connection| {
                let own = connection.settings();
                statement.settings.or(own) == own
            })
    }

    /// A failure that leaves the transaction open is left to the worker, where it may not recur.
    fn try_query(
        &mut self,
        statement: &Statement,
        limits: &Limits,
    ) -> Option<Result<TransactionResult>> {
        let usual = self.opened()?.limit_values(MAX_INLINE_BYTES);
        let result = self.run(statement, limits);
        self.opened()?.limit_values(usual);
        (result.is_ok() || self.open.is_none()).then_some(result)
    }
}

impl Drop for State {
    /// Ends a read that is still open, so that its connection returns to the pool. Closing that
    /// would cost the next reader a new one.
    fn drop(&mut self) {
        let Some(Source::Pooled(pooled)) = &mut self.connection else { return };
        if !self.options.read_only || !pooled.native().ends_reads_alone() || thread::panicking() {
            return;
        }
        pooled.native().set_may_block(false);
        if pooled.roll_back().is_err() {
            pooled.discard();
        }
        pooled.native().set_may_block(true);
    }
}
