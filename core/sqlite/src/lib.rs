//! SQLite as a replicated state machine: one writer applies commands deterministically, and a pool
//! of readers answers queries. This is the only crate that uses rusqlite.
//!
//! Each module imports only those before it: `sql`, `runtime`, `vfs`, `functions`, `policy`,
//! `state`, `exec`, `feeds`, `speculative`, `read`, `watchdog`, `storage`, `apply`.
//!
//! A *local failure* (disk, memory, corruption) may differ between nodes, so it pauses or stops the
//! node instead of becoming a result. A *cold* connection has empty caches, as after a restart.
//!
//! This is an internal crate with no stable API. Applications use the `quorumlite` crate.

#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]
#![warn(unreachable_pub)]
#![allow(
    missing_docs,
    clippy::len_without_is_empty,
    reason = "only what `quorumlite` re-exports is public API"
)]

mod apply;
mod build;
mod exec;
mod feature_versions;
pub mod feeds;
mod functions;
mod policy;
mod read;
mod runtime;
mod speculative;
mod sql;
mod state;
mod storage;
mod vfs;
mod watchdog;

#[cfg(test)]
mod tests;

pub use apply::command::Command;
pub use apply::entry::{Entry, EntryKind};
pub use apply::import::{content, file_hash};
pub use apply::load_step::{CHUNK as LOAD_CHUNK, LoadAction, LoadStep};
pub use apply::locked::{Chunk, Locked};
pub use apply::scratch::{ScratchSummary, run_on_scratch};
pub use apply::step::{Observed, Step, StepKind, digest, digest_error};
pub use apply::writer::Writer;
pub use build::{engine, fingerprint, platform_fingerprint, version};
pub use exec::compile::too_complex;
pub use exec::cursor::{StatementOutcome, limit_results, lossy_text};
pub use exec::describe::{ColumnInfo, StatementInfo};
pub use exec::directives::{
    DEFER_FOREIGN_KEYS, FOREIGN_KEYS_OFF, FOREIGN_KEYS_ON, is_directive,
    last_insert_rowid_directive, location,
};
pub use exec::extensions::load_extension;
pub use exec::fence::{self, Fence};
pub use exec::foreign_keys::ASSERT_FOREIGN_KEYS;
pub use exec::leases;
pub use exec::maintenance::Maintenance;
pub use exec::packed::Repeats;
pub use exec::precheck::precheck_statements;
pub use exec::recorded_calls::RecordedCalls;
pub use exec::tokens;
pub use exec::with_callbacks::CallbackEffect;
pub use feature_versions::{
    COMPATIBILITY_FEATURE_VERSION, DEVICES_FEATURE_VERSION, FEEDS_FEATURE_VERSION,
    FENCING_FEATURE_VERSION, FIRST_FEATURE_VERSION, FeatureVersions, MAINTENANCE_FEATURE_VERSION,
    PAGES_FEATURE_VERSION, READ_LEASES_FEATURE_VERSION, WRITE_LOCK_FEATURE_VERSION,
};
pub use policy::catalog::journal_mode;
pub use policy::refusals::sqlite_error;
pub use read::admission::ReadKind;
pub use read::permits::Permit;
pub use read::readers::Readers;
pub use read::snapshot::{Snapshot, SnapshotReader};
pub use read::stream::{RowSource, StreamTimeouts};
pub use read::temporary::names::Scope;
pub use read::temporary::tables::TemporaryTables;
pub use read::temporary_call::{TemporaryCall, TemporaryOutcome};
pub use runtime::active_read::ActiveRead;
pub use runtime::callbacks;
pub use runtime::context::ChangeCounters;
pub use runtime::health::{Condition, Health};
pub use runtime::limits::limit;
pub use runtime::stack::DEEP_STACK;
pub use speculative::dependency::{Dependencies, Dependency};
pub use speculative::executor::{RunOptions, SpeculativeOutcome};
pub use speculative::read_set::ReadSet;
pub use speculative::spool::{Backpressure, Spool, SpoolWriter};
pub use sql::{
    ScriptStatement, Statements, Verb, after_blanks, complete_statements, dropped_table,
    first_keyword, first_row_only, first_statement, identifier, invalid_script,
    is_independent_of_transaction, is_query, mentions, multiple_statements, offset_in, outermost,
    parameterized, quote, shadow_tables, split_first, tokens, unfinished_script, unquote,
    unreadable_script, verb,
};
pub use state::catalog::Catalog;
pub use state::keys::Key;
pub use state::meta::{Applied, Engine, Position};
pub use state::outboxes::OutboxPosition;
pub use state::record::{CommandResult, result_dropped};
pub use state::storage_pragmas::NEXT_AUTO_VACUUM;
pub use storage::check::check_database;
pub use storage::checkpoint_policy::{CheckpointPolicy, INTERVAL as CHECKPOINT_INTERVAL};
pub use storage::copy::{check_copy, check_free_space, vacuum_copy};
pub use storage::database::Database;
pub use storage::digests::{DigestSource, Reference};
pub use storage::dump::dump;
pub use storage::image::{Image, ImageRequest, catalog_of, verify_image};
pub use storage::plain_file::prepare_plain_file;
pub use storage::space::no_space;
pub use storage::usage::Usage;
pub use vfs::disk_full::is_disk_full;
pub use watchdog::commit_guard::Hold;
pub use watchdog::crash_marker::halted_in;
pub use watchdog::monitor::{ApplyMonitor, CommandTimer};
