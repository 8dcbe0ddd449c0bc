//! [`Snapshot`]: one state of the database, held between the calls of a transaction.
//!
//! A snapshot keeps the WAL from being reset. Like a stream, it is evicted when a checkpoint or a
//! page image can wait no longer, unless it is protected.

use std::sync::atomic::{Ordering, fence};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Instant;

use quorumlite_base::cancel::{Cancel, ListenerGuard};
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_base::sync::Mutex;
use rusqlite::Connection;

use crate::exec::connection::open_snapshot_reader;
use crate::exec::describe::{StatementInfo, describe};
use crate::exec::{execute, foreign_keys};
use crate::policy::analyze;
use crate::policy::request::Role;
use crate::read::admission::ReadKind;
use crate::read::checkout::PooledConnection;
use crate::read::permits::Permit;
use crate::read::pool::{LastUsed, Shared};
use crate::read::reader::Reader;
use crate::read::readers::Readers;
use crate::runtime::active_read::ActiveRead;
use crate::runtime::callbacks::Callbacks;
use crate::runtime::command_context::CommandContext;
use crate::runtime::error::Failure;
use crate::runtime::internal;
use crate::runtime::internal::node_error;
use crate::speculative::executor::{RunOptions, SpeculativeExecutor, SpeculativeOutcome};
use crate::state::keys::Key;
use crate::vfs::overlay;
use crate::vfs::wal_index::WalState;

/// Released when dropped.
pub struct Snapshot(Arc<SnapshotInner>);

struct SnapshotInner {
    readers: Readers,
    /// A lower bound on the snapshot's log index.
    index: u64,
    registered: u64,
    used: LastUsed,
    cancel: Cancel,
    state: Mutex<State>,
    /// The WAL state that the transaction reads.
    log: OnceLock<WalState>,
    shared_readers: Mutex<SnapshotReaders>,
    cancel_readers: Cancel,
    _listener: ListenerGuard,
}

/// The streams that read a snapshot on their own connections.
#[derive(Default)]
struct SnapshotReaders {
    count: usize,
    /// Kept until they finish, or their pages could be overwritten.
    pinned: Option<Box<PinnedConnection>>,
}

/// Lets a stream read a transaction's snapshot, which stays pinned until this is dropped.
pub struct SnapshotReader(Arc<SnapshotInner>);

enum State {
    /// The snapshot is being taken.
    Starting,
    Active(Box<PinnedConnection>),
    Ended(Error),
}

/// The resources that a snapshot holds.
struct PinnedConnection {
    reader: Reader,
    /// The connection may return to the pool.
    is_reusable: bool,
    /// Released after the connection. A protected snapshot has none.
    permit: Option<Permit>,
}

impl Readers {
    /// Takes a snapshot, on which statements may write if it is `speculative`. `cancel` releases
    /// it.
    ///
    /// # Errors
    /// As [`Readers::read`].
    pub fn snapshot(
        &self,
        speculative: bool,
        deadline: Instant,
        cancel: &Cancel,
        permit: Permit,
    ) -> Result<Snapshot> {
        let held = self.register(cancel);
        let is_lock_holder = self.0.admission.queue(ReadKind::LockHolder).has_issued(&permit);
        let pooled = self.checkout_for(speculative, is_lock_holder, deadline, &held.cancel)?;
        self.hold(held, pooled, speculative, permit)
    }

    /// Takes a speculative snapshot without blocking. `None` unless a permit of `kind` and a
    /// speculative connection are free.
    pub fn try_snapshot(
        &self,
        kind: ReadKind,
        deadline: Instant,
        cancel: &Cancel,
    ) -> Option<Snapshot> {
        let permit = self.0.admission.queue(kind).try_permit()?;
        let held = self.register(cancel);
        let pooled =
            self.try_checkout(|reader| reader.speculative.is_some(), deadline, &held.cancel)?;
        self.hold(held, pooled, true, permit).ok()
    }

    fn register(&self, cancel: &Cancel) -> Arc<SnapshotInner> {
        let cancel = Cancel::child([cancel, &self.0.closing]);
        // Load this first, so that the snapshot is at least as new.
        let index = self.0.applied.load(Ordering::Acquire);
        let used = LastUsed::new(Mutex::new(Some(env::now())));
        Arc::new_cyclic(|held: &Weak<SnapshotInner>| {
            let held = held.clone();
            let wake: Arc<dyn Fn() + Send + Sync> = Arc::new(move || {
                if let Some(held) = held.upgrade() {
                    held.evict();
                }
            });
            SnapshotInner {
                readers: self.clone(),
                index,
                // Register before taking a connection, so that a gate always finds its holder.
                registered: self.0.add_snapshot(wake.clone(), used.clone()),
                used: used.clone(),
                _listener: cancel.listen(wake),
                cancel: cancel.clone(),
                state: Mutex::new(State::Starting),
                log: OnceLock::new(),
                shared_readers: Mutex::default(),
                cancel_readers: Cancel::new(),
            }
        })
    }

    fn hold(
        &self,
        held: Arc<SnapshotInner>,
        mut pooled: PooledConnection<'_>,
        speculative: bool,
        permit: Permit,
    ) -> Result<Snapshot> {
        match self.begin(&mut pooled.reader, speculative) {
            Ok(log) => {
                // This is the only place that sets it.
                _ = held.log.set(log);
                let pinned = PinnedConnection {
                    reader: pooled.keep(),
                    is_reusable: true,
                    permit: Some(permit),
                };
                *held.state.lock() = State::Active(Box::new(pinned));
            }
            Err(error) => {
                return Err(pooled.failed(Failure::Node(error)).unwrap_or_else(evicted));
            }
        }
        held.evict_if_requested();
        Ok(Snapshot(held))
    }

    /// Begins the read transaction and returns its WAL state.
    fn begin(&self, reader: &mut Reader, speculative: bool) -> Result<WalState> {
        // Load this first, so that the snapshot's statistics are at least as new.
        let statistics = self.0.statistics.load(Ordering::Acquire);
        let log = loop {
            let before = WalState::of(&reader.conn)?;
            internal::run(&reader.conn, "BEGIN")?;
            // The first read takes the snapshot.
            internal::with(&reader.conn, "SELECT 1 FROM sqlite_schema LIMIT 1", |s| s.exists([]))?;
            // Use the later state: frames checkpointed by now may be overwritten in the WAL.
            let after = WalState::of(&reader.conn)?;
            if speculative || after.is_same(&before) {
                break after;
            }
            // A commit came in between, so the snapshot could be either state.
            internal::run(&reader.conn, "ROLLBACK")?;
            if ActiveRead::should_stop() {
                return Err(node_error("SQLITE_INTERRUPT", "interrupted"));
            }
        };
        if !speculative {
            return Ok(log);
        }
        if reader.speculative.is_none() {
            let interrupt = self.0.interrupt.clone();
            let should_stop =
                move || interrupt.load(Ordering::Relaxed) || ActiveRead::should_stop();
            reader.speculative =
                Some(SpeculativeExecutor::open(&self.0.path, &reader.conn, should_stop)?.into());
            self.0.check_names()?;
        }
        reader
            .speculative
            .as_mut()
            .map_or(Ok(log), |speculative| speculative.begin(&reader.conn, statistics))
    }
}

impl Snapshot {
    /// A lower bound on the snapshot's log index.
    pub fn index(&self) -> u64 {
        self.0.index
    }

    /// Keeps checkpoints, page images and other transactions from evicting the snapshot. Replacing
    /// the database still evicts it. The caller must end it once it is idle for too long.
    /// Idempotent; call it between statements.
    pub fn protect(&self) {
        self.0.readers.0.protect(self.0.registered);
        // Waiting transactions can no longer reclaim the permit, and its holder may wait for them.
        if let Some(State::Active(pinned)) = self.0.state.try_lock().as_deref_mut() {
            pinned.permit = None;
        }
        self.0.evict_if_requested();
    }

    /// Runs a query on the snapshot.
    ///
    /// # Errors
    /// As [`Readers::read`], or the reason why the snapshot ended.
    pub fn read(&self, statement: &Statement, deadline: Instant, cancel: &Cancel) -> Result<Rows> {
        self.0.with(deadline, cancel, |reader| match execute::read(&reader.conn, statement) {
            Ok(rows) => Ok(Ok(rows)),
            Err(Failure::Statement(error)) => Ok(Err(error)),
            Err(Failure::Node(error)) => Err(Failure::Node(error)),
        })?
    }

    /// The error to report if a transaction with this idempotency key has already committed.
    ///
    /// # Errors
    /// As [`Snapshot::read`].
    pub fn settled(
        &self,
        key: &Key,
        now: i64,
        deadline: Instant,
        cancel: &Cancel,
    ) -> Result<Option<Error>> {
        self.0
            .with(deadline, cancel, |reader| key.settled(&reader.conn, now).map_err(Failure::Node))
    }

    /// Executes a statement speculatively.
    ///
    /// # Errors
    /// Only those that end the transaction: a rollback by the statement, the deadline, cancellation
    /// or eviction.
    pub fn run(
        &self,
        statement: &Statement,
        options: &RunOptions,
        (timestamp_us, seed): (i64, u64),
        deadline: Instant,
        cancel: &Cancel,
    ) -> Result<SpeculativeOutcome> {
        let context = CommandContext { timestamp_us, seed };
        self.speculate(deadline, cancel, |speculative| speculative.run(statement, options, context))
    }

    /// Whether [`Snapshot::run`] is known to finish immediately, and so may run inline.
    pub fn is_brief(&self, statement: &Statement) -> bool {
        let state = self.0.state.try_lock().filter(|_| !ActiveRead::is_active());
        matches!(state.as_deref(), Some(State::Active(pinned)) if pinned.reader.is_brief(statement))
    }

    /// A statement's parameters and columns.
    ///
    /// # Errors
    /// As [`Snapshot::run`], or the statement's own error, which leaves the transaction open.
    pub fn describe(
        &self,
        statement: &Statement,
        callbacks: &Callbacks,
        deadline: Instant,
        cancel: &Cancel,
    ) -> Result<StatementInfo> {
        self.0.with(deadline, cancel, |reader| {
            let (conn, role) = match &mut reader.speculative {
                Some(speculative) => {
                    speculative.configure(statement.settings)?;
                    (speculative.connection(), Role::Writer)
                }
                None => (&reader.conn, Role::Reader),
            };
            match describe(conn, statement, callbacks, role) {
                Err(Failure::Statement(error)) => Ok(Err(error)),
                Err(Failure::Node(error)) => Err(Failure::Node(error)),
                Ok(info) => Ok(Ok(info)),
            }
        })?
    }

    /// The error for COMMIT if a deferred foreign key is violated. `None` if the snapshot has ended.
    pub fn deferred_violation(&self) -> Option<Error> {
        self.briefly(|speculative| foreign_keys::deferred_violation(speculative.connection()))?
    }

    /// Prepares the snapshot for another transaction, which sees this one's changes. Returns false
    /// if that is not possible.
    pub fn begin_next(&self) -> bool {
        self.briefly(SpeculativeExecutor::begin_next) == Some(true)
    }

    /// Whether the snapshot has not ended.
    pub fn is_active(&self) -> bool {
        self.briefly(|_| Ok(())).is_some()
    }

    fn briefly<T>(&self, work: impl FnOnce(&mut SpeculativeExecutor) -> Result<T>) -> Option<T> {
        let work = |speculative: &mut _| work(speculative).map_err(Failure::Node);
        self.speculate(env::now() + env::FOREVER, &self.0.cancel, work).ok()
    }

    /// Opens a savepoint.
    pub fn savepoint(&self, deadline: Instant, cancel: &Cancel) -> Result<()> {
        self.speculate(deadline, cancel, |speculative| {
            speculative.savepoint().map_err(Failure::Node)
        })
    }

    /// Rolls back to the last savepoint and releases it.
    pub fn rollback_to_savepoint(&self, deadline: Instant, cancel: &Cancel) -> Result<()> {
        self.speculate(deadline, cancel, |speculative| speculative.rollback_to_savepoint())
    }

    /// Releases the last savepoint.
    pub fn release_savepoint(&self, deadline: Instant, cancel: &Cancel) -> Result<()> {
        self.speculate(deadline, cancel, |speculative| {
            speculative.release_savepoint().map_err(Failure::Node)
        })
    }

    fn speculate<T>(
        &self,
        deadline: Instant,
        cancel: &Cancel,
        work: impl FnOnce(&mut SpeculativeExecutor) -> Result<T, Failure>,
    ) -> Result<T> {
        self.0.with(deadline, cancel, |reader| match &mut reader.speculative {
            Some(speculative) => work(speculative),
            None => Err(Failure::Node(evicted())),
        })
    }

    /// Calls `work`, which reads the snapshot on another connection, without the speculative
    /// writes.
    ///
    /// # Errors
    /// As [`Snapshot::describe`].
    pub(crate) fn host<T>(
        &self,
        deadline: Instant,
        cancel: &Cancel,
        work: impl FnOnce(&Shared, &Reader, &WalState) -> Result<T, Failure>,
    ) -> Result<T> {
        let log = self.0.log.get().ok_or_else(evicted)?;
        self.0.with(deadline, cancel, |reader| match work(&self.0.readers.0, reader, log) {
            Err(Failure::Statement(error)) => Ok(Err(error)),
            done => done.map(Ok),
        })?
    }

    /// Adds a reader to the snapshot of a read-only transaction.
    ///
    /// # Errors
    /// The reason why the snapshot ended.
    pub fn snapshot_reader(&self) -> Result<SnapshotReader> {
        let state = self.0.state.lock();
        if let State::Ended(error) = &*state {
            return Err(error.clone());
        }
        self.0.shared_readers.lock().count += 1;
        *self.0.used.lock() = None;
        Ok(SnapshotReader(self.0.clone()))
    }

    /// Cancels all [`SnapshotReader`]s with `reason`.
    pub fn cancel_readers(&self, reason: Error) {
        self.0.cancel_readers.fail(reason);
    }

    /// Releases the snapshot. Later calls fail with `reason`.
    pub fn end(&self, reason: Error) {
        let pinned = self.0.state.lock().end(reason);
        self.0.end(pinned);
    }
}

impl Drop for Snapshot {
    /// Ends the snapshot even if readers remain.
    fn drop(&mut self) {
        self.end(Error::closed());
    }
}

impl SnapshotReader {
    /// Opens another connection on the snapshot.
    ///
    /// # Errors
    /// As [`Snapshot::read`].
    pub(crate) fn connect(&self, deadline: Instant, cancel: &Cancel) -> Result<Connection> {
        let held = &*self.0;
        let log = held.log.get().ok_or_else(evicted)?;
        // A failure to connect leaves the transaction open.
        held.with(deadline, cancel, |reader| Ok(held.connect(reader, log)))?
    }

    /// A lower bound on the snapshot's log index.
    pub(crate) fn index(&self) -> u64 {
        self.0.index
    }

    /// Fires when the snapshot ends.
    pub(crate) fn cancel_readers(&self) -> &Cancel {
        &self.0.cancel_readers
    }
}

impl Drop for SnapshotReader {
    fn drop(&mut self) {
        let mut shared_readers = self.0.shared_readers.lock();
        shared_readers.count -= 1;
        let mut pinned = None;
        if shared_readers.count == 0 {
            *self.0.used.lock() = Some(env::now());
            pinned = shared_readers.pinned.take();
        }
        drop(shared_readers);
        if let Some(pinned) = pinned {
            self.0.release(*pinned);
        }
    }
}

impl State {
    /// Returns the pinned connection, if there is one.
    fn end(&mut self, reason: Error) -> Option<Box<PinnedConnection>> {
        match std::mem::replace(self, State::Ended(reason)) {
            State::Active(pinned) => Some(pinned),
            State::Starting => None,
            // Keep the first reason.
            ended @ State::Ended(_) => {
                *self = ended;
                None
            }
        }
    }
}

impl SnapshotInner {
    /// Calls `work` with the connection. Any error ends the transaction.
    fn with<T>(
        &self,
        deadline: Instant,
        cancel: &Cancel,
        work: impl FnOnce(&mut Reader) -> Result<T, Failure>,
    ) -> Result<T> {
        let mut state = self.state.lock();
        let reader = match &mut *state {
            State::Active(pinned) => &mut pinned.reader,
            State::Ended(error) => return Err(error.clone()),
            State::Starting => return Err(evicted()),
        };
        let cancel =
            if cancel.is(&self.cancel) { cancel } else { &Cancel::child([cancel, &self.cancel]) };
        let running = ActiveRead::begin(deadline, cancel);
        let result = work(reader);
        let result = self.readers.0.check_sound().map_err(Failure::Node).and(result);
        drop(running);
        if self.shared_readers.lock().count == 0 {
            *self.used.lock() = Some(env::now());
        }
        let error = match result {
            Ok(value) => {
                drop(state);
                self.evict_if_requested();
                return Ok(value);
            }
            Err(Failure::Statement(error)) => error,
            Err(Failure::Node(error)) if error.code() == "SQLITE_INTERRUPT" => {
                let timed_out = || (env::now() >= deadline).then(timed_out);
                cancel.reason().or_else(timed_out).unwrap_or_else(evicted)
            }
            Err(Failure::Node(error)) => error,
        };
        // The connections' state is unknown, so they are not reused.
        let pinned = state.end(error.clone());
        drop(state);
        self.end(pinned.map(|pinned| Box::new(PinnedConnection { is_reusable: false, ..*pinned })));
        Err(error)
    }

    /// Performs an eviction that was requested while the connection was in use.
    fn evict_if_requested(&self) {
        fence(Ordering::SeqCst);
        if self.readers.0.interrupt.load(Ordering::Relaxed) || self.cancel.ended() {
            self.evict();
        }
    }

    /// Releases the snapshot unless it is in use, in which case its user checks afterwards.
    fn evict(&self) {
        fence(Ordering::SeqCst);
        let Some(mut state) = self.state.try_lock() else { return };
        let reason = self.cancel.reason().unwrap_or_else(evicted);
        let pinned = state.end(reason);
        drop(state);
        self.end(pinned);
    }

    fn connect(&self, reader: &Reader, log: &WalState) -> Result<Connection> {
        let prepare =
            |conn: &mut Connection| overlay::index_of(conn)?.copy_state(&reader.conn, log);
        let opened =
            self.readers.0.connect_by(false, |path| open_snapshot_reader(path, prepare))?;
        reader.switches.apply_to(&opened.conn)?;
        analyze::reload(&opened.conn)?;
        Ok(opened.conn)
    }

    /// Releases an ended snapshot's connection once it has no readers.
    fn end(&self, pinned: Option<Box<PinnedConnection>>) {
        let Some(pinned) = pinned else { return };
        let mut shared_readers = self.shared_readers.lock();
        if shared_readers.count == 0 {
            drop(shared_readers);
            return self.release(*pinned);
        }
        shared_readers.pinned = Some(pinned);
        drop(shared_readers);
        if let State::Ended(reason) = &*self.state.lock() {
            self.cancel_readers.fail(reason.clone());
        }
    }

    fn release(&self, pinned: PinnedConnection) {
        let PinnedConnection { reader, is_reusable, permit } = pinned;
        let mut reader = is_reusable.then_some(reader);
        if let Some(Reader { speculative, conn, .. }) = &mut reader {
            speculative.take_if(|speculative| speculative.spilled_pages() > 0);
            let speculative =
                speculative.as_deref_mut().map_or(Ok(()), SpeculativeExecutor::roll_back);
            if let Err(error) = speculative.and_then(|()| internal::run(conn, "ROLLBACK")) {
                tracing::warn!(%error, "closing a connection whose rollback failed");
                reader = None;
            }
        }
        self.readers.0.remove_stream(self.registered);
        self.readers.release(reader);
        drop(permit);
    }
}

impl Drop for SnapshotInner {
    fn drop(&mut self) {
        self.readers.0.remove_stream(self.registered);
        let pinned = self.state.lock().end(Error::closed());
        self.end(pinned);
    }
}

fn timed_out() -> Error {
    Error::new(
        ErrorKind::Timeout,
        "TIMEOUT",
        "a statement timed out, so the transaction was rolled back: do less work per statement, \
         or increase the timeout",
    )
}

/// The error after eviction by a checkpoint, a page image or waiting transactions.
fn evicted() -> Error {
    Error::new(
        ErrorKind::Conflict,
        "CONFLICT_SNAPSHOT_GONE",
        "the transaction took so long that its snapshot was released: SQLite's write-ahead log \
         grew too large meanwhile, a backup or another node needed a copy, or other transactions \
         were waiting. Run it again, and keep it short",
    )
}
