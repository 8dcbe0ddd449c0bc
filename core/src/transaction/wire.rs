//! Converts the options and batches of transactions and sessions to and from protocol messages.

use prost::Message;
use quorumlite_base::env::FOREVER;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::{Params, Statement};
use quorumlite_cluster::consensus::codec::{statement_from_proto, statement_to_proto};
use quorumlite_cluster::{MAX_COMMAND_BYTES, proto};
use quorumlite_sqlite::location;

use super::options::TransactionOptions;
use crate::protocol::{self, Batch, from_micros, to_micros};

/// A larger batch is sent in parts. It would not fit in one command either.
const MAX_PART_BYTES: usize = 2 * MAX_COMMAND_BYTES;
/// The most bytes that a statement's tag and length add to a batch.
const FIELD_BYTES: usize = 6;

impl TransactionOptions {
    pub(crate) fn to_proto(&self, after: u64) -> protocol::TransactionOptions {
        protocol::TransactionOptions {
            mode: self.mode.as_str().into(),
            read_only: self.read_only,
            consistency: self.consistency.map(|level| level.as_str().into()),
            timeout_us: self.timeout.map(to_micros),
            idle_timeout_us: to_micros(self.idle_timeout),
            total_timeout_us: to_micros(self.total_timeout),
            key: self.key.clone(),
            long_running: self.long_running,
            after,
        }
    }

    pub(crate) fn from_proto(options: &protocol::TransactionOptions) -> Result<TransactionOptions> {
        let duration = |micros: u64| from_micros(micros).min(FOREVER);
        Ok(TransactionOptions {
            retries: 0,
            mode: options.mode.parse()?,
            read_only: options.read_only,
            consistency: options.consistency.as_deref().map(str::parse).transpose()?,
            timeout: options.timeout_us.map(duration),
            idle_timeout: duration(options.idle_timeout_us),
            total_timeout: duration(options.total_timeout_us),
            key: options.key.clone(),
            long_running: options.long_running,
        })
    }
}

/// A batch as one or more messages, each of which fits in a frame.
pub(crate) struct Parts(pub(crate) Vec<Batch>);

impl Parts {
    pub(crate) fn of_batch(statements: impl IntoIterator<Item = Statement>) -> Parts {
        Parts::split(None, statements)
    }

    pub(crate) fn of_many(sql: String, rows: Vec<Params>) -> Parts {
        Parts::split(Some(sql), rows.into_iter().map(|row| Statement::new("", row)))
    }

    fn split(sql: Option<String>, statements: impl IntoIterator<Item = Statement>) -> Parts {
        let (mut parts, mut part, mut bytes) = (Vec::new(), Vec::new(), 0);
        for statement in statements {
            let statement = statement_to_proto(&statement);
            let size = statement.encoded_len() + FIELD_BYTES;
            if bytes > 0 && bytes + size > MAX_PART_BYTES {
                parts.push(Batch { statements: std::mem::take(&mut part), sql: sql.clone() });
                bytes = 0;
            }
            bytes += size;
            part.push(statement);
        }
        parts.push(Batch { statements: part, sql });
        Parts(parts)
    }
}

/// Numbers the statement that failed in a part of `len` statements, which had others `before` it.
pub(crate) fn renumber(error: Error, before: usize, len: usize) -> Error {
    let numbered =
        location(&error).map(|(number, rest)| format!("statement {}: {rest}", before + number));
    match numbered {
        Some(message) => error.with_message(message),
        None if len == 1 => error.context(format_args!("statement {}", before + 1)),
        None => error,
    }
}

pub(crate) fn decode_statements(statements: Vec<proto::Statement>) -> Result<Vec<Statement>> {
    statements.into_iter().map(statement_from_proto).collect()
}

/// The parameter sets of `execute_many`.
pub(crate) fn decode_params(rows: Vec<proto::Statement>) -> Result<Vec<Params>> {
    rows.into_iter().map(|row| statement_from_proto(row).map(|row| row.params)).collect()
}
