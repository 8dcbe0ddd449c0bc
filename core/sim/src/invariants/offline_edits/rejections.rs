//! An offline write is rejected only for a cause: something that it uses has changed, or it depends on
//! a rejected write. And one that depends on a rejected write is never applied.

use quorumlite::{Error, ErrorCode, ErrorKind};

use super::{Audit, Edit, Edits, Kind, Sight};
use crate::identity::name;
use crate::trace::{broken, require};
use crate::world::world;

/// Checks all edits against the final `audit`, once every rejection is recorded.
pub fn check(edits: &Edits, audit: &Audit) {
    let applied = edits.positions(audit);
    for (position, edit) in edits.all.iter().enumerate() {
        let Some(sight) = &edit.sight else { continue };
        let shown = sight.shown.iter().map(|earlier| &edits.all[*earlier]);
        let mut rejected = shown.filter(|earlier| earlier.rejection.is_some());
        let what = format!("edit {} of {}", edit.number, name(edit.machine));
        match &edit.rejection {
            None => {
                if let Some(earlier) = rejected.find(|earlier| depends(edit, sight, earlier)) {
                    broken!("{what} is applied after the rejection of edit {}", earlier.number)
                }
                world().count("applied-edits");
            }
            Some(error) if error.code() == ErrorCode::OutboxDependency => {
                let has_cause = rejected.any(|earlier| may_depend(edit, earlier));
                require!(has_cause, "{what} uses no rejected write: {error}");
                world().count("dependent-edits");
            }
            Some(error) => {
                require!(is_conflict(error), "{what} is rejected with {}: {error}", error.code());
                let has_cause = may_have_met_change(edits, position, sight, audit, &applied);
                require!(has_cause, "nothing that {what} uses has changed: {error}");
                world().count("conflicting-edits");
            }
        }
    }
}

fn is_conflict(error: &Error) -> bool {
    error.code() == ErrorCode::OutboxConflict || error.kind() == ErrorKind::Constraint
}

/// Whether the footprint of the edit at `position` differs from its `sight` in a state on which the
/// leader may have run it: after all that its device showed, and before the device's next write.
fn may_have_met_change(
    edits: &Edits,
    position: usize,
    sight: &Sight,
    audit: &Audit,
    applied: &[usize],
) -> bool {
    let Edit { machine, footprint, .. } = &edits.all[position];
    let last_shown = applied.iter().rposition(|other| sight.shown.contains(other));
    let is_later = |other: &usize| *other > position && edits.all[*other].machine == *machine;
    let first = last_shown.map_or(0, |step| step + 1);
    let last = applied.iter().position(is_later).unwrap_or(applied.len());
    let seen = &sight.effect.before;
    audit.states[first..=last].iter().any(|state| {
        footprint.rows.iter().any(|row| {
            let mut columns = footprint.columns.iter();
            state.has(row) != seen.has(row)
                || columns.any(|column| state.get(row, *column) != seen.get(row, *column))
        })
    })
}

/// Whether `edit` must be rejected with the `earlier` one, to judge by their effects.
fn depends(edit: &Edit, sight: &Sight, earlier: &Edit) -> bool {
    let effect = &sight.effect;
    let rows = effect.rows();
    if rows.iter().any(|row| !effect.after.has(row)) {
        return true;
    }
    let Some(Sight { effect: lost, .. }) = &earlier.sight else { return false };
    let is_lost = |row| earlier.footprint.kind != Kind::Addition && lost.changes(row);
    rows.into_iter().filter(|row| effect.changes(row)).any(|row| {
        if edit.footprint.kind == Kind::Addition {
            return is_lost(row) && !lost.before.has(row);
        }
        // The key of a child begins with that of its parent.
        let parent = row.split_once('/').map(|(parent, _)| parent);
        is_lost(row) || (!effect.before.has(row) && parent.is_some_and(is_lost))
    })
}

/// Whether `edit` may be rejected with the `earlier` one, to judge by their statements.
fn may_depend(edit: &Edit, earlier: &Edit) -> bool {
    let shares_row = edit.footprint.rows.iter().any(|row| earlier.footprint.rows.contains(row));
    match (edit.footprint.kind, earlier.footprint.kind) {
        (Kind::Delete | Kind::Replace, _) => true,
        (_, Kind::Addition) | (Kind::Addition, Kind::Update | Kind::Delete) => false,
        _ => shares_row,
    }
}
