//! [`Requirements`]: keeps a write from an outbox from running if one that it depends on has failed.
//!
//! That write came earlier in the same request. So it is in the same batch, where SQLite's
//! connection checks its result, or its outcome is in the system database.

use std::collections::BTreeMap;

use quorumlite_base::error::{Error, Result};
use quorumlite_sqlite::{Requirement, failed_dependency};
use quorumlite_system::proto::OutboxPosition;
use quorumlite_system::{Lookups, changed_keys};

use super::messages::Identified;

/// The writes of one batch that have no outcome yet.
#[derive(Default)]
pub(super) struct Requirements {
    count: usize,
    /// The position in the batch of each write from an outbox, unless it is certain to fail.
    positions: BTreeMap<[u64; 3], usize>,
    /// The changed keys of the applied writes that were looked up. Many writes may require each.
    applied: BTreeMap<[u64; 3], u64>,
}

impl Requirements {
    /// What `write` requires of the earlier writes of the batch. The inner error is its outcome.
    pub(super) fn of(
        &mut self,
        write: &Identified,
        lookups: &Lookups<'_>,
    ) -> Result<Result<Vec<Requirement>, Error>> {
        let mut in_batch = Vec::new();
        let Some(own) = write.receipt.outbox else { return Ok(Ok(in_batch)) };
        for required in &write.requires {
            let (id, keys) = (required.sequence, required.keys);
            let other = OutboxPosition { sequence: id, ..own };
            if let Some(&position) = self.positions.get(&identify(other)) {
                in_batch.push(Requirement { position, id, keys });
                continue;
            }
            if self.changed_keys(other, lookups)?.is_none_or(|changed| changed & keys != 0) {
                return Ok(Err(failed_dependency(id)));
            }
        }
        Ok(Ok(in_batch))
    }

    /// Returns `None` unless the write at `position` was applied.
    fn changed_keys(
        &mut self,
        position: OutboxPosition,
        lookups: &Lookups<'_>,
    ) -> Result<Option<u64>> {
        if let Some(known) = self.applied.get(&identify(position)) {
            return Ok(Some(*known));
        }
        let Some(Ok(results)) = lookups.outbox_result(position)? else { return Ok(None) };
        let changed = changed_keys(&results);
        self.applied.insert(identify(position), changed);
        Ok(Some(changed))
    }

    /// Adds the next write of the batch. Unless it `runs`, only its error is recorded.
    pub(super) fn add(&mut self, write: &Identified, runs: bool) {
        if let Some(position) = write.receipt.outbox.filter(|_| runs) {
            self.positions.insert(identify(position), self.count);
        }
        self.count += 1;
    }
}

fn identify(position: OutboxPosition) -> [u64; 3] {
    [position.device, position.epoch_nonce, position.sequence]
}
