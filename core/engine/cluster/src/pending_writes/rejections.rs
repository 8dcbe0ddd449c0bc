//! [`Rejections`]: the rejected writes of one database, and which later ones fail with them.
//!
//! The leader compares each write's rows, but that cannot show what a write has taken for granted:
//! that the row which it deletes was archived first, or that the row with its key is its own.

use std::collections::BTreeMap;

use quorumlite_base::error::{Error, ErrorCode};

use crate::proto::{Footprint, Requirement};
use crate::replica::decided_writes::Outcome;

/// All lists have IDs of writes, in ascending order.
#[derive(Default)]
pub(super) struct Rejections {
    all: Vec<u64>,
    /// Those that no longer fit the schema.
    of_schema: Vec<u64>,
    /// By row, those that have inserted it, and those that have otherwise changed it.
    inserted: BTreeMap<u64, Vec<u64>>,
    changed: BTreeMap<u64, Vec<u64>>,
    /// By ID, the `changed_keys` of the applied writes of 0.4 that have any.
    changed_keys: BTreeMap<u64, u64>,
}

impl Rejections {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty() && self.changed_keys.is_empty()
    }

    pub(super) fn ids(&self) -> &[u64] {
        &self.all
    }

    /// Notes the `outcome` of the next write. `error` is present if it is known.
    pub(super) fn add(
        &mut self,
        id: u64,
        footprint: Option<&Footprint>,
        outcome: Outcome,
        error: Option<&Error>,
    ) {
        if let Outcome::Applied { changed_keys } = outcome {
            if changed_keys != 0 {
                self.changed_keys.insert(id, changed_keys);
            }
            return;
        }
        self.all.push(id);
        // SQLite has no code of its own for a missing table or column.
        if error.is_some_and(|error| error.code() == ErrorCode::SQLITE_ERROR) {
            self.of_schema.push(id);
        }
        let Some(footprint) = footprint else { return };
        for row in &footprint.inserted {
            self.inserted.entry(*row).or_default().push(id);
        }
        for row in &footprint.changed {
            self.changed.entry(*row).or_default().push(id);
        }
    }

    /// The write that takes along a later one, which has this `footprint` or `requires` these.
    pub(super) fn cause(
        &self,
        footprint: Option<&Footprint>,
        requires: &[Requirement],
    ) -> Option<u64> {
        let Some(footprint) = footprint else { return self.unmet(requires) };
        // An insert may take the place of a row whose deletion was rejected.
        let used = footprint.changed.iter().chain(&footprint.referred).chain(&footprint.inserted);
        let changed = used.filter_map(|row| self.changed.get(row));
        let for_any = if footprint.deletes { &self.all } else { &self.of_schema };
        let mut causes = self.inserters(footprint).chain(changed).chain([for_any]).flatten();
        causes.find(|id| footprint.unseen.binary_search(id).is_err()).copied()
    }

    /// A write that has inserted a row which `footprint` uses. Its key is somebody else's, and the
    /// application may not know that.
    pub(super) fn inserter(&self, footprint: &Footprint) -> Option<u64> {
        self.inserters(footprint).flatten().next().copied()
    }

    fn inserters(&self, footprint: &Footprint) -> impl Iterator<Item = &Vec<u64>> {
        let rows = footprint.changed.iter().chain(&footprint.referred).chain(&footprint.added_to);
        rows.filter_map(|row| self.inserted.get(row))
    }

    /// A write of 0.4 names those on which it depends.
    fn unmet(&self, requires: &[Requirement]) -> Option<u64> {
        let is_unmet = |Requirement { sequence, keys }: &&Requirement| {
            self.all.binary_search(sequence).is_ok()
                || self.changed_keys.get(sequence).is_some_and(|changed| changed & keys != 0)
        };
        requires.iter().find(is_unmet).map(|required| required.sequence)
    }
}

/// The error of a write that depends on the write `id`.
pub(super) fn failed_dependency(id: u64) -> Error {
    let message = format!(
        "this write depends on write {id}, which has not done what it did on the device. Nothing \
         was applied: settle that one first, then make this one again"
    );
    Error::new(ErrorCode::OutboxDependency, message).with_retryable(false)
}

/// The same if nobody knows the outcome of the write `id`.
pub(super) fn unknown_dependency(id: u64) -> Error {
    let message = format!(
        "this write depends on write {id}, and nobody knows whether either was applied earlier: \
         check the data, and write again if it is missing"
    );
    Error::new(ErrorCode::OutboxMaybeApplied, message).with_retryable(false)
}
