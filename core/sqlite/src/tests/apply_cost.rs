//! Benchmarks apply against plain SQLite (optimized builds only): `make bench-apply`.
//!
//! QUORUMLITE_LOAD selects workloads by a substring of their name. QUORUMLITE_ROUNDS sets how often
//! each runs.

use std::time::{Duration, Instant};

use quorumlite_base::statement::{Params, Statement};
use quorumlite_base::value::Value;
use rusqlite::Connection;

use super::state_support::*;
use crate::apply::command::Command;
use crate::apply::entry::{Entry, EntryKind};
use crate::runtime::budget::Budget;

/// Rounds alternate, so that machine noise affects both sides equally.
const ROUNDS: u64 = 30;

struct Workload {
    name: &'static str,
    /// Takes one parameter: a unique number.
    sql: &'static str,
    /// Statements per transaction in plain SQLite, and per log entry.
    per_transaction: u64,
    transactions: u64,
    /// Statements per command. A command is atomic.
    per_command: u64,
}

const SCHEMA: &[&str] = &[
    "CREATE TABLE t(id INTEGER PRIMARY KEY, name TEXT, at TEXT DEFAULT CURRENT_TIMESTAMP)",
    "CREATE INDEX tn ON t(name)",
    "CREATE TABLE big(id INTEGER PRIMARY KEY, a, b)",
    "INSERT INTO big WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 20000) \
     SELECT i, i % 100, 'row ' || i FROM n",
    "CREATE TABLE scattered(id INTEGER PRIMARY KEY, v)",
    // Multiplying by an odd number scatters the keys without collisions.
    "INSERT INTO scattered WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 400000) \
     SELECT (i * 2654435761) % 4294967296, 'value of a row ' || i FROM n",
];

const WORKLOADS: &[Workload] = &[
    Workload {
        name: "a row, each in a transaction of its own",
        sql: "INSERT INTO t(id, name) VALUES (?1, 'name ' || ?1)",
        per_transaction: 1,
        transactions: 200,
        per_command: 1,
    },
    Workload {
        name: "a row, 64 in a transaction",
        sql: "INSERT INTO t(id, name) VALUES (?1, 'name ' || ?1)",
        per_transaction: 64,
        transactions: 10,
        per_command: 1,
    },
    Workload {
        name: "a row, 512 in a transaction",
        sql: "INSERT INTO t(id, name) VALUES (?1, 'name ' || ?1)",
        per_transaction: 512,
        transactions: 2,
        per_command: 1,
    },
    Workload {
        name: "a batch of 100 rows, each in a transaction of its own",
        sql: "INSERT INTO t(id, name) VALUES (?1, 'name ' || ?1)",
        per_transaction: 100,
        transactions: 10,
        per_command: 100,
    },
    Workload {
        name: "an update of 200 rows, 8 in a transaction",
        sql: "UPDATE big SET b = ?1 WHERE a = ?1 % 100",
        per_transaction: 8,
        transactions: 3,
        per_command: 1,
    },
    Workload {
        name: "1000 rows by INSERT ... SELECT",
        sql: "INSERT INTO t(name) SELECT b || ?1 FROM big LIMIT 1000",
        per_transaction: 1,
        transactions: 5,
        per_command: 1,
    },
    Workload {
        name: "an update of 5000 rows, 2 in a batch",
        sql: "UPDATE big SET b = ?1 WHERE id % 4 = ?1 % 4",
        per_transaction: 2,
        transactions: 1,
        per_command: 2,
    },
    Workload {
        name: "a row at a random place of 400,000, 1000 in a transaction",
        sql: "INSERT INTO scattered VALUES ((?1 * 2654435761) % 4294967296, 'value of a row ' || ?1)",
        per_transaction: 1000,
        transactions: 10,
        per_command: 1,
    },
];

/// The schema that `load` needs. The large table is slow to create.
fn schema(load: &Workload) -> Vec<&'static str> {
    let is_needed = |sql: &&str| !sql.contains("scattered") || load.sql.contains("scattered");
    SCHEMA.iter().copied().filter(is_needed).collect()
}

fn plain(schema: &[&str]) -> (tempfile::TempDir, Connection) {
    crate::runtime::allocator::install();
    let dir = tempfile::tempdir().unwrap();
    let conn = Connection::open(dir.path().join("plain.db")).unwrap();
    conn.execute_batch(
        "PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA wal_autocheckpoint = 0",
    )
    .unwrap();
    schema.iter().for_each(|sql| conn.execute_batch(sql).unwrap());
    (dir, conn)
}

fn run_plain(
    conn: &Connection,
    load: &Workload,
    numbers: &mut impl Iterator<Item = u64>,
) -> Duration {
    let begin = Instant::now();
    for _ in 0..load.transactions {
        conn.prepare_cached("BEGIN IMMEDIATE").unwrap().execute([]).unwrap();
        let run = |sql: &str| conn.prepare_cached(sql).unwrap().execute([]).unwrap();
        for (i, number) in (0..load.per_transaction).zip(numbers.by_ref()) {
            if load.per_command > 1 && i % load.per_command == 0 {
                run("SAVEPOINT batch");
            }
            conn.prepare_cached(load.sql).unwrap().execute([number as i64]).unwrap();
            if load.per_command > 1 && (i + 1) % load.per_command == 0 {
                run("RELEASE batch");
            }
        }
        run("COMMIT");
    }
    begin.elapsed()
}

fn statement(load: &Workload, number: u64) -> Statement {
    Statement::new(load.sql, Params::Positional(vec![Value::Integer(number as i64)]))
}

fn run_ours(r: &mut Replica, load: &Workload, numbers: &mut impl Iterator<Item = u64>) -> Duration {
    let first = r.writer.applied().index() + 1;
    let entries: Vec<Entry> = (first..first + load.transactions)
        .map(|index| Entry {
            position: at(index),
            kind: EntryKind::Commands {
                timestamp_us: 1_000_000,
                commands: (0..load.per_transaction / load.per_command)
                    .map(|_| {
                        let numbers: Vec<u64> =
                            numbers.by_ref().take(load.per_command as usize).collect();
                        Command {
                            client: 1,
                            sequence: numbers[0],
                            acked_below: numbers[0].saturating_sub(512),
                            seed: numbers[0],
                            statements: numbers.into_iter().map(|n| statement(load, n)).collect(),
                            steps: Vec::new(),
                            key: None,
                            outbox: None,
                            device: None,
                            fence: None,
                            locked: None,
                        }
                    })
                    .collect(),
            },
        })
        .collect();
    let begin = Instant::now();
    for entry in entries {
        let results = r.writer.apply(vec![entry]).unwrap();
        assert!(results.iter().flatten().all(Result::is_ok));
    }
    begin.elapsed()
}

fn median(times: &mut [Duration]) -> f64 {
    times.sort();
    times[times.len() / 2].as_secs_f64() * 1e6
}

#[test]
fn cost_of_applying() {
    let only = std::env::var("QUORUMLITE_LOAD").unwrap_or_default();
    let rounds = std::env::var("QUORUMLITE_ROUNDS").map_or(ROUNDS, |n| n.parse().unwrap());
    for load in WORKLOADS.iter().filter(|load| load.name.contains(&only)) {
        let schema = schema(load);
        let (_dir, conn) = plain(&schema);
        let mut ours = Replica::new();
        ours.execute(&schema).unwrap();
        let (mut left, mut right) = (1_000_000.., 1_000_000..);
        let (mut plain_times, mut our_times) = (Vec::new(), Vec::new());
        for _ in 0..rounds {
            plain_times.push(run_plain(&conn, load, &mut left));
            our_times.push(run_ours(&mut ours, load, &mut right));
        }
        let statements = (load.per_transaction * load.transactions) as f64;
        let (plain, ours) = (median(&mut plain_times), median(&mut our_times));
        println!(
            "{:<42} plain {:>8.2} us, applied {:>8.2} us a statement, ratio {:.2}",
            load.name,
            plain / statements,
            ours / statements,
            ours / plain
        );
    }
}

/// Writes that are expensive in different ways.
const EXPENSIVE_WRITES: &[(&str, &str)] = &[
    ("a counter", "INSERT INTO one SELECT count(*) FROM n"),
    ("rows of a number", "INSERT INTO one SELECT i FROM n"),
    ("rows of a text", "INSERT INTO one SELECT 'the text of row ' || i FROM n"),
    ("rows one by one through a trigger", "INSERT INTO k0 SELECT i FROM n LIMIT 2000"),
    ("rows of a table without rowids", "INSERT INTO w SELECT i FROM n"),
    ("rows at random places", "INSERT INTO p SELECT (i * 2654435761) % 4294967296, i FROM n"),
    ("rows in four indexes", "INSERT INTO x SELECT i, i % 7, -i, i * 7919 % 1000003, i FROM n"),
    ("updates", "UPDATE u SET b = b + 1"),
    ("updates of an index", "UPDATE u SET a = a * 7919 % 1000003"),
    ("a sort", "INSERT INTO one SELECT b FROM u ORDER BY a * 7919 % 1000003 LIMIT 1"),
    ("a join by index", "INSERT INTO one SELECT count(*) FROM u l JOIN u r ON l.b = r.a"),
    ("sums", "INSERT INTO one SELECT sum(a * 3 + b) FROM u"),
    ("rows of a full-text index", "INSERT INTO f SELECT 'some words ' || i FROM n LIMIT 100000"),
    ("deletes", "DELETE FROM u WHERE a % 2"),
];

/// Measures the time of a million budget steps for each kind of write.
#[test]
fn time_of_steps() {
    let mut r = Replica::new();
    let mut schema: Vec<String> = [
        "CREATE TABLE one(v)",
        "CREATE TABLE w(i PRIMARY KEY) WITHOUT ROWID",
        "CREATE TABLE p(i INTEGER PRIMARY KEY, v)",
        "CREATE TABLE x(a, b, c, d, e)",
        "CREATE INDEX xa ON x(a)",
        "CREATE INDEX xb ON x(b)",
        "CREATE INDEX xc ON x(c)",
        "CREATE INDEX xd ON x(d)",
        "CREATE TABLE u(a, b)",
        "CREATE INDEX ua ON u(a)",
        "CREATE VIRTUAL TABLE f USING fts5(words)",
        "CREATE VIEW n AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 500000) \
         SELECT i FROM n",
        "INSERT INTO u SELECT i, i FROM n",
    ]
    .map(String::from)
    .to_vec();
    schema.extend((0..=8).map(|i| format!("CREATE TABLE k{i}(x)")));
    schema.extend((0..8).map(|i| {
        let next = format!("INSERT INTO k{} VALUES (new.x);", i + 1);
        format!("CREATE TRIGGER g{i} AFTER INSERT ON k{i} BEGIN {next} {next} END")
    }));
    schema.iter().for_each(|sql| _ = r.execute(&[sql]).unwrap());
    for (name, sql) in EXPENSIVE_WRITES {
        Budget::used();
        let begin = Instant::now();
        r.execute(&[sql]).unwrap();
        let (time, steps) = (begin.elapsed().as_secs_f64(), Budget::used() as f64 / 1e6);
        println!("{name:<36} {steps:>7.1} million steps, {:>6.2} ms for one", time * 1e3 / steps);
    }
}
