//! Idempotency keys, through the public API.

use std::time::{Duration, Instant};

use crate::tests::{TEST_TIMEOUT, close, cluster};
use crate::{
    Config, ErrorKind, Node, Statement, TransactionMode, TransactionOptions, WriteOptions, params,
};

fn with_key(key: &str) -> WriteOptions {
    WriteOptions { key: Some(key.into()), ..Default::default() }
}

fn insert(value: i64) -> Statement {
    Statement::new("INSERT INTO t(a) VALUES (?)", params![value])
}

async fn sum(node: &Node) -> i64 {
    let rows = node.query("SELECT coalesce(sum(a), 0) FROM t", ()).await.unwrap();
    rows.get(0).and_then(|row| row[0].as_i64()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn retrying_with_a_key_resolves_a_timeout() {
    let dir = tempfile::tempdir().unwrap();
    let open = || Node::open(Config::new(dir.path()).timeout(TEST_TIMEOUT));
    let node = open().await.unwrap();
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, a)", ()).await.unwrap();
    let held = node.core_for_test().consensus.system_database().pause_apply();
    let hasty = WriteOptions { timeout: Some(Duration::from_millis(100)), ..with_key("k") };
    let began = Instant::now();
    let late = loop {
        let late = node.execute_with(insert(1), hasty.clone()).await.unwrap_err();
        // On a busy machine the write may time out before it is proposed.
        if late.code().as_str() != "TIMEOUT" || began.elapsed() > TEST_TIMEOUT {
            break late;
        }
    };
    assert_eq!((late.kind(), late.code().as_str()), (ErrorKind::Timeout, "TIMEOUT_MAYBE_APPLIED"));
    assert!(late.message().contains("same idempotency key"), "{late}");
    drop(held);
    // Reopening gives the node a new client ID.
    node.close().await.unwrap();
    let node = open().await.unwrap();
    let done = node.execute_with(insert(1), with_key("k")).await.unwrap();
    assert_eq!((done.rows_affected, done.last_insert_rowid), (1, 1));
    assert_eq!(node.execute_with(insert(1), with_key("k")).await.unwrap(), done);
    assert_eq!(sum(&node).await, 1);

    let other = node.execute_with(insert(2), with_key("k")).await.unwrap_err();
    assert_eq!((other.kind(), other.code().as_str()), (ErrorKind::Config, "CONFIG_KEY_REUSED"));
    for wrong in [String::new(), "x".repeat(256)] {
        let e = node.execute_with(insert(2), with_key(&wrong)).await.unwrap_err();
        assert_eq!(e.code().as_str(), "CONFIG_INVALID");
    }
    assert_eq!(sum(&node).await, 1);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_deduplicates_across_nodes() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    nodes[0].execute("CREATE TABLE t(a)", ()).await.unwrap();
    let batch = || vec![insert(1), insert(2)];
    let mut results = Vec::new();
    for node in nodes.iter().rev() {
        results.push(node.execute_batch_with(batch(), with_key("k")).await.unwrap());
    }
    results.dedup();
    assert_eq!(results.len(), 1, "{results:?}");
    assert_eq!(sum(&nodes[1]).await, 3);
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_prevents_repeating_a_committed_transaction() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(dir.path()).timeout(TEST_TIMEOUT)).await.unwrap();
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let options = || TransactionOptions { key: Some("k".into()), ..Default::default() };
    let mode = Some(TransactionMode::Optimistic);
    let late = node.begin(TransactionOptions { mode, ..options() }).unwrap();
    late.execute("INSERT INTO t VALUES (10)", ()).await.unwrap();

    let add = || {
        node.transaction_with(options(), |tx| async move {
            let rows = tx.query("SELECT count(*) FROM t", ()).await?;
            let next = rows.get(0).and_then(|row| row[0].as_i64()).unwrap_or(0) + 1;
            tx.execute("INSERT INTO t VALUES (?)", params![next]).await?;
            Ok(next)
        })
    };
    assert_eq!(add().await.unwrap(), 1);
    let again = add().await.unwrap_err();
    assert_eq!(
        (again.kind(), again.code().as_str()),
        (ErrorKind::AlreadyCommitted, "ALREADY_COMMITTED")
    );
    assert!(again.index().is_some());
    // It had begun before the first one committed.
    assert_eq!(late.commit().await.unwrap_err().code().as_str(), "ALREADY_COMMITTED");
    assert_eq!(sum(&node).await, 1);
    node.close().await.unwrap();
}
