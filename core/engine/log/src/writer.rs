//! The writer drains the queue, writes once, syncs once, then runs the callbacks in order. It
//! usually runs on its own thread, but other threads can drive it.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::env::InjectedBug;
use quorumlite_base::host::ballast;
use quorumlite_base::host::disk::{Cause, is_too_many_files};
use quorumlite_base::host::folder::replaced;
use quorumlite_base::sync::Mutex;

use crate::format::{FRAME_HEAD_LEN, Kind, encode_frame, frame_len};
use crate::preallocation::{Preallocation, temp_name};
use crate::recovery::Recovered;
use crate::segment::{FIRST_SEGMENT_BYTES, Segment, file_name};
use crate::shared::{Batch, Operation, Placement, Shared, Work, copy};
use crate::state::{HardState, pair, purge_body, truncate_body};
use crate::storage::Storage;
use crate::{Done, LogOptions, LogPosition, Record};

/// Segments of at least this size are preallocated.
const PREALLOCATE_BYTES: u64 = 4 << 20;
/// The size of a new segment on a full disk.
const SMALL_SEGMENT_BYTES: u64 = 64 << 10;
/// The buffer is written out at this size, even in the middle of a batch.
const BUFFER_BYTES: usize = 4 << 20;

/// How often to check that the segment was not replaced. Checking on every sync would add 10% to a
/// fast one.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How long a new segment waits for a free descriptor.
const DESCRIPTOR_TIMEOUT: Duration = Duration::from_secs(10);
/// How many of the last written bytes that check reads back.
const TAIL_BYTES: usize = 64;

/// The one [`Writer`] of a log, for one thread at a time.
pub(super) struct SharedWriter(Mutex<Option<Box<Writer>>>);

impl SharedWriter {
    pub(super) fn new(writer: Writer) -> SharedWriter {
        SharedWriter(Mutex::new(Some(Box::new(writer))))
    }

    /// Writes what is queued, on this thread. False once the log is closed or has failed.
    pub(super) fn write_queued(&self) -> bool {
        let mut writer = self.0.lock();
        *writer = writer.take().and_then(Writer::write_queued);
        writer.is_some()
    }

    /// Runs until the log is closed or fails.
    pub(super) fn run(&self, shared: &Shared) {
        loop {
            let needs_seal = self.0.lock().as_ref().is_some_and(|writer| writer.needs_seal);
            shared.wait_for_work(needs_seal);
            if !self.write_queued() {
                return;
            }
        }
    }
}

/// Appends frames to the newest segment.
pub(super) struct Writer {
    shared: Arc<Shared>,
    storage: Arc<dyn Storage>,
    options: LogOptions,
    /// The segment that is appended to.
    active: Arc<Segment>,
    /// The next segment, started when the active one is half full.
    preallocation: Option<Preallocation>,
    /// The offset of the next frame, including buffered frames.
    end: u64,
    /// The active segment's synced length.
    synced: u64,
    /// When the active segment was last checked for replacement.
    last_check: Instant,
    /// The last bytes that were written.
    tail: Tail,
    /// What those were at the last check.
    checked_tail: Tail,
    /// The frames that end at `end` and are not written yet.
    buffer: Vec<u8>,
    /// Whether the last frame is a close frame.
    closed_cleanly: bool,
    /// No later frame shows that the last batch was synced.
    needs_seal: bool,
    /// The current metadata, which starts each new segment.
    state: HardState,
    /// For each segment the index of the last record written to it: no live one in it has a higher
    /// index. (After a truncation it may be too high; the file is then removed a little later.)
    last_indexes: BTreeMap<u64, Option<u64>>,
    /// The locations of records that the index does not have yet.
    placed: Vec<Placement>,
    /// The operations that have not been answered, in order.
    waiting: VecDeque<Waiting>,
    /// How many of them are encoded, and only await the sync.
    encoded: usize,
}

/// Some bytes of the active segment.
#[derive(Default)]
struct Tail {
    offset: u64,
    bytes: Vec<u8>,
}

struct Waiting {
    done: Done,
    /// It is a purge, which is answered only after its segments are removed.
    removes_segments: bool,
}

/// When a flush checks that the segment was not replaced.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Check {
    /// After a sync, if the last check is [`CHECK_INTERVAL`] old.
    IfDue,
    /// For the last flush of a segment, after which no check would follow.
    Always,
}

impl Writer {
    pub(super) fn new(
        shared: Arc<Shared>,
        storage: Arc<dyn Storage>,
        options: LogOptions,
        recovered: Recovered,
    ) -> Writer {
        Writer {
            shared,
            storage,
            options,
            active: recovered.active,
            preallocation: None,
            end: recovered.end,
            synced: recovered.end,
            last_check: env::now(),
            tail: Tail::default(),
            checked_tail: Tail::default(),
            buffer: Vec::new(),
            closed_cleanly: recovered.closed_cleanly,
            needs_seal: false,
            state: recovered.state,
            last_indexes: recovered.last_indexes,
            placed: Vec::new(),
            waiting: VecDeque::new(),
            encoded: 0,
        }
    }

    /// Writes what is queued. None once the log is closed or has failed.
    fn write_queued(mut self: Box<Self>) -> Option<Box<Writer>> {
        let batch = self.shared.take_batch();
        let last = batch.last;
        self.shared.stall.lock().set_writing(true, env::now());
        let result = catch_unwind(AssertUnwindSafe(|| self.process(batch)))
            .unwrap_or_else(|_| Err(io::Error::other("the log's writer panicked")));
        self.shared.stall.lock().set_writing(false, env::now());
        match result {
            Ok(()) => (!last).then_some(self),
            Err(error) => {
                self.fail(&error);
                None
            }
        }
    }

    fn process(&mut self, batch: Batch) -> io::Result<()> {
        // All callbacks are kept first, so that a failure answers each of them.
        let mut works = Vec::with_capacity(batch.operations.len());
        for Operation { work, done } in batch.operations {
            let removes_segments = matches!(work, Work::Purge(_));
            self.waiting.push_back(Waiting { done, removes_segments });
            works.push(work);
        }
        // Nobody waits for a committed position or a seal.
        let needs_sync = !works.is_empty() || batch.last;
        let was_unsealed = self.needs_seal;
        self.needs_seal = needs_sync;

        // A purge cannot delete the active segment.
        if batch.damaged == Some(self.active.header.sequence) {
            self.start_segment(0)?;
        }
        for work in works {
            self.encode(work)?;
            self.encoded += 1;
        }
        if let Some(committed) = batch.committed {
            self.put(Kind::Committed, &[&committed])?;
            self.state.committed = Some(committed);
        } else if was_unsealed && !needs_sync {
            self.seal()?;
        }
        if !needs_sync {
            return self.write_buffer();
        }

        if batch.last {
            self.flush(Check::Always)?;
        } else {
            self.flush(Check::IfDue)?;
            self.prepare_segment();
        }
        if batch.closes && !self.closed_cleanly && self.has_room_for_last_frame() {
            self.put_here(Kind::Close, &[]);
            self.closed_cleanly = true;
            self.flush(Check::IfDue)?;
        }
        Ok(())
    }

    fn encode(&mut self, work: Work) -> io::Result<()> {
        match work {
            Work::Append(records, first_ticket) => {
                for (record, ticket) in records.iter().zip(first_ticket..) {
                    self.put_record(record, ticket)?;
                }
            }
            Work::Vote(vote) => {
                self.put(Kind::Vote, &[&vote])?;
                self.state.vote = Some(vote);
                // A damaged vote must never pass for a torn write, or the node could vote twice.
                self.flush(Check::IfDue)?;
                self.seal()?;
            }
            Work::Owner(owner) => {
                self.put(Kind::Owner, &[&owner])?;
                self.state.owner = Some(owner);
            }
            Work::Truncate(keep) => {
                self.put(Kind::Truncate, &[&truncate_body(keep)])?;
                // Truncated records do not keep a segment alive.
                for last in self.last_indexes.values_mut() {
                    *last = (*last).min(keep);
                }
            }
            Work::Purge(upto) => self.put_purge(upto)?,
            Work::Nothing => {}
        }
        Ok(())
    }

    /// Records the synced length in a frame that changes nothing, by repeating the owner. Every
    /// node's log has one.
    fn seal(&mut self) -> io::Result<()> {
        let Some(owner) = self.state.owner else { return Ok(()) };
        self.put(Kind::Owner, &[&owner]).map(drop)
    }

    fn put_record(&mut self, record: &Record, ticket: u64) -> io::Result<()> {
        let offset =
            self.put(Kind::Record, &[&pair(record.term, record.index), &record.payload])?;
        let sequence = self.active.header.sequence;
        self.last_indexes.insert(sequence, Some(record.index));
        self.placed.push(Placement { index: record.index, ticket, segment: sequence, offset });
        Ok(())
    }

    fn put_purge(&mut self, upto: LogPosition) -> io::Result<()> {
        // Recovery learns from this frame which files may be missing, so it is synced first.
        let is_live = |last: Option<u64>| last.is_some_and(|last| last > upto.index);
        let first_live = self.last_indexes.iter().find(|(_, last)| is_live(**last));
        let first_needed =
            first_live.map_or(self.active.header.sequence, |(sequence, _)| *sequence);
        self.put(Kind::Purge, &[&purge_body(upto, first_needed)])?;
        self.state.purged = Some(upto);
        self.state.first_needed = first_needed;
        Ok(())
    }

    /// Encodes a frame and returns its offset. Starts a new segment if this one is full.
    fn put(&mut self, kind: Kind, parts: &[&[u8]]) -> io::Result<u32> {
        let len = frame_len(parts.iter().map(|part| part.len() as u64).sum());
        // Reserve space for the close frame.
        if self.end + len + FRAME_HEAD_LEN > self.capacity() {
            self.start_segment(len)?;
        }
        let offset = u32::try_from(self.end)
            .map_err(|_| io::Error::other("a segment has grown beyond 4 GiB"))?;
        self.put_here(kind, parts);
        if self.buffer.len() >= BUFFER_BYTES {
            self.write_buffer()?;
        }
        Ok(offset)
    }

    fn put_here(&mut self, kind: Kind, parts: &[&[u8]]) {
        let before = self.buffer.len();
        let binding = self.active.binding();
        encode_frame(&mut self.buffer, binding, self.end, self.synced, kind, parts);
        self.end += (self.buffer.len() - before) as u64;
        self.closed_cleanly = false;
    }

    fn capacity(&self) -> u64 {
        self.active.header.capacity
    }

    /// Whether the space that is reserved for an empty last frame is still free.
    fn has_room_for_last_frame(&self) -> bool {
        self.end + FRAME_HEAD_LEN <= self.capacity()
    }

    fn next_capacity(&self) -> u64 {
        (self.capacity() * 2).max(FIRST_SEGMENT_BYTES).min(self.options.segment_bytes)
    }

    fn prepare_segment(&mut self) {
        let sequence = self.active.header.sequence + 1;
        let len = self.next_capacity();
        if self.preallocation.is_none()
            && len >= PREALLOCATE_BYTES
            && self.end > self.capacity() / 2
        {
            self.preallocation = Some(Preallocation::begin(self.storage.clone(), sequence, len));
        }
    }

    /// Syncs this segment and starts a new one with space for a frame of `frame_len` bytes.
    fn start_segment(&mut self, frame_len: u64) -> io::Result<()> {
        // Check this segment now: the next one depends on it, and no check follows until a purge.
        self.flush(Check::Always)?;
        let sequence = self.active.header.sequence + 1;
        let segment = Arc::new(self.create_segment(sequence, frame_len)?);
        self.shared.core.lock().segments.insert(sequence, segment.clone());
        self.last_indexes.insert(sequence, None);
        // Uses the space reserved for a close frame, if it is free. Losing this frame loses no
        // data.
        if self.has_room_for_last_frame() {
            let mut frame = Vec::new();
            let binding = self.active.binding();
            encode_frame(&mut frame, binding, self.end, self.synced, Kind::Continues, &[]);
            self.active.file.write_at(&frame, self.end)?;
        }
        self.end = segment.header.state_end;
        self.synced = self.end;
        self.active = segment;
        self.tail = Tail::default();
        self.checked_tail = Tail::default();
        Ok(())
    }

    /// Creates the file of the next segment, and outlasts a brief lack of descriptors or of space.
    fn create_segment(&mut self, sequence: u64, frame_len: u64) -> io::Result<Segment> {
        let mut capacity = self.next_capacity();
        let begun = env::now();
        loop {
            let created = Segment::create(
                &*self.storage,
                sequence,
                self.end,
                capacity,
                frame_len,
                &self.state,
                self.preallocation.take(),
            );
            let Err(error) = created else { return created };
            let lacks_descriptors = error.raw_os_error().is_some_and(is_too_many_files);
            if lacks_descriptors && env::since(begun) < DESCRIPTOR_TIMEOUT {
                // Nothing depends on this file yet.
                env::block_for(CHECK_INTERVAL);
            } else if Cause::of(&error) == Cause::Full && self.make_room(sequence, capacity) {
                capacity = capacity.min(SMALL_SEGMENT_BYTES);
            } else {
                return Err(error);
            }
        }
    }

    /// Frees or waits for space after segment `sequence` did not fit. Returns false to give up.
    fn make_room(&self, sequence: u64, capacity: u64) -> bool {
        _ = self.storage.remove(&temp_name(sequence));
        let folder = self.storage.path("");
        if folder.parent().is_some_and(ballast::release) || capacity > SMALL_SEGMENT_BYTES {
            return true;
        }
        env::block_for(CHECK_INTERVAL);
        let core = self.shared.core.lock();
        core.waits_for_space && core.check().is_ok()
    }

    fn write_buffer(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        self.active.file.write_at(&self.buffer, self.end - self.buffer.len() as u64)?;
        let tail = &self.buffer[self.buffer.len().saturating_sub(TAIL_BYTES)..];
        self.tail.offset = self.end - tail.len() as u64;
        tail.clone_into(&mut self.tail.bytes);
        self.buffer.clear();
        self.buffer.shrink_to(BUFFER_BYTES);
        Ok(())
    }

    /// Syncs all encoded frames, and only then runs their callbacks.
    fn flush(&mut self, check: Check) -> io::Result<()> {
        self.write_buffer()?;
        let has_new_frames = self.synced < self.end;
        if has_new_frames {
            self.sync()?;
        }
        if check == Check::Always
            || (has_new_frames && env::since(self.last_check) >= CHECK_INTERVAL)
        {
            self.check_name(&self.active)?;
            self.check_content()?;
            self.last_check = env::now();
        }
        self.synced = self.end;
        if !self.placed.is_empty() {
            self.shared.set_locations(&mut self.placed);
        }
        self.answer_encoded()
    }

    fn sync(&self) -> io::Result<()> {
        let begun = env::now();
        if !InjectedBug::SkipLogSync.is_active()
            && let Err(error) = self.active.file.sync()
            && !InjectedBug::IgnoreFailedSync.is_active()
        {
            return Err(error);
        }
        self.shared.synced(env::since(begun));
        Ok(())
    }

    /// Runs the callbacks of the operations that have just been synced.
    fn answer_encoded(&mut self) -> io::Result<()> {
        while self.encoded > 0
            && let Some(next) = self.waiting.front()
        {
            // The operation stays in the queue meanwhile, so that a failure answers it.
            if next.removes_segments {
                self.remove_segments()?;
            }
            self.encoded -= 1;
            if let Some(answered) = self.waiting.pop_front() {
                call(answered.done, Ok(()));
            }
        }
        Ok(())
    }

    /// Verifies that the bytes seen at the last check are unchanged. Copying another log over this
    /// one keeps the inode, and later appends would follow the wrong records.
    fn check_content(&mut self) -> io::Result<()> {
        let expected = &self.checked_tail;
        let mut found = vec![0; expected.bytes.len()];
        let other_log = || io::Error::other(replaced(Path::new(&self.active.path)));
        match self.active.file.read_at(&mut found, expected.offset) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Err(other_log()),
            Err(error) => return Err(error),
        }
        match differing_bits(&found, &expected.bytes) {
            0 => {}
            // That is damage, and not another log.
            1 => self.shared.core.lock().damaged = Some(self.active.header.sequence),
            _ => return Err(other_log()),
        }
        self.checked_tail.offset = self.tail.offset;
        self.checked_tail.bytes.clone_from(&self.tail.bytes);
        Ok(())
    }

    fn check_name(&self, segment: &Segment) -> io::Result<()> {
        self.storage.check(&file_name(segment.header.sequence), &*segment.file)
    }

    fn check_names(&self) -> io::Result<()> {
        let segments: Vec<_> = self.shared.core.lock().segments.values().cloned().collect();
        for segment in segments {
            self.check_name(&segment)?;
        }
        Ok(())
    }

    /// Removes segments with no live records, after checking that the others were not replaced.
    fn remove_segments(&mut self) -> io::Result<()> {
        let needed = self.last_indexes.split_off(&self.state.first_needed);
        let unneeded = std::mem::replace(&mut self.last_indexes, needed);
        if unneeded.is_empty() {
            return Ok(());
        }
        {
            let mut core = self.shared.core.lock();
            core.segments = core.segments.split_off(&self.state.first_needed);
        }
        self.check_names()?;
        for sequence in unneeded.into_keys() {
            match self.storage.remove(&file_name(sequence)) {
                // Already deleted, perhaps by a job that cleans up *.log files.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => removed?,
            }
        }
        self.storage.sync()
    }

    /// Fails the log permanently: the failed write may or may not be on disk, so nothing may follow
    /// it.
    fn fail(self, error: &io::Error) {
        let queued = self.shared.fail(error);
        let reported = match self.shared.core.lock().check_error() {
            Err(reported) => reported,
            Ok(()) => copy(error),
        };
        tracing::error!("{reported}");
        for waiting in self.waiting {
            call(waiting.done, Err(copy(&reported)));
        }
        for operation in queued {
            call(operation.done, Err(copy(&reported)));
        }
    }
}

fn differing_bits(one: &[u8], other: &[u8]) -> u32 {
    one.iter().zip(other).map(|(one, other)| (one ^ other).count_ones()).sum()
}

/// Runs a callback. A panic in it does not stop the log.
fn call(done: Done, result: io::Result<()>) {
    if catch_unwind(AssertUnwindSafe(|| done(result))).is_err() {
        tracing::error!("a callback of the log panicked");
    }
}
