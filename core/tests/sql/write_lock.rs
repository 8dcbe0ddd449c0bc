//! The write lock on one node: waiting, timeouts, and the state of a session after an error.

use std::pin::pin;
use std::time::Duration;

use quorumlite::{
    Config, ErrorKind, LockOptions, Node, Session, SessionOptions, TransactionMode, Value, params,
};
use tokio::task::JoinSet;

use crate::support::sessions::{
    assert_waits, connect, connect_with, fails, number, run, spawn_waiter, text,
};
use crate::support::{TEST_TIMEOUT, integer, optimistic};

const SCHEMA: &str = "CREATE TABLE t(v); CREATE TABLE counter(n); INSERT INTO counter VALUES (0);
    CREATE TABLE parent(id INTEGER PRIMARY KEY);
    CREATE TABLE child(parent REFERENCES parent DEFERRABLE INITIALLY DEFERRED)";
const VALUES: &str = "SELECT group_concat(v) FROM t";

async fn standalone() -> (tempfile::TempDir, Node, Session) {
    let dir = tempfile::tempdir().unwrap();
    let config = Config::new(dir.path()).node_id("a").timeout(TEST_TIMEOUT);
    let node = Node::open(config).await.unwrap();
    let session = connect(&node).await;
    run(&session, SCHEMA).await;
    (dir, node, session)
}

async fn is_locked(node: &Node) -> bool {
    let session = connect(node).await;
    run(&session, "PRAGMA busy_timeout = 0").await;
    let result = session.execute("BEGIN EXCLUSIVE", ()).await;
    session.close().await;
    result.inspect_err(|e| assert_eq!(e.code().as_str(), "SQLITE_BUSY", "{e}")).is_err()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_mode_takes_the_lock_at_its_own_point() {
    use TransactionMode::{Deferred, Immediate, Optimistic};

    let (_dir, node, _) = standalone().await;
    for (transaction_mode, begin, at_begin, at_write) in [
        (SessionOptions::default().transaction_mode, "BEGIN", false, true),
        (Deferred, "SAVEPOINT a", false, true),
        (Deferred, "BEGIN IMMEDIATE", true, true),
        (Deferred, "BEGIN EXCLUSIVE", true, true),
        (Deferred, "BEGIN CONCURRENT", false, false),
        (Immediate, "BEGIN", true, true),
        (Immediate, "BEGIN DEFERRED", false, true),
        (Optimistic, "BEGIN", false, false),
    ] {
        let options = SessionOptions { transaction_mode, ..SessionOptions::default() };
        let session = connect_with(&node, options).await;
        for (sql, locked) in [
            (begin, at_begin),
            (VALUES, at_begin),
            ("INSERT INTO t VALUES (1)", at_write),
            ("COMMIT", false),
        ] {
            run(&session, sql).await;
            assert_eq!(is_locked(&node).await, locked, "{transaction_mode:?}, {begin}: {sql}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_error_changes_nothing() {
    let (_dir, node, holder) = standalone().await;
    let other = connect(&node).await;
    run(&holder, "BEGIN; INSERT INTO t VALUES (1)").await;
    assert_eq!(text(&other, VALUES).await, "", "a reader sees committed rows only");
    for (before, in_transaction) in [("PRAGMA busy_timeout = 20", false), ("BEGIN", true)] {
        run(&other, before).await;
        let e = fails(&other, "INSERT INTO t VALUES (2)").await;
        assert_eq!(
            (e.kind(), e.code().as_str(), e.sqlite_code()),
            (ErrorKind::Busy, "SQLITE_BUSY", Some(5))
        );
        assert!(e.message().starts_with("database is locked"), "{e}");
        assert_eq!(other.in_transaction(), in_transaction);
    }
    run(&holder, "COMMIT").await;
    run(&other, "INSERT INTO t VALUES (3); COMMIT").await;
    assert_eq!(text(&other, VALUES).await, "1,3");
}

/// The runtime has one thread, so a waiter that blocked it would stop the holder.
#[tokio::test]
async fn waiters_are_served_in_order() {
    let (_dir, node, holder) = standalone().await;
    run(&holder, "BEGIN IMMEDIATE").await;
    let waiters = [
        spawn_waiter(&node, "BEGIN IMMEDIATE; INSERT INTO t VALUES (1); COMMIT").await,
        spawn_waiter(&node, "INSERT INTO t VALUES (2)").await,
        spawn_waiter(&node, "BEGIN; INSERT INTO t VALUES (3); COMMIT").await,
        spawn_waiter(&node, "BEGIN EXCLUSIVE; INSERT INTO t VALUES (4); COMMIT").await,
    ];
    run(&holder, "INSERT INTO t VALUES (0); COMMIT; BEGIN; INSERT INTO t VALUES (5); COMMIT").await;
    for waiter in waiters {
        waiter.await.unwrap();
    }
    assert_eq!(text(&holder, VALUES).await, "0,1,2,3,4,5");
}

#[tokio::test(flavor = "multi_thread")]
async fn native_writes_wait_for_the_holder() {
    let (_dir, node, holder) = standalone().await;
    run(&holder, "BEGIN IMMEDIATE; SELECT * FROM t").await;
    let insert = "INSERT INTO t VALUES (2)";
    node.enqueue(insert, ()).await.unwrap();
    let mut writes = pin!(async {
        tokio::try_join!(
            node.execute(insert, ()),
            node.transaction(|tx| async move { tx.execute(insert, ()).await }),
            node.flush(None),
        )
    });
    assert_waits(&mut writes).await;
    run(&holder, "INSERT INTO t VALUES (1); COMMIT").await;
    writes.await.unwrap();
    assert_eq!(text(&holder, VALUES).await, "1,2,2,2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_waiter_leaves_the_queue() {
    let (_dir, node, holder) = standalone().await;
    run(&holder, "BEGIN IMMEDIATE").await;
    let dropped = connect(&node).await;
    let closed = connect(&node).await;
    assert_waits(dropped.execute("BEGIN IMMEDIATE", ())).await;
    assert_waits(node.execute("INSERT INTO t VALUES (1)", ())).await;
    let mut waiting = pin!(closed.execute("BEGIN IMMEDIATE", ()));
    assert_waits(&mut waiting).await;
    let (result, ()) = tokio::join!(waiting, closed.close());
    assert_eq!(result.unwrap_err().code().as_str(), "CANCELLED");
    run(&holder, "COMMIT").await;
    // It is queued behind the abandoned write.
    node.execute("INSERT INTO t VALUES (2)", ()).await.unwrap();
    assert!(!is_locked(&node).await);
    assert_eq!(text(&holder, VALUES).await, "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lock_is_released_however_the_holder_ends() {
    let (_dir, node, session) = standalone().await;
    for end in ["rollback", "error", "close", "drop"] {
        let options = SessionOptions { idle_timeout: 10 * TEST_TIMEOUT, ..Default::default() };
        let holder = connect_with(&node, options).await;
        run(&holder, "BEGIN; INSERT INTO t VALUES (0)").await;
        let waiter = spawn_waiter(&node, "BEGIN; INSERT INTO t VALUES (1); COMMIT").await;
        match end {
            "rollback" => run(&holder, "ROLLBACK").await,
            "error" => _ = fails(&holder, "INSERT OR ROLLBACK INTO parent VALUES (1), (1)").await,
            "close" => holder.close().await,
            _ => drop(holder),
        }
        waiter.await.expect(end);
    }
    assert_eq!(text(&session, VALUES).await, "1,1,1,1");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_write_fails_only_if_an_earlier_read_has_changed() {
    let (_dir, node, session) = standalone().await;
    for write in ["INSERT INTO t VALUES (1)", "UPDATE counter SET n = 0"] {
        // The pages in the cache of a connection count as read.
        let session = connect(&node).await;
        run(&session, "BEGIN; SELECT n FROM counter").await;
        node.execute(write, ()).await.unwrap();
        run(&session, "INSERT INTO t SELECT max(v) + 1 FROM t; COMMIT").await;
    }
    run(&session, "BEGIN; SELECT n FROM counter").await;
    node.execute("UPDATE counter SET n = 1", ()).await.unwrap();
    for _ in 0..2 {
        let e = fails(&session, "DELETE FROM t").await;
        assert_eq!((e.code().as_str(), e.sqlite_code()), ("CONFLICT", Some(517)));
        assert!(e.message().starts_with("database is locked: "), "{e}");
        assert!(session.in_transaction() && !is_locked(&node).await);
    }
    run(&session, "ROLLBACK").await;
    assert_eq!(text(&session, VALUES).await, "1,2,3");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_holder_loses_the_lock_only_to_a_waiter() {
    const LOST: &str = "BUSY_WRITE_LOCK_LOST";
    let (_dir, node, other) = standalone().await;
    let idle_timeout = Duration::from_millis(200);
    let idle = connect_with(&node, SessionOptions { idle_timeout, ..Default::default() }).await;
    run(&idle, "BEGIN; INSERT INTO t VALUES (1)").await;
    tokio::time::sleep(3 * idle_timeout).await;
    run(&idle, "INSERT INTO t VALUES (2); COMMIT").await;
    for (end, code) in [("ROLLBACK", None), ("COMMIT", Some(LOST))] {
        run(&idle, "BEGIN; INSERT INTO t VALUES (0)").await;
        run(&other, "INSERT INTO t VALUES (3)").await;
        for sql in ["INSERT INTO t VALUES (0)", VALUES, "INSERT INTO t VALUES (0)"] {
            assert_eq!(fails(&idle, sql).await.code().as_str(), LOST, "{sql}");
        }
        assert_eq!(idle.execute(end, ()).await.as_ref().err().map(|e| e.code().as_str()), code);
        assert!(!idle.in_transaction());
    }
    assert_eq!(text(&idle, VALUES).await, "1,2,3,3");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deferred_foreign_key_violation_leaves_the_transaction_open() {
    let (_dir, _node, session) = standalone().await;
    for (end, children) in [("ROLLBACK", 0), ("INSERT INTO parent VALUES (7); COMMIT", 1)] {
        run(&session, "BEGIN; INSERT INTO child VALUES (7)").await;
        for _ in 0..2 {
            assert_eq!(
                fails(&session, "COMMIT").await.code().as_str(),
                "SQLITE_CONSTRAINT_FOREIGNKEY"
            );
            assert!(session.in_transaction());
        }
        run(&session, end).await;
        assert_eq!(number(&session, "SELECT count(*) FROM child").await, children);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_is_usable_after_a_failed_commit() {
    let (_dir, node, session) = standalone().await;
    for next in [
        "ROLLBACK",
        "SELECT 1",
        "INSERT INTO t VALUES (1)",
        "BEGIN; INSERT INTO t VALUES (2); COMMIT",
    ] {
        run(&session, "BEGIN CONCURRENT; SELECT n FROM counter; INSERT INTO t VALUES (0)").await;
        node.execute("UPDATE counter SET n = n + 1", ()).await.unwrap();
        for _ in 0..2 {
            assert_eq!(fails(&session, "COMMIT").await.code().as_str(), "CONFLICT");
        }
        run(&session, next).await;
        let e = fails(&session, "COMMIT").await;
        assert_eq!(e.message(), "cannot commit - no transaction is active", "{next}");
    }
    assert_eq!(text(&session, VALUES).await, "1,2");
}

/// Lock commands do not wait for the write lock, so the leader must check the guard again.
#[tokio::test(flavor = "multi_thread")]
async fn a_lock_guard_fences_the_holder_of_the_write_lock() {
    let (_dir, node, session) = standalone().await;
    let lock = node.lock("job", LockOptions::default()).await.unwrap();
    run(&session, &format!("BEGIN IMMEDIATE; {}; INSERT INTO t VALUES (1)", lock.guard())).await;
    lock.release().await.unwrap();
    assert_eq!(fails(&session, "COMMIT").await.kind(), ErrorKind::Conflict);
    assert_eq!(text(&session, VALUES).await, "");
}

/// Each transaction reads its new id, reads through a function of its own, and sometimes
/// violates a deferred foreign key. None of this may fail another transaction.
#[tokio::test(flavor = "multi_thread")]
async fn sixteen_sessions_commit_without_retries() {
    let (_dir, node, session) = standalone().await;
    let mut callers = JoinSet::new();
    for caller in 0..16 {
        let session = connect(&node).await;
        let identity = |mut arguments: Vec<Value>| Ok(arguments.remove(0));
        session.create_function("own", Some(1), false, identity).await.unwrap();
        callers.spawn(async move {
            for round in 0..8 {
                run(&session, "BEGIN").await;
                let id = number(&session, "INSERT INTO parent VALUES (NULL) RETURNING id").await;
                assert_eq!(session.last_insert_rowid(), id);
                assert_eq!(number(&session, "SELECT own(n) FROM counter").await, id - 1);
                session.execute("UPDATE counter SET n = ?", params![id]).await.unwrap();
                if (caller + round) % 4 == 0 {
                    run(&session, "INSERT INTO child VALUES (-1)").await;
                    assert_eq!(fails(&session, "COMMIT").await.kind(), ErrorKind::Constraint);
                    run(&session, "ROLLBACK").await;
                } else {
                    run(&session, &format!("INSERT INTO child VALUES ({id}); COMMIT")).await;
                }
            }
        });
    }
    callers.join_all().await;
    assert_eq!(number(&session, "SELECT n FROM counter").await, 16 * 6);
    assert_eq!(number(&session, "SELECT count(DISTINCT parent) FROM child").await, 16 * 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_optimistic_transaction_takes_the_lock_after_two_conflicts() {
    let (_dir, node, session) = standalone().await;
    let work = node.transaction_with(optimistic(), |tx| {
        let node = &node;
        async move {
            let n = integer(&tx.query("SELECT n FROM counter", ()).await?);
            if !is_locked(node).await {
                node.execute("UPDATE counter SET n = n + 1", ()).await?;
            }
            tx.execute("INSERT INTO t VALUES (?)", params![n]).await
        }
    });
    work.await.unwrap();
    assert_eq!(text(&session, VALUES).await, "2");
}
