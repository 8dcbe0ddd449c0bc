//! [`SharedConnection`]: the SQLite connection behind a session, a transaction or a stream. It is
//! in the caller's process, whether or not that owns the node.
//!
//! [`State`] is the connection itself, and its methods block. This module adapts it to callers. Each
//! call first waits without a thread ([`admission`]). It then runs on the thread of a synchronous
//! caller, or else on a worker, unless it is short enough for an event loop ([`inline`]).
//!
//! A transaction either holds the write lock and commits its pages, or is optimistic and
//! sends its [`record`] to the leader ([`commit`]).

mod admission;
mod commit;
mod inline;
mod migrating;
mod options;
mod record;
mod result;
pub(crate) mod row_stream;
mod spool;
mod state;
mod statements;
mod stream;
mod timeouts;
mod transaction;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use quorumlite_base::boxed::boxed;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::{self, caller};
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::statement::Statement;
use quorumlite_base::sync::Mutex;
use quorumlite_sqlite::{Limits, Permit};

pub(crate) use self::admission::Intent;
pub use self::options::{TransactionMode, TransactionOptions};
pub use self::result::TransactionResult;
pub(crate) use self::state::Unchecked;
pub(crate) use self::state::{Purpose, State, Status};
pub(crate) use self::stream::{STREAM_IDLE, query_stream};
use crate::backend::{Backend, Start};

/// Clones share the connection, which runs one call at a time. Dropping the last one rolls back.
#[derive(Clone)]
pub(crate) struct SharedConnection(Arc<Inner>);

struct Inner {
    node: Backend,
    state: Arc<tokio::sync::Mutex<State>>,
    /// The state after the last call, for callers that cannot wait.
    status: Mutex<Status>,
    /// Cancelled when this or the node is closed. Only a session can be closed by itself.
    closed: Option<Cancel>,
    /// It waits for [`Start::start`]. A call publishes `status` before it reads this, and `start`
    /// clears this before it reads `status`, so one of them sees an open transaction.
    is_deferred: AtomicBool,
}

/// Ends the statement and the transaction of a caller that has stopped waiting.
struct Abandon<'a>(Option<&'a Cancel>);

impl SharedConnection {
    /// This opens nothing yet. Every snapshot will include the log index `after`.
    pub(crate) fn new(
        node: &Backend,
        purpose: Purpose,
        options: TransactionOptions,
        after: u64,
    ) -> Result<SharedConnection> {
        node.check_open()?;
        let is_session = matches!(purpose, Purpose::Session { .. });
        let closed = is_session.then(|| Cancel::child([node.closing()]));
        let state = Arc::new(State::new(node, purpose, options, after)?.into());
        Ok(SharedConnection(Arc::new(Inner {
            node: node.clone(),
            state,
            status: Mutex::default(),
            closed,
            is_deferred: AtomicBool::new(false),
        })))
    }

    /// Cancelled when this or the node is closed.
    pub(crate) fn closed(&self) -> &Cancel {
        self.0.closed()
    }

    pub(crate) fn node(&self) -> &Backend {
        &self.0.node
    }

    pub(crate) fn status(&self) -> Status {
        self.0.status.lock().clone()
    }

    /// Why the transaction has ended, if it has failed.
    pub(crate) fn failure(&self) -> Option<Error> {
        self.0.status.lock().failure.clone()
    }

    pub(crate) fn in_transaction(&self) -> bool {
        self.0.status.lock().in_transaction
    }

    /// Runs `work` on a thread that may block, after the earlier calls.
    pub(crate) async fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut State, &Limits) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.call_to(Intent::Other, work).await
    }

    /// Fails with `CONFIG_DEADLOCK` if a write to `database` would wait for this connection.
    pub(crate) fn check_allows_write(&self, database: &Backend) -> Result<()> {
        if !self.0.status.lock().has_write_lock || !self.node().has_same_database(database) {
            return Ok(());
        }
        let message = "this write was called inside a transaction that holds the write lock of the \
                       same database, so it would wait for its own caller: write through the \
                       transaction, or after it has ended";
        Err(Error::new(ErrorCode::ConfigDeadlock, message))
    }

    /// As [`SharedConnection::call`], for `work` that may have to wait for the write lock.
    pub(crate) async fn call_to<T: Send + 'static>(
        &self,
        intent: Intent,
        work: impl FnOnce(&mut State, &Limits) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        if caller::may_block().await
            && let Some(mut state) = self.try_admit()
        {
            return self.run_here(&mut state, work);
        }
        // Keeps the future small for the calls above.
        boxed(self.wait_and_run(intent, work)).await
    }

    /// Runs `statement` on this thread, if it needs no waiting. A caller that may block does that
    /// with `work`. On `None` it has had no effect.
    pub(crate) async fn run_at_once(
        &self,
        statement: &Statement,
        work: impl FnOnce(&mut State, &Limits) -> Result<TransactionResult>,
    ) -> Option<Result<TransactionResult>> {
        if caller::may_block().await {
            let mut state = self.try_admit()?;
            return Some(self.run_here(&mut state, work));
        }
        // A task that only runs such statements must let others run.
        tokio::task::coop::consume_budget().await;
        let mut state = self.try_lock()?;
        let result = state.run_inline(statement, self.closed())?;
        self.0.end_call(&mut state);
        Some(result)
    }

    /// As [`SharedConnection::call`], for `work` that only ends a transaction.
    pub(crate) async fn end<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut State, &Limits) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        if let Some(mut state) = self.try_lock()
            && state.may_end_inline()
        {
            return self.run_here(&mut state, |state, limits| {
                state.without_blocking(|state| work(state, limits))
            });
        }
        self.call(work).await
    }

    fn run_here<T>(
        &self,
        state: &mut State,
        work: impl FnOnce(&mut State, &Limits) -> Result<T>,
    ) -> Result<T> {
        let _in_flight = self.0.node.writes().token();
        let limits = state.limits(self.closed());
        let mut abandon = Abandon(Some(&limits.cancel));
        let was_running = state.is_running();
        let result = self.0.run(state, &limits, was_running, work);
        abandon.0 = None;
        result
    }

    async fn wait_and_run<T: Send + 'static>(
        &self,
        intent: Intent,
        work: impl FnOnce(&mut State, &Limits) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let inner = self.0.clone();
        let in_flight = self.0.node.writes().token();
        let mut state = inner.state.clone().lock_owned().await;
        if inner.closed().ended() {
            inner.node.check_open()?;
            return Err(Error::new(ErrorCode::Closed, "the session is closed: open another one"));
        }
        let thread = inner.admit(&mut state, intent).await?;
        let limits = state.limits(inner.closed());
        let was_running = state.is_running();
        let cancel = limits.cancel.clone();
        let mut abandon = Abandon(Some(&cancel));
        let result = caller::run(move || {
            let _thread = thread;
            let result = inner.run(&mut state, &limits, was_running, work);
            drop(in_flight);
            result
        });
        let result = result.await;
        abandon.0 = None;
        result
    }

    /// Returns `None` if a call is running or waiting, or if this is closed.
    fn try_lock(&self) -> Option<tokio::sync::MutexGuard<'_, State>> {
        self.0.state.try_lock().ok().filter(|_| !self.closed().ended())
    }

    /// The state for a caller that brings its own thread, unless that has to wait.
    fn try_admit(&self) -> Option<tokio::sync::MutexGuard<'_, State>> {
        let mut state = self.try_lock()?;
        state.try_admit().then_some(state)
    }

    /// Runs `work` on this thread, unless a call is running.
    pub(crate) fn try_call<T>(&self, work: impl FnOnce(&mut State) -> Option<T>) -> Option<T> {
        work(&mut *self.try_lock()?)
    }

    /// Cancels the running call of a session, rolls back, and releases the connection.
    pub(crate) async fn close(&self) {
        if let Some(closed) = &self.0.closed {
            closed.cancel();
        }
        let mut state = self.0.state.lock().await;
        state.release();
        *self.0.status.lock() = Status { in_transaction: false, ..state.status() };
    }
}

impl Inner {
    fn closed(&self) -> &Cancel {
        self.closed.as_ref().unwrap_or_else(|| self.node.closing())
    }

    /// A transaction that cannot begin has failed, so that it does not continue without its start.
    async fn admit(&self, state: &mut State, intent: Intent) -> Result<Option<Permit>> {
        // The holder of the write lock must not wait for those who wait for it.
        if state.has_lock() {
            return Ok(None);
        }
        let admitted = self.closed().unless(boxed(state.admit(intent))).await;
        if let Err(error) = &admitted
            && !state.is_session()
            && state.open.is_none()
        {
            state.failure.get_or_insert_with(|| error.clone());
            *self.status.lock() = state.status();
        }
        admitted
    }

    /// Runs one call, and records what has become of the transaction. That `was_running` if it was
    /// open and not cancelled when the call was admitted.
    fn run<T>(
        self: &Arc<Self>,
        state: &mut State,
        limits: &Limits,
        was_running: bool,
        work: impl FnOnce(&mut State, &Limits) -> Result<T>,
    ) -> Result<T> {
        let result = work(state, limits);
        if caller::has_stopped() {
            limits.cancel.fail(abandoned());
        }
        state.end_turn(result.as_ref().err());
        // Nobody receives this result, so the next call must report that the transaction has ended.
        if was_running && result.is_err() && state.transaction().is_none() && limits.cancel.ended()
        {
            // A commit with an unknown outcome must not be reported as rolled back.
            let unknown = result.as_ref().err().filter(|error| error.maybe_applied());
            state.failure = unknown.cloned().or_else(|| limits.cancel.reason());
        }
        self.end_call(state);
        result
    }

    fn end_call(self: &Arc<Self>, state: &mut State) {
        let needs_watch = state.end_call();
        if !state.has_same_status() {
            *self.status.lock() = state.status();
        }
        if needs_watch && !self.is_deferred.load(Relaxed) {
            self.is_deferred.store(true, Relaxed);
            self.node.sql().deferred.add(self.node.runtime(), Arc::<Inner>::downgrade(self));
        }
    }
}

impl Start for Inner {
    fn start(self: Arc<Self>) {
        self.is_deferred.store(false, Relaxed);
        let status = self.status.lock();
        let is_open = status.in_transaction && status.failure.is_none();
        drop(status);
        if is_open {
            env::spawn(timeouts::watch(Arc::downgrade(&self.state)));
        }
    }
}

impl Drop for Abandon<'_> {
    fn drop(&mut self) {
        if let Some(cancel) = self.0 {
            cancel.fail(abandoned());
        }
    }
}

fn abandoned() -> Error {
    let message = "a statement of the transaction was cancelled while it ran, which rolled it back: \
                   begin another one";
    Error::new(ErrorCode::Cancelled, message)
}

/// Whether running the transaction again may succeed.
pub(crate) fn is_conflict(error: &Error) -> bool {
    error.kind() == ErrorKind::Conflict && error.retryable()
}
