//! Queued writes on stalled nodes.

use std::time::Duration;

use futures_util::FutureExt;

use crate::tests::{TEST_TIMEOUT, close, cluster};
use crate::{Config, ErrorKind, Node, Statement, WriteOptions, params};

const INSERT: &str = "INSERT INTO t(a) VALUES (?)";

async fn single_node(dir: &tempfile::TempDir) -> Node {
    let node = Node::open(Config::new(dir.path()).timeout(TEST_TIMEOUT)).await.unwrap();
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, a UNIQUE)", ()).await.unwrap();
    node
}

async fn values(node: &Node) -> Vec<i64> {
    let rows = node.query("SELECT a FROM t ORDER BY id", ()).await.unwrap();
    rows.iter().map(|row| row[0].as_i64().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn queued_writes_keep_their_order_and_fail_independently() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    nodes[0].execute("CREATE TABLE t(id INTEGER PRIMARY KEY, a UNIQUE)", ()).await.unwrap();
    // The leader, and a follower that forwards.
    for (node, from) in [(&nodes[0], 0), (&nodes[1], 1000)] {
        let mut writes = Vec::new();
        for value in from..from + 1000 {
            writes.push(node.enqueue(INSERT, params![value]).await.unwrap());
            if value % 100 == 50 {
                for wrong in ["DETACH other", "INSERT INTO nowhere VALUES (?)", INSERT] {
                    writes.push(node.enqueue(wrong, params![value]).await.unwrap());
                }
            }
        }
        let reported = node.flush(None).await.unwrap_err();
        assert!(reported.message().starts_with("30 enqueued writes have failed"), "{reported}");
        let mut failed = Vec::new();
        let mut last = 0;
        for write in &writes {
            match write.outcome().expect("flushed") {
                Ok(done) => {
                    assert!(done.last_insert_rowid > last && done.index > 0, "{done:?}");
                    last = done.last_insert_rowid;
                }
                Err(e) => failed.push(e.code().as_str().to_owned()),
            }
        }
        assert_eq!(failed.len(), 30, "{failed:?}");
        assert_eq!(failed[1..3], ["SQLITE_ERROR", "SQLITE_CONSTRAINT_UNIQUE"]);
        assert_eq!(writes[0].wait().await.unwrap().rows_affected, 1);
        // At the default consistency.
        assert_eq!(values(node).await, (0..from + 1000).collect::<Vec<_>>());
    }
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failures_that_nobody_waits_for_are_reported_once() {
    let dir = tempfile::tempdir().unwrap();
    let node = single_node(&dir).await;
    let other = node.create_database("other", None).await.unwrap();
    for _ in 0..11 {
        node.enqueue(INSERT, params![1]).await.unwrap();
    }
    node.enqueue(INSERT, params![1]).await.unwrap().wait().await.unwrap_err();
    other.flush(None).await.unwrap();
    let reported = node.flush(None).await.unwrap_err();
    assert_eq!(reported.code().as_str(), "SQLITE_CONSTRAINT_UNIQUE");
    assert!(reported.message().starts_with("10 enqueued writes have failed"), "{reported}");
    node.flush(None).await.unwrap();

    // A caller that has given up waiting learns nothing.
    let held = node.core_for_test().consensus.system_database().pause_apply();
    node.enqueue(INSERT, params![2]).await.unwrap();
    let duplicate = node.enqueue(INSERT, params![2]).await.unwrap();
    assert!(duplicate.wait().now_or_never().is_none());
    let (one, another, ()) =
        tokio::join!(biased; node.flush(None), node.flush(None), async { drop(held) });
    assert!(one.is_err() && another.is_err(), "either caller may have made the write");

    other.enqueue(INSERT, params![1]).await.unwrap();
    let reported = node.close().await.unwrap_err();
    assert!(reported.message().contains("no such table"), "{reported}");
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn queued_writes_share_a_log_entry() {
    let dir = tempfile::tempdir().unwrap();
    let node = single_node(&dir).await;
    let held = node.core_for_test().consensus.system_database().pause_apply();
    let first = node.enqueue(INSERT, params![0]).await.unwrap();
    let writes: Vec<_> = (1..=500).map(|value| node.enqueue(INSERT, params![value])).collect();
    let mut handles = Vec::new();
    for write in writes {
        handles.push(write.await.unwrap());
    }
    drop(held);
    let mut entries = vec![first.wait().await.unwrap().index];
    for handle in handles {
        entries.push(handle.wait().await.unwrap().index);
    }
    entries.dedup();
    assert!(entries.len() <= 3, "{entries:?}");
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_queue_blocks_new_writes() {
    let dir = tempfile::tempdir().unwrap();
    let node = single_node(&dir).await;
    let held = node.core_for_test().consensus.system_database().pause_apply();
    let large = || Statement::new("INSERT INTO t(a) VALUES (length(?))", params![vec![0; 9 << 20]]);
    let hasty = || WriteOptions { timeout: Some(Duration::from_millis(20)), ..Default::default() };
    let first = node.enqueue_with(large(), hasty()).await.unwrap();
    let full = node.enqueue_with(large(), hasty()).await.unwrap_err();
    assert_eq!((full.kind(), full.code().as_str()), (ErrorKind::Busy, "BUSY_LIMIT"));
    // A small write waits behind a large one; their order is already fixed.
    let second = node.enqueue_with(large(), WriteOptions::default());
    let third = node.enqueue_with(Statement::from("DELETE FROM t"), WriteOptions::default());
    let given_up = node.enqueue_with(large(), WriteOptions::default());
    drop(given_up);
    assert_eq!(
        node.flush(Some(Duration::from_millis(20))).await.unwrap_err().code().as_str(),
        "TIMEOUT"
    );
    drop(held);
    first.wait().await.unwrap();
    let (third, second) = tokio::join!(third, second);
    // The same value as the first.
    assert_eq!(
        second.unwrap().wait().await.unwrap_err().code().as_str(),
        "SQLITE_CONSTRAINT_UNIQUE"
    );
    assert_eq!(third.unwrap().wait().await.unwrap().rows_affected, 1);
    node.flush(None).await.unwrap();
    assert!(values(&node).await.is_empty());
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn closing_flushes_the_queue_and_reports_losses() {
    let dir = tempfile::tempdir().unwrap();
    let node = single_node(&dir).await;
    for value in 0..2000 {
        node.enqueue(INSERT, params![value]).await.unwrap();
    }
    node.close().await.unwrap();
    assert_eq!(node.enqueue(INSERT, params![0]).await.unwrap_err().kind(), ErrorKind::Closed);

    let node = Node::open(Config::new(dir.path()).timeout(TEST_TIMEOUT)).await.unwrap();
    assert_eq!(values(&node).await, (0..2000).collect::<Vec<_>>());
    // The node's own startup entries precede this index.
    let last = node.execute("DELETE FROM t", ()).await.unwrap().index;
    let held = node.core_for_test().consensus.system_database().pause_apply();
    let sent = node.enqueue(INSERT, params![2000]).await.unwrap();
    while node.core_for_test().consensus.commit_index() <= last {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    let unsent = node.enqueue(INSERT, params![2001]).await.unwrap();
    let closing = tokio::spawn({
        let node = node.clone();
        async move { node.close().await }
    });
    assert_eq!(unsent.wait().await.unwrap_err().code().as_str(), "CLOSED");
    assert_eq!(sent.wait().await.unwrap_err().code().as_str(), "STOPPED_MAYBE_APPLIED");
    drop(held);
    let lost = closing.await.unwrap().unwrap_err();
    assert_eq!((lost.kind(), lost.code().as_str()), (ErrorKind::Timeout, "TIMEOUT_MAYBE_APPLIED"));
    assert!(lost.message().contains("1 were not sent, and 1 were in flight"), "{lost}");
    node.close().await.unwrap();
}
