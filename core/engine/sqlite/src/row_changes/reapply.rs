//! [`Reapplied`]: the statements that make a rejected write's changes on today's rows, and leave
//! alone what its user did not change.

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::settings::{ConnectionSetting, ConnectionSettings};
use quorumlite_base::statement::{ExecuteResult, Params, Statement};
use quorumlite_base::value::Value;

use super::additions::amount;
use super::fingerprint::is_same;
use super::{ChangedTable, Column, RowChanges};
use crate::sql::quote;

/// SQL, and the values of its parameters.
type Bound = (String, Vec<Value>);

#[derive(Default)]
pub struct Reapplied {
    pub statements: Vec<Statement>,
    /// The position of each of our UPDATEs, and its table.
    updates: Vec<(usize, String)>,
}

impl Reapplied {
    /// For a write whose `statements` have made `changes`. The `opaque` ones run again as they are,
    /// and so do all if nothing was recorded.
    pub fn new(
        statements: &[Statement],
        changes: Option<&RowChanges>,
        opaque: &[usize],
    ) -> Reapplied {
        let Some(changes) = changes else {
            return Reapplied { statements: statements.into(), updates: Vec::new() };
        };
        let mut all = Reapplied::default();
        // The rows of one statement may satisfy their foreign keys only together.
        if changes.rows.len() + opaque.len() != 1 {
            all.statements.push("PRAGMA defer_foreign_keys = ON".into());
        }
        for (position, original) in statements.iter().enumerate() {
            if opaque.binary_search(&position).is_ok() {
                all.statements.push(original.clone());
                continue;
            }
            let foreign_keys = original.settings.get(ConnectionSetting::ForeignKeys);
            let settings =
                ConnectionSettings::default().with(ConnectionSetting::ForeignKeys, foreign_keys);
            let mut rows = Vec::from_iter(changes.of_statement(position));
            rows.retain(|row| !row.is_cascade);
            // A deleted row may have been in the way of another.
            rows.sort_by_key(|row| row.new.is_some());
            for row in rows {
                let table = &changes.tables[row.table];
                let (sql, values) = match (&row.old, &row.new) {
                    (None, Some(new)) => insert(table, new),
                    (Some(old), Some(new)) => {
                        let Some(update) = update(table, old, new) else { continue };
                        all.updates.push((all.statements.len(), table.name.clone()));
                        update
                    }
                    (_, None) => delete(table, row.first_values()),
                };
                all.statements.push(Statement {
                    settings,
                    ..Statement::new(sql, Params::Positional(values))
                });
            }
        }
        if all.statements.is_empty() {
            all.statements.push("SELECT 1".into());
        }
        all
    }

    /// Checks the `results` of the statements on the device.
    ///
    /// # Errors
    /// `OUTBOX_CONFLICT` if an update has not found its row.
    pub fn check(&self, results: &[ExecuteResult]) -> Result<()> {
        let has_missed = |(position, _): &&(usize, String)| results[*position].rows_affected == 0;
        let Some((_, table)) = self.updates.iter().find(has_missed) else { return Ok(()) };
        let message = format!(
            "no row of {table} has the key of one that this write has updated, so the write stays \
             rejected: make a write of your own from its rows, and dismiss it"
        );
        Err(Error::new(ErrorCode::OutboxConflict, message).with_retryable(false))
    }
}

fn insert(table: &ChangedTable, values: &[Value]) -> Bound {
    let target = quote(&table.name);
    // A column that has never had a value may have been dropped.
    let is_needed = |(column, value): &(&Column, &Value)| !column.is_unnamed || !value.is_null();
    let (columns, values): (Vec<_>, Vec<_>) =
        table.columns.iter().zip(values).filter(is_needed).unzip();
    if values.is_empty() {
        return (format!("INSERT INTO {target} DEFAULT VALUES"), Vec::new());
    }
    let names = list(columns.iter().map(|column| quote(&column.name)));
    let marks = list(values.iter().map(|_| "?".to_owned()));
    let mut sql = format!("INSERT INTO {target}({names}) VALUES ({marks})");
    if table.has_primary_key {
        let key = list(table.columns.iter().filter(|it| it.is_key).map(|it| quote(&it.name)));
        let others = table.columns.iter().filter(|it| !it.is_key && !it.is_unnamed);
        let assign = |column: &Column| {
            assignment(column, column.is_addition, &format!("excluded.{}", quote(&column.name)))
        };
        let action = match list(others.map(assign)) {
            assignments if assignments.is_empty() => "NOTHING".to_owned(),
            assignments => format!("UPDATE SET {assignments}"),
        };
        sql += &format!(" ON CONFLICT ({key}) DO {action}");
    }
    (sql, values.into_iter().cloned().collect())
}

/// `None` if no value differs.
fn update(table: &ChangedTable, old: &[Value], new: &[Value]) -> Option<Bound> {
    let mut assignments = Vec::new();
    let mut values = Vec::new();
    for (column, (old, new)) in table.columns.iter().zip(old.iter().zip(new)) {
        if is_same(old, new) {
            continue;
        }
        let amount = amount(old, new).filter(|_| column.is_addition);
        assignments.push(assignment(column, amount.is_some(), "?"));
        values.push(amount.unwrap_or_else(|| new.clone()));
    }
    if values.is_empty() {
        return None;
    }
    values.extend(table.key(old).cloned());
    let target = quote(&table.name);
    Some((format!("UPDATE {target} SET {} {}", assignments.join(", "), one_row(table)), values))
}

fn delete(table: &ChangedTable, old: &[Value]) -> Bound {
    let sql = format!("DELETE FROM {} {}", quote(&table.name), one_row(table));
    (sql, table.key(old).cloned().collect())
}

fn assignment(column: &Column, adds: bool, value: &str) -> String {
    let name = quote(&column.name);
    if adds {
        format!("{name} = coalesce({name}, 0) + {value}")
    } else {
        format!("{name} = {value}")
    }
}

/// The clauses that choose a row by the values of its key.
fn one_row(table: &ChangedTable) -> String {
    let key = table.columns.iter().filter(|column| column.is_key);
    let conditions = Vec::from_iter(key.map(|column| format!("{} IS ?", quote(&column.name))));
    let condition = if conditions.is_empty() { "1".to_owned() } else { conditions.join(" AND ") };
    let limit = if table.has_primary_key { "" } else { " LIMIT 1" };
    format!("WHERE {condition}{limit}")
}

fn list(items: impl Iterator<Item = String>) -> String {
    Vec::from_iter(items).join(", ")
}
