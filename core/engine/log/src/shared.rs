//! State shared by callers and the writer: the in-memory view of the log and the write queue.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorumlite_base::env;
use quorumlite_base::error::Error;
use quorumlite_base::metrics::Histogram;
use quorumlite_base::sync::{Condvar, Mutex};

use crate::cache::Cache;
use crate::format::record_frame_len;
use crate::index::Index;
use crate::recovery::Recovered;
use crate::segment::{RecordLocation, Segment};
use crate::stall::StallMeter;
use crate::{
    Done, LogOptions, LogPosition, LogState, MAX_PAYLOAD_BYTES, Owner, Record, storage_failed,
};

/// How long a committed position waits to be batched before it is written alone.
const COMMITTED_DELAY: Duration = Duration::from_millis(10);
/// The maximum size of one disk read of adjacent records.
const READ_CHUNK_BYTES: u64 = 1 << 20;

pub(super) struct Shared {
    pub core: Mutex<Core>,
    /// Whether `core` has an error.
    has_failed: AtomicBool,
    wake: Condvar,
    options: LogOptions,
    dir: PathBuf,
    /// How long the disk took to sync.
    pub syncs: Histogram,
    /// The duration of the last sync in microseconds.
    last_sync: AtomicU64,
    pub stall: Mutex<StallMeter>,
}

/// One change for the writer.
pub(super) enum Work {
    /// Records, and the ticket of the first; the others follow.
    Append(Vec<Record>, u64),
    Vote(Bytes),
    Owner(Owner),
    Truncate(Option<u64>),
    Purge(LogPosition),
    /// Nothing to write, but the callback must run in order.
    Nothing,
}

/// A change and what to call when it is durable.
pub(super) struct Operation {
    pub work: Work,
    pub done: Done,
}

/// The operations of one group commit.
pub(super) struct Batch {
    pub operations: Vec<Operation>,
    /// A committed position that was not written yet.
    pub committed: Option<Bytes>,
    /// No more batches follow.
    pub last: bool,
    /// The writer may append a close frame after this batch.
    pub closes: bool,
    /// See [`Core::damaged`].
    pub damaged: Option<u64>,
}

/// Where the writer has put a record.
pub(super) struct Placement {
    pub index: u64,
    /// Tells the record from a later one with its index, after a truncation.
    pub ticket: u64,
    pub segment: u64,
    pub offset: u32,
}

/// The callers' view of the log, which includes unwritten changes.
pub(super) struct Core {
    pub index: Index,
    pub cache: Cache,
    pub purged: Option<LogPosition>,
    pub owner: Option<Owner>,
    pub vote: Option<Bytes>,
    pub committed: Option<Bytes>,
    /// Whether recovery found a clean close.
    pub was_closed: bool,
    pub segments: BTreeMap<u64, Arc<Segment>>,
    /// The newest segment in which a read found damage.
    pub damaged: Option<u64>,
    pub error: Option<Error>,
    queue: Vec<Operation>,
    committed_since: Option<Instant>,
    /// The writer is waiting without a timeout, so new work must wake it.
    pub asleep: bool,
    /// Whether creating a segment on a full disk waits instead of failing.
    pub waits_for_space: bool,
    closing: bool,
    next_ticket: u64,
}

impl Core {
    pub(super) fn state(&self) -> LogState {
        LogState { purged: self.purged, last: self.index.last().or(self.purged) }
    }

    /// Returns an error if the log has failed.
    pub(super) fn check_error(&self) -> io::Result<()> {
        match &self.error {
            Some(error) => Err(io::Error::other(error.clone())),
            None => Ok(()),
        }
    }

    pub(super) fn check(&self) -> io::Result<()> {
        self.check_error()?;
        if self.closing { Err(io::Error::other(Error::closed())) } else { Ok(()) }
    }

    pub(super) fn append(&mut self, records: Vec<Record>) -> io::Result<Work> {
        let mut last = self.state().last.map(|last| last.index);
        for record in &records {
            if last.is_some_and(|last| last.checked_add(1) != Some(record.index)) {
                return Err(invalid(format!(
                    "record {} cannot follow record {}: append records without a gap",
                    record.index,
                    last.unwrap_or_default()
                )));
            }
            if record.index == u64::MAX || record.payload.len() > MAX_PAYLOAD_BYTES {
                return Err(invalid(format!(
                    "record {} of {} bytes is too large for the log",
                    record.index,
                    record.payload.len()
                )));
            }
            last = Some(record.index);
        }
        let first_ticket = self.next_ticket;
        for record in &records {
            let payload_len = record.payload.len() as u32;
            self.index.push(record.term, record.index, self.next_ticket, payload_len);
            self.cache.push(record.clone());
            self.next_ticket += 1;
        }
        Ok(if records.is_empty() { Work::Nothing } else { Work::Append(records, first_ticket) })
    }

    pub(super) fn truncate_after(&mut self, index: Option<u64>) -> io::Result<Work> {
        if let (Some(index), Some(purged)) = (index, self.purged)
            && index < purged.index
        {
            return Err(invalid(format!(
                "the log cannot be truncated after {index}: it is purged up to {}",
                purged.index
            )));
        }
        let has_later_records =
            self.index.last().is_some_and(|last| index.is_none_or(|index| last.index > index));
        if !has_later_records {
            return Ok(Work::Nothing);
        }
        self.index.truncate_after(index);
        self.cache.truncate_after(index);
        Ok(Work::Truncate(index))
    }

    pub(super) fn purge(&mut self, upto: LogPosition) -> Work {
        if self.purged.is_some_and(|purged| purged.index >= upto.index) {
            return Work::Nothing;
        }
        self.index.purge(upto.index);
        self.cache.purge(upto.index);
        self.purged = Some(upto);
        Work::Purge(upto)
    }
}

impl Shared {
    /// Takes the index from `recovered`, since the writer does not need it.
    pub(super) fn new(recovered: &mut Recovered, options: LogOptions, dir: PathBuf) -> Shared {
        let index = std::mem::take(&mut recovered.index);
        let state = &recovered.state;
        let core = Core {
            index,
            cache: Cache::default(),
            purged: state.purged,
            owner: state.owner,
            vote: state.vote.clone(),
            committed: state.committed.clone(),
            was_closed: recovered.closed_cleanly,
            segments: recovered.segments.clone(),
            damaged: None,
            error: None,
            queue: Vec::new(),
            committed_since: None,
            asleep: false,
            waits_for_space: false,
            closing: false,
            next_ticket: 0,
        };
        Shared {
            core: Mutex::new(core),
            has_failed: AtomicBool::new(false),
            wake: Condvar::new(),
            options,
            dir,
            syncs: Histogram::default(),
            last_sync: AtomicU64::new(0),
            stall: Mutex::new(StallMeter::new(env::now())),
        }
    }

    /// Records the duration of a sync.
    pub(super) fn synced(&self, took: Duration) {
        self.syncs.record(took);
        self.last_sync.store(took.as_micros() as u64, Ordering::Relaxed);
    }

    pub(super) fn last_sync(&self) -> Duration {
        Duration::from_micros(self.last_sync.load(Ordering::Relaxed))
    }

    pub(super) fn error(&self) -> Option<Error> {
        if !self.has_failed.load(Ordering::Acquire) {
            return None;
        }
        self.core.lock().error.clone()
    }

    /// Atomically makes a change visible and queues it for the writer.
    pub(super) fn submit(
        &self,
        done: Done,
        change: impl FnOnce(&mut Core) -> io::Result<Work>,
    ) -> io::Result<()> {
        self.queue(done, change)?;
        self.wake_writer();
        Ok(())
    }

    pub(super) fn wake_writer(&self) {
        self.wake.notify_one();
    }

    /// Like [`Shared::submit`], but does not wake the writer.
    pub(super) fn queue(
        &self,
        done: Done,
        change: impl FnOnce(&mut Core) -> io::Result<Work>,
    ) -> io::Result<()> {
        let mut core = self.core.lock();
        match core.check().and_then(|()| change(&mut core)) {
            Ok(work) => {
                self.evict(&mut core);
                core.queue.push(Operation { work, done });
                Ok(())
            }
            Err(error) => {
                drop(core);
                done(Err(copy(&error)));
                Err(error)
            }
        }
    }

    pub(super) fn save_committed(&self, committed: Bytes) -> io::Result<()> {
        let mut core = self.core.lock();
        core.check()?;
        core.committed = Some(committed);
        if core.committed_since.is_none() {
            core.committed_since = Some(env::now());
            // Do not wake a writer that is in a timed wait: that costs as much as a sync on a fast
            // disk.
            if core.asleep {
                drop(core);
                self.wake.notify_one();
            }
        }
        Ok(())
    }

    pub(super) fn read(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<Record>> {
        let mut records = Vec::new();
        // Old records lie before the cached ones. They are collected under the lock, then read
        // without it: a segment that is purged meanwhile stays readable through its open file.
        let mut chunks: Vec<(Arc<Segment>, Vec<RecordLocation>)> = Vec::new();
        {
            let core = self.core.lock();
            if core.closing {
                return Err(io::Error::other(Error::closed()));
            }
            let (Some(first), Some(last)) = (core.index.first(), core.index.last()) else {
                return Ok(records);
            };
            let mut bytes = 0_usize;
            for index in range.start.max(first)..range.end.min(last.index + 1) {
                let Some(entry) = core.index.get(index) else { break };
                let none_yet = records.is_empty() && chunks.is_empty();
                bytes = bytes.saturating_add(entry.payload_len as usize);
                if bytes > max_bytes && !none_yet {
                    break;
                }
                if let Some(record) = core.cache.get(index) {
                    records.push(record.clone());
                    continue;
                }
                let location = entry.written().and_then(|(sequence, offset)| {
                    let location = RecordLocation {
                        index,
                        term: entry.term,
                        offset,
                        payload_len: entry.payload_len,
                    };
                    Some((core.segments.get(&sequence)?, location))
                });
                let Some((segment, location)) = location else {
                    return Err(io::Error::other(format!("record {index} is in no segment")));
                };
                let end = location.offset + record_frame_len(location.payload_len as usize);
                match chunks.last_mut() {
                    Some((same, locations))
                        if Arc::ptr_eq(same, segment)
                            && end - locations[0].offset <= READ_CHUNK_BYTES =>
                    {
                        locations.push(location);
                    }
                    _ => chunks.push((segment.clone(), vec![location])),
                }
            }
        }
        if chunks.is_empty() {
            return Ok(records);
        }
        let mut all = Vec::with_capacity(chunks.iter().map(|(_, locations)| locations.len()).sum());
        for (segment, locations) in chunks {
            let read = segment.read_records(&locations);
            if let Err(error) = &read
                && error.kind() == io::ErrorKind::InvalidData
            {
                let mut core = self.core.lock();
                if core.damaged.is_none_or(|known| known < segment.header.sequence) {
                    core.damaged = Some(segment.header.sequence);
                    tracing::error!(%error, "the log must be purged past a damaged segment");
                }
            }
            all.append(&mut read?);
        }
        all.append(&mut records);
        Ok(all)
    }

    /// Waits until there is something to write, or the log is to be closed. If the writer
    /// `needs_seal`, it waits only briefly.
    pub(super) fn wait_for_work(&self, needs_seal: bool) {
        let mut core = self.core.lock();
        // A committed position usually follows a write. A timed wait picks it up without a wake-up.
        let mut expected = Some(env::now() + COMMITTED_DELAY);
        loop {
            let written_alone = core.committed_since.map(|since| since + COMMITTED_DELAY);
            let now = env::now();
            if !core.queue.is_empty() || core.closing || written_alone.is_some_and(|due| due <= now)
            {
                break;
            }
            expected = expected.filter(|until| *until > now);
            match written_alone.or(expected) {
                Some(due) => {
                    self.wake.wait_until(&mut core, due);
                }
                None if needs_seal && core.error.is_none() => break,
                None => {
                    core.asleep = true;
                    self.wake.wait(&mut core);
                    core.asleep = false;
                }
            }
        }
    }

    /// Takes all pending work.
    pub(super) fn take_batch(&self) -> Batch {
        let mut core = self.core.lock();
        let has_new_committed = core.committed_since.take().is_some();
        let committed = if has_new_committed { core.committed.clone() } else { None };
        Batch {
            operations: std::mem::take(&mut core.queue),
            committed,
            last: core.closing,
            closes: core.closing && core.error.is_none(),
            damaged: core.damaged,
        }
    }

    /// Records the locations of written records, and empties `placed`.
    pub(super) fn set_locations(&self, placed: &mut Vec<Placement>) {
        let mut core = self.core.lock();
        for Placement { index, ticket, segment, offset } in placed.drain(..) {
            core.index.set_location(index, ticket, segment, offset);
        }
        self.evict(&mut core);
    }

    /// Rejects all further changes and returns the queued ones.
    pub(super) fn fail(&self, error: &io::Error) -> Vec<Operation> {
        let mut core = self.core.lock();
        core.error.get_or_insert_with(|| storage_failed(&self.dir, error));
        self.has_failed.store(true, Ordering::Release);
        std::mem::take(&mut core.queue)
    }

    pub(super) fn begin_close(&self) {
        self.core.lock().closing = true;
        self.wake.notify_one();
    }

    fn evict(&self, core: &mut Core) {
        let Core { cache, index, .. } = core;
        cache.evict(self.options.cache_bytes, |at| {
            index.get(at).is_none_or(|entry| entry.written().is_some())
        });
    }
}

/// Copies an `io::Error`, which is not `Clone`.
pub(super) fn copy(error: &io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
        Some(inner) => io::Error::new(error.kind(), inner.clone()),
        None => io::Error::new(error.kind(), error.to_string()),
    }
}

fn invalid(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, message)
}
