//! Commands in the log, and their results.

/// One SQL value.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Value {
    #[prost(oneof = "value::Kind", tags = "1, 2, 3, 4")]
    pub kind: Option<value::Kind>,
}

pub mod value {
    /// Absent means NULL.
    #[derive(Clone, PartialEq, prost::Oneof)]
    pub enum Kind {
        #[prost(sint64, tag = "1")]
        Integer(i64),
        #[prost(double, tag = "2")]
        Real(f64),
        #[prost(string, tag = "3")]
        Text(String),
        #[prost(bytes = "vec", tag = "4")]
        Blob(Vec<u8>),
    }
}

/// One statement with its parameters.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Statement {
    #[prost(string, tag = "1")]
    pub sql: String,
    #[prost(message, repeated, tag = "2")]
    pub values: Vec<Value>,
    /// As many names as values where the parameters are named, else empty.
    #[prost(string, repeated, tag = "3")]
    pub names: Vec<String>,
    #[prost(bool, tag = "4")]
    pub named: bool,
}

/// The statements of one client call, applied atomically.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Command {
    /// The client ID, 16 bytes.
    #[prost(bytes = "vec", tag = "1")]
    pub client: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    /// The client has the answers to every sequence below this one.
    #[prost(uint64, tag = "3")]
    pub acked_below: u64,
    #[prost(fixed64, tag = "4")]
    pub seed: u64,
    #[prost(message, repeated, tag = "5")]
    pub statements: Vec<Statement>,
    /// One for each statement of a speculatively executed transaction; otherwise empty. Needs its
    /// own entry kind, because older versions would ignore the field.
    #[prost(message, repeated, tag = "6")]
    pub steps: Vec<Step>,
    /// Needs its own entry kind, like `steps`.
    #[prost(message, optional, tag = "7")]
    pub key: Option<Key>,
}

/// An idempotency key.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Key {
    /// A 16-byte digest of the key.
    #[prost(bytes = "vec", tag = "1")]
    pub name: Vec<u8>,
    /// A 16-byte digest of the statements; zeros for a transaction.
    #[prost(bytes = "vec", tag = "2")]
    pub request: Vec<u8>,
}

/// A speculatively executed statement, and the results that its caller observed.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Step {
    /// 0 runs the statement; 1 marks a savepoint, 2 returns to the last one, 3 releases it.
    #[prost(uint32, tag = "1")]
    pub act: u32,
    /// Microseconds since 1970.
    #[prost(sint64, tag = "2")]
    pub timestamp_us: i64,
    #[prost(fixed64, tag = "3")]
    pub seed: u64,
    /// A 16-byte digest of the error; empty on success.
    #[prost(bytes = "vec", tag = "4")]
    pub error: Vec<u8>,
    /// A 16-byte digest of the rows, if the caller read them.
    #[prost(bytes = "vec", tag = "5")]
    pub rows: Vec<u8>,
    #[prost(uint64, optional, tag = "6")]
    pub rows_affected: Option<u64>,
    #[prost(sint64, optional, tag = "7")]
    pub last_insert_rowid: Option<i64>,
    /// The tables that it reads or writes.
    #[prost(string, repeated, tag = "8")]
    pub tables: Vec<String>,
    /// A read is skipped if the commit directly follows this log index.
    #[prost(uint64, optional, tag = "9")]
    pub holds_after: Option<u64>,
    /// The user-defined functions that a write calls. Needs its own entry kind.
    #[prost(string, repeated, tag = "10")]
    pub functions: Vec<String>,
    /// A 16-byte digest of each call, in ascending order.
    #[prost(bytes = "vec", tag = "11")]
    pub questions: Vec<u8>,
    /// The result of each call.
    #[prost(message, repeated, tag = "12")]
    pub answers: Vec<Value>,
}

/// The commands of one log entry.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CommandBatch {
    /// The leader's clock, microseconds since 1970.
    #[prost(sint64, tag = "1")]
    pub timestamp_us: i64,
    #[prost(message, repeated, tag = "2")]
    pub commands: Vec<Command>,
    /// Every replica hashes its content as it is after this entry.
    #[prost(bool, tag = "3")]
    pub check_replicas: bool,
}

/// Voids the commands of an earlier entry that no node has applied.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct VoidEntry {
    /// The index to void; 0 only releases holds.
    #[prost(uint64, tag = "1")]
    pub index: u64,
}

/// The body of an entry that sets the time of commands back.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct ClockEntry {
    /// The leader's clock, microseconds since 1970.
    #[prost(sint64, tag = "1")]
    pub timestamp_us: i64,
}

/// The body of an entry that raises the level of the cluster.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct LevelEntry {
    /// The feature version of the following entries.
    #[prost(uint32, tag = "1")]
    pub level: u32,
}

/// Rows of a result, values in row order.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Rows {
    #[prost(string, repeated, tag = "1")]
    pub columns: Vec<String>,
    #[prost(uint64, tag = "2")]
    pub row_count: u64,
    #[prost(message, repeated, tag = "3")]
    pub values: Vec<Value>,
    /// Each column's type, terminated by NUL. Empty if no column has one.
    #[prost(string, tag = "4")]
    pub declared_types: String,
}

/// The result of one statement.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ExecuteResult {
    #[prost(uint64, tag = "1")]
    pub rows_affected: u64,
    #[prost(sint64, tag = "2")]
    pub last_insert_rowid: i64,
    #[prost(uint64, tag = "3")]
    pub index: u64,
    #[prost(message, optional, tag = "4")]
    pub rows: Option<Rows>,
}
