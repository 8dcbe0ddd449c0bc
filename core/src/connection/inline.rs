//! Runs a transaction's short statements on the thread of an event loop, which must not wait.
//!
//! The transaction must hold the write lock, because its statements then need nothing from the node.
//! A query that turns out to be slow is interrupted, and starts again on a worker. Interrupting a
//! write would roll the transaction back, so its program must show beforehand that it is short.

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::{ErrorCode, Result};
use quorumlite_base::statement::Statement;
use quorumlite_sqlite::{INLINE_TIMEOUT, Length, Limits, MAX_INLINE_BYTES, Verb, is_query};

use super::result::TransactionResult;
use super::state::State;

impl State {
    /// Returns `None` if `statement` needs a worker. It has had no effect then.
    pub(super) fn run_inline(
        &mut self,
        statement: &Statement,
        closed: &Cancel,
    ) -> Option<Result<TransactionResult>> {
        let is_change = Verb::of(&statement.sql) == Verb::Change;
        if !self.allows_inline(statement) || !is_change && !is_query(&statement.sql) {
            return None;
        }
        let limits = self.limits(closed);
        self.opened()?.native().set_may_block(false);
        let result = match (self.opened()?.length(statement, &limits), is_change) {
            (Length::Short, true) => Some(self.run(statement.clone(), &limits)),
            (Length::Short | Length::Long, false) => self.try_query(statement, limits),
            _ => None,
        };
        self.opened()?.native().set_may_block(true);
        // Only the repair of a damaged page would have had to wait, and that costs the lock.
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
                statement.settings.or(own) == own && connection.native().needs_no_waiting()
            })
    }

    /// A failure that leaves the transaction open is left to the worker, where it may not recur.
    fn try_query(
        &mut self,
        statement: &Statement,
        limits: Limits,
    ) -> Option<Result<TransactionResult>> {
        let deadline = limits.deadline.min(env::now() + INLINE_TIMEOUT);
        let usual = self.opened()?.limit_values(MAX_INLINE_BYTES);
        let result = self.run(statement.clone(), &Limits { deadline, ..limits });
        self.opened()?.limit_values(usual);
        (result.is_ok() || self.open.is_none()).then_some(result)
    }
}
