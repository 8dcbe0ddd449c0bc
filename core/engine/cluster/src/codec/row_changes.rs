//! Conversions of the rows that a write has changed on its device.

use quorumlite_base::error::Result;
use quorumlite_base::value::Value;
use quorumlite_sqlite::{ChangedTable, Column, RowChange, RowChanges};

use super::{malformed, value_from_proto, value_to_proto};
use crate::proto;

pub(crate) fn changes_to_proto(changes: &RowChanges) -> proto::RowChanges {
    let column = |column: Column| proto::ChangedColumn {
        name: column.name,
        is_key: column.is_key,
        is_addition: column.is_addition,
        is_unnamed: column.is_unnamed,
        is_last_wins: column.is_last_wins,
    };
    let table = |ChangedTable { name, columns, has_primary_key, last_update_wins }| {
        let columns = columns.into_iter().map(column).collect();
        proto::ChangedTable { name, columns, has_primary_key, last_update_wins }
    };
    let row = |row: &RowChange| proto::RowChange {
        statement: row.statement as u32,
        table: row.table as u32,
        old: row.old.as_deref().map(row_to_proto),
        new: row.new.as_deref().map(row_to_proto),
        is_cascade: row.is_cascade,
    };
    proto::RowChanges {
        tables: changes.tables.iter().cloned().map(table).collect(),
        rows: changes.rows.iter().map(row).collect(),
    }
}

pub fn changes_from_proto(changes: proto::RowChanges) -> Result<RowChanges> {
    let column = |column: proto::ChangedColumn| Column {
        name: column.name,
        is_key: column.is_key,
        is_addition: column.is_addition,
        is_unnamed: column.is_unnamed,
        is_last_wins: column.is_last_wins,
    };
    let table = |proto::ChangedTable { name, columns, has_primary_key, last_update_wins }| {
        let columns = columns.into_iter().map(column).collect();
        ChangedTable { name, columns, has_primary_key, last_update_wins }
    };
    let row = |row: proto::RowChange| RowChange {
        statement: row.statement as usize,
        table: row.table as usize,
        old: row.old.map(row_from_proto),
        new: row.new.map(row_from_proto),
        is_cascade: row.is_cascade,
    };
    let changes = RowChanges {
        tables: changes.tables.into_iter().map(table).collect(),
        rows: changes.rows.into_iter().map(row).collect(),
    };
    if changes.is_valid() { Ok(changes) } else { Err(malformed("the rows of a write")) }
}

pub(crate) fn row_to_proto(values: &[Value]) -> proto::RowValues {
    proto::RowValues { values: values.iter().map(value_to_proto).collect() }
}

pub fn row_from_proto(row: proto::RowValues) -> Vec<Value> {
    row.values.into_iter().map(value_from_proto).collect()
}
