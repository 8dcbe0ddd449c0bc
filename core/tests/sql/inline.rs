//! Which statements of a transaction run on the thread of an event loop.

use std::pin::pin;
use std::sync::mpsc;
use std::task::{Context, Poll, Waker};

use quorumlite::{Config, ErrorKind, Node, Result, Transaction, TransactionOptions, params};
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

/// The number of changes, if `sql` can run while no worker is free.
async fn changes_inline(tx: &Transaction, sql: &str) -> Option<Result<u64>> {
    inline(5, async || Ok(tx.execute(sql, ()).await?.rows_affected())).await
}

/// The result of `work`, if it can run while no worker is free. An attempt may fail because a
/// transaction's timeouts are being checked, or because the machine has held up a query.
async fn inline<T>(attempts: u32, work: impl AsyncFn() -> T) -> Option<T> {
    for _ in 0..attempts {
        let busy =
            Builder::new_current_thread().enable_time().max_blocking_threads(1).build().unwrap();
        let (release, released) = mpsc::channel::<()>();
        busy.spawn_blocking(move || released.recv());
        let mut execute = pin!(unconstrained(work()));
        let context = busy.enter();
        let first = execute.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        drop((context, release));
        if first.is_pending() {
            _ = execute.await;
        }
        busy.shutdown_background();
        if let Poll::Ready(done) = first {
            return Some(done);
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

fn read_only(node: &Node) -> Transaction {
    node.begin(TransactionOptions { read_only: true, ..Default::default() }).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_whole_read_only_transaction_runs_inline() {
    let (node, tx) = begin().await;
    let index = tx.commit().await.unwrap();
    let read = async || {
        let tx = read_only(&node);
        let first = integer(&tx.query("SELECT v FROM t WHERE id = 1", ()).await.unwrap());
        let second = integer(&tx.query("SELECT sum(v) FROM t", ()).await.unwrap());
        (first, second, tx.commit().await.unwrap())
    };
    assert_eq!(inline(100, read).await, Some((1, 1, index)));
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_transaction_keeps_one_snapshot_on_either_thread() {
    let (node, tx) = begin().await;
    tx.commit().await.unwrap();
    let quick = "SELECT max(id) FROM t";
    let slow = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 50000) \
                SELECT (SELECT max(id) FROM t) FROM n ORDER BY i DESC LIMIT 1";
    for (first, second) in [(quick, quick), (quick, slow), (slow, quick)] {
        let count = integer(&node.query(quick, ()).await.unwrap());
        let tx = read_only(&node);
        assert_eq!(tx.query("SELECT * FROM missing", ()).await.unwrap_err().kind(), ErrorKind::Sql);
        tx.rollback().await;
        let tx = read_only(&node);
        assert_eq!(integer(&tx.query(first, ()).await.unwrap()), count);
        node.execute(INSERT, ()).await.unwrap();
        assert_eq!(integer(&tx.query(second, ()).await.unwrap()), count);
        tx.commit().await.unwrap();
        assert_eq!(tx.query(quick, ()).await.unwrap_err().kind(), ErrorKind::Config);
    }
    node.close().await.unwrap();
}
