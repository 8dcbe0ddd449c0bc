//! One segment file: created atomically, then appended to.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use quorumlite_base::env;
use quorumlite_base::host::folder::FileId;

use crate::format::{
    Binding, FRAME_HEAD_LEN, HEADER_LEN, Header, Kind, RECORD_HEAD_LEN, encode_frame,
};
use crate::preallocation::{Preallocation, temp_name};
use crate::state::{HardState, purge_body};
use crate::storage::{SegmentFile, Storage};
use crate::{Record, format};

/// Capacity of the first segment in bytes; each further one is twice as large, up to the option.
pub(super) const FIRST_SEGMENT_BYTES: u64 = 1 << 20;

/// The name of the file of segment `sequence`.
pub(super) fn file_name(sequence: u64) -> String {
    format!("{sequence:020}.log")
}

/// The sequence in the name of a segment file; None for every other file.
pub(super) fn sequence_of(name: &str) -> Option<u64> {
    let sequence = name.strip_suffix(".log")?.parse().ok()?;
    (file_name(sequence) == name).then_some(sequence)
}

/// A segment that is open for reading and writing at offsets.
pub(super) struct Segment {
    pub header: Header,
    pub file: Arc<dyn SegmentFile>,
    /// Path of the file, for messages.
    pub path: String,
}

/// The location of a record in a segment.
#[derive(Debug, Clone, Copy)]
pub(super) struct RecordLocation {
    pub index: u64,
    pub term: u64,
    /// Offset of the frame.
    pub offset: u64,
    pub payload_len: u32,
}

impl Segment {
    /// Atomically and durably creates a segment of at least `capacity` bytes, starting with `state`
    /// and with space for a frame of `frame_len` bytes. Uses the file from `preallocation` if its
    /// size matches.
    pub(super) fn create(
        storage: &dyn Storage,
        sequence: u64,
        previous_end: u64,
        capacity: u64,
        frame_len: u64,
        state: &HardState,
        preallocation: Option<Preallocation>,
    ) -> io::Result<Segment> {
        let salt = random_salt()?;
        let binding = Binding { sequence, salt };
        let mut bytes = vec![0; HEADER_LEN as usize];
        let mut put = |kind, body: &[u8]| {
            let offset = bytes.len() as u64;
            encode_frame(&mut bytes, binding, offset, HEADER_LEN, kind, &[body]);
        };
        if let Some(owner) = &state.owner {
            put(Kind::Owner, owner);
        }
        if let Some(vote) = &state.vote {
            put(Kind::Vote, vote);
        }
        if let Some(committed) = &state.committed {
            put(Kind::Committed, committed);
        }
        if let Some(purged) = state.purged {
            put(Kind::Purge, &purge_body(purged, state.first_needed));
        }
        let state_end = bytes.len() as u64;
        let header = Header {
            sequence,
            salt,
            capacity: capacity.max(state_end + frame_len + FRAME_HEAD_LEN).next_multiple_of(8),
            previous_end,
            first_needed: state.first_needed,
            state_end,
        };
        bytes[..HEADER_LEN as usize].copy_from_slice(&header.encode());

        let temp = temp_name(sequence);
        let name = file_name(sequence);
        let file = match preallocation.and_then(|preallocation| preallocation.take(header.capacity))
        {
            Some(file) => file,
            None => storage.create(&temp, header.capacity)?,
        };
        file.write_at(&bytes, 0)?;
        file.sync()?;
        storage.rename(&temp, &name)?;
        storage.sync()?;
        Ok(Segment { header, file, path: storage.path(&name).display().to_string() })
    }

    pub(super) fn binding(&self) -> Binding {
        Binding { sequence: self.header.sequence, salt: self.header.salt }
    }

    /// Whether the segment's path still refers to this file.
    pub(super) fn is_in_place(&self) -> bool {
        self.file.id().is_none_or(|id| FileId::at(Path::new(&self.path)).is_ok_and(|at| at == id))
    }

    /// Reads the records at `locations`, which must be ascending, in one read of the file.
    pub(super) fn read_records(&self, locations: &[RecordLocation]) -> io::Result<Vec<Record>> {
        let (Some(first), Some(last)) = (locations.first(), locations.last()) else {
            return Ok(Vec::new());
        };
        let end = last.offset + format::record_frame_len(last.payload_len as usize);
        let mut bytes = vec![0; (end - first.offset) as usize];
        self.file.read_at(&mut bytes, first.offset)?;
        let bytes = Bytes::from(bytes);
        let mut records = Vec::with_capacity(locations.len());
        for location in locations {
            let at = (location.offset - first.offset) as usize;
            let frame = format::decode_frame(self.binding(), location.offset, &bytes[at..]);
            let payload = frame.and_then(|(head, body)| {
                let (term, index) = record_head(body)?;
                let same =
                    head.kind == Kind::Record && (term, index) == (location.term, location.index);
                same.then(|| bytes.slice_ref(&body[RECORD_HEAD_LEN as usize..]))
            });
            let Some(payload) = payload else {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    crate::corruption(&self.path, location.offset, "a record cannot be read back"),
                ));
            };
            records.push(Record { term: location.term, index: location.index, payload });
        }
        Ok(records)
    }
}

/// Term and index in the body of a record frame.
pub(super) fn record_head(body: &[u8]) -> Option<(u64, u64)> {
    (body.len() as u64 >= RECORD_HEAD_LEN)
        .then(|| (format::u64_at(body, 0), format::u64_at(body, 8)))
}

fn random_salt() -> io::Result<u64> {
    let mut salt = [0; 8];
    env::random::fill(&mut salt).map_err(|error| io::Error::other(error.to_string()))?;
    Ok(u64::from_le_bytes(salt))
}
