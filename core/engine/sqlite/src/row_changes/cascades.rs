//! Finds the rows that a statement has changed only through a foreign key action. Its user has not
//! asked for those, so they follow their parents when the write is applied again.

use std::collections::BTreeMap;

use super::fingerprint::row_id;
use super::{ChangedTable, RowChange};
use crate::offline::ForeignKey;

/// Marks those `rows` of the table `child` that `key` has changed. Each table comes with its number
/// in the rows. SQLite reports a child before its parent, so a cycle keeps its first cause.
pub(super) fn mark(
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
            row.is_cascade = true;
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
