//! [`InsertedRows`]: the rows that pending writes insert into one table, by each of their keys. The
//! rules are in [`dependencies`](super::dependencies).

use std::collections::BTreeMap;
use std::sync::Arc;

use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_base::params;
use quorumlite_base::statement::Rows;
use quorumlite_base::value::Value;
use quorumlite_sqlite::{Connection, quote};

use super::mentions::{Key, Mentions};
use super::table_keys::{Rowid, TableKeys, query};
use crate::proto::Rowids;

pub(super) struct InsertedRows {
    /// In lower case.
    table: String,
    pub(super) keys: Arc<TableKeys>,
    by_rowid: BTreeMap<i64, Insert>,
    /// The keys that writes had when they were added, oldest write first.
    earlier: Vec<(Rowids, Insert)>,
    /// Under the last of their values.
    by_value: BTreeMap<Key, Vec<UniqueValues>>,
    /// The rows that `by_value` lacks so far. A replay for a read does not need that.
    unindexed: Vec<(Vec<i64>, Insert, Arc<Mentions>)>,
    last: Option<Insert>,
}

/// The write that has inserted a row.
#[derive(Clone, Copy)]
pub(super) struct Insert {
    pub(super) write: u64,
    /// The bits with which another write requires that it inserts the same rowids into this table,
    /// and as many rows.
    pub(super) same_rowids: u64,
    pub(super) same_count: u64,
    /// The write names the table. Otherwise a trigger has inserted the row.
    pub(super) is_direct: bool,
}

/// The values of a unique index in one row.
struct UniqueValues {
    values: Vec<Key>,
    insert: Insert,
    /// The bits of what must not change, for these values to name the same row on the cluster.
    needs: u64,
}

/// Takes a required insert, and the bits of what must not change about its keys.
type Found<'a> = &'a mut dyn FnMut(&Insert, u64);

impl InsertedRows {
    pub(super) fn new(table: &str, keys: Arc<TableKeys>) -> InsertedRows {
        InsertedRows {
            table: table.to_owned(),
            keys,
            by_rowid: BTreeMap::new(),
            earlier: Vec::new(),
            by_value: BTreeMap::new(),
            unindexed: Vec::new(),
            last: None,
        }
    }

    /// Adds the rows of a write with these `mentions`.
    pub(super) fn add(&mut self, rowids: &[i64], insert: Insert, mentions: &Arc<Mentions>) {
        self.by_rowid.extend(rowids.iter().map(|rowid| (*rowid, insert)));
        self.last = Some(insert);
        if !self.keys.unique.is_empty() {
            self.unindexed.push((rowids.to_vec(), insert, mentions.clone()));
        }
    }

    pub(super) fn add_earlier(&mut self, rowids: Rowids, insert: Insert) {
        self.earlier.push((rowids, insert));
    }

    /// The latest write that has or had `rowid`.
    fn insert_of(&self, rowid: i64) -> Option<&Insert> {
        let current = self.by_rowid.get(&rowid);
        let earlier = self.earlier.iter().rfind(|(rowids, _)| rowids.contains(rowid));
        let earlier = earlier.map(|(_, insert)| insert);
        earlier.filter(|earlier| current.is_none_or(|it| it.write <= earlier.write)).or(current)
    }

    /// Reads the unique values of the rows that were added.
    pub(super) fn index(&mut self, connection: &mut Connection) -> Result<()> {
        let keys = self.keys.clone();
        for (rowids, insert, mentions) in std::mem::take(&mut self.unindexed) {
            for columns in &keys.unique {
                for rowid in &rowids {
                    let rows = self.select(connection, columns, "_rowid_", (*rowid).into())?;
                    if let Some(values) = rows.values().first().and_then(|row| keys_of(row)) {
                        let needs = self.needs(columns, &values, &insert, &mentions);
                        self.add_values(UniqueValues { values, insert, needs });
                    }
                }
            }
        }
        Ok(())
    }

    /// See [`UniqueValues::needs`]. The `values` of `columns` are from a write with `mentions`.
    fn needs(
        &self,
        columns: &[String],
        values: &[Key],
        insert: &Insert,
        mentions: &Mentions,
    ) -> u64 {
        // Such a number changes when somebody else inserts a row, and so does the rowid.
        let is_number = values.iter().any(|value| matches!(value, Key::Integer(_)));
        if is_number && mentions.continues_sequence(&self.table, columns) {
            return insert.same_rowids;
        }
        // Generated keys move to other rows if there are more or fewer. And a conflict in another
        // index may skip the row, so that nothing has its primary key.
        let is_fragile = !mentions.has_values(values) || self.keys.unique.len() > 1;
        if is_fragile && columns == self.keys.primary_key { insert.same_count } else { 0 }
    }

    /// SQLite does not report the rows of a table without rowids. So the write is taken to have
    /// inserted each row of which it contains the values of a unique index.
    pub(super) fn add_mentioned(
        &mut self,
        connection: &mut Connection,
        mentions: &Mentions,
        insert: Insert,
    ) -> Result<()> {
        for columns in &self.keys.clone().unique {
            for value in mentions.values.values() {
                let rows = self.select(connection, columns, &columns[0], value.clone())?;
                for values in rows.values().iter().filter_map(|row| keys_of(row)) {
                    if mentions.has_values(&values) {
                        self.add_values(UniqueValues { values, insert, needs: 0 });
                    }
                }
            }
        }
        Ok(())
    }

    /// An earlier insert with the same values is forgotten, because this one depends on it.
    fn add_values(&mut self, new: UniqueValues) {
        let Some(last) = new.values.last() else { return };
        let rows = self.by_value.entry(last.clone()).or_default();
        rows.retain(|old| old.values != new.values);
        rows.push(new);
    }

    /// Finds what a write requires that has updated or deleted `rowids`. A trigger finds its rows by
    /// values, which count on their own.
    pub(super) fn find_changed(&self, rowids: &[i64], mentions: &Mentions, found: Found<'_>) {
        if !mentions.has_name(&self.table) {
            return;
        }
        let uses_rowid =
            self.keys.rowid == Rowid::Key && mentions.names_key(&self.keys.primary_key);
        for insert in rowids.iter().filter_map(|rowid| self.insert_of(*rowid)) {
            found(insert, if uses_rowid { insert.same_rowids } else { 0 });
        }
    }

    /// Finds what a write requires because of the keys that it contains or selects.
    pub(super) fn find_mentioned(&self, mentions: &Mentions, found: Found<'_>) {
        let TableKeys { children, replaces, primary_key, rowid, .. } = &*self.keys;
        if mentions.only_appends_to(&self.table) && !children.contains(&self.table) && !replaces {
            return;
        }
        // An application knows the keys of a trigger's rows only if it uses their table.
        let is_related = children.iter().chain([&self.table]).any(|name| mentions.has_name(name));
        let counts = |insert: &Insert| insert.is_direct || is_related;

        let candidates = mentions.values.keys().filter_map(|value| self.by_value.get(value));
        for UniqueValues { values, insert, needs } in candidates.flatten() {
            if counts(insert) && mentions.has_values(values) {
                found(insert, *needs);
            }
        }

        // An offline write cannot name any other rowid.
        if *rowid != Rowid::Key {
            return;
        }
        let inserts = mentions.integers().filter_map(|integer| self.insert_of(integer));
        // If any of the rowids changes, the last one does.
        let last = self.last.iter().filter(|_| mentions.selects(&self.table, primary_key));
        for insert in inserts.filter(|insert| counts(insert)).chain(last) {
            found(insert, insert.same_rowids);
        }
    }

    /// The `columns` of the rows in which the column `key` has `value`. There are none if a later
    /// write has dropped one of them.
    fn select(
        &self,
        connection: &mut Connection,
        columns: &[String],
        key: &str,
        value: Value,
    ) -> Result<Rows> {
        let columns = columns.iter().map(|column| quote(column)).collect::<Vec<_>>().join(", ");
        let sql = format!("SELECT {columns} FROM {} WHERE {} = ?", quote(&self.table), quote(key));
        match query(connection, &sql, &params![value]) {
            Err(error) if error.kind() == ErrorKind::Sql => Ok(Rows::default()),
            rows => rows,
        }
    }
}

/// Returns `None` if a value is NULL, which identifies no row.
fn keys_of(row: &[Value]) -> Option<Vec<Key>> {
    row.iter().map(Key::of).collect()
}
