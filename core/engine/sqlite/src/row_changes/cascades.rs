//! Finds the rows that a statement has changed only through a foreign key action. Its user has not
//! asked for those, so they follow their parents when the write is applied again.

use std::collections::BTreeMap;

use quorumlite_base::settings::ConnectionSetting;

use super::fingerprint::{is_same, row_id};
use super::plan::Plan;
use super::triggers::ForeignKey;
use super::{ChangedTable, RowChange};

/// Marks the `rows` that the watches of `plan` have reported, before they are merged.
pub(crate) fn mark_cascades(plan: &Plan, rows: &mut [RowChange]) {
    if plan.settings.get(ConnectionSetting::ForeignKeys) == Some(false) {
        return;
    }
    let tables = || plan.watches.iter().map(|watch| &watch.table).enumerate();
    for (child, watch) in tables().zip(&plan.watches) {
        for key in watch.references.iter().map(|reference| &reference.foreign_key) {
            if let Some(parent) = tables().find(|(_, it)| it.name.eq_ignore_ascii_case(&key.parent))
            {
                mark(rows, key, child, parent);
            }
        }
    }
}

/// Marks those `rows` of the table `child` that `key` has changed. Each table comes with its number
/// in the rows. SQLite reports a child before its parent, so a cycle keeps its first cause.
fn mark(
    rows: &mut [RowChange],
    key: &ForeignKey,
    (child, child_table): (usize, &ChangedTable),
    (parent, parent_table): (usize, &ChangedTable),
) {
    let own = key.columns.iter().map(|(own, _)| child_table.position(own));
    let its = key.columns.iter().map(|(_, its)| parent_table.position(its));
    let (Some(own), Some(its)) = (own.collect::<Option<Vec<_>>>(), its.collect::<Option<Vec<_>>>())
    else {
        return;
    };
    // By the values to which their children have referred, whether the action deletes those.
    let mut actions = BTreeMap::new();
    for row in rows.iter_mut().rev() {
        let Some(old) = &row.old else { continue };
        let id_of = |values: &[_], at: &[usize]| row_id("", at.iter().map(|at| &values[*at]));
        if row.table == child && actions.get(&id_of(old, &own)) == Some(&row.new.is_none()) {
            let is_kept = |(at, new)| own.contains(&at) || is_same(&old[at], new);
            row.is_cascade |= row.new.iter().flatten().enumerate().all(is_kept);
        }
        if row.table != parent || its.iter().any(|at| old[*at].is_null()) {
            continue;
        }
        let action = match &row.new {
            None => key.on_delete.as_str(),
            Some(new) if id_of(new, &its) != id_of(old, &its) => key.on_update.as_str(),
            Some(_) => continue,
        };
        if !matches!(action, "NO ACTION" | "RESTRICT") {
            actions.insert(id_of(old, &its), action == "CASCADE" && row.new.is_none());
        }
    }
}
