//! [`LocalTransaction`]: a transaction on a node in this process.

use std::fmt;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::settings::ConnectionSettings;
use quorumlite_base::statement::{Params, Rows, Statement};
use quorumlite_base::sync::Mutex;
use quorumlite_cluster::ClusterCore;
use quorumlite_sqlite::callbacks::Callbacks;
use quorumlite_sqlite::{Key, SnapshotReader, StatementInfo};

use super::call::CallKind;
use super::clock::Clock;
use super::options::TransactionOptions;
use super::progress::{Progress, over};
use super::record::TransactionResult;
use crate::local::{LocalNode, ReadOptions};

/// Clones share their state. [`Transaction`](crate::Transaction) documents the public calls.
#[derive(Clone)]
pub(crate) struct LocalTransaction {
    pub(super) inner: Arc<Inner>,
}

pub(super) struct Inner {
    pub(super) node: LocalNode,
    pub(super) options: TransactionOptions,
    pub(super) key: Option<Key>,
    /// The snapshot must include this log index.
    pub(super) after: u64,
    /// The session's `PRAGMA busy_timeout`; `None` outside sessions.
    pub(super) busy_timeout: Mutex<Option<Duration>>,
    pub(super) cancel: Cancel,
    /// One statement at a time. Before using the snapshot, lock it through [`Inner::progress`].
    pub(super) progress: tokio::sync::Mutex<Progress>,
    /// The error for further statements, once the transaction has ended.
    over: Mutex<Option<Error>>,
    /// The log index of its conflict, if any; 0 if unknown.
    conflict: Mutex<Option<u64>>,
    /// The log index of its commit.
    pub(super) committed: OnceLock<u64>,
    /// The session's callbacks.
    pub(super) callbacks: Mutex<Callbacks>,
    pub(super) settings: Mutex<ConnectionSettings>,
    pub(super) clock: Mutex<Clock>,
    pub(super) seeds: AtomicU64,
}

impl LocalTransaction {
    /// As [`Node::begin`](crate::Node::begin), with a snapshot that includes the log index `after`.
    pub(crate) fn new(
        node: &LocalNode,
        options: TransactionOptions,
        after: u64,
    ) -> Result<LocalTransaction> {
        node.core()?;
        let seed = env::random::u64().map_err(|e| {
            let message = format!("cannot get random bytes from the operating system: {e}");
            Error::new(ErrorKind::Unavailable, "NO_RANDOMNESS", message)
        })?;
        let key = options.key.as_deref().map(Key::of_transaction).transpose()?;
        Ok(LocalTransaction {
            inner: Arc::new(Inner {
                key,
                cancel: Cancel::child([node.closing()]),
                node: node.clone(),
                options,
                after,
                busy_timeout: Mutex::new(None),
                progress: tokio::sync::Mutex::default(),
                over: Mutex::new(None),
                conflict: Mutex::new(None),
                committed: OnceLock::new(),
                callbacks: Mutex::default(),
                settings: Mutex::default(),
                clock: Mutex::new(Clock::new()),
                seeds: AtomicU64::new(seed),
            }),
        })
    }

    pub(crate) async fn query(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<Rows> {
        let mut results = self.run(vec![Statement::new(sql, params)], CallKind::Read).await?;
        Ok(results.pop().ok_or_else(over)?.take_rows())
    }

    pub(crate) async fn execute(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<TransactionResult> {
        let mut results = self.run(vec![Statement::new(sql, params)], CallKind::Write).await?;
        results.pop().ok_or_else(over)
    }

    pub(crate) async fn execute_batch<S: Into<Statement>>(
        &self,
        statements: impl IntoIterator<Item = S>,
    ) -> Result<Vec<TransactionResult>> {
        let statements: Vec<Statement> = statements.into_iter().map(Into::into).collect();
        if statements.is_empty() {
            self.inner.check()?;
            return Ok(Vec::new());
        }
        self.run(statements, CallKind::Write).await
    }

    pub(crate) fn index(&self) -> Option<u64> {
        self.inner.committed.get().copied()
    }

    /// Ends the transaction so that it cannot commit.
    pub(crate) fn fail(&self, cause: &Error) {
        self.inner.abort(rolled_back(cause));
    }

    /// Sets how long subsequent statements wait for a transaction of this node.
    pub(crate) fn set_busy_timeout(&self, timeout: Duration) {
        *self.inner.busy_timeout.lock() = Some(timeout);
    }

    /// Sets the callbacks for subsequent statements.
    pub(crate) fn set_callbacks(&self, callbacks: Callbacks) {
        *self.inner.callbacks.lock() = callbacks;
    }

    /// Sets the connection settings for subsequent statements.
    pub(crate) fn set_settings(&self, settings: ConnectionSettings) {
        *self.inner.settings.lock() = settings;
    }

    /// A token that cancels the running statement and the transaction.
    pub(crate) fn canceller(&self) -> Cancel {
        self.inner.cancel.clone()
    }

    /// Fails with the reason if the transaction has ended.
    pub(crate) fn check(&self) -> Result<()> {
        self.inner.check()
    }

    /// Whether the transaction has ended in a way that SQLite's can. An application does not expect
    /// to lose the write lock, and would continue with the rest of the transaction.
    pub(crate) fn has_ended(&self) -> bool {
        self.inner.over.lock().as_ref().is_some_and(|reason| !is_lock_lost(reason))
    }

    /// Returns a statement's parameters and columns, using this transaction's schema.
    pub(crate) fn describe(
        &self,
        statement: Statement,
        callbacks: Callbacks,
    ) -> Boxed<'_, Result<StatementInfo>> {
        boxed(async move {
            let inner = &self.inner;
            let progress = inner.progress().await;
            inner.check()?;
            let Some(snapshot) = progress.snapshot.clone() else {
                let (consistency, timeout) = (inner.options.consistency, inner.options.timeout);
                let cancel = Some(inner.cancel.clone());
                let options =
                    ReadOptions { consistency, timeout, cancel, ..ReadOptions::default() };
                return inner.node.describe(statement, callbacks, options).await;
            };
            let (deadline, cancel) = (inner.deadline(), inner.cancel.clone());
            let work =
                blocking::run(move || snapshot.describe(&statement, &callbacks, deadline, &cancel));
            work.await.unwrap_or_else(|e| Err(Error::closed().with_source(e)))
        })
    }

    /// A concurrent reader of this transaction's snapshot.
    pub(super) async fn snapshot_reader(&self) -> Result<SnapshotReader> {
        if self.inner.progress().await.snapshot.is_none() {
            self.run(Vec::new(), CallKind::Read).await?;
        }
        let progress = self.inner.progress().await;
        self.inner.check()?;
        progress.snapshot.as_ref().ok_or_else(over)?.snapshot_reader()
    }

    /// The log index of its conflict, if any.
    pub(crate) fn conflict(&self) -> Option<u64> {
        *self.inner.conflict.lock()
    }
}

impl Inner {
    /// Waits for earlier statements. A query whose rows are still being read spools the rest.
    pub(super) async fn progress(self: &Arc<Self>) -> tokio::sync::MutexGuard<'_, Progress> {
        let mut progress = self.progress.lock().await;
        if let Some(query) = &mut progress.query {
            let _running = self.running();
            query.backpressure = None;
            if let Err(error) = (&mut query.done).await {
                self.snapshot_ended(&error);
            }
            progress.query = None;
        }
        progress
    }

    /// Makes further statements fail with `reason`. The timer task releases the write lock.
    pub(super) fn abort(&self, reason: Error) {
        self.over.lock().get_or_insert(reason);
        self.cancel.cancel();
    }

    pub(super) fn check(&self) -> Result<()> {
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
            inner.abort(statement_cancelled());
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.clock.lock().stop();
    }
}

/// The value of `'now'`: the local clock, but never earlier than the last applied entry.
pub(super) fn command_time(core: &ClusterCore) -> i64 {
    let consensus = &core.consensus;
    let recorded = consensus.database().applied().timestamp_us;
    consensus.clock().stamp_us(recorded).max(recorded)
}

pub(crate) fn statement_cancelled() -> Error {
    Error::new(
        ErrorKind::Timeout,
        "CANCELLED",
        "a statement of the transaction was cancelled while it ran, which rolled it back: begin another one",
    )
}

const LOCK_LOST: &str = "BUSY_WRITE_LOCK_LOST";

pub(super) fn is_lock_lost(error: &Error) -> bool {
    error.code() == LOCK_LOST
}

pub(super) fn lock_lost(because: impl fmt::Display) -> Error {
    let message = format!(
        "the transaction lost the write lock, and nothing was applied: {because}. Roll it back \
         and run it again"
    );
    Error::new(ErrorKind::Busy, LOCK_LOST, message)
}

pub(crate) fn rolled_back(cause: &Error) -> Error {
    cause.clone().context("the transaction was rolled back by an earlier statement")
}

pub(crate) fn is_conflict(error: &Error) -> bool {
    error.kind() == ErrorKind::Conflict && error.retryable()
}
