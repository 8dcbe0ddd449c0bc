//! [`Snapshot`]: one state of the database, held from call to call, and what a transaction does on it.
//!
//! A state that is held keeps SQLite's write-ahead log from being emptied. So it gives way, as streams do, when
//! a checkpoint or a copy for another node cannot wait any longer, at once where nothing runs on it.

use std::sync::atomic::{Ordering, fence};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Instant;

use quorumlite_base::cancel::{Cancel, Listening};
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_base::sync::Mutex;
use rusqlite::Connection;

use crate::exec::connection::open_snapshot_reader;
use crate::exec::describe::{StatementInfo, describe};
use crate::exec::execute;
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
use crate::speculative::executor::{SpeculativeExecutor, SpeculativeOutcome};
use crate::state::keys::Key;
use crate::vfs::overlay;
use crate::vfs::wal_index::LogState;

/// See the module's documentation. Dropping it lets the state go.
pub struct Snapshot(Arc<SnapshotInner>);

struct SnapshotInner {
    readers: Readers,
    /// A log index that the state includes for certain.
    index: u64,
    registered: u64,
    used: LastUsed,
    cancel: Cancel,
    state: Mutex<State>,
    /// What SQLite's write-ahead log was like then; on trial, that of the state which is tried on.
    log: OnceLock<LogState>,
    shared_readers: Mutex<SnapshotReaders>,
    /// Ends what they read.
    cancel_readers: Cancel,
    _listening: Listening,
}

/// Those who read a state on connections of their own.
#[derive(Default)]
struct SnapshotReaders {
    count: usize,
    /// Has to wait for them: without it the pages that they read may be written over.
    pinned: Option<Box<PinnedConnection>>,
}

/// Somebody who reads the state of a snapshot beside what its transaction does, which is not let go before this is
/// dropped.
pub struct SnapshotReader(Arc<SnapshotInner>);

enum State {
    /// It is being taken.
    Begins,
    SnapshotInner(Box<PinnedConnection>),
    Ended(Error),
}

/// What a state takes for as long as it is held.
struct PinnedConnection {
    reader: Reader,
    /// Others may have the connection afterwards.
    is_reusable: bool,
    /// Free once the connection is.
    permit: Permit,
}

impl Readers {
    /// To be called before a transaction writes.
    ///
    /// # Errors
    /// `Busy` (`BUSY_TRANSACTIONS_MEMORY`) where those on this node have changed too much already.
    pub fn check_changed(&self) -> Result<()> {
        self.0.dirty_pages.check()
    }

    /// Holds the state of the database as it is now. `speculative`: statements may write on it. `cancel` lets it go.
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
        let pooled = self.checkout_for(speculative, deadline, &held.cancel)?;
        self.hold(held, pooled, speculative, permit)
    }

    /// As [`Readers::snapshot`] for a trial that begins with `first`, on a thread that must not wait. None unless a connection is
    /// at hand that knows the statement to be brief.
    pub fn try_snapshot(
        &self,
        first: &Statement,
        deadline: Instant,
        cancel: &Cancel,
    ) -> Option<Snapshot> {
        let permit = self.0.admission.queue(ReadKind::Snapshot).try_permit()?;
        let held = self.register(cancel);
        let pooled = self.try_checkout(|reader| reader.is_brief(first), deadline, &held.cancel)?;
        self.hold(held, pooled, true, permit).ok()
    }

    fn register(&self, cancel: &Cancel) -> Arc<SnapshotInner> {
        let cancel = Cancel::child([cancel, &self.0.closing]);
        // Loaded before the state is taken, which is at least as new.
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
                // Before it has a connection: a gate that wants it back finds it.
                registered: self.0.add_snapshot(wake.clone(), used.clone()),
                used: used.clone(),
                _listening: cancel.listen(wake),
                cancel: cancel.clone(),
                state: Mutex::new(State::Begins),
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
                // Nobody else has set it.
                _ = held.log.set(log);
                let pinned = PinnedConnection { reader: pooled.keep(), is_reusable: true, permit };
                *held.state.lock() = State::SnapshotInner(Box::new(pinned));
            }
            Err(error) => {
                return Err(pooled.failed(Failure::Node(error)).unwrap_or_else(evicted));
            }
        }
        held.evict_if_requested();
        Ok(Snapshot(held))
    }

    /// Takes the state, and says what the log was like then.
    fn begin(&self, reader: &mut Reader, speculative: bool) -> Result<LogState> {
        // Before the state, which may have newer ones than these and never older ones.
        let statistics = self.0.statistics.load(Ordering::Acquire);
        let log = loop {
            let before = LogState::of(&reader.conn)?;
            internal::run(&reader.conn, "BEGIN")?;
            // The first read takes the state.
            internal::with(&reader.conn, "SELECT 1 FROM sqlite_schema LIMIT 1", |s| s.exists([]))?;
            // After it: what is in the main file by now may be written over in the log.
            let after = LogState::of(&reader.conn)?;
            if speculative || after.is_same(&before) {
                break after;
            }
            // Somebody has committed in between, and nobody can tell which of the two states it is.
            internal::run(&reader.conn, "ROLLBACK")?;
            if ActiveRead::must_end() {
                return Err(node_error("SQLITE_INTERRUPT", "interrupted"));
            }
        };
        if !speculative {
            return Ok(log);
        }
        if reader.speculative.is_none() {
            let interrupt = self.0.interrupt.clone();
            let must_end = move || interrupt.load(Ordering::Relaxed) || ActiveRead::must_end();
            reader.speculative = Some(
                SpeculativeExecutor::open(
                    &self.0.path,
                    &reader.conn,
                    self.0.dirty_pages.one(),
                    must_end,
                )?
                .into(),
            );
            self.0.check_names()?;
        }
        reader
            .speculative
            .as_mut()
            .map_or(Ok(log), |speculative| speculative.begin(&reader.conn, statistics))
    }
}

impl Snapshot {
    /// A log index that the state includes for certain.
    pub fn index(&self) -> u64 {
        self.0.index
    }

    /// Reads.
    ///
    /// # Errors
    /// As [`Readers::read`]; what the state was given up for.
    pub fn read(&self, statement: &Statement, deadline: Instant, cancel: &Cancel) -> Result<Rows> {
        self.0.with(deadline, cancel, |reader| match execute::read(&reader.conn, statement) {
            Ok(rows) => Ok(Ok(rows)),
            Err(Failure::Statement(error)) => Ok(Err(error)),
            Err(Failure::Node(error)) => Err(Failure::Node(error)),
        })?
    }

    /// Why a transaction with this key need not begin: it has committed before.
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

    /// Tries a statement, which may write unless `only_reads`.
    ///
    /// # Errors
    /// What ends the transaction: that of the statement where it took the transaction with it, that of the
    /// deadline or of `cancel`, what the state was given up for.
    pub fn run(
        &self,
        statement: &Statement,
        only_reads: bool,
        callbacks: &Callbacks,
        (timestamp_us, seed): (i64, u64),
        deadline: Instant,
        cancel: &Cancel,
    ) -> Result<SpeculativeOutcome> {
        let context = CommandContext { timestamp_us, seed };
        self.speculate(deadline, cancel, |speculative| {
            speculative.run(statement, only_reads, callbacks, context)
        })
    }

    /// Whether [`Snapshot::run`] is sure to end at once, and may be called on this thread.
    pub fn is_brief(&self, statement: &Statement) -> bool {
        let state = self.0.state.try_lock().filter(|_| !ActiveRead::is_active());
        matches!(state.as_deref(), Some(State::SnapshotInner(pinned)) if pinned.reader.is_brief(statement))
    }

    /// What a statement takes and gives.
    ///
    /// # Errors
    /// As [`Snapshot::run`], and that of the statement, after which the transaction goes on.
    pub fn describe(
        &self,
        sql: &str,
        callbacks: &Callbacks,
        deadline: Instant,
        cancel: &Cancel,
    ) -> Result<StatementInfo> {
        self.0.with(deadline, cancel, |reader| {
            let (conn, role) = match &reader.speculative {
                Some(speculative) => (speculative.connection(), Role::Writer),
                None => (&reader.conn, Role::Reader),
            };
            match describe(conn, sql, callbacks, role) {
                Err(Failure::Statement(error)) => Ok(Err(error)),
                Err(Failure::Node(error)) => Err(Failure::Node(error)),
                Ok(info) => Ok(Ok(info)),
            }
        })?
    }

    /// Marks a place to which [`Snapshot::return_to_savepoint`] leads back. They nest.
    pub fn savepoint(&self, deadline: Instant, cancel: &Cancel) -> Result<()> {
        self.speculate(deadline, cancel, |speculative| {
            speculative.savepoint().map_err(Failure::Node)
        })
    }

    /// Takes back what came after the last savepoint, which goes with it.
    pub fn return_to_savepoint(&self, deadline: Instant, cancel: &Cancel) -> Result<()> {
        self.speculate(deadline, cancel, |speculative| speculative.return_to_savepoint())
    }

    /// Forgets the last savepoint.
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

    /// Calls `work`, which reads the state on a connection of its own, without what was tried on it.
    ///
    /// # Errors
    /// As [`Snapshot::describe`].
    pub(crate) fn host<T>(
        &self,
        deadline: Instant,
        cancel: &Cancel,
        work: impl FnOnce(&Shared, &Reader, &LogState) -> Result<T, Failure>,
    ) -> Result<T> {
        let log = self.0.log.get().ok_or_else(evicted)?;
        self.0.with(deadline, cancel, |reader| match work(&self.0.readers.0, reader, log) {
            Err(Failure::Statement(error)) => Ok(Err(error)),
            done => done.map(Ok),
        })?
    }

    /// Takes in somebody who reads the state beside the transaction, which must be one that only reads.
    ///
    /// # Errors
    /// What the state was given up for.
    pub fn snapshot_reader(&self) -> Result<SnapshotReader> {
        let state = self.0.state.lock();
        if let State::Ended(error) = &*state {
            return Err(error.clone());
        }
        self.0.shared_readers.lock().count += 1;
        *self.0.used.lock() = None;
        Ok(SnapshotReader(self.0.clone()))
    }

    /// Ends what its guests read, with `why`.
    pub fn cancel_readers(&self, why: Error) {
        self.0.cancel_readers.fail(why);
    }

    /// Lets the state go; later calls fail with `why`.
    pub fn end(&self, why: Error) {
        let pinned = self.0.state.lock().end(why);
        self.0.end(pinned);
    }
}

impl Drop for Snapshot {
    /// Not only with the last of its guests.
    fn drop(&mut self) {
        self.end(Error::closed());
    }
}

impl SnapshotReader {
    /// A connection that reads the state and nothing newer.
    ///
    /// # Errors
    /// As [`Snapshot::read`].
    pub(crate) fn connect(&self, deadline: Instant, cancel: &Cancel) -> Result<Connection> {
        let held = &*self.0;
        let log = held.log.get().ok_or_else(evicted)?;
        // Where it fails, the transaction goes on.
        held.with(deadline, cancel, |reader| Ok(held.connect(reader, log)))?
    }

    /// A log index that the state includes for certain.
    pub(crate) fn index(&self) -> u64 {
        self.0.index
    }

    /// What ends it with the state.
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
    /// The connection with its place, where there is one.
    fn end(&mut self, why: Error) -> Option<Box<PinnedConnection>> {
        match std::mem::replace(self, State::Ended(why)) {
            State::SnapshotInner(pinned) => Some(pinned),
            State::Begins => None,
            // The first reason counts.
            ended @ State::Ended(_) => {
                *self = ended;
                None
            }
        }
    }
}

impl SnapshotInner {
    /// Calls `work` with the connection. Whatever it fails with ends the transaction.
    fn with<T>(
        &self,
        deadline: Instant,
        cancel: &Cancel,
        work: impl FnOnce(&mut Reader) -> Result<T, Failure>,
    ) -> Result<T> {
        let mut state = self.state.lock();
        let reader = match &mut *state {
            State::SnapshotInner(pinned) => &mut pinned.reader,
            State::Ended(error) => return Err(error.clone()),
            State::Begins => return Err(evicted()),
        };
        let cancel = Cancel::child([cancel, &self.cancel]);
        let running = ActiveRead::begin(deadline, &cancel);
        let result = work(reader);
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
                let late = || (env::now() >= deadline).then(late);
                cancel.why().or_else(late).unwrap_or_else(evicted)
            }
            Err(Failure::Node(error)) => error,
        };
        // Others must not see the connections as they are now.
        let pinned = state.end(error.clone());
        drop(state);
        self.end(pinned.map(|pinned| Box::new(PinnedConnection { is_reusable: false, ..*pinned })));
        Err(error)
    }

    /// Gives way where somebody has asked for it while the connection was in use.
    fn evict_if_requested(&self) {
        fence(Ordering::SeqCst);
        if self.readers.0.interrupt.load(Ordering::Relaxed) || self.cancel.ended() {
            self.evict();
        }
    }

    /// Lets the state go, unless it is in use: then whoever uses it looks again afterwards.
    fn evict(&self) {
        fence(Ordering::SeqCst);
        let Some(mut state) = self.state.try_lock() else { return };
        let why = self.cancel.why().unwrap_or_else(evicted);
        let pinned = state.end(why);
        drop(state);
        self.end(pinned);
    }

    fn connect(&self, reader: &Reader, log: &LogState) -> Result<Connection> {
        let prepare =
            |conn: &mut Connection| overlay::index_of(conn)?.copy_state(&reader.conn, log);
        let beside =
            self.readers.0.connect_by(false, |path| open_snapshot_reader(path, prepare))?;
        reader.switches.apply_to(&beside.conn)?;
        analyze::reload(&beside.conn)?;
        Ok(beside.conn)
    }

    /// Lets the connection of a state go that has ended, once nobody reads that any more.
    fn end(&self, pinned: Option<Box<PinnedConnection>>) {
        let Some(pinned) = pinned else { return };
        let mut shared_readers = self.shared_readers.lock();
        if shared_readers.count == 0 {
            drop(shared_readers);
            return self.release(*pinned);
        }
        shared_readers.pinned = Some(pinned);
        drop(shared_readers);
        if let State::Ended(why) = &*self.state.lock() {
            self.cancel_readers.fail(why.clone());
        }
    }

    fn release(&self, pinned: PinnedConnection) {
        let PinnedConnection { reader, is_reusable, permit } = pinned;
        let mut reader = is_reusable.then_some(reader);
        if let Some(Reader { speculative, conn, .. }) = &mut reader {
            let speculative =
                speculative.as_deref_mut().map_or(Ok(()), SpeculativeExecutor::roll_back);
            if let Err(error) = speculative.and_then(|()| internal::run(conn, "ROLLBACK")) {
                tracing::warn!(%error, "a connection is closed, as its transaction does not end");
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

fn late() -> Error {
    Error::new(
        ErrorKind::Timeout,
        "TIMEOUT",
        "a statement of the transaction did not end before its deadline, and rolled it back: let it do less \
         at once, or allow it more time",
    )
}

/// A checkpoint, a copy for another node, or too many other transactions could not wait any longer.
fn evicted() -> Error {
    Error::new(
        ErrorKind::Conflict,
        "CONFLICT_SNAPSHOT_GONE",
        "the transaction took so long that the state that it read was given up: SQLite's write-ahead log grew too large \
         meanwhile, a backup or another node needed a copy, or others waited for its place. Run it again, and keep it short",
    )
}
