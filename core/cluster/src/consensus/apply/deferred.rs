//! [`Deferred`]: committed entries that wait behind a halted entry.
//!
//! They are read from the log again when applying resumes. This is safe because only applied
//! entries are purged.

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_log::Log;
use quorumlite_sqlite::Position;

use super::queue::ToApply;
use crate::consensus::integrity::startup_check;
use crate::consensus::types::Payload;
use crate::consensus::{codec, types};
use crate::proto;

/// Bytes of log that are read at a time.
const READ_BYTES: usize = 4 << 20;

/// The range of deferred entries.
pub(crate) struct Deferred {
    log: Log,
    /// The last deferred index, or 0.
    upto: u64,
}

impl Deferred {
    pub(crate) fn new(log: Log) -> Deferred {
        Deferred { log, upto: 0 }
    }

    pub(crate) fn log(&self) -> &Log {
        &self.log
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.upto == 0
    }

    /// Defers `entries`. Responders of commands are dropped; all others get an empty result.
    pub(crate) fn add(&mut self, entries: Vec<ToApply>) {
        for (entry, responder) in entries {
            self.upto = entry.log_id.index;
            let has_commands =
                matches!(&entry.payload, Payload::Normal(data) if codec::is_commands(data));
            if let Some(responder) = responder
                && !has_commands
            {
                responder.send(Vec::new());
            }
        }
    }

    /// Reads deferred entries starting at `from`, the first unapplied index. Empty if none are
    /// left.
    ///
    /// # Errors
    /// `Corruption` or `Unavailable` if the log cannot be read.
    pub(crate) fn next(&mut self, from: u64, count: usize) -> Result<Vec<types::Entry>> {
        if from > self.upto {
            self.upto = 0;
            return Ok(Vec::new());
        }
        let end = self.upto.min(from.saturating_add(count as u64 - 1)) + 1;
        let entries = entries(&self.log, from, end)?;
        match entries.first() {
            Some(first) if first.log_id.index == from => Ok(entries),
            _ => Err(Error::new(
                ErrorKind::Unavailable,
                "APPLY_OUT_OF_ORDER",
                format!("entry {from} was deferred and is no longer in the log"),
            )
            .with_retryable(false)),
        }
    }
}

/// The earlier index that this entry voids, if any.
pub(crate) fn voided_by(entry: &types::Entry) -> Option<u64> {
    let Payload::Normal(data) = &entry.payload else { return None };
    // A decoding error is reported when the entry is applied.
    let index = codec::voided_by(data).ok().flatten()?;
    (index < entry.log_id.index).then_some(index)
}

/// The entries that the committed part of `log` after index `applied` voids, and where that part ends.
///
/// # Errors
/// `Corruption` or `Unavailable` if the log cannot be read.
pub(crate) fn look_ahead(log: &Log, applied: u64) -> Result<(Vec<u64>, Option<Position>)> {
    let Some(committed) = log.committed() else { return Ok((Vec::new(), None)) };
    let committed: proto::LogId = codec::decode(committed, "the stored committed index")?;
    let mut voided = Vec::new();
    let mut from = applied + 1;
    while from <= committed.index {
        let entries = entries(log, from, committed.index + 1)?;
        // Committed entries may not be in the local log yet.
        let Some(last) = entries.last() else { break };
        from = last.log_id.index + 1;
        voided.extend(entries.iter().filter_map(voided_by));
    }
    Ok((voided, Some(Position { term: committed.term, index: committed.index })))
}

fn entries(log: &Log, from: u64, end: u64) -> Result<Vec<types::Entry>> {
    let records = log.read(from..end, READ_BYTES).map_err(|e| startup_check::read_error(&e))?;
    let entry = |record: quorumlite_log::Record| {
        let payload = codec::payload_from_bytes(record.payload)?;
        Ok(types::Entry { log_id: types::log_id(record.term, record.index), payload })
    };
    records.into_iter().map(entry).collect()
}
