//! Streams of sessions, and of read-only transactions, which share one snapshot with other reads.

use std::time::{Duration, Instant};

use super::TEST_TIMEOUT;
use crate::{Config, Node, Rows, SessionOptions, Transaction, TransactionOptions};

const ROWS: i64 = 30_000;

async fn node(dir: &tempfile::TempDir) -> Node {
    let node = Node::open(Config::new(dir.path()).timeout(TEST_TIMEOUT)).await.unwrap();
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)", ()).await.unwrap();
    let rows = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?)";
    let fill = format!("INSERT INTO t {rows} SELECT i, 1 FROM n");
    node.execute(fill, [ROWS.into()]).await.unwrap();
    node
}

fn reading(node: &Node, idle: Duration) -> Transaction {
    let options = TransactionOptions { read_only: true, ..TransactionOptions::default() };
    node.begin(TransactionOptions { idle_timeout: idle, ..options }).unwrap()
}

fn sum(rows: &Rows) -> i64 {
    rows.iter().filter_map(|row| row[0].as_i64()).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_read_the_transactions_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(&dir).await;
    let transaction = reading(&node, TEST_TIMEOUT);
    let early = transaction.query_stream("SELECT v FROM t", ()).await.unwrap();
    let first = early.next_batch().await.unwrap().expect("rows");
    for _ in 0..3 {
        node.execute("UPDATE t SET v = v + 1", ()).await.unwrap();
    }
    let late = transaction.query_stream("SELECT v FROM t ORDER BY id DESC", ()).await.unwrap();
    let mut sums = (sum(&first), 0);
    loop {
        let both = (early.next_batch().await.unwrap(), late.next_batch().await.unwrap());
        let beside = transaction.query("SELECT sum(v) FROM t", ()).await.unwrap();
        assert_eq!(sum(&beside), ROWS);
        if both.0.is_none() && both.1.is_none() {
            break;
        }
        sums.0 += both.0.as_ref().map_or(0, sum);
        sums.1 += both.1.as_ref().map_or(0, sum);
    }
    assert_eq!(sums, (ROWS, ROWS));
    transaction.commit().await.unwrap();
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_stream_of_a_session_does_not_see_its_later_writes() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(&dir).await;
    let session = node.session(SessionOptions::default()).unwrap();
    let stream = session.query_stream(&"SELECT v FROM t".into()).await.unwrap().unwrap();
    session.execute("UPDATE t SET v = 2", ()).await.unwrap();
    let mut total = 0;
    while let Some(rows) = stream.next_batch().await.unwrap() {
        total += sum(&rows);
    }
    assert_eq!(total, ROWS);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_ends_with_its_transaction() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(&dir).await;
    for way in ["commit", "rollback", "drop"] {
        let transaction = reading(&node, TEST_TIMEOUT);
        let stream = transaction.query_stream("SELECT v FROM t", ()).await.unwrap();
        assert!(stream.next_rows(1).await.unwrap().is_some());
        match way {
            "commit" => _ = transaction.commit().await.unwrap(),
            "rollback" => transaction.rollback().await,
            _ => drop(transaction),
        }
        let error = stream.next_rows(1).await.unwrap_err();
        assert_eq!(error.code().as_str(), "CONFIG_TRANSACTION_OVER", "{way}");
    }
    // One that is read to its end has no error.
    let transaction = reading(&node, TEST_TIMEOUT);
    let stream = transaction.query_stream("SELECT 1", ()).await.unwrap();
    assert!(stream.next_batch().await.unwrap().is_some());
    assert!(stream.next_batch().await.unwrap().is_none());
    transaction.commit().await.unwrap();
    assert!(stream.next_batch().await.unwrap().is_none());

    let error = transaction.query_stream("SELECT 1", ()).await.unwrap_err();
    assert_eq!(error.code().as_str(), "CONFIG_TRANSACTION_OVER");
    let writes = node.begin(TransactionOptions::default()).unwrap();
    writes.execute("UPDATE t SET v = 7 WHERE id = 1", ()).await.unwrap();
    let stream = writes.query_stream("SELECT v FROM t WHERE id < 3", ()).await.unwrap();
    assert_eq!(sum(&stream.next_batch().await.unwrap().expect("rows")), 8);
    writes.rollback().await;
    let transaction = reading(&node, TEST_TIMEOUT);
    let error = transaction.query_stream("DELETE FROM t", ()).await.unwrap_err();
    assert_eq!(error.code().as_str(), "FORBIDDEN_WRITE_IN_QUERY");
    assert_eq!(transaction.query("SELECT 1", ()).await.unwrap().len(), 1, "it goes on");
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn a_transaction_is_not_idle_while_its_stream_is_read() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(&dir).await;
    let idle = Duration::from_secs(2);
    let transaction = reading(&node, idle);
    let began = Instant::now();
    let stream = transaction.query_stream("SELECT v FROM t", ()).await.unwrap();
    while began.elapsed() < idle * 5 / 4 {
        assert!(stream.next_rows(50).await.unwrap().is_some(), "too few rows");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(transaction.query("SELECT 1", ()).await.unwrap().len(), 1);
    // Once reading stops, it times out.
    tokio::time::sleep(2 * idle).await;
    let error = loop {
        match stream.next_batch().await {
            // These rows were read ahead.
            Ok(rows) => assert!(rows.is_some(), "it seems complete"),
            Err(error) => break error,
        }
    };
    assert_eq!(error.code().as_str(), "BUSY_TRANSACTION_TIME");
    assert_eq!(
        transaction.query("SELECT 1", ()).await.unwrap_err().code().as_str(),
        "BUSY_TRANSACTION_TIME"
    );
    node.close().await.unwrap();
}
