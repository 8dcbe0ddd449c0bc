//! [`RecordMessage`]: the encoding of `_quorumlite_recent`, one row per log entry. Part of the
//! replicated format: never reuse a tag.

use prost::Message;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{ExecuteResult, Rows};
use quorumlite_base::value::Value;

use crate::runtime::error::truncate_utf8;

/// The maximum bytes of a command's stored rows, including column names.
const MAX_KEPT_ROWS: usize = 4096;
/// The maximum bytes of a command's stored results. Larger ones are dropped.
const MAX_KEPT_COMMAND: usize = 16 << 10;
/// This many results without columns always fit.
const FEW_RESULTS: usize = MAX_KEPT_COMMAND / 32;
/// The limit for interactive transactions, whose results (at most 24 bytes each) are all kept.
const MAX_KEPT_TRANSACTION: usize = 4 << 20;
/// Once an entry's results exceed this many bytes, further ones are dropped, so that the row stays
/// within SQLite's size limit.
const MAX_KEPT_ENTRY: usize = 4 << 20;
/// A stored error message is truncated to this many bytes.
const MAX_KEPT_MESSAGE: usize = 4096;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RowMessage {
    #[prost(message, repeated, tag = "1")]
    pub records: Vec<RecordMessage>,
    /// The entry's term and the clock after it. With the row's key they give the applied position,
    /// which saves the transaction a page write.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    #[prost(sint64, tag = "3")]
    pub timestamp_us: i64,
    #[prost(uint64, tag = "4")]
    pub data_version: u64,
    #[prost(fixed64, tag = "5")]
    pub digest: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RecordMessage {
    #[prost(fixed64, tag = "1")]
    client_high: u64,
    #[prost(fixed64, tag = "2")]
    client_low: u64,
    #[prost(uint64, tag = "3")]
    sequence: u64,
    #[prost(uint64, tag = "4")]
    acked_below: u64,
    #[prost(uint64, tag = "5")]
    since_index: u64,
    #[prost(uint32, tag = "6")]
    since_slot: u32,
    #[prost(message, repeated, tag = "7")]
    results: Vec<ResultMessage>,
    #[prost(message, optional, tag = "8")]
    error: Option<ErrorMessage>,
    #[prost(bool, tag = "9")]
    dropped: bool,
    /// The client and its incarnation are those of the previous record.
    #[prost(bool, tag = "10")]
    same_client: bool,
}

/// A [`RowMessage`] without its results.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RowHeads {
    #[prost(message, repeated, tag = "1")]
    pub records: Vec<RecordHead>,
    #[prost(uint64, tag = "2")]
    pub term: u64,
    #[prost(sint64, tag = "3")]
    pub timestamp_us: i64,
    #[prost(uint64, tag = "4")]
    pub data_version: u64,
    #[prost(fixed64, tag = "5")]
    pub digest: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RecordHead {
    #[prost(fixed64, tag = "1")]
    client_high: u64,
    #[prost(fixed64, tag = "2")]
    client_low: u64,
    #[prost(uint64, tag = "3")]
    sequence: u64,
    #[prost(uint64, tag = "4")]
    acked_below: u64,
    #[prost(uint64, tag = "5")]
    since_index: u64,
    #[prost(uint32, tag = "6")]
    since_slot: u32,
    #[prost(bool, tag = "10")]
    same_client: bool,
}

#[derive(Clone, PartialEq, Message)]
struct ResultMessage {
    #[prost(uint64, tag = "1")]
    rows_affected: u64,
    #[prost(sint64, tag = "2")]
    last_insert_rowid: i64,
    #[prost(string, repeated, tag = "3")]
    columns: Vec<String>,
    /// The values in row-major order.
    #[prost(message, repeated, tag = "4")]
    values: Vec<ValueMessage>,
}

#[derive(Clone, PartialEq, Message)]
struct ValueMessage {
    /// `None` means NULL.
    #[prost(oneof = "ValueKind", tags = "1, 2, 3, 4")]
    kind: Option<ValueKind>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum ValueKind {
    #[prost(sint64, tag = "1")]
    Integer(i64),
    #[prost(double, tag = "2")]
    Real(f64),
    #[prost(string, tag = "3")]
    Text(String),
    #[prost(bytes, tag = "4")]
    Blob(Vec<u8>),
}

#[derive(Clone, PartialEq, Message)]
struct ErrorMessage {
    #[prost(string, tag = "1")]
    kind: String,
    #[prost(string, tag = "2")]
    code: String,
    #[prost(string, tag = "3")]
    message: String,
    #[prost(sint32, optional, tag = "4")]
    sqlite_code: Option<i32>,
    #[prost(bool, tag = "5")]
    retryable: bool,
}

impl RowHeads {
    /// Each record's request ID and client incarnation.
    pub(crate) fn request_ids(&self) -> impl Iterator<Item = (RequestId, CommandPosition)> + '_ {
        let mut of = (0, CommandPosition { index: 0, slot: 0 });
        self.records.iter().map(move |head| {
            if !head.same_client {
                let client = u128::from(head.client_high) << 64 | u128::from(head.client_low);
                of = (client, CommandPosition { index: head.since_index, slot: head.since_slot });
            }
            let (client, since) = of;
            let (sequence, acked_below) = (head.sequence, head.acked_below);
            (RequestId { client, sequence, acked_below }, since)
        })
    }
}

impl RecordMessage {
    /// `before` is the size of the row's earlier records. `since` is the client's incarnation, or
    /// `None` if the previous record has the same client, which cannot have been evicted in
    /// between.
    pub(crate) fn new(
        request_id: &RequestId,
        since: Option<CommandPosition>,
        result: &CommandResult,
        before: usize,
        is_transaction: bool,
    ) -> RecordMessage {
        let most = if is_transaction { MAX_KEPT_TRANSACTION } else { MAX_KEPT_COMMAND };
        let mut message = RecordMessage {
            sequence: request_id.sequence,
            acked_below: request_id.acked_below,
            same_client: since.is_none(),
            ..RecordMessage::default()
        };
        if let Some(since) = since {
            message.client_high = (request_id.client >> 64) as u64;
            message.client_low = request_id.client as u64;
            message.since_index = since.index;
            message.since_slot = since.slot;
        }
        match result {
            Ok(results) => {
                message.dropped = before > MAX_KEPT_ENTRY || size_of_rows(results) > MAX_KEPT_ROWS;
                if !message.dropped {
                    message.results = results.iter().map(ResultMessage::new).collect();
                    let may_exceed = results.len() > FEW_RESULTS
                        || results.iter().any(|result| !result.rows.columns().is_empty());
                    if may_exceed && message.encoded_len() > most {
                        message.dropped = true;
                        message.results = Vec::new();
                    }
                }
            }
            Err(error) => {
                let limit = if before > MAX_KEPT_ENTRY { 0 } else { MAX_KEPT_MESSAGE };
                message.error = Some(ErrorMessage::new(error, limit));
            }
        }
        message
    }

    /// Removes what may quote user data: returned rows and the error message.
    pub(crate) fn erase_values(&mut self) {
        if self.results.iter().any(|result| !result.values.is_empty()) {
            (self.dropped, self.results) = (true, Vec::new());
        }
        if let Some(error) = &mut self.error {
            error.message.clear();
        }
    }

    /// Appends this record to an encoded [`RowMessage`] and returns the record's size.
    pub(crate) fn append_to(&self, records: &mut Vec<u8>) -> usize {
        let after_tag = records.len() + 1;
        prost::encoding::message::encode(1, self, records);
        prost::decode_length_delimiter(&records[after_tag..]).unwrap_or(0)
    }

    /// The result of the command at log index `index`.
    pub(crate) fn to_result(&self, index: u64) -> CommandResult {
        if let Some(error) = &self.error {
            return Err(error.to_error().with_index(index));
        }
        if self.dropped {
            return Err(result_dropped(index));
        }
        Ok(self.results.iter().map(|r| r.to_result(index)).collect())
    }
}

/// The error for a write that was applied at `index` but whose results were dropped.
pub fn result_dropped(index: u64) -> Error {
    Error::new(
        ErrorKind::Timeout,
        "RESULT_DROPPED",
        format!(
            "the write was applied at index {index}, but its result was too large to keep: query the rows"
        ),
    )
    .with_index(index)
}

/// The size of the rows in bytes, including column names.
pub(crate) fn size_of_rows(results: &[ExecuteResult]) -> usize {
    let names = results.iter().flat_map(|r| r.rows.columns().iter()).map(String::len);
    let values = results.iter().flat_map(|r| r.rows.values()).flatten().map(Value::size);
    names.sum::<usize>() + values.sum::<usize>()
}

impl ResultMessage {
    fn new(result: &ExecuteResult) -> ResultMessage {
        ResultMessage {
            rows_affected: result.rows_affected,
            last_insert_rowid: result.last_insert_rowid,
            columns: result.rows.columns().to_vec(),
            values: result.rows.values().iter().flatten().map(ValueMessage::new).collect(),
        }
    }

    fn to_result(&self, index: u64) -> ExecuteResult {
        let rows = self
            .values
            .chunks(self.columns.len().max(1))
            .map(|row| row.iter().map(ValueMessage::to_value).collect())
            .collect();
        ExecuteResult {
            rows_affected: self.rows_affected,
            indirect_changes: 0,
            last_insert_rowid: self.last_insert_rowid,
            index,
            rows: Rows::new(self.columns.clone(), rows),
        }
    }
}

impl ValueMessage {
    fn new(value: &Value) -> ValueMessage {
        let kind = match value {
            Value::Null => None,
            Value::Integer(v) => Some(ValueKind::Integer(*v)),
            Value::Real(v) => Some(ValueKind::Real(*v)),
            Value::Text(v) => Some(ValueKind::Text(v.clone())),
            Value::Blob(v) => Some(ValueKind::Blob(v.clone())),
        };
        ValueMessage { kind }
    }

    fn to_value(&self) -> Value {
        match &self.kind {
            None => Value::Null,
            Some(ValueKind::Integer(v)) => Value::Integer(*v),
            Some(ValueKind::Real(v)) => Value::Real(*v),
            Some(ValueKind::Text(v)) => Value::Text(v.clone()),
            Some(ValueKind::Blob(v)) => Value::Blob(v.clone()),
        }
    }
}

impl ErrorMessage {
    fn new(error: &Error, limit: usize) -> ErrorMessage {
        ErrorMessage {
            kind: error.kind().as_str().to_owned(),
            code: error.code().to_owned(),
            message: truncate_utf8(error.message(), limit).to_owned(),
            sqlite_code: error.sqlite_code(),
            retryable: error.retryable(),
        }
    }

    fn to_error(&self) -> Error {
        let kind = ErrorKind::from_name(&self.kind).unwrap_or(ErrorKind::Sql);
        let mut error = Error::new(kind, self.code.clone(), self.message.clone())
            .with_retryable(self.retryable);
        if let Some(code) = self.sqlite_code {
            error = error.with_sqlite_code(code);
        }
        error
    }
}

/// One result per statement, or a deterministic error, in which case nothing was applied.
pub type CommandResult = Result<Vec<ExecuteResult>, Error>;

/// A command's log index and its position within that entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CommandPosition {
    pub index: u64,
    pub slot: u32,
}

/// Identifies a command across retries.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestId {
    pub client: u128,
    pub sequence: u64,
    pub acked_below: u64,
}
