//! SQLite as the state machine: the only folder that names rusqlite. One writer applies commands
//! deterministically, many readers answer queries, checkpoints and page images are ours.
//!
//! This is an internal crate with no stable API. Applications use the `quorumlite` crate.

#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]
#![warn(unreachable_pub)]
#![allow(missing_docs, reason = "only what `quorumlite` re-exports is public API")]

mod allocator;
mod apply;
mod build;
pub mod callbacks;
mod connection;
mod database;
mod determinism;
mod dump;
mod error;
#[cfg(unix)]
mod fork;
mod in_memory;
mod internal;
mod levels;
mod limits;
mod memory;
mod overlay;
mod preflight;
mod program;
mod read;
mod storage;
mod text;

#[cfg(test)]
mod tests;

pub use apply::answers::Answers;
pub use apply::brake::Hold;
pub use apply::carried::{
    DEFER_FOREIGN_KEYS, FOREIGN_KEYS_OFF, FOREIGN_KEYS_ON, last_insert_rowid_is, location,
};
pub use apply::command::{Command, CommandResult};
pub use apply::compile::{DEEP_STACK, too_complex};
pub use apply::execute::StatementOutcome;
pub use apply::foreign_keys::FOREIGN_KEYS_HOLD;
pub use apply::halt::{ApplyPace, Longest, halted_in};
pub use apply::keys::Key;
pub use apply::leases;
pub use apply::meta::{Applied, Position};
pub use apply::record::result_dropped;
pub use apply::step::{Act, Seen, Step, digest, digest_error};
pub use apply::writer::{Entry, EntryKind, Writer};
pub use build::{fingerprint, version};
pub use database::Database;
pub use determinism::precheck::refuse_early;
pub use dump::dump;
pub use error::multiple_statements;
pub use levels::{FIRST_LEVEL, Levels};
pub use limits::limit;
pub use overlay::footprint::Footprint;
pub use overlay::trial::Tried;
pub use read::calling::Influence;
pub use read::catalog::journal_mode;
pub use read::counted::Counted;
pub use read::describe::{ColumnInfo, StatementInfo, first_statement};
pub use read::lossy::Lossy;
pub use read::queue::Place;
pub use read::readers::Readers;
pub use read::running::Running;
pub use read::snapshot::{Guest, Snapshot};
pub use read::stream::{Pace, RowSource};
pub use read::temporary::call::{TemporaryCall, TemporaryOutcome};
pub use read::temporary::names::Scope;
pub use read::temporary::tables::TemporaryTables;
pub use storage::adopt::content;
pub use storage::check::check_database;
pub use storage::checkpoint_policy::{CheckpointPolicy, INTERVAL as CHECKPOINT_INTERVAL};
pub use storage::copy::{check_copy, leave_room, vacuum_copy};
pub use storage::image::{Image, verify_image};
pub use storage::load::{LoadAct, LoadStep, PIECE as LOAD_PIECE};
pub use text::{
    after_blanks, complete_statements, first_keyword, identifier, mentions, split_first, tokens,
    verb,
};
