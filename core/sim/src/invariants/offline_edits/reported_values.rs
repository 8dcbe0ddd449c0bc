//! A rejected write has the values that its user saw and wanted, and those that the database has now.

use quorumlite::{OutboxRow, OutboxWrite, Value};

use super::{Audit, Column, Edit};
use crate::trace::require;

/// Checks the report `write` of `edit`, which was listed while the device had the `confirmed` edits.
pub fn check(edit: &Edit, write: &OutboxWrite, confirmed: &Audit) {
    require!(write.rejected_at_ms.is_some(), "{write:?} has no time");
    for row in &write.rows {
        let Some(key) = key(row) else { continue };
        for column in Column::ALL.into_iter().filter(|column| has(row, column.name())) {
            let now = confirmed.now().get(key, column);
            let is_right = value(row, row.found.as_deref(), column.name()) == now;
            require!(is_right, "{column:?} is {now:?}, but edit {} reports {row:?}", edit.number);
        }
    }
    let Some(sight) = &edit.sight else { return };
    for changed in sight.effect.rows() {
        for column in Column::ALL {
            let (seen, wanted) = sight.effect.values(changed, column);
            // Only a column that the table lacks is NULL.
            if seen == wanted || [seen, wanted].contains(&Some(&Value::Null)) {
                continue;
            }
            // A replaced row may be listed as a delete and an insert.
            let name = column.name();
            let rows =
                || write.rows.iter().filter(|row| key(row) == Some(changed) && has(row, name));
            let has_seen = rows().any(|row| value(row, row.seen.as_deref(), name) == seen);
            let has_wanted = rows().any(|row| value(row, row.wanted.as_deref(), name) == wanted);
            require!(
                has_seen && has_wanted,
                "edit {} took {name} of {changed} from {seen:?} to {wanted:?}, but reports {:?}",
                edit.number,
                write.rows
            );
        }
    }
}

fn has(row: &OutboxRow, column: &str) -> bool {
    row.columns.iter().any(|name| name == column)
}

fn value<'a>(row: &OutboxRow, values: Option<&'a [Value]>, column: &str) -> Option<&'a Value> {
    values?.get(row.columns.iter().position(|name| name == column)?)
}

/// `None` for the row that only numbers the edit.
fn key(row: &OutboxRow) -> Option<&str> {
    value(row, row.seen.as_deref().or(row.wanted.as_deref()), "id")?.as_str()
}
