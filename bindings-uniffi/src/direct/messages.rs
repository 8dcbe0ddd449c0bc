//! The requests and replies of direct calls.

#![allow(missing_docs, reason = "each variant describes its fields")]

use std::sync::Arc;

use quorumlite::StatementInfo;

use super::blocking::NativeCursor;
use crate::generated::TransactionOptions;
use crate::rows::Rows;
use crate::sql::{SqlCall, SqlReply};
use crate::transaction::{NativeAttempts, NativeTransaction};
use crate::value::Statement;

/// A direct call.
#[derive(uniffi::Enum)]
pub enum DirectRequest {
    /// Starts a call: `Finished`, or `Pending` with its ID.
    Start { call: SqlCall },
    /// Cancels a pending call, unless it is a database's write or the end of a transaction: `Done`.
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
    /// Begins the first attempt of a database's transaction: `Begun`.
    Begin { options: TransactionOptions },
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
    Pending {
        id: u64,
    },
    Finished {
        reply: SqlReply,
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
    Counted {
        count: i64,
    },
    /// `key` is that of `transaction`, for SQL calls.
    Begun {
        attempts: Arc<NativeAttempts>,
        transaction: Arc<NativeTransaction>,
        key: u64,
    },
}
