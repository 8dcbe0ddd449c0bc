//! Which statements of a transaction run on the thread of an event loop.

use std::pin::pin;
use std::sync::mpsc;
use std::task::{Context, Poll, Waker};

use quorumlite::{Config, ErrorKind, Node, Result, Transaction, params};
use tokio::runtime::Builder;
use tokio::task::coop::unconstrained;

use crate::support::{TEST_TIMEOUT, integer};

const INSERT: &str = "INSERT INTO t(v) VALUES (random())";

/// A transaction that holds the write lock.
async fn begin() -> (Node, Transaction) {
    let node = Node::open(Config::new(":memory:").timeout(TEST_TIMEOUT)).await.unwrap();
    let schema = ["CREATE TABLE t(id INTEGER PRIMARY KEY, v UNIQUE)", "CREATE TABLE log(v)"];
    node.execute_batch(schema).await.unwrap();
    let tx = node.begin(Default::default()).unwrap();
    tx.execute("INSERT INTO t VALUES (?, ?)", params![1, 1]).await.unwrap();
    (node, tx)
}

/// The number of changes, if `sql` can run while no worker is free. An attempt may fail because the
/// transaction's timeouts are being checked.
async fn changes_inline(tx: &Transaction, sql: &str) -> Option<Result<u64>> {
    for _ in 0..5 {
        let busy =
            Builder::new_current_thread().enable_time().max_blocking_threads(1).build().unwrap();
        let (release, released) = mpsc::channel::<()>();
        busy.spawn_blocking(move || released.recv());
        let mut execute = pin!(unconstrained(tx.execute(sql, ())));
        let context = busy.enter();
        let first = execute.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        drop((context, release));
        if first.is_pending() {
            _ = execute.await;
        }
        busy.shutdown_background();
        if let Poll::Ready(done) = first {
            return Some(done.map(|done| done.rows_affected()));
        }
    }
    None
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_write_runs_inline_until_it_gets_a_trigger() {
    let (node, tx) = begin().await;
    assert_eq!(changes_inline(&tx, INSERT).await.unwrap().unwrap(), 1);
    let duplicate = changes_inline(&tx, "INSERT INTO t(v) VALUES (1)").await.unwrap();
    assert_eq!(duplicate.unwrap_err().kind(), ErrorKind::Constraint);
    assert!(changes_inline(&tx, "UPDATE t SET v = v").await.is_none());
    tx.commit().await.unwrap();

    let trigger = "CREATE TRIGGER audit AFTER INSERT ON t BEGIN INSERT INTO log VALUES (1); END";
    node.execute(trigger, ()).await.unwrap();
    let tx = node.begin(Default::default()).unwrap();
    assert_eq!(integer(&tx.query("SELECT count(*) FROM log", ()).await.unwrap()), 0);
    tx.execute(INSERT, ()).await.unwrap();
    assert!(changes_inline(&tx, INSERT).await.is_none());
    tx.rollback().await;
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_or_large_query_starts_again_and_keeps_the_transaction() {
    let (node, tx) = begin().await;
    let slow = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 200000) \
                SELECT max(i) + (SELECT count(*) FROM t) FROM n";
    assert_eq!(integer(&tx.query(slow, ()).await.unwrap()), 200_001);
    let large = "SELECT length(hex(zeroblob(100000)))";
    assert_eq!(integer(&tx.query(large, ()).await.unwrap()), 200_000);
    tx.commit().await.unwrap();
    assert_eq!(integer(&node.query("SELECT count(*) FROM t", ()).await.unwrap()), 1);
    node.close().await.unwrap();
}
