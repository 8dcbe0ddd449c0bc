//! The format of the file `applying`.

use std::fs::File;
use std::io;
use std::path::Path;

use quorumlite_base::host::folder::{FileId, check_descriptor};
use quorumlite_base::host::system::FileExt;

pub(crate) const FILE: &str = "applying";

pub(crate) const MAGIC: [u8; 8] = *b"QLAPPLY1";

/// The bytes covered by the checksum.
pub(crate) const CHECKED: usize = 56;

/// The bytes written for each transaction.
pub(crate) const HEAD: usize = 64;

pub(crate) const SLOW_AT: u64 = 60;

pub(crate) const RUNNING_AT: u64 = 61;

pub(crate) const FAILED_AT: u64 = 62;

pub(crate) const REASON_AT: u64 = 64;

pub(crate) const BOUND_AT: usize = 496;

pub(crate) const LENGTH: usize = 512;

/// Bounds the entries that were committed to SQLite once, but may have been lost in a power cut.
/// Their callers may have received results, so they must not be voided.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct CommitBound {
    pub(crate) upto: u64,
    /// The bound holds even after a reboot: it is durably unsealed before the next commit.
    pub(crate) is_sealed: bool,
}

impl CommitBound {
    pub(crate) fn encode(self) -> Vec<u8> {
        let mut out = self.upto.to_le_bytes().to_vec();
        out.push(self.is_sealed.into());
        let crc = crc32c::crc32c(&out);
        out.extend(crc.to_le_bytes());
        out
    }

    pub(crate) fn decode(marker: &[u8]) -> Option<CommitBound> {
        let bytes = marker.get(BOUND_AT..)?;
        let upto = u64::from_le_bytes(*bytes.first_chunk()?);
        let bound = CommitBound { upto, is_sealed: *bytes.get(8)? == 1 };
        bytes.starts_with(&bound.encode()).then_some(bound)
    }
}

/// The range of entries that were being applied when the process ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Suspect {
    pub(crate) first: u64,
    pub(crate) last: u64,
    pub(crate) crashes: u32,
    pub(crate) points: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Record {
    /// The first entry being applied, or 0 if none is.
    pub(crate) first: u64,
    pub(crate) last: u64,
    pub(crate) boot: u64,
    pub(crate) suspect: Suspect,
}

/// A decoded marker file.
#[derive(Debug, Default)]
pub(crate) struct MarkerContent {
    pub(crate) record: Record,
    pub(crate) slow: bool,
    pub(crate) running: bool,
    pub(crate) failed: bool,
    pub(crate) reason: String,
}

impl Record {
    pub(crate) fn encode(&self) -> [u8; HEAD] {
        let mut out = [0; HEAD];
        let Suspect { first, last, crashes, points } = self.suspect;
        out[..8].copy_from_slice(&MAGIC);
        for (i, word) in [self.first, self.last, self.boot, first, last].into_iter().enumerate() {
            out[8 + 8 * i..16 + 8 * i].copy_from_slice(&word.to_le_bytes());
        }
        out[48..52].copy_from_slice(&crashes.to_le_bytes());
        out[52..56].copy_from_slice(&points.to_le_bytes());
        let crc = crc32c::crc32c(&out[..CHECKED]);
        out[CHECKED..CHECKED + 4].copy_from_slice(&crc.to_le_bytes());
        out
    }
}

pub(crate) fn decode(bytes: &[u8]) -> Option<MarkerContent> {
    let word = |at: usize| Some(u64::from_le_bytes(bytes.get(at..at + 8)?.try_into().ok()?));
    let half = |at: usize| Some(u32::from_le_bytes(bytes.get(at..at + 4)?.try_into().ok()?));
    if bytes.get(..8)? != MAGIC || half(CHECKED)? != crc32c::crc32c(bytes.get(..CHECKED)?) {
        return None;
    }
    let suspect =
        Suspect { first: word(32)?, last: word(40)?, crashes: half(48)?, points: half(52)? };
    let flag = |at: u64| bytes.get(at as usize).is_some_and(|b| *b != 0);
    let reason = bytes.get(REASON_AT as usize..).unwrap_or_default();
    let end = reason.iter().position(|b| *b == 0).unwrap_or(reason.len());
    Some(MarkerContent {
        record: Record { first: word(8)?, last: word(16)?, boot: word(24)?, suspect },
        slow: flag(SLOW_AT),
        running: flag(RUNNING_AT),
        failed: flag(FAILED_AT),
        reason: String::from_utf8_lossy(&reason[..end]).into_owned(),
    })
}

/// The file and its identity when opened. The application may close the descriptor, and another
/// file may reuse the number.
#[derive(Debug)]
pub(crate) struct MarkerFile {
    pub(crate) file: File,
    pub(crate) id: FileId,
}

impl MarkerFile {
    pub(crate) fn write(&self, at: u64, bytes: &[u8]) -> io::Result<()> {
        check_descriptor(&self.file, self.id, Path::new(FILE))?;
        self.file.write_all_at(bytes, at)
    }
}

pub(crate) fn write(file: Option<&MarkerFile>, at: u64, bytes: &[u8]) {
    if let Some(Err(e)) = file.map(|file| file.write(at, bytes)) {
        tracing::debug!(error = %e, "cannot write the crash marker");
    }
}
