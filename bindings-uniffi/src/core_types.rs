//! The core's own types that cross the interface unchanged. These declarations define no types: they
//! tell UniFFI the fields, and stop compiling if the core's differ.

use quorumlite::{
    BackupSummary, ChangeOp, ColumnInfo, LockHolder, ScriptSummary, StatementInfo, TransactionMode,
};

#[uniffi::remote(Record)]
struct BackupSummary {
    index: u64,
    bytes: u64,
    warnings: Vec<String>,
}

#[uniffi::remote(Enum)]
enum ChangeOp {
    Insert,
    Update,
    Delete,
    Schema,
    Reset,
}

#[uniffi::remote(Record)]
struct ColumnInfo {
    name: String,
    declared_type: Option<String>,
    origin: Option<String>,
    table: Option<String>,
    database: Option<String>,
}

#[uniffi::remote(Record)]
struct LockHolder {
    node_id: String,
    token: u64,
}

#[uniffi::remote(Record)]
struct ScriptSummary {
    statements: u64,
    rows_affected: u64,
    index: u64,
    commands: u64,
}

#[uniffi::remote(Record)]
struct StatementInfo {
    parameters: Vec<Option<String>>,
    columns: Vec<ColumnInfo>,
    read_only: bool,
    tail: String,
}

#[uniffi::remote(Enum)]
enum TransactionMode {
    Optimistic,
    Immediate,
    Deferred,
}
