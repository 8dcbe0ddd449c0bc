//! The core's own types that cross the interface unchanged. These declarations define no types:
//! they tell UniFFI the fields, and stop compiling if the core's differ.

use quorumlite::{ChangeOp, ColumnInfo, StatementInfo};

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
struct StatementInfo {
    parameters: Vec<Option<String>>,
    columns: Vec<ColumnInfo>,
    read_only: bool,
    tail: String,
}
