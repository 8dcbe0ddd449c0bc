//! Speculative execution: snapshot isolation, agreement with apply, and eviction.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use proptest::prelude::*;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::Statement;
use quorumlite_base::value::Value;

use super::state_splits::{SCHEMA, statement};
use super::state_support::*;
use crate::apply::command::Command;
use crate::apply::step::{Observed, Step, StepKind, digest, digest_error};
use crate::read::admission::ReadKind;
use crate::read::readers::Readers;
use crate::read::snapshot::Snapshot;
use crate::speculative::executor::SpeculativeOutcome;
use crate::storage::database::Database;

pub(super) fn soon() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

pub(super) fn begin(db: &Database) -> Result<Snapshot> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let permit = runtime.block_on(db.readers().admit(ReadKind::Snapshot, soon()))?;
    db.readers().snapshot(true, soon(), &Cancel::new(), permit)
}

pub(super) const AT: (i64, u64) = (1_700_000_000_000_000, 7);

pub(super) fn run(snapshot: &Snapshot, statement: &Statement) -> Result<SpeculativeOutcome> {
    snapshot.run(statement, &Default::default(), AT, soon(), &Cancel::new())
}

pub(super) fn integer(snapshot: &Snapshot, sql: &str) -> i64 {
    let executed = run(snapshot, &sql.into()).unwrap();
    executed.outcome.unwrap().rows.values()[0][0].as_i64().unwrap()
}

/// A step whose caller observed every result.
pub(super) fn step((statement, executed): (&Statement, &SpeculativeOutcome)) -> Step {
    let seen = match &executed.outcome {
        Ok(outcome) => Observed {
            error: None,
            rows: Some(digest(statement, &outcome.rows)),
            rows_affected: Some(outcome.rows_affected),
            last_insert_rowid: Some(outcome.last_insert_rowid),
        },
        Err(error) => Observed { error: Some(digest_error(error)), ..Observed::default() },
    };
    Step { act: StepKind::Run, timestamp_us: AT.0, seed: AT.1, seen, ..Step::default() }
}

pub(super) fn transaction(index: u64, statements: Vec<Statement>, steps: Vec<Step>) -> Command {
    Command { statements: statements.into(), steps, ..command(u128::from(index) << 64, 1, 0, &[]) }
}

/// After a speculative ANALYZE, SQLite does not find `sqlite_stat4`, so a transaction that drops it
/// conflicts even without other writers.
fn executed() -> impl Strategy<Value = Statement> {
    let drops_statistics = |s: &Statement| s.sql.starts_with("DROP TABLE sqlite_stat");
    statement(true).prop_filter("no statistics are dropped", move |s| !drops_statistics(s))
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::with_cases(quorumlite_base::testing::fuzz::cases(64))
    })]

    /// No transaction conflicts without concurrent writers.
    #[test]
    fn apply_matches_speculative_execution(
        before in prop::collection::vec(statement(true), 0..12),
        transactions in prop::collection::vec(prop::collection::vec(executed(), 1..6), 1..5),
    ) {
        let mut r = Replica::new();
        r.execute(SCHEMA).unwrap();
        for statement in before {
            let index = r.writer.applied().index() + 1;
            let command = Command { statements: [statement].into(), ..command(u128::from(index) << 64, 1, 0, &[]) };
            _ = r.apply(entry(index, vec![command]));
        }
        for statements in transactions {
            let snapshot = begin(&r.db).unwrap();
            let executed: Result<Vec<_>> = statements.iter().map(|s| run(&snapshot, s)).collect();
            drop(snapshot);
            // A statement aborted the transaction.
            let Ok(executed) = executed else { continue };
            let steps: Vec<Step> = statements.iter().zip(&executed).map(step).collect();
            let index = r.writer.applied().index() + 1;
            let texts: Vec<_> = statements.iter().map(|s| s.sql.clone()).collect();
            let result = r.apply(entry(index, vec![transaction(index, statements, steps)])).remove(0);
            if let Err(error) = result {
                // Only a deferred foreign key waits for the commit.
                prop_assert_eq!(error.code(), "SQLITE_CONSTRAINT_FOREIGNKEY", "{}: {:?}", error, texts);
            }
        }
        r.check_memory();
    }
}

/// A transaction reads one snapshot while writes continue and the WAL grows to several regions, is
/// checkpointed and restarts.
#[test]
fn a_snapshot_is_stable_across_writes_and_checkpoints() {
    const ROWS: i64 = 3000;
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE account(id INTEGER PRIMARY KEY, balance INTEGER, pad BLOB)"])
        .unwrap();
    let fill = format!(
        "INSERT INTO account WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {ROWS}) \
         SELECT i, 100, zeroblob(3000) FROM n"
    );
    r.execute(&[&fill]).unwrap();
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let look = |i: i64| {
            let (db, done) = (r.db.clone(), &done);
            move || {
                let mut transactions = 0;
                while !done.load(Ordering::Relaxed) || transactions < 5 {
                    let snapshot = begin(&db).unwrap();
                    let sum = "SELECT sum(balance) FROM account";
                    let looked = (|| {
                        let executed = run(&snapshot, &sum.into())?;
                        let sum_before = executed.outcome?.rows.values()[0][0].clone();
                        assert_eq!(sum_before, Value::Integer(100 * ROWS));
                        let change = format!(
                            "UPDATE account SET balance = balance + 1 WHERE id % 500 = {i}"
                        );
                        run(&snapshot, &change.as_str().into())?.outcome?;
                        let executed = run(&snapshot, &sum.into())?;
                        let changed = ROWS / 500;
                        assert_eq!(
                            executed.outcome?.rows.values(),
                            [[Value::Integer(100 * ROWS + changed)]]
                        );
                        Ok::<_, Error>(())
                    })();
                    match looked {
                        Ok(()) => transactions += 1,
                        Err(error) => assert_eq!(error.code(), "CONFLICT_SNAPSHOT_GONE", "{error}"),
                    }
                }
            }
        };
        let threads = [1, 2, 3].map(|i| scope.spawn(look(i)));
        let db = r.db.clone();
        for round in 0..400 {
            // Many pages at a time, in one transaction.
            let (from, to) = (round * 7 % 60, round * 11 % 60);
            r.execute(&[
                &format!("UPDATE account SET balance = balance - 1 WHERE id % 60 = {from}"),
                &format!("UPDATE account SET balance = balance + 1 WHERE id % 60 = {to}"),
            ])
            .unwrap();
            match round % 100 {
                20 | 40 | 60 => _ = db.checkpoint().unwrap(),
                80 => _ = db.checkpoint_restart(Duration::from_millis(50)).unwrap(),
                99 => assert!(db.checkpoint_interrupting(Duration::from_millis(50)).unwrap()),
                _ => {}
            }
        }
        done.store(true, Ordering::Relaxed);
        for thread in threads {
            thread.join().unwrap();
        }
    });
    assert_eq!(r.query("SELECT sum(balance) FROM account"), [[Value::Integer(100 * ROWS)]]);
    assert_eq!(r.query("PRAGMA integrity_check"), [[Value::from("ok")]]);
}

#[test]
fn a_snapshot_yields_to_a_checkpoint_that_cannot_wait() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    let snapshot = begin(&r.db).unwrap();
    run(&snapshot, &"INSERT INTO t VALUES (1)".into()).unwrap().outcome.unwrap();
    r.execute(&["INSERT INTO t VALUES (2)"]).unwrap();
    std::thread::sleep(Duration::from_millis(30));
    // The snapshot now counts as long-running, so checkpoints do not wait for it.
    let begun = Instant::now();
    assert!(!r.db.checkpoint_truncate(Duration::from_secs(10)).unwrap());
    assert!(begun.elapsed() < Duration::from_secs(5));
    assert_eq!(integer(&snapshot, "SELECT sum(a) FROM t"), 1);
    assert!(r.db.checkpoint_interrupting(Duration::from_millis(10)).unwrap());
    assert_eq!(r.db.wal_bytes(), 0);
    let error = run(&snapshot, &"SELECT a FROM t".into()).unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Conflict, "CONFLICT_SNAPSHOT_GONE"));
    assert_eq!(r.db.readers().running(), 0);
    // The remaining handle does not block the next checkpoint.
    r.execute(&["INSERT INTO t VALUES (3)"]).unwrap();
    assert!(r.db.checkpoint_truncate(Duration::from_millis(10)).unwrap());
}

#[test]
fn abandoned_transactions_leave_no_connection_behind() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    for _ in 0..200 {
        let snapshot = begin(&r.db).unwrap();
        run(&snapshot, &"INSERT INTO t VALUES (1)".into()).unwrap().outcome.unwrap();
    }
    assert_eq!((r.db.readers().running(), r.db.readers().idle()), (0, 1));
    assert_eq!(r.count("t"), 0);
    assert!(r.db.checkpoint_truncate(Duration::from_millis(10)).unwrap());
    let held = begin(&r.db).unwrap();
    r.db.close();
    assert_eq!(run(&held, &"SELECT 1".into()).unwrap_err().code(), "CLOSED");
}

/// Opening a connection takes longer than a short transaction.
#[test]
fn the_pool_keeps_connections_while_demand_lasts() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    let idle_after = |transactions: usize| {
        let held: Vec<_> = (0..transactions).map(|_| begin(&r.db).unwrap()).collect();
        drop(held);
        r.execute(&["INSERT INTO t VALUES (1)"]).unwrap();
        assert!(r.db.checkpoint_truncate(Duration::from_secs(1)).unwrap());
        r.db.readers().idle()
    };
    assert_eq!([40, 40, 1].map(idle_after), [40, 40, 16]);
}

#[test]
fn spilled_pages_never_reach_the_database() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    let snapshot = begin(&r.db).unwrap();
    let much = "INSERT INTO t WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 5000) \
                SELECT zeroblob(20000) FROM n";
    run(&snapshot, &much.into()).unwrap().outcome.unwrap();
    assert_eq!(integer(&snapshot, "SELECT count(*) FROM t"), 5000);
    drop(snapshot);
    let snapshot = begin(&r.db).unwrap();
    assert_eq!(integer(&snapshot, "SELECT count(*) FROM t"), 0);
    drop(snapshot);
    r.execute(&[much]).unwrap();
    assert_eq!(r.count("t"), 5000);
    assert_eq!(r.query("PRAGMA integrity_check"), [[Value::from("ok")]]);
}

/// A fully checkpointed snapshot reads only the main file, because the WAL is overwritten.
#[test]
fn a_checkpointed_snapshot_survives_a_wal_restart() {
    const ROWS: i64 = 2000;
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(id INTEGER PRIMARY KEY, n INTEGER, pad BLOB)"]).unwrap();
    r.execute(&[&format!(
        "INSERT INTO t WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {ROWS}) \
         SELECT i, 1, zeroblob(3000) FROM n"
    )])
    .unwrap();
    let sum = "SELECT sum(n) FROM t";
    // Make the connection cache page positions in the old WAL.
    assert_eq!(integer(&begin(&r.db).unwrap(), sum), ROWS);
    assert!(r.db.checkpoint().unwrap().complete);
    let snapshot = begin(&r.db).unwrap();
    for _ in 0..3 {
        r.execute(&["UPDATE t SET n = n + 1"]).unwrap();
        r.db.checkpoint().unwrap();
        assert_eq!(integer(&snapshot, sum), ROWS);
    }
    drop(snapshot);
    assert_eq!(integer(&begin(&r.db).unwrap(), sum), 4 * ROWS);
}

/// FTS5 caches its options, and savepoints do not restore them.
#[test]
fn a_partial_rollback_does_not_affect_later_statements() {
    let fill = "INSERT INTO words WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 90) \
                SELECT 'common a' || (i % 10) FROM n";
    let option = "INSERT INTO words(words, rank) VALUES ('rank', 'bm25(100.0)')";
    let look = "INSERT INTO log(what) SELECT rank FROM words('a1') LIMIT 3";
    let act = |act| Step { act, ..Step::default() };
    let (mut plain, mut undone) = (Replica::new(), Replica::new());
    for r in [&mut plain, &mut undone] {
        r.execute(SCHEMA).unwrap();
        r.execute(&[fill]).unwrap();
    }
    plain
        .apply(entry(3, vec![transaction(3, vec![look.into()], vec![act(StepKind::Run)])]))
        .remove(0)
        .unwrap();
    let acts = [StepKind::Savepoint, StepKind::Run, StepKind::RollBack, StepKind::Run];
    let statements = ["", option, "", look].map(Statement::from);
    let command = transaction(3, statements.into(), acts.map(act).into());
    undone.apply(entry(3, vec![command])).remove(0).unwrap();
    assert_eq!(plain.tables(), undone.tables());
    assert_eq!(plain.count("log"), 3);
}

/// Models an import that skips failing rows. A schema reload per row would exceed the budget.
#[test]
fn failed_rows_do_not_reload_the_schema() {
    const ROWS: usize = 600;
    let mut r = Replica::new();
    r.execute(SCHEMA).unwrap();
    let tables: Vec<String> = (0..300).map(|i| format!("CREATE TABLE more{i}(a)")).collect();
    r.execute(&tables.iter().map(String::as_str).collect::<Vec<_>>()).unwrap();
    r.execute(&["CREATE TABLE once(a UNIQUE)", "INSERT INTO once VALUES (1)"]).unwrap();
    r.execute(&["PRAGMA quorumlite_write_steps = 50000000"]).unwrap();
    let snapshot = begin(&r.db).unwrap();
    let insert = Statement::from("INSERT INTO once VALUES (1)");
    let fails = step((&insert, &run(&snapshot, &insert).unwrap()));
    assert!(fails.seen.error.is_some());
    drop(snapshot);

    let act = |act| Step { act, ..Step::default() };
    let of_one = [
        (StepKind::Savepoint, ""),
        (StepKind::Run, "INSERT INTO once VALUES (2)"),
        (StepKind::RollBack, ""),
    ];
    let mut all = vec![(fails, insert); ROWS];
    all.extend(of_one.map(|(a, sql)| (act(a), sql.into())).into_iter().cycle().take(3 * ROWS));
    let (steps, statements) = all.into_iter().unzip();
    r.apply(entry(900, vec![transaction(900, statements, steps)])).remove(0).unwrap();
    assert_eq!(r.count("once"), 1);
}

/// All replicas reject a mismatch with the observed results identically.
#[test]
fn a_result_mismatch_conflicts_on_every_replica() {
    let log = |seen: Observed| {
        let step = Step { seen, tables: vec!["t".into()], ..Step::default() };
        let insert = Statement::from("INSERT INTO t VALUES (5) RETURNING a");
        vec![
            entry(1, vec![command(1, 1, 0, &["CREATE TABLE t(a)"])]),
            entry(
                2,
                vec![
                    transaction(2, vec![insert], vec![step]),
                    command(1, 2, 0, &["INSERT INTO t VALUES (9)"]),
                ],
            ),
        ]
    };
    for (seen, expected_text) in [
        (Observed::default(), None),
        (
            Observed { rows_affected: Some(2), ..Observed::default() },
            Some("change a different number of rows"),
        ),
        (Observed { rows: Some([0; 16]), ..Observed::default() }, Some("return different rows")),
        (
            Observed { error: Some([0; 16]), ..Observed::default() },
            Some("succeed instead of failing"),
        ),
    ] {
        let (mut together, mut apart) = (Replica::new(), Replica::new());
        let results = together.writer.apply(log(seen.clone())).unwrap();
        for entry in log(seen) {
            apart.writer.apply(vec![entry]).unwrap();
            apart = apart.reopen();
        }
        match (expected_text, &results[1][0]) {
            (None, Ok(_)) => assert_eq!(together.count("t"), 2),
            (Some(expected_text), Err(error)) => {
                assert_eq!((error.kind(), error.code()), (ErrorKind::Conflict, "CONFLICT"));
                assert!(
                    error.message().contains(&format!("(table t) would now {expected_text}")),
                    "{error}"
                );
                assert_eq!((error.index(), together.count("t")), (Some(2), 1));
            }
            other => panic!("{other:?}"),
        }
        assert_eq!(together.state(), apart.state());
    }
}

#[test]
fn an_evicted_transaction_releases_its_permit() {
    let r = Replica::new();
    let readers = Readers::with_permits(&r.db.shared.files.main, Arc::default(), 1);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let permit = || {
        let deadline = Instant::now() + Duration::from_millis(50);
        runtime.block_on(readers.admit(ReadKind::Snapshot, deadline))
    };
    let mut held = Vec::new();
    let error = loop {
        match permit() {
            Ok(permit) => {
                held.push(readers.snapshot(true, soon(), &Cancel::new(), permit).unwrap());
            }
            Err(error) => break error,
        }
    };
    assert_eq!((error.code(), held.len()), ("BUSY_TRANSACTIONS", 4));
    held[0].end(Error::closed());
    held[0] = readers.snapshot(true, soon(), &Cancel::new(), permit().unwrap()).unwrap();
    // An idle transaction is evicted for a waiting one.
    runtime.block_on(readers.admit(ReadKind::Snapshot, soon())).unwrap();
    let gone: Vec<_> = held.iter().filter_map(|s| run(s, &"SELECT 1".into()).err()).collect();
    assert_eq!((gone.len(), gone[0].code()), (1, "CONFLICT_SNAPSHOT_GONE"));
}

/// The results of all statements are kept, because the caller may read them later.
#[test]
fn a_retried_transaction_returns_the_original_results() {
    const ROWS: usize = 4000;
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    let statements = vec![Statement::from("INSERT INTO t VALUES (1)"); ROWS];
    let command = transaction(2, statements, vec![Step::default(); ROWS]);
    let first = r.apply(entry(2, vec![command.clone()])).remove(0).unwrap();
    let rowids = first.iter().map(|result| (result.rows_affected, result.last_insert_rowid));
    assert!(rowids.eq((1..=ROWS as i64).map(|rowid| (1, rowid))));
    let mut r = r.reopen();
    assert_eq!(r.apply(entry(3, vec![command])).remove(0).unwrap(), first);
    assert_eq!(r.count("t"), ROWS as i64);
}

/// The observed rows match no replica, so the commit succeeds only if the read is skipped.
#[test]
fn a_read_is_skipped_only_directly_after_its_index() {
    let mut r = Replica::new();
    r.apply(entry(1, vec![command(1, 1, 0, &["CREATE TABLE t(a)"])]));
    for (index, holds_after, is_first, commits) in [
        (2, Some(1), true, true),
        (3, Some(2), false, false),
        (4, Some(2), true, false),
        (5, Some(5), true, false),
        (6, None, true, false),
    ] {
        let seen = Observed { rows: Some([0; 16]), ..Observed::default() };
        let steps = vec![Step { seen, holds_after, ..Step::default() }];
        let mut commands = vec![command(1, index, 0, &["INSERT INTO t VALUES (1)"])];
        let slot = usize::from(!is_first);
        commands.insert(slot, transaction(index, vec!["SELECT a FROM t".into()], steps));
        assert_eq!(r.apply(entry(index, commands))[slot].is_ok(), commits, "at {index}");
    }
}
