//! [`Transaction`]: the handle of one interactive transaction.

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::floats::StandardFloats;
use quorumlite_base::statement::{Params, Rows, Statement};
use quorumlite_base::sync::Mutex;
use quorumlite_cluster::{ClusterCore, WriteReservation, check_size};
use quorumlite_sqlite::callbacks::Callbacks;
use quorumlite_sqlite::{
    Key, ReadKind, Snapshot, SnapshotReader, StatementInfo, StepKind, precheck_statements,
};

use super::call::{Call, CallFailure, CallKind};
use super::clock::Clock;
use super::options::{TransactionMode, TransactionOptions};
use super::record::{Recorded, TransactionResult};
use crate::local::{LocalNode, ReadOptions};

/// An interactive transaction with optimistic concurrency control, from
/// [`Node::begin`](crate::Node::begin) or [`Node::transaction`](crate::Node::transaction).
///
/// It runs on this node, on a snapshot taken at its first statement plus its own writes, and blocks
/// no other writer. [`Transaction::commit`] sends its statements through the log, and every node
/// runs them again. If any result that you saw differs, the commit fails with `Conflict` and
/// nothing is applied. Results are compared by value, so a concurrent write that leaves them
/// unchanged is no conflict.
///
/// The snapshot blocks WAL checkpoints, so it is released after
/// [`idle_timeout`](TransactionOptions::idle_timeout) or
/// [`total_timeout`](TransactionOptions::total_timeout). Earlier work can still be committed, but
/// further statements fail. Dropping the last clone, or a statement's future, rolls back.
#[derive(Clone)]
pub struct Transaction {
    pub(super) inner: Arc<Inner>,
}

pub(super) struct Inner {
    pub(super) node: LocalNode,
    pub(super) options: TransactionOptions,
    pub(super) key: Option<Key>,
    /// The snapshot must include this log index.
    after: u64,
    /// The longest wait for a write reservation.
    pub(super) reservation_timeout: Duration,
    pub(super) cancel: Cancel,
    /// One statement at a time.
    pub(super) progress: tokio::sync::Mutex<Progress>,
    /// The error for further statements, once the transaction has ended.
    over: Mutex<Option<Error>>,
    /// The log index of its conflict, if any; 0 if unknown.
    conflict: Mutex<Option<u64>>,
    /// The log index of its commit.
    pub(super) committed: OnceLock<u64>,
    /// The session's callbacks.
    pub(super) callbacks: Mutex<Callbacks>,
    pub(super) clock: Mutex<Clock>,
    seeds: AtomicU64,
    /// The application may not commit this transaction.
    pub(super) is_managed: AtomicBool,
}

#[derive(Default)]
pub(super) struct Progress {
    pub(super) reservation: Option<WriteReservation>,
    pub(super) snapshot: Option<Arc<Snapshot>>,
    pub(super) recorded: Vec<Recorded>,
    pub(super) bytes: usize,
    /// The numbers of the open savepoints.
    savepoints: Vec<u64>,
    /// Not all of its statements were brief.
    may_be_large: bool,
}

impl Progress {
    /// Takes the snapshot and cancels its streams.
    fn take_snapshot(&mut self) -> Option<Arc<Snapshot>> {
        let snapshot = self.snapshot.take()?;
        snapshot.cancel_readers(over());
        Some(snapshot)
    }

    /// Releases the snapshot and returns a log index that it certainly included.
    pub(super) fn release_snapshot(&mut self) -> u64 {
        let Some(snapshot) = self.take_snapshot() else { return 0 };
        let index = snapshot.index();
        if self.may_be_large || self.recorded.len() > MAX_INLINE_DROP {
            // Dropping it may be slow, so do that in the background.
            drop(blocking::run(move || drop(snapshot)));
        }
        index
    }
}

impl Transaction {
    /// As [`Node::begin`](crate::Node::begin), with a snapshot that includes the log index `after`.
    pub(crate) fn new(
        node: &LocalNode,
        options: TransactionOptions,
        after: u64,
        reservation_timeout: Duration,
    ) -> Result<Transaction> {
        node.core()?;
        let seed = env::random::u64().map_err(|e| {
            let message = format!("cannot get random bytes from the operating system: {e}");
            Error::new(ErrorKind::Unavailable, "NO_RANDOMNESS", message)
        })?;
        let key = options.key.as_deref().map(Key::of_transaction).transpose()?;
        Ok(Transaction {
            inner: Arc::new(Inner {
                key,
                cancel: Cancel::child([node.closing()]),
                node: node.clone(),
                options,
                after,
                reservation_timeout,
                progress: tokio::sync::Mutex::default(),
                over: Mutex::new(None),
                conflict: Mutex::new(None),
                committed: OnceLock::new(),
                callbacks: Mutex::default(),
                clock: Mutex::new(Clock::new()),
                seeds: AtomicU64::new(seed),
                is_managed: AtomicBool::new(false),
            }),
        })
    }

    /// Runs a read that sees this transaction's writes.
    ///
    /// # Errors
    /// As [`Node::query`](crate::Node::query), but the statement must be deterministic unless the
    /// transaction is [`read_only`](TransactionOptions::read_only). A failed statement has no
    /// effect. `Conflict`, `Busy` or `Timeout` if the snapshot was released or the call timed out.
    pub async fn query(&self, sql: impl Into<String>, params: impl Into<Params>) -> Result<Rows> {
        let (mut outcomes, _) = self.run(vec![Statement::new(sql, params)], CallKind::Read).await?;
        Ok(outcomes.pop().unwrap_or_default())
    }

    /// Runs a write in this transaction.
    ///
    /// # Errors
    /// As [`Node::execute`](crate::Node::execute) and [`Transaction::query`]. A failed statement
    /// has no effect, and the transaction stays open.
    pub async fn execute(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<TransactionResult> {
        let (_, mut results) = self.run(vec![Statement::new(sql, params)], CallKind::Write).await?;
        results.pop().ok_or_else(over)
    }

    /// Runs several writing statements atomically.
    ///
    /// # Errors
    /// As [`Transaction::execute`]; the message names the statement that failed, counted from 1.
    pub async fn execute_batch<S: Into<Statement>>(
        &self,
        statements: impl IntoIterator<Item = S>,
    ) -> Result<Vec<TransactionResult>> {
        let statements: Vec<Statement> = statements.into_iter().map(Into::into).collect();
        if statements.is_empty() {
            self.inner.check()?;
            return Ok(Vec::new());
        }
        Ok(self.run(statements, CallKind::Batch).await?.1)
    }

    /// The index that [`Transaction::commit`] returned, or `None` before then. Useful on a clone
    /// kept from [`Node::transaction`](crate::Node::transaction).
    pub fn index(&self) -> Option<u64> {
        self.inner.committed.get().copied()
    }

    /// Discards the transaction's writes and ends it. Idempotent.
    pub fn rollback(&self) -> impl Future<Output = ()> + Send {
        boxed(async move {
            let inner = &*self.inner;
            let mut progress = std::mem::take(&mut *inner.progress.lock().await);
            _ = inner.end();
            progress.release_snapshot();
        })
    }

    /// Whether it was committed or rolled back by its user.
    pub(super) fn is_over(&self) -> bool {
        self.inner.over.lock().as_ref().is_some_and(|reason| reason.code() == OVER)
    }

    /// Ends the transaction so that it cannot commit.
    pub(crate) fn fail(&self, cause: &Error) {
        self.inner.over.lock().get_or_insert_with(|| rolled_back(cause));
    }

    /// Sets the callbacks for subsequent statements.
    pub(crate) fn set_callbacks(&self, callbacks: Callbacks) {
        *self.inner.callbacks.lock() = callbacks;
    }

    /// A token that cancels the running statement and the transaction.
    pub(crate) fn canceller(&self) -> Cancel {
        self.inner.cancel.clone()
    }

    /// Fails with the reason if the transaction has ended.
    pub(crate) fn check(&self) -> Result<()> {
        self.inner.check()
    }

    /// Whether the transaction has ended for any reason.
    pub(crate) fn has_ended(&self) -> bool {
        self.inner.over.lock().is_some()
    }

    /// Returns a statement's parameters and columns, using this transaction's schema.
    pub(crate) fn describe(
        &self,
        sql: String,
        callbacks: Callbacks,
    ) -> Boxed<'_, Result<StatementInfo>> {
        boxed(async move {
            let inner = &*self.inner;
            let progress = inner.progress.lock().await;
            inner.check()?;
            let Some(snapshot) = progress.snapshot.clone() else {
                let (consistency, timeout) = (inner.options.consistency, inner.options.timeout);
                let cancel = Some(inner.cancel.clone());
                let options =
                    ReadOptions { consistency, timeout, cancel, ..ReadOptions::default() };
                return inner.node.describe(sql, callbacks, options).await;
            };
            let (deadline, cancel) = (inner.deadline(), inner.cancel.clone());
            let work =
                blocking::run(move || snapshot.describe(&sql, &callbacks, deadline, &cancel));
            work.await.unwrap_or_else(|e| Err(Error::closed().with_source(e)))
        })
    }

    /// A concurrent reader of this transaction's snapshot.
    pub(super) async fn snapshot_reader(&self) -> Result<SnapshotReader> {
        if self.inner.progress.lock().await.snapshot.is_none() {
            self.run(Vec::new(), CallKind::Read).await?;
        }
        let progress = self.inner.progress.lock().await;
        self.inner.check()?;
        progress.snapshot.as_ref().ok_or_else(over)?.snapshot_reader()
    }

    /// The log index of its conflict, if any.
    pub(super) fn conflict(&self) -> Option<u64> {
        *self.inner.conflict.lock()
    }

    pub(super) fn run(
        &self,
        statements: Vec<Statement>,
        kind: CallKind,
    ) -> Boxed<'_, Result<(Vec<Rows>, Vec<TransactionResult>)>> {
        boxed(async move {
            let waiting = AbortOnDrop(Some(&*self.inner));
            let mut progress = self.inner.progress.lock().await;
            // Dropped before the lock is, so a cancelled statement can never be committed.
            let mut abort_guard = waiting;
            let result = self.run_next(&mut progress, statements, kind).await;
            abort_guard.0 = None;
            result
        })
    }

    async fn run_next(
        &self,
        progress: &mut Progress,
        statements: Vec<Statement>,
        kind: CallKind,
    ) -> Result<(Vec<Rows>, Vec<TransactionResult>)> {
        let inner = &*self.inner;
        inner.check()?;
        if let CallKind::Savepoint(StepKind::RollBack | StepKind::Release, number) = kind {
            match progress.savepoints.last() {
                None => return Err(no_savepoint()),
                Some(last) if number != 0 && *last != number => return Err(savepoints_overlap()),
                Some(_) => {}
            }
        }
        let reads_only = inner.options.read_only;
        if !reads_only {
            precheck_statements(&statements)?;
        }
        // Count the records too: a statement accepted now must also fit in the commit.
        let size: usize = statements.iter().map(|s| s.size() + RECORD_OVERHEAD).sum();
        check_size(progress.bytes + size, progress.recorded.len() + statements.len() + SAVEPOINTS)?;

        let core = inner.node.core()?.clone();
        core.replica.check_running()?;
        if !reads_only && matches!(kind, CallKind::Write | CallKind::Batch) {
            core.consensus.database().readers().check_dirty_pages()?;
        }
        let options = ReadOptions {
            consistency: inner.options.consistency,
            timeout: inner.options.timeout,
            ..ReadOptions::default()
        };
        let mut deadline = inner.deadline();
        if !reads_only {
            core.writes.preflight(statements.iter().map(|s| s.sql.as_str()), deadline).await?;
        }
        let callbacks = inner.callbacks.lock().clone();
        // A thread switch would take longer than a brief statement.
        let single = match &statements[..] {
            [single] if !reads_only && !callbacks.has_hooks() => Some(single),
            _ => None,
        };
        let is_first = progress.snapshot.is_none();
        let permit = match &progress.snapshot {
            Some(_) => None,
            None => {
                let read = inner.node.begin_read(&options);
                let caught_up = inner.node.catch_up(&core, &read, &options);
                deadline += inner.cancel.unless(caught_up).await? - read.deadline;
                let mut after = inner.after;
                if inner.options.mode == TransactionMode::Immediate && !reads_only {
                    // An earlier call may have reserved, then failed to get a snapshot.
                    progress.reservation = None;
                    progress.reservation = core
                        .reservations
                        .reserve_writes(inner.reservation_timeout, deadline)
                        .await?;
                    after = after.max(
                        progress.reservation.as_ref().map_or(0, |reservation| reservation.index),
                    );
                }
                core.replica.wait_applied(after, deadline).await?;
                let readers = core.consensus.database().readers();
                let try_inline = |first| readers.try_snapshot(first, deadline, &inner.cancel);
                progress.snapshot =
                    single.filter(|_| inner.key.is_none()).and_then(try_inline).map(Arc::new);
                match progress.snapshot {
                    Some(_) => None,
                    None => Some(readers.admit(ReadKind::Snapshot, deadline).await?),
                }
            }
        };
        let snapshot = progress.snapshot.clone();
        let is_brief =
            snapshot.as_ref().zip(single).is_some_and(|(held, single)| held.is_brief(single));
        progress.may_be_large |= !is_brief;
        inner.statement_started(is_first, &self.inner);
        let (cancel, read_guard, key) =
            (inner.cancel.clone(), inner.node.reads().token(), inner.key);
        let first_seed = inner.seeds.fetch_add(statements.len() as u64, Ordering::Relaxed);
        let work = move || {
            let _read_guard = (read_guard, StandardFloats::new());
            let snapshot = match (snapshot, permit) {
                (Some(snapshot), _) => snapshot,
                (None, Some(permit)) => {
                    let readers = core.consensus.database().readers();
                    let snapshot = readers.snapshot(!reads_only, deadline, &cancel, permit)?;
                    if let Some(key) = key
                        && let Some(error) =
                            snapshot.settled(&key, command_time(&core), deadline, &cancel)?
                    {
                        return Err(error);
                    }
                    Arc::new(snapshot)
                }
                (None, None) => return Err(over()),
            };
            let attempt =
                Call { snapshot: &snapshot, callbacks: &callbacks, deadline, cancel: &cancel };
            let done = match reads_only {
                true => attempt.read(statements, kind),
                false => {
                    let seeds = (0..).map(|i| first_seed.wrapping_add(i));
                    let now = || command_time(&core);
                    attempt.run_speculatively(statements, kind, now, seeds)
                }
            };
            Ok((snapshot, done))
        };
        let ran = if is_brief { Ok(work()) } else { blocking::run(work).await };
        let ran = ran.unwrap_or_else(|e| Err(Error::closed().with_source(e)));
        inner.statement_ended();
        let (snapshot, done) = ran?;
        if is_first && !env::InjectedBug::ForgetTransactionReads.is_active() {
            inner.node.record_read(snapshot.index());
        }
        progress.snapshot = Some(snapshot);
        let mut done = match done {
            Ok(done) => done,
            Err(CallFailure { error, aborts }) => {
                inner.record_conflict(&error);
                if aborts {
                    inner.over.lock().get_or_insert_with(|| rolled_back(&error));
                }
                return Err(error);
            }
        };
        progress.bytes += done.recorded.iter().map(Recorded::size).sum::<usize>();
        progress.recorded.append(&mut done.recorded);
        match kind {
            CallKind::Savepoint(StepKind::Savepoint, number) => progress.savepoints.push(number),
            CallKind::Savepoint(StepKind::RollBack | StepKind::Release, _) => {
                _ = progress.savepoints.pop()
            }
            _ => {}
        }
        match done.error {
            Some(error) => Err(error),
            None => Ok((done.rows, done.results)),
        }
    }
}

impl Inner {
    fn check(&self) -> Result<()> {
        self.over.lock().clone().map_or(Ok(()), Err)
    }

    /// Remembers whether `error` is a reason to run the transaction again.
    pub(super) fn record_conflict(&self, error: &Error) {
        if is_conflict(error) {
            *self.conflict.lock() = Some(error.index().unwrap_or(0));
        }
    }

    /// Ends the transaction. Fails with the reason if it had already ended.
    pub(super) fn end(&self) -> Result<()> {
        self.clock.lock().stop();
        let before = self.over.lock().replace(over());
        before.map_or(Ok(()), Err)
    }
}

/// Aborts the transaction if a statement's future is dropped: the caller cannot know whether it
/// ran.
pub(super) struct AbortOnDrop<'a>(pub(super) Option<&'a Inner>);

impl Drop for AbortOnDrop<'_> {
    fn drop(&mut self) {
        if let Some(inner) = self.0 {
            inner.over.lock().get_or_insert_with(statement_cancelled);
            inner.cancel.cancel();
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        drop(self.progress.get_mut().take_snapshot());
        self.clock.lock().stop();
    }
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction").field("over", &self.inner.over.lock().is_some()).finish()
    }
}

/// The maximum size of a statement's record in bytes, unless it names many tables.
const RECORD_OVERHEAD: usize = 200;
/// The savepoint steps around a batch.
const SAVEPOINTS: usize = 2;

/// A snapshot with at most this many brief statements is dropped inline.
const MAX_INLINE_DROP: usize = 64;

const OVER: &str = "CONFIG_TRANSACTION_OVER";

/// The value of `'now'`: the local clock, but never earlier than the last applied entry.
pub(crate) fn command_time(core: &ClusterCore) -> i64 {
    let consensus = &core.consensus;
    let recorded = consensus.database().applied().timestamp_us;
    consensus.clock().stamp_us(recorded).max(recorded)
}

pub(super) fn over() -> Error {
    Error::config(OVER, "the transaction was committed or rolled back already: begin another one")
}

pub(super) const NO_SAVEPOINT: &str = "CONFIG_SAVEPOINT";

fn no_savepoint() -> Error {
    Error::config(NO_SAVEPOINT, "the transaction has no savepoint: create one first")
}

fn savepoints_overlap() -> Error {
    Error::config(
        NO_SAVEPOINT,
        "a later savepoint is still open: await each savepoint block before starting the next",
    )
}

fn statement_cancelled() -> Error {
    Error::new(
        ErrorKind::Timeout,
        "CANCELLED",
        "a statement of the transaction was cancelled while it ran, which rolled it back: begin another one",
    )
}

fn rolled_back(cause: &Error) -> Error {
    cause.clone().context("the transaction was rolled back by an earlier statement")
}

pub(super) fn is_conflict(error: &Error) -> bool {
    error.kind() == ErrorKind::Conflict && error.retryable()
}
