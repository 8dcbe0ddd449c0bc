//! Conversions of the steps of optimistic transactions, and of what a write from an outbox has fixed.

use quorumlite_base::error::Result;
use quorumlite_sqlite::{Clock, Deferred, InsertedKeys, Observed, Step};

use super::{changes_from_proto, malformed};
use crate::proto;

pub fn step_to_proto(step: &Step) -> proto::Step {
    proto::Step {
        timestamp_us: step.timestamp_us,
        seed: step.seed,
        error: step.seen.error.map(Vec::from).unwrap_or_default(),
        rows: step.seen.rows.map(Vec::from).unwrap_or_default(),
        rows_affected: step.seen.rows_affected,
        last_insert_rowid: step.seen.last_insert_rowid,
        tables: step.tables.clone(),
    }
}

pub fn step_from_proto(step: proto::Step) -> Result<Step> {
    let proto::Step { timestamp_us, seed, error, rows, rows_affected, last_insert_rowid, tables } =
        step;
    let digest = |bytes: &[u8]| match bytes {
        [] => Ok(None),
        bytes => bytes.try_into().map(Some).map_err(|_| malformed("a transaction")),
    };
    let error = digest(&error)?;
    let rows = digest(&rows)?;
    Ok(Step {
        timestamp_us,
        seed,
        seen: Observed { error, rows, rows_affected, last_insert_rowid },
        tables,
    })
}

pub fn steps_from_proto(steps: Vec<proto::Step>) -> Result<Vec<Step>> {
    steps.into_iter().map(step_from_proto).collect()
}

pub(crate) fn deferred_to_proto(
    deferred: &Deferred,
) -> (Option<proto::Clock>, Vec<proto::InsertedKeys>) {
    let clock = |Clock { timestamp_us, seed }| proto::Clock { timestamp_us, seed };
    let keys = |InsertedKeys { table, count, hash }| proto::InsertedKeys { table, count, hash };
    (deferred.clock.map(clock), deferred.keys.iter().cloned().map(keys).collect())
}

pub(crate) fn deferred_from_proto(
    clock: Option<proto::Clock>,
    keys: Vec<proto::InsertedKeys>,
    changes: Option<proto::RowChanges>,
) -> Result<Deferred> {
    if keys.len() > InsertedKeys::MAX_COUNT {
        return Err(malformed("a write"));
    }
    let clock = clock.map(|proto::Clock { timestamp_us, seed }| Clock { timestamp_us, seed });
    let convert = |proto::InsertedKeys { table, count, hash }| InsertedKeys { table, count, hash };
    let changes = changes.map(changes_from_proto).transpose()?;
    Ok(Deferred { clock, changes, keys: keys.into_iter().map(convert).collect() })
}
