//! Keeps the provisional counters of an optimistic transaction equal in a client and in the owner.
//!
//! The client reports which counters the application has read, so that the commit validates them.
//! The owner reports their final values.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use quorumlite_base::error::Result;
use quorumlite_base::statement::ExecuteResult;
use quorumlite_cluster::consensus::codec::{rows_from_proto, rows_to_proto};
use quorumlite_sqlite::result_dropped;

use super::counts::{Counter, Observations, WriteCounts};
use super::record::TransactionResult;
use crate::protocol::reply::Body;
use crate::protocol::{Observation, StatementResult, StatementResults, unexpected};

/// The provisional results that the owner has sent for one transaction, by step.
#[derive(Default)]
pub(crate) struct SentResults(BTreeMap<u64, Arc<WriteCounts>>);

impl SentResults {
    pub(crate) fn encode(&mut self, results: &[TransactionResult]) -> Body {
        let encode = |result: &TransactionResult| {
            let step = result.counts.provisional_step();
            self.0.extend(step.map(|step| (step, result.counts.clone())));
            let (rows_affected, last_insert_rowid) = result.counts.peek();
            let indirect_changes = result.indirect_changes();
            let rows = Some(rows_to_proto(result.rows()));
            StatementResult { rows, rows_affected, indirect_changes, last_insert_rowid, step }
        };
        let results = results.iter().map(encode).collect();
        Body::Results(StatementResults { results, needs_transaction: false })
    }

    pub(crate) fn observe(&self, observed: &[Observation]) {
        for Observation { step, rowid } in observed {
            if let Some(counts) = self.0.get(step) {
                counts.observe(if *rowid { Counter::Rowid } else { Counter::RowsAffected });
            }
        }
    }

    /// Removes the results that have become final. They all do so in the same call.
    pub(crate) fn take_settled(&mut self) -> Vec<StatementResult> {
        let mut settled = Vec::new();
        while let Some(first) = self.0.first_entry() {
            let Some(&(rows_affected, last_insert_rowid)) = first.get().committed.get() else {
                break;
            };
            let step = Some(first.remove_entry().0);
            settled.push(StatementResult {
                rows_affected,
                last_insert_rowid,
                step,
                ..Default::default()
            });
        }
        settled
    }
}

/// The provisional results that a client has received for one transaction.
#[derive(Default)]
pub(crate) struct ReceivedResults {
    by_step: BTreeMap<u64, Weak<WriteCounts>>,
    observations: Observations,
    /// How many of the observations were sent with the latest call.
    sent: usize,
}

impl ReceivedResults {
    pub(crate) fn decode(&mut self, body: Option<Body>) -> Result<Vec<TransactionResult>> {
        let Some(Body::Results(body)) = body else { return Err(unexpected()) };
        body.results.into_iter().map(|result| self.decode_one(result)).collect()
    }

    fn decode_one(&mut self, result: StatementResult) -> Result<TransactionResult> {
        let StatementResult { rows, rows_affected, indirect_changes, last_insert_rowid, step } =
            result;
        let rows = rows_from_proto(rows)?;
        let Some(step) = step else {
            let result = ExecuteResult {
                rows,
                rows_affected,
                indirect_changes,
                last_insert_rowid,
                index: 0,
            };
            return Ok(TransactionResult::committed(result));
        };
        let counts = WriteCounts::new(rows_affected, last_insert_rowid, indirect_changes)
            .reporting(step, self.observations.clone());
        let result = TransactionResult::new(rows, counts);
        self.by_step.insert(step, Arc::downgrade(&result.counts));
        Ok(result)
    }

    /// The observations for the next call. They are repeated until [`ReceivedResults::update`].
    pub(crate) fn observed(&mut self) -> Vec<Observation> {
        let observed = self.observations.lock().clone();
        self.sent = observed.len();
        observed
    }

    /// Applies the reply to the latest call.
    pub(crate) fn update(&mut self, settled: &[StatementResult]) {
        self.observations.lock().drain(..std::mem::take(&mut self.sent));
        for result in settled {
            if let Some(counts) = result.step.and_then(|step| self.by_step.remove(&step)?.upgrade())
            {
                _ = counts.committed.set((result.rows_affected, result.last_insert_rowid));
            }
        }
    }

    /// Applies the `results` of a commit that was resolved through the log.
    ///
    /// # Errors
    /// `RESULT_DROPPED` if the application still has a counter whose final value is unknown.
    pub(crate) fn resolve(&mut self, index: u64, results: &[ExecuteResult]) -> Result<()> {
        // A commit that took the write lock has one result, without counters.
        let may_be_locked =
            matches!(results, [ExecuteResult { rows_affected: 0, last_insert_rowid: 0, .. }]);
        for (step, counts) in std::mem::take(&mut self.by_step) {
            let Some(counts) = counts.upgrade() else { continue };
            let result = usize::try_from(step).ok().and_then(|step| results.get(step));
            let result = result.filter(|_| !may_be_locked || counts.speculative == (0, 0));
            counts.commit(result.ok_or_else(|| result_dropped(index))?);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inserted(received: &mut ReceivedResults, step: u64) -> TransactionResult {
        let step = Some(step);
        let result =
            StatementResult { rows_affected: 1, last_insert_rowid: 5, step, ..Default::default() };
        received.decode_one(result).unwrap()
    }

    #[test]
    fn an_observation_is_repeated_until_a_reply_confirms_it() {
        let mut received = ReceivedResults::default();
        let result = inserted(&mut received, 3);
        result.last_insert_rowid();
        for _ in 0..2 {
            assert_eq!(received.observed(), [Observation { step: 3, rowid: true }]);
        }
        result.rows_affected();
        drop(result);
        received.update(&[]);
        assert_eq!(received.observed(), [Observation { step: 3, rowid: false }]);
    }

    #[test]
    fn a_resolved_commit_settles_the_counters_or_says_that_they_are_unknown() {
        let mut received = ReceivedResults::default();
        let result = inserted(&mut received, 1);
        let applied =
            ExecuteResult { rows_affected: 1, last_insert_rowid: 6, ..Default::default() };
        received.resolve(9, &[ExecuteResult::default(), applied]).unwrap();
        assert_eq!(result.last_insert_rowid(), 6);

        let _kept = inserted(&mut received, 0);
        let error = received.resolve(9, &[ExecuteResult::default()]).unwrap_err();
        assert_eq!((error.code(), error.index()), ("RESULT_DROPPED", Some(9)));

        drop(inserted(&mut received, 0));
        received.resolve(9, &[]).unwrap();
    }
}
