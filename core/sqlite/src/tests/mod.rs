//! Tests of the state machine, by concern: `engine_*` for connections and statements,
//! `state_*` for applying, checkpoints and images.

use crate::runtime::limits;
#[cfg(not(debug_assertions))]
mod apply_cost;
mod engine_bounds;
mod engine_catalog;
mod engine_content_hash;
mod engine_determinism;
mod engine_disk_full;
mod engine_explain;
mod engine_forbidden;
mod engine_functions;
mod engine_long_instructions;
mod engine_memory;
mod engine_more_functions;
mod engine_percentiles;
mod engine_plans;
mod engine_readers;
mod engine_statements;
mod engine_streams;
mod engine_strings;
mod engine_texts;
mod engine_vectors;
mod engine_wal_writes;
mod state_ahead;
mod state_alter;
mod state_apply;
mod state_byte_level;
mod state_checksums;
mod state_connection_caches;
mod state_copy;
mod state_digests;
mod state_external_content;
mod state_feature_versions;
mod state_feeds;
mod state_foreign_keys;
mod state_image;
mod state_keys;
mod state_large_writes;
mod state_locked;
mod state_modules;
mod state_outboxes;
mod state_protected_reads;
mod state_repair;
mod state_schema_text;
#[cfg(any(windows, target_os = "linux", target_vendor = "apple"))]
mod state_second_user;
mod state_splits;
mod state_support;
mod state_switches;
mod state_transaction_schema;
mod state_transactions;
mod state_vacuum;
mod state_views;
mod state_void;

use quorumlite_base::error::Error;
use quorumlite_base::statement::Statement;
use quorumlite_base::value::Value;
use rusqlite::Connection;

use crate::exec::connection::{open_reader, open_writer};
use crate::exec::cursor::StatementOutcome;
use crate::exec::{compile, execute, precheck};
use crate::runtime::accounts::LIMIT_DIVISOR;
use crate::runtime::budget::Budget;
use crate::runtime::command_context::CommandContext;
use crate::runtime::error::Failure;
use crate::runtime::{budget, command_context};

/// A writer connection and its temporary directory.
struct Engine {
    conn: Connection,
    path: std::path::PathBuf,
    _dir: tempfile::TempDir,
}

impl Engine {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("engine.replica");
        let conn = open_writer(&path).unwrap();
        conn.execute_batch(
            "CREATE TABLE _quorumlite_meta(key TEXT PRIMARY KEY, value) WITHOUT ROWID; \
             CREATE TABLE _quorumlite_recent(log_index INTEGER PRIMARY KEY, results BLOB NOT NULL)",
        )
        .unwrap();
        Engine { conn, path, _dir: dir }
    }

    fn reader(&self) -> Connection {
        open_reader(&self.path).unwrap()
    }

    fn try_run(&self, statement: impl Into<Statement>) -> Result<StatementOutcome, Failure> {
        let _budget = Budget::begin(budget::DEFAULT_STEPS, true);
        execute::run(&self.conn, &statement.into(), limits::COMMAND_RESULT_LIMIT)
    }

    /// Runs a statement that must succeed.
    fn run(&self, statement: impl Into<Statement>) -> StatementOutcome {
        let statement = statement.into();
        let sql = statement.sql.clone();
        self.try_run(statement).unwrap_or_else(|failure| panic!("{sql}: {failure:?}"))
    }

    /// Runs a statement that must fail the same way on every node.
    fn refused(&self, statement: impl Into<Statement>) -> Error {
        let statement = statement.into();
        let sql = statement.sql.clone();
        match self.try_run(statement) {
            Err(Failure::Statement(error)) => error,
            other => panic!("{sql}: {other:?}"),
        }
    }

    /// Runs a statement as a command of its own: with a clock, a seed and fresh counters.
    fn command(&self, context: CommandContext, sql: &str) -> StatementOutcome {
        let _guard = command_context::enter(context);
        execute::reset_connection_state(&self.conn, true).unwrap();
        self.run(sql)
    }

    fn values(&self, sql: &str) -> Vec<Vec<Value>> {
        self.run(sql).rows.into_values()
    }

    fn one(&self, sql: &str) -> Value {
        self.values(sql).remove(0).remove(0)
    }
}

/// The error of a read.
fn read_error(engine: &Engine, sql: &str) -> Error {
    match execute::read(&engine.reader(), &sql.into()) {
        Err(Failure::Statement(error)) => error,
        other => panic!("{sql}: {other:?}"),
    }
}

fn text(value: &str) -> Value {
    Value::from(value)
}
