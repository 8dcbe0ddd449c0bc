//! SQLite that lives inside the application and keeps a quorum of copies.
//!
//! A [`Node`] runs Raft and SQLite in this process. Alone, it is an embedded database that needs no
//! network. With [`Config::listen`] it is a member of a cluster: every write is on disk on a majority
//! of the voters when [`Node::execute`] returns, and every node has a full copy to read from.
//!
//! ```
//! use quorumlite::{Config, Node, params};
//!
//! # #[tokio::main(flavor = "multi_thread")]
//! # async fn main() -> quorumlite::Result<()> {
//! # let dir = tempfile::tempdir().unwrap();
//! # let path = dir.path();
//! let node = Node::open(Config::new(path)).await?;
//! node.execute("CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT)", ()).await?;
//! let ann = node.execute("INSERT INTO person(name) VALUES (?)", params!["ann"]).await?;
//! assert_eq!(ann.last_insert_rowid, 1);
//! for row in node.query("SELECT id, name FROM person", ()).await?.iter() {
//!     println!("{:?} {:?}", row[0], row.get("name"));
//! }
//! node.close().await?;
//! # Ok(())
//! # }
//! ```
//!
//! A cluster takes an address and a secret that all its nodes share; the first node has no `join`:
//!
//! ```no_run
//! # use quorumlite::{Config, Node};
//! # async fn cluster() -> quorumlite::Result<()> {
//! let first = Config::new("data/n1").listen("10.0.0.1:7001").secret("a long random text");
//! let second = Config::new("data/n2")
//!     .listen("10.0.0.2:7001")
//!     .join(["10.0.0.1:7001"])
//!     .secret("a long random text");
//! # Node::open(first).await?; Node::open(second).await?; Ok(()) }
//! ```
//!
//! [`Node::transaction`] reads, decides and writes, on any node, and holds nobody up.
//!
//! The database file belongs to the node: another SQLite library that opens it meanwhile, in this process or
//! another one, finds it locked. What else the crate does in a process is in `docs/embedding.md`; see also
//! [`host`].
//!
//! A write that is cancelled (its future dropped) is not undone: it may still be applied. A read ends, here
//! or on the node that carries it out; see also [`Cancel`].

#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]

#[cfg(not(target_pointer_width = "64"))]
compile_error!(
    "quorumlite needs a 64-bit target: SQLite computes differently with 32-bit pointers (full-text \
     indexes are written at other rows), so the replicas of a cluster would differ"
);

mod archive;
#[doc(hidden)]
pub mod attach;
mod backup;
mod boxed;
mod callbacks;
mod cancel;
mod check;
mod cluster;
mod config;
mod consensus;
mod disk;
mod env;
mod error;
mod events;
#[cfg(test)]
mod fuzz;
pub mod host;
mod lock;
mod log;
mod metrics;
mod migration;
mod node;
mod node_members;
mod node_status;
#[cfg(test)]
mod node_tests;
#[cfg(test)]
mod node_tests_failure;
#[cfg(test)]
mod node_tests_keys;
#[cfg(test)]
mod node_tests_levels;
#[cfg(test)]
mod node_tests_members;
#[cfg(test)]
mod node_tests_queue;
#[cfg(test)]
mod node_tests_reads;
#[cfg(test)]
mod node_tests_serializable;
#[cfg(test)]
mod node_tests_sessions;
#[cfg(test)]
mod node_tests_status;
#[cfg(test)]
mod node_tests_streams;
mod private;
mod proto;
mod recover;
mod row_stream;
mod script;
mod session;
mod sqlite;
mod statement;
mod status;
mod sync;
mod transaction;
mod transport;
mod value;
mod voter_policy;
mod write_queue;

pub use archive::{Backups, Restore, Restored, StoredBackup};
pub use backup::{Backup, BackupProgress, BackupStep, Upload};
pub use backup::{BackupFormat, BackupOptions, BackupSummary, LoadOptions};
pub use callbacks::{Action, Aggregate, Authorization, Callbacks};
pub use cancel::Cancel;
pub use check::{CheckReport, Finding, Severity, check};
pub use config::{Config, Consistency, Role, Security};
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub use env::simulation;
pub use error::{Error, ErrorKind, Result};
pub use events::{Event, EventKind, EventStream};
pub use lock::{Lock, LockHolder, LockOptions};
pub use migration::{
    MigrateOptions, Migration, MigrationReport, MigrationStep, Migrations, Migrator,
};
pub use node::{Node, ReadOptions, WriteOptions};
pub use recover::{Recovery, recover_lost_quorum};
pub use row_stream::RowStream;
pub use script::ScriptSummary;
pub use session::{Session, SessionOptions, first_row_only};
pub use sqlite::{ColumnInfo, StatementInfo, complete_statements, version as sqlite_version};
pub use statement::{ExecuteResult, Params, Row, Rows, Statement};
pub use status::{ContentHash, Halted, Member, SnapshotProgress, Status};
pub use transaction::{
    Attempts, Transaction, TransactionMode, TransactionOptions, TransactionResult,
};
pub use value::Value;
pub use voter_policy::VoterPolicy;
pub use write_queue::QueuedWrite;

/// Compiles the programs of the guide.
#[cfg(doctest)]
#[doc = include_str!("../../docs/getting-started-rust.md")]
struct GettingStarted;
