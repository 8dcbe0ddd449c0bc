//! [`Deferred`]: what lets a write from an outbox mean the same on its device and, perhaps days
//! later, on the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::c_int;
use std::ops::Range;

use quorumlite_vfs::with_recorded;
use rusqlite::ffi;

use crate::row_changes::RowChanges;

/// The keys that a device gives to the pending rows of append-only tables. They sort last, name no
/// row on the cluster, and are NULL in the results of the native API.
pub(crate) const PLACEHOLDERS: Range<i64> = 0x7fff_fffe_0000_0000..0x7fff_fffe_1000_0000;

/// What a write has fixed when it was added to the outbox.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Deferred {
    /// The statements of a transaction have their own, in their steps.
    pub clock: Option<Clock>,
    /// Only a device records them, since version 0.5.
    pub changes: Option<RowChanges>,
    /// What version 0.4 has recorded instead.
    pub keys: Vec<InsertedKeys>,
}

/// The time and the random numbers of a write.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Clock {
    /// The value of `'now'` in the first statement, in microseconds since 1970.
    pub timestamp_us: i64,
    pub seed: u64,
}

/// The rows that a write has inserted into a table. If SQLite chooses their rowids, those differ
/// once somebody else has inserted a row.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct InsertedKeys {
    pub table: String,
    pub count: u64,
    /// Of the rowids, in their order.
    pub hash: u64,
}

/// What a write and its triggers have changed. SQLite does not report a table without rowids,
/// the rows that REPLACE deletes, or a DELETE of all rows (<https://www.sqlite.org/c3ref/update_hook.html>).
#[derive(Debug, Default)]
pub struct WrittenRows {
    pub tables: BTreeSet<String>,
    /// The new rowids, by table.
    pub(crate) inserted: BTreeMap<String, Vec<i64>>,
}

/// Follows the rows of one write.
#[derive(Default)]
pub(crate) struct RowLog {
    /// What the write has inserted on its device, and so far here.
    keys: Vec<(InsertedKeys, InsertedKeys)>,
    /// Only a device needs all rows.
    pub(crate) rows: Option<WrittenRows>,
}

impl Clock {
    /// Runs the statement at `position` in the write. Each has its own random numbers, which so do
    /// not depend on how many the earlier ones have used.
    pub(crate) fn during<T>(self, position: usize, work: impl FnOnce() -> T) -> T {
        let timestamp_us = self.timestamp_us.saturating_add(position as i64);
        with_recorded(timestamp_us, self.seed.wrapping_add(position as u64), work)
    }
}

impl InsertedKeys {
    /// The most [`Deferred::keys`], because two bits stand for each.
    pub const MAX_COUNT: usize = u64::BITS as usize / 2;

    /// The bit which says that the table at `position` has got other rowids.
    fn rowids_bit(position: usize) -> u64 {
        1 << (2 * position)
    }

    /// The bit which says that it has got another number of rows.
    fn count_bit(position: usize) -> u64 {
        2 << (2 * position)
    }

    /// The multiplier is odd, so that a change of any one rowid changes the hash.
    fn add(&mut self, rowid: i64) {
        self.count += 1;
        self.hash = (self.hash.rotate_left(29) ^ rowid as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }
}

impl RowLog {
    pub(crate) fn expecting(keys: &[InsertedKeys]) -> RowLog {
        let none = |keys: &InsertedKeys| InsertedKeys { count: 0, hash: 0, ..keys.clone() };
        let keys = keys.iter().map(|keys| (keys.clone(), none(keys)));
        RowLog { keys: keys.collect(), rows: None }
    }

    pub(crate) fn note(&mut self, operation: c_int, table: &str, rowid: i64) {
        let is_insert = operation == ffi::SQLITE_INSERT;
        if is_insert && let Some((_, found)) = self.keys.iter_mut().find(|it| it.0.table == table) {
            found.add(rowid);
        }
        let Some(rows) = &mut self.rows else { return };
        if !rows.tables.contains(table) {
            rows.tables.insert(table.to_owned());
        }
        match rows.inserted.get_mut(table) {
            _ if !is_insert => {}
            Some(rowids) => rowids.push(rowid),
            None => _ = rows.inserted.insert(table.to_owned(), vec![rowid]),
        }
    }

    /// The bits of what differs from the expected keys.
    pub(crate) fn changed_keys(&self) -> u64 {
        let mut bits = 0;
        for (position, (expected, found)) in self.keys.iter().enumerate() {
            if found != expected {
                bits |= InsertedKeys::rowids_bit(position);
            }
            if found.count != expected.count {
                bits |= InsertedKeys::count_bit(position);
            }
        }
        bits
    }
}
