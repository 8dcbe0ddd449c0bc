//! [`Recording`]: what a device notes about a new write.

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::value::Value;

use super::additions::amount;
use super::collector::{MAX_VALUE_BYTES, Seen};
use super::fingerprint::{is_same, row_id};
use super::plan::Plan;
use super::triggers::Watch;
use super::{ChangedTable, Column, MAX_CHANGED_ROWS, RowChange, RowChanges};

#[derive(Default)]
pub struct Recording {
    pub changes: RowChanges,
    pub footprint: Footprint,
    /// The positions of the statements whose rows do not tell what they have done.
    pub opaque_statements: Vec<usize>,
    /// The memory of the values.
    bytes: usize,
}

/// The rows through which writes depend on each other, as hashes of their tables and keys.
#[derive(Default)]
pub struct Footprint {
    /// Those that it has updated or deleted, other than by an addition.
    pub changed: Vec<u64>,
    /// Those that it has inserted, or given a new key.
    pub inserted: Vec<u64>,
    /// Those to which it has only added, and which it would not create if they were missing.
    pub added_to: Vec<u64>,
    /// Those to which its new values refer by a foreign key.
    pub referred: Vec<u64>,
    pub deletes: bool,
}

impl Recording {
    /// Adds what the statement at `position` has done.
    pub(crate) fn add(
        &mut self,
        position: usize,
        plan: &Plan,
        seen: Seen,
        rows_affected: u64,
    ) -> Result<()> {
        self.bytes += seen.bytes;
        let count = self.changes.rows.len() + seen.rows.len();
        if count > MAX_CHANGED_ROWS || self.bytes > MAX_VALUE_BYTES {
            return Err(too_large());
        }
        let has_rows_of_triggers =
            plan.sees_triggers && rows_affected > 0 && seen.rows.len() as u64 > rows_affected;
        if plan.changes_virtual_table || has_rows_of_triggers {
            self.opaque_statements.push(position);
        }
        self.footprint.deletes |= plan.deletes_from_virtual_table;
        self.footprint.referred.extend(seen.referred.into_iter().map(|id| id as u64));
        let mut tables = vec![None; plan.watches.len()];
        for row in seen.rows {
            let watch = &plan.watches[row.table];
            self.footprint.add(watch, &row);
            let table = *tables[row.table].get_or_insert_with(|| self.list(&watch.table));
            self.changes.rows.push(RowChange { statement: position, table, ..row });
        }
        Ok(())
    }

    /// The position of `table` in the changes.
    fn list(&mut self, table: &ChangedTable) -> usize {
        let tables = &mut self.changes.tables;
        tables.iter().rposition(|known| known == table).unwrap_or_else(|| {
            tables.push(table.clone());
            tables.len() - 1
        })
    }
}

impl Footprint {
    fn add(&mut self, watch: &Watch, row: &RowChange) {
        let table = &watch.table;
        let id_of = |values: &Vec<Value>| {
            let id = if table.has_primary_key {
                row_id(&table.name, table.key(values))
            } else {
                row_id(&table.name, values.iter())
            };
            id as u64
        };
        let old = row.old.as_ref().map(id_of);
        let new = row.new.as_ref().map(id_of);
        if only_adds(table, row) {
            self.added_to.extend(old.filter(|_| !watch.inserts));
            return;
        }
        self.changed.extend(old);
        self.inserted.extend(new.filter(|_| new != old));
        self.deletes |= new.is_none();
    }
}

/// Whether `row` is an update with an addition, and any other change in it is last-wins.
fn only_adds(table: &ChangedTable, row: &RowChange) -> bool {
    let (Some(old), Some(new)) = (&row.old, &row.new) else { return false };
    let is_exempt = |(column, (old, new)): (&Column, (&Value, &Value))| {
        column.is_last_wins || is_same(old, new) || column.is_addition && amount(old, new).is_some()
    };
    table.columns.iter().any(|column| column.is_addition)
        && table.columns.iter().zip(old.iter().zip(new)).all(is_exempt)
}

pub(crate) fn too_large() -> Error {
    let message = format!(
        "an offline write may change {MAX_CHANGED_ROWS} rows with {} MiB of old and new values. \
         Nothing was stored: split it into several, or run it on a server",
        MAX_VALUE_BYTES >> 20
    );
    Error::new(ErrorCode::BusyCommandTooLarge, message).with_retryable(false)
}
