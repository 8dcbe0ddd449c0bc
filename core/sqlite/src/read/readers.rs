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
use crate::speculative::dirty_pages::TotalDirtyPages;
use crate::state::settings::Switches;
use crate::vfs::file_names::FileNames;

/// How many reads, and how many streams, run at once: several for each core, so that quick ones pass
/// those that take long.
const PERMITS_PER_CORE: usize = 4;
const MIN_PERMITS: usize = 16;

/// Answers queries on the calling thread, each on a connection of its own from a pool. Clones share
/// the pool.
#[derive(Clone)]
pub struct Readers(pub(crate) Arc<Shared>);

impl Readers {
    /// A pool for the database at `path`; connections are opened when they are needed. `applied` is
    /// the applied log index that the writer publishes after each commit.
    pub fn new(path: &Path, applied: Arc<AtomicU64>) -> Readers {
        // Once: on Linux the answer is put together from several files.
        static CORES: OnceLock<usize> = OnceLock::new();
        let cores = fork::once(&CORES, || available_parallelism().map_or(4, usize::from));
        let permits = (PERMITS_PER_CORE * cores).max(MIN_PERMITS);
        Readers::with_permits(path, applied, permits)
    }

    /// As [`Readers::new`], with another number of reads, and of streams, at once.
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
            inline_cache: InlineCache::new(),
            large_caches: PermitQueue::new(LARGE_CACHES),
            admission: Admission::new(permits),
            dirty_pages: TotalDirtyPages::default(),
            temporary: Default::default(),
        }))
    }

    /// Refuses connections that would find other files than `names`: those of another node, maybe.
    pub(crate) fn require_files(&self, names: Arc<FileNames>) {
        // Only set once.
        let _ = self.0.names.set(names);
    }

    /// The writer has committed other statistics of the planner.
    pub(crate) fn has_new_statistics(&self) {
        self.0.statistics.fetch_add(1, Ordering::Release);
    }

    /// Whether the content has foreign keys checked.
    pub fn checks_foreign_keys(&self) -> bool {
        Switches(self.0.switches.load(Ordering::Acquire)).foreign_keys()
    }

    /// Reads that begin from now on have these switches.
    pub(crate) fn switch(&self, switches: Switches) {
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
            match env::timeout(IDLE, &mut permit).await {
                Ok(permit) => return permit,
                Err(_) => self.0.evict_oldest_snapshot(IDLE),
            }
        }
    }

    /// The numbers of running and of waiting reads, including streams.
    pub fn load(&self) -> (u64, u64) {
        let (running, waiting) = self.0.admission.queue(ReadKind::Query).load();
        let (open, coming) = self.0.admission.queue(ReadKind::Stream).load();
        (running + open, waiting + coming)
    }

    /// Runs one statement that reads. The log index that comes with the rows is one that the read
    /// has certainly seen: it may have seen more.
    ///
    /// # Errors
    /// `Timeout` once `deadline` has passed, cancellation once it ended, `Forbidden` for
    /// statements that write, `Busy` if a checkpoint had to end the read twice, `Closed`, and what
    /// SQLite says.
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
        self.0.inline_cache.took(statement, env::since(begun));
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
            let (rows, callback_effect) =
                CallbackScope::run(conn, callbacks, Purpose::Read, || {
                    execute::read(conn, statement)
                });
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
        sql: &str,
        callbacks: &Callbacks,
        deadline: Instant,
        cancel: &Cancel,
    ) -> Result<StatementInfo> {
        self.with_connection(deadline, cancel, |conn| {
            describe(conn, sql, callbacks, Role::Reader).map_err(Failure::into_error)
        })
    }

    /// As [`Readers::admit`], but blocking.
    #[cfg(test)]
    pub(crate) fn wait_for_permit(&self) -> Permit {
        self.0.admission.queue(ReadKind::Query).wait().expect("nobody closes the queue")
    }

    /// As [`Readers::read`], for tests that need no more.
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
        let why = pooled.why();
        if result.is_ok() && pooled.reader.conn.is_autocommit() {
            pooled.check_in();
        }
        result.map_err(|error| match error.code() {
            "SQLITE_INTERRUPT" => why.unwrap_or(error),
            _ => error,
        })
    }

    /// How many reads are running.
    #[cfg(any(test, feature = "testing"))]
    pub fn running(&self) -> usize {
        self.0.pool.lock().running
    }

    /// How many connections wait for work.
    #[cfg(test)]
    pub(crate) fn idle(&self) -> usize {
        self.0.pool.lock().idle.len()
    }
}

pub(crate) fn interrupted() -> Error {
    Error::new(
        ErrorKind::Busy,
        "BUSY_READ_INTERRUPTED",
        "the read took so long that SQLite's write-ahead log grew too large meanwhile, and was ended \
         to let a checkpoint complete, more than once: ask for less at once, or try again when less \
         is written",
    )
}

/// How long a transaction waits for a permit before an idle one is evicted.
const IDLE: Duration = Duration::from_secs(1);
