//! Converts the result of a request to the [`Outcome`] that its retries get, and back.

use prost::Message;
use quorumlite_base::error::{Error, ErrorCode, Result, WireError};
use quorumlite_base::statement::{ExecuteResult, Rows};
use quorumlite_base::value::Value;

use crate::proto::{self, Outcome, Receipt};
use crate::values::{result_from_proto, result_to_proto};

/// The most bytes of rows in an outcome, including the names of their columns.
const MAX_ROW_BYTES: usize = 4096;
const MAX_MESSAGE_BYTES: usize = 4096;

/// One result for each statement, or the reason why nothing was applied.
pub type CommandResult = Result<Vec<ExecuteResult>>;

impl Receipt {
    /// Sets the outcome. Results that need more than `max_bytes` are dropped.
    pub fn set_result(&mut self, result: &CommandResult, max_bytes: usize) {
        self.outcome = encode(result, max_bytes);
        self.is_error = result.is_err();
    }
}

pub(crate) fn encode(result: &CommandResult, max_bytes: usize) -> Vec<u8> {
    let mut outcome = Outcome::default();
    match result {
        Ok(results) if row_bytes(results) > MAX_ROW_BYTES => outcome.is_dropped = true,
        Ok(results) => outcome.results = results.iter().map(result_to_proto).collect(),
        Err(error) => outcome.error = Some(stored_error(error)),
    }
    match outcome.encode_to_vec() {
        encoded if encoded.len() > max_bytes => shrink(&encoded),
        encoded => encoded,
    }
}

/// Keeps only whether the request has succeeded, and the code of its error.
pub(crate) fn shrink(outcome: &[u8]) -> Vec<u8> {
    let message = "the write has failed, and the details are no longer stored".to_owned();
    let error = Outcome::decode(outcome).ok().and_then(|outcome| outcome.error);
    let error = error.map(|error| WireError { message, statement: None, reason_end: 0, ..error });
    Outcome { results: Vec::new(), is_dropped: error.is_none(), error }.encode_to_vec()
}

/// The result of the request at the log index `index`.
pub(crate) fn decode(outcome: &[u8], index: u64) -> CommandResult {
    match Outcome::decode(outcome) {
        Ok(Outcome { error: Some(error), .. }) => Err(Error::from(error).with_index(index)),
        Ok(Outcome { is_dropped: true, .. }) | Err(_) => Err(result_dropped(index)),
        Ok(Outcome { results, .. }) if results.is_empty() => Ok(done(index, Rows::default())),
        Ok(Outcome { results, .. }) => results
            .into_iter()
            .map(|result| result_from_proto(proto::ExecuteResult { index, ..result }))
            .collect(),
    }
}

/// The results of a request without statements.
pub(crate) fn done(index: u64, rows: Rows) -> Vec<ExecuteResult> {
    vec![ExecuteResult { index, rows, ..ExecuteResult::default() }]
}

/// The error for a write that was applied at `index` but whose results were dropped.
pub fn result_dropped(index: u64) -> Error {
    let message = format!(
        "the write was applied at index {index}, but its result was too large to keep: query the \
         rows"
    );
    Error::new(ErrorCode::ResultDropped, message).with_index(index)
}

fn row_bytes(results: &[ExecuteResult]) -> usize {
    let names = results.iter().flat_map(|result| result.rows.columns().iter()).map(String::len);
    let values = results.iter().flat_map(|result| result.rows.values()).flatten().map(Value::size);
    names.sum::<usize>() + values.sum::<usize>()
}

/// What the log keeps of the error of a request, which is certain not to be applied.
pub fn stored_error(error: &Error) -> WireError {
    let error = WireError::of(error, MAX_MESSAGE_BYTES);
    WireError { leader: None, index: None, maybe_applied: false, ..error }
}
