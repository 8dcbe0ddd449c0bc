//! [`Snapshot`]: one state of the database, held from call to call, and what a transaction does on it.
//!
//! A state that is held keeps SQLite's write-ahead log from being emptied. So it gives way, as streams do, when
//! a checkpoint or a copy for another node cannot wait any longer, at once where nothing runs on it.

use std::pin::pin;
use std::sync::atomic::{Ordering, fence};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use quorumlite_base::cancel::{Cancel, Listening};
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_base::sync::Mutex;
use rusqlite::Connection;

use crate::exec::connection::open_guest;
use crate::exec::describe::{StatementInfo, describe};
use crate::exec::execute;
use crate::policy::analyze;
use crate::policy::authorizer::Role;
use crate::read::checkout::Lease;
use crate::read::permits::Place;
use crate::read::pool::{LastUsed, Reader, Shared};
use crate::read::readers::{Readers, SNAPSHOTS_PER_PLACE};
use crate::runtime::active_read::Running;
use crate::runtime::callbacks::Callbacks;
use crate::runtime::command_context::CommandContext;
use crate::runtime::error::Failure;
use crate::runtime::internal;
use crate::runtime::internal::node_error;
use crate::speculative::executor::{Trial, Tried};
use crate::state::keys::Key;
use crate::vfs::overlay;
use crate::vfs::wal_index::LogState;

/// How long is waited for the place of others before one that lies idle gives way.
const IDLE: Duration = Duration::from_secs(1);

/// See the module's documentation. Dropping it lets the state go.
pub struct Snapshot(Arc<Held>);

struct Held {
    readers: Readers,
    /// A log index that the state includes for certain.
    index: u64,
    registered: u64,
    used: LastUsed,
    cancel: Cancel,
    state: Mutex<State>,
    /// What SQLite's write-ahead log was like then; on trial, that of the state which is tried on.
    log: OnceLock<LogState>,
    guests: Mutex<Guests>,
    /// Ends what they read.
    leave: Cancel,
    _listening: Listening,
}

/// Those who read a state on connections of their own.
#[derive(Default)]
struct Guests {
    count: usize,
    /// Has to wait for them: without it the pages that they read may be written over.
    lent: Option<Box<Lent>>,
}

/// Somebody who reads the state of a snapshot beside what its transaction does, which is not let go before this is
/// dropped.
pub struct Guest(Arc<Held>);

enum State {
    /// It is being taken.
    Begins,
    Held(Box<Lent>),
    Ended(Error),
}

/// What a state takes for as long as it is held.
struct Lent {
    reader: Reader,
    /// Others may have the connection afterwards.
    is_sound: bool,
    /// Free once the connection is.
    place: Place,
}

impl Readers {
    /// Waits for the place of one more snapshot. Where none is free for a while, the oldest one on which nothing runs gives
    /// way: nobody is shut out by transactions that lie idle.
    ///
    /// # Errors
    /// `Busy` (`BUSY_TRANSACTIONS`) once `deadline` has passed.
    pub async fn snapshot_place(&self, deadline: Instant) -> Result<Place> {
        let mut place = pin!(self.0.snapshots.place(deadline));
        let place = loop {
            match env::timeout(IDLE, &mut place).await {
                Ok(place) => break place,
                Err(_) => self.0.oldest_snapshot_gives_way(IDLE),
            }
        };
        place.ok_or_else(|| {
            Error::new(
                ErrorKind::Busy,
                "BUSY_TRANSACTIONS",
                format!(
                    "{} transactions are under way on this node, which is the most, and none of them ended \
                     before the deadline: keep them short, and commit or roll back those that nobody uses",
                    self.0.places * SNAPSHOTS_PER_PLACE
                ),
            )
        })
    }

    /// To be called before a transaction writes.
    ///
    /// # Errors
    /// `Busy` (`BUSY_TRANSACTIONS_MEMORY`) where those on this node have changed too much already.
    pub fn check_changed(&self) -> Result<()> {
        self.0.all_changed.check()
    }

    /// Holds the state of the database as it is now. `trial`: statements may write on it. `cancel` lets it go.
    ///
    /// # Errors
    /// As [`Readers::read`].
    pub fn snapshot(
        &self,
        trial: bool,
        deadline: Instant,
        cancel: &Cancel,
        place: Place,
    ) -> Result<Snapshot> {
        let held = self.register(cancel);
        let lease = self.lease_for(trial, deadline, &held.cancel)?;
        self.hold(held, lease, trial, place)
    }

    /// As [`Readers::snapshot`] for a trial that begins with `first`, on a thread that must not wait. None unless a connection is
    /// at hand that knows the statement to be brief.
    pub fn try_snapshot(
        &self,
        first: &Statement,
        deadline: Instant,
        cancel: &Cancel,
    ) -> Option<Snapshot> {
        let place = self.0.snapshots.try_place()?;
        let held = self.register(cancel);
        let lease = self.try_lease(|reader| reader.is_brief(first), deadline, &held.cancel)?;
        self.hold(held, lease, true, place).ok()
    }

    fn register(&self, cancel: &Cancel) -> Arc<Held> {
        let cancel = Cancel::child([cancel, &self.0.closing]);
        // Loaded before the state is taken, which is at least as new.
        let index = self.0.applied.load(Ordering::Acquire);
        let used = LastUsed::new(Mutex::new(Some(env::now())));
        Arc::new_cyclic(|held: &Weak<Held>| {
            let held = held.clone();
            let wake: Arc<dyn Fn() + Send + Sync> = Arc::new(move || {
                if let Some(held) = held.upgrade() {
                    held.give_way();
                }
            });
            Held {
                readers: self.clone(),
                index,
                // Before it has a connection: a gate that wants it back finds it.
                registered: self.0.add_snapshot(wake.clone(), used.clone()),
                used: used.clone(),
                _listening: cancel.listen(wake),
                cancel: cancel.clone(),
                state: Mutex::new(State::Begins),
                log: OnceLock::new(),
                guests: Mutex::default(),
                leave: Cancel::new(),
            }
        })
    }

    fn hold(
        &self,
        held: Arc<Held>,
        mut lease: Lease<'_>,
        trial: bool,
        place: Place,
    ) -> Result<Snapshot> {
        match self.begin(&mut lease.reader, trial) {
            Ok(log) => {
                // Nobody else has set it.
                _ = held.log.set(log);
                let lent = Lent { reader: lease.keep(), is_sound: true, place };
                *held.state.lock() = State::Held(Box::new(lent));
            }
            Err(error) => {
                return Err(lease.failed(Failure::Node(error)).unwrap_or_else(given_way));
            }
        }
        held.look();
        Ok(Snapshot(held))
    }

    /// Takes the state, and says what the log was like then.
    fn begin(&self, reader: &mut Reader, trial: bool) -> Result<LogState> {
        // Before the state, which may have newer ones than these and never older ones.
        let statistics = self.0.statistics.load(Ordering::Acquire);
        let log = loop {
            let before = LogState::of(&reader.conn)?;
            internal::run(&reader.conn, "BEGIN")?;
            // The first read takes the state.
            internal::with(&reader.conn, "SELECT 1 FROM sqlite_schema LIMIT 1", |s| s.exists([]))?;
            // After it: what is in the main file by now may be written over in the log.
            let after = LogState::of(&reader.conn)?;
            if trial || after.is_same(&before) {
                break after;
            }
            // Somebody has committed in between, and nobody can tell which of the two states it is.
            internal::run(&reader.conn, "ROLLBACK")?;
            if Running::must_end() {
                return Err(node_error("SQLITE_INTERRUPT", "interrupted"));
            }
        };
        if !trial {
            return Ok(log);
        }
        if reader.trial.is_none() {
            let interrupt = self.0.interrupt.clone();
            let must_end = move || interrupt.load(Ordering::Relaxed) || Running::must_end();
            reader.trial = Some(
                Trial::open(&self.0.path, &reader.conn, self.0.all_changed.one(), must_end)?.into(),
            );
            self.0.check_names()?;
        }
        reader.trial.as_mut().map_or(Ok(log), |trial| trial.begin(&reader.conn, statistics))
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
    ) -> Result<Tried> {
        let context = CommandContext { timestamp_us, seed };
        self.on_trial(deadline, cancel, |trial| {
            trial.run(statement, only_reads, callbacks, context)
        })
    }

    /// Whether [`Snapshot::run`] is sure to end at once, and may be called on this thread.
    pub fn is_brief(&self, statement: &Statement) -> bool {
        let state = self.0.state.try_lock().filter(|_| !Running::is_active());
        matches!(state.as_deref(), Some(State::Held(lent)) if lent.reader.is_brief(statement))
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
            let (conn, role) = match &reader.trial {
                Some(trial) => (trial.connection(), Role::Writer),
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
        self.on_trial(deadline, cancel, |trial| trial.savepoint().map_err(Failure::Node))
    }

    /// Takes back what came after the last savepoint, which goes with it.
    pub fn return_to_savepoint(&self, deadline: Instant, cancel: &Cancel) -> Result<()> {
        self.on_trial(deadline, cancel, |trial| trial.return_to_savepoint())
    }

    /// Forgets the last savepoint.
    pub fn release_savepoint(&self, deadline: Instant, cancel: &Cancel) -> Result<()> {
        self.on_trial(deadline, cancel, |trial| trial.release_savepoint().map_err(Failure::Node))
    }

    fn on_trial<T>(
        &self,
        deadline: Instant,
        cancel: &Cancel,
        work: impl FnOnce(&mut Trial) -> Result<T, Failure>,
    ) -> Result<T> {
        self.0.with(deadline, cancel, |reader| match &mut reader.trial {
            Some(trial) => work(trial),
            None => Err(Failure::Node(given_way())),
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
        let log = self.0.log.get().ok_or_else(given_way)?;
        self.0.with(deadline, cancel, |reader| match work(&self.0.readers.0, reader, log) {
            Err(Failure::Statement(error)) => Ok(Err(error)),
            done => done.map(Ok),
        })?
    }

    /// Takes in somebody who reads the state beside the transaction, which must be one that only reads.
    ///
    /// # Errors
    /// What the state was given up for.
    pub fn guest(&self) -> Result<Guest> {
        let state = self.0.state.lock();
        if let State::Ended(error) = &*state {
            return Err(error.clone());
        }
        self.0.guests.lock().count += 1;
        *self.0.used.lock() = None;
        Ok(Guest(self.0.clone()))
    }

    /// Ends what its guests read, with `why`.
    pub fn end_guests(&self, why: Error) {
        self.0.leave.fail(why);
    }

    /// Lets the state go; later calls fail with `why`.
    pub fn end(&self, why: Error) {
        let lent = self.0.state.lock().end(why);
        self.0.end(lent);
    }
}

impl Drop for Snapshot {
    /// Not only with the last of its guests.
    fn drop(&mut self) {
        self.end(Error::closed());
    }
}

impl Guest {
    /// A connection that reads the state and nothing newer.
    ///
    /// # Errors
    /// As [`Snapshot::read`].
    pub(crate) fn connect(&self, deadline: Instant, cancel: &Cancel) -> Result<Connection> {
        let held = &*self.0;
        let log = held.log.get().ok_or_else(given_way)?;
        // Where it fails, the transaction goes on.
        held.with(deadline, cancel, |reader| Ok(held.connect(reader, log)))?
    }

    /// A log index that the state includes for certain.
    pub(crate) fn index(&self) -> u64 {
        self.0.index
    }

    /// What ends it with the state.
    pub(crate) fn leave(&self) -> &Cancel {
        &self.0.leave
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        let mut guests = self.0.guests.lock();
        guests.count -= 1;
        let mut lent = None;
        if guests.count == 0 {
            *self.0.used.lock() = Some(env::now());
            lent = guests.lent.take();
        }
        drop(guests);
        if let Some(lent) = lent {
            self.0.let_go(*lent);
        }
    }
}

impl State {
    /// The connection with its place, where there is one.
    fn end(&mut self, why: Error) -> Option<Box<Lent>> {
        match std::mem::replace(self, State::Ended(why)) {
            State::Held(lent) => Some(lent),
            State::Begins => None,
            // The first reason counts.
            ended @ State::Ended(_) => {
                *self = ended;
                None
            }
        }
    }
}

impl Held {
    /// Calls `work` with the connection. Whatever it fails with ends the transaction.
    fn with<T>(
        &self,
        deadline: Instant,
        cancel: &Cancel,
        work: impl FnOnce(&mut Reader) -> Result<T, Failure>,
    ) -> Result<T> {
        let mut state = self.state.lock();
        let reader = match &mut *state {
            State::Held(lent) => &mut lent.reader,
            State::Ended(error) => return Err(error.clone()),
            State::Begins => return Err(given_way()),
        };
        let cancel = Cancel::child([cancel, &self.cancel]);
        let running = Running::begin(deadline, &cancel);
        let result = work(reader);
        drop(running);
        if self.guests.lock().count == 0 {
            *self.used.lock() = Some(env::now());
        }
        let error = match result {
            Ok(value) => {
                drop(state);
                self.look();
                return Ok(value);
            }
            Err(Failure::Statement(error)) => error,
            Err(Failure::Node(error)) if error.code() == "SQLITE_INTERRUPT" => {
                let late = || (env::now() >= deadline).then(late);
                cancel.why().or_else(late).unwrap_or_else(given_way)
            }
            Err(Failure::Node(error)) => error,
        };
        // Others must not see the connections as they are now.
        let lent = state.end(error.clone());
        drop(state);
        self.end(lent.map(|lent| Box::new(Lent { is_sound: false, ..*lent })));
        Err(error)
    }

    /// Gives way where somebody has asked for it while the connection was in use.
    fn look(&self) {
        fence(Ordering::SeqCst);
        if self.readers.0.interrupt.load(Ordering::Relaxed) || self.cancel.ended() {
            self.give_way();
        }
    }

    /// Lets the state go, unless it is in use: then whoever uses it looks again afterwards.
    fn give_way(&self) {
        fence(Ordering::SeqCst);
        let Some(mut state) = self.state.try_lock() else { return };
        let why = self.cancel.why().unwrap_or_else(given_way);
        let lent = state.end(why);
        drop(state);
        self.end(lent);
    }

    fn connect(&self, reader: &Reader, log: &LogState) -> Result<Connection> {
        let prepare =
            |conn: &mut Connection| overlay::index_of(conn)?.copy_state(&reader.conn, log);
        let beside = self.readers.0.connect_by(false, |path| open_guest(path, prepare))?;
        reader.switches.put_into_force(&beside.conn)?;
        analyze::reload(&beside.conn)?;
        Ok(beside.conn)
    }

    /// Lets the connection of a state go that has ended, once nobody reads that any more.
    fn end(&self, lent: Option<Box<Lent>>) {
        let Some(lent) = lent else { return };
        let mut guests = self.guests.lock();
        if guests.count == 0 {
            drop(guests);
            return self.let_go(*lent);
        }
        guests.lent = Some(lent);
        drop(guests);
        if let State::Ended(why) = &*self.state.lock() {
            self.leave.fail(why.clone());
        }
    }

    fn let_go(&self, lent: Lent) {
        let Lent { reader, is_sound, place } = lent;
        let mut reader = is_sound.then_some(reader);
        if let Some(Reader { trial, conn, .. }) = &mut reader {
            let trial = trial.as_deref_mut().map_or(Ok(()), Trial::roll_back);
            if let Err(error) = trial.and_then(|()| internal::run(conn, "ROLLBACK")) {
                tracing::warn!(%error, "a connection is closed, as its transaction does not end");
                reader = None;
            }
        }
        self.readers.0.remove_stream(self.registered);
        self.readers.let_go(reader);
        drop(place);
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.readers.0.remove_stream(self.registered);
        let lent = self.state.lock().end(Error::closed());
        self.end(lent);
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
fn given_way() -> Error {
    Error::new(
        ErrorKind::Conflict,
        "CONFLICT_SNAPSHOT_GONE",
        "the transaction took so long that the state that it read was given up: SQLite's write-ahead log grew too large \
         meanwhile, a backup or another node needed a copy, or others waited for its place. Run it again, and keep it short",
    )
}
