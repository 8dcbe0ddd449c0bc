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

use super::call::{Kind, is_gone};
use super::handle::{Cut, Transaction, command_time, over};
use super::record::Recorded;

impl Transaction {
    /// Awaits `statement` as one of its own: where that is given up, nobody knows whether it has run, and the transaction ends.
    pub(crate) async fn own<T>(&self, statement: impl Future<Output = T>) -> T {
        let mut cut = Cut(Some(&*self.inner));
        let done = statement.await;
        cut.0 = None;
        done
    }

    /// Calls `work` with the state that it began with, and with what it has written since.
    ///
    /// # Errors
    /// As [`Transaction::query`].
    pub(crate) async fn beside(
        &self,
        work: impl FnOnce(&Snapshot, &[Statement], Instant, &Cancel) -> Result<TemporaryOutcome>
        + Send
        + 'static,
    ) -> Result<TemporaryOutcome> {
        let inner = &*self.inner;
        // It may have no state yet.
        self.run(Vec::new(), Kind::Read).await?;
        let mut progress = inner.progress.lock().await;
        let snapshot = progress.snapshot.clone().ok_or_else(over)?;
        let now = command_time(inner.node.core()?);
        let texts = |is_chosen: fn(&Recorded) -> bool| -> BTreeSet<&str> {
            progress.recorded.iter().filter(|r| is_chosen(r)).map(|r| &*r.statement.sql).collect()
        };
        let written = texts(|r| r.writes || r.statement.sql == FOREIGN_KEYS_ON);
        let written: Vec<Statement> = written.into_iter().map(Statement::from).collect();
        let (deadline, cancel) = (inner.deadline(), inner.cancel.clone());
        let kept = inner.node.reads().token();
        inner.begins(false, &self.inner);
        let ran = blocking::run(move || {
            let _kept = (kept, StandardFloats::new());
            work(&snapshot, &written, deadline, &cancel)
        });
        let ran = ran.await.unwrap_or_else(|e| Err(Error::closed().with_source(e)));
        inner.ends();
        let mut outcome = ran.inspect_err(|error| {
            inner.note(error);
            if !is_gone(error) {
                self.fail(error);
            }
        })?;
        let known = texts(|r| r.is_local && r.query_steps.is_some());
        outcome.reads.retain(|sql| !known.contains(&**sql));
        let tried = SpeculativeOutcome {
            outcome: Ok(StatementOutcome::default()),
            writes: false,
            tables: Default::default(),
            query_steps: Some(0),
            callback_effect: CallbackEffect::Computed,
            answers: None,
        };
        for sql in &outcome.reads {
            let recorded = Recorded::read(Statement::from(&**sql), &tried, (now, 0));
            progress.bytes += recorded.size();
            progress.recorded.push(recorded);
        }
        Ok(outcome)
    }
}
