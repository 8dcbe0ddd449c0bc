//! An applied offline write has the effect that its user saw, and overwrites no value that the user
//! did not see. Additions and last-wins columns are exempt from the second part.

use super::{Audit, Column, Edit, Edits, Effect, Kind};
use crate::identity::name;
use crate::trace::broken;

/// Checks the edits in `audit`. A device's view must pass too, with the pending writes that it shows.
pub fn check(edits: &Edits, audit: &Audit) {
    for (step, position) in edits.positions(audit).into_iter().enumerate() {
        let Edit { number, machine, footprint, sight: Some(sight), .. } = &edits.all[position]
        else {
            continue;
        };
        if let Err(what) = compare(footprint.kind, &sight.effect, &audit.effect(step)) {
            broken!("edit {number} of {} {what}", name(*machine))
        }
    }
}

fn compare(kind: Kind, shown: &Effect, real: &Effect) -> Result<(), String> {
    for row in shown.rows().union(&real.rows()) {
        for column in Column::ALL {
            let (seen, wanted) = shown.values(row, column);
            let (old, new) = real.values(row, column);
            let is_untouched = seen == wanted && old == new;
            let is_as_seen = match column {
                Column::Hours if kind == Kind::Addition => {
                    shown.added_hours(row) == real.added_hours(row)
                }
                Column::Stamp => is_untouched || new == wanted,
                _ => is_untouched || (new == wanted && (old == seen || old == wanted)),
            };
            if !is_as_seen {
                return Err(format!(
                    "has changed {column:?} of {row} from {old:?} to {new:?}, but its user saw it \
                     go from {seen:?} to {wanted:?}"
                ));
            }
        }
    }
    Ok(())
}

/// Checks that applying the edit `rejected` `again` writes what its user has changed, and nothing
/// else.
pub fn check_repeat(rejected: &Edit, again: &Effect) {
    let Some(first) = rejected.sight.as_ref().map(|sight| &sight.effect) else { return };
    let kind = rejected.footprint.kind;
    for row in first.rows().union(&again.rows()) {
        // Whole rows go, with the children that they have by now.
        let may_remove =
            kind == Kind::Delete && rejected.footprint.rows.iter().any(|own| own == row);
        // A replaced row is updated instead, so nothing cascades.
        let is_kept = kind == Kind::Replace && *row != rejected.footprint.rows[0];
        for column in Column::ALL {
            let (seen, wanted) = first.values(row, column);
            let (old, new) = again.values(row, column);
            let is_right = match column {
                _ if is_kept => new == old,
                Column::Hours if kind == Kind::Addition => {
                    first.added_hours(row) == again.added_hours(row)
                }
                _ if seen != wanted => new == wanted,
                _ => new == old || may_remove,
            };
            if !is_right {
                broken!(
                    "edit {} took {column:?} of {row} from {seen:?} to {wanted:?}, and applied \
                     again from {old:?} to {new:?}",
                    rejected.number
                )
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use quorumlite::Value;

    use super::super::audit::State;
    use super::*;

    /// A row's values before and after, where 0 stands for no row.
    fn effect(column: Column, values: [i64; 2]) -> Effect {
        let [before, after] = values.map(|value| {
            let mut row = vec![Value::Null; Column::ALL.len()];
            row[column as usize] = value.into();
            State((value != 0).then(|| ("j0".to_owned(), row)).into_iter().collect())
        });
        Effect { before, after }
    }

    #[test]
    fn only_additions_and_last_wins_columns_may_overwrite_an_unseen_value() {
        use {Column::*, Kind::*};
        for (kind, column, shown, real, passes) in [
            (Update, Title, [1, 2], [1, 2], true),
            (Update, Title, [1, 2], [2, 2], true),
            (Update, Title, [1, 1], [3, 3], true),
            (Update, Title, [1, 2], [3, 2], false),
            (Update, Title, [1, 1], [3, 1], false),
            (Update, Title, [1, 2], [0, 0], false),
            (Update, Stamp, [1, 2], [3, 2], true),
            (Update, Stamp, [1, 2], [3, 3], false),
            (Update, Hours, [1, 2], [3, 4], false),
            (Addition, Hours, [1, 2], [3, 4], true),
            (Addition, Hours, [1, 2], [3, 2], false),
            (Addition, Hours, [1, 2], [0, 0], false),
            (Delete, Title, [1, 0], [0, 0], true),
            (Delete, Title, [1, 0], [3, 0], false),
            (Delete, Title, [0, 0], [3, 0], false),
            (Insert, Title, [0, 2], [3, 3], false),
            (Replace, Title, [1, 2], [0, 2], false),
        ] {
            let found = compare(kind, &effect(column, shown), &effect(column, real));
            assert_eq!(found.is_ok(), passes, "{kind:?} {column:?} {shown:?} {real:?}: {found:?}");
        }
    }
}
