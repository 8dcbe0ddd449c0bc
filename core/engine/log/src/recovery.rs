//! Crash recovery: scans the segments, discards a torn tail and reports corruption.
//!
//! The log has no gaps, and recovery never adds a record. Damage before the last synced record is
//! `CORRUPTION_LOG`. Only a tail that was never acknowledged is truncated.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Error, ErrorCode};

use crate::format::{HEADER_LEN, Header, HeaderError, Kind};
use crate::index::Index;
use crate::preallocation::temp_name;
use crate::segment::{FIRST_SEGMENT_BYTES, RecordLocation, Segment, file_name, sequence_of};
use crate::state::{HardState, decode_purge, decode_truncate};
use crate::storage::Storage;
use crate::{LogOptions, LogPosition, Owner, corruption, format, segment, storage_failed};

/// The recovered log, all of it durable.
pub(super) struct Recovered {
    pub index: Index,
    pub state: HardState,
    pub segments: BTreeMap<u64, Arc<Segment>>,
    /// The newest segment.
    pub active: Arc<Segment>,
    /// The end offset of its frames.
    pub end: u64,
    /// Whether its last frame is a close frame.
    pub closed_cleanly: bool,
    /// For each segment the index of the last record written to it.
    pub last_indexes: BTreeMap<u64, Option<u64>>,
}

/// A decoded frame.
enum Frame {
    Record(RecordLocation),
    Vote(Bytes),
    Committed(Bytes),
    Truncate(Option<u64>),
    Purge(LogPosition, u64),
    Close,
    Owner(Owner),
    Continues,
}

/// The decoded frames of one segment.
struct Scan {
    segment: Arc<Segment>,
    found: Vec<(u64, Frame)>,
    /// The oldest needed segment according to this segment.
    first_needed: u64,
    end: u64,
}

/// Recovers the log in `storage`, or creates one if there is none.
pub(super) fn recover(storage: &dyn Storage, options: LogOptions) -> Result<Recovered, Error> {
    let failed = |error: io::Error| storage_failed(&storage.path(""), &error);
    let names = storage.list().map_err(failed)?;
    let sequences: BTreeSet<u64> = names.iter().filter_map(|name| sequence_of(name)).collect();
    // Remove temporary segments left by a crash.
    for name in &names {
        if let Some(stem) = name.strip_suffix(".new")
            && stem.parse().is_ok_and(|sequence| temp_name(sequence) == *name)
        {
            storage.remove(name).map_err(failed)?;
        }
    }
    let Some(newest) = sequences.last().copied() else {
        return begin(storage, options).map_err(failed);
    };

    // Scan newest first: newer segments record where older ones end and which are still needed.
    let mut scans: Vec<Scan> = Vec::new();
    let mut first_needed = 1;
    for sequence in (1..=newest).rev() {
        if sequence < first_needed {
            break;
        }
        if !sequences.contains(&sequence) {
            let path = storage.path(&file_name(sequence)).display().to_string();
            return Err(corruption(&path, 0, "the file is missing"));
        }
        let end = scans.last().map(|newer| newer.segment.header.previous_end);
        let scan = scan(storage, sequence, end)?;
        first_needed = first_needed.max(scan.first_needed);
        scans.push(scan);
    }
    scans.retain(|scan| scan.segment.header.sequence >= first_needed);
    for sequence in sequences.range(..first_needed) {
        storage.remove(&file_name(*sequence)).map_err(failed)?;
    }
    // The previous process may have exited before syncing the directory.
    storage.sync().map_err(failed)?;
    scans.reverse();
    replay(scans)
}

/// Creates a log with one empty segment.
fn begin(storage: &dyn Storage, options: LogOptions) -> io::Result<Recovered> {
    let state = HardState::new(options.owner);
    let capacity = FIRST_SEGMENT_BYTES.min(options.segment_bytes);
    let active = Arc::new(Segment::create(storage, 1, 0, capacity, 0, &state, None)?);
    Ok(Recovered {
        index: Index::default(),
        state,
        segments: BTreeMap::from([(1, active.clone())]),
        end: active.header.state_end,
        active,
        closed_cleanly: false,
        last_indexes: BTreeMap::from([(1, None)]),
    })
}

/// Reads one segment. The newest (with no known `end`) has its torn tail zeroed and is synced.
fn scan(storage: &dyn Storage, sequence: u64, end: Option<u64>) -> Result<Scan, Error> {
    let failed = |error: io::Error| storage_failed(&storage.path(""), &error);
    let name = file_name(sequence);
    let path = storage.path(&name).display().to_string();
    let file = storage.open(&name).map_err(failed)?;
    let file_len = file.len().map_err(failed)?;
    if file_len < HEADER_LEN {
        return Err(corruption(&path, file_len, "the file is too short"));
    }
    let mut head = [0; HEADER_LEN as usize];
    file.read_at(&mut head, 0).map_err(failed)?;
    let header = Header::decode(&head).map_err(|error| describe_header_error(&path, error))?;
    if header.sequence != sequence {
        return Err(corruption(&path, 0, "its sequence number does not match its name"));
    }
    let len = end.unwrap_or(header.capacity);
    if file_len < header.capacity || len > header.capacity || header.state_end > len {
        return Err(corruption(&path, file_len.min(len), "the file is too short"));
    }
    let segment = Arc::new(Segment { header, file, path });
    let len = usize::try_from(len).map_err(|error| failed(io::Error::other(error)))?;
    let mut bytes = vec![0; len];
    segment.file.read_at(&mut bytes, 0).map_err(failed)?;

    let mut scan = Scan { segment, found: Vec::new(), first_needed: header.first_needed, end: 0 };
    // A segment was synced before the next one was created.
    let all_synced = end.is_some();
    let synced = scan.read_frames(&bytes, all_synced)?;
    if !all_synced {
        scan.make_durable(&bytes, synced).map_err(failed)?;
    }
    Ok(scan)
}

fn describe_header_error(path: &str, error: HeaderError) -> Error {
    match error {
        HeaderError::Damaged => corruption(path, 0, "its header is not valid"),
        HeaderError::Version(version) => Error::new(
            ErrorCode::FormatTooNew,
            format!(
                "the log file {path} has format {version}, but this version reads {}: open it \
                 with the version of Quorumlite that wrote it, or a newer one",
                format::VERSION
            ),
        ),
    }
}

impl Scan {
    /// Decodes the frames in `bytes` and sets `end`. Returns the highest recorded synced length.
    fn read_frames(&mut self, bytes: &[u8], all_synced: bool) -> Result<u64, Error> {
        let header = self.segment.header;
        let binding = self.segment.binding();
        let len = bytes.len() as u64;
        let mut offset = HEADER_LEN;
        let mut synced = header.state_end;
        while offset < len {
            let Some((head, body)) =
                format::decode_frame(binding, offset, &bytes[offset as usize..])
            else {
                break;
            };
            let found = decode(head.kind, offset, body)
                .ok_or_else(|| corruption(&self.segment.path, offset, "a frame is malformed"))?;
            if let Frame::Purge(_, first_needed) = found {
                self.first_needed = self.first_needed.max(first_needed);
            }
            self.found.push((offset, found));
            synced = synced.max(head.synced);
            offset += head.frame_len();
        }
        self.end = offset;
        let has_lost_synced_frame = offset < synced || (all_synced && offset != len);
        if has_lost_synced_frame {
            return Err(corruption(
                &self.segment.path,
                offset,
                "a frame that was synced is not valid",
            ));
        }
        // The invalid frame is a torn write, unless one after it shows that it had been synced.
        if !all_synced
            && !InjectedBug::TruncateDamagedLog.is_active()
            && let Some(proof) = format::proof_of_sync(binding, bytes, offset + 8, offset)
        {
            let what = format!("the frame at byte {proof} was written after this one was synced");
            return Err(corruption(&self.segment.path, offset, &what));
        }
        Ok(synced)
    }

    /// Zeroes everything after the newest segment's last frame and syncs the segment.
    ///
    /// If the process was killed before a sync, the data may exist only in the page cache. After a
    /// failed sync those pages may even be marked clean, so frames not known to be synced are
    /// rewritten.
    ///
    /// Those frames may have been acknowledged, so this assumes that a power cut cannot corrupt a
    /// sector that is rewritten with identical bytes. Appends assume the same for the sector in
    /// which the previous frame ends.
    fn make_durable(&self, bytes: &[u8], synced: u64) -> io::Result<()> {
        let garbage = format::used_len(bytes).saturating_sub(self.end as usize);
        if garbage > 0 {
            tracing::warn!(
                "discarded {garbage} bytes at byte {} of {}: a crash left them half-written",
                self.end,
                self.segment.path
            );
            self.segment.file.write_at(&vec![0; garbage], self.end)?;
        }
        if synced < self.end {
            self.segment.file.write_at(&bytes[synced as usize..self.end as usize], synced)?;
        }
        self.segment.file.sync()
    }
}

/// Decodes a frame whose checksums are valid.
fn decode(kind: Kind, offset: u64, body: &[u8]) -> Option<Frame> {
    Some(match kind {
        Kind::Record => {
            let (term, index) = segment::record_head(body)?;
            let payload_len = u32::try_from(body.len() as u64 - format::RECORD_HEAD_LEN).ok()?;
            Frame::Record(RecordLocation { index, term, offset, payload_len })
        }
        Kind::Vote => Frame::Vote(Bytes::copy_from_slice(body)),
        Kind::Committed => Frame::Committed(Bytes::copy_from_slice(body)),
        Kind::Truncate => Frame::Truncate(decode_truncate(body)?),
        Kind::Purge => {
            let (upto, first_needed) = decode_purge(body)?;
            Frame::Purge(upto, first_needed)
        }
        Kind::Close => Frame::Close,
        Kind::Owner => Frame::Owner(body.try_into().ok()?),
        Kind::Continues => Frame::Continues,
    })
}

/// Replays the frames, oldest segment first.
fn replay(scans: Vec<Scan>) -> Result<Recovered, Error> {
    let mut index = Index::default();
    let mut state = HardState::new(None);
    let mut last_indexes = BTreeMap::new();
    let mut segments = BTreeMap::new();
    let mut newest = None;
    for scan in scans {
        let sequence = scan.segment.header.sequence;
        last_indexes.insert(sequence, None);
        let mut closed_cleanly = false;
        for (offset, found) in scan.found {
            let damaged = |what: &str| corruption(&scan.segment.path, offset, what);
            closed_cleanly = matches!(found, Frame::Close);
            match found {
                Frame::Record(record) => {
                    // The first record may have any index: a later purge frame covers the records
                    // in deleted segments.
                    let last = index.last().map(|last| last.index);
                    if last.is_some_and(|last| last.checked_add(1) != Some(record.index)) {
                        return Err(damaged("a record does not follow the one before it"));
                    }
                    let location = u32::try_from(offset).map_err(|_| damaged("it is too long"))?;
                    index.push(record.term, record.index, 0, record.payload_len);
                    index.set_location(record.index, 0, sequence, location);
                    last_indexes.insert(sequence, Some(record.index));
                }
                Frame::Vote(vote) => state.vote = Some(vote),
                Frame::Committed(committed) => state.committed = Some(committed),
                Frame::Truncate(keep) => {
                    index.truncate_after(keep);
                    for last in last_indexes.values_mut() {
                        *last = (*last).min(keep);
                    }
                }
                Frame::Purge(upto, first_needed) => {
                    index.purge(upto.index);
                    state.purged = Some(upto);
                    state.first_needed = state.first_needed.max(first_needed);
                }
                Frame::Close => {}
                Frame::Owner(owner) => state.owner = Some(owner),
                Frame::Continues => return Err(damaged("the file that follows it is missing")),
            }
        }
        segments.insert(sequence, scan.segment.clone());
        newest = Some((scan.segment, scan.end, closed_cleanly));
    }
    let Some((active, end, closed_cleanly)) = newest else {
        return Err(corruption("", 0, "no segment is left"));
    };
    if let Some(purged) = state.purged
        && let Some(first) = index.first()
        && first != purged.index.saturating_add(1)
    {
        return Err(corruption(&active.path, 0, "records before its first one are missing"));
    }
    Ok(Recovered { index, state, segments, active, end, closed_cleanly, last_indexes })
}
