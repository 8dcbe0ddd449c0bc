//! Lets statements on a session's temporary tables read a transaction's state, and records those
//! reads for validation at commit.

use std::collections::BTreeSet;
use std::time::Instant;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::floats::StandardFloats;
use quorumlite_base::statement::Statement;
use quorumlite_sqlite::{
    CallbackEffect, FOREIGN_KEYS_ON, Snapshot, SpeculativeOutcome, StatementOutcome,
    TemporaryOutcome,
};

use super::call::{CallKind, is_snapshot_gone};
use super::handle::{AbortOnDrop, Transaction, command_time, over};
use super::record::Recorded;

impl Transaction {
    /// Awaits `statement`. Dropping the future aborts the transaction, as the outcome is unknown.
    pub(crate) async fn abort_if_dropped<T>(&self, statement: impl Future<Output = T>) -> T {
        let mut abort_guard = AbortOnDrop(Some(&*self.inner));
        let done = statement.await;
        abort_guard.0 = None;
        done
    }

    /// Calls `work` with the transaction's snapshot and the writes made since.
    ///
    /// # Errors
    /// As [`Transaction::query`].
    pub(crate) async fn run_on_snapshot(
        &self,
        work: impl FnOnce(&Snapshot, &[Statement], Instant, &Cancel) -> Result<TemporaryOutcome>
        + Send
        + 'static,
    ) -> Result<TemporaryOutcome> {
        let inner = &*self.inner;
        // Take the snapshot if there is none yet.
        self.run(Vec::new(), CallKind::Read).await?;
        let mut progress = inner.progress.lock().await;
        let snapshot = progress.snapshot.clone().ok_or_else(over)?;
        let now = command_time(inner.node.core()?);
        let texts = |is_chosen: fn(&Recorded) -> bool| -> BTreeSet<&str> {
            progress.recorded.iter().filter(|r| is_chosen(r)).map(|r| &*r.statement.sql).collect()
        };
        let written = texts(|r| r.writes || r.statement.sql == FOREIGN_KEYS_ON);
        let written: Vec<Statement> = written.into_iter().map(Statement::from).collect();
        let (deadline, cancel) = (inner.deadline(), inner.cancel.clone());
        let read_guard = inner.node.reads().token();
        inner.statement_started(false, &self.inner);
        let ran = blocking::run(move || {
            let _read_guard = (read_guard, StandardFloats::new());
            work(&snapshot, &written, deadline, &cancel)
        });
        let ran = ran.await.unwrap_or_else(|e| Err(Error::closed().with_source(e)));
        inner.statement_ended();
        let mut outcome = ran.inspect_err(|error| {
            inner.record_conflict(error);
            if !is_snapshot_gone(error) {
                self.fail(error);
            }
        })?;
        let known = texts(|r| r.is_local && r.query_steps.is_some());
        outcome.reads.retain(|sql| !known.contains(&**sql));
        let speculative = SpeculativeOutcome {
            outcome: Ok(StatementOutcome::default()),
            writes: false,
            tables: Default::default(),
            query_steps: Some(0),
            callback_effect: CallbackEffect::Computed,
            answers: None,
        };
        for sql in &outcome.reads {
            let recorded = Recorded::read(Statement::from(&**sql), &speculative, (now, 0));
            progress.bytes += recorded.size();
            progress.recorded.push(recorded);
        }
        Ok(outcome)
    }
}
