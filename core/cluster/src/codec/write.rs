//! Conversions of the steps of optimistic transactions.

use quorumlite_base::error::Result;
use quorumlite_sqlite::{Observed, Step};

use super::malformed;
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
