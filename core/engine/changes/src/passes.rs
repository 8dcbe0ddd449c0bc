//! Orders the rows of a commit that is too large for memory, by reading its pages several times.
//!
//! Only the hashes of unique values are held. Unique indexes always hold, because either no value
//! moves between rows, or every row that gives up such a value is deleted before any is added.

use std::collections::HashSet;

use quorumlite_base::changes::Change;
use quorumlite_base::error::Result;

use crate::diff::{Table, Versions};
use crate::row::Pair;

/// The most bytes that a hash takes in a set, even while that grows.
const HASH_SIZE: usize = 32;

/// What the first passes find out about a table.
#[derive(Default)]
struct Survey {
    has_deletes: bool,
    has_inserts: bool,
    has_updates: bool,
    /// The unique values that one change gives up and one takes.
    moved: HashSet<u64>,
    /// Whether there were too many values to tell, so that any may have moved.
    is_unsure: bool,
}

impl Survey {
    fn of(versions: &mut Versions<'_>, table: &Table<'_>, capacity: usize) -> Result<Survey> {
        let mut survey = Survey { has_inserts: table.old_root == 0, ..Survey::default() };
        if survey.has_inserts {
            return Ok(survey);
        }
        let mut given_up = HashSet::new();
        let mut takes_any = false;
        let mut diff = versions.diff(table, false)?;
        while let Some(pair) = diff.next()? {
            survey.has_deletes |= pair.new.is_none();
            survey.has_inserts |= pair.old.is_none();
            survey.has_updates |= pair.both().is_some();
            for [old, new] in table.unique.iter().map(|key| key.change(&pair, true)) {
                survey.is_unsure |= old.is_some() && given_up.len() >= capacity;
                given_up.extend(old.filter(|_| !survey.is_unsure));
                takes_any |= new.is_some();
            }
        }
        survey.is_unsure &= takes_any;
        if takes_any && !survey.is_unsure && !given_up.is_empty() {
            let mut diff = versions.diff(table, false)?;
            while let Some(pair) = diff.next()? {
                let taken = table.unique.iter().filter_map(|key| key.change(&pair, true)[1]);
                survey.moved.extend(taken.filter(|hash| given_up.contains(hash)));
            }
        }
        Ok(survey)
    }

    fn has_moves(&self) -> bool {
        self.is_unsure || !self.moved.is_empty()
    }

    /// Whether `pair` is an update that is not split.
    fn is_update(&self, table: &Table<'_>, pair: &Pair) -> bool {
        let mut given_up = table.unique.iter().filter_map(|key| key.change(pair, true)[0]);
        let mut is_split = || given_up.any(|hash| self.is_unsure || self.moved.contains(&hash));
        pair.both().is_some() && !(self.has_moves() && is_split())
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Pass {
    Inserts,
    Updates,
    Deletes,
}

/// Emits the changes of `tables`, which has parents first, holding about `memory` bytes.
pub(crate) fn stream(
    versions: &mut Versions<'_>,
    tables: &[Table<'_>],
    memory: usize,
    emit: &mut dyn FnMut(Change) -> Result<()>,
) -> Result<()> {
    let mut capacity = memory / HASH_SIZE;
    let mut surveys = Vec::new();
    for table in tables {
        let survey = Survey::of(versions, table, capacity)?;
        capacity -= survey.moved.len();
        surveys.push(survey);
    }
    let places = 0..tables.len();
    let writes = places.clone().flat_map(|place| [(place, Pass::Inserts), (place, Pass::Updates)]);
    let mut passes: Vec<_> =
        writes.chain(places.rev().map(|place| (place, Pass::Deletes))).collect();
    if surveys.iter().any(Survey::has_moves) {
        passes.rotate_right(tables.len());
    }
    for (place, pass) in passes {
        let table = &tables[place];
        let survey = &surveys[place];
        let is_needed = match pass {
            Pass::Inserts => survey.has_inserts,
            Pass::Updates => survey.has_updates,
            Pass::Deletes => survey.has_deletes,
        };
        if !is_needed && !survey.has_moves() {
            continue;
        }
        // Within a table, a child usually has a greater key than its parent. All passes must pair
        // the same rows, which only rowids ensure in both directions.
        let mut diff = versions.diff(table, pass == Pass::Deletes && table.layout.has_rowid)?;
        while let Some(pair) = diff.next()? {
            let part = match (pass, survey.is_update(table, &pair)) {
                (Pass::Updates, true) => pair,
                (Pass::Inserts, false) if pair.new.is_some() => Pair { old: None, ..pair },
                (Pass::Deletes, false) if pair.old.is_some() => Pair { new: None, ..pair },
                _ => continue,
            };
            emit(table.change(part))?;
        }
    }
    Ok(())
}
