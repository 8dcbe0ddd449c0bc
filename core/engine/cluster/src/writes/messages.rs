//! [`Identified`]: a write on its way to the leader, and the encoding of such writes and their
//! results.

use std::sync::Arc;

use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Result, WireError};
use quorumlite_base::statement::{ExecuteResult, Statement};
use quorumlite_base::value::Value;
use quorumlite_sqlite::{Deferred, Origin, RowChanges, Step};
use quorumlite_system::proto::Receipt;
use quorumlite_system::{CommandResult, Key, changed_keys, result_dropped};

use crate::codec;
use crate::proto;

/// The most writes in a group, and in one commit of the leader.
pub const MAX_GROUP_WRITES: usize = 512;
/// No further write joins a commit of this many bytes of SQL and parameters.
pub const MAX_GROUP_BYTES: usize = 1 << 20;
/// The size limit of a group's results, in memory and encoded. One write may return 16 MiB of
/// values.
const MAX_RESULT_BYTES: usize = 24 << 20;
/// What the result of a statement needs besides its rows, in bytes.
const RESULT_OVERHEAD: usize = 64;
/// Error messages are truncated to this many characters, because a group may have many.
const MAX_MESSAGE: usize = 4000;

/// A write with its request ID.
pub(crate) struct Identified {
    pub(crate) receipt: Receipt,
    pub(crate) statements: Arc<[Statement]>,
    pub(crate) steps: Vec<Step>,
    pub(crate) is_http: bool,
    /// Only a write from an outbox has anything in these two.
    pub(crate) deferred: Deferred,
    pub(crate) requires: Vec<proto::Requirement>,
    /// The size that counts towards limits.
    pub(crate) bytes: usize,
}

impl Identified {
    pub(crate) fn new(
        receipt: Receipt,
        statements: Arc<[Statement]>,
        steps: Vec<Step>,
        is_http: bool,
    ) -> Identified {
        let bytes =
            statements.iter().map(Statement::size).chain(steps.iter().map(Step::size)).sum();
        let deferred = Deferred::default();
        Identified { receipt, statements, steps, is_http, deferred, requires: Vec::new(), bytes }
    }

    /// Only the member that has authenticated a device sets [`Receipt::device`].
    pub(super) fn origin(&self) -> Origin {
        match (&self.receipt.device, self.is_http) {
            (Some(_), _) => Origin::Device,
            (None, true) => Origin::Http,
            (None, false) => Origin::Application,
        }
    }

    /// Whether it comes from a device or through HTTP.
    pub(super) fn is_untrusted(&self) -> bool {
        self.origin() != Origin::Application
    }

    /// Whether it comes from an outbox, and has not done what it did there. No later write of its
    /// request may then run, because only its sender knows which of those depend on it.
    pub(super) fn stops_outbox(&self, result: &CommandResult) -> bool {
        self.receipt.outbox.is_some()
            && !result.as_ref().is_ok_and(|results| changed_keys(results) == 0)
            && !InjectedBug::ContinueAfterRejection.is_active()
    }

    pub(super) fn to_proto(&self) -> proto::Write {
        let (clock, keys) = codec::deferred_to_proto(&self.deferred);
        proto::Write {
            receipt: Some(self.receipt.clone()),
            statements: self.statements.iter().map(codec::statement_to_proto).collect(),
            steps: self.steps.iter().map(codec::step_to_proto).collect(),
            is_http: self.is_http,
            clock,
            keys,
            requires: self.requires.clone(),
            changes: self.deferred.changes.as_ref().map(codec::changes_to_proto),
        }
    }

    pub(crate) fn from_proto(write: proto::Write) -> Result<Identified> {
        let proto::Write { receipt, statements, steps, is_http, clock, keys, requires, changes } =
            write;
        let is_valid = |receipt: &Receipt| {
            receipt.id.is_some()
                && (receipt.key.is_empty() || Key::from_bytes(&receipt.key).is_some())
                && (steps.is_empty() || steps.len() == statements.len())
                && requires.len() <= MAX_GROUP_WRITES
        };
        let receipt = codec::present(receipt.filter(is_valid), "a write")?;
        let statements = codec::statements_from_proto(statements)?;
        let write = Identified::new(receipt, statements, codec::steps_from_proto(steps)?, is_http);
        let deferred = codec::deferred_from_proto(clock, keys, changes)?;
        let bytes = write.bytes + deferred.changes.as_ref().map_or(0, RowChanges::size);
        Ok(Identified { deferred, requires, bytes, ..write })
    }
}

/// Encodes the results of a group. Those beyond the size limit become `RESULT_DROPPED`.
pub fn group_to_proto(results: impl IntoIterator<Item = CommandResult>) -> proto::GroupResponse {
    let mut bytes = 0;
    let results = results.into_iter().map(|result| match limit_result(result, &mut bytes) {
        Ok(results) => {
            proto::GroupResult { done: Some(codec::results_to_proto(&results)), error: None }
        }
        Err(error) => proto::GroupResult { done: None, error: Some(WireError::from(&error)) },
    });
    proto::GroupResponse { results: results.collect() }
}

pub fn group_from_proto(response: proto::GroupResponse) -> Result<Vec<CommandResult>> {
    let result = |result: proto::GroupResult| match (result.done, result.error) {
        (Some(done), None) => codec::results_from_proto(done).map(Ok),
        (None, Some(error)) => Ok(Err(error.into())),
        _ => Err(codec::malformed("the result of a write")),
    };
    response.results.into_iter().map(result).collect()
}

/// Drops a result that does not fit into a group whose earlier ones have `bytes`, or adds its size.
pub(super) fn limit_result(result: CommandResult, bytes: &mut usize) -> CommandResult {
    let results =
        result.map_err(|error| match error.message().char_indices().nth(MAX_MESSAGE) {
            Some((end, _)) => error.truncated(end),
            None => error,
        })?;
    let size = |ExecuteResult { rows, .. }: &ExecuteResult| {
        let values = rows.values().iter().flatten().map(|value| size_of::<Value>() + value.size());
        let names = rows.columns().iter().map(|name| name.len() + 4);
        RESULT_OVERHEAD + rows.types().0.len() + values.chain(names).sum::<usize>()
    };
    let total = *bytes + results.iter().map(size).sum::<usize>();
    if total > MAX_RESULT_BYTES {
        return Err(result_dropped(results.last().map_or(0, |result| result.index)));
    }
    *bytes = total;
    Ok(results)
}
