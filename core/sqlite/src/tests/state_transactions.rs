//! Transactions on trial: they see one state whatever is written meanwhile, what they saw is what replicas
//! compute, and what they hold gives way.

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

fn soon() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

pub(super) fn begin(db: &Database) -> Result<Snapshot> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let permit = runtime.block_on(db.readers().admit(ReadKind::Snapshot, soon()))?;
    db.readers().snapshot(true, soon(), &Cancel::new(), permit)
}

const AT: (i64, u64) = (1_700_000_000_000_000, 7);

pub(super) fn run(snapshot: &Snapshot, statement: &Statement) -> Result<SpeculativeOutcome> {
    snapshot.run(statement, false, &Default::default(), AT, soon(), &Cancel::new())
}

fn integer(snapshot: &Snapshot, sql: &str) -> i64 {
    let executed = run(snapshot, &sql.into()).unwrap();
    executed.outcome.unwrap().rows.values()[0][0].as_i64().unwrap()
}

/// With all that its caller could have seen.
fn step((statement, executed): (&Statement, &SpeculativeOutcome)) -> Step {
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

fn transaction(index: u64, statements: Vec<Statement>, steps: Vec<Step>) -> Command {
    Command { statements: statements.into(), steps, ..command(u128::from(index) << 64, 1, 0, &[]) }
}

/// After an ANALYZE on trial SQLite does not find `sqlite_stat4` there, so a transaction that drops it meets a
/// conflict without anybody else.
fn executed() -> impl Strategy<Value = Statement> {
    let drops_statistics = |s: &Statement| s.sql.starts_with("DROP TABLE sqlite_stat");
    statement(true).prop_filter("no statistics are dropped", move |s| !drops_statistics(s))
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::with_cases(quorumlite_base::testing::fuzz::cases(64))
    })]

    /// Without others there is no conflict, whatever the statements are.
    #[test]
    fn what_replicas_compute_is_what_was_seen_on_trial(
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
            // It took its transaction with it.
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

/// Every page that a transaction reads is of one state, though the writer goes on, the write-ahead log has
/// several regions, is moved into the main file and begins anew.
#[test]
fn a_transaction_reads_one_state_while_the_log_is_written_moved_and_begun_anew() {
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
fn a_state_that_is_held_gives_way_to_a_checkpoint_that_cannot_wait() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    let snapshot = begin(&r.db).unwrap();
    run(&snapshot, &"INSERT INTO t VALUES (1)".into()).unwrap().outcome.unwrap();
    r.execute(&["INSERT INTO t VALUES (2)"]).unwrap();
    std::thread::sleep(Duration::from_millis(30));
    // By now it counts as one that may take long: nobody waits for it.
    let begun = Instant::now();
    assert!(!r.db.checkpoint_truncate(Duration::from_secs(10)).unwrap());
    assert!(begun.elapsed() < Duration::from_secs(5));
    assert_eq!(integer(&snapshot, "SELECT sum(a) FROM t"), 1);
    assert!(r.db.checkpoint_interrupting(Duration::from_millis(10)).unwrap());
    assert_eq!(r.db.wal_bytes(), 0);
    let error = run(&snapshot, &"SELECT a FROM t".into()).unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Conflict, "CONFLICT_SNAPSHOT_GONE"));
    assert_eq!(r.db.readers().running(), 0);
    // It is not in the way of the next one either, though its handle is still there.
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

/// Opening one takes longer than a short transaction.
#[test]
fn the_connections_of_many_transactions_are_kept_as_long_as_they_are_needed() {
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
fn a_transaction_may_not_change_more_than_it_can_keep_in_memory() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    let snapshot = begin(&r.db).unwrap();
    let much = "INSERT INTO t WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 5000) \
                SELECT zeroblob(20000) FROM n";
    let error = run(&snapshot, &much.into()).unwrap_err();
    assert_eq!(error.code(), "BUSY_TRANSACTION_TOO_LARGE", "{error}");
    drop(snapshot);
    let snapshot = begin(&r.db).unwrap();
    assert_eq!(integer(&snapshot, "SELECT count(*) FROM t"), 0);
    drop(snapshot);
    r.execute(&[much]).unwrap();
    assert_eq!(r.count("t"), 5000);
    assert_eq!(r.query("PRAGMA integrity_check"), [[Value::from("ok")]]);
}

/// What is all in the main file is read from there alone: the write-ahead log is filled from its beginning again.
#[test]
fn a_state_that_is_in_the_main_file_outlives_the_log_from_which_it_came() {
    const ROWS: i64 = 2000;
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(id INTEGER PRIMARY KEY, n INTEGER, pad BLOB)"]).unwrap();
    r.execute(&[&format!(
        "INSERT INTO t WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {ROWS}) \
         SELECT i, 1, zeroblob(3000) FROM n"
    )])
    .unwrap();
    let sum = "SELECT sum(n) FROM t";
    // The connection knows where the pages were in that log.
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

/// FTS5 keeps its options in memory, where no savepoint reaches them.
#[test]
fn what_a_transaction_took_back_has_no_effect_on_what_follows_in_it() {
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
    let acts = [StepKind::Savepoint, StepKind::Run, StepKind::Return, StepKind::Run];
    let statements = ["", option, "", look].map(Statement::from);
    let command = transaction(3, statements.into(), acts.map(act).into());
    undone.apply(entry(3, vec![command])).remove(0).unwrap();
    assert_eq!(plain.tables(), undone.tables());
    assert_eq!(plain.count("log"), 3);
}

/// An import that passes over rows that fail: reading the schema anew for each of them is more than it may cost.
#[test]
fn rows_that_fail_in_a_transaction_cost_no_more_than_themselves() {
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
        (StepKind::Return, ""),
    ];
    let mut all = vec![(fails, insert); ROWS];
    all.extend(of_one.map(|(a, sql)| (act(a), sql.into())).into_iter().cycle().take(3 * ROWS));
    let (steps, statements) = all.into_iter().unzip();
    r.apply(entry(900, vec![transaction(900, statements, steps)])).remove(0).unwrap();
    assert_eq!(r.count("once"), 1);
}

/// Whatever another replica saw elsewhere, all of them refuse it alike.
#[test]
fn a_difference_is_a_conflict_on_all_replicas_alike() {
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
    for (seen, says) in [
        (Observed::default(), None),
        (
            Observed { rows_affected: Some(2), ..Observed::default() },
            Some("change another number of rows"),
        ),
        (Observed { rows: Some([0; 16]), ..Observed::default() }, Some("give other rows")),
        (
            Observed { error: Some([0; 16]), ..Observed::default() },
            Some("succeed, though it had failed"),
        ),
    ] {
        let (mut together, mut apart) = (Replica::new(), Replica::new());
        let results = together.writer.apply(log(seen.clone())).unwrap();
        for entry in log(seen) {
            apart.writer.apply(vec![entry]).unwrap();
            apart = apart.reopen();
        }
        match (says, &results[1][0]) {
            (None, Ok(_)) => assert_eq!(together.count("t"), 2),
            (Some(says), Err(error)) => {
                assert_eq!((error.kind(), error.code()), (ErrorKind::Conflict, "CONFLICT"));
                assert!(
                    error.message().contains(&format!("(table t) would now {says}")),
                    "{error}"
                );
                assert_eq!((error.index(), together.count("t")), (Some(2), 1));
            }
            other => panic!("{other:?}"),
        }
        assert_eq!(together.state(), apart.state());
    }
}

/// SQLite forgets that the schema was changed in the open transaction once its schema is read anew there: what it
/// remembers from then on outlives a rollback.
#[test]
fn a_schema_that_was_rolled_back_is_not_remembered() {
    let add = "ALTER TABLE t ADD COLUMN b";
    let taken = "INSERT INTO t(a) VALUES (1)";
    let first = || entry(1, vec![command(1, 1, 0, &["CREATE TABLE t(a UNIQUE)", taken])]);
    // The last one fails without a savepoint, and all that is applied with it is rolled back and begun again.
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

/// SQLite tells schemas apart by their versions, which may be the same by accident.
#[test]
fn the_schema_of_a_transaction_that_was_rolled_back_is_not_that_of_the_next() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    let snapshot = begin(&r.db).unwrap();
    run(&snapshot, &"CREATE TABLE u(a, b)".into()).unwrap().outcome.unwrap();
    // After this SQLite does not know any more that the transaction has changed it.
    snapshot.savepoint(soon(), &Cancel::new()).unwrap();
    snapshot.return_to_savepoint(soon(), &Cancel::new()).unwrap();
    assert_eq!(integer(&snapshot, "SELECT count(a) FROM u"), 0);
    drop(snapshot);
    r.execute(&["CREATE TABLE u(b, a)"]).unwrap();
    r.execute(&["INSERT INTO u VALUES (1, 2)"]).unwrap();
    assert_eq!(integer(&begin(&r.db).unwrap(), "SELECT a FROM u"), 2);
}

/// There they have another place, or none.
#[test]
fn statistics_are_not_looked_for_in_a_schema_that_was_rolled_back() {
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
    // All replicas must find what was found on trial.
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
    // Those of a transaction that was rolled back are nobody's.
    let snapshot = begin(&r.db).unwrap();
    for sql in ["DELETE FROM t WHERE id > 2", &many_a, "ANALYZE"] {
        run(&snapshot, &sql.into()).unwrap().outcome.unwrap();
    }
    drop(snapshot);
    assert_eq!(first(&mut r), 2);
}

#[test]
fn a_transaction_whose_state_was_given_up_is_in_nobodys_way() {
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
    // Nor is one that lies idle in the way for long.
    runtime.block_on(readers.admit(ReadKind::Snapshot, soon())).unwrap();
    let gone: Vec<_> = held.iter().filter_map(|s| run(s, &"SELECT 1".into()).err()).collect();
    assert_eq!((gone.len(), gone[0].code()), (1, "CONFLICT_SNAPSHOT_GONE"));
}

/// However many statements it had: their caller may look at it later.
#[test]
fn a_repeated_transaction_answers_what_its_statements_did_the_first_time() {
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

#[test]
fn transactions_do_not_write_once_all_of_them_have_changed_too_much() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    // 60 MB.
    let much = "INSERT INTO t WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 60) \
                SELECT zeroblob(1000000) FROM n";
    let mut held = Vec::new();
    let error = loop {
        if let Err(error) = r.db.readers().check_changed() {
            break error;
        }
        assert!(held.len() < 12);
        let snapshot = begin(&r.db).unwrap();
        run(&snapshot, &much.into()).unwrap().outcome.unwrap();
        held.push(snapshot);
    };
    assert_eq!((error.kind(), error.code()), (ErrorKind::Busy, "BUSY_TRANSACTIONS_MEMORY"));
    assert!(held.len() >= 8);
    held.pop();
    r.db.readers().check_changed().unwrap();
}

/// What the planner knows of the tables after a change of the schema is in memory, and some replicas read it again when
/// something is rolled back.
#[test]
fn replicas_plan_alike_after_a_change_of_the_schema() {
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
    // It has never had a virtual table.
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

/// ANALYZE is compiled to take samples, and writes past its memory if it is not.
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

/// SQLite forgets the schema with a savepoint only where it still knows that the transaction has changed it.
#[test]
fn what_a_savepoint_did_to_the_schema_is_taken_back_for_the_next_command() {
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
            [StepKind::Run, StepKind::Savepoint, StepKind::Run, StepKind::Run, StepKind::Return]
                .map(act)
                .to_vec();
        let log = [
            entry(1, vec![command(1, 1, 0, &["CREATE TABLE t(a)"])]),
            // The last one in the same entry as well.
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
    // And on trial.
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    let snapshot = begin(&r.db).unwrap();
    snapshot.savepoint(soon(), &Cancel::new()).unwrap();
    for sql in ["CREATE TABLE x(a)", "SELECT 1 FROM x"] {
        run(&snapshot, &sql.into()).unwrap().outcome.unwrap();
    }
    snapshot.return_to_savepoint(soon(), &Cancel::new()).unwrap();
    run(&snapshot, &"CREATE TABLE x(a, b)".into()).unwrap().outcome.unwrap();
}

/// What is compiled to see whether it writes must not be found when it runs: of these nobody is told then.
#[test]
fn names_that_would_be_drawn_are_refused_on_trial() {
    let mut r = Replica::new();
    let view = "CREATE VIEW v AS SELECT 1 AS a, 1 AS a, 1 AS a, 1 AS a, 1 AS a, 1 AS a, 1 AS a";
    r.execute(&[view]).unwrap();
    let snapshot = begin(&r.db).unwrap();
    for sql in ["CREATE TABLE x AS SELECT * FROM v", "PRAGMA table_info(v)"] {
        let error = run(&snapshot, &sql.into()).unwrap().outcome.unwrap_err();
        assert_eq!(error.code(), "SQL_DUPLICATE_COLUMNS", "{sql}");
    }
}

/// The read has seen what no replica finds: the transaction goes through exactly where it is left out.
#[test]
fn a_read_is_left_out_only_in_the_very_next_command_after_the_index_that_it_names() {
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
