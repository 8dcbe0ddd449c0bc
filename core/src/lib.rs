//! Replicated SQLite inside your application, for high availability without a database server.
//!
//! A [`Node`] runs SQLite and Raft in this process. Alone, it is an embedded database that needs no
//! network. In a [cluster](Node::open), every node has a full replica to read from, and a write
//! returns once a majority of the voters has it on disk.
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
//! | To | Use |
//! |---|---|
//! | write | [`Database::execute`], [`Database::execute_batch`], [`Database::enqueue`] |
//! | read | [`Database::query`], [`Database::query_stream`] |
//! | read and write atomically | [`Database::transaction`], [`Database::session`] |
//! | react to changes | [`Database::watch`], [`Database::feed`] |
//! | change the schema | [`Database::migrate`] |
//! | give each user a database | [`Node::create_database`], [`Node::database`], [`Node::migrate_databases`] |
//! | run a job on one node at a time | [`Node::lock`] |
//! | back up and restore | [`Database::backup`], [`Database::load`], [`Config::backups`] |
//! | monitor the cluster | [`Node::status`], [`Node::events`], [`Node::on_statement`] |
//! | do all that without Tokio | [`blocking::Connection`] |
//! | test a failover | [`testing::TestCluster`] |
//!
//! # Errors and cancellation
//!
//! Every failure is an [`Error`]. The "Errors" sections name its [`ErrorKind`], such as `Busy`, and
//! sometimes its [code](Error::code), such as `BUSY_LIMIT`. `docs/reference/errors.md` lists all
//! codes.
//!
//! Dropping the future of a read stops the read. Dropping the future of a write only stops the
//! wait: **the write may still be applied**.
//!
//! # Other SQLite libraries
//!
//! A program that uses sqlx, Diesel, SeaORM or rusqlite keeps its queries, and calls
//! [`replicate()`] first. `docs/concepts/processes.md` describes the node's threads, signals and
//! files.

#![warn(clippy::missing_errors_doc)]
#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]
#![cfg_attr(not(test), forbid(unsafe_code))]

mod api;
mod backend;
pub mod blocking;
mod connection;
mod handle;
pub mod host;
mod ipc;
mod local;
mod open;
mod options;
mod server;
#[cfg(test)]
mod tests;
#[doc(hidden)]
pub mod tool;

pub use api::backup::{
    Backup, BackupFormat, BackupOptions, BackupProgress, BackupStep, BackupSummary, LoadOptions,
    Upload,
};
pub use api::database::{Database, Outbox, OutboxRow, OutboxWrite, TemporaryFeed};
pub use api::feed::Feed;
pub use api::http::console::Console;
pub use api::lock::{Lock, LockHolder, LockOptions};
pub use api::migration::{
    MigrateOptions, Migration, MigrationReport, MigrationStep, Migrations, Migrator,
};
pub use api::node::Node;
pub use api::offline::{accept_move, check, recover_lost_quorum, sign_out};
pub use api::replicate::{replicate, replicate_with};
pub use api::script::ScriptSummary;
pub use api::session::{Session, SessionOptions};
pub use api::sql_handle::Executed;
#[doc(hidden)]
pub use api::sql_handle::SqlHandle;
pub use api::transaction::{Attempts, Transaction};
pub use api::watch::Watch;
pub use api::{driver, http, testing};
pub use backend::statement_hook::StatementEvent;
pub use connection::row_stream::RowStream;
pub use connection::{TransactionMode, TransactionOptions, TransactionResult};
pub use handle::write_queue::QueuedWrite;
pub use options::{ReadOptions, WriteOptions};
pub use quorumlite_archive::{Backups, Restore, Restored, StoredBackup};
pub use quorumlite_base::cancel::Cancel;
pub use quorumlite_base::changes::{Change, ChangeOp, Commit, FeedOptions, Webhook, WebhookFormat};
pub use quorumlite_base::consistency::Consistency;
pub use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
pub use quorumlite_base::events::{Event, EventKind, EventStream};
pub use quorumlite_base::problem::{Problem, ProblemCode, ProblemSeverity};
pub use quorumlite_base::role::Role;
pub use quorumlite_base::settings::{ConnectionSetting, ConnectionSettings};
pub use quorumlite_base::statement::{ExecuteResult, Params, Row, Rows, Statement};
pub use quorumlite_base::status::{
    ContentHash, FeedInfo, Member, MigrationProgress, SnapshotProgress, Status,
};
pub use quorumlite_base::token::{Rights, TokenInfo};
pub use quorumlite_base::value::Value;
pub use quorumlite_base::voter_policy::VoterPolicy;
pub use quorumlite_base::{named_params, params};
pub use quorumlite_cluster::check::{CheckReport, Finding, Severity};
pub use quorumlite_cluster::config::Config;
pub use quorumlite_cluster::recover::Recovery;
pub use quorumlite_sqlite::{
    Aggregate, ColumnInfo, StatementInfo, complete_statements, version as sqlite_version,
};
pub use quorumlite_transport::Security;

/// Compiles the programs of the guide.
#[cfg(doctest)]
#[doc = include_str!("../../docs/tutorials/getting-started-rust.md")]
struct GettingStarted;

/// The hooks of `core/sim`.
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod simulation {
    pub use quorumlite_base::env::simulation::*;
    pub use quorumlite_base::error::ConflictCause;

    /// The components of an open node in this process, for the calls that other processes make.
    pub fn core(node: &crate::Node) -> Option<std::sync::Arc<quorumlite_cluster::ClusterCore>> {
        node.backend.local()?.core().ok().cloned()
    }
}
