//! [`WriteCounts`]: the counters of one write, and which of them the application has read.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use quorumlite_base::statement::ExecuteResult;
use quorumlite_base::sync::Mutex;

use crate::protocol::Observation;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Counter {
    RowsAffected,
    Rowid,
}

/// The reads of a client's counters that the owner may not know of yet.
pub(super) type Observations = Arc<Mutex<Vec<Observation>>>;

/// `rows_affected` and `last_insert_rowid` of a write.
pub(super) struct WriteCounts {
    pub(super) speculative: (u64, i64),
    pub(super) committed: OnceLock<(u64, i64)>,
    /// See [`ExecuteResult::indirect_changes`]. A commit neither validates nor updates it.
    pub(super) indirect: u64,
    /// Indexed by [`Counter`].
    observed: [AtomicBool; 2],
    /// The write's position in the record, which is fixed until the transaction takes the lock.
    step: OnceLock<u64>,
    /// Only in a client.
    observations: Option<Observations>,
}

impl WriteCounts {
    pub(super) fn new(rows_affected: u64, last_insert_rowid: i64, indirect: u64) -> WriteCounts {
        WriteCounts {
            speculative: (rows_affected, last_insert_rowid),
            committed: OnceLock::new(),
            indirect,
            observed: Default::default(),
            step: OnceLock::new(),
            observations: None,
        }
    }

    /// Adds the first read of each provisional counter to `observations`.
    pub(super) fn reporting(self, step: u64, observations: Observations) -> WriteCounts {
        WriteCounts { step: OnceLock::from(step), observations: Some(observations), ..self }
    }

    /// Only the first call has an effect.
    pub(super) fn set_step(&self, step: u64) {
        _ = self.step.set(step);
    }

    /// The position in the record, if the counters may still change.
    pub(super) fn provisional_step(&self) -> Option<u64> {
        self.step.get().copied().filter(|_| self.committed.get().is_none())
    }

    /// The committed values, or else the speculative ones. Marks nothing as read.
    pub(super) fn peek(&self) -> (u64, i64) {
        self.committed.get().copied().unwrap_or(self.speculative)
    }

    /// The committed values, or else the speculative ones, of which `counter` is marked as read.
    pub(super) fn observe(&self, counter: Counter) -> (u64, i64) {
        self.committed.get().copied().unwrap_or_else(|| {
            if !self.observed[counter as usize].swap(true, Ordering::AcqRel)
                && let Some((observations, &step)) = self.observations.as_ref().zip(self.step.get())
            {
                observations.lock().push(Observation { step, rowid: counter == Counter::Rowid });
            }
            self.speculative
        })
    }

    pub(super) fn is_observed(&self, counter: Counter) -> bool {
        self.observed[counter as usize].load(Ordering::Acquire)
    }

    /// Stores the committed values.
    pub(super) fn commit(&self, result: &ExecuteResult) {
        // A transaction commits once.
        _ = self.committed.set((result.rows_affected, result.last_insert_rowid));
    }
}
