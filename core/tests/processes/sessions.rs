//! Sessions and transactions in a client, and across a change of the owner.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorumlite::{ErrorKind, Node, Result, Session, Statement, TransactionOptions, Value};
use tempfile::TempDir;

use crate::common::sessions::{connect, fails, number, run, spawn_waiter, text};
use crate::common::{self, without_waiting};
use crate::support::{Child, client_of, config, until_owner};

const SCHEMA: &str = "CREATE TABLE t(id INTEGER PRIMARY KEY, v UNIQUE)";
const VALUES: &str = "SELECT group_concat(v, ' ' ORDER BY id) FROM t";

/// An owner in a child process, and a client. A client that may not take over stays remote.
async fn owner_and_client(takes_over: bool) -> (TempDir, Child, Node) {
    let dir = tempfile::tempdir().unwrap();
    let mut owner = Child::open(dir.path());
    owner.execute(SCHEMA);
    let node = Node::open(config(dir.path()).client_only(!takes_over)).await.unwrap();
    (dir, owner, node)
}

/// Kills `owner` once another child is ready to take over.
fn replace(dir: &TempDir, owner: Child) -> Child {
    let successor = Child::open(dir.path());
    owner.kill();
    successor
}

async fn define_twice(session: &Session) {
    let twice = |arguments: Vec<Value>| Ok(arguments[0].as_i64().map(|n| 2 * n).into());
    session.create_function("twice", Some(1), true, twice).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_provisional_rowid_conflicts_only_if_it_was_read() {
    let (_dir, mut owner, node) = owner_and_client(false).await;
    let session = connect(&node).await;
    run(&session, "BEGIN CONCURRENT").await;
    let inserted = session.execute("INSERT INTO t(v) VALUES ('b')", ()).await.unwrap();
    owner.execute("INSERT INTO t(v) VALUES ('a')");
    run(&session, "COMMIT").await;
    assert_eq!((inserted.last_insert_rowid(), session.last_insert_rowid()), (2, 2));

    run(&session, "BEGIN CONCURRENT; INSERT INTO t(v) VALUES ('d')").await;
    assert_eq!(session.last_insert_rowid(), 3);
    owner.execute("INSERT INTO t(v) VALUES ('c')");
    assert_eq!(fails(&session, "COMMIT").await.code().as_str(), "CONFLICT");
    run(&session, "ROLLBACK").await;
    assert_eq!(text(&session, VALUES).await, "a b c");
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_counters_functions_and_temporary_tables_outlive_the_owner() {
    for takes_over in [false, true] {
        let (dir, owner, node) = owner_and_client(takes_over).await;
        let session = connect(&node).await;
        define_twice(&session).await;
        run(
            &session,
            "PRAGMA cache_size = 7; PRAGMA foreign_keys = OFF; CREATE TEMP TABLE own AS SELECT 3",
        )
        .await;
        run(&session, "INSERT INTO t VALUES (5, twice(1))").await;
        let duplicate = fails(&session, "INSERT INTO t VALUES (6, twice(1))").await;
        assert_eq!(duplicate.code().as_str(), "SQLITE_CONSTRAINT_UNIQUE");
        assert!(!session.in_transaction());

        let _successor = (!takes_over).then(|| Child::open(dir.path()));
        owner.kill();
        if takes_over {
            until_owner(&node).await;
        }
        assert_eq!(number(&session, "PRAGMA cache_size").await, 7);
        assert_eq!(number(&session, "PRAGMA foreign_keys").await, 0);
        assert_eq!(number(&session, "SELECT * FROM own").await, 3);
        run(&session, "INSERT INTO t(v) VALUES (twice(last_insert_rowid()))").await;
        assert_eq!(text(&session, VALUES).await, "2 10");
        assert_eq!((session.last_insert_rowid(), session.total_changes()), (6, 2));
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_owner_fails_no_transaction_that_lacks_the_write_lock() {
    for takes_over in [false, true] {
        let (dir, owner, node) = owner_and_client(takes_over).await;
        let begun = connect(&node).await;
        let reader = connect(&node).await;
        let optimistic = connect(&node).await;
        run(&begun, "BEGIN").await;
        run(&reader, "BEGIN; SELECT * FROM t").await;
        run(&optimistic, "BEGIN CONCURRENT; INSERT INTO t(v) VALUES (3)").await;
        let transaction = node.begin(common::optimistic()).unwrap();
        transaction.query("SELECT 1", ()).await.unwrap();
        let _successor = (!takes_over).then(|| Child::open(dir.path()));
        owner.kill();
        run(&reader, "INSERT INTO t(v) VALUES (1); COMMIT").await;
        run(&begun, "INSERT INTO t(v) VALUES (2); COMMIT").await;
        run(&optimistic, "COMMIT").await;
        transaction.execute("INSERT INTO t(v) VALUES (4)", ()).await.unwrap();
        transaction.commit().await.unwrap();
        assert_eq!(text(&begun, VALUES).await, "1 2 3 4");
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_part_of_a_transaction_with_the_write_lock_outlives_a_killed_owner() {
    let (_dir, owner, node) = owner_and_client(true).await;
    let session = connect(&node).await;
    run(&session, "BEGIN; INSERT INTO t(v) VALUES (1)").await;
    owner.kill();
    node.execute("INSERT INTO t(v) VALUES (2)", ()).await.unwrap();
    run(&session, "INSERT INTO t(v) VALUES (3)").await;
    let error = fails(&session, "COMMIT").await;
    assert_eq!((error.kind(), error.retryable()), (ErrorKind::Conflict, true), "{error}");
    run(&session, "ROLLBACK; INSERT INTO t(v) VALUES (4)").await;
    assert_eq!(text(&session, VALUES).await, "2 4");
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_with_a_closure_is_retried_after_a_kill() {
    let (_dir, owner, node) = owner_and_client(true).await;
    let mut owner = Some(owner);
    let mut attempts = 0;
    let committed = node.transaction(|transaction| {
        attempts += 1;
        let owner = owner.take();
        let node = node.clone();
        async move {
            transaction.execute("INSERT INTO t(v) VALUES (1)", ()).await?;
            transaction.query(VALUES, ()).await?;
            if let Some(owner) = owner {
                owner.kill();
                // The lock has ended with the owner, which this task does not know yet.
                let write = async move { node.execute("INSERT INTO t(v) VALUES (0)", ()).await };
                tokio::spawn(write).await.unwrap()?;
            }
            transaction.execute("INSERT INTO t(v) VALUES (2)", ()).await
        }
    });
    assert_eq!(committed.await.unwrap().last_insert_rowid(), 3);
    assert_eq!(attempts, 2);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_closing_owner_lets_an_open_transaction_commit() {
    let (_dir, owner, node) = owner_and_client(true).await;
    let session = connect(&node).await;
    run(&session, "BEGIN; INSERT INTO t(v) VALUES (1)").await;
    let closing = tokio::task::spawn_blocking(move || owner.close());
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(!closing.is_finished());
    run(&session, "INSERT INTO t(v) VALUES (2); COMMIT").await;
    run(&session, "BEGIN; INSERT INTO t(v) VALUES (3); COMMIT").await;
    closing.await.unwrap();
    assert_eq!(text(&session, VALUES).await, "1 2 3");
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_client_frees_the_write_lock() {
    let (dir, _owner, node) = owner_and_client(false).await;
    let mut holder = Child::open(dir.path());
    holder.execute("BEGIN IMMEDIATE");
    holder.execute("INSERT INTO t(v) VALUES (1)");
    let waiter = spawn_waiter(&node, "INSERT INTO t(v) VALUES (2)").await;
    holder.kill();
    // The holder's idle timeout is endless.
    without_waiting(waiter).await.unwrap();
    assert_eq!(text(&connect(&node).await, VALUES).await, "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_statement_frees_the_write_lock_without_another_call() {
    let dir = tempfile::tempdir().unwrap();
    let node = client_of(dir.path()).await;
    let endless =
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT max(i) FROM n";
    let session = connect(&node).await;
    run(&session, &format!("{SCHEMA}; BEGIN; INSERT INTO t(v) VALUES (1)")).await;
    let briefly = Duration::from_millis(200);
    tokio::time::timeout(briefly, session.execute(endless, ())).await.unwrap_err();

    let transaction = node.begin(TransactionOptions::default()).unwrap();
    let rows = vec![[Value::from(2)].into(), [Value::from(3)].into()];
    transaction.execute_many("INSERT INTO t(v) VALUES (?)", rows).await.unwrap();
    tokio::time::timeout(briefly, transaction.query(endless, ())).await.unwrap_err();

    node.execute("INSERT INTO t(v) VALUES (4)", ()).await.unwrap();
    assert_eq!(transaction.commit().await.unwrap_err().code().as_str(), "CANCELLED");
    assert_eq!(fails(&session, "COMMIT").await.code().as_str(), "CANCELLED");
    assert_eq!(text(&session, VALUES).await, "4");
    node.close().await.unwrap();
}

/// Inserts `value` in one of several ways, and returns its rowid.
async fn insert(node: &Node, session: &Session, way: i64, value: i64) -> Result<i64> {
    let sql = format!("INSERT INTO t(v) VALUES ({value})");
    let with_function = format!("INSERT INTO t(v) VALUES (twice({value}) / 2)");
    let statements = match way {
        0 => vec![sql.as_str()],
        1 => vec![with_function.as_str()],
        2 => vec!["BEGIN IMMEDIATE", sql.as_str(), "COMMIT"],
        3 => vec!["BEGIN CONCURRENT", sql.as_str(), "COMMIT"],
        4 => vec!["SAVEPOINT a", sql.as_str(), "RELEASE a"],
        _ => {
            let transaction = node.begin(TransactionOptions::default())?;
            let inserted = transaction.execute(sql, ()).await?;
            transaction.commit().await?;
            return Ok(inserted.last_insert_rowid());
        }
    };
    for sql in statements {
        session.execute(sql, ()).await?;
    }
    Ok(session.last_insert_rowid())
}

/// Returns the rows that were acknowledged. A repeated insert would violate the constraint.
async fn insert_until(stop: Arc<AtomicBool>, node: Node, way: i64) -> Vec<(i64, i64)> {
    let session = connect(&node).await;
    let mut rows = Vec::new();
    define_twice(&session).await;
    while !stop.load(Ordering::Relaxed) {
        let value = 10 * rows.len() as i64 + way;
        match insert(&node, &session, way, value).await {
            Ok(rowid) => rows.push((rowid, value)),
            Err(error) => {
                assert!(way >= 2 && error.kind() == ErrorKind::Conflict, "{way}: {error:?}")
            }
        }
        if session.in_transaction() {
            run(&session, "ROLLBACK").await;
        }
    }
    assert!(!rows.is_empty(), "{way}");
    rows
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn commits_and_autocommits_apply_exactly_once_across_kills() {
    let (dir, mut owner, node) = owner_and_client(false).await;
    let stop = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> =
        (0..6).map(|way| tokio::spawn(insert_until(stop.clone(), node.clone(), way))).collect();
    for _ in 0..20 {
        tokio::time::sleep(Duration::from_millis(150)).await;
        owner = replace(&dir, owner);
        node.query("SELECT 1", ()).await.unwrap();
    }
    stop.store(true, Ordering::Relaxed);
    let mut acknowledged = Vec::new();
    for writer in writers {
        acknowledged.extend(writer.await.unwrap());
    }
    acknowledged.sort_unstable();
    let rows = node.query("SELECT id, v FROM t ORDER BY id", ()).await.unwrap();
    let stored = rows.iter().map(|row| (row[0].as_i64().unwrap(), row[1].as_i64().unwrap()));
    assert_eq!(stored.collect::<Vec<_>>(), acknowledged);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_batch_beyond_the_size_of_a_write_is_atomic() {
    let (_dir, _owner, node) = owner_and_client(false).await;
    // The 71st statement repeats the first.
    let batch = |len: i64| -> Vec<Statement> {
        let sql = "INSERT INTO t(v) VALUES (? + length(?))";
        let params = |i: i64| [Value::Integer(i % 70), Value::from(vec![0_u8; 1 << 20])];
        (0..len).map(|i| Statement::new(sql, params(i))).collect()
    };
    let session = connect(&node).await;
    let mut errors = vec![session.execute_batch(batch(71)).await.unwrap_err()];
    run(&session, "BEGIN").await;
    errors.push(session.execute_batch(batch(71)).await.unwrap_err());
    run(&session, "COMMIT").await;
    let options = TransactionOptions { long_running: true, ..TransactionOptions::default() };
    let transaction = node.begin(options).unwrap();
    errors.push(transaction.execute_batch(batch(71)).await.unwrap_err());
    transaction.commit().await.unwrap();
    for error in errors {
        assert!(error.message().starts_with("statement 71: UNIQUE"), "{error}");
    }
    assert_eq!(number(&session, "SELECT count(*) FROM t").await, 0);
    assert_eq!(session.execute_batch(batch(70)).await.unwrap().len(), 70);
    assert_eq!(number(&session, "SELECT count(*) FROM t").await, 70);
}
