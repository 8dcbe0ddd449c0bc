//! [`RemoteTransaction`]: a client's transaction, which runs in the owner of the node.
//!
//! Its first call creates it there. From then on it is bound to that owner.

use std::sync::OnceLock;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_base::sync::Mutex;
use quorumlite_cluster::consensus::codec::{rows_from_proto, statement_to_proto};
use quorumlite_sqlite::Key;

use super::exchange::{Outcome, connect, exchange};
use super::local::{is_conflict, rolled_back, statement_cancelled};
use super::options::TransactionOptions;
use super::progress::over;
use super::provisional::ReceivedResults;
use super::record::TransactionResult;
use super::wire::{Parts, renumber};
use crate::protocol::reply::Body;
use crate::protocol::transaction_call::Call;
use crate::protocol::{Empty, EndSavepoint, Reply, TransactionCall, request, unexpected};
use crate::remote::{Link, PendingRequest, RemoteNode, RemoteObject};
use crate::row_stream::RowStream;

pub(super) struct RemoteTransaction {
    node: RemoteNode,
    options: TransactionOptions,
    /// The snapshot must include this log index.
    after: u64,
    /// Ends the running statement, and the streams of a read-only transaction.
    cancel: Cancel,
    /// Locked for the duration of each call.
    received: tokio::sync::Mutex<ReceivedResults>,
    state: Mutex<State>,
    /// The log index of its commit.
    committed: OnceLock<u64>,
}

#[derive(Default)]
struct State {
    /// Dropping it rolls back. `None` before the first reply, and after the end.
    object: Option<RemoteObject>,
    /// The error for further statements.
    ended: Option<Error>,
    /// The log index of its conflict, if any; 0 if unknown.
    conflict: Option<u64>,
}

impl RemoteTransaction {
    pub(super) fn new(node: &RemoteNode, options: TransactionOptions, after: u64) -> Result<Self> {
        options.key.as_deref().map(Key::of_transaction).transpose()?;
        Ok(RemoteTransaction {
            node: node.clone(),
            options,
            after,
            cancel: Cancel::child([node.closing()]),
            received: tokio::sync::Mutex::default(),
            state: Mutex::default(),
            committed: OnceLock::new(),
        })
    }

    pub(super) fn check(&self) -> Result<()> {
        self.state.lock().ended.clone().map_or(Ok(()), Err)
    }

    pub(super) fn conflict(&self) -> Option<u64> {
        self.state.lock().conflict
    }

    pub(super) fn index(&self) -> Option<u64> {
        self.committed.get().copied()
    }

    pub(super) async fn query(&self, statement: Statement) -> Result<Rows> {
        match self.call(Call::Query(statement_to_proto(&statement))).await? {
            (Some(Body::Rows(rows)), _) => rows_from_proto(Some(rows)),
            _ => Err(unexpected()),
        }
    }

    pub(super) async fn query_stream(&self, statement: Statement) -> Result<RowStream> {
        let parent = if self.options.read_only { &self.cancel } else { self.node.closing() };
        match self.call(Call::QueryStream(statement_to_proto(&statement))).await? {
            (Some(Body::Cursor(cursor)), link) => {
                RowStream::remote(&link, cursor, Cancel::child([parent]))
            }
            _ => Err(unexpected()),
        }
    }

    pub(super) async fn begin_savepoint(&self) -> Result<u64> {
        number(self.call(Call::BeginSavepoint(Empty {})).await?.0)
    }

    /// Without a `number`, ends the newest savepoint.
    pub(super) async fn end_savepoint(&self, number: Option<u64>, keep: bool) -> Result<()> {
        self.call(Call::EndSavepoint(EndSavepoint { number, keep })).await.map(drop)
    }

    pub(super) fn execute(&self, parts: Parts) -> Boxed<'_, Result<Vec<TransactionResult>>> {
        boxed(async move {
            let (mut received, abort_guard) = self.lock().await;
            let result = self.send_parts(&mut received, parts).await;
            abort_guard.disarm();
            result
        })
    }

    fn call(&self, call: Call) -> Boxed<'_, Result<(Option<Body>, Link)>> {
        boxed(async move {
            let (mut received, abort_guard) = self.lock().await;
            let result = self.send(&mut received, call).await;
            abort_guard.disarm();
            result
        })
    }

    /// Waits for earlier calls. The second guard must be dropped first, so that a cancelled
    /// statement can never be committed.
    async fn lock(&self) -> (tokio::sync::MutexGuard<'_, ReceivedResults>, AbortOnDrop<'_>) {
        let abort_guard = AbortOnDrop(self);
        (self.received.lock().await, abort_guard)
    }

    /// Runs a batch atomically.
    async fn send_parts(
        &self,
        received: &mut ReceivedResults,
        Parts(mut parts): Parts,
    ) -> Result<Vec<TransactionResult>> {
        if parts.len() == 1 {
            let (body, _) = self.send(received, Call::Batch(parts.remove(0))).await?;
            return received.decode(body);
        }
        let savepoint = number(self.send(received, Call::BeginSavepoint(Empty {})).await?.0)?;
        let end = |keep| Call::EndSavepoint(EndSavepoint { number: Some(savepoint), keep });
        let (mut results, mut before) = (Vec::new(), 0);
        for part in parts {
            let len = part.statements.len();
            let sent = self.send(received, Call::Batch(part)).await;
            match sent.and_then(|(body, _)| received.decode(body)) {
                Ok(more) => results.extend(more),
                Err(error) => {
                    if self.send(received, end(false)).await.is_err() {
                        self.abort(rolled_back(&error));
                    }
                    return Err(renumber(error, before, len));
                }
            }
            before += len;
        }
        let released = self.send(received, end(true)).await;
        released.map(|_| results).inspect_err(|error| self.abort(rolled_back(error)))
    }

    /// Sends a statement. Only the transaction's first one is repeated for another owner.
    async fn send(
        &self,
        received: &mut ReceivedResults,
        call: Call,
    ) -> Result<(Option<Body>, Link)> {
        let (node, timeout) = (&self.node, self.options.timeout);
        let bound =
            self.state.lock().object.as_ref().map(|object| (object.link.clone(), object.id));
        // Checked afterwards, because an aborted transaction has no object either.
        self.check()?;
        let body = self.body(bound.as_ref().map_or(0, |(_, id)| *id), received, call);
        let mut lost = None;
        loop {
            let link = match &bound {
                Some((link, _)) => link.clone(),
                None => self.cancel.unless(connect(node, lost.as_ref(), timeout)).await?,
            };
            let outcome = self.cancel.unless(exchange(node, &link, &body, None, timeout)).await;
            match outcome.inspect_err(|error| self.abort(rolled_back(error)))? {
                Outcome::Answered(reply) => {
                    return Ok((self.apply_reply(received, &link, reply)?, link));
                }
                Outcome::NotApplied(error) if bound.is_some() => return Err(self.lose(error)),
                Outcome::NotApplied(_) => lost = Some(link),
                Outcome::Applied { .. } => return Err(unexpected()),
            }
        }
    }

    pub(super) fn commit(&self) -> Boxed<'_, Result<u64>> {
        boxed(async move {
            let _in_flight = self.node.writes().token();
            let mut received = self.received.lock().await;
            let object = self.end()?;
            self.node.check_open()?;
            let Some(object) = object else { return Ok(*self.committed.get_or_init(|| 0)) };
            let request = self.node.write_state().begin();
            let index = number(self.finish(&mut received, object, Some(&request)).await?)?;
            Ok(*self.committed.get_or_init(|| index))
        })
    }

    /// Fails with `Conflict` if the transaction may have seen changes that did not commit.
    pub(super) fn try_rollback(&self) -> Boxed<'_, Result<()>> {
        boxed(async move {
            let mut received = self.received.lock().await;
            match self.end() {
                Ok(Some(object)) if self.node.check_open().is_ok() => {
                    self.finish(&mut received, object, None).await.map(drop)
                }
                _ => Ok(()),
            }
        })
    }

    /// Commits with the given request ID, or rolls back without one.
    async fn finish(
        &self,
        received: &mut ReceivedResults,
        object: RemoteObject,
        commit: Option<&PendingRequest>,
    ) -> Result<Option<Body>> {
        let call =
            commit.map_or(Call::Rollback(Empty {}), |commit| Call::Commit(commit.id.clone()));
        let body = self.body(object.id, received, call);
        let outcome =
            exchange(&self.node, &object.link, &body, commit, self.options.timeout).await?;
        match outcome {
            Outcome::Answered(reply) => {
                let body = self.apply_reply(received, &object.link, reply)?;
                object.release_later();
                Ok(body)
            }
            Outcome::Applied { index, results } => {
                received.resolve(index, &results).map(|()| Some(Body::Number(index)))
            }
            Outcome::NotApplied(error) => Err(self.lose(error)),
        }
    }

    fn body(&self, id: u64, received: &mut ReceivedResults, call: Call) -> request::Body {
        request::Body::Transaction(TransactionCall {
            transaction: id,
            start: (id == 0).then(|| self.options.to_proto(self.after)),
            observed: received.observed(),
            call: Some(call),
        })
    }

    fn apply_reply(
        &self,
        received: &mut ReceivedResults,
        link: &Link,
        mut reply: Reply,
    ) -> Result<Option<Body>> {
        if reply.created != 0 {
            let (object, mut state) = (link.object(reply.created), self.state.lock());
            state.object = state.ended.is_none().then_some(object);
        }
        if let Some(now) = reply.transaction.take() {
            received.update(&now.settled);
            self.state.lock().conflict = now.conflict;
            if let Some(reason) = now.ended {
                self.abort(reason.into());
            }
        }
        reply.take_body()
    }

    /// Ends the transaction with `error` because its owner is lost.
    fn lose(&self, error: Error) -> Error {
        self.state.lock().conflict = is_conflict(&error).then(|| error.index().unwrap_or(0));
        self.abort(error.clone());
        error
    }

    /// Rolls back, and makes further statements fail with `reason`.
    fn abort(&self, reason: Error) {
        let mut state = self.state.lock();
        let reason = state.ended.get_or_insert(reason).clone();
        let _object = state.object.take();
        drop(state);
        self.cancel.fail(reason);
    }

    /// Ends the transaction. Fails with the reason if it had already ended.
    fn end(&self) -> Result<Option<RemoteObject>> {
        self.cancel.fail(over());
        let mut state = self.state.lock();
        let object = state.object.take();
        state.ended.replace(over()).map_or(Ok(object), Err)
    }
}

impl Drop for RemoteTransaction {
    fn drop(&mut self) {
        self.cancel.fail(over());
    }
}

/// Aborts the transaction if a statement's future is dropped.
struct AbortOnDrop<'a>(&'a RemoteTransaction);

impl AbortOnDrop<'_> {
    fn disarm(self) {
        std::mem::forget(self);
    }
}

impl Drop for AbortOnDrop<'_> {
    fn drop(&mut self) {
        self.0.abort(statement_cancelled());
    }
}

fn number(body: Option<Body>) -> Result<u64> {
    match body {
        Some(Body::Number(number)) => Ok(number),
        _ => Err(unexpected()),
    }
}
