//! A cache of the newest records: all unwritten ones, plus as many others as fit.

use std::collections::VecDeque;

use crate::Record;

/// Fixed cost of a cached record in bytes, so that empty payloads count too.
const OVERHEAD: usize = size_of::<Record>();

/// A contiguous run of records that ends with the last one of the log.
#[derive(Default)]
pub(super) struct Cache {
    records: VecDeque<Record>,
    pub(super) bytes: usize,
}

impl Cache {
    /// Adds the record that follows the last one.
    pub(super) fn push(&mut self, record: Record) {
        self.bytes += cost(&record);
        self.records.push_back(record);
    }

    pub(super) fn get(&self, index: u64) -> Option<&Record> {
        let slot = index.checked_sub(self.records.front()?.index)?;
        self.records.get(usize::try_from(slot).ok()?)
    }

    /// Drops the records after `index`, or all of them for `None`.
    pub(super) fn truncate_after(&mut self, index: Option<u64>) {
        while self.records.back().is_some_and(|last| Some(last.index) > index) {
            self.bytes -= self.records.pop_back().as_ref().map_or(0, cost);
        }
    }

    /// Drops the records up to and including `index`.
    pub(super) fn purge(&mut self, index: u64) {
        while self.records.front().is_some_and(|first| first.index <= index) {
            self.bytes -= self.records.pop_front().as_ref().map_or(0, cost);
        }
    }

    /// Evicts the oldest records down to `limit` bytes. Keeps those that are not yet `written`, and
    /// always the last one, which is about to be replicated and applied.
    pub(super) fn evict(&mut self, limit: usize, written: impl Fn(u64) -> bool) {
        while self.bytes > limit
            && self.records.len() > 1
            && self.records.front().is_some_and(|first| written(first.index))
        {
            self.bytes -= self.records.pop_front().as_ref().map_or(0, cost);
        }
    }
}

fn cost(record: &Record) -> usize {
    record.payload.len() + OVERHEAD
}
