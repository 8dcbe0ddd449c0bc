//! Change feeds across rollbacks and reruns, and at their size limits.

use quorumlite_base::changes::{ChangeOp, Commit, FeedOptions};
use quorumlite_base::statement::Statement;
use quorumlite_base::value::Value;

use super::state_support::{Replica, at, code, command, entry};
use crate::runtime::budget::Budget;
use crate::{
    Command, CommandResult, Entry, EntryKind, FEEDS_FEATURE_VERSION, Step, StepKind, feeds,
};

pub(super) fn enable_feeds(index: u64) -> Entry {
    Entry { position: at(index), kind: EntryKind::FeatureVersion(FEEDS_FEATURE_VERSION) }
}

/// Creates a feed with a snapshot, of all tables if none is listed.
pub(super) fn create(name: &str, tables: &[&str], max_bytes: u64) -> Statement {
    let tables = (!tables.is_empty()).then(|| tables.iter().map(|&t| t.to_owned()).collect());
    let options = FeedOptions { tables, snapshot: true, max_bytes: Some(max_bytes), webhook: None };
    feeds::create(name, &options, "cluster").unwrap()
}

pub(super) fn single(index: u64, statement: Statement) -> Entry {
    let statements = [statement].into();
    entry(index, vec![Command { statements, ..command(index.into(), 1, 0, &[]) }])
}

fn run(r: &mut Replica, statement: Statement) -> CommandResult {
    let index = r.writer.applied().index() + 1;
    r.apply(single(index, statement)).remove(0)
}

/// A replica at index 4 with the table `t(a)`, and the feed `f` at position 1.
fn with_feed(max_bytes: u64) -> Replica {
    let mut r = Replica::new();
    r.apply(enable_feeds(1));
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    r.execute(&["INSERT INTO t VALUES (0)"]).unwrap();
    run(&mut r, create("f", &[], max_bytes)).unwrap();
    r
}

fn commits(r: &Replica, after: u64) -> Vec<Commit> {
    r.db.feed_records("f", after, usize::MAX).unwrap()
}

fn insert(rows: u32, value: &str) -> String {
    format!(
        "INSERT INTO t(a) WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n \
         LIMIT {rows}) SELECT {value} FROM n"
    )
}

#[test]
fn a_savepoint_discards_spilled_changes_and_restores_the_columns() {
    let mut r = with_feed(3 << 20);
    let (kept, too_many) = (insert(15, "zeroblob(100000)"), insert(40, "zeroblob(100001)"));
    let sql: [&str; 6] =
        [&kept, "", "ALTER TABLE t ADD b", &too_many, "", "INSERT INTO t VALUES (7)"];
    let mut steps = vec![Step::default(); sql.len()];
    (steps[1].act, steps[4].act) = (StepKind::Savepoint, StepKind::RollBack);
    r.apply(entry(5, vec![Command { steps, ..command(5, 1, 0, &sql) }])).remove(0).unwrap();

    let commits = commits(&r, 1);
    let chunks: Vec<_> = commits.iter().map(|commit| (commit.position, commit.last)).collect();
    assert_eq!(chunks, (2..=9u64).map(|position| (position, position == 9)).collect::<Vec<_>>());
    let rows: Vec<_> =
        commits.into_iter().flat_map(|c| c.changes).map(|c| c.after.unwrap()).collect();
    assert!(rows == r.query("SELECT a FROM t WHERE rowid > 1"));
}

#[test]
fn a_change_may_exceed_the_size_limit_of_a_row() {
    let mut r = with_feed(1 << 30);
    r.execute(&["UPDATE t SET a = zeroblob(8500000)"]).unwrap();
    r.execute(&["UPDATE t SET a = zeroblob(8500001)"]).unwrap();
    let change = r.db.feed_records("f", 2, 1).unwrap().remove(0).changes.remove(0);
    assert!(change.before == Some(vec![Value::Blob(vec![0; 8_500_000])]));
    assert!(change.after == Some(vec![Value::Blob(vec![0; 8_500_001])]));
}

#[test]
fn a_command_that_runs_again_is_recorded_once() {
    let mut r = with_feed(1 << 20);
    r.execute(&["PRAGMA quorumlite_write_steps = 1000000"]).unwrap();
    // Some count needs more than half of the budget, and so a second run.
    for (position, count) in (1..).zip((1..).map(|i| i * 15_000)) {
        let slow = format!("{} WHERE i = 0", insert(count, "i"));
        let result = r.execute(&["INSERT INTO t VALUES (1)", &slow]);
        let ops: Vec<_> =
            commits(&r, position).iter().flat_map(|c| &c.changes).map(|c| c.op).collect();
        if result.is_err() {
            assert_eq!((code(&result), ops.len()), ("SQL_TOO_LONG", 0));
            assert!(position > 2);
            break;
        }
        assert_eq!(ops, [ChangeOp::Insert]);
    }
}

#[test]
fn rolling_back_the_first_feed_removes_the_hook() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a NOT NULL)", &insert(5000, "i")]).unwrap();
    // Too little for deleting row by row.
    Budget::inject(Some(3000));
    let results = r.writer.apply(vec![
        single(2, "DELETE FROM t".into()),
        enable_feeds(3),
        single(4, create("f", &[], 1 << 20)),
        single(5, "INSERT OR ROLLBACK INTO t VALUES (NULL)".into()),
    ]);
    Budget::inject(None);
    let succeeded: Vec<_> = results.unwrap().iter().flatten().map(Result::is_ok).collect();
    assert_eq!(succeeded, [true, true, false]);
}

#[test]
fn only_unacknowledged_changes_count_toward_the_limit() {
    let mut r = with_feed(1500);
    let write = insert(1, "zeroblob(1000)");
    for position in 2..5 {
        r.execute(&[&write]).unwrap();
        let (hash, version) = (r.state().content.0, r.db.data_version());
        run(&mut r, feeds::acknowledge("f", position, None)).unwrap();
        assert_ne!(r.state().content.0, hash);
        assert_eq!((r.db.data_version(), r.db.watch_feeds().borrow()[0].bytes), (version, 0));
    }
    r.execute(&[&write]).unwrap();
    r.execute(&[&write]).unwrap();
    assert_eq!(r.db.feed_records("f", 4, 1).unwrap_err().code(), "CONFIG_FEED_LOST");

    run(&mut r, feeds::drop("f")).unwrap();
    assert_eq!(code(&run(&mut r, create("f", &[], 1500))), "CONFIG_FEED");
    run(&mut r, create("f", &[], 1 << 20)).unwrap();
    assert!(commits(&r, 0)[0].position > 5);
}
