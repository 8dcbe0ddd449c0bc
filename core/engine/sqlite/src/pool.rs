//! [`Pool`]: the connections that queries, streams and transactions borrow.

use std::hash::BuildHasher;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use foldhash::fast::FixedState;
use quorumlite_base::budget;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::error::{ConflictCause, Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::settings::ConnectionSettings;
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_base::sync::Mutex;
use quorumlite_pages::MAIN;
use quorumlite_vfs::{Mount, Options};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::PerDatabase;
use crate::admission::{DescriptorPermit, Descriptors, Patience, Permit, Queue, Turns};
use crate::cache::{Cache, Idle, Purpose};
use crate::connection::{Connection, INLINE_TIMEOUT, Limits, MAX_INLINE_BYTES, MAX_RESULT_BYTES};
use crate::policy::{Origin, Scope};

/// A query that has taken at most this long may run on the thread of an event loop next time.
const QUICK: Duration = Duration::from_micros(200);
/// A query whose connection fails runs at most this often, since it may have no deadline.
const MAX_ATTEMPTS: u32 = 10;
/// A query that lacks descriptors pauses for this long, and at most this often unless it is waiting
/// for the connection of another query.
const DESCRIPTOR_WAIT: Duration = Duration::from_millis(2);
const MAX_DESCRIPTOR_WAITS: u32 = 100;
/// How long a query waits for descriptors while no other runs. Connections that are being closed,
/// and the node's own work, release some soon.
const MAX_WAIT_ALONE: Duration = Duration::from_secs(1);
/// The limit on the calls of transactions, sessions and streams that run at once. Each may block a
/// thread, of which a runtime of Tokio has 512 by default.
const MAX_CALLS: usize = 384;
// The shares of the budget of descriptors, in percent. They add up to more than all of it, because
// each allows for the worst case, and they are seldom all used up at once.
const TRANSACTION_SHARE: usize = 60;
const SINGLE_WRITE_SHARE: usize = 33;
const QUERY_SHARE: usize = 20;

/// The bounds of one query.
#[derive(Clone)]
pub struct Read {
    pub origin: Origin,
    pub deadline: Instant,
    pub cancel: Cancel,
    /// At most [`MAX_RESULT_BYTES`], which is the default.
    pub max_bytes: Option<usize>,
    /// Leaves out the pending writes of a device.
    pub confirmed: bool,
}

/// Its connections read the files as they are, so the caller must first wait for its consistency
/// level.
pub struct Pool {
    mount: Arc<Mount>,
    /// `None` after closing.
    idle: Mutex<Option<Cache>>,
    /// How many connections it has opened.
    opened: AtomicU64,
    /// The limit for one database. All together have twice as many, so that one cannot delay the
    /// others.
    max_queries: usize,
    queries: Arc<Semaphore>,
    queries_by_database: PerDatabase<Semaphore>,
    /// Queries from the network get half of both limits, because one that is within a slow
    /// instruction keeps its permits beyond its deadline.
    remote_queries: Arc<Semaphore>,
    remote_queries_by_database: PerDatabase<Semaphore>,
    pub turns: Turns,
    transaction_descriptors: Descriptors,
    /// Half of those, because a client that reads slowly keeps its stream open.
    http_descriptors: Descriptors,
    single_write_descriptors: Descriptors,
    query_descriptors: Descriptors,
    calls: Arc<Queue>,
    /// The process has no descriptor left, because the application has taken more than its half.
    lacks_files: AtomicBool,
    /// Held by the query that gets the next connection then.
    serial: Mutex<()>,
    /// The hashes of SQL texts that were [`QUICK`].
    quick: [AtomicU64; 512],
}

/// A borrowed connection. It returns to the pool unless it is in a transaction, or has failed.
pub struct Pooled {
    connection: Option<Box<Connection>>,
    pool: Arc<Pool>,
    is_broken: bool,
}

/// One run of a query, which shows whether that is [`QUICK`].
#[derive(Clone, Copy)]
struct Attempt {
    /// The hash of its SQL.
    hash: u64,
    begun: Instant,
}

impl Attempt {
    fn begin(sql: &str) -> Attempt {
        Attempt { hash: FixedState::default().hash_one(sql), begun: env::now() }
    }
}

impl Pool {
    /// The idle connections may take `max_cache_bytes` of memory.
    pub fn new(mount: Arc<Mount>, max_cache_bytes: u64) -> Arc<Pool> {
        let max_queries =
            (4 * std::thread::available_parallelism().map_or(1, usize::from)).clamp(16, 128);
        let queries = Arc::new(Semaphore::new(2 * max_queries));
        let idle = Mutex::new(Some(Cache::new(max_cache_bytes as usize, 2 * max_queries)));
        let quick = [const { AtomicU64::new(0) }; _];
        let transactions = Descriptors::new("transactions and streams", TRANSACTION_SHARE);
        Arc::new(Pool {
            mount,
            idle,
            opened: AtomicU64::new(0),
            max_queries,
            queries,
            queries_by_database: PerDatabase::default(),
            remote_queries: Arc::new(Semaphore::new(max_queries)),
            remote_queries_by_database: PerDatabase::default(),
            turns: Turns::default(),
            http_descriptors: transactions.half("transactions and streams from HTTP"),
            transaction_descriptors: transactions,
            single_write_descriptors: Descriptors::new("writes", SINGLE_WRITE_SHARE),
            query_descriptors: Descriptors::new("reads", QUERY_SHARE),
            calls: Arc::new(Queue::new(MAX_CALLS)),
            lacks_files: AtomicBool::new(false),
            serial: Mutex::default(),
            quick,
        })
    }

    pub fn mount(&self) -> &Arc<Mount> {
        &self.mount
    }

    /// The number of queries that are running, without those of transactions and streams.
    pub fn running(&self) -> usize {
        2 * self.max_queries - self.queries.available_permits()
    }

    /// How many connections it has opened, each of which has parsed a schema.
    pub fn opened(&self) -> u64 {
        self.opened.load(Relaxed)
    }

    /// Closes the idle connections now, and the others when they return.
    pub fn close(&self) {
        let idle = self.idle.lock().take();
        if idle.is_some() {
            self.mount.close();
        }
    }

    /// Waits for the descriptors of a transaction or a stream on `database`.
    ///
    /// # Errors
    /// `BUSY_LIMIT`.
    pub async fn admit_transaction(
        &self,
        database: &str,
        origin: Origin,
        patience: Patience,
    ) -> Result<DescriptorPermit> {
        let count = self.connection_descriptors();
        let half = match origin {
            Origin::Http => {
                Some(self.http_descriptors.admit_connection(database, count, patience).await?)
            }
            Origin::Application | Origin::Device => None,
        };
        let permit = self.transaction_descriptors.admit_connection(database, count, patience);
        Ok(permit.await?.within(half))
    }

    /// Waits for the right to run one call of a transaction, a session or a stream on a thread.
    ///
    /// # Errors
    /// `BUSY_LIMIT`.
    pub async fn admit_call(&self, patience: Patience) -> Result<Permit> {
        let advice = "statements at once in transactions and sessions: allow more time";
        let admitted = self.calls.admit(1, patience).await;
        admitted.ok_or_else(|| busy(ErrorCode::BusyLimit, MAX_CALLS, advice))
    }

    /// Waits for the descriptors with which the leader runs the single writes of `database`.
    ///
    /// # Errors
    /// `BUSY_LIMIT`.
    pub async fn admit_single_writes(
        &self,
        database: &str,
        deadline: Instant,
    ) -> Result<DescriptorPermit> {
        self.single_write_descriptors.admit_shared(database, Patience::Until(deadline)).await
    }

    /// A connection has one descriptor for its locks, and a socket unless the node is here.
    fn connection_descriptors(&self) -> usize {
        if self.mount.is_local() { 1 } else { 2 }
    }

    /// The connection that was [kept](Pool::keep_for_single_writes) for `database`, if any.
    pub fn take_for_single_writes(&self, database: &str) -> Option<Connection> {
        self.idle.lock().as_mut()?.take(database, Purpose::SingleWrites).map(|kept| *kept)
    }

    /// Keeps `connection` for the next thread that runs the single writes of its database.
    pub fn keep_for_single_writes(&self, connection: Connection) {
        self.keep(Box::new(connection), Purpose::SingleWrites);
    }

    fn keep(&self, connection: Box<Connection>, purpose: Purpose) {
        if !connection.is_idle() {
            return;
        }
        let kept = Idle::new(connection, purpose);
        // The connections are closed outside the lock, which is dropped before `kept`.
        let mut idle = self.idle.lock();
        let Some(cache) = idle.as_mut() else { return };
        let excess = cache.put(kept);
        drop(idle);
        drop(excess);
    }

    /// Borrows a connection, or opens one. Blocks.
    pub fn take(self: &Arc<Self>, database: &str, scope: Scope, origin: Origin) -> Result<Pooled> {
        let options = Options { consistency: Consistency::None, ..Options::default() };
        let mut idle = self.take_idle(database);
        while idle.as_mut().is_some_and(|connection| connection.native().is_replaced()) {
            idle = self.take_idle(database);
        }
        let open = || {
            let mut connection = Connection::open(&self.mount, database, options)?;
            self.opened.fetch_add(1, Relaxed);
            // The same connection serves every call while they do not overlap, so one large cache
            // is enough.
            let is_alone = database == MAIN
                && self.running() <= 1
                && self.transaction_descriptors.users(database) <= 1;
            let kibibytes = if is_alone { 16_384 } else { 2000 };
            // This also opens the files. The caller's statement meets any other error again.
            match connection.run(&format!("PRAGMA cache_size = -{kibibytes}"), &Limits::none()) {
                Err(error)
                    if matches!(
                        error.code(),
                        ErrorCode::OutOfResources | ErrorCode::ConfigDatabaseUnknown
                    ) =>
                {
                    Err(error)
                }
                _ => Ok(Box::new(connection)),
            }
        };
        let mut connection = idle.map_or_else(open, Ok)?;
        *connection.native().options() = options;
        Ok(self.lend(connection, scope, origin))
    }

    /// Borrows an idle connection for reading. Does not block, so the database may turn out to have
    /// been replaced.
    pub fn try_take(self: &Arc<Self>, database: &str, origin: Origin) -> Option<Pooled> {
        Some(self.lend(self.take_idle(database)?, Scope::Query, origin))
    }

    /// Runs `statement` on a thread that may block. Dropping the future cancels it.
    ///
    /// # Errors
    /// Those of [`Connection::execute`], and `BUSY_LIMIT`.
    pub async fn query(
        self: &Arc<Self>,
        database: &str,
        statement: Arc<Statement>,
        read: Read,
    ) -> Result<Rows> {
        let pool = self.clone();
        self.inspect(database, read, move |connection, limits| {
            let attempt = Attempt::begin(&statement.sql);
            pool.run(connection, &statement, statement.settings, limits, attempt)
        })
        .await
    }

    /// As [`Pool::query`], for any `work` that only reads. It runs again if its connection could
    /// not keep its files.
    pub async fn inspect<T: Send + 'static>(
        self: &Arc<Self>,
        database: &str,
        read: Read,
        work: impl Fn(&mut Connection, &Limits) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let advice = "reads at once: send fewer, cancel unneeded ones, or allow more time";
        let busy = || busy(ErrorCode::BusyLimit, self.max_queries, advice);
        let own = self.queries_by_database.get(database, || Semaphore::new(self.max_queries));
        let count = self.connection_descriptors();
        let patience = Patience::Until(read.deadline);
        let permit = (
            self.admit_remote(database, &read).await?,
            admit(&own, read.deadline, busy).await?,
            self.query_descriptors.admit_connection(database, count, patience).await?,
            admit(&self.queries, read.deadline, busy).await?,
        );
        let limits = Limits { cancel: Cancel::child([&read.cancel]), ..read.limits() };
        let pool = self.clone();
        let database = database.to_owned();
        let _on_drop = limits.cancel.on_drop();
        env::caller::run(move || {
            let mut attempts = 0;
            let mut run = || loop {
                attempts += 1;
                let mut pooled = pool.take_shared(&database, read.origin, &limits)?;
                pooled.native().set_shows_pending_writes(!read.confirmed);
                pooled.set_timeout(limits.deadline.saturating_duration_since(env::now()));
                match work(&mut pooled, &limits).inspect_err(|error| pooled.discard_after(error)) {
                    // Another query may release some, unless it fails in the same way.
                    Err(error)
                        if error.code() == ErrorCode::OutOfResources
                            && pool.running() > 1
                            && attempts <= MAX_DESCRIPTOR_WAITS
                            && env::now() < limits.deadline =>
                    {
                        pool.lacks_files.store(true, Relaxed);
                        drop(pooled);
                        env::block_for(DESCRIPTOR_WAIT);
                    }
                    Err(error)
                        if is_worth_repeating(&error)
                            && attempts < MAX_ATTEMPTS
                            && env::now() < limits.deadline => {}
                    result => return result,
                }
            };
            let shortages = budget::shortages();
            let result = run();
            if budget::shortages() != shortages {
                pool.lacks_files.store(true, Relaxed);
            }
            drop(permit);
            if pool.lacks_files.load(Relaxed) && pool.running() == 0 {
                pool.lacks_files.store(false, Relaxed);
                let idle = pool.idle.lock().as_mut().map(Cache::clear);
                drop(idle);
            }
            result
        })
        .await
    }

    /// Waits for the additional permits that a query from the network needs.
    async fn admit_remote(
        &self,
        database: &str,
        read: &Read,
    ) -> Result<Option<[OwnedSemaphorePermit; 2]>> {
        if read.origin == Origin::Application {
            return Ok(None);
        }
        let limit = self.max_queries / 2;
        let advice = "reads from HTTP at once: send fewer, or allow more time";
        let busy = || busy(ErrorCode::BusyLimit, limit, advice);
        let own = self.remote_queries_by_database.get(database, || Semaphore::new(limit));
        Ok(Some([
            admit(&own, read.deadline, busy).await?,
            admit(&self.remote_queries, read.deadline, busy).await?,
        ]))
    }

    /// Runs `statement` on this thread if nothing has to be waited for. Unless it `may_be_slow`, it
    /// must have been quick last time, and is abandoned if it is not.
    pub fn try_query(
        &self,
        database: &str,
        statement: &Statement,
        settings: ConnectionSettings,
        read: &Read,
        may_be_slow: bool,
    ) -> Option<Result<Rows>> {
        let attempt = Attempt::begin(&statement.sql);
        let mut limits = read.limits();
        if !may_be_slow {
            if self.slot(attempt.hash).load(Relaxed) != attempt.hash {
                return None;
            }
            limits.deadline = limits.deadline.min(attempt.begun + INLINE_TIMEOUT);
        }
        let _permit = self.queries.try_acquire().ok()?;
        // It is not `Pooled`, because all cores would contend for the pool's reference count.
        let mut connection = self.idle.lock().as_mut()?.take_familiar(database)?;
        prepare(&mut connection, Scope::Query, read.origin);
        connection.native().set_shows_pending_writes(!read.confirmed);
        connection.native().set_may_block(false);
        connection.native().begin_lazily();
        let usual = (!may_be_slow).then(|| connection.limit_values(MAX_INLINE_BYTES));
        let result = self.run(&mut connection, statement, settings, &limits, attempt);
        if let Some(bytes) = usual {
            connection.limit_values(bytes);
        }
        connection.native().set_may_block(true);
        let is_valid = connection.native().end_lazily();
        self.keep(connection, Purpose::Pool);
        if !is_valid {
            return None;
        }
        let is_final = |error: &Error| {
            may_be_slow
                && matches!(
                    error.kind(),
                    ErrorKind::Sql | ErrorKind::Forbidden | ErrorKind::Timeout
                )
        };
        match result {
            Err(error) if !is_final(&error) => None,
            result => Some(result),
        }
    }

    fn run(
        &self,
        connection: &mut Connection,
        statement: &Statement,
        settings: ConnectionSettings,
        limits: &Limits,
        Attempt { hash, begun }: Attempt,
    ) -> Result<Rows> {
        connection.configure(settings)?;
        let result = if statement.needs_only_first_row {
            connection.execute_to_first_row(&statement.sql, &statement.params, limits)
        } else {
            connection.execute(&statement.sql, &statement.params, limits)
        };
        let slot = self.slot(hash);
        let value = if result.is_ok() && env::since(begun) <= QUICK { hash } else { 0 };
        // A needless store would invalidate the cache line on other cores.
        if slot.load(Relaxed) != value {
            slot.store(value, Relaxed);
        }
        result.map(|outcome| outcome.rows)
    }

    fn slot(&self, hash: u64) -> &AtomicU64 {
        &self.quick[hash as usize % self.quick.len()]
    }

    /// If the process has no descriptors for another connection, the queries take turns to wait for
    /// one.
    fn take_shared(
        self: &Arc<Self>,
        database: &str,
        origin: Origin,
        limits: &Limits,
    ) -> Result<Pooled> {
        let mut serial = None;
        let mut waited_alone = Duration::ZERO;
        loop {
            if serial.is_none() && self.lacks_files.load(Relaxed) {
                serial = Some(self.serial.lock());
            }
            let began = env::now();
            let may_wait = waited_alone < MAX_WAIT_ALONE && began < limits.deadline;
            match self.take(database, Scope::Query, origin) {
                Err(error) if may_wait && error.code() == ErrorCode::OutOfResources => {
                    self.lacks_files.store(true, Relaxed);
                    if let Some(reason) = limits.cancel.reason() {
                        return Err(reason);
                    }
                    env::block_for(DESCRIPTOR_WAIT);
                    if self.running() <= 1 {
                        waited_alone += env::since(began);
                    }
                }
                taken => return taken,
            }
        }
    }

    fn take_idle(&self, database: &str) -> Option<Box<Connection>> {
        self.idle.lock().as_mut()?.take(database, Purpose::Pool)
    }

    fn lend(
        self: &Arc<Self>,
        mut connection: Box<Connection>,
        scope: Scope,
        origin: Origin,
    ) -> Pooled {
        prepare(&mut connection, scope, origin);
        Pooled { connection: Some(connection), pool: self.clone(), is_broken: false }
    }
}

impl Read {
    fn limits(&self) -> Limits {
        let max_bytes = self.max_bytes.unwrap_or(MAX_RESULT_BYTES).min(MAX_RESULT_BYTES);
        Limits { max_bytes, ..Limits::new(self.deadline, &self.cancel) }
    }
}

impl Pooled {
    /// Keeps the connection out of the pool.
    pub fn discard(&mut self) {
        self.is_broken = true;
    }

    /// Keeps the connection out of the pool if `error` may be its fault.
    pub fn discard_after(&mut self, error: &Error) {
        self.is_broken |=
            matches!(error.code(), ErrorCode::DatabaseReplaced | ErrorCode::ConfigDatabaseUnknown)
                || matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Corruption);
    }
}

impl Deref for Pooled {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        self.connection.as_ref().expect("only dropping takes it")
    }
}

impl DerefMut for Pooled {
    fn deref_mut(&mut self) -> &mut Connection {
        self.connection.as_mut().expect("only dropping takes it")
    }
}

impl Drop for Pooled {
    fn drop(&mut self) {
        if let Some(connection) = self.connection.take()
            && !self.is_broken
        {
            self.pool.keep(connection, Purpose::Pool);
        }
    }
}

/// Undoes what the last borrower has chosen.
fn prepare(connection: &mut Connection, scope: Scope, origin: Origin) {
    connection.set_policy(scope, origin);
    // A reader must never be taken for a writer, and given the lock early.
    connection.native().set_speculative(scope == Scope::Query);
    connection.native().set_shows_pending_writes(true);
}

async fn admit(
    permits: &Arc<Semaphore>,
    deadline: Instant,
    busy: impl FnOnce() -> Error,
) -> Result<OwnedSemaphorePermit> {
    match permits.clone().try_acquire_owned() {
        Ok(permit) => Ok(permit),
        Err(_) => env::timeout_at(deadline, permits.clone().acquire_owned())
            .await
            .ok()
            .and_then(Result::ok)
            .ok_or_else(busy),
    }
}

fn busy(code: ErrorCode, limit: usize, advice: &str) -> Error {
    Error::new(
        code,
        format!("the call timed out, because this process is at its limit of {limit} {advice}"),
    )
}

/// Whether a read that has failed with `error` may succeed on another connection.
fn is_worth_repeating(error: &Error) -> bool {
    matches!(error.code(), ErrorCode::DatabaseReplaced | ErrorCode::OutOfResources)
        || error.has_cause(ConflictCause::SnapshotLost)
}
