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
    Key, ReadKind, Snapshot, SnapshotReader, StatementInfo, StepKind, refuse_early,
};

use super::call::{Attempt, Broken, Kind};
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
    /// What it reads must be at least as new.
    after: u64,
    /// How long it waits for its write reservation, at most.
    pub(super) patience: Duration,
    /// Ends what it does.
    pub(super) cancel: Cancel,
    /// One statement at a time.
    pub(super) progress: tokio::sync::Mutex<Progress>,
    /// Why it takes no statements any more, if that is so.
    over: Mutex<Option<Error>>,
    /// It met one, at this log index; 0 where that is not known.
    conflict: Mutex<Option<u64>>,
    /// The log index of its commit.
    pub(super) committed: OnceLock<u64>,
    /// Those of its session.
    pub(super) callbacks: Mutex<Callbacks>,
    pub(super) clock: Mutex<Clock>,
    seeds: AtomicU64,
    /// Its user may not commit it.
    pub(super) is_lent: AtomicBool,
}

#[derive(Default)]
pub(super) struct Progress {
    pub(super) reservation: Option<WriteReservation>,
    pub(super) snapshot: Option<Arc<Snapshot>>,
    pub(super) recorded: Vec<Recorded>,
    pub(super) bytes: usize,
    /// The numbers of the places that are marked.
    savepoints: Vec<u64>,
    /// Not all of its statements were brief.
    may_be_large: bool,
}

impl Progress {
    /// Takes the state out, and ends the streams that read it.
    fn take_snapshot(&mut self) -> Option<Arc<Snapshot>> {
        let snapshot = self.snapshot.take()?;
        snapshot.cancel_readers(over());
        Some(snapshot)
    }

    /// Lets the state go, and says which log index that included for certain.
    pub(super) fn let_go(&mut self) -> u64 {
        let Some(snapshot) = self.take_snapshot() else { return 0 };
        let index = snapshot.index();
        if self.may_be_large || self.recorded.len() > FEW {
            // Beside the runtime's tasks; nobody need wait for that.
            drop(blocking::run(move || drop(snapshot)));
        }
        index
    }
}

impl Transaction {
    /// As [`Node::begin`](crate::Node::begin), on a state that includes the log index `after`. It waits for its write reservation for as long as its
    /// `patience` lasts.
    pub(crate) fn new(
        node: &LocalNode,
        options: TransactionOptions,
        after: u64,
        patience: Duration,
    ) -> Result<Transaction> {
        node.core()?;
        let seed = env::random::u64().map_err(|e| {
            let message = format!("the operating system gives no randomness: {e}");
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
                patience,
                progress: tokio::sync::Mutex::default(),
                over: Mutex::new(None),
                conflict: Mutex::new(None),
                committed: OnceLock::new(),
                callbacks: Mutex::default(),
                clock: Mutex::new(Clock::new()),
                seeds: AtomicU64::new(seed),
                is_lent: AtomicBool::new(false),
            }),
        })
    }

    /// Reads, with what this transaction has written.
    ///
    /// # Errors
    /// As [`Node::query`](crate::Node::query), but the statement must be one that every replica answers alike, as in a write, unless
    /// the transaction is [`read_only`](TransactionOptions::read_only). An error of the statement leaves the
    /// transaction as it was. `Conflict`, `Busy` and `Timeout`: its state was given up, or the call took too long.
    pub async fn query(&self, sql: impl Into<String>, params: impl Into<Params>) -> Result<Rows> {
        let (mut outcomes, _) = self.run(vec![Statement::new(sql, params)], Kind::Read).await?;
        Ok(outcomes.pop().unwrap_or_default())
    }

    /// Writes.
    ///
    /// # Errors
    /// As [`Node::execute`](crate::Node::execute) for the statement, which has no effect then while the transaction goes on, and as
    /// [`Transaction::query`].
    pub async fn execute(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<TransactionResult> {
        let (_, mut results) = self.run(vec![Statement::new(sql, params)], Kind::Write).await?;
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
        Ok(self.run(statements, Kind::Batch).await?.1)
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
            progress.let_go();
        })
    }

    /// Whether it was committed or rolled back by its user.
    pub(super) fn is_over(&self) -> bool {
        self.inner.over.lock().as_ref().is_some_and(|why| why.code() == OVER)
    }

    /// Ends it: what it did cannot be committed.
    pub(crate) fn fail(&self, cause: &Error) {
        self.inner.over.lock().get_or_insert_with(|| rolled_back(cause));
    }

    /// What its statements may call from now on.
    pub(crate) fn set_callbacks(&self, callbacks: Callbacks) {
        *self.inner.callbacks.lock() = callbacks;
    }

    /// What ends the statement that is under way, and the transaction with it.
    pub(crate) fn canceller(&self) -> Cancel {
        self.inner.cancel.clone()
    }

    /// # Errors
    /// Why it takes no statements any more, if that is so.
    pub(crate) fn check(&self) -> Result<()> {
        self.inner.check()
    }

    /// Whether it takes no statements any more.
    pub(crate) fn has_ended(&self) -> bool {
        self.inner.over.lock().is_some()
    }

    /// What a statement takes and gives, with what this transaction has done to the schema.
    ///
    /// # Errors
    /// As [`Transaction::query`].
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
                return inner.node.describe(sql, callbacks).await;
            };
            let (deadline, cancel) = (inner.deadline(), inner.cancel.clone());
            let work =
                blocking::run(move || snapshot.describe(&sql, &callbacks, deadline, &cancel));
            work.await.unwrap_or_else(|e| Err(Error::closed().with_source(e)))
        })
    }

    /// Somebody who reads its state beside its statements.
    pub(super) async fn snapshot_reader(&self) -> Result<SnapshotReader> {
        if self.inner.progress.lock().await.snapshot.is_none() {
            self.run(Vec::new(), Kind::Read).await?;
        }
        let progress = self.inner.progress.lock().await;
        self.inner.check()?;
        progress.snapshot.as_ref().ok_or_else(over)?.snapshot_reader()
    }

    /// Where in the log it met a conflict, if it did.
    pub(super) fn conflict(&self) -> Option<u64> {
        *self.inner.conflict.lock()
    }

    pub(super) fn run(
        &self,
        statements: Vec<Statement>,
        kind: Kind,
    ) -> Boxed<'_, Result<(Vec<Rows>, Vec<TransactionResult>)>> {
        boxed(async move {
            let waiting = Cut(Some(&*self.inner));
            let mut progress = self.inner.progress.lock().await;
            // Goes before the lock does: nobody commits what was cut off.
            let mut cut = waiting;
            let result = self.run_next(&mut progress, statements, kind).await;
            cut.0 = None;
            result
        })
    }

    async fn run_next(
        &self,
        progress: &mut Progress,
        statements: Vec<Statement>,
        kind: Kind,
    ) -> Result<(Vec<Rows>, Vec<TransactionResult>)> {
        let inner = &*self.inner;
        inner.check()?;
        if let Kind::Act(StepKind::Return | StepKind::Release, number) = kind {
            match progress.savepoints.last() {
                None => return Err(no_savepoint()),
                Some(last) if number != 0 && *last != number => return Err(savepoints_overlap()),
                Some(_) => {}
            }
        }
        let reads_only = inner.options.read_only;
        if !reads_only {
            refuse_early(&statements)?;
        }
        // With what is recorded of each: what is taken here must be taken at the commit.
        let size: usize = statements.iter().map(|s| s.size() + RECORDED).sum();
        check_size(progress.bytes + size, progress.recorded.len() + statements.len() + SAVEPOINTS)?;

        let core = inner.node.core()?.clone();
        core.replica.check_running()?;
        if !reads_only && matches!(kind, Kind::Write | Kind::Batch) {
            core.consensus.database().readers().check_changed()?;
        }
        let options = ReadOptions {
            consistency: inner.options.consistency,
            timeout: inner.options.timeout,
            ..ReadOptions::default()
        };
        let deadline = inner.deadline();
        if !reads_only {
            core.writes.preflight(statements.iter().map(|s| s.sql.as_str()), deadline).await?;
        }
        let callbacks = inner.callbacks.lock().clone();
        // To hand it to another thread would take longer than a brief statement does.
        let lone = match &statements[..] {
            [lone] if !reads_only && !callbacks.watches() => Some(lone),
            _ => None,
        };
        let is_first = progress.snapshot.is_none();
        let place = match &progress.snapshot {
            Some(_) => None,
            None => {
                let read = inner.node.begin_read(&options);
                inner.node.catch_up(&core, &read, &options).await?;
                let mut after = inner.after;
                if inner.options.mode == TransactionMode::Immediate && !reads_only {
                    // The one before may have been waiting for a state that did not come.
                    progress.reservation = None;
                    progress.reservation =
                        core.reservations.reserve_writes(inner.patience, deadline).await?;
                    after = after.max(
                        progress.reservation.as_ref().map_or(0, |reservation| reservation.index),
                    );
                }
                core.replica.wait_applied(after, deadline).await?;
                let readers = core.consensus.database().readers();
                let at_once = |first| readers.try_snapshot(first, deadline, &inner.cancel);
                progress.snapshot =
                    lone.filter(|_| inner.key.is_none()).and_then(at_once).map(Arc::new);
                match progress.snapshot {
                    Some(_) => None,
                    None => Some(readers.admit(ReadKind::Snapshot, deadline).await?),
                }
            }
        };
        let snapshot = progress.snapshot.clone();
        let is_brief = snapshot.as_ref().zip(lone).is_some_and(|(held, lone)| held.is_brief(lone));
        progress.may_be_large |= !is_brief;
        inner.begins(is_first, &self.inner);
        let (cancel, kept, key) = (inner.cancel.clone(), inner.node.reads().token(), inner.key);
        let first_seed = inner.seeds.fetch_add(statements.len() as u64, Ordering::Relaxed);
        let work = move || {
            let _kept = (kept, StandardFloats::new());
            let snapshot = match (snapshot, place) {
                (Some(snapshot), _) => snapshot,
                (None, Some(place)) => {
                    let readers = core.consensus.database().readers();
                    let snapshot = readers.snapshot(!reads_only, deadline, &cancel, place)?;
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
                Attempt { snapshot: &snapshot, callbacks: &callbacks, deadline, cancel: &cancel };
            let done = match reads_only {
                true => attempt.read(statements, kind),
                false => {
                    let seeds = (0..).map(|i| first_seed.wrapping_add(i));
                    let now = || command_time(&core);
                    attempt.try_all(statements, kind, now, seeds)
                }
            };
            Ok((snapshot, done))
        };
        let ran = if is_brief { Ok(work()) } else { blocking::run(work).await };
        let ran = ran.unwrap_or_else(|e| Err(Error::closed().with_source(e)));
        inner.ends();
        let (snapshot, done) = ran?;
        if is_first {
            inner.node.record_read(snapshot.index());
        }
        progress.snapshot = Some(snapshot);
        let mut done = match done {
            Ok(done) => done,
            Err(Broken { error, for_good }) => {
                inner.note(&error);
                if for_good {
                    inner.over.lock().get_or_insert_with(|| rolled_back(&error));
                }
                return Err(error);
            }
        };
        progress.bytes += done.recorded.iter().map(Recorded::size).sum::<usize>();
        progress.recorded.append(&mut done.recorded);
        match kind {
            Kind::Act(StepKind::Savepoint, number) => progress.savepoints.push(number),
            Kind::Act(StepKind::Return | StepKind::Release, _) => _ = progress.savepoints.pop(),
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
    pub(super) fn note(&self, error: &Error) {
        if is_conflict(error) {
            *self.conflict.lock() = Some(error.index().unwrap_or(0));
        }
    }

    /// No statement comes any more.
    ///
    /// # Errors
    /// Why there was none to come before.
    pub(super) fn end(&self) -> Result<()> {
        self.clock.lock().stop();
        let before = self.over.lock().replace(over());
        before.map_or(Ok(()), Err)
    }
}

/// Ends a transaction while one of its statements is under way and nobody waits for it any more: whether it has
/// run is not known to the caller.
pub(super) struct Cut<'a>(pub(super) Option<&'a Inner>);

impl Drop for Cut<'_> {
    fn drop(&mut self) {
        if let Some(inner) = self.0 {
            inner.over.lock().get_or_insert_with(cut_off);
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

/// What is recorded of a statement takes no more than that, in bytes, unless it names many tables.
const RECORDED: usize = 200;
/// Those around a batch.
const SAVEPOINTS: usize = 2;

/// What so many brief statements have changed is let go of at once.
const FEW: usize = 64;

const OVER: &str = "CONFIG_TRANSACTION_OVER";

/// What `'now'` is: this node's clock, but never before the time of what it has applied.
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
    Error::config(NO_SAVEPOINT, "the transaction has no savepoint to go back to: mark one first")
}

fn savepoints_overlap() -> Error {
    Error::config(
        NO_SAVEPOINT,
        "a savepoint that was marked later has not ended yet: await the end of one before the next begins beside it",
    )
}

fn cut_off() -> Error {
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
