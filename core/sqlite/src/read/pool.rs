//! [`Pool`]: the read connections, and back-off when no more can be opened.

use std::mem::ManuallyDrop;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind};
use quorumlite_base::host::descriptors;
use quorumlite_base::host::disk::too_many_files;
use quorumlite_base::host::memory_folder::MemoryFolder;
use quorumlite_base::sync::{Condvar, Mutex, MutexGuard};
use rusqlite::Connection;

use crate::exec::connection::open_reader;
use crate::read::admission::Admission;
use crate::read::inline_cache::InlineCache;
use crate::read::permits::PermitQueue;
use crate::read::reader::Reader;
use crate::read::temporary::tables::TemporaryRegistry;
use crate::runtime::active_read::ActiveRead;
use crate::runtime::error;
use crate::runtime::health::Health;
use crate::runtime::hidden_failures::note_stop;
use crate::runtime::limits::PROGRESS_INSTRUCTIONS;
use crate::state::settings::Switches;
use crate::vfs::file_names::FileNames;

/// A transaction younger than this is likely to end while a gate waits.
const SHORT_TRANSACTION: Duration = Duration::from_millis(20);
/// The same for a protected one. Consecutive holders of the write lock share a snapshot for 100 ms,
/// and then wait for their commits.
const SHORT_PROTECTED_TRANSACTION: Duration = Duration::from_millis(250);
/// How long the pool shrinks after a failure to open, and by how many connections. The log and peer
/// connections also need descriptors.
const BACKOFF_TIME: Duration = Duration::from_secs(60);
const BACKOFF_CONNECTIONS: usize = 4;
/// The free descriptors required to open another connection: its own and a reserve. SQLite keeps a
/// closed connection's main descriptor while others are open.
const MIN_FREE_DESCRIPTORS: usize = 2 + 4;
/// How often a waiting read checks for cancellation.
const WAIT_SLICE: Duration = Duration::from_millis(50);

pub(crate) struct Shared {
    pub(crate) path: PathBuf,
    /// The applied index, published after each commit.
    pub(crate) applied: Arc<AtomicU64>,
    /// The bits of the replicated [`Switches`].
    pub(crate) switches: AtomicU8,
    /// Counts committed changes of the statistics, which the schema version does not reflect.
    pub(crate) statistics: AtomicU64,
    /// Set while a gate interrupts the running reads.
    pub(crate) interrupt: Arc<AtomicBool>,
    /// Cancels all reads on close.
    pub(crate) closing: Cancel,
    pub(crate) pool: Mutex<Pool>,
    /// Notified when `running` reaches 0, the last protected read or gate ends, or the pool closes.
    pub(crate) changed: Condvar,
    /// Notified when a connection is returned or closed.
    pub(crate) returned: Condvar,
    pub(crate) max_idle: usize,
    /// Serializes opening, so that the check for free descriptors is accurate.
    pub(crate) opening: Mutex<()>,
    /// The identity of the files that new connections must open.
    pub(crate) names: OnceLock<Arc<FileNames>>,
    pub(crate) health: OnceLock<Health>,
    pub(crate) inline_cache: InlineCache,
    /// The connections that may have a large page cache.
    pub(crate) large_caches: PermitQueue,
    pub(crate) admission: Admission,
    /// The connections that sessions have for their temporary tables.
    pub(crate) temporary: TemporaryRegistry,
}

#[derive(Default)]
pub(crate) struct Pool {
    pub(crate) idle: Vec<Reader>,
    /// The number of admitted reads.
    pub(crate) running: usize,
    /// How many of those have a connection.
    pub(crate) checked_out: usize,
    /// The maximum of `checked_out` since the last gate.
    pub(crate) peak_checked_out: usize,
    /// The streams and snapshots that a gate may have to wake.
    pub(crate) streams: Vec<LongRead>,
    pub(crate) next_stream: u64,
    pub(crate) gates: usize,
    /// For each `Eviction`, when a gate may next wait for protected reads.
    pub(crate) next_gate: [Option<Instant>; 3],
    pub(crate) closed: bool,
    pub(crate) shortage: Option<Shortage>,
}

/// A stream or snapshot, which holds a connection between calls.
pub(crate) struct LongRead {
    pub(crate) id: u64,
    /// Makes it check whether it must end.
    pub(crate) wake: Arc<dyn Fn() + Send + Sync>,
    /// Until this time, waiting for the read to finish is worthwhile.
    pub(crate) short_until: Option<Instant>,
    /// Set if only replacing the database may evict the read.
    pub(crate) protected_since: Option<Instant>,
    /// Set for transactions.
    used: Option<LastUsed>,
}

/// When a transaction's last statement finished; `None` while a stream reads its snapshot.
pub(crate) type LastUsed = Arc<Mutex<Option<Instant>>>;

/// The back-off after a failure to open a connection.
#[derive(Clone, Copy)]
pub(crate) struct Shortage {
    /// The temporary limit on the pool size.
    max_size: usize,
    since: Instant,
}

impl Shared {
    /// Fails during a quarantine. Reads check this when they start, and again before they return rows,
    /// because a virtual table may hide the error of a damaged page.
    pub(crate) fn check_sound(&self) -> quorumlite_base::error::Result<()> {
        self.health.get().map_or(Ok(()), Health::check_sound)
    }

    /// Checks that a new connection opened the expected files.
    pub(crate) fn check_names(&self) -> quorumlite_base::error::Result<()> {
        self.names.get().map_or(Ok(()), |names| names.check())
    }

    /// Opens a connection. Unless it is the `only` one, enough descriptors must be free.
    fn connect(&self, only: bool) -> quorumlite_base::error::Result<Reader> {
        self.connect_by(only, open_reader)
    }

    /// As [`Shared::connect`], using `open`.
    pub(crate) fn connect_by(
        &self,
        only: bool,
        open: impl FnOnce(&Path) -> quorumlite_base::error::Result<Connection>,
    ) -> quorumlite_base::error::Result<Reader> {
        let opening = self.opening.lock();
        if !only
            && !MemoryFolder::is_memory_path(&self.path)
            && !descriptors::are_free(MIN_FREE_DESCRIPTORS)
        {
            return Err(too_many_files("opening one more connection to the database"));
        }
        let mut conn = open(&self.path)?;
        drop(opening);
        self.check_names()?;
        let interrupt = self.interrupt.clone();
        let should_stop =
            move || note_stop(interrupt.load(Ordering::Relaxed) || ActiveRead::should_stop());
        conn.progress_handler(PROGRESS_INSTRUCTIONS, Some(should_stop)).map_err(error::internal)?;
        let handle = Arc::new(conn.get_interrupt_handle());
        Ok(Reader {
            speculative: None,
            conn,
            handle,
            switches: Switches::default(),
            thread: None,
            large_cache: None,
        })
    }

    /// Waits until `on` is notified, for at most [`WAIT_SLICE`].
    pub(crate) fn wait(
        &self,
        on: &Condvar,
        pool: &mut MutexGuard<'_, Pool>,
        deadline: Instant,
        cancel: &Cancel,
    ) -> quorumlite_base::error::Result<()> {
        on.wait_until(pool, deadline.min(env::now() + WAIT_SLICE));
        if cancel.has_check() {
            pool.unlocked(|| cancel.run_check());
        }
        match cancel.reason() {
            Some(error) => Err(error),
            None if env::now() >= deadline => Err(timeout()),
            None => Ok(()),
        }
    }

    /// Registers a stream. `wake` makes it check whether it must end.
    pub(crate) fn add_stream(&self, wake: Arc<dyn Fn() + Send + Sync>) -> u64 {
        self.register(wake, None)
    }

    /// As [`Shared::add_stream`], for a transaction, which is likely to be short.
    pub(crate) fn add_snapshot(&self, wake: Arc<dyn Fn() + Send + Sync>, used: LastUsed) -> u64 {
        self.register(wake, Some((env::now() + SHORT_TRANSACTION, used)))
    }

    fn register(
        &self,
        wake: Arc<dyn Fn() + Send + Sync>,
        snapshot: Option<(Instant, LastUsed)>,
    ) -> u64 {
        let (short_until, used) = snapshot.unzip();
        let mut pool = self.pool.lock();
        let id = pool.next_stream;
        pool.next_stream += 1;
        pool.streams.push(LongRead { id, wake, short_until, protected_since: None, used });
        id
    }

    /// Protects a registered read, which must have its connection already.
    pub(crate) fn protect(&self, id: u64) {
        let mut pool = self.pool.lock();
        if let Some(held) = pool.streams.iter_mut().rfind(|held| held.id == id) {
            let since = *held.protected_since.get_or_insert_with(env::now);
            held.short_until = held.short_until.and(Some(since + SHORT_PROTECTED_TRANSACTION));
        }
    }

    /// Evicts the oldest unprotected snapshot that has been unused for `idle`.
    pub(crate) fn evict_oldest_snapshot(&self, idle: Duration) {
        let pool = self.pool.lock();
        let count = pool.streams.len();
        let is_idle = |used: &LastUsed| used.lock().is_some_and(|used| env::since(used) >= idle);
        let held = pool.streams.iter().filter(|held| {
            held.protected_since.is_none() && held.used.as_ref().is_some_and(is_idle)
        });
        let oldest_first: Vec<_> = held.map(|held| held.wake.clone()).collect();
        drop(pool);
        for wake in oldest_first {
            wake();
            if self.pool.lock().streams.len() < count {
                return;
            }
        }
    }

    pub(crate) fn remove_stream(&self, id: u64) {
        let mut pool = self.pool.lock();
        let blocked_gate = pool.gates > 0 && pool.protected_since().is_some();
        pool.streams.retain(|held| held.id != id);
        if blocked_gate && pool.protected_since().is_none() {
            self.changed.notify_all();
        }
    }
}

impl Pool {
    /// When the oldest protected read became protected.
    pub(crate) fn protected_since(&self) -> Option<Instant> {
        self.streams.iter().filter_map(|held| held.protected_since).min()
    }

    /// Whether a read may start now. False while a gate holds reads back.
    ///
    /// # Errors
    /// `Closed`, or the reason why `cancel` ended.
    pub(crate) fn admit(&self, cancel: &Cancel) -> quorumlite_base::error::Result<bool> {
        if self.closed {
            return Err(Error::closed());
        }
        cancel.reason().map_or(Ok(self.gates == 0), Err)
    }

    /// Takes the most recently used idle connection, preferring one that matches `speculative`.
    fn idle(&mut self, speculative: bool) -> Option<Reader> {
        let fits = |reader: &Reader| reader.speculative.is_some() == speculative;
        match self.idle.iter().rposition(fits) {
            Some(at) => Some(self.idle.remove(at)),
            None => self.idle.pop(),
        }
    }

    /// Removes the connections not needed since the last gate, keeping at least `kept`.
    pub(crate) fn take_surplus(&mut self, kept: usize) -> Vec<Reader> {
        let needed = std::mem::replace(&mut self.peak_checked_out, self.checked_out).max(kept);
        let surplus = self.idle.len().saturating_sub(needed);
        // The least recently used come first.
        self.idle.drain(..surplus).collect()
    }

    /// The current limit on the pool size.
    fn max_size(&self) -> usize {
        self.shortage
            .filter(|s| env::since(s.since) < BACKOFF_TIME)
            .map_or(usize::MAX, |s| s.max_size)
    }
}

/// Whether `error` may be due to a lack of descriptors or memory.
fn is_shortage(error: &Error) -> bool {
    ["TOO_MANY_OPEN_FILES", "SQLITE_CANTOPEN", "SQLITE_NOMEM", "SQLITE_IOERR"]
        .iter()
        .any(|code| error.code().starts_with(code))
}

pub(crate) fn timeout() -> Error {
    Error::new(
        ErrorKind::Timeout,
        "TIMEOUT",
        "the read timed out: read less data, or increase the timeout",
    )
}

/// Counts a read as running until dropped.
pub(crate) struct RunningRead<'a> {
    pub(crate) shared: &'a Shared,
    pub(crate) has_connection: bool,
}

impl<'a> RunningRead<'a> {
    /// Takes or opens a connection. If resources are short, waits for one to be returned.
    pub(crate) fn connection(
        mut self,
        mut pool: MutexGuard<'a, Pool>,
        speculative: bool,
        deadline: Instant,
        cancel: &Cancel,
    ) -> quorumlite_base::error::Result<(Reader, RunningRead<'a>)> {
        let mut open_error: Option<Error> = None;
        loop {
            let idle = pool.idle(speculative);
            let only = idle.is_none() && pool.checked_out == 0;
            if idle.is_some() || pool.checked_out < pool.max_size() {
                pool.checked_out += 1;
                pool.peak_checked_out = pool.peak_checked_out.max(pool.checked_out);
                self.has_connection = true;
                drop(pool);
                let error = match idle.map_or_else(|| self.shared.connect(only), Ok) {
                    Ok(reader) => return Ok((reader, self)),
                    Err(error) => error,
                };
                pool = self.shared.pool.lock();
                pool.checked_out -= 1;
                self.has_connection = false;
                if only || !is_shortage(&error) {
                    drop(pool);
                    return Err(error);
                }
                let max_size = pool
                    .checked_out
                    .saturating_sub(BACKOFF_CONNECTIONS)
                    .max(1)
                    .min(pool.max_size());
                pool.shortage = Some(Shortage { max_size, since: env::now() });
                open_error = Some(error);
                if !pool.idle.is_empty() || pool.checked_out == 0 {
                    continue;
                }
            }
            let waited = self.shared.wait(&self.shared.returned, &mut pool, deadline, cancel);
            if let Err(ended) = waited {
                drop(pool);
                return Err(match open_error {
                    Some(error) if ended.code() == "TIMEOUT" => {
                        error.context("no other read has ended")
                    }
                    _ => ended,
                });
            }
        }
    }

    /// Ends the read and returns its connection to the pool, or closes it if the pool is full.
    pub(crate) fn check_in(self, reader: Reader) {
        let mut pool = self.shared.pool.lock();
        let kept = pool.idle.len() + pool.checked_out <= pool.max_size();
        // Keep as many as the recent peak, since opening costs more than a read.
        if !pool.closed && kept && pool.idle.len() < pool.peak_checked_out.max(self.shared.max_idle)
        {
            pool.idle.push(reader);
            ManuallyDrop::new(self).end(pool);
        }
    }

    fn end(&self, mut pool: MutexGuard<'_, Pool>) {
        pool.running -= 1;
        if self.has_connection {
            pool.checked_out -= 1;
            self.shared.returned.notify_one();
        }
        if pool.running == 0 && (pool.gates > 0 || pool.closed) {
            if pool.gates > 0 {
                self.shared.interrupt.store(false, Ordering::Relaxed);
            }
            drop(pool);
            self.shared.changed.notify_all();
        }
    }
}

impl Drop for RunningRead<'_> {
    fn drop(&mut self) {
        self.end(self.shared.pool.lock());
    }
}
