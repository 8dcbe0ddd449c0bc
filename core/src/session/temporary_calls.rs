//! Runs the statements of a session that use its temporary tables.

use std::sync::atomic::Ordering;
use std::time::Instant;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_base::statement::{Params, Rows, Statement};
use quorumlite_sqlite::{
    ChangeCounters, ReadKind, Scope, Snapshot, StatementInfo, TemporaryCall, TemporaryOutcome,
    TemporaryTables, Verb,
};

use super::control::Control;
use super::limited::{COLUMNS, LimitedWrite};
use super::local::{Inner, LocalSession, State};
use super::temporary::InUse;
use crate::sql_text::numbered;
use crate::transaction::TransactionResult;

impl LocalSession {
    pub(crate) fn has_temporary(&self) -> bool {
        self.inner.has_temporary.load(Ordering::Acquire)
    }

    /// Runs a transaction control statement, also on the temporary tables.
    pub(super) async fn control_all(&self, state: &mut State, control: Control) -> Result<()> {
        let rolls_back = matches!(control, Control::Rollback | Control::RollbackTo(_));
        let done = self.control(state, control).await;
        let Some((tables, _)) = &state.temporary.0 else { return done };
        match state.open.as_ref().map(|open| open.savepoints.len()) {
            Some(depth) if rolls_back && done.is_ok() => tables.undo(depth),
            Some(depth) => tables.release(depth),
            None if rolls_back || done.is_err() => tables.undo(0),
            None => tables.commit(),
        }
        done
    }

    /// Atomically runs statements of which at least one uses a temporary object.
    pub(super) fn run_temporary<'a>(
        &'a self,
        state: &'a mut State,
        mut statements: Vec<Statement>,
    ) -> Boxed<'a, Result<Vec<TransactionResult>>> {
        boxed(async move {
            for statement in &mut statements {
                let by_position = matches!(statement.params, Params::Positional(_));
                if let Some(sql) = self.unlimited(state, &statement.sql, by_position).await? {
                    statement.sql = sql;
                }
            }
            let counts: Vec<bool> =
                statements.iter().map(|s| Verb::of(&s.sql) == Verb::Change).collect();
            let results = self.call_temporary(state, statements).await;
            let mut counters = self.inner.counters.lock();
            let results = results.inspect_err(|error| {
                if error.kind() == ErrorKind::Constraint && counts.contains(&true) {
                    counters.wrote(&TransactionResult::of_rows(Rows::default()));
                }
            })?;
            for (result, _) in results.iter().zip(counts).filter(|(_, counts)| *counts) {
                counters.wrote(result);
                if let Some(open) = state.open.as_mut().filter(|open| open.begun)
                    && result.last_insert_rowid() != 0
                {
                    open.temporary_rowid = Some(result.last_insert_rowid());
                }
            }
            Ok(results)
        })
    }

    /// Describes a statement that uses a temporary object.
    pub(super) fn describe_temporary<'a>(
        &'a self,
        state: &'a mut State,
        sql: String,
    ) -> Boxed<'a, Result<StatementInfo>> {
        boxed(async move {
            let reads_replicated = state.temporary.scope(&sql) == Scope::Both;
            let sql = self.unlimited(state, &sql, false).await?.unwrap_or(sql);
            let changed_schema = state.open.as_ref().is_some_and(|open| open.changed_schema);
            let statement = Statement::from(sql).with_settings(state.settings.connection);
            let (in_use, callbacks) = (state.temporary.take().await, self.callbacks());
            self.with_snapshot(reads_replicated, move |snapshot, deadline, cancel| {
                in_use.tables().describe(
                    &statement,
                    &callbacks,
                    changed_schema,
                    snapshot,
                    deadline,
                    cancel,
                )
            })
            .await
        })
    }

    /// Rewrites `sql` if it is a [`LimitedWrite`]. `by_position`: its parameters are bound by
    /// position.
    async fn unlimited(
        &self,
        state: &mut State,
        sql: &str,
        by_position: bool,
    ) -> Result<Option<String>> {
        let Some(limited) = LimitedWrite::of(sql) else { return Ok(None) };
        let Some((table, _)) = limited.table() else { return Ok(None) };
        let columns = COLUMNS.replace("?1", &format!("'{}'", table.replace('\'', "''")));
        let mut columns = self.call_temporary(state, vec![columns.into()]).await?;
        let columns = columns.pop().map(|mut result| result.take_rows()).unwrap_or_default();
        if by_position && limited.moves_parameters() {
            let rewritten =
                |(sql, _): (String, _)| LimitedWrite::of(&sql)?.rewritten_in("temp.", &columns);
            return Ok(numbered(sql).and_then(rewritten));
        }
        Ok(limited.rewritten_in("temp.", &columns))
    }

    async fn call_temporary(
        &self,
        state: &mut State,
        statements: Vec<Statement>,
    ) -> Result<Vec<TransactionResult>> {
        // Names may resolve differently after a schema change in the batch.
        let renames = statements.iter().rev().skip(1).any(|s| Verb::of(&s.sql) == Verb::Other);
        let reads_replicated =
            renames || statements.iter().any(|s| state.temporary.scope(&s.sql) != Scope::Temporary);
        let call = TemporaryCall {
            counted: self.counted_for(&statements),
            statements: statements
                .into_iter()
                .map(|s| s.with_settings(state.settings.connection))
                .collect(),
            callbacks: self.callbacks(),
            lossy: self.inner.options.lossy_text,
            depth: state.open.as_ref().map(|open| open.savepoints.len()),
            changed_schema: state.open.as_ref().is_some_and(|open| open.changed_schema),
        };
        let in_use = state.temporary.take().await;
        let run = move |snapshot: &Snapshot, written: &[Statement], deadline, cancel: &Cancel| {
            in_use.tables().run(&call, snapshot, written, deadline, cancel)
        };
        let State { open, settings, .. } = state;
        let outcome = match open {
            Some(open) if reads_replicated => {
                self.begin_once(open, settings).await?;
                open.transaction.abort_if_dropped(open.transaction.run_on_snapshot(run)).await?
            }
            _ => {
                let outcome = self
                    .with_snapshot(reads_replicated, move |snapshot, deadline, cancel| {
                        run(snapshot, &[], deadline, cancel)
                    });
                match open {
                    Some(open) => open.transaction.abort_if_dropped(outcome).await?,
                    None => outcome.await?,
                }
            }
        };
        let TemporaryOutcome { results, ends_transaction, .. } = outcome;
        if let (Some(open), Err(error), true) = (open, &results, ends_transaction) {
            open.transaction.fail(error);
        }
        Ok(results?.into_iter().map(TransactionResult::committed).collect())
    }

    /// The initial values of the counters that `statements` mention.
    fn counted_for(&self, statements: &[Statement]) -> ChangeCounters {
        let counters = self.inner.counters.lock();
        let named = statements.iter().map(|statement| counters.named_in(&statement.sql));
        named.fold(ChangeCounters::default(), |all, one| ChangeCounters {
            last_insert_rowid: all.last_insert_rowid | one.last_insert_rowid,
            changes: all.changes | one.changes,
            total_changes: all.total_changes | one.total_changes,
        })
    }

    /// Calls `work` with a local snapshot, at the session's consistency level if `is_read`.
    async fn with_snapshot<T: Send + 'static>(
        &self,
        is_read: bool,
        work: impl Fn(&Snapshot, Instant, &Cancel) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let Inner { node, closing, .. } = &*self.inner;
        let core = node.core()?;
        let options = self.read_options(closing.clone());
        let read = node.begin_read(&options);
        let work = async {
            let mut deadline = read.deadline;
            if is_read {
                self.catch_up().await?;
                deadline = node.catch_up(core, &read, &options).await?;
            }
            let _calling = match self.callbacks().is_empty() {
                true => None,
                false => Some(
                    core.consensus
                        .database()
                        .readers()
                        .admit(ReadKind::Callbacks, deadline)
                        .await?,
                ),
            };
            let read_guard = node.reads().token();
            core.reads
                .on_reader(deadline, &read.cancel, read_guard, move |readers, cancel, permit| {
                    readers.with_snapshot(deadline, cancel, permit, |snapshot| {
                        Ok((work(snapshot, deadline, cancel)?, snapshot.index()))
                    })
                })
                .await
        };
        let (done, index) = read.cancel.unless(boxed(work)).await?;
        node.record_read(index);
        Ok(done)
    }
}

impl InUse {
    /// A method, so that a closure which calls it also captures the lock guard.
    fn tables(&self) -> &TemporaryTables {
        &self.tables
    }
}
