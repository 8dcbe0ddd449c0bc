//! [`Readers`]: what answers queries, each on a connection of the pool.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::available_parallelism;
use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind};
use quorumlite_base::host::fork;
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_base::sync::{Condvar, Mutex};
use rusqlite::Connection;

use crate::exec::describe::{StatementInfo, describe};
use crate::exec::execute;
use crate::exec::with_callbacks::{Calling, Influence, Purpose};
use crate::functions::counters::Counted;
use crate::policy::analyze;
use crate::policy::authorizer::Role;
use crate::read::inline::{LARGE_CACHES, Quick};
use crate::read::permits::{Place, Queue};
use crate::read::pool::{Pool, Shared};
use crate::runtime::callbacks::Callbacks;
use crate::runtime::error::Failure;
use crate::speculative::dirty_pages::AllChanged;
use crate::state::settings::Switches;
use crate::vfs::file_names::FileNames;

/// How many reads, and how many streams, run at once: several for each core, so that quick ones pass
/// those that take long.
const PLACES_PER_CORE: usize = 4;
const MIN_PLACES: usize = 16;
/// Transactions, which mostly wait for their callers.
pub(crate) const SNAPSHOTS_PER_PLACE: usize = 4;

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
        let places = (PLACES_PER_CORE * cores).max(MIN_PLACES);
        Readers::with_places(path, applied, places)
    }

    /// As [`Readers::new`], with another number of reads, and of streams, at once.
    pub(crate) fn with_places(path: &Path, applied: Arc<AtomicU64>, places: usize) -> Readers {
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
            max_idle: places,
            opening: Mutex::default(),
            names: OnceLock::new(),
            quick: Quick::new(),
            large_caches: Queue::new(LARGE_CACHES),
            reads: Queue::new(places),
            calling: Queue::new(places.div_ceil(2)),
            streams: Queue::new(places),
            snapshots: Queue::new(places * SNAPSHOTS_PER_PLACE),
            all_changed: AllChanged::default(),
            temporary: Default::default(),
            hashes: Queue::new(1),
            places,
        }))
    }

    /// Refuses connections that would find other files than `names`: those of another node, maybe.
    pub(crate) fn insist_on(&self, names: Arc<FileNames>) {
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

    /// A place among the reads, if none waits for one and no gate holds reads back.
    pub fn try_place(&self) -> Option<Place> {
        if self.0.pool.lock().gates > 0 || Calling::is_active() {
            return None;
        }
        self.0.reads.try_place()
    }

    /// Waits for a place among the reads.
    ///
    /// # Errors
    /// `Busy` (`BUSY_READ_QUEUE`) once `deadline` has passed.
    pub async fn place(&self, deadline: Instant) -> quorumlite_base::error::Result<Place> {
        self.place_in(&self.0.reads, deadline).await
    }

    /// What a read with callbacks needs before its place: they may wait for other reads, which must find room.
    ///
    /// # Errors
    /// As [`Readers::place`].
    pub async fn calling_place(&self, deadline: Instant) -> quorumlite_base::error::Result<Place> {
        self.place_in(&self.0.calling, deadline).await
    }

    async fn place_in(
        &self,
        queue: &Queue,
        deadline: Instant,
    ) -> quorumlite_base::error::Result<Place> {
        queue.place(deadline).await.ok_or_else(|| {
            Error::new(
                ErrorKind::Busy,
                "BUSY_READ_QUEUE",
                format!(
                    "the read waited for its turn until its deadline: {} reads run at once on this \
                     node, and those before it take long. Send fewer at once, cancel those that \
                     nobody needs, or allow more time",
                    self.0.places
                ),
            )
        })
    }

    /// How many reads and streams run, and how many wait for their turn.
    pub fn load(&self) -> (u64, u64) {
        let (reads, streams) = (&self.0.reads, &self.0.streams);
        let (running, waiting) = reads.load(self.0.places);
        let (open, coming) = streams.load(self.0.places);
        (running + open, waiting + coming)
    }

    /// Waits for the place of the one content hash; an hour is for ever.
    pub async fn hash_place(&self) -> Option<Place> {
        self.0.hashes.place(env::now() + Duration::from_secs(3600)).await
    }

    /// Runs one statement that reads. The log index that comes with the rows is one that the read
    /// has seen for certain: it may have seen more.
    ///
    /// # Errors
    /// `Timeout` once `deadline` has passed, what `cancel` says once it ended, `Forbidden` for
    /// statements that write, `Busy` where a checkpoint had to end the read twice, `Closed`, and what
    /// SQLite says.
    pub fn read(
        &self,
        statement: &Statement,
        deadline: Instant,
        cancel: &Cancel,
        place: Place,
    ) -> quorumlite_base::error::Result<(Rows, u64)> {
        let begun = env::now();
        let answer =
            self.read_by(|conn| execute::read(conn, statement), deadline, cancel, place)?;
        self.0.quick.took(statement, env::since(begun));
        Ok(answer)
    }

    fn read_by(
        &self,
        read: impl Fn(&Connection) -> Result<Rows, Failure>,
        deadline: Instant,
        cancel: &Cancel,
        place: Place,
    ) -> quorumlite_base::error::Result<(Rows, u64)> {
        let mut interrupted = false;
        loop {
            let lease = self.lease(deadline, cancel)?;
            // Loaded before the read begins: its snapshot is at least as new.
            let applied = self.0.applied.load(Ordering::Acquire);
            match read(&lease.reader.conn) {
                Ok(rows) => {
                    lease.give_back();
                    drop(place);
                    return Ok((rows, applied));
                }
                Err(failure) => match lease.failed(failure) {
                    Some(error) => return Err(error),
                    None if interrupted => return Err(self::interrupted()),
                    None => interrupted = true,
                },
            }
        }
    }

    /// As [`Readers::read`], with what `last_insert_rowid()` and its like answer, and with what it may call.
    ///
    /// # Errors
    /// As [`Readers::read`].
    pub fn read_for_session(
        &self,
        statement: &Statement,
        counted: Counted,
        callbacks: &Callbacks,
        deadline: Instant,
        cancel: &Cancel,
        place: Place,
    ) -> quorumlite_base::error::Result<(Rows, u64)> {
        let _counting = counted.begin();
        let read = |conn: &Connection| {
            let (rows, influence) =
                Calling::run(conn, callbacks, Purpose::Read, || execute::read(conn, statement));
            if influence == Influence::Masked {
                analyze::reload(conn).map_err(Failure::Node)?;
            }
            rows
        };
        self.read_by(read, deadline, cancel, place)
    }

    /// What a statement takes and gives.
    ///
    /// # Errors
    /// As [`Readers::read`].
    pub fn describe(
        &self,
        sql: &str,
        callbacks: &Callbacks,
        deadline: Instant,
        cancel: &Cancel,
    ) -> quorumlite_base::error::Result<StatementInfo> {
        self.with_connection(deadline, cancel, |conn| {
            describe(conn, sql, callbacks, Role::Reader).map_err(Failure::into_error)
        })
    }

    /// As [`Readers::place`], on a thread that waits.
    #[cfg(test)]
    pub(crate) fn wait_for_place(&self) -> Place {
        self.0.reads.wait().expect("nobody closes the queue")
    }

    /// As [`Readers::read`], for tests that need no more.
    #[cfg(test)]
    pub(crate) fn query(
        &self,
        statement: &Statement,
        deadline: Instant,
    ) -> quorumlite_base::error::Result<(Rows, u64)> {
        self.read(statement, deadline, &Cancel::new(), self.wait_for_place())
    }

    /// Calls `work` with a connection of the pool, which counts as a running read but needs no
    /// place: the caller sees to it that there are few. It may run several statements in one
    /// transaction and must end that itself.
    ///
    /// # Errors
    /// As [`Readers::read`], and those of `work`.
    pub(crate) fn with_connection<T>(
        &self,
        deadline: Instant,
        cancel: &Cancel,
        work: impl FnOnce(&Connection) -> quorumlite_base::error::Result<T>,
    ) -> quorumlite_base::error::Result<T> {
        let lease = self.lease(deadline, cancel)?;
        let result = work(&lease.reader.conn);
        let why = lease.why();
        if result.is_ok() && lease.reader.conn.is_autocommit() {
            lease.give_back();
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

pub fn interrupted() -> Error {
    Error::new(
        ErrorKind::Busy,
        "BUSY_READ_INTERRUPTED",
        "the read took so long that SQLite's write-ahead log grew too large meanwhile, and was ended \
         to let a checkpoint complete, more than once: ask for less at once, or try again when less \
         is written",
    )
}
