//! Runs one call of a transaction: checks it, takes the snapshot or the write lock if it is due,
//! and records the result.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use futures_util::FutureExt;
use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::{InjectedBug, blocking};
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::floats::StandardFloats;
use quorumlite_base::statement::Statement;
use quorumlite_cluster::check_size;
use quorumlite_cluster::scoped_id;
use quorumlite_sqlite::{
    Key, ReadKind, RunOptions, Snapshot, StepKind, Verb, is_query, precheck_statements,
};

use super::call::{Call, CallKind, is_snapshot_gone};
use super::local::{AbortOnDrop, Inner, LocalTransaction, command_time, lock_lost, rolled_back};
use super::options::TransactionMode;
use super::progress::{Progress, over};
use super::record::TransactionResult;
use crate::local::ReadOptions;

/// The maximum size of a statement's record in bytes, unless it names many tables.
const RECORD_OVERHEAD: usize = 200;

/// The savepoint steps around a batch.
const SAVEPOINTS: usize = 2;

impl LocalTransaction {
    /// Returns one result for each statement.
    pub(super) fn run(
        &self,
        statements: Vec<Statement>,
        kind: CallKind,
    ) -> Boxed<'_, Result<Vec<TransactionResult>>> {
        boxed(async move {
            let waiting = AbortOnDrop(Some(&*self.inner));
            let mut progress = self.inner.progress().await;
            // Dropped before `progress` is, so a cancelled statement can never be committed.
            let mut abort_guard = waiting;
            let _running = self.inner.running();
            let result = self.inner.run(&mut progress, statements, kind).await;
            abort_guard.0 = None;
            result
        })
    }
}

impl Inner {
    async fn run(
        self: &Arc<Self>,
        progress: &mut Progress,
        mut statements: Vec<Statement>,
        kind: CallKind,
    ) -> Result<Vec<TransactionResult>> {
        self.check()?;
        let savepoint = match kind {
            CallKind::Savepoint(act, number) => Some((act, number)),
            _ => None,
        };
        if let Some((StepKind::RollBack | StepKind::Release, number)) = savepoint {
            match progress.savepoints.last() {
                None => return Err(no_savepoint()),
                Some(last) if number != 0 && *last != number => return Err(savepoints_overlap()),
                Some(_) => {}
            }
        }
        let (core, read_only) = (self.node.core()?.clone(), self.options.read_only);
        core.replica.check_running()?;
        let settings = *self.settings.lock();
        statements.iter_mut().for_each(|s| s.settings = s.settings.or(settings));
        if !read_only {
            precheck_statements(&statements)?;
            self.node.check_settings(&statements)?;
            statements.iter().try_for_each(|s| check_size(s.size() + RECORD_OVERHEAD, 1))?;
            let texts = statements.iter().map(|s| s.sql.as_str());
            core.writes.preflight(texts, self.limits().deadline).await?;
            if progress.lock.is_none() && self.is_lock_due(progress, &statements, &kind) {
                self.lock(progress).await?;
            }
        }
        if progress.snapshot.is_none() {
            boxed(self.begin_unlocked(progress)).await?;
        }

        let mut call =
            self.call(progress.snapshot.clone().ok_or_else(over)?, progress.lock.is_some());
        // A thread switch would take longer than a brief statement.
        let is_brief = match (&statements[..], &kind) {
            ([_], CallKind::Repeated(_)) => false,
            (_, CallKind::Savepoint(StepKind::RollBack, _)) if progress.may_be_large => false,
            ([], _) => call.snapshot.is_brief(&"".into()),
            ([only], _) => {
                !read_only && !call.options.callbacks.has_hooks() && call.snapshot.is_brief(only)
            }
            _ => false,
        };
        progress.may_be_large |= !is_brief;
        let mut seed = self.seeds.fetch_add(statements.len() as u64, Ordering::Relaxed);
        let next = move || {
            seed = seed.wrapping_add(1);
            (command_time(&core), seed)
        };
        let streamed = match (&statements[..], &kind) {
            ([only], CallKind::Stream) if !is_brief && is_query(&only.sql) => {
                Some(only.sql.clone())
            }
            _ => None,
        };
        let work = move |call: &mut Call| match read_only {
            true => Ok(call.read(&statements, &kind)),
            false => call.run_speculatively(statements, kind, next),
        };
        let done = match streamed {
            Some(sql) => boxed(self.stream(progress, sql, call, work)).await,
            None => self.work(is_brief, move || work(&mut call)).await,
        };
        let done = match done {
            // INSERT OR ROLLBACK ends the transaction, perhaps because of a predecessor's row.
            Err(error) if error.kind() == ErrorKind::Constraint => {
                boxed(self.discard(std::mem::take(progress))).await.and(Err(error))
            }
            done => done,
        };
        let done = done.inspect_err(|error| self.snapshot_ended(error))?;

        progress.record(done.recorded);
        progress.needs_lock |= done.needs_lock;
        match savepoint {
            Some((StepKind::Savepoint, number)) => progress.savepoints.push(number),
            Some(_) => _ = progress.savepoints.pop(),
            None => {}
        }
        self.send_chunks(progress).await?;
        done.error.map_or(Ok(done.results), Err)
    }

    /// Whether to take the write lock before `statements` run.
    fn is_lock_due(
        &self,
        progress: &mut Progress,
        statements: &[Statement],
        kind: &CallKind,
    ) -> bool {
        let writes =
            *kind != CallKind::Read && statements.iter().any(|s| Verb::of(&s.sql) != Verb::Read);
        let bytes: usize = statements.iter().map(|s| s.size() + RECORD_OVERHEAD).sum();
        let count = progress.recorded.len() + statements.len() + SAVEPOINTS;
        if check_size(progress.bytes + bytes, count).is_err() {
            if writes || progress.has_writes {
                return true;
            }
            progress.summarize_reads();
        }
        match self.options.mode {
            _ if matches!(kind, CallKind::Repeated(_)) => true,
            TransactionMode::Optimistic => false,
            TransactionMode::Deferred => writes,
            TransactionMode::Immediate => true,
        }
    }

    async fn begin_unlocked(self: &Arc<Self>, progress: &mut Progress) -> Result<()> {
        self.catch_up().await?;
        progress.version = self.node.core()?.consensus.database().data_version();
        let snapshot = self.take_snapshot(ReadKind::Snapshot, &self.cancel).await?;
        if self.is_unlimited() {
            snapshot.protect();
        }
        progress.snapshot = Some(snapshot);
        self.start_clock();
        Ok(())
    }

    /// Waits until the local replica meets the transaction's consistency level.
    pub(super) async fn catch_up(&self) -> Result<()> {
        let (core, consistency, timeout) =
            (self.node.core()?, self.options.consistency, self.options.timeout);
        let options = ReadOptions { consistency, timeout, ..ReadOptions::default() };
        let caught_up = async {
            let deadline =
                self.node.catch_up(core, &self.node.begin_read(&options), &options).await?;
            core.replica.wait_applied(self.after, deadline).await
        };
        self.cancel.unless(caught_up).await
    }

    /// Takes a snapshot that `cancel` releases, and checks the idempotency key on it.
    pub(super) async fn take_snapshot(
        &self,
        kind: ReadKind,
        cancel: &Cancel,
    ) -> Result<Arc<Snapshot>> {
        let (core, deadline) = (self.node.core()?.clone(), self.limits().deadline);
        let (speculative, key, cancel) = (!self.options.read_only, self.key, cancel.clone());
        let key = key.map(|key| match core.replica.identity.token() {
            Some(token) => Key { name: scoped_id(token.device_id, &key.name), ..key },
            None => key,
        });
        let readers = core.consensus.database().readers().clone();
        let inline =
            (speculative && key.is_none()).then(|| readers.try_snapshot(kind, deadline, &cancel));
        let snapshot = match inline.flatten() {
            Some(snapshot) => snapshot,
            None => {
                let permit = readers.admit(kind, deadline).await?;
                let take = move || {
                    let snapshot = readers.snapshot(speculative, deadline, &cancel, permit)?;
                    let settled = key
                        .map(|key| snapshot.settled(&key, command_time(&core), deadline, &cancel));
                    settled.transpose()?.flatten().map_or(Ok(snapshot), Err)
                };
                match self.work(false, take).await {
                    Err(error) if error.code() == "CONFIG_KEY_COMMITTED" => {
                        return Err(boxed(self.acknowledge_key(error, deadline)).await);
                    }
                    snapshot => snapshot?,
                }
            }
        };
        if !InjectedBug::ForgetTransactionReads.is_active() {
            self.node.record_read(snapshot.index());
        }
        Ok(Arc::new(snapshot))
    }

    /// Returns `committed` once every node's reads include the transaction with this key. The caller
    /// treats that error as success, although the first attempt may still be waiting.
    async fn acknowledge_key(&self, committed: Error, deadline: Instant) -> Error {
        let acknowledged = async {
            let core = self.node.core()?;
            let index = core.consensus.database().visible_index();
            match InjectedBug::AcknowledgeKeyLocally.is_active() {
                true => Ok(()),
                false => core.writes.acknowledge(index, deadline).await,
            }
        };
        self.cancel.unless(acknowledged).await.err().unwrap_or(committed)
    }

    /// Whether the size of the database and of the WAL must not end the transaction.
    pub(super) fn is_unlimited(&self) -> bool {
        self.options.long_running || self.busy_timeout.lock().is_some()
    }

    pub(super) fn call(&self, snapshot: Arc<Snapshot>, is_locked: bool) -> Call {
        let callbacks = self.callbacks.lock().clone();
        let options =
            RunOptions { callbacks, long_running: self.is_unlimited(), ..RunOptions::default() };
        Call {
            snapshot,
            options,
            is_locked,
            deadline: self.deadline(),
            cancel: self.cancel.clone(),
        }
    }

    /// Starts `work` on this thread if it `is_brief`, and otherwise on a blocking one.
    pub(super) fn work<T: Send + 'static, F: FnOnce() -> Result<T> + Send + 'static>(
        &self,
        is_brief: bool,
        work: F,
    ) -> impl Future<Output = Result<T>> + use<T, F> {
        let read_guard = self.node.reads().token();
        let work = move || {
            let _guards = (read_guard, StandardFloats::new());
            work()
        };
        match is_brief {
            true => std::future::ready(work()).left_future(),
            false => blocking::run(work)
                .map(|done| done.unwrap_or_else(|e| Err(Error::closed().with_source(e))))
                .right_future(),
        }
    }

    /// No further statement can run. Earlier work can commit if only the snapshot was released.
    pub(super) fn snapshot_ended(&self, error: &Error) {
        self.record_conflict(error);
        if !is_snapshot_gone(error) {
            self.abort(rolled_back(error));
        }
    }

    pub(super) async fn send_chunks(&self, progress: &mut Progress) -> Result<()> {
        progress.send_chunks(|| self.limits()).await.map_err(|error| {
            let lost =
                lock_lost(format_args!("a part of it could not be replicated ({})", error.code()));
            self.abort(lost.clone());
            lost.with_source(error)
        })
    }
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
