//! The requests and replies of direct calls.

#![allow(missing_docs, reason = "each variant describes its fields")]

use std::sync::Arc;

use quorumlite::StatementInfo;

use super::awaitable::AwaitableCall;
use super::blocking::NativeCursor;
use crate::generated::TransactionOptions;
use crate::rows::Rows;
use crate::sql::{SqlCall, SqlReply};
use crate::value::Statement;

/// A direct call. `Request.swift` has the numbers of the first variants.
#[derive(uniffi::Enum)]
pub enum DirectRequest {
    /// Starts a call of Swift: `Finished`, or `Awaitable`.
    StartAwaitable { call: SqlCall },
    /// The reply to such a call, once it has finished: `Finished`.
    TakeReply { call: Arc<AwaitableCall> },
    /// Begins the first attempt of a database's transaction: its key as `Counted`.
    Begin { options: TransactionOptions },
    /// Begins the attempt that follows this one: its key as `Counted`.
    BeginAgain,
    /// The log index of a transaction's commit as `Counted`, or `Done` if it has none.
    CommitIndex,
    /// Ends the key of an attempt, and replies as to `CommitIndex`.
    Release,
    /// Starts a call of the JVM: `Finished`, or `Pending` with its ID.
    Start { call: SqlCall },
    /// Cancels a pending call, if it is stoppable: `Done`.
    Cancel { id: u64 },
    /// Blocks until a pending call completes: its ID as `Counted`.
    NextCompleted,
    /// The reply to that call: `Finished`.
    TakeCompleted,
    /// Reads a counter of a session or connection: `Counted`.
    Count { counter: SessionCounter },
    /// Runs any statement of a connection, and blocks: `Batch`.
    Execute { statement: Statement },
    /// Compiles a statement of a connection, and blocks: `Described`.
    Describe { sql: String },
}

/// A part of a session's state. Each is read separately, because reading one can cause a conflict.
#[derive(uniffi::Enum)]
pub enum SessionCounter {
    InTransaction,
    Changes,
    TotalChanges,
    LastInsertRowid,
}

/// The result of a direct call. `Reply.swift` has the numbers of the first variants.
#[derive(uniffi::Enum)]
pub enum DirectReply {
    Done,
    Finished {
        reply: SqlReply,
    },
    Awaitable {
        call: Arc<AwaitableCall>,
    },
    Counted {
        count: i64,
    },
    Pending {
        id: u64,
    },
    /// The first part of a result, and the setting of the connection that the statement changed.
    Batch {
        rows: Rows,
        rest: Option<Arc<NativeCursor>>,
        rows_affected: u64,
        setting: Option<String>,
    },
    Described {
        info: StatementInfo,
    },
}
