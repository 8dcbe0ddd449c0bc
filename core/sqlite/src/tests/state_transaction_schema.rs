//! Speculative execution with changes to the schema and to the planner statistics.

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::Statement;

use super::state_support::*;
use super::state_transactions::{AT, begin, integer, run, soon, step, transaction};
use crate::apply::step::{Observed, Step, StepKind, digest_error};

/// Reloading the schema inside a transaction clears SQLite's schema-changed flag, so the cached
/// schema survives a rollback.
#[test]
fn a_rolled_back_schema_is_not_cached() {
    let add = "ALTER TABLE t ADD COLUMN b";
    let taken = "INSERT INTO t(a) VALUES (1)";
    let first = || entry(1, vec![command(1, 1, 0, &["CREATE TABLE t(a UNIQUE)", taken])]);
    // The last entry fails without a savepoint, so the whole batch is rolled back and rerun.
    let unique = "UNIQUE constraint failed: t.a";
    let unique = Error::new(ErrorKind::Constraint, "SQLITE_CONSTRAINT_UNIQUE", unique);
    let failed = Observed { error: Some(digest_error(&unique)), ..Observed::default() };
    let steps = [Observed::default(), failed, Observed::default()];
    let steps = steps.map(|seen| Step { seen, ..Step::default() }).to_vec();
    let statements = [add, taken, "UPDATE t SET b = 1"].map(Statement::from).to_vec();
    let executed = [
        first(),
        entry(2, vec![transaction(2, statements, steps)]),
        entry(3, vec![command(1, 3, 0, &[taken])]),
    ];
    // The same without a transaction.
    let batch = [
        first(),
        entry(2, vec![command(1, 2, 0, &[add, "ANALYZE", taken])]),
        entry(3, vec![command(1, 3, 0, &[add])]),
    ];
    for (log, fails) in [(executed, [false, true]), (batch, [true, false])] {
        let (mut together, mut apart, mut restarts) =
            (Replica::new(), Replica::new(), Replica::new());
        for entry in &log {
            apart.apply(entry.clone());
            restarts.apply(entry.clone());
            restarts = restarts.reopen();
        }
        together.apply(log[0].clone());
        let results = together.writer.apply(log[1..].to_vec()).unwrap();
        assert_eq!([results[0][0].is_err(), results[1][0].is_err()], fails, "{results:?}");
        assert_eq!(together.state(), restarts.state());
        assert_eq!(apart.state(), restarts.state());
    }
}

/// SQLite identifies schemas by version numbers, which may coincide.
#[test]
fn a_rolled_back_schema_does_not_affect_the_next_transaction() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    let snapshot = begin(&r.db).unwrap();
    run(&snapshot, &"CREATE TABLE u(a, b)".into()).unwrap().outcome.unwrap();
    // This clears SQLite's schema-changed flag.
    snapshot.savepoint(soon(), &Cancel::new()).unwrap();
    snapshot.rollback_to_savepoint(soon(), &Cancel::new()).unwrap();
    assert_eq!(integer(&snapshot, "SELECT count(a) FROM u"), 0);
    drop(snapshot);
    r.execute(&["CREATE TABLE u(b, a)"]).unwrap();
    r.execute(&["INSERT INTO u VALUES (1, 2)"]).unwrap();
    assert_eq!(integer(&begin(&r.db).unwrap(), "SELECT a FROM u"), 2);
}

/// In the stale schema, the statistics tables are missing or have other root pages.
#[test]
fn statistics_are_not_loaded_with_a_stale_schema() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    let snapshot = begin(&r.db).unwrap();
    run(&snapshot, &"CREATE TABLE u(a)".into()).unwrap().outcome.unwrap();
    assert_eq!(integer(&snapshot, "SELECT count(*) FROM t"), 0);
    drop(snapshot);
    r.execute(&["ANALYZE"]).unwrap();
    assert_eq!(integer(&begin(&r.db).unwrap(), "SELECT count(*) FROM t"), 0);
}

/// Which row comes first depends on the plan, and that on the statistics.
#[test]
fn a_transaction_plans_with_the_statistics_that_replicas_have() {
    const FIRST: &str = "SELECT id FROM t WHERE a = 1 AND b = 1 LIMIT 1";
    // Asserts that apply returns the same row as speculative execution.
    fn first(r: &mut Replica) -> i64 {
        let statement = Statement::from(FIRST);
        let executed = run(&begin(&r.db).unwrap(), &statement).unwrap();
        let index = r.writer.applied().index() + 1;
        let steps = vec![step((&statement, &executed))];
        r.apply(entry(index, vec![transaction(index, vec![statement], steps)])).remove(0).unwrap();
        executed.outcome.unwrap().rows.values()[0][0].as_i64().unwrap()
    }
    let fill = |a: &str, b: &str| {
        format!(
            "INSERT INTO t(a, b) WITH RECURSIVE n(i) AS (SELECT 10 UNION ALL SELECT i + 1 FROM n LIMIT 500) \
             SELECT {a}, {b} FROM n"
        )
    };
    let mut r = Replica::new();
    r.execute(&[
        "CREATE TABLE t(id INTEGER PRIMARY KEY, a, b, x, y)",
        "CREATE INDEX t_a ON t(a, x)",
        "CREATE INDEX t_b ON t(b, y)",
    ])
    .unwrap();
    let (many_a, many_b) = (fill("i", "1"), fill("1", "i"));
    for (rows, expected) in [(&many_b, 2), (&many_a, 1), (&many_b, 2)] {
        let two = "INSERT INTO t(a, b, x, y) VALUES (1, 1, 1, 2), (1, 1, 2, 1)";
        r.execute(&["DELETE FROM t", two, rows, "ANALYZE"]).unwrap();
        assert_eq!(first(&mut r), expected);
    }
    // Statistics from a rolled-back transaction are discarded.
    let snapshot = begin(&r.db).unwrap();
    for sql in ["DELETE FROM t WHERE id > 2", &many_a, "ANALYZE"] {
        run(&snapshot, &sql.into()).unwrap().outcome.unwrap();
    }
    drop(snapshot);
    assert_eq!(first(&mut r), 2);
}

/// The planner caches statistics after a schema change, and some replicas reload them on a
/// rollback.
#[test]
fn replicas_plan_identically_after_a_change_of_the_schema() {
    let setup = [
        "CREATE VIRTUAL TABLE v USING fts5(a)",
        "DROP TABLE v",
        "CREATE TABLE t(k INTEGER PRIMARY KEY, a, b)",
        "CREATE INDEX ta ON t(a)",
        "CREATE INDEX tab ON t(a, b)",
        "CREATE TABLE u(k INTEGER PRIMARY KEY, b)",
        "CREATE INDEX ub ON u(b)",
        "CREATE TABLE log(x, y)",
        "INSERT INTO t WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 10) \
         SELECT i, i % 2, i % 5 FROM n",
        "INSERT INTO u WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 2000) \
         SELECT i, i % 5 FROM n",
        "ANALYZE",
    ];
    let mut running = Replica::new();
    let mut restarted = Replica::new();
    for replica in [&mut running, &mut restarted] {
        setup[..2].iter().for_each(|sql| drop(replica.execute(&[sql]).unwrap()));
    }
    // The new connection has never used a virtual table.
    let mut restarted = restarted.reopen();
    for replica in [&mut running, &mut restarted] {
        setup[2..].iter().for_each(|sql| drop(replica.execute(&[sql]).unwrap()));
    }
    let changes = [
        "ALTER TABLE log RENAME y TO yy",
        "INSERT INTO log SELECT t.k, u.k FROM t, u WHERE t.b = u.b",
    ];
    let unseen = Step {
        holds_after: None,
        repeats: Default::default(),
        answers: None,
        act: StepKind::Run,
        timestamp_us: AT.0,
        seed: AT.1,
        seen: Observed::default(),
        tables: Vec::new(),
    };
    for replica in [&mut running, &mut restarted] {
        let statements = changes.iter().map(|sql| Statement::from(*sql)).collect();
        let command = transaction(100, statements, vec![unseen.clone(), unseen.clone()]);
        replica.apply(entry(100, vec![command]))[0].as_ref().unwrap();
    }
    assert_eq!(running.tables(), restarted.tables());
}

/// ANALYZE must be compiled with sampling enabled, or it writes out of bounds.
#[test]
fn a_transaction_analyzes_a_table() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a PRIMARY KEY, b)"]).unwrap();
    let fill = "INSERT INTO t WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 100) SELECT i, i FROM n";
    r.execute(&[fill]).unwrap();
    let snapshot = begin(&r.db).unwrap();
    for sql in ["ANALYZE t", "ANALYZE sqlite_autoindex_t_1", "ANALYZE", "ANALYZE t"] {
        run(&snapshot, &sql.into()).unwrap().outcome.unwrap();
    }
    assert_eq!(integer(&snapshot, "SELECT count(*) FROM sqlite_stat1"), 1);
}

/// Rolling back to a savepoint resets the cached schema only if the schema-changed flag is set.
#[test]
fn a_savepoint_rollback_restores_the_schema() {
    for (change, after) in [
        ("ALTER TABLE t ADD COLUMN c", "INSERT INTO t VALUES (3)"),
        ("ALTER TABLE t ADD COLUMN c", "ALTER TABLE t ADD COLUMN c"),
        ("CREATE TABLE x(a)", "ALTER TABLE t RENAME TO x"),
        ("CREATE TABLE x(a)", "CREATE TABLE x(a, b)"),
    ] {
        let act = |act| Step { act, ..Step::default() };
        let statements =
            ["INSERT INTO t VALUES (1)", "", change, "SELECT 1", ""].map(Statement::from);
        let steps =
            [StepKind::Run, StepKind::Savepoint, StepKind::Run, StepKind::Run, StepKind::RollBack]
                .map(act)
                .to_vec();
        let log = [
            entry(1, vec![command(1, 1, 0, &["CREATE TABLE t(a)"])]),
            // Another command follows in the same entry.
            entry(
                2,
                vec![transaction(2, statements.to_vec(), steps), command(1, 3, 0, &["SELECT 2"])],
            ),
            entry(3, vec![command(1, 4, 0, &[after])]),
        ];
        let (mut together, mut apart) = (Replica::new(), Replica::new());
        let all = together.writer.apply(log.to_vec()).unwrap();
        let each: Vec<_> = log.iter().map(|entry| apart.apply(entry.clone())).collect();
        assert!(all.iter().flatten().all(Result::is_ok), "{change}, {after}: {all:?}");
        assert_eq!(format!("{all:?}"), format!("{each:?}"));
        assert_eq!(together.tables(), apart.tables());
    }
    // And during speculative execution.
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    let snapshot = begin(&r.db).unwrap();
    snapshot.savepoint(soon(), &Cancel::new()).unwrap();
    for sql in ["CREATE TABLE x(a)", "SELECT 1 FROM x"] {
        run(&snapshot, &sql.into()).unwrap().outcome.unwrap();
    }
    snapshot.rollback_to_savepoint(soon(), &Cancel::new()).unwrap();
    run(&snapshot, &"CREATE TABLE x(a, b)".into()).unwrap().outcome.unwrap();
}

/// Reusing the statement compiled for the read-only check would skip the check of column names.
#[test]
fn speculative_execution_refuses_random_column_names() {
    let mut r = Replica::new();
    let view = "CREATE VIEW v AS SELECT 1 AS a, 1 AS a, 1 AS a, 1 AS a, 1 AS a, 1 AS a, 1 AS a";
    r.execute(&[view]).unwrap();
    let snapshot = begin(&r.db).unwrap();
    for sql in ["CREATE TABLE x AS SELECT * FROM v", "PRAGMA table_info(v)"] {
        let error = run(&snapshot, &sql.into()).unwrap().outcome.unwrap_err();
        assert_eq!(error.code(), "SQL_DUPLICATE_COLUMNS", "{sql}");
    }
}
