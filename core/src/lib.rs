//! SQLite that lives inside the application and keeps a quorum of copies.
//!
//! A [`Node`] runs Raft and SQLite in this process. Alone, it is an embedded database that needs no
//! network. With [`Config::listen`] it is a member of a cluster: every write is on disk on a
//! majority of the voters when [`Node::execute`] returns, and every node has a full copy to read
//! from.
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
//! [`Node::watch`] returns a query's result again whenever it changes.
//!
//! The database file belongs to the node: another SQLite library that opens it meanwhile, in this
//! process or another one, finds it locked. What else the crate does in a process is in
//! `docs/embedding.md`; see also [`host`].
//!
//! A write that is cancelled (its future dropped) is not undone: it may still be applied. A read
//! ends, here or on the node that carries it out; see also [`Cancel`].

#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]
#![cfg_attr(not(test), forbid(unsafe_code))]

mod backend;
mod backup;
mod bulk;
pub mod driver;
mod feed;
pub mod host;
pub mod http;
mod local;
mod lock;
mod migration;
mod node;
mod offline;
mod open;
mod protocol;
mod remote;
mod row_stream;
mod script;
mod server;
mod session;
mod sql_text;
#[cfg(test)]
mod tests;
mod transaction;
mod vacuum;
mod watch;
mod write_queue;

pub use backup::{
    Backup, BackupFormat, BackupOptions, BackupProgress, BackupStep, BackupSummary, LoadOptions,
    Upload,
};
pub use feed::Feed;
pub use local::{ReadOptions, WriteOptions};
pub use lock::{Lock, LockHolder, LockOptions};
pub use migration::{
    MigrateOptions, Migration, MigrationReport, MigrationStep, Migrations, Migrator,
};
pub use node::{AdminCommand, Console, Node, Outbox, OutboxWrite, TemporaryFeed};
pub use offline::{check, recover_lost_quorum};
pub use quorumlite_base::cancel::Cancel;
pub use quorumlite_base::changes::{Change, ChangeOp, Commit, FeedOptions, Webhook, WebhookFormat};
pub use quorumlite_base::consistency::Consistency;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub use quorumlite_base::env::simulation;
pub use quorumlite_base::error::{Error, ErrorKind, Result};
pub use quorumlite_base::events::{Event, EventKind, EventStream};
pub use quorumlite_base::role::Role;
pub use quorumlite_base::settings::{ConnectionSetting, ConnectionSettings};
pub use quorumlite_base::statement::{ExecuteResult, Params, Row, Rows, Statement};
pub use quorumlite_base::status::{
    ContentHash, FeedInfo, Halted, Member, SnapshotProgress, Status,
};
pub use quorumlite_base::token::{Rights, TokenInfo};
pub use quorumlite_base::value::Value;
pub use quorumlite_base::voter_policy::VoterPolicy;
pub use quorumlite_base::{named_params, params};
pub use quorumlite_cluster::archive::{Backups, Restore, Restored, StoredBackup};
pub use quorumlite_cluster::check::{CheckReport, Finding, Severity};
pub use quorumlite_cluster::config::Config;
pub use quorumlite_cluster::recover::Recovery;
/// User-defined functions and other callbacks of a session.
///
/// ```
/// # use quorumlite::{Callbacks, Config, Node, Value};
/// # #[tokio::main(flavor = "multi_thread")]
/// # async fn main() -> quorumlite::Result<()> {
/// # let node = Node::open(Config::new(":memory:")).await?;
/// let session = node.session(Default::default())?;
/// session.set_callbacks(Callbacks::default().function("bits", Some(1), true, |arguments| {
///     Ok(arguments[0].as_i64().map_or(Value::Null, |n| Value::Integer(n.count_ones().into())))
/// }));
/// let result = session.execute("SELECT bits(7)", ()).await?;
/// assert_eq!(result.rows().values(), [[Value::Integer(3)]]);
/// # node.close().await
/// # }
/// ```
pub use quorumlite_sqlite::callbacks::Callbacks;
pub use quorumlite_sqlite::callbacks::{Action, Aggregate, Authorization};
pub use quorumlite_sqlite::{
    ColumnInfo, StatementInfo, complete_statements, version as sqlite_version,
};
pub use quorumlite_transport::Security;
pub use row_stream::RowStream;
pub use script::ScriptSummary;
pub use session::{Session, SessionOptions, first_row_only};
pub use transaction::{
    Attempts, Transaction, TransactionMode, TransactionOptions, TransactionResult,
};
pub use watch::Watch;
pub use write_queue::QueuedWrite;

/// Compiles the programs of the guide.
#[cfg(doctest)]
#[doc = include_str!("../../docs/getting-started-rust.md")]
struct GettingStarted;
