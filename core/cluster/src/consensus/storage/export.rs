//! [`LogExport`]: applied log entries for continuous backups.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorumlite_base::error::Result;
use quorumlite_log::Log;
use quorumlite_sqlite::Database;

use crate::consensus::apply::worker;
use crate::consensus::integrity::startup_check::read_error;
use crate::consensus::types::EntryData;
use crate::consensus::{codec, types};
use crate::proto::ArchivedEntry;

impl ArchivedEntry {
    /// The proposal time in microseconds since 1970. Every entry that changes data has one.
    pub fn time(&self) -> Option<u64> {
        codec::time_of(&self.payload).map(|time| time.max(0).cast_unsigned())
    }

    /// Whether it voids another entry.
    pub(crate) fn voids(&self) -> bool {
        matches!(codec::voided_by(&EntryData(self.payload.clone())), Ok(Some(1..)))
    }

    /// Decodes the entry for the SQLite writer.
    ///
    /// # Errors
    /// `FORMAT_TOO_NEW`, `MALFORMED_MESSAGE`.
    pub(crate) fn to_apply(&self) -> Result<quorumlite_sqlite::Entry> {
        let payload = codec::payload_from_bytes(self.payload.clone())?;
        let entry = types::Entry { log_id: types::log_id(self.term, self.index), payload };
        worker::decode(entry).map(|(entry, _)| entry)
    }
}

/// Reads applied entries for backups, and delays their purging.
pub(crate) struct LogExport {
    pub(in crate::consensus) log: Log,
    pub(in crate::consensus) database: Database,
    /// The first index that backups still need. Log compaction reads it.
    pub(in crate::consensus) keep_from: Arc<AtomicU64>,
}

impl LogExport {
    /// Reads the applied entries `first..=last`, up to `bytes` but at least one. Empty if `first`
    /// is purged. Blocks.
    ///
    /// # Errors
    /// The log cannot be read.
    pub(crate) fn to_ship(
        &self,
        first: u64,
        last: u64,
        bytes: usize,
    ) -> Result<Vec<ArchivedEntry>> {
        let records = self.log.read(first..last + 1, bytes).map_err(|e| read_error(&e))?;
        let voided = self.database.voided();
        let in_order = records.into_iter().zip(first..).take_while(|(r, index)| r.index == *index);
        let shipped = in_order.map(|(record, index)| ArchivedEntry {
            term: record.term,
            index,
            payload: record.payload,
            voided: voided.contains(&index),
        });
        Ok(shipped.collect())
    }

    /// Retains the log from `index`, up to a size limit. `None` ends the retention.
    pub(crate) fn keep_log_from(&self, index: Option<u64>) {
        self.keep_from.store(index.unwrap_or(u64::MAX), Ordering::Relaxed);
    }
}
