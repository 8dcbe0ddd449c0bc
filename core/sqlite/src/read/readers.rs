//! [`Readers`]: runs queries on pooled connections.

use std::path::Path;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::available_parallelism;
use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::fork;
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_base::sync::{Condvar, Mutex};
use rusqlite::Connection;

use crate::exec::describe::{StatementInfo, describe};
use crate::exec::execute;
use crate::exec::with_callbacks::CallbackEffect;
use crate::policy::analyze;
use crate::policy::request::Role;
use crate::read::admission::{Admission, ReadKind};
use crate::read::inline_cache::{InlineCache, LARGE_CACHES};
use crate::read::permits::{Permit, PermitQueue};
use crate::read::pool::{Pool, Shared};
use crate::runtime::callbacks::Callbacks;
use crate::runtime::context::{CallbackScope, ChangeCounters, Purpose};
use crate::runtime::error::Failure;
use crate::runtime::health::Health;
use crate::state::settings::Switches;
use crate::vfs::file_names::FileNames;

/// Concurrent reads (and streams) per core. Having several lets fast reads overtake slow ones.
const PERMITS_PER_CORE: usize = 4;
const MIN_PERMITS: usize = 16;

/// Runs queries on the calling thread, each on a pooled connection. Clones share the pool.
#[derive(Clone)]
pub struct Readers(pub(crate) Arc<Shared>);

impl Readers {
    /// A pool for the database at `path`; connections are opened when they are needed. `applied` is
    /// the applied log index that the writer publishes after each commit.
    pub fn new(path: &Path, applied: Arc<AtomicU64>) -> Readers {
        // Cached, because Linux reads several files for this.
        static CORES: OnceLock<usize> = OnceLock::new();
        let cores = fork::once(&CORES, || available_parallelism().map_or(4, usize::from));
        let permits = (PERMITS_PER_CORE * cores).max(MIN_PERMITS);
        Readers::with_permits(path, applied, permits)
    }

    /// As [`Readers::new`], with an explicit concurrency limit.
    pub(crate) fn with_permits(path: &Path, applied: Arc<AtomicU64>, permits: usize) -> Readers {
        Readers(Arc::new(Shared {
            path: path.to_path_buf(),
            applied,
            switches: AtomicU8::new(Switches::default().0),
            statistics: AtomicU64::new(0),
            interrupt: Arc::new(AtomicBool::new(false)),
            closing: Cancel::new(),
            pool: Mutex::new(Pool::default()),
            changed: Condvar::new(),
            returned: Condvar::new(),
            max_idle: permits,
            opening: Mutex::default(),
            names: OnceLock::new(),
            health: OnceLock::new(),
            inline_cache: InlineCache::new(),
            large_caches: PermitQueue::new(LARGE_CACHES),
            admission: Admission::new(permits),
            temporary: Default::default(),
        }))
    }

    /// Rejects connections that open files other than `names`, such as another node's.
    pub(crate) fn require_files(&self, names: Arc<FileNames>) {
        // Only set once.
        let _ = self.0.names.set(names);
    }

    /// Refuses reads while `health` reports damage.
    pub(crate) fn require_sound(&self, health: Health) {
        // Only set once.
        let _ = self.0.health.set(health);
    }

    /// Records that the writer committed new planner statistics.
    pub(crate) fn statistics_changed(&self) {
        self.0.statistics.fetch_add(1, Ordering::Release);
    }

    /// Whether `PRAGMA secure_delete` is on.
    pub(crate) fn secure_delete(&self) -> bool {
        Switches(self.0.switches.load(Ordering::Acquire)).secure_delete()
    }

    /// Sets the switches for later reads.
    pub(crate) fn set_switches(&self, switches: Switches) {
        self.0.switches.store(switches.0, Ordering::Release);
    }

    /// A query permit, unless the read would have to wait or is nested in a callback.
    pub fn try_permit(&self) -> Option<Permit> {
        if self.0.pool.lock().gates > 0 || CallbackScope::is_active() {
            return None;
        }
        self.0.admission.queue(ReadKind::Query).try_permit()
    }

    /// Waits for a permit. If transactions have used up theirs, the oldest idle one is evicted.
    ///
    /// # Errors
    /// `Busy` (`BUSY_READ_QUEUE`, `BUSY_STREAMS`, `BUSY_TRANSACTIONS`) once `deadline` has passed.
    pub async fn admit(&self, kind: ReadKind, deadline: Instant) -> Result<Permit> {
        let mut permit = pin!(self.0.admission.acquire(kind, deadline));
        if kind != ReadKind::Snapshot {
            return permit.await;
        }
        loop {
            match env::timeout(EVICT_AFTER, &mut permit).await {
                Ok(permit) => return permit,
                Err(_) => self.0.evict_oldest_snapshot(EVICT_AFTER),
            }
        }
    }

    /// The numbers of running and of waiting reads, including streams.
    pub fn load(&self) -> (u64, u64) {
        let (running, waiting) = self.0.admission.queue(ReadKind::Query).load();
        let (open, queued) = self.0.admission.queue(ReadKind::Stream).load();
        (running + open, waiting + queued)
    }

    /// Runs a query. Returns its rows and a lower bound on the log index that it saw.
    ///
    /// # Errors
    /// `Timeout` after `deadline`, cancellation, `Forbidden` for writes, `Busy` if checkpoints
    /// interrupted the read twice, `Closed`, and SQLite's errors.
    pub fn read(
        &self,
        statement: &Statement,
        deadline: Instant,
        cancel: &Cancel,
        permit: Permit,
    ) -> Result<(Rows, u64)> {
        let begun = env::now();
        let answer =
            self.read_by(|conn| execute::read(conn, statement), deadline, cancel, permit)?;
        self.0.inline_cache.record(statement, env::since(begun));
        Ok(answer)
    }

    fn read_by(
        &self,
        read: impl Fn(&Connection) -> Result<Rows, Failure>,
        deadline: Instant,
        cancel: &Cancel,
        permit: Permit,
    ) -> Result<(Rows, u64)> {
        let mut interrupted = false;
        loop {
            let pooled = self.checkout(deadline, cancel)?;
            // Loaded before the read begins: its snapshot is at least as new.
            let applied = self.0.applied.load(Ordering::Acquire);
            match read(&pooled.reader.conn) {
                Ok(rows) => {
                    self.0.check_sound()?;
                    pooled.check_in();
                    drop(permit);
                    return Ok((rows, applied));
                }
                Err(failure) => match pooled.failed(failure) {
                    Some(error) => return Err(error),
                    None if interrupted => return Err(self::interrupted()),
                    None => interrupted = true,
                },
            }
        }
    }

    /// As [`Readers::read`], with a session's counters and callbacks.
    ///
    /// # Errors
    /// As [`Readers::read`].
    pub fn read_for_session(
        &self,
        statement: &Statement,
        counted: ChangeCounters,
        callbacks: &Callbacks,
        deadline: Instant,
        cancel: &Cancel,
        permit: Permit,
    ) -> Result<(Rows, u64)> {
        let _counting = counted.begin();
        let read = |conn: &Connection| {
            let begun = env::now();
            let (rows, callback_effect) =
                CallbackScope::run(conn, callbacks, Purpose::Read, || {
                    execute::read(conn, statement)
                });
            if callback_effect == CallbackEffect::None && rows.is_ok() {
                // ORMs define functions that most of their queries do not call.
                self.0.inline_cache.record(statement, env::since(begun));
            }
            if callback_effect == CallbackEffect::Masked {
                analyze::reload(conn).map_err(Failure::Node)?;
            }
            rows
        };
        self.read_by(read, deadline, cancel, permit)
    }

    /// A statement's parameters and columns.
    ///
    /// # Errors
    /// As [`Readers::read`].
    pub fn describe(
        &self,
        statement: &Statement,
        callbacks: &Callbacks,
        deadline: Instant,
        cancel: &Cancel,
    ) -> Result<StatementInfo> {
        self.with_connection(deadline, cancel, |conn| {
            describe(conn, statement, callbacks, Role::Reader).map_err(Failure::into_error)
        })
    }

    /// As [`Readers::admit`], but blocking.
    #[cfg(test)]
    pub(crate) fn wait_for_permit(&self) -> Permit {
        self.0.admission.queue(ReadKind::Query).wait().expect("the queue is never closed")
    }

    /// As [`Readers::read`], without cancellation.
    #[cfg(test)]
    pub(crate) fn query(&self, statement: &Statement, deadline: Instant) -> Result<(Rows, u64)> {
        self.read(statement, deadline, &Cancel::new(), self.wait_for_permit())
    }

    /// Calls `work` with a pooled connection. It needs no permit, so the caller must limit
    /// concurrency. `work` must end any transaction it opens.
    ///
    /// # Errors
    /// As [`Readers::read`], and those of `work`.
    pub(crate) fn with_connection<T>(
        &self,
        deadline: Instant,
        cancel: &Cancel,
        work: impl FnOnce(&Connection) -> Result<T>,
    ) -> Result<T> {
        let pooled = self.checkout(deadline, cancel)?;
        let result = work(&pooled.reader.conn);
        self.0.check_sound()?;
        let reason = pooled.interrupt_reason();
        if result.is_ok() && pooled.reader.conn.is_autocommit() {
            pooled.check_in();
        }
        result.map_err(|error| match error.code() {
            "SQLITE_INTERRUPT" => reason.unwrap_or(error),
            _ => error,
        })
    }

    /// How many reads are running.
    #[cfg(any(test, feature = "testing"))]
    pub fn running(&self) -> usize {
        self.0.pool.lock().running
    }

    /// The number of idle connections.
    #[cfg(test)]
    pub(crate) fn idle(&self) -> usize {
        self.0.pool.lock().idle.len()
    }
}

pub(crate) fn interrupted() -> Error {
    Error::new(
        ErrorKind::Busy,
        "BUSY_READ_INTERRUPTED",
        "the read was interrupted more than once to checkpoint SQLite's write-ahead log, which \
         grew too large: read less data, or retry when there are fewer writes",
    )
}

/// How long a transaction waits for a permit before an idle one is evicted.
const EVICT_AFTER: Duration = Duration::from_secs(1);
