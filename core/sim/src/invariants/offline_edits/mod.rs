//! An offline write does on the cluster what it did on its device, or is reported with its values
//! (`docs/concepts/conflicts.md`).
//!
//! The checks use only what the tables' own triggers have logged ([`Audit`]), on the device and on
//! the cluster. They do not rely on the rows that the outbox records.

mod audit;
pub mod rejections;
pub mod reported_values;
pub mod seen_effect;

use std::collections::BTreeMap;

pub use audit::{Audit, Column, Effect};
use quorumlite::Error;

/// What a statement may do to its rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Update,
    /// It adds to [`Column::Hours`], and assigns nothing else.
    Addition,
    /// An insert, which may be ignored or become an update.
    Insert,
    Replace,
    Delete,
}

/// The part of the database on which the effect of a statement may depend: whether `rows` exist,
/// and their values in `columns`.
#[derive(Debug, Clone)]
pub struct Footprint {
    pub kind: Kind,
    pub rows: Vec<String>,
    pub columns: &'static [Column],
}

/// What the user of a device has seen of an edit.
#[derive(Debug)]
pub struct Sight {
    pub effect: Effect,
    /// The positions of the edits, confirmed or pending, that the device showed before this one.
    pub shown: Vec<usize>,
}

/// One call that adds a write to an outbox. It may have failed.
#[derive(Debug)]
pub struct Edit {
    /// The number that it logs. An edit that is applied again keeps it.
    pub number: i64,
    pub machine: usize,
    pub footprint: Footprint,
    /// Its ID in the outbox, once that is known.
    pub id: Option<u64>,
    /// `None` if the device has stopped, or has received a commit, while it added the write.
    pub sight: Option<Sight>,
    pub rejection: Option<Error>,
}

/// The edits of all machines, in the order in which they began.
#[derive(Default)]
pub struct Edits {
    pub all: Vec<Edit>,
    /// By number, the position of the last edit. Only that one can be pending or applied.
    latest: BTreeMap<i64, usize>,
}

impl Edits {
    /// Returns the position of the new edit.
    pub fn begin(&mut self, number: i64, machine: usize, footprint: Footprint) -> usize {
        self.latest.insert(number, self.all.len());
        self.all.push(Edit { number, machine, footprint, id: None, sight: None, rejection: None });
        self.all.len() - 1
    }

    /// The positions of the edits in `audit`, in its order.
    pub fn positions(&self, audit: &Audit) -> Vec<usize> {
        audit.numbers.iter().map(|number| self.latest[number]).collect()
    }

    /// Records that the write `id`, which logs `number`, is rejected. Returns its position.
    pub fn reject(&mut self, number: i64, id: u64, error: Error) -> usize {
        let known = self.all.iter().position(|edit| edit.number == number && edit.id == Some(id));
        let position = known.unwrap_or(self.latest[&number]);
        self.all[position].id = Some(id);
        self.all[position].rejection = Some(error);
        position
    }
}
