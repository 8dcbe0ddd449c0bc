//! Makes a statement's [`Plan`]: a [`Watch`] for each table that it changes itself, as its
//! compilation shows.
//!
//! Foreign key actions and the triggers of views count as the statement, and the triggers of tables
//! do not. A temporary trigger cannot tell who has fired it, so it watches only the kinds of changes
//! and the columns that the statement has. A trigger that shares both is taken for the statement.

use std::collections::{BTreeMap, BTreeSet};

use quorumlite_base::error::Result;
use quorumlite_base::settings::ConnectionSetting;
use quorumlite_base::statement::Statement;
use rusqlite::ffi;

use crate::access::TableUse;
use crate::authorizer::LAST_WINS_TABLE;
use crate::connection::{Connection, Limits};
use crate::row_changes::additions::added_columns;
use crate::row_changes::plan::{Plan, Purpose};
use crate::row_changes::triggers::{Operations, Reference, Watch};
use crate::row_changes::{ChangedTable, Column};
use crate::schema::TableKind;
use crate::sql::{Verb, inserted_columns, inserted_table, starts_with};

const TRIGGER_OF_VIEW: &str = "SELECT v.name FROM main.sqlite_schema t JOIN main.sqlite_schema v \
    ON v.type = 'view' AND v.name = t.tbl_name COLLATE NOCASE WHERE t.type = 'trigger' AND t.name = ?";

impl Connection {
    pub(super) fn plan(
        &mut self,
        statement: &Statement,
        purpose: Purpose,
        limits: &Limits,
    ) -> Result<Plan> {
        let settings = self.settings_for_device(statement, purpose != Purpose::Run, limits)?;
        let mut plan = Plan {
            purpose,
            own_settings: statement.settings,
            settings,
            watches: Vec::new(),
            changes_virtual_table: false,
            deletes_from_virtual_table: false,
            sees_triggers: false,
        };
        if purpose == Purpose::Run || Verb::of(&statement.sql) != Verb::Change {
            return Ok(plan);
        }
        self.configure(settings)?;
        let uses = self.current_uses_of(&statement.sql, limits)?;
        let mut own = BTreeMap::<String, Operations>::new();
        let mut of_triggers = Vec::new();
        let mut texts = BTreeSet::from([statement.sql.clone()]);
        let inheriting = self.replacing_in_triggers(&uses)?;
        for used in &uses {
            if used.code == ffi::SQLITE_READ || starts_with(&used.table, "sqlite_") {
                continue;
            }
            if !self.is_own_change(used)? {
                of_triggers.push(used);
                continue;
            }
            if let Some(trigger) = &used.accessor {
                texts.extend(self.definition("trigger", trigger)?);
            }
            // The authorizer does not report what REPLACE deletes.
            let replaces = inheriting.contains(&used) || self.replaces(&statement.sql, used)?;
            let operations = own.entry(used.table.clone()).or_default();
            operations.replaces |= replaces;
            operations.add(used);
        }
        plan.sees_triggers =
            of_triggers.iter().any(|used| own.get(&used.table).is_some_and(|own| own.has(used)));
        for (table, mut operations) in own {
            match self.table_kind(&table)? {
                TableKind::Rowid | TableKind::WithoutRowid => {}
                TableKind::Virtual => {
                    plan.changes_virtual_table = true;
                    plan.deletes_from_virtual_table |= operations.deletes;
                    if !operations.inserts {
                        plan.watches.push(Watch::counting(table));
                    }
                    continue;
                }
                TableKind::Other => continue,
            }
            let is_recursive = settings.get(ConnectionSetting::RecursiveTriggers) == Some(true);
            operations.deletes |= operations.replaces && is_recursive;
            let mut replaced_by = Vec::new();
            if operations.replaces && !is_recursive {
                replaced_by = self.unique_keys(&table)?.unwrap_or_default();
            }
            let mut table = self.watched_table(table, &operations, purpose)?;
            let mut references = Vec::new();
            if purpose == Purpose::Record {
                self.add_exemptions(&mut table, &operations, &texts)?;
                mark_unnamed(&mut table, &operations, &statement.sql);
                references = self.references(&table.name)?;
            }
            plan.watches.push(Watch::new(table, &operations, references, &replaced_by));
        }
        Ok(plan)
    }

    /// Whether the change `used` counts as the statement's own.
    pub(super) fn is_own_change(&mut self, used: &TableUse) -> Result<bool> {
        let Some(trigger) = &used.accessor else { return Ok(true) };
        Ok(!self.find_texts(TRIGGER_OF_VIEW, [trigger])?.is_empty())
    }

    fn watched_table(
        &mut self,
        name: String,
        operations: &Operations,
        purpose: Purpose,
    ) -> Result<ChangedTable> {
        let mut columns = self.stored_columns(&name)?;
        if purpose == Purpose::Record
            && let Some(key) = self.append_only_key(&name)?
        {
            columns.retain(|column| column.name != key);
        }
        let has_primary_key = columns.iter().any(|column| column.is_key);
        if has_primary_key && !operations.inserts && !operations.removes_rows() {
            columns.retain(|column| column.is_key || operations.assigned.contains(&column.name));
        }
        Ok(ChangedTable { name, columns, has_primary_key, last_update_wins: false })
    }

    /// The device decides them, so that the leader applies the rules of the copy that its user saw.
    /// `texts` has the SQL that changes `table`.
    fn add_exemptions(
        &mut self,
        table: &mut ChangedTable,
        operations: &Operations,
        texts: &BTreeSet<String>,
    ) -> Result<()> {
        let declared = self.declared_names(LAST_WINS_TABLE)?;
        let is_declared = |column: &str| {
            let names = [format!("{}.{column}", table.name), format!("*.{column}")];
            names.iter().any(|name| declared.iter().any(|known| known.eq_ignore_ascii_case(name)))
        };
        let added: Vec<_> = texts.iter().flat_map(|sql| added_columns(sql)).collect();
        table.last_update_wins = is_declared("*");
        for column in table.columns.iter_mut().filter(|column| !column.is_key) {
            column.is_last_wins = is_declared(&column.name);
            let is_assigned = operations.assigned.contains(&column.name);
            column.is_addition =
                is_assigned && added.iter().any(|name| name.eq_ignore_ascii_case(&column.name));
            column.is_key = !table.has_primary_key && !column.is_last_wins && !column.is_addition;
        }
        Ok(())
    }

    /// The foreign keys of `table`, except those that name no row of an ordinary table.
    fn references(&mut self, table: &str) -> Result<Vec<Reference>> {
        let mut references = Vec::new();
        for foreign_key in self.foreign_keys(table)? {
            if !matches!(
                self.table_kind(&foreign_key.parent)?,
                TableKind::Rowid | TableKind::WithoutRowid
            ) {
                continue;
            }
            let mut identity = self.stored_columns(&foreign_key.parent)?;
            if identity.iter().any(|column| column.is_key) {
                identity.retain(|column| column.is_key);
            }
            let identity = identity.into_iter().map(|Column { name, .. }| name).collect();
            references.push(Reference { foreign_key, identity });
        }
        Ok(references)
    }
}

/// Marks the columns that `sql` leaves to their defaults, if it inserts into `table`.
fn mark_unnamed(table: &mut ChangedTable, operations: &Operations, sql: &str) {
    if !inserted_table(sql).is_some_and(|target| target.eq_ignore_ascii_case(&table.name)) {
        return;
    }
    let Some(listed) = inserted_columns(sql) else { return };
    for column in &mut table.columns {
        column.is_unnamed = !operations.assigned.contains(&column.name)
            && !listed.iter().any(|name| name.eq_ignore_ascii_case(&column.name));
    }
}
