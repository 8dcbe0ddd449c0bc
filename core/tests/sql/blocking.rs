//! The blocking API: its SQL runs on the caller's thread, and keeps the guarantees of the other.

use std::cell::Cell;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use quorumlite::blocking::Connection;
use quorumlite::host::block_on;
use quorumlite::{
    Config, ErrorCode, ErrorKind, SessionOptions, Statement, TransactionOptions, Value,
    WriteOptions, params,
};
use tokio::task::spawn_blocking;

use crate::support::{Cluster, ENDLESS_TIMEOUT, TEST_TIMEOUT, without_waiting};

const INSERT: &str = "INSERT INTO t(v) VALUES (?)";
const NUMBERS: &str = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n)";

fn open() -> (tempfile::TempDir, Connection) {
    let dir = tempfile::tempdir().unwrap();
    let db = Connection::open(Config::new(dir.path()).timeout(TEST_TIMEOUT)).unwrap();
    db.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v UNIQUE)", ()).unwrap();
    (dir, db)
}

fn count(db: &Connection) -> i64 {
    db.query_value("SELECT count(*) FROM t", ()).unwrap().unwrap()
}

#[test]
fn a_program_without_tokio_has_transactions_sessions_and_streams() {
    let (dir, db) = open();
    let rows = (0..2500).map(|v| params![v]).collect();
    assert_eq!(db.execute_many(INSERT, rows).unwrap().rows_affected(), 2500);
    let failed = db.transaction(|tx| {
        tx.execute("DELETE FROM t WHERE v > 0", ())?;
        assert_eq!(count(tx), 1);
        let outside = db.execute(INSERT, params![-1]).unwrap_err();
        assert_eq!(outside.code(), ErrorCode::ConfigDeadlock);
        assert_eq!(tx.transaction(|_| Ok(())).unwrap_err().code(), ErrorCode::ConfigInvalid);
        tx.execute(INSERT, params![0])
    });
    assert_eq!(failed.unwrap_err().kind(), ErrorKind::Constraint);

    let session = db.session(SessionOptions::default()).unwrap();
    session.execute("BEGIN", ()).unwrap();
    assert_eq!(session.execute(INSERT, params!["new"]).unwrap().last_insert_rowid(), 2501);
    let streamed = |db: &Connection| -> usize {
        db.query_stream("SELECT * FROM t", ()).unwrap().map(|rows| rows.unwrap().len()).sum()
    };
    assert_eq!((streamed(&db), streamed(&session)), (2500, 2501));
    session.execute("COMMIT", ()).unwrap();

    drop((session, db));
    let reopened = Connection::open(Config::new(dir.path())).unwrap();
    assert!(reopened.node().is_owner());
    assert_eq!(count(&reopened), 2501);
}

#[test]
fn many_rows_of_one_statement_have_their_own_results_and_errors() {
    let (_dir, db) = open();
    let session = db.session(SessionOptions::default()).unwrap();
    let texts = |from: i64, to: i64| (from..to).map(|v| params![format!("v{v}")]);
    let check = |db: &Connection| {
        db.execute("DELETE FROM t", ()).unwrap();
        let returning = texts(0, 150).map(|params| (format!("{INSERT} RETURNING v"), params));
        for (id, result) in (1..).zip(db.execute_batch(returning).unwrap()) {
            assert_eq!((result.rows_affected(), result.last_insert_rowid()), (1, id));
            assert_eq!(result.rows().values(), [[Value::from(format!("v{}", id - 1))]]);
        }
        for position in [1, 64, 65, 130] {
            for (wrong, reason) in [(params!["v0"], "UNIQUE"), (params![1, 2], "the statement")] {
                let mut rows = Vec::from_iter(texts(150, 300));
                rows[position - 1] = wrong;
                let error = db.execute_many(INSERT, rows).unwrap_err();
                let expected = format!("statement {position}: {reason}");
                assert!(error.message().starts_with(&expected), "{error}");
            }
        }
        let or_ignore = "INSERT OR IGNORE INTO t(v) VALUES (?)";
        let rows = texts(100, 200).chain(texts(0, 1)).collect();
        let total = db.execute_many(or_ignore, rows).unwrap();
        assert_eq!((total.rows_affected(), total.last_insert_rowid(), count(db)), (50, 200, 200));
        Ok(())
    };
    check(&db).unwrap();
    db.transaction(check).unwrap();
    check(&session).unwrap();
}

#[test]
fn the_literals_of_a_session_are_stored_in_every_kind_of_transaction() {
    let (_dir, db) = open();
    let session = db.session(SessionOptions::default()).unwrap();
    for (id, begin) in [(1, "SELECT 1"), (2, "BEGIN"), (3, "BEGIN CONCURRENT")] {
        session.execute(begin, ()).unwrap();
        let insert = format!("INSERT INTO t VALUES ({id}, -{id}.5);");
        let extra = session.execute(&insert, params![1, 2]).unwrap_err();
        assert_eq!(extra.code(), ErrorCode::SqlParameters);
        assert_eq!(session.execute(&insert, ()).unwrap().last_insert_rowid(), id);
        if id > 1 {
            session.execute("COMMIT", ()).unwrap();
        }
    }
    assert_eq!(db.query_value("SELECT sum(v) FROM t", ()).unwrap(), Some(-7.5));
}

#[test]
fn each_transaction_of_a_session_has_its_timeouts() {
    let (_dir, db) = open();
    let idle_timeout = Duration::from_millis(50);
    let session = db.session(SessionOptions { idle_timeout, ..Default::default() }).unwrap();
    for round in 0..3 {
        session.execute("BEGIN", ()).unwrap();
        session.execute("ROLLBACK", ()).unwrap();
        session.execute("BEGIN IMMEDIATE", ()).unwrap();
        // It returns once the session has lost the lock.
        db.execute(INSERT, params![round]).unwrap();
        let error = session.execute("SELECT 1", ()).unwrap_err();
        assert_eq!(error.code(), ErrorCode::BusyWriteLockLost);
        session.execute("ROLLBACK", ()).unwrap();
    }
}

#[test]
fn sql_runs_on_the_thread_that_calls() {
    let (_dir, db) = open();
    let session = db.node().session(SessionOptions::default()).unwrap();
    let (sender, threads) = mpsc::channel();
    let report = move |_| Ok(Value::from(sender.send(thread::current().id()).is_ok()));
    db.wait(session.create_function("report", Some(0), false, report)).unwrap();
    for sql in ["SELECT report()", "INSERT INTO t(v) VALUES (report())"] {
        db.wait(session.execute(sql, ())).unwrap();
        assert_eq!(threads.try_recv().unwrap(), thread::current().id(), "{sql}");
    }
}

#[test]
fn single_writes_keep_their_receipts_and_errors() {
    let (_dir, db) = open();
    for v in 0..30 {
        let options = WriteOptions { key: Some(format!("key-{v}")), timeout: None };
        let write = || db.execute_with(Statement::new(INSERT, params![v]), options.clone());
        assert_eq!(write().unwrap().last_insert_rowid(), v + 1);
        assert_eq!(write().unwrap().last_insert_rowid(), v + 1);
        assert_eq!(db.execute(INSERT, params![v]).unwrap_err().kind(), ErrorKind::Constraint);
    }
    assert_eq!(count(&db), 30);
}

#[test]
fn concurrent_single_writes_share_commits() {
    let (_dir, db) = open();
    let first = db.node().status().unwrap().applied_index;
    thread::scope(|scope| {
        for writer in 0..16 {
            let db = &db;
            scope.spawn(move || {
                (0..20).for_each(|v| _ = db.execute(INSERT, params![writer * 20 + v]).unwrap());
            });
        }
    });
    assert_eq!(count(&db), 320);
    assert!(db.node().status().unwrap().applied_index - first < 320);
}

#[test]
fn a_slow_single_write_is_applied_once_and_an_endless_one_times_out() {
    let (_dir, db) = open();
    let slow =
        format!("{NUMBERS} INSERT INTO t(v) SELECT max(i) FROM (SELECT i FROM n LIMIT 1000000)");
    assert_eq!(db.execute(slow, ()).unwrap().rows_affected(), 1);
    let endless = format!("{NUMBERS} INSERT INTO t(v) SELECT max(i) FROM n");
    let options = WriteOptions { key: None, timeout: Some(Duration::from_millis(300)) };
    let error = db.execute_with(endless.as_str().into(), options).unwrap_err();
    assert!(matches!(error.kind(), ErrorKind::Timeout | ErrorKind::Busy), "{error}");
    db.execute(INSERT, params!["after"]).unwrap();
    assert_eq!(count(&db), 2);
}

#[test]
fn a_caller_that_gives_up_ends_its_statement_and_its_transaction() {
    thread_local!(static CHECKS: Cell<u32> = const { Cell::new(0) });
    let at_second_check = || CHECKS.replace(CHECKS.get() + 1) >= 1;
    let (_dir, db) = open();
    let tx = db.node().begin(Default::default()).unwrap();
    db.wait(tx.execute(INSERT, params![1])).unwrap();
    let endless = tx.query(format!("{NUMBERS} SELECT max(i) FROM n"), ());
    let stopped = db.wait(async { block_on(endless, Some(at_second_check)) });
    assert_eq!(stopped.unwrap().unwrap_err().code(), ErrorCode::Cancelled);
    assert_eq!(db.wait(tx.commit()).unwrap_err().code(), ErrorCode::Cancelled);
    assert_eq!(count(&db), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_write_keeps_its_timeout_while_another_node_has_the_lock() {
    let cluster = Cluster::start_with(|config| config.timeout(ENDLESS_TIMEOUT)).await;
    let leader = cluster.leader().await;
    let node = cluster.nodes[leader].clone();
    let write = move |sql: &'static str, timeout| {
        let node = node.clone();
        let options = WriteOptions { key: None, timeout };
        spawn_blocking(move || block_on(node.execute_with(sql.into(), options), None).unwrap())
    };
    write("CREATE TABLE t(v)", None).await.unwrap().unwrap();
    for _ in 0..20 {
        write("INSERT INTO t VALUES (1)", None).await.unwrap().unwrap();
    }
    let patient = TransactionOptions {
        idle_timeout: ENDLESS_TIMEOUT,
        total_timeout: ENDLESS_TIMEOUT,
        ..Default::default()
    };
    let holder = cluster.nodes[(leader + 1) % 3].begin(patient).unwrap();
    holder.execute("DELETE FROM t", ()).await.unwrap();
    let late = write("INSERT INTO t VALUES (2)", Some(Duration::from_millis(300)));
    let error = without_waiting(late).await.unwrap().unwrap_err();
    assert!(matches!(error.kind(), ErrorKind::Busy | ErrorKind::Timeout), "{error}");
    holder.rollback().await;
    cluster.close().await;
}
