//! Runs the SQL of the native API, on connections of the bundled SQLite that use the replicating
//! VFS.
//!
//! A session has a [`Connection`] of its own, on which all of SQLite works. Queries and
//! transactions borrow one from a [`Pool`], and the leader runs everybody's single writes on one
//! ([`Connection::run_batch`]). SQL on such a shared connection must leave no state behind, and SQL
//! from the network is limited further: see [`Scope`] and [`Origin`].
//!
//! This is an internal crate with no stable API. Applications use the `quorumlite` crate.

#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]
#![warn(unreachable_pub)]
#![allow(missing_docs, reason = "only what `quorumlite` re-exports is public API")]

mod access;
mod admission;
mod audit;
mod authorizer;
mod batch;
mod bind;
mod cache;
mod connection;
mod copy;
mod deferred;
mod dump;
mod error;
mod failed_step;
mod fork;
mod functions;
mod guards;
mod hooks;
mod inspect;
mod main_file;
mod memory;
mod offline;
mod per_database;
mod plain_file;
mod policy;
mod pool;
mod prepared;
mod program;
mod row_changes;
mod schema;
mod settings;
#[cfg(unix)]
mod spare_stack;
mod sql;
mod stack;
mod step;
mod unknown_name;
mod user_defined;

pub use access::{Access, Control};
pub use admission::{Deadline, DescriptorPermit, Patience, Permit, Turn, Turns};
pub use batch::{Ran, Request};
pub use connection::{
    AttachedUse, Connection, Cursor, INLINE_TIMEOUT, Limits, MAX_INLINE_BYTES, MAX_RESULT_BYTES,
    Outcome, initialize,
};
pub use copy::with_sequences;
pub use deferred::{Clock, Deferred, InsertedKeys, WrittenRows};
pub use error::{database_locked, deferred_violation, locate, sqlite_error, write_in_query};
pub use hooks::timed_out;
pub use inspect::{ColumnInfo, Schema, StatementInfo, integrity_check, quick_check};
pub use per_database::PerDatabase;
pub use plain_file::prepare_plain_file;
pub use policy::{Origin, Scope};
pub use pool::{Pool, Pooled, Read};
pub use program::Length;
pub use row_changes::{
    ChangedTable, Column, Footprint, MAX_CHANGED_ROWS, Reapplied, Recording, RowChange, RowChanges,
};
pub use settings::sqlite_defaults;
pub use sql::*;
pub use stack::with_stack;
pub use step::{Digest, Observed, Step, digest_error};
pub use unknown_name::UnknownName;
pub use user_defined::Aggregate;

/// The version of the bundled SQLite, such as `3.54.1`.
pub fn version() -> &'static str {
    rusqlite::version()
}
