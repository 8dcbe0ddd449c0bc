//! A read at `acknowledged` or `linearizable` sees every write that was acknowledged, on
//! any node, before the read began. So does the read of a transaction that commits a write
//! (`docs/concepts/consistency.md`, "Reads").

use std::collections::BTreeSet;

use quorumlite::Consistency;

use crate::identity::current_node;
use crate::trace::require;

/// The counter values that acknowledged increments have written.
#[derive(Default)]
pub struct Increments(BTreeSet<i64>);

impl Increments {
    pub fn acknowledge(&mut self, count: i64) {
        require!(self.0.insert(count), "an update is lost: two increments wrote {count}");
    }

    pub fn latest(&self) -> i64 {
        self.0.last().copied().unwrap_or(0)
    }
}

/// Checks the `count` from a read that must include the increment to `acknowledged`.
pub fn check(level: Consistency, acknowledged: i64, count: i64) {
    require!(
        count >= acknowledged,
        "{} reads {count} ({}) after {acknowledged} was acknowledged",
        current_node(),
        level.as_str()
    );
}
