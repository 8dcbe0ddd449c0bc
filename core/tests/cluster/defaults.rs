//! What an application gets on a member without choosing any option.

use futures_util::future::join_all;
use quorumlite::testing::TestCluster;
use quorumlite::{Consistency, Database, ErrorKind, Result, TransactionOptions, params};

use crate::support::{TEST_TIMEOUT, query};

async fn start() -> TestCluster {
    let cluster = TestCluster::start_with(3, |config| config.timeout(TEST_TIMEOUT)).await.unwrap();
    let schema = ["CREATE TABLE parent(id INTEGER PRIMARY KEY)", "CREATE TABLE child(parent)"];
    cluster.nodes()[0].execute_batch(schema).await.unwrap();
    cluster
}

/// One attempt, without retries.
async fn insert_family(database: &Database) -> Result<u64> {
    let tx = database.begin(TransactionOptions::default())?;
    let parent = tx.execute("INSERT INTO parent DEFAULT VALUES", ()).await?;
    tx.execute("INSERT INTO child VALUES (?)", params![parent.last_insert_rowid()]).await?;
    tx.commit().await
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_wait_for_each_other_and_reads_see_every_node() {
    let cluster = start().await;
    let nodes = cluster.nodes();
    let writers = nodes.iter().map(|node| async move {
        for _ in 0..20 {
            insert_family(node).await.unwrap();
        }
    });
    join_all(writers).await;
    for round in 0..20 {
        insert_family(&nodes[round % 3]).await.unwrap();
        let count =
            nodes[(round + 1) % 3].query_value("SELECT count(DISTINCT parent) FROM child", ());
        assert_eq!(count.await.unwrap(), Some(61 + round));
    }
    cluster.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_transaction_takes_no_lock() {
    let cluster = start().await;
    let node = &cluster.nodes()[0];
    let options = TransactionOptions { read_only: true, ..Default::default() };
    let counts = node.transaction_with(options, |tx| async move {
        let before: Option<i64> = tx.query_value("SELECT count(*) FROM parent", ()).await?;
        insert_family(node).await?;
        Ok([before, tx.query_value("SELECT count(*) FROM parent", ()).await?])
    });
    assert_eq!(counts.await.unwrap(), [Some(0); 2]);
    cluster.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn only_local_reads_work_without_a_majority() {
    let mut cluster = start().await;
    query(&cluster.nodes()[0], "SELECT * FROM parent", Consistency::Session).await.unwrap();
    cluster.stop(1).await.unwrap();
    cluster.stop(2).await.unwrap();
    let node = &cluster.nodes()[0];
    query(node, "SELECT * FROM parent", Consistency::Session).await.unwrap();
    let timeout = Some(std::time::Duration::from_millis(200));
    let error = crate::support::eventually("the end of the read lease", || async {
        let options = quorumlite::ReadOptions { timeout, ..Default::default() };
        node.query_with("SELECT * FROM parent".into(), options).await.err()
    });
    assert!(matches!(error.await.kind(), ErrorKind::Unavailable | ErrorKind::Timeout));

    cluster.restart(&[0, 1, 2]).await.unwrap();
    insert_family(&cluster.nodes()[cluster.leader().await.unwrap()]).await.unwrap();
    cluster.close().await.unwrap();
}
