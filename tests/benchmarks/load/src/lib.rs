//! The workloads and timing code shared by all benchmarked databases.
//!
//! Each database runs in its own process, so that it can be killed and its memory measured. It
//! reads JSON commands from standard input ([`serve()`]) and generates the load in-process, since
//! the databases are libraries.

mod arguments;
mod measure;
mod serve;
mod usage;

use std::future::Future;

use serde_json::Value;

pub use arguments::Arguments;
pub use measure::{Measured, closed_loop, closed_loop_during};
pub use serve::serve;
pub use usage::{Meter, Usage, status_field};

/// An error from a database under test.
pub type Error = Box<dyn std::error::Error + Send + Sync>;
/// The result of one operation.
pub type Result<T> = std::result::Result<T, Error>;

/// Creates the table. IDs are sequential and rows are never deleted, so the largest ID is the row
/// count.
pub const CREATE: &str = "CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY, v BLOB)";
/// Writes one row.
pub const INSERT: &str = "INSERT INTO t(v) VALUES (?)";
/// Reads one row.
pub const SELECT: &str = "SELECT v FROM t WHERE id = ?";
/// Reads how many rows there are.
pub const MAX_ID: &str = "SELECT coalesce(max(id), 0) AS n FROM t";
/// Creates the table of counters that transactions increment.
pub const CREATE_COUNTERS: &str =
    "CREATE TABLE IF NOT EXISTS counter(id INTEGER PRIMARY KEY, n INTEGER NOT NULL)";
/// Creates one counter.
pub const INSERT_COUNTER: &str = "INSERT OR IGNORE INTO counter VALUES (?, 0)";
/// Reads one counter.
pub const SELECT_COUNTER: &str = "SELECT n FROM counter WHERE id = ?";
/// Adds to one counter.
pub const ADD: &str = "UPDATE counter SET n = n + 1 WHERE id = ?";
/// Writes one counter.
pub const UPDATE_COUNTER: &str = "UPDATE counter SET n = ? WHERE id = ?";
/// The row size of the baseline workload, in bytes.
pub const ROW_BYTES: usize = 200;

/// A row that does not compress to nothing.
pub fn row(bytes: usize, seed: u64) -> Vec<u8> {
    let mut random = Random::new(seed);
    let mut row = Vec::with_capacity(bytes + 8);
    while row.len() < bytes {
        row.extend_from_slice(&random.next().to_le_bytes());
    }
    row.truncate(bytes);
    row
}

/// xorshift64* (Vigna, "An experimental exploration of Marsaglia's xorshift generators, scrambled").
pub struct Random(u64);

impl Random {
    /// Creates a generator. Any seed is valid.
    pub fn new(seed: u64) -> Random {
        Random(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1)
    }

    /// The next 64 bits.
    #[allow(clippy::should_implement_trait)]
    pub fn next(&mut self) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        self.0.wrapping_mul(0x2545_F491_4F6C_DD1D)
    }
}

/// A database under test: one node, or several in this process.
pub trait Subject: Send + Sync + 'static {
    /// The per-caller state.
    type Caller: Caller;

    /// A caller of the given node.
    fn caller(&self, node: usize) -> impl Future<Output = Result<Self::Caller>> + Send;
    /// The server process IDs, if this process is only a client.
    fn servers(&self) -> Vec<u32> {
        Vec::new()
    }
    /// Whether a node is the leader, or `None` if the system has no leader.
    fn leads(&self, _node: usize) -> impl Future<Output = Result<Option<bool>>> + Send {
        async { Ok(None) }
    }
    /// The largest id, from a linearizable read.
    fn max_id(&self) -> impl Future<Output = Result<i64>> + Send;
    /// The size of the database: its pages.
    fn database_bytes(&self) -> impl Future<Output = Result<u64>> + Send;
    /// Stops one node.
    fn stop(&self, node: usize) -> impl Future<Output = Result<()>> + Send {
        async move { Err(format!("node {node} cannot be stopped here").into()) }
    }
    /// Restarts a node and waits until it has caught up.
    fn start(&self, node: usize) -> impl Future<Output = Result<()>> + Send {
        async move { Err(format!("node {node} cannot be started here").into()) }
    }
    /// Restarts a node with an empty directory and waits until it has caught up.
    fn replace(&self, node: usize) -> impl Future<Output = Result<()>> + Send {
        async move { Err(format!("node {node} cannot be replaced here").into()) }
    }
    /// Handles a command that [`serve()`] does not recognize.
    fn handle_command(&self, command: &Value) -> impl Future<Output = Result<Value>> + Send {
        async move { Err(format!("{command}: no such command").into()) }
    }
}

/// One client of one node, which waits for each answer.
pub trait Caller: Send + 'static {
    /// Writes one row of [`ROW_BYTES`], in a transaction of its own.
    fn write(&mut self, row: Vec<u8>) -> impl Future<Output = Result<()>> + Send;
    /// Writes several rows in one transaction.
    fn batch(&mut self, rows: Vec<Vec<u8>>) -> impl Future<Output = Result<()>> + Send;
    /// Reads one row by its id.
    fn read(&mut self, level: &str, id: i64) -> impl Future<Output = Result<()>> + Send;
    /// Makes the counters up to `count`.
    fn make_counters(&mut self, count: i64) -> impl Future<Output = Result<()>> + Send {
        async move { Err(format!("no {count} counters here").into()) }
    }
    /// Adds one to a counter by one statement.
    fn add(&mut self, counter: i64) -> impl Future<Output = Result<()>> + Send {
        async move { Err(format!("no counter {counter} here").into()) }
    }
    /// Adds one to a counter in a transaction that reads it and then writes it.
    fn read_and_add(&mut self, counter: i64) -> impl Future<Output = Result<()>> + Send {
        async move { Err(format!("no counter {counter} here").into()) }
    }
    /// Opens a transaction that has read a counter, and keeps it open as long as the caller lives.
    fn stay_open(&mut self, counter: i64) -> impl Future<Output = Result<()>> + Send {
        async move { Err(format!("no counter {counter} here").into()) }
    }
}
