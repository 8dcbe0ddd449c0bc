//! [`Dependencies`]: finds the pending inserts on which a new write may depend.
//!
//! The key of a row that a device has inserted may belong to somebody else's row on the cluster:
//! the insert may be rejected, or compute another key there. A later write that uses the
//! key must then fail too. Nobody can know where an application has got a value from, so a write
//! counts as dependent if it
//! - names the table, and updates or deletes the row,
//! - contains the row's INTEGER PRIMARY KEY, or the values of one of its unique indexes, or
//! - selects the keys of that table in a subquery.
//!
//! The exception is a write that only appends rows to the same table, unless that has a foreign key
//! to itself or replaces rows. Otherwise the numbers in a log of measurements would be taken for its
//! rowids.
//!
//! The cluster checks that an insert gets the rowids that it had when it was added. A view shows
//! it with no other keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorumlite_base::error::Result;
use quorumlite_sqlite::{Connection, InsertedKeys, WrittenRows};

use super::inserted_rows::{Insert, InsertedRows};
use super::mentions::Mentions;
use super::table_keys::{Rowid, TableKeys};
use crate::proto::{self, OutboxRecord, Requirement};

/// The rows that the pending writes of one database insert.
#[derive(Default)]
pub(super) struct Dependencies {
    /// Both are by the table's name in lower case.
    tables: BTreeMap<String, InsertedRows>,
    schemas: BTreeMap<String, Option<Arc<TableKeys>>>,
}

/// What a new write requires of the pending ones.
#[derive(Default)]
pub(super) struct Required {
    /// For the ID of each required write, the bits of what must not change about its keys.
    keys: BTreeMap<u64, u64>,
}

impl Dependencies {
    /// The keys of `table`, if it is an ordinary one.
    pub(super) fn table_keys(
        &mut self,
        connection: &mut Connection,
        table: &str,
    ) -> Result<Option<Arc<TableKeys>>> {
        let name = table.to_ascii_lowercase();
        if let Some(known) = self.schemas.get(&name) {
            return Ok(known.clone());
        }
        let keys = TableKeys::read(connection, table)?.map(Arc::new);
        self.schemas.insert(name, keys.clone());
        Ok(keys)
    }

    /// Call this when the schema may have changed.
    pub(super) fn forget_schemas(&mut self) {
        self.schemas.clear();
    }

    /// The rowids that a write must insert on the cluster too, if others depend on them.
    pub(super) fn inserted_keys(
        &mut self,
        connection: &mut Connection,
        rows: &WrittenRows,
    ) -> Result<Vec<proto::InsertedKeys>> {
        let mut keys = Vec::new();
        for (table, rowids) in &rows.inserted {
            if self.table_keys(connection, table)?.is_some() {
                let InsertedKeys { table, count, hash } = InsertedKeys::of(table, rowids);
                keys.push(proto::InsertedKeys { table, count, hash });
            }
        }
        keys.truncate(InsertedKeys::MAX_COUNT);
        Ok(keys)
    }

    /// The rowids in `rows` that the application may use as keys, by table.
    pub(super) fn inserted_rowids<'a>(
        &mut self,
        connection: &mut Connection,
        rows: &'a WrittenRows,
    ) -> Result<Vec<(&'a str, &'a [i64])>> {
        let mut found = Vec::new();
        for (table, rowids) in &rows.inserted {
            if self.table_keys(connection, table)?.is_some_and(|keys| keys.rowid == Rowid::Key) {
                found.push((table.as_str(), rowids.as_slice()));
            }
        }
        Ok(found)
    }

    /// Adds the `rows` of the write `record`, which has just run.
    pub(super) fn add(
        &mut self,
        connection: &mut Connection,
        record: &OutboxRecord,
        mentions: &Arc<Mentions>,
        rows: &WrittenRows,
    ) -> Result<()> {
        for (table, rowids) in &rows.inserted {
            let Some((known, insert)) = self.rows_of(connection, table, record, mentions)? else {
                continue;
            };
            known.add(rowids, insert, mentions);
        }
        for table in &mentions.inserted_tables {
            if let Some((known, insert)) = self.rows_of(connection, table, record, mentions)?
                && known.keys.rowid == Rowid::Absent
            {
                known.add_mentioned(connection, mentions, insert)?;
            }
        }
        Ok(())
    }

    /// Adds the rowids that `record` had when it was added, and may have no longer. The
    /// application may still use them.
    pub(super) fn add_earlier_keys(
        &mut self,
        connection: &mut Connection,
        record: &OutboxRecord,
        mentions: &Mentions,
    ) -> Result<()> {
        for rowids in &record.rowids {
            let table = &rowids.table;
            if let Some((known, insert)) = self.rows_of(connection, table, record, mentions)? {
                known.add_earlier(rowids.clone(), insert);
            }
        }
        Ok(())
    }

    /// What is known about `table`, and the part that `record` has in it.
    fn rows_of(
        &mut self,
        connection: &mut Connection,
        table: &str,
        record: &OutboxRecord,
        mentions: &Mentions,
    ) -> Result<Option<(&mut InsertedRows, Insert)>> {
        let Some(keys) = self.table_keys(connection, table)? else { return Ok(None) };
        let name = table.to_ascii_lowercase();
        let position = record.keys.iter().position(|keys| keys.table.eq_ignore_ascii_case(table));
        let insert = Insert {
            write: record.id(),
            same_rowids: position.map_or(u64::MAX, InsertedKeys::rowids_bit),
            same_count: position.map_or(0, InsertedKeys::count_bit),
            is_direct: mentions.has_name(&name),
        };
        let new = |name: &String| InsertedRows::new(name, keys);
        Ok(Some((self.tables.entry(name).or_insert_with_key(new), insert)))
    }

    /// Reads the unique values of the rows that were added. Call this before the next write runs.
    pub(super) fn index(&mut self, connection: &mut Connection) -> Result<()> {
        self.tables.values_mut().try_for_each(|rows| rows.index(connection))
    }

    /// What a write with these `mentions` requires, which has written `rows`.
    pub(super) fn find(&self, mentions: &Mentions, rows: &WrittenRows) -> Required {
        let mut required = Required::default();
        for (table, rowids) in &rows.changed {
            if let Some(known) = self.tables.get(&table.to_ascii_lowercase()) {
                known
                    .find_changed(rowids, mentions, &mut |insert, keys| required.add(insert, keys));
            }
        }
        for known in self.tables.values() {
            known.find_mentioned(mentions, &mut |insert, keys| required.add(insert, keys));
        }
        required
    }
}

impl Required {
    fn add(&mut self, insert: &Insert, keys: u64) {
        *self.keys.entry(insert.write).or_default() |= keys;
    }

    pub(super) fn requirements(&self) -> Vec<Requirement> {
        self.keys.iter().map(|(&sequence, &keys)| Requirement { sequence, keys }).collect()
    }
}
