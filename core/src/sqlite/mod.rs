//! SQLite as the state machine: the only folder that names rusqlite. One writer applies commands
//! deterministically, many readers answer queries, checkpoints and page images are ours.

mod allocator;
mod apply;
mod build;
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

pub(crate) use apply::answers::Answers;
pub(crate) use apply::brake::Hold;
pub(crate) use apply::carried::{
    DEFER_FOREIGN_KEYS, FOREIGN_KEYS_OFF, FOREIGN_KEYS_ON, last_insert_rowid_is, location,
};
pub(crate) use apply::command::{Command, CommandResult};
pub(crate) use apply::compile::{DEEP_STACK, too_complex};
pub(crate) use apply::execute::StatementOutcome;
pub(crate) use apply::foreign_keys::FOREIGN_KEYS_HOLD;
pub(crate) use apply::halt::{ApplyPace, Longest, halted_in};
pub(crate) use apply::keys::Key;
pub(crate) use apply::leases;
pub(crate) use apply::meta::{Applied, Position};
pub(crate) use apply::record::result_dropped;
pub(crate) use apply::step::{Act, Seen, Step, digest, digest_error};
pub(crate) use apply::writer::{Entry, EntryKind, Writer};
pub(crate) use build::fingerprint;
pub use build::version;
pub(crate) use database::Database;
pub(crate) use determinism::precheck::refuse_early;
pub(crate) use dump::dump;
pub(crate) use error::multiple_statements;
pub(crate) use levels::{FIRST_LEVEL, Levels};
pub(crate) use overlay::footprint::Footprint;
pub(crate) use overlay::trial::Tried;
pub(crate) use read::calling::Influence;
pub(crate) use read::catalog::journal_mode;
pub(crate) use read::counted::Counted;
pub(crate) use read::describe::first_statement;
pub use read::describe::{ColumnInfo, StatementInfo};
pub(crate) use read::lossy::Lossy;
pub(crate) use read::queue::Place;
pub(crate) use read::readers::Readers;
pub(crate) use read::running::Running;
pub(crate) use read::snapshot::{Guest, Snapshot};
pub(crate) use read::stream::{Pace, RowSource};
pub(crate) use read::temporary::call::{TemporaryCall, TemporaryOutcome};
pub(crate) use read::temporary::names::Scope;
pub(crate) use read::temporary::tables::TemporaryTables;
pub(crate) use storage::adopt::content;
pub(crate) use storage::check::check_database;
pub(crate) use storage::checkpoint_policy::{CheckpointPolicy, INTERVAL as CHECKPOINT_INTERVAL};
pub(crate) use storage::copy::{check_copy, leave_room, vacuum_copy};
pub(crate) use storage::image::{Image, verify_image};
pub(crate) use storage::load::{LoadAct, LoadStep, PIECE as LOAD_PIECE};
pub use text::complete_statements;
pub(crate) use text::{
    after_blanks, first_keyword, identifier, mentions, split_first, tokens, verb,
};
