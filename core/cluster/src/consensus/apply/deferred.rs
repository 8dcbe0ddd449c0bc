//! [`Deferred`]: committed entries that wait while applying is halted or paused.
//!
//! They are read from the log again when applying resumes. This is safe because only applied
//! entries are purged.

use std::collections::BTreeMap;

use openraft::storage::ApplyResponder;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_log::Log;
use quorumlite_sqlite::{CommandResult, Database, Hold, Position};

use super::queue::ToApply;
use crate::consensus::integrity::startup_check;
use crate::consensus::types::{Payload, TypeConfig};
use crate::consensus::{codec, types};
use crate::proto;

/// Bytes of log that are read at a time.
const READ_BYTES: usize = 4 << 20;
/// The most callers that wait for deferred entries.
const MAX_WAITING: usize = 1024;

/// The proposer of an entry, if it is on this node.
pub(super) struct Caller {
    pub(super) index: u64,
    responder: Option<ApplyResponder<TypeConfig>>,
    has_results: bool,
}

impl Caller {
    pub(super) fn of(
        entry: &types::Entry,
        responder: Option<ApplyResponder<TypeConfig>>,
    ) -> Caller {
        let has_results =
            matches!(&entry.payload, Payload::Normal(data) if codec::has_results(data));
        Caller { index: entry.log_id.index, responder, has_results }
    }

    /// A caller that gets no `results` resends its commands, which are deduplicated.
    pub(super) fn answer(self, results: Vec<CommandResult>) {
        if let Some(responder) = self.responder {
            responder.send(results);
        }
    }
}

/// The range of deferred entries.
pub(crate) struct Deferred {
    log: Log,
    /// The last deferred index.
    upto: Option<u64>,
    waiting: BTreeMap<u64, Caller>,
}

impl Deferred {
    pub(crate) fn new(log: Log) -> Deferred {
        Deferred { log, upto: None, waiting: BTreeMap::new() }
    }

    pub(crate) fn log(&self) -> &Log {
        &self.log
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.upto.is_none()
    }

    /// Defers the entries of `callers`. Those that expect no results are answered now.
    pub(super) fn add(&mut self, callers: impl IntoIterator<Item = Caller>) {
        for caller in callers {
            self.upto = self.upto.max(Some(caller.index));
            if caller.has_results && caller.responder.is_some() && self.waiting.len() < MAX_WAITING
            {
                self.waiting.insert(caller.index, caller);
            } else {
                caller.answer(Vec::new());
            }
        }
    }

    /// Answers the callers before `index` without results.
    pub(super) fn release_before(&mut self, index: u64) {
        let later = self.waiting.split_off(&index);
        for caller in std::mem::replace(&mut self.waiting, later).into_values() {
            caller.answer(Vec::new());
        }
    }

    /// Reads at most `count` deferred entries starting at `from`, the first unapplied index. Empty
    /// if none are left, or if a snapshot is about to replace them.
    ///
    /// # Errors
    /// `Corruption` or `Unavailable` if the log cannot be read.
    pub(crate) fn next(&mut self, from: u64, count: u64) -> Result<Vec<ToApply>> {
        self.release_before(from);
        self.upto = self.upto.filter(|upto| *upto >= from);
        let Some(upto) = self.upto.filter(|_| count > 0) else { return Ok(Vec::new()) };
        let entries = entries(&self.log, from, from.saturating_add(count).min(upto + 1))?;
        match entries.first() {
            Some(first) if first.log_id.index == from => {
                let with_responder = |entry: types::Entry| {
                    let caller = self.waiting.remove(&entry.log_id.index);
                    (entry, caller.and_then(|caller| caller.responder))
                };
                Ok(entries.into_iter().map(with_responder).collect())
            }
            _ if self.log.state().purged.is_some_and(|purged| purged.index >= from) => {
                Ok(Vec::new())
            }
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

/// Holds each entry that the log voids after `committed`. The stored commit index may be too low,
/// so a caller may already know of that decision.
pub(crate) fn hold_undecided(
    log: &Log,
    database: &Database,
    committed: Option<Position>,
) -> Result<()> {
    let mut from = committed.map_or(0, |at| at.index).max(database.applied_index()) + 1;
    let end = log.state().last.map_or(0, |last| last.index) + 1;
    while from < end {
        let entries = entries(log, from, end)?;
        from = entries.last().map_or(end, |last| last.log_id.index + 1);
        for entry in &entries {
            if let Some(index) = voided_by(entry) {
                let (term, after) = (types::term_of(&entry.log_id), entry.log_id.index - 1);
                database.hold(Hold { index, term, after });
            }
        }
    }
    Ok(())
}

fn entries(log: &Log, from: u64, end: u64) -> Result<Vec<types::Entry>> {
    let records = log.read(from..end, READ_BYTES).map_err(|e| startup_check::read_error(&e))?;
    let entry = |record: quorumlite_log::Record| {
        let payload = codec::payload_from_bytes(record.payload)?;
        Ok(types::Entry { log_id: types::log_id(record.term, record.index), payload })
    };
    records.into_iter().map(entry).collect()
}
