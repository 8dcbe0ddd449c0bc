//! Test helpers: replicas, log entries and state comparison.

use std::time::{Duration, Instant};

use quorumlite_base::error::Result;
use quorumlite_base::statement::Statement;
use quorumlite_base::value::Value;
use rusqlite::Connection;
use tempfile::TempDir;

use crate::apply::command::Command;
use crate::apply::entry::{Entry, EntryKind};
use crate::apply::writer::Writer;
use crate::exec::connection;
use crate::state::dedup::{DedupTable, Limits};
use crate::state::meta::{Applied, Position};
use crate::state::record::CommandResult;
use crate::storage::database::Database;

pub(super) struct Replica {
    pub dir: TempDir,
    pub db: Database,
    pub writer: Writer,
    limits: Limits,
}

impl Replica {
    pub(super) fn new() -> Replica {
        Replica::with_limits(Limits::default())
    }

    pub(super) fn with_limits(limits: Limits) -> Replica {
        Replica::open(tempfile::tempdir().unwrap(), limits)
    }

    pub(super) fn open(dir: TempDir, limits: Limits) -> Replica {
        let (db, writer) = Database::open_with(dir.path(), limits).unwrap();
        Replica { dir, db, writer, limits }
    }

    /// Simulates a process crash: drops the replica without closing it, then reopens it.
    pub(super) fn reopen(self) -> Replica {
        let Replica { dir, db, writer, limits } = self;
        drop((db, writer));
        Replica::open(dir, limits)
    }

    pub(super) fn apply(&mut self, entry: Entry) -> Vec<CommandResult> {
        self.writer.apply(vec![entry]).unwrap().remove(0)
    }

    /// Applies one command of a fresh client at the next index.
    pub(super) fn execute(&mut self, sql: &[&str]) -> CommandResult {
        let index = self.writer.applied().index() + 1;
        self.apply(entry(index, vec![command(u128::from(index) << 64, 1, 0, sql)])).remove(0)
    }

    pub(super) fn query(&self, sql: &str) -> Vec<Vec<Value>> {
        self.try_query(sql).unwrap()
    }

    pub(super) fn try_query(&self, sql: &str) -> Result<Vec<Vec<Value>>> {
        let deadline = Instant::now() + Duration::from_secs(30);
        let (rows, _) = self.db.readers().query(&Statement::from(sql), deadline)?;
        Ok(rows.into_values())
    }

    pub(super) fn count(&self, table: &str) -> i64 {
        self.query(&format!("SELECT count(*) FROM {table}"))[0][0].as_i64().unwrap()
    }

    /// The content and log metadata, which must be equal on replicas that applied the same entries.
    pub(super) fn state(&self) -> State {
        let conn = connection::open_reader(&self.db.shared.files.main).unwrap();
        State {
            content: self.db.content_hash().unwrap(),
            applied: Applied::load(&conn).unwrap(),
            kept: DedupTable::load(&conn, self.limits).unwrap().kept(&conn),
            keys: keys(&conn),
        }
    }

    /// Every row of every user table, to show where replicas differ.
    pub(super) fn tables(&self) -> Vec<String> {
        let names = self.query(
            "SELECT name, sql FROM sqlite_schema WHERE type = 'table' \
             AND name NOT LIKE '~_quorumlite~_%' ESCAPE '~' ORDER BY 1",
        );
        let mut all = Vec::new();
        for name in names {
            for row in self.query(&format!("SELECT * FROM \"{}\"", name[0].as_str().unwrap())) {
                all.push(format!("{name:?}: {row:?}"));
            }
        }
        all
    }

    /// Checks that the in-memory deduplication table matches the stored one.
    pub(super) fn check_memory(&self) {
        let conn = connection::open_reader(&self.db.shared.files.main).unwrap();
        let rebuilt = DedupTable::load(&conn, self.limits).unwrap();
        assert!(
            rebuilt.same_as(&self.writer.dedup),
            "in memory {:#?}\nrebuilt {rebuilt:#?}",
            self.writer.dedup
        );
    }
}

/// The rows of both idempotency key tables; empty if no command had a key.
fn keys(conn: &Connection) -> Vec<String> {
    let mut all = Vec::new();
    for table in ["_quorumlite_key_order", "_quorumlite_keys"] {
        let Ok(mut statement) = conn.prepare(&format!("SELECT * FROM {table}")) else { continue };
        let columns = statement.column_count();
        let mut rows = statement.query([]).unwrap();
        while let Some(row) = rows.next().unwrap() {
            let values = (0..columns).map(|i| row.get::<_, rusqlite::types::Value>(i).unwrap());
            all.push(format!("{:?}", values.collect::<Vec<_>>()));
        }
    }
    all
}

#[derive(Debug, PartialEq)]
pub(super) struct State {
    pub content: (String, u64),
    pub applied: Applied,
    pub kept: Vec<String>,
    /// The stored idempotency keys.
    pub keys: Vec<String>,
}

pub(super) fn at(index: u64) -> Position {
    Position { term: 1, index }
}

pub(super) fn entry(index: u64, commands: Vec<Command>) -> Entry {
    timed(index, index as i64 * 1_000_000, commands)
}

pub(super) fn timed(index: u64, timestamp_us: i64, commands: Vec<Command>) -> Entry {
    Entry { position: at(index), kind: EntryKind::Commands { timestamp_us, commands } }
}

pub(super) fn command(client: u128, sequence: u64, acked_below: u64, sql: &[&str]) -> Command {
    Command {
        client,
        sequence,
        acked_below,
        seed: sequence,
        statements: sql.iter().map(|s| Statement::from(*s)).collect(),
        steps: Vec::new(),
        key: None,
        outbox: None,
        device: None,
        fence: None,
        locked: None,
    }
}

pub(super) fn code(result: &CommandResult) -> &str {
    result.as_ref().unwrap_err().code()
}
