//! [`Auditor`]: runs the statements of a device's write, and records or compares their rows.

mod compare;
mod find;
mod planning;
mod replacing;
mod watch;

use std::collections::BTreeMap;

use quorumlite_base::error::{ErrorCode, Result};
use quorumlite_base::statement::Statement;
use quorumlite_base::value::Value;

use self::compare::{Mismatch, conflict};
use self::replacing::explain_recursion;
use crate::access::Control;
use crate::connection::{Connection, Limits, Outcome};
use crate::error::locate;
use crate::row_changes::cascades::mark_cascades;
use crate::row_changes::fingerprint::row_id;
use crate::row_changes::plan::{Plan, Purpose};
use crate::row_changes::recording::{Recording, too_large};
use crate::row_changes::{MAX_CHANGED_ROWS, RowChange, RowChanges};
use crate::sql::{Pragma, begins_with, is_definition};
use crate::step::Step;

/// What becomes of the rows that a write changes.
pub(crate) enum Audit<'a> {
    /// Nothing: it does not come from the outbox of a device that has recorded them.
    None,
    Record(&'a mut Recording),
    Compare(&'a RowChanges),
}

pub(crate) struct Auditor<'a> {
    statements: &'a [Statement],
    /// For a transaction, one for each statement.
    steps: &'a [Step],
    audit: Audit<'a>,
    /// For each statement, whether the transaction later rolls back to before it.
    is_undone: Vec<bool>,
}

impl<'a> Auditor<'a> {
    pub(crate) fn new(
        connection: &mut Connection,
        statements: &'a [Statement],
        steps: &'a [Step],
        audit: Audit<'a>,
    ) -> Auditor<'a> {
        Auditor { statements, steps, audit, is_undone: undone(connection, statements) }
    }

    /// Runs the statement at `position` through `execute`.
    ///
    /// # Errors
    /// The statement's own, `OUTBOX_CONFLICT`, and `BUSY_COMMAND_TOO_LARGE`.
    pub(crate) fn run(
        &mut self,
        connection: &mut Connection,
        position: usize,
        limits: &Limits,
        execute: impl FnOnce(&mut Connection) -> Result<Outcome>,
    ) -> Result<Outcome> {
        let statements = self.statements;
        let statement = &statements[position];
        if let Audit::Record(recording) = &mut self.audit
            && changes_more_than_rows(&statement.sql)
        {
            recording.opaque_statements.push(position);
        }
        if is_definition(&statement.sql) {
            connection.drop_watches()?;
            connection.configure(statement.settings)?;
            return execute(connection);
        }
        let purpose = match self.audit {
            Audit::None => Purpose::Run,
            Audit::Record(_) => Purpose::Record,
            Audit::Compare(_) => Purpose::Compare,
        };
        let plan = connection.cached_plan(statement, purpose, limits)?;
        connection.configure(plan.settings)?;
        let execute = |connection: &mut Connection| match execute(connection) {
            Err(error) if plan.settings != plan.own_settings => Err(explain_recursion(error)),
            result => result,
        };
        if purpose == Purpose::Run || self.is_undone[position] {
            return execute(connection);
        }
        let (result, mut seen) = connection.watch(&plan, execute)?;
        let located = |error| locate(error, position, statements.len());
        if seen.is_too_much() {
            let is_new = purpose == Purpose::Record;
            return Err(located(if is_new { too_large() } else { conflict(Mismatch::TooMany) }));
        }
        let has_failed = self.steps.get(position).is_some_and(|it| it.seen.error.is_some());
        let outcome = match result {
            // A transaction reports every difference as a conflict, but later writes need to know
            // if the schema is the cause.
            Err(error) if error.code() == ErrorCode::Conflict && !has_failed => {
                let mistake = connection.check(statement, limits).err();
                let mistake = mistake.filter(|error| error.code() == ErrorCode::SQLITE_ERROR);
                return Err(mistake.map_or(error, located));
            }
            result => result?,
        };
        // A statement that fails keeps its earlier rows only under FAIL.
        if has_failed && connection.changes() == 0 {
            seen.rows.clear();
        }
        mark_cascades(&plan, &mut seen.rows);
        seen.rows = merge(&plan, seen.rows);
        // A statement that changes a virtual table directly changes nothing else.
        if matches!(&plan.watches[..], [only] if only.is_counting()) && seen.rows.is_empty() {
            let new = (!plan.deletes_from_virtual_table).then(Vec::new);
            let row = RowChange { old: Some(Vec::new()), new, ..RowChange::default() };
            seen.rows = vec![row; (outcome.rows_affected as usize).min(MAX_CHANGED_ROWS + 1)];
        }
        match &mut self.audit {
            Audit::None => Ok(()),
            Audit::Record(recording) => recording.add(position, &plan, seen, outcome.rows_affected),
            Audit::Compare(changes) => connection.compare(changes, position, &plan, &seen, limits),
        }
        .map_err(located)?;
        Ok(outcome)
    }
}

/// Whether `sql` changes something other than rows.
fn changes_more_than_rows(sql: &str) -> bool {
    is_definition(sql) || Pragma::of(sql).is_some_and(|it| it.is_stored() && it.argument.is_some())
}

/// Leaves one change for each primary key, such as an update for the two of a REPLACE.
fn merge(plan: &Plan, events: Vec<RowChange>) -> Vec<RowChange> {
    let mut rows = Vec::<RowChange>::with_capacity(events.len());
    // By their current key, or the last one of a deleted row.
    let mut positions = BTreeMap::<u128, usize>::new();
    for event in events {
        let table = &plan.watches[event.table].table;
        let id_of = |values: &[Value]| {
            let is_unique = table.has_primary_key && !table.key(values).any(Value::is_null);
            is_unique.then(|| row_id(&table.name, table.key(values)))
        };
        let earlier = id_of(event.first_values()).and_then(|id| positions.remove(&id));
        let position = earlier.unwrap_or(rows.len());
        if let Some(id) = id_of(event.new.as_deref().unwrap_or(event.first_values())) {
            positions.insert(id, position);
        }
        match rows.get_mut(position) {
            Some(row) => {
                row.new = event.new;
                row.is_cascade &= event.is_cascade;
            }
            None => rows.push(event),
        }
    }
    rows.retain(|row| row.old.is_some() || row.new.is_some());
    rows
}

/// See [`Auditor::is_undone`].
fn undone(connection: &mut Connection, statements: &[Statement]) -> Vec<bool> {
    let mut is_undone = Vec::with_capacity(statements.len());
    // The open savepoints, each with the first statement that it has not undone yet.
    let mut savepoints = Vec::<(String, usize)>::new();
    for (position, Statement { sql, .. }) in statements.iter().enumerate() {
        is_undone.push(false);
        if !begins_with(sql, &["SAVEPOINT", "RELEASE", "ROLLBACK"]) {
            continue;
        }
        let Ok(access) = connection.access(sql, &Limits::none()) else { continue };
        let find = |name: &String| savepoints.iter().rposition(|(its, _)| its == name);
        match &access.control {
            Some(Control::Savepoint(name)) => savepoints.push((name.clone(), position)),
            Some(Control::Release(name)) => {
                savepoints.truncate(find(name).unwrap_or(savepoints.len()));
            }
            Some(Control::RollbackTo(name)) => {
                let Some(at) = find(name) else { continue };
                savepoints.truncate(at + 1);
                let first = std::mem::replace(&mut savepoints[at].1, position);
                is_undone[first..position].fill(true);
            }
            _ => {}
        }
    }
    is_undone
}
