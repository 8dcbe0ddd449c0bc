//! The requests and replies of direct calls. Timeouts are in seconds.

#![allow(missing_docs, reason = "each variant describes its fields")]

use std::sync::Arc;

use crate::read_options::ReadOptions;
use crate::rows::Rows;
use crate::statement_info::StatementInfo;
use crate::transaction_result::NativeTransactionResult;
use crate::value::{ExecuteResult, Params, Statement, Value};

/// A direct call.
#[derive(uniffi::Enum)]
pub enum DirectRequest {
    /// A brief local read on a node or session: `Queried`, or `Done` if it must be started instead.
    TryQuery { statement: Statement, options: ReadOptions },
    /// Starts a call under an ID of the caller's choice: its reply, or `Pending`.
    Start { id: u64, call: AsyncCall },
    /// Cancels a pending call: `Done`.
    Cancel { id: u64 },
    /// Blocks until a pending call completes: its ID as `Counted`.
    NextCompleted,
    /// The reply to that call.
    TakeCompleted,
    /// Reads a counter of a session or connection: `Counted`.
    Count { counter: SessionCounter },
    /// Splits a script into statements: `Texts`.
    Split { script: String },
    /// Runs a call of a connection on this thread.
    Block { call: BlockingCall, timeout: Option<f64> },
}

/// A call that may suspend.
#[derive(uniffi::Enum)]
pub enum AsyncCall {
    /// On a node or transaction: `Queried`.
    Query { statement: Statement, options: ReadOptions },
    /// On a node: `Written`.
    Write { statement: Statement, timeout: Option<f64>, key: Option<String> },
    /// On a session or transaction: `Settled` or `Provisional`.
    Execute { statement: Statement },
    /// On a transaction: `Done`.
    CommitTransaction,
}

/// A call of a blocking connection.
#[derive(uniffi::Enum)]
pub enum BlockingCall {
    /// Runs any statement: `Batch`.
    Execute { statement: Statement },
    /// Runs a statement for each parameter set: `Counted`.
    ExecuteMany { sql: String, rows: Vec<Params> },
    /// As `ExecuteMany`: `Counts`.
    ExecuteEach { sql: String, rows: Vec<Params> },
    /// Compiles a statement: `Described`.
    Describe { sql: String },
    /// Continues a result: `Batch`.
    Fetch { cursor: u64 },
    /// Discards the rest of a result: `Done`.
    CloseCursor { cursor: u64 },
    /// Casts a value to INTEGER, REAL and TEXT: `Queried`.
    Cast { value: Value },
}

/// A part of a session's state. Each is read separately, because reading one can cause a conflict.
#[derive(uniffi::Enum)]
pub enum SessionCounter {
    InTransaction,
    Changes,
    TotalChanges,
    LastInsertRowid,
}

/// The result of a direct call.
#[derive(uniffi::Enum)]
pub enum DirectReply {
    Done,
    Pending,
    Queried {
        rows: Rows,
    },
    Written {
        result: ExecuteResult,
    },
    /// A statement's result with its final counters.
    Settled {
        rows: Rows,
        rows_affected: u64,
        last_insert_rowid: i64,
    },
    /// The result of a write in an optimistic transaction, which records the counters that are read.
    Provisional {
        result: Arc<NativeTransactionResult>,
    },
    /// A part of a result. `cursor` is 0 in the last part.
    Batch {
        rows: Rows,
        cursor: u64,
        rows_affected: u64,
        in_transaction: bool,
    },
    Described {
        info: StatementInfo,
    },
    Counted {
        count: i64,
    },
    Counts {
        counts: Vec<i64>,
    },
    Texts {
        texts: Vec<String>,
    },
}
