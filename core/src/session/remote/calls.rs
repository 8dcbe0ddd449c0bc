//! The calls of a client's session.

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_base::statement::{DeclaredTypes, Rows, Statement};
use quorumlite_cluster::consensus::codec::statement_to_proto;
use quorumlite_sqlite::{StatementInfo, Verb, first_statement};

use super::send::{Intent, Output, send_close, texts};
use super::state::{Phase, State, Turn};
use crate::protocol::session_call::Call;
use crate::protocol::unexpected;
use crate::row_stream::RowStream;
use crate::session::control::{Control, control, nothing_to_commit};
use crate::session::local::{no_result, session_closed};
use crate::session::pragmas::{Pragma, pragma};
use crate::transaction::wire::{Parts, renumber};
use crate::transaction::{
    TransactionOptions, TransactionResult, is_conflict, rolled_back, statement_cancelled,
};

impl<'a> Turn<'a> {
    /// Returns a stream only for a large result, and only if `streaming` is set.
    pub(in crate::session) fn execute(
        mut self,
        statement: Statement,
        streaming: bool,
    ) -> Boxed<'a, Result<(TransactionResult, Option<RowStream>)>> {
        boxed(async move {
            let control = control(&statement.sql).and_then(Result::ok);
            if !self.admit(control.as_ref())? {
                return Ok((TransactionResult::of_rows(Rows::default()), None));
            }
            let intent = self.intent(&statement.sql, control);
            let call = if streaming { Call::ExecuteStreaming } else { Call::Execute };
            let calls = [call(statement_to_proto(&statement))];
            match self.run(&calls, intent).await? {
                Output::Results(mut results) => Ok((results.pop().ok_or_else(no_result)?, None)),
                Output::Stream(stream) => {
                    Ok((TransactionResult::of_rows(head(&stream)), Some(*stream)))
                }
                Output::Nothing => Ok((TransactionResult::of_rows(Rows::default()), None)),
                _ => Err(unexpected()),
            }
        })
    }

    pub(in crate::session) fn execute_batch(
        mut self,
        parts: Parts,
    ) -> Boxed<'a, Result<Vec<TransactionResult>>> {
        boxed(async move {
            self.admit(None)?;
            let calls: Vec<_> = parts.0.into_iter().map(Call::Batch).collect();
            let intent = if self.is_open() { Intent::Run } else { Intent::Write };
            match self.run(&calls, intent).await? {
                Output::Results(results) => Ok(results),
                _ => Err(unexpected()),
            }
        })
    }

    pub(in crate::session) fn query_stream(
        mut self,
        statement: &'a Statement,
    ) -> Boxed<'a, Result<Option<RowStream>>> {
        boxed(async move {
            if !self.session.is_plain_read(&statement.sql) {
                return Ok(None);
            }
            let call = Call::QueryStream(statement_to_proto(statement));
            match self.send(&call, Intent::Inspect).await? {
                Output::Stream(stream) => Ok(Some(*stream)),
                Output::Nothing => Ok(None),
                _ => Err(unexpected()),
            }
        })
    }

    pub(in crate::session) fn describe(
        mut self,
        sql: String,
        cached: bool,
    ) -> Boxed<'a, Result<StatementInfo>> {
        boxed(async move {
            self.check()?;
            // Drivers prepare the ROLLBACK that ends a lost transaction.
            let (first, tail) = first_statement(&sql);
            if let Some(control) = control(first) {
                return control.map(|_| StatementInfo::without_rows(tail));
            }
            if let Phase::Lost(error) = &self.state.phase {
                return Err(error.clone());
            }
            let call = if cached { Call::DescribeCached(sql) } else { Call::Describe(sql) };
            match self.send(&call, Intent::Inspect).await? {
                Output::Description(info) => Ok(info),
                _ => Err(unexpected()),
            }
        })
    }

    /// Sends nothing if the session holds no resources in the owner.
    pub(in crate::session) fn close(mut self) -> Boxed<'a, ()> {
        boxed(async move {
            let is_idle = !(self.is_open() || self.state.needs_restore || self.state.has_temporary);
            self.end(Phase::Autocommit);
            let object = self.state.object.take();
            *self.state = State::default();
            let Some(object) = object else { return };
            if is_idle {
                object.release_later();
            } else {
                send_close(&object.link, object.id).await;
            }
        })
    }

    fn check(&self) -> Result<()> {
        if self.session.closed.ended() { Err(session_closed()) } else { Ok(()) }
    }

    /// Answers the statements that follow a failed transaction. Returns whether the statement is to
    /// be sent: a ROLLBACK of such a transaction succeeds here.
    fn admit(&mut self, control: Option<&Control>) -> Result<bool> {
        self.check()?;
        let error = match &self.state.phase {
            Phase::Autocommit | Phase::Open { .. } => return Ok(true),
            Phase::Cancelled => statement_cancelled(),
            Phase::Lost(error) | Phase::CommitFailed(error) => error.clone(),
        };
        let (phase, result) = match (control, &self.state.phase) {
            (Some(Control::Rollback), _) => (Phase::Autocommit, Ok(false)),
            (Some(Control::Commit), _) => (Phase::CommitFailed(error.clone()), Err(error)),
            (_, Phase::Lost(_)) => return Err(error),
            (_, Phase::Cancelled) => (Phase::Autocommit, Err(error)),
            _ => (Phase::Autocommit, Ok(true)),
        };
        self.state.phase = phase;
        result
    }

    fn intent(&self, sql: &str, control: Option<Control>) -> Intent {
        let Phase::Open { outermost_savepoint } = &self.state.phase else {
            let writes = match pragma(sql) {
                Some(pragma) => pragma.as_ref().is_ok_and(Pragma::is_replicated_write),
                None => control.is_none() && Verb::of(sql) != Verb::Read,
            };
            return if writes { Intent::Write } else { Intent::Run };
        };
        match (control, outermost_savepoint) {
            (Some(Control::Commit), _) => Intent::Commit,
            (Some(Control::Release(name)), Some(first)) if name.eq_ignore_ascii_case(first) => {
                Intent::Commit
            }
            (Some(Control::Rollback), _) => Intent::Rollback,
            _ => Intent::Run,
        }
    }

    /// Runs one statement, or the parts of one batch, atomically.
    async fn run(&mut self, calls: &[Call], intent: Intent) -> Result<Output> {
        let node = &self.session.node;
        let in_flight = intent.proposes().then(|| node.writes().token());
        if in_flight.is_some() {
            node.check_open()?;
        }
        self.if_dropped = Some(match intent {
            Intent::Commit => Phase::CommitFailed(nothing_to_commit()),
            Intent::Run if self.is_open() => Phase::Cancelled,
            _ => Phase::Autocommit,
        });
        let mut output = match calls {
            [call] => self.send(call, intent).await,
            _ if self.is_open() => boxed(self.in_savepoint(calls)).await,
            _ => Ok(Output::NeedsTransaction),
        };
        if matches!(output, Ok(Output::NeedsTransaction)) {
            output = boxed(self.autocommit(calls)).await;
        }
        self.if_dropped = None;
        if output.as_ref().is_err_and(|error| error.kind() == ErrorKind::Timeout) {
            self.interrupt_callbacks();
        }
        output
    }

    /// Runs a write in a transaction of its own, and repeats that after a conflict.
    async fn autocommit(&mut self, calls: &[Call]) -> Result<Output> {
        let counters = self.session.counters.lock().now();
        let settings = self.state.settings.clone();
        let mut retries = TransactionOptions::default().retries;
        loop {
            let mut output = self.in_transaction(calls).await;
            if output.is_ok() {
                return output;
            }
            if self.is_open() {
                // The error is void if it was caused by changes that did not commit.
                output = self.control("ROLLBACK", Intent::Rollback).await.and(output);
            }
            *self.session.counters.lock() = counters.into();
            self.state.settings.clone_from(&settings);
            for call in calls {
                self.count(call, &output);
            }
            self.reset(Phase::Autocommit);
            if retries == 0 || !output.as_ref().is_err_and(is_conflict) {
                return output;
            }
            retries -= 1;
        }
    }

    async fn in_transaction(&mut self, calls: &[Call]) -> Result<Output> {
        self.control("BEGIN IMMEDIATE", Intent::Run).await?;
        let output = self.send_parts(calls).await?;
        self.control("COMMIT", Intent::Commit).await?;
        Ok(output)
    }

    async fn in_savepoint(&mut self, calls: &[Call]) -> Result<Output> {
        self.control("SAVEPOINT quorumlite_batch", Intent::Run).await?;
        let output = self.send_parts(calls).await;
        let undo = output.is_err().then_some("ROLLBACK TO quorumlite_batch");
        for sql in undo.into_iter().chain(["RELEASE quorumlite_batch"]) {
            if self.is_open()
                && let Err(error) = self.control(sql, Intent::Run).await
            {
                // Part of a failed batch must not commit.
                self.reset(Phase::Lost(rolled_back(&error)));
                return output.and(Err(error));
            }
        }
        output
    }

    /// Sends `calls` in the open transaction, up to the first that fails.
    async fn send_parts(&mut self, calls: &[Call]) -> Result<Output> {
        let (mut results, mut before) = (Vec::new(), 0);
        for call in calls {
            let len = texts(call).len();
            match self.send(call, Intent::Run).await {
                output if calls.len() == 1 => return output,
                Ok(Output::Results(more)) => results.extend(more),
                Ok(_) => return Err(unexpected()),
                Err(error) => return Err(renumber(error, before, len)),
            }
            before += len;
        }
        Ok(Output::Results(results))
    }

    async fn control(&mut self, sql: &str, intent: Intent) -> Result<()> {
        self.send(&Call::Control(sql.into()), intent).await.map(drop)
    }
}

/// The columns of `stream`, without rows.
fn head(stream: &RowStream) -> Rows {
    let mut types = DeclaredTypes::default();
    stream.declared_types().enumerate().for_each(|(column, name)| types.add(column, name));
    Rows::new(stream.columns().clone(), Vec::new()).with_types(types)
}
