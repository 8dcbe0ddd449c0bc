//! [`State`]: a connection and its open transaction. The methods block.

use std::time::{Duration, Instant};

use quorumlite_base::cancel::{Cancel, CancelOnDrop};
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::{self, caller};
use quorumlite_base::error::{Effect, Error, Result};
use quorumlite_base::settings::ConnectionSettings;
use quorumlite_sqlite::{
    Connection, DescriptorPermit, Limits, MAX_RESULT_BYTES, Pooled, Scope, Turn,
};
use quorumlite_system::Key;

use super::options::{TransactionMode, TransactionOptions};
use super::record::Record;
use super::result::TransactionResult;
use crate::backend::Backend;
use crate::options::ReadOptions;

pub(super) const SET_ROWID: &str = "SELECT quorumlite_set_rowid(?)";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Many transactions, on a connection of its own. It replaces text that is not UTF-8 if it
    /// `is_lossy`.
    Session { scope: Scope, settings: ConnectionSettings, is_lossy: bool },
    /// One transaction, on a connection from the pool.
    Transaction,
    /// The same for one query, which may be for `confirmed` data only.
    Stream { confirmed: bool },
}

pub(crate) struct State {
    pub(super) node: Backend,
    pub(super) purpose: Purpose,
    pub(super) options: TransactionOptions,
    pub(super) key: Option<Key>,
    pub(super) after: u64,
    pub(super) connection: Option<Source>,
    /// The first value of a session's `PRAGMA busy_timeout`.
    pub(crate) busy_timeout: Option<Duration>,
    /// Present during a call, and while a transaction is open.
    pub(super) descriptors: Option<DescriptorPermit>,
    /// Present during a call that has yet to get the write lock.
    pub(super) turn: Option<Turn>,
    pub(super) open: Option<Open>,
    /// Why the transaction has ended, if its caller may not know that.
    pub(crate) failure: Option<Error>,
    /// The error of the last statement, if that was a COMMIT which ended its transaction.
    pub(crate) failed_commit: Option<Error>,
    pub(super) status: Status,
}

/// Where the SQLite connection comes from.
pub(super) enum Source {
    Own(Box<Connection>),
    Pooled(Pooled),
}

/// The state of a transaction that has begun and not ended.
pub(crate) struct Open {
    pub(super) mode: TransactionMode,
    /// Present while it runs without the write lock, and may write.
    pub(super) record: Option<Record>,
    /// Whether it has caught up for its first statement, which probably takes the snapshot.
    pub(super) has_snapshot: bool,
    /// Whether it has run an INSERT, UPDATE or DELETE, with any result.
    pub(super) has_run_change: bool,
    /// The names of its savepoints, for its user.
    pub(crate) savepoints: Vec<String>,
    /// Releasing the first savepoint commits.
    pub(crate) is_savepoint: bool,
    /// Its user has tried to turn foreign keys off, which SQLite ignores within a transaction.
    pub(crate) wants_keys_off: bool,
    /// Present while it runs a migration.
    pub(super) migration: Option<Unchecked>,
    pub(super) began: Instant,
    pub(super) idle_since: Instant,
    /// Why its snapshot was released. Its record can still be committed.
    pub(super) expiry: Option<Error>,
    pub(super) cancel: Cancel,
    /// Stops the task that enforces its timeouts.
    pub(super) watched: Option<CancelOnDrop>,
}

/// What a migration has done without foreign keys.
#[derive(Default)]
pub(crate) struct Unchecked {
    /// They have been turned off.
    pub(crate) were_keys_off: bool,
    /// The tables with children that it has dropped while they were on.
    pub(crate) dropped_parents: Vec<String>,
    /// Each of those that has not got its rows back, with each child whose `ON DELETE` was skipped.
    pub(crate) skipped_actions: Vec<(String, String)>,
}

/// What a caller can ask without waiting for the connection.
#[derive(Clone, Default)]
pub(crate) struct Status {
    pub(crate) in_transaction: bool,
    pub(crate) has_write_lock: bool,
    pub(crate) failure: Option<Error>,
    /// The log index of the last commit.
    pub(crate) committed: Option<u64>,
    /// A session's last statement that may have changed rows, and its last that has inserted one.
    pub(crate) last_change: Option<TransactionResult>,
    pub(crate) last_insert: Option<TransactionResult>,
    pub(crate) total_changes: u64,
    /// The session has something that other connections lack, other than temporary objects.
    pub(crate) has_extensions: bool,
    pub(crate) has_temporary: bool,
}

impl Status {
    /// Follows a session's INSERT, UPDATE or DELETE.
    pub(super) fn note_change(&mut self, result: &TransactionResult) {
        let (changes, rowid) = result.peek();
        self.total_changes += changes + result.indirect_changes();
        self.last_change = Some(result.without_rows());
        if rowid != 0 {
            self.last_insert = Some(result.without_rows());
        }
    }
}

impl State {
    pub(super) fn new(
        node: &Backend,
        purpose: Purpose,
        options: TransactionOptions,
        after: u64,
    ) -> Result<State> {
        let key = options.key.as_deref().map(Key::of_transaction).transpose()?;
        Ok(State {
            node: node.clone(),
            purpose,
            options,
            key,
            after,
            connection: None,
            busy_timeout: None,
            descriptors: None,
            turn: None,
            open: None,
            failure: None,
            failed_commit: None,
            status: Status::default(),
        })
    }

    pub(super) fn is_session(&self) -> bool {
        matches!(self.purpose, Purpose::Session { .. })
    }

    /// Whether its transactions never take the write lock.
    pub(crate) fn is_always_optimistic(&self) -> bool {
        self.node.sql().is_always_optimistic()
    }

    pub(super) fn is_running(&self) -> bool {
        self.open.as_ref().is_some_and(|open| !open.cancel.ended())
    }

    pub(crate) fn has_lock(&mut self) -> bool {
        self.opened().is_some_and(|connection| connection.native().has_lock())
    }

    /// Without a transaction, the connection is idle, and the budget can close its files.
    pub(super) fn release_descriptors_if_idle(&mut self) {
        if self.open.is_none() {
            self.descriptors = None;
        }
    }

    /// The limits of a call that starts now.
    pub(super) fn limits(&self, closed: &Cancel) -> Limits {
        let options = &self.options;
        let now = env::now();
        let lock_deadline = now + self.node.timeout(self.options.timeout);
        let began =
            self.open.as_ref().filter(|open| open.expiry.is_none()).map_or(now, |open| open.began);
        let own = if options.long_running { now + env::FOREVER } else { lock_deadline };
        Limits {
            deadline: own.min(began + options.total_timeout.min(env::FOREVER)),
            lock_deadline,
            turn_deadline: self.turn.as_ref().map(Turn::deadline),
            cancel: self
                .open
                .as_ref()
                .map_or_else(|| Cancel::child([closed]), |open| open.cancel.clone()),
            is_lossy: matches!(self.purpose, Purpose::Session { is_lossy: true, .. }),
            max_bytes: MAX_RESULT_BYTES,
        }
    }

    /// Returns whether a transaction is open whose timeouts no task enforces yet.
    pub(super) fn end_call(&mut self) -> bool {
        if self.open.is_none() && !self.is_session() {
            self.release();
        }
        self.release_descriptors_if_idle();
        let Some(open) = &mut self.open else { return false };
        open.idle_since = env::now();
        open.watched.is_none()
    }

    pub(super) fn status(&mut self) -> Status {
        self.status.in_transaction = self.open.is_some() || self.failure.is_some();
        self.status.has_write_lock = self.has_lock();
        Status { failure: self.failure.clone(), ..self.status.clone() }
    }

    /// Whether the last result of [`State::status`] still holds. While the one transaction of a
    /// handle that is no session stays open, callers only ask whether it has the write lock.
    pub(super) fn has_same_status(&mut self) -> bool {
        let has_lock = self.has_lock();
        !self.is_session()
            && self.open.is_some()
            && self.status.in_transaction
            && self.status.has_write_lock == has_lock
    }

    /// Gives the connection up, which rolls back. This does not block.
    pub(super) fn release(&mut self) {
        self.open = None;
        self.connection = None;
        self.descriptors = None;
        self.turn = None;
    }

    pub(crate) fn opened(&mut self) -> Option<&mut Connection> {
        self.connection.as_mut().map(Source::get)
    }

    /// Opens the connection, unless it is open.
    #[inline]
    pub(crate) fn connection(&mut self) -> Result<&mut Connection> {
        if self.connection.is_none() {
            self.connect()?;
        }
        self.opened().ok_or_else(Error::closed)
    }

    #[inline(never)]
    fn connect(&mut self) -> Result<()> {
        let sql = self.node.sql();
        let options = self.node.vfs_options(self.options.timeout);
        let (source, settings) = match self.purpose {
            Purpose::Session { scope, settings, .. } => {
                let mut connection = Connection::open(sql.pool.mount(), &sql.database, options)?;
                connection.set_policy(scope, sql.origin);
                connection.set_busy_timeout(self.busy_timeout);
                connection.native().set_speculative(sql.is_always_optimistic());
                connection.native().set_only_reads_attached(sql.is_always_optimistic());
                (Source::Own(connection.into()), settings.or(sql.settings))
            }
            _ if sql.creates_database => {
                let mut connection =
                    Connection::open_with(sql.pool.mount(), &sql.database, options, true)?;
                connection.set_policy(Scope::Write, sql.origin);
                (Source::Own(connection.into()), sql.settings)
            }
            _ => {
                let scope = if self.options.read_only { Scope::Query } else { Scope::Write };
                (Source::Pooled(sql.pool.take(&sql.database, scope, sql.origin)?), sql.settings)
            }
        };
        self.adopt(source, settings)
    }

    /// Sets `source` up as the connection.
    pub(super) fn adopt(&mut self, mut source: Source, settings: ConnectionSettings) -> Result<()> {
        *source.get().native().options() = self.node.vfs_options(self.options.timeout);
        let is_confirmed = self.purpose == Purpose::Stream { confirmed: true };
        source.get().native().set_shows_pending_writes(!is_confirmed);
        source.get().configure(settings)?;
        self.connection = Some(source);
        Ok(())
    }

    /// Adds a function, a collation or an extension.
    pub(crate) fn extend(&mut self, add: impl FnOnce(&mut Connection) -> Result<()>) -> Result<()> {
        self.status.has_extensions = true;
        add(self.connection()?)
    }

    pub(crate) fn transaction(&mut self) -> Option<&mut Open> {
        self.open.as_mut()
    }

    /// Runs `work` on the node's runtime, and waits for it. It continues if the caller gives up,
    /// whose error then has `effect`.
    pub(super) fn wait<T: Send + 'static>(
        &self,
        effect: Effect,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        match caller::wait(self.node.runtime().spawn(work)) {
            Some(joined) => joined.unwrap_or_else(|_| Err(Error::interrupted())),
            None => Err(caller::stopped().with_effect(effect)),
        }
    }

    /// Waits until the files have what a snapshot at `consistency`, or the usual level, must
    /// include.
    pub(crate) fn catch_up(&self, consistency: Option<Consistency>, limits: &Limits) -> Result<()> {
        let options = self.read_options(consistency);
        if self.node.is_caught_up(&options, self.after) {
            return Ok(());
        }
        let options = ReadOptions { cancel: Some(limits.cancel.clone()), ..options };
        let node = self.node.clone();
        let after = self.after;
        self.wait(Effect::None, async move { node.catch_up(&options, after).await })
    }

    pub(super) fn read_options(&self, consistency: Option<Consistency>) -> ReadOptions {
        let consistency = consistency.or(self.options.consistency);
        ReadOptions { consistency, timeout: self.options.timeout, ..ReadOptions::default() }
    }

    /// Makes the node's later reads include what this connection has seen.
    pub(super) fn record_position(&mut self) {
        let index = self.opened().map_or(0, |connection| connection.native().index());
        self.node.advance_to(index);
    }
}

impl Source {
    pub(super) fn get(&mut self) -> &mut Connection {
        match self {
            Source::Own(connection) => connection,
            Source::Pooled(pooled) => pooled,
        }
    }
}
