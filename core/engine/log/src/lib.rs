//! The Raft log: segment files, a writer thread with group commit, and crash recovery. A record is
//! a term, an index and an opaque payload.
//!
//! ```text
//! Log ── append, vote, truncate, purge ──> shared (index, cache, queue) ──> writer ──> segment ──> storage
//!  └──── read ──> cache, or segment ──> storage                       recovery ──> segment ──> storage
//! ```
//!
//! Invariants, each covered by a test:
//! - A segment is renamed into place only after its header and initial state are synced, and the
//!   previous segment is synced and still linked. Invalid bytes in those parts are always
//!   corruption.
//! - Each frame records its segment's synced length. An invalid frame that a later frame shows to
//!   be synced is corruption. Any other invalid frame is a torn write, which recovery zeroes before
//!   anything is appended.
//! - A vote is followed by such a frame before it is answered, and any other batch soon after the
//!   writer goes idle. Only damage in the last batch before a crash can pass for a torn write.
//! - After a write or a sync has failed nothing more is written.
//!
//! This is an internal crate with no stable API. Applications use the `quorumlite` crate.

#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]
#![warn(unreachable_pub)]
#![allow(missing_docs, reason = "only what `quorumlite` re-exports is public API")]
#![forbid(unsafe_code)]

mod cache;
mod format;

mod index;
mod preallocation;
mod read_only;
mod recovery;
mod segment;
mod shared;
mod stall;
mod state;
mod storage;
mod writer;

#[cfg(test)]
mod tests;

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle, ThreadId};
use std::time::Duration;

use bytes::Bytes;
use cache::Cache;

use quorumlite_base::env;
use quorumlite_base::env::threads;
use quorumlite_base::error::{Error, ErrorCode, ErrorKind};
use quorumlite_base::host::disk::Cause;
use quorumlite_base::host::{disk, files, folder};
use quorumlite_base::metrics::Buckets;
use quorumlite_base::sync::Mutex;
use shared::{Shared, Work};
pub use stall::Stall;
use storage::{Directory, Storage};
use writer::{SharedWriter, Writer};

/// The longest vote or committed position that is kept, in bytes.
const MAX_STATE_BYTES: usize = 64 << 10;
/// The longest payload of a record, in bytes: its frame's length must fit 32 bits.
const MAX_PAYLOAD_BYTES: usize = u32::MAX as usize - (64 << 10);

/// An opaque ID of the log's owner.
pub type Owner = [u8; format::OWNER_LEN];

/// A record's term and index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogPosition {
    /// The term in which a leader wrote the record.
    pub term: u64,
    /// The record's log index.
    pub index: u64,
}

/// One record of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The term in which a leader wrote the record.
    pub term: u64,
    /// The record's log index.
    pub index: u64,
    /// Opaque to the log.
    pub payload: Bytes,
}

/// Options for [`Log::open`].
#[derive(Debug, Clone, Copy)]
pub struct LogOptions {
    /// The full size of a segment in bytes, from 1 KiB to 1 GiB. The first segments are smaller.
    pub segment_bytes: u64,
    /// The cache size in bytes. The last record and unwritten records may exceed it.
    pub cache_bytes: usize,
    /// The owner to record if a new log is created.
    pub owner: Option<Owner>,
}

impl Default for LogOptions {
    fn default() -> Self {
        LogOptions { segment_bytes: 16 << 20, cache_bytes: 8 << 20, owner: None }
    }
}

/// The ends of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogState {
    /// The last position that was purged.
    pub purged: Option<LogPosition>,
    /// The last record, or `purged` if the log is empty.
    pub last: Option<LogPosition>,
}

/// Called when an operation is durable, or with an error if it may be lost. Callbacks run exactly
/// once, in submission order, on the writing thread. If submission itself fails, the callback runs
/// immediately on the caller's thread. It must not block.
pub type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// A shared handle to an open log. Dropping the last clone closes the log.
///
/// Changes take effect in memory at once and return without waiting for the disk; only
/// [`Log::open`], [`Log::read`] of old records and [`Log::close`] may wait for it.
#[derive(Clone)]
pub struct Log(Arc<Handle>);

struct Handle {
    shared: Arc<Shared>,
    writer: Arc<SharedWriter>,
    thread: Mutex<Option<JoinHandle<()>>>,
    thread_id: ThreadId,
}

impl Log {
    /// Opens or creates the log in `dir`, discards any torn tail, and starts the writer. Blocks.
    ///
    /// # Errors
    /// `CORRUPTION_LOG` if a record that had been synced is damaged or missing; `FORMAT_TOO_NEW` if
    /// a newer version wrote it; `STORAGE_FAILED` if the disk fails.
    pub fn open(dir: &Path, options: LogOptions) -> quorumlite_base::error::Result<Log> {
        let storage = Directory::open(dir).map_err(|error| storage_failed(dir, &error))?;
        Log::open_on(Arc::new(storage), options)
    }

    /// Whether `dir` contains a log segment.
    ///
    /// # Errors
    /// I/O errors, as in [`Log::open`].
    pub fn exists(dir: &Path) -> quorumlite_base::error::Result<bool> {
        let paths = match files::list(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            paths => paths.map_err(|error| storage_failed(dir, &error))?,
        };
        let mut names = paths.iter().filter_map(|path| path.file_name()?.to_str());
        Ok(names.any(|name| segment::sequence_of(name).is_some()))
    }

    fn open_on(
        storage: Arc<dyn Storage>,
        options: LogOptions,
    ) -> quorumlite_base::error::Result<Log> {
        let segment_bytes = options.segment_bytes.clamp(1 << 10, 1 << 30);
        let options = LogOptions { segment_bytes, ..options };
        let mut recovered = recovery::recover(&*storage, options)?;
        let shared = Arc::new(Shared::new(&mut recovered, options, storage.path("")));
        let writer = Writer::new(shared.clone(), storage.clone(), options, recovered);
        let writer = Arc::new(SharedWriter::new(writer));
        let running = writer.clone();
        let queue = shared.clone();
        let thread = threads::spawn("quorumlite-log", move || running.run(&queue))
            .map_err(threads::spawn_error)?;
        let thread_id = thread.thread().id();
        Ok(Log(Arc::new(Handle { shared, writer, thread: Mutex::new(Some(thread)), thread_id })))
    }

    /// The ends of the log.
    pub fn state(&self) -> LogState {
        self.0.shared.core.lock().state()
    }

    /// The recorded owner, if any.
    pub fn owner(&self) -> Option<Owner> {
        self.0.shared.core.lock().owner
    }

    /// Saves the owner, ordered with appends.
    ///
    /// # Errors
    /// The log is closed or has failed.
    pub fn save_owner(&self, owner: Owner, done: Done) -> io::Result<()> {
        self.0.shared.submit(done, |core| {
            core.owner = Some(owner);
            Ok(Work::Owner(owner))
        })
    }

    /// Whether the log was closed cleanly before this open. If not, its last records may be
    /// missing.
    pub fn was_closed(&self) -> bool {
        self.0.shared.core.lock().was_closed
    }

    /// The vote that was saved last.
    pub fn vote(&self) -> Option<Bytes> {
        self.0.shared.core.lock().vote.clone()
    }

    /// The committed position that was saved last. After a crash it may be an older one.
    pub fn committed(&self) -> Option<Bytes> {
        self.0.shared.core.lock().committed.clone()
    }

    /// Appends records, which must follow the last one without a gap; in an empty log that was
    /// never purged they may start anywhere. They can be read when this returns.
    ///
    /// # Errors
    /// `InvalidInput` for a gap or a 4 GiB record, which leaves the log unchanged. Otherwise the
    /// log is closed or has failed.
    pub fn append(&self, records: Vec<Record>, done: Done) -> io::Result<()> {
        self.0.shared.submit(done, |core| core.append(records))
    }

    /// Like [`Log::append`], but only wakes the writer thread if `delegate` returns false. By
    /// returning true, `delegate` promises that another thread will call [`Log::write_queued`].
    ///
    /// # Errors
    /// Like [`Log::append`].
    pub fn append_delegating(
        &self,
        records: Vec<Record>,
        done: Done,
        delegate: impl FnOnce() -> bool,
    ) -> io::Result<()> {
        self.0.shared.queue(done, |core| core.append(records))?;
        if !delegate() {
            self.0.shared.wake_writer();
        }
        Ok(())
    }

    /// Writes and syncs the queue and runs its callbacks on this thread. Blocks. Must not be called
    /// from a [`Done`].
    pub fn write_queued(&self) {
        self.0.writer.write_queued();
    }

    /// Saves the vote, in order with the appends.
    ///
    /// # Errors
    /// `InvalidInput` if it is longer than 64 KiB; otherwise the log is closed or has failed.
    pub fn save_vote(&self, vote: Bytes, done: Done) -> io::Result<()> {
        self.0.shared.submit(done, |core| {
            check_state_len(&vote)?;
            core.vote = Some(vote.clone());
            Ok(Work::Vote(vote))
        })
    }

    /// Saves the committed position. It is written with the next write or within milliseconds, and
    /// is durable after the next sync. Never causes a sync.
    ///
    /// # Errors
    /// `InvalidInput` if it is longer than 64 KiB; otherwise the log is closed or has failed.
    pub fn save_committed(&self, committed: Bytes) -> io::Result<()> {
        check_state_len(&committed)?;
        self.0.shared.save_committed(committed)
    }

    /// Drops the records after `index`, or all of them for `None`. Reads see this immediately.
    ///
    /// # Errors
    /// `InvalidInput` if `index` precedes the purged position; otherwise the log is closed or has
    /// failed.
    pub fn truncate_after(&self, index: Option<u64>, done: Done) -> io::Result<()> {
        self.0.shared.submit(done, |core| core.truncate_after(index))
    }

    /// Drops records up to and including `upto`, and deletes segments with no live records. If
    /// `upto` is past the last record, the log continues after it. Does nothing if already purged
    /// that far.
    ///
    /// # Errors
    /// The log is closed or has failed.
    pub fn purge(&self, upto: LogPosition, done: Done) -> io::Result<()> {
        self.0.shared.submit(done, |core| Ok(core.purge(upto)))
    }

    /// Reads the existing records in `range`, up to `max_bytes` of payload but at least one record.
    /// May block, since old records come from disk.
    ///
    /// # Errors
    /// `InvalidData` for a corrupt record; otherwise an I/O error, or the log is closed.
    pub fn read(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<Record>> {
        self.0.shared.read(range, max_bytes)
    }

    /// Whether reading from `index` on would wait for the disk.
    pub fn is_on_disk_only(&self, index: u64) -> bool {
        let core = self.0.shared.core.lock();
        core.index.first().is_some_and(|first| {
            let index = index.max(first);
            core.index.get(index).is_some() && core.cache.get(index).is_none()
        })
    }

    /// The term at `index`, if that is a live record or the last purged one.
    pub fn term_at(&self, index: u64) -> Option<u64> {
        let core = self.0.shared.core.lock();
        let purged = core.purged.filter(|purged| purged.index == index);
        core.index.get(index).map(|entry| entry.term).or(purged.map(|purged| purged.term))
    }

    /// Bytes that the live records take on disk, without the zeros at the end of a segment.
    pub fn size_bytes(&self) -> u64 {
        self.0.shared.core.lock().index.bytes()
    }

    /// Like [`Log::size_bytes`], of the records after `index`.
    pub fn bytes_after(&self, index: u64) -> u64 {
        self.0.shared.core.lock().index.bytes_after(index)
    }

    /// The first index of the longest suffix that fits in `bytes` on disk: the last index plus one
    /// if no record fits, or `None` if the log is empty.
    pub fn index_to_keep(&self, bytes: u64) -> Option<u64> {
        self.0.shared.core.lock().index.index_to_keep(bytes)
    }

    /// Bytes that the segment files take, including truncated records and unused space.
    pub fn file_bytes(&self) -> u64 {
        self.0.shared.core.lock().segments.values().map(|segment| segment.header.capacity).sum()
    }

    /// Like [`Log::index_to_keep`], for the files: a purge of the records before this index leaves
    /// at most `bytes` of segments, or only the active one. `None` if no purge is needed or
    /// possible.
    pub fn index_to_keep_in_files(&self, bytes: u64) -> Option<u64> {
        let core = self.0.shared.core.lock();
        let mut newest_first = core.segments.values().rev().map(|segment| &segment.header);
        let mut total = newest_first.next()?.capacity;
        let last_removed = newest_first.find(|header| {
            total += header.capacity;
            total > bytes
        })?;
        // Only a purge removes segments, even if all their records were truncated.
        let last_purged = core.index.last_up_to(last_removed.sequence).or(core.index.first())?;
        Some(last_purged + 1)
    }

    /// The last index in segments that were removed or replaced externally, or found damaged. A
    /// restart reports corruption unless the log is purged that far. Losing the active segment
    /// fails the log instead.
    pub fn last_lost(&self) -> Option<u64> {
        let mut segments: Vec<_> = self.0.shared.core.lock().segments.values().cloned().collect();
        segments.pop();
        let lost = segments.iter().rev().find(|segment| !segment.is_in_place());
        let core = self.0.shared.core.lock();
        core.index.last_up_to(lost.map(|lost| lost.header.sequence).max(core.damaged)?)
    }

    /// As [`Log::last_lost`], only for segments in which a read found damage. Never blocks.
    pub fn last_damaged(&self) -> Option<u64> {
        let core = self.0.shared.core.lock();
        core.index.last_up_to(core.damaged?)
    }

    /// Sets whether operations wait while the disk has no room for a segment. By default, and
    /// while the log closes, they fail it.
    pub fn wait_for_space(&self, waits: bool) {
        self.0.shared.core.lock().waits_for_space = waits;
    }

    /// A histogram of sync durations since the log was opened.
    pub fn syncs(&self) -> Buckets {
        self.0.shared.syncs.buckets()
    }

    /// The duration of the last sync.
    pub fn last_sync(&self) -> Duration {
        self.0.shared.last_sync()
    }

    /// How long writes have recently waited for the disk. Does not block.
    pub fn stall(&self) -> Stall {
        self.0.shared.stall.lock().at(env::now())
    }

    /// The error that failed the log, if any. A failed log accepts no writes.
    pub fn error(&self) -> Option<Error> {
        self.0.shared.error()
    }

    /// Marks the log as failed for an external reason, such as a missing directory. This is not a
    /// clean close.
    pub fn set_failed(&self, reason: &io::Error) {
        for operation in self.0.shared.fail(reason) {
            (operation.done)(Err(shared::copy(reason)));
        }
    }

    /// Flushes the queue and stops the writer; later operations fail. Idempotent. Blocks, except in
    /// a [`Done`] on the writer thread. Must not be called from a callback run by
    /// [`Log::write_queued`].
    ///
    /// # Errors
    /// The log's error, if it has failed.
    pub fn close(&self) -> io::Result<()> {
        self.0.close()
    }
}

impl Handle {
    fn close(&self) -> io::Result<()> {
        self.shared.begin_close();
        // A callback may drop the last handle. The writer cannot join itself, and exits anyway.
        if thread::current().id() != self.thread_id {
            let mut thread = self.thread.lock();
            if let Some(thread) = thread.take() {
                // The writer turns its own panics into the error that is reported below.
                let _ = thread.join();
            }
        }
        let mut core = self.shared.core.lock();
        // Release the files and the cache now, since handles may outlive the close.
        core.segments.clear();
        core.cache = Cache::default();
        core.check_error()
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        // Any error was already passed to the affected callbacks.
        let _ = self.close();
    }
}

fn check_state_len(bytes: &Bytes) -> io::Result<()> {
    if bytes.len() > MAX_STATE_BYTES {
        let message = format!(
            "a vote or committed position of {} bytes is too long: at most {MAX_STATE_BYTES} fit",
            bytes.len()
        );
        return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
    }
    Ok(())
}

/// Converts an I/O error on the log's files.
fn storage_failed(path: &Path, error: &io::Error) -> Error {
    if let Some(replaced) = folder::as_replaced(error) {
        return replaced;
    }
    // Keep the more specific reason that was passed to `set_failed`.
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    let is_specific = |e: &&Error| matches!(e.kind(), ErrorKind::Corruption | ErrorKind::Config);
    if let Some(inner) = inner.filter(is_specific) {
        return inner.clone();
    }
    let cause = Cause::of(error);
    if cause == Cause::TooManyFiles {
        return disk::too_many_files(format!("the log in {}: {error}", path.display()));
    }
    Error::new(
        ErrorCode::StorageFailed,
        format!(
            "the log in {} cannot be read or written: {error}. Nothing more is written to it; {}, \
             then open the node again",
            path.display(),
            cause.advice()
        ),
    )
    .with_retryable(false)
}

/// The error for a corrupt log.
fn corruption(file: &str, offset: u64, what: &str) -> Error {
    Error::new(
        ErrorCode::CorruptionLog,
        format!(
            "the log file {file} is damaged at byte {offset}: {what}. If the rest of the cluster \
             is healthy, open the node and it rejoins automatically"
        ),
    )
}
