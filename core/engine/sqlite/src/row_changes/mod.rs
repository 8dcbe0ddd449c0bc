//! [`RowChanges`]: the rows that a write has changed on its device. It must do the same on the
//! cluster, or it is rejected (`docs/concepts/conflicts.md`).
//!
//! These are the values, and the temporary [`triggers`] that report them. `audit` runs statements
//! under those. SQLite's update hook has no values and misses rows, and its pre-update hook would
//! need libclang wherever this crate is built.

pub(crate) mod additions;
pub(crate) mod cascades;
pub(crate) mod collector;
pub(crate) mod fingerprint;
pub(crate) mod plan;
mod reapply;
pub(crate) mod recording;
pub(crate) mod triggers;

use quorumlite_base::value::Value;

pub use self::reapply::Reapplied;
pub use self::recording::{Footprint, Recording};

/// The most rows that one write may change.
pub const MAX_CHANGED_ROWS: usize = 500_000;

#[derive(Debug, Clone, Default, PartialEq)]
pub struct RowChanges {
    /// A table is listed again for a statement that treats its columns differently.
    pub tables: Vec<ChangedTable>,
    /// In the order of their statements.
    pub rows: Vec<RowChange>,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct ChangedTable {
    pub name: String,
    /// For a plain UPDATE, the key and the assigned ones. Otherwise all that are not generated.
    pub columns: Vec<Column>,
    /// If not, several rows may have the same key.
    pub has_primary_key: bool,
    /// The application lets an update overwrite what its device has not seen.
    pub last_update_wins: bool,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Column {
    pub name: String,
    /// It identifies the row.
    pub is_key: bool,
    /// The statement adds to it, as in `n = n - 1`.
    pub is_addition: bool,
    /// The statement is an insert that leaves it to its default.
    pub is_unnamed: bool,
    /// The application has exempted it from all comparisons.
    pub is_last_wins: bool,
}

/// What one statement has done to one row. It has `old` or `new` values, one for each column.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct RowChange {
    /// The statement's position in its write.
    pub statement: usize,
    /// A position in [`RowChanges::tables`].
    pub table: usize,
    pub old: Option<Vec<Value>>,
    pub new: Option<Vec<Value>>,
    /// A foreign key action has made the change.
    pub is_cascade: bool,
}

impl RowChanges {
    /// Whether the invariants of these types hold.
    pub fn is_valid(&self) -> bool {
        let fits = |row: &RowChange| {
            let Some(table) = self.tables.get(row.table) else { return false };
            let mut versions = row.old.iter().chain(&row.new).peekable();
            versions.peek().is_some() && versions.all(|values| values.len() == table.columns.len())
        };
        self.rows.iter().all(fits) && self.rows.is_sorted_by_key(|row| row.statement)
    }

    /// What the leader needs for its comparison: long values outside the keys become digests.
    #[must_use]
    pub fn digested(&self) -> RowChanges {
        let digest_row = |row: &RowChange| {
            let columns = &self.tables[row.table].columns;
            let digest = |(value, column): (&Value, &Column)| {
                if column.is_key { value.clone() } else { fingerprint::digest(value) }
            };
            let digest_all = |values: &Vec<Value>| values.iter().zip(columns).map(digest).collect();
            let old = row.old.as_ref().map(digest_all);
            let new = row.new.as_ref().map(digest_all);
            RowChange { old, new, ..*row }
        };
        RowChanges { tables: self.tables.clone(), rows: self.rows.iter().map(digest_row).collect() }
    }

    /// The size that counts towards the leader's limits, in bytes.
    pub fn size(&self) -> usize {
        let versions = self.rows.iter().flat_map(|row| row.old.iter().chain(&row.new));
        let columns = self.tables.iter().flat_map(|table| &table.columns);
        let names: usize = columns.map(|column| column.name.len()).sum();
        names + versions.flatten().map(Value::size).sum::<usize>()
    }

    pub(crate) fn of_statement(&self, position: usize) -> &[RowChange] {
        let start = self.rows.partition_point(|row| row.statement < position);
        let end = self.rows.partition_point(|row| row.statement <= position);
        &self.rows[start..end]
    }
}

impl ChangedTable {
    /// The key among the `values` of a row.
    pub(crate) fn key<'a>(&self, values: &'a [Value]) -> impl Iterator<Item = &'a Value> {
        values.iter().zip(&self.columns).filter(|(_, column)| column.is_key).map(|(value, _)| value)
    }

    pub(crate) fn position(&self, column: &str) -> Option<usize> {
        self.columns.iter().position(|known| known.name.eq_ignore_ascii_case(column))
    }
}

impl RowChange {
    /// The values by whose key the row is known: the old ones, unless it was inserted.
    pub(crate) fn first_values(&self) -> &[Value] {
        self.old.as_ref().or(self.new.as_ref()).map_or(&[], Vec::as_slice)
    }
}
