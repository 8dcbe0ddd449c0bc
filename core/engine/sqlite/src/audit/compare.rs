//! The rule: whether a statement has done here what it did on its device.
//!
//! The schema may have changed since, so columns are matched by name. One that was dropped does not
//! count, and one that was added must not lose a value.

use std::collections::{BTreeMap, VecDeque};

use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::value::Value;

use crate::connection::{Connection, Limits};
use crate::row_changes::additions::adds_the_same;
use crate::row_changes::collector::Seen;
use crate::row_changes::fingerprint::{is_same, row_id};
use crate::row_changes::plan::Plan;
use crate::row_changes::{ChangedTable, Column, RowChange, RowChanges};

const UNIQUE_INDEXES: &str = "SELECT name FROM pragma_index_list(?, 'main') WHERE \"unique\"";

/// How a statement differs from what it did on its device.
pub(super) enum Mismatch<'a> {
    TooMany,
    /// It changes this other row.
    OtherRow(&'a ChangedTable, &'a RowChange),
    /// It does not find a row of this table, or does something else to it.
    MissingRow(&'a str),
    /// A table and its column.
    Value(&'a str, &'a str),
}

/// One table as the device had it, and as a watch has it here.
struct Tables<'a> {
    device: &'a ChangedTable,
    here: &'a ChangedTable,
    /// For each of the device's columns, its position here.
    positions: Vec<Option<usize>>,
    /// The positions of the columns that the device does not know, each with its default.
    added: Vec<(usize, Value)>,
}

impl Connection {
    /// Compares what the statement at `position` has just done with the device's `changes`.
    ///
    /// # Errors
    /// `OUTBOX_CONFLICT`.
    pub(super) fn compare(
        &mut self,
        changes: &RowChanges,
        position: usize,
        plan: &Plan,
        seen: &Seen,
        limits: &Limits,
    ) -> Result<()> {
        if InjectedBug::SkipRowComparison.is_active() {
            return Ok(());
        }
        let mut expected = BTreeMap::<usize, Vec<&RowChange>>::new();
        for row in changes.of_statement(position) {
            expected.entry(row.table).or_default().push(row);
        }
        for (number, watch) in plan.watches.iter().enumerate() {
            let here = &watch.table;
            let mut found = seen.rows.iter().filter(|row| row.table == number).peekable();
            let Some(&first) = found.peek() else { continue };
            let is_same_table =
                |at: &usize| changes.tables[*at].name.eq_ignore_ascii_case(&here.name);
            let Some((&table, rows)) = expected.iter_mut().find(|(at, _)| is_same_table(at)) else {
                return Err(conflict(Mismatch::OtherRow(here, first)));
            };
            let tables = self.match_columns(&changes.tables[table], here)?;
            *rows = tables.compare_rows(rows, found).map_err(conflict)?;
        }
        for (table, rows) in expected.into_iter().filter(|(_, rows)| !rows.is_empty()) {
            self.check_untouched(&changes.tables[table], &rows, limits)?;
        }
        Ok(())
    }

    fn match_columns<'a>(
        &mut self,
        device: &'a ChangedTable,
        here: &'a ChangedTable,
    ) -> Result<Tables<'a>> {
        let positions: Vec<_> = device.columns.iter().map(|it| here.position(&it.name)).collect();
        let mut added = Vec::new();
        // An append-only table has a key only here, and its rows are only inserted.
        let is_added = |at: &usize| !here.columns[*at].is_key && !positions.contains(&Some(*at));
        for position in (0..here.columns.len()).filter(is_added) {
            added.push((position, self.default_of(&here.name, &here.columns[position].name)?));
        }
        Ok(Tables { device, here, positions, added })
    }

    /// The statement has not touched these `rows`. That is fine if they are as it would leave them.
    fn check_untouched(
        &mut self,
        table: &ChangedTable,
        rows: &[&RowChange],
        limits: &Limits,
    ) -> Result<()> {
        let missing = || Err(conflict(Mismatch::MissingRow(&table.name)));
        let is_insert = |row: &&RowChange| row.old.is_none();
        // Without a constraint, an equal row is another one, and no reason to ignore an insert.
        if !table.has_primary_key
            && rows.iter().any(is_insert)
            && self.find_texts(UNIQUE_INDEXES, [&table.name])?.is_empty()
        {
            return missing();
        }
        for (row, found) in rows.iter().zip(self.find_rows_of(table, rows, limits)?) {
            let may_be_untouched = row.old.is_none() || row.is_cascade;
            match (&row.new, found) {
                (None, None) => {}
                (Some(_), None) if row.is_cascade => {}
                (Some(wanted), Some(found)) if may_be_untouched => {
                    let mut values = table.columns.iter().zip(wanted.iter().zip(&found));
                    // An insert's key may differ in a way that its collation ignores.
                    let differs = |(column, (wanted, found)): &(&Column, (&Value, &Value))| {
                        let is_exempt = column.is_last_wins
                            || (column.is_key || column.is_unnamed) && !row.is_cascade;
                        !is_exempt && !is_same(wanted, found)
                    };
                    if let Some((column, _)) = values.find(differs) {
                        return Err(conflict(Mismatch::Value(&table.name, &column.name)));
                    }
                }
                _ => return missing(),
            }
        }
        Ok(())
    }
}

impl<'a> Tables<'a> {
    /// Returns those of the device's rows that are not among the `found` ones.
    fn compare_rows<'r>(
        &self,
        expected: &[&'r RowChange],
        found: impl Iterator<Item = &'a RowChange>,
    ) -> Result<Vec<&'r RowChange>, Mismatch<'a>> {
        let Tables { device, here, .. } = *self;
        let columns = device.columns.iter().zip(&self.positions);
        let key = columns.filter(|(column, _)| column.is_key).map(|(_, position)| *position);
        let key: Vec<_> = key.collect::<Option<_>>().ok_or(Mismatch::MissingRow(&here.name))?;
        let mut by_key = BTreeMap::<u128, VecDeque<&RowChange>>::new();
        for row in expected {
            by_key.entry(row_id("", device.key(row.first_values()))).or_default().push_back(row);
        }
        for row in found {
            let id = row_id("", key.iter().map(|position| &row.first_values()[*position]));
            let expected = by_key.get_mut(&id).and_then(VecDeque::pop_front);
            self.compare_row(expected.ok_or(Mismatch::OtherRow(here, row))?, row)?;
        }
        Ok(by_key.into_values().flatten().collect())
    }

    fn compare_row(&self, device: &RowChange, here: &RowChange) -> Result<(), Mismatch<'a>> {
        let null = &Value::Null;
        match ((&device.old, &device.new), (&here.old, &here.new)) {
            ((None, Some(wanted)), (None, Some(new))) => {
                self.each_column(|_, there, here| is_same(&wanted[there], &new[here]))
            }
            ((Some(seen), None), (Some(old), None)) => {
                self.each_column(|_, there, here| is_same(&seen[there], &old[here]))?;
                self.each_added(|here, default| old[here].is_null() || is_same(&old[here], default))
            }
            ((_, Some(_)), (_, Some(_))) if self.device.last_update_wins => Ok(()),
            ((Some(seen), Some(wanted)), (Some(old), Some(new))) => {
                self.each_column(|column, there, here| {
                    may_update(column, [&seen[there], &wanted[there]], [&old[here], &new[here]])
                })?;
                self.each_added(|here, default| keeps(&old[here], &new[here], default))
            }
            // Somebody else has inserted the row that an upsert or a REPLACE would.
            ((None, Some(wanted)), (Some(old), Some(new))) => {
                self.each_column(|column, there, here| {
                    let (wanted, old, new) = (&wanted[there], &old[here], &new[here]);
                    if column.is_addition {
                        return adds_the_same([null, wanted], [old, new]);
                    }
                    is_same(old, new) && (column.is_unnamed || is_same(wanted, new))
                })?;
                self.each_added(|here, default| keeps(&old[here], &new[here], default))
            }
            // An upsert begins the sum to which it has added on the device.
            ((Some(seen), Some(wanted)), (None, Some(new)))
                if self.device.columns.iter().any(|column| column.is_addition) =>
            {
                self.each_column(|column, there, here| {
                    let change = [&seen[there], &wanted[there]];
                    if column.is_addition {
                        return adds_the_same(change, [null, &new[here]]);
                    }
                    is_same(change[0], change[1]) && is_same(change[1], &new[here])
                })
            }
            _ => Err(Mismatch::MissingRow(&self.here.name)),
        }
    }

    /// Calls `is_fine` with each column that is compared, and its positions there and here.
    fn each_column(
        &self,
        is_fine: impl Fn(&Column, usize, usize) -> bool,
    ) -> Result<(), Mismatch<'a>> {
        for (there, column) in self.device.columns.iter().enumerate() {
            let here = self.positions[there].filter(|_| !column.is_last_wins);
            if here.is_some_and(|here| !is_fine(column, there, here)) {
                return Err(Mismatch::Value(&self.here.name, &column.name));
            }
        }
        Ok(())
    }

    /// Calls `is_fine` with the position and the default of each added column.
    fn each_added(&self, is_fine: impl Fn(usize, &Value) -> bool) -> Result<(), Mismatch<'a>> {
        match self.added.iter().find(|(position, default)| !is_fine(*position, default)) {
            Some((at, _)) => Err(Mismatch::Value(&self.here.name, &self.here.columns[*at].name)),
            None => Ok(()),
        }
    }
}

/// Whether a column may change from `old` to `new`, if it has gone from `seen` to `wanted` on the
/// device.
fn may_update(column: &Column, [seen, wanted]: [&Value; 2], [old, new]: [&Value; 2]) -> bool {
    let is_as_seen = is_same(old, seen) && is_same(new, wanted);
    let is_left_alone = is_same(seen, wanted) && is_same(old, new);
    if is_as_seen || is_left_alone {
        return true;
    }
    if column.is_addition && !InjectedBug::CompareAdditions.is_active() {
        return adds_the_same([seen, wanted], [old, new]);
    }
    is_same(old, wanted) && is_same(new, wanted)
}

/// Whether a column that the device does not know loses nothing that anybody has put there.
fn keeps(old: &Value, new: &Value, default: &Value) -> bool {
    is_same(old, new) || old.is_null() || is_same(old, default)
}

/// A part of a key, for a message.
fn describe(value: &Value) -> String {
    match value {
        Value::Null => "NULL".to_owned(),
        Value::Integer(integer) => integer.to_string(),
        Value::Real(real) => real.to_string(),
        Value::Text(text) => format!("{:?}", format!("{text:.100}")),
        Value::Blob(blob) => blob.iter().take(50).map(|byte| format!("{byte:02x}")).collect(),
    }
}

pub(super) fn conflict(mismatch: Mismatch<'_>) -> Error {
    let difference = match mismatch {
        Mismatch::TooMany => "this write would change far more rows than on the device".to_owned(),
        Mismatch::OtherRow(table, row) => {
            let key = table.key(row.first_values()).map(describe).collect::<Vec<_>>().join(", ");
            let row = if key.is_empty() { "a row".to_owned() } else { format!("the row ({key})") };
            format!("this write would change {row} of {}, unlike on the device", table.name)
        }
        Mismatch::MissingRow(table) => {
            format!("a row of {table} is gone, or no longer matches this write")
        }
        Mismatch::Value(table, column) => {
            format!("{table}.{column} has or would get another value than on the device")
        }
    };
    let message = format!(
        "{difference}. Nothing was applied: compare the rows of the rejected write, then apply it \
         again or dismiss it"
    );
    Error::new(ErrorCode::OutboxConflict, message).with_retryable(false)
}
