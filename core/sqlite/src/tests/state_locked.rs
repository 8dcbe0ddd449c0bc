//! The commands of the write lock's holders, in any batching and across restarts.

use quorumlite_base::statement::Statement;

use super::state_support::{Replica, at, command, entry};
use crate::{Command, Entry, EntryKind, Locked, Step, WRITE_LOCK_FEATURE_VERSION};

const A: u64 = 1 << 63;
const B: u64 = A + 1;
/// The data version after the schema, at index 2.
const START: u64 = 2 << 16;
const INSERT: &str = "INSERT INTO t VALUES (1)";

fn write(sql: &str) -> Command {
    command(1, 0, 0, &[sql])
}

fn locked(base: u64, version: u64, chunks: u32) -> Locked {
    let decode = |sql: &[u8]| {
        Ok(([Statement::from(str::from_utf8(sql).unwrap())].into(), vec![Step::default()]))
    };
    Locked { base, version, chunks, used_steps: 0, chunk: None, decode }
}

fn commit(locked: Locked, sql: &str) -> Command {
    Command { locked: Some(Box::new(locked)), steps: vec![Step::default()], ..write(sql) }
}

fn chunk(locked: Locked, sql: &'static str) -> Command {
    Command {
        locked: Some(Box::new(Locked { chunk: Some(sql.into()), ..locked })),
        ..command(1, 0, 0, &[])
    }
}

fn raise(index: u64) -> Entry {
    Entry { position: at(index), kind: EntryKind::FeatureVersion(WRITE_LOCK_FEATURE_VERSION) }
}

/// Applies the commands in one transaction, and on another replica with a restart after each.
/// Checks which of them succeed, and the number of rows in the end.
fn check(commands: Vec<(Command, bool)>, rows: i64) {
    let schema = ["CREATE TABLE t(a NOT NULL)", "CREATE VIRTUAL TABLE r USING rtree(id, x, y)"];
    let mut log = vec![raise(1), entry(2, vec![command(2, 1, 0, &schema)])];
    let mut expected = vec![true];
    for (sequence, (command, succeeds)) in (3..).zip(commands) {
        log.push(entry(sequence, vec![Command { sequence, ..command }]));
        expected.push(succeeds);
    }
    let (mut together, mut apart) = (Replica::new(), Replica::new());
    let results = together.writer.apply(log.clone()).unwrap();
    assert_eq!(results.iter().flatten().map(Result::is_ok).collect::<Vec<_>>(), expected);
    for entry in log {
        apart.writer.apply(vec![entry]).unwrap();
        apart = apart.reopen();
    }
    assert_eq!(together.state(), apart.state());
    assert_eq!(together.db.data_version(), apart.db.data_version());
    assert_eq!(together.count("t"), rows);
}

#[test]
fn a_commit_needs_its_base_version() {
    let (first, second) = (locked(START, A, 0), commit(locked(A, B, 0), INSERT));
    let (good, bad) = (commit(first.clone(), INSERT), "INSERT INTO t VALUES (NULL)");
    check(vec![(good.clone(), true), (write(bad), false), (second.clone(), true)], 2);
    check(vec![(good, true), (write(INSERT), true), (second.clone(), false)], 2);
    check(vec![(commit(first, bad), false), (second, false)], 0);
}

#[test]
fn chunks_take_effect_only_with_their_own_complete_commit() {
    let part = |version, number| (chunk(locked(START, version, number), INSERT), true);
    let end = |succeeds| (commit(locked(START, A, 2), INSERT), succeeds);
    check(vec![part(A, 0), part(A, 1), end(true)], 3);
    check(vec![part(A, 0), end(false)], 0);
    check(vec![part(A, 0), part(B, 0), part(B, 1), end(false)], 0);
    check(vec![part(A, 0), part(A, 1), (write(INSERT), true), end(false)], 1);
    let rolls_back = write("INSERT OR ROLLBACK INTO t VALUES (NULL)");
    check(vec![part(A, 0), part(A, 1), (rolls_back, false), end(true)], 3);
    let fails_in_an_rtree = write("INSERT INTO r VALUES (1, 0, 1), (1, 0, 1)");
    check(vec![part(B, 0), (fails_in_an_rtree, false), part(A, 0), part(A, 1), end(true)], 3);
}

#[test]
fn the_upgrade_changes_the_data_version_for_all_earlier_writes() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    assert_eq!(r.db.data_version(), 0, "older builds do not track it");
    r.apply(raise(2));
    assert_ne!(r.reopen().db.data_version(), 0);
}
