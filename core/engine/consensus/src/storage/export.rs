//! [`LogExport`]: applied log entries for continuous backups.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorumlite_base::error::Result;
use quorumlite_log::Log;
use quorumlite_system::Database;

use crate::integrity::startup_check::read_error;
use crate::proto::ArchivedEntry;

/// Reads applied entries for backups, and delays their purging.
#[derive(Clone)]
pub struct LogExport {
    pub(crate) log: Log,
    pub(crate) database: Database,
    /// The first index that backups still need. Log compaction reads it.
    pub(crate) keep_from: Arc<AtomicU64>,
}

impl LogExport {
    /// Reads the applied entries `first..=last`, up to `bytes` but at least one. Empty if `first`
    /// is purged. Blocks.
    ///
    /// # Errors
    /// The log cannot be read.
    pub fn to_ship(&self, first: u64, last: u64, bytes: usize) -> Result<Vec<ArchivedEntry>> {
        let records = self.log.read(first..last + 1, bytes).map_err(|e| read_error(&e))?;
        let in_order = records.into_iter().zip(first..).take_while(|(r, index)| r.index == *index);
        let shipped = in_order.map(|(record, index)| ArchivedEntry {
            term: record.term,
            index,
            payload: record.payload,
        });
        Ok(shipped.collect())
    }

    /// The index and time of the first applied write after `index`. A purged entry counts as a
    /// write of unknown time. Blocks.
    pub fn write_after(&self, index: u64) -> Result<Option<(u64, Option<u64>)>> {
        for at in index + 1..=self.database.applied_index() {
            let time = self.to_ship(at, at, 0)?.pop().map(|entry| entry.time());
            if time != Some(None) {
                return Ok(Some((at, time.flatten())));
            }
        }
        Ok(None)
    }

    /// The index of the applied write with this time, or `None` if it is not among `indexes`. A
    /// purged entry is assumed to match. Blocks.
    pub fn find_write(&self, time: u64, indexes: RangeInclusive<u64>) -> Result<Option<u64>> {
        let (first, last) = indexes.into_inner();
        let applied = self.database.applied_index();
        for at in (first..=last.min(applied)).rev() {
            let Some(entry) = self.to_ship(at, at, 0)?.pop() else {
                return Ok((last <= applied).then_some(at));
            };
            if let Some(found) = entry.time().filter(|found| *found <= time) {
                return Ok((found == time).then_some(at));
            }
        }
        Ok(None)
    }

    /// Whether the log has the last applied entry, so that all entries up to it are committed. Just
    /// after a snapshot it may still hold others. Blocks.
    pub fn matches_database(&self) -> Result<bool> {
        let Some(at) = self.database.applied().position else { return Ok(false) };
        Ok(self.to_ship(at.index, at.index, 0)?.pop().is_some_and(|entry| entry.term == at.term))
    }

    /// Retains the log from `index`, up to a size limit. `None` ends the retention.
    pub fn keep_log_from(&self, index: Option<u64>) {
        self.keep_from.store(index.unwrap_or(u64::MAX), Ordering::Relaxed);
    }
}
