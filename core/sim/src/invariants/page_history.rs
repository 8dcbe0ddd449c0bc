//! The transactions of a driver's connections form one chain
//! (`docs/guides/existing-applications.md`).
//!
//! Each appends its own ID at the position after the last that it has read. So the chain must have
//! every acknowledged ID where its writer put it, no ID of a failed commit, and all that readers
//! saw.

use std::collections::{BTreeMap, BTreeSet};

use crate::identity::current_node;
use crate::trace::require;

#[derive(Default)]
pub struct Chain {
    /// The ID at each position that was acknowledged or read.
    known: BTreeMap<i64, i64>,
    /// The highest acknowledged position.
    pub acknowledged: i64,
    failed: BTreeSet<i64>,
    last_id: i64,
}

impl Chain {
    pub fn next_id(&mut self) -> i64 {
        self.last_id += 1;
        self.last_id
    }

    pub fn see_commit(&mut self, position: i64, id: i64) {
        self.see(position, id);
        self.acknowledged = self.acknowledged.max(position);
    }

    pub fn see_failure(&mut self, id: i64) {
        require!(!self.known.values().any(|seen| *seen == id), "the failed commit {id} was read");
        self.failed.insert(id);
    }

    /// A transaction that began when `floor` was acknowledged has read `id` at the last `position`.
    pub fn see_read(&mut self, floor: i64, position: i64, id: i64) {
        require!(position >= floor, "{} reads position {position} after {floor}", current_node());
        self.see(position, id);
    }

    /// Checks the whole `chain`, from position 0 on.
    pub fn check(&mut self, chain: &[(i64, i64)]) {
        let last = self.known.last_key_value().map_or(0, |(position, _)| *position);
        require!(chain.len() as i64 > last, "{} has lost position {last}", current_node());
        for (expected, &(position, id)) in (0..).zip(chain) {
            require!(position == expected, "{} lacks position {expected}", current_node());
            self.see(position, id);
        }
    }

    fn see(&mut self, position: i64, id: i64) {
        let node = current_node();
        let first = *self.known.entry(position).or_insert(id);
        require!(first == id, "{node} has {id} at position {position}, where {first} was");
        require!((0..=self.last_id).contains(&id), "{node} has {id}, which plain SQLite wrote");
        require!(!self.failed.contains(&id), "{node} has the failed commit {id}");
    }
}
