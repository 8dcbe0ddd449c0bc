//! Reads at [`Consistency::Acknowledged`].

use std::sync::mpsc::Sender;
use std::time::Duration;

use quorumlite_base::testing::free_address;
use tokio::time::{sleep, timeout};

use super::{SECRET, TEST_TIMEOUT, at, close, cluster, member};
use crate::Consistency::{self, Acknowledged, Linearizable};
use crate::{Config, ErrorKind, Node, ReadOptions, Result, SessionOptions};

const READ: &str = "SELECT a FROM t";
const INSERT: &str = "INSERT INTO t VALUES (1)";
/// Long enough for a read that wrongly does not wait to finish.
const MOMENT: Duration = Duration::from_millis(300);

fn pause_apply(node: &Node) -> Sender<()> {
    node.core_for_test().consensus.system_database().pause_apply()
}

async fn count(node: &Node, level: Consistency, timeout_ms: u64) -> Result<usize> {
    Ok(node.query_with(READ.into(), at(level, timeout_ms)).await?.len())
}

async fn cluster_with_table(dir: &tempfile::TempDir) -> [Node; 3] {
    let nodes = cluster(dir.path()).await;
    nodes[0].execute("CREATE TABLE t(a)", ()).await.unwrap();
    for node in &nodes {
        assert_eq!(count(node, Acknowledged, 30_000).await.unwrap(), 0);
    }
    nodes
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_continue_while_every_apply_queue_is_full() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster_with_table(&dir).await;
    let paused = nodes.each_ref().map(pause_apply);
    let leader = nodes[0].clone();
    let write = tokio::spawn(async move { leader.execute(INSERT, ()).await });
    // Each of these appends an entry, which is applied only after the pause.
    for _ in 0..40 {
        let entry = nodes[0].core_for_test().consensus.log_barrier();
        _ = timeout(Duration::from_millis(25), entry).await;
    }
    for node in &nodes {
        assert_eq!(count(node, Acknowledged, 30_000).await.unwrap(), 0);
        assert_eq!(count(node, Linearizable, 100).await.unwrap_err().kind(), ErrorKind::Timeout);
    }
    drop(paused);
    write.await.unwrap().unwrap();
    for node in &nodes {
        assert_eq!(count(node, Acknowledged, 30_000).await.unwrap(), 1);
    }
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_outbox_knows_a_table_that_its_node_has_yet_to_apply() {
    let dir = tempfile::tempdir().unwrap();
    let nodes: [Node; 3] = cluster(dir.path()).await;
    let paused = pause_apply(&nodes[1]);
    nodes[0].execute("CREATE TABLE t(a)", ()).await.unwrap();
    let outbox = nodes[1].outbox();
    let (added, ()) = tokio::join!(outbox.add(INSERT, ()), async {
        sleep(MOMENT).await;
        drop(paused);
    });
    added.unwrap();
    outbox.flush(None).await.unwrap();
    assert_eq!(count(&nodes[1], Acknowledged, 30_000).await.unwrap(), 1);
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_covers_what_its_predecessor_acknowledged() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster_with_table(&dir).await;
    let paused = [&nodes[1], &nodes[2]].map(pause_apply);
    nodes[0].execute(INSERT, ()).await.unwrap();
    nodes[0].transfer_leadership("n2", None).await.unwrap();
    for node in &nodes[1..] {
        count(node, Acknowledged, 400).await.expect_err("the row is not applied here");
    }
    drop(paused);
    for node in &nodes {
        assert_eq!(count(node, Acknowledged, 30_000).await.unwrap(), 1);
    }
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn only_an_explicit_timeout_ends_the_wait_for_a_long_apply() {
    let dir = tempfile::tempdir().unwrap();
    let address = free_address();
    let leader = member(dir.path(), "n1", &address, &[]).await;
    let default_timeout = Duration::from_secs(5);
    let config = Config::new(dir.path().join("n2")).listen("127.0.0.1:0").join([address.as_str()]);
    let config = config.node_id("n2").secret(SECRET).timeout(default_timeout);
    let follower = Node::open(config).await.unwrap();
    let paused = pause_apply(&follower);
    leader.execute("CREATE TABLE t AS SELECT 1 AS a", ()).await.unwrap();
    assert_eq!(count(&follower, Acknowledged, 200).await.unwrap_err().kind(), ErrorKind::Timeout);
    let options = ReadOptions { consistency: Some(Acknowledged), ..ReadOptions::default() };
    let (rows, ()) = tokio::join!(follower.query_with(READ.into(), options), async {
        sleep(default_timeout + MOMENT).await;
        drop(paused);
    });
    assert_eq!(rows.unwrap().len(), 1);
    follower.close().await.unwrap();
    leader.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_describes_a_table_created_on_another_node() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster_with_table(&dir).await;
    let options = SessionOptions { consistency: Some(Acknowledged), ..SessionOptions::default() };
    let session = nodes[1].session(options.clone()).unwrap();
    session.describe(READ).await.unwrap();
    let paused = pause_apply(&nodes[1]);
    nodes[0].execute("CREATE TABLE u(b)", ()).await.unwrap();
    let limited = nodes[1].session(SessionOptions { timeout: Some(MOMENT), ..options }).unwrap();
    // On a slow machine, an attempt can time out before it has the read index.
    let waits_for_apply = async {
        loop {
            let error = limited.describe("SELECT b FROM u").await.unwrap_err();
            assert_ne!(error.kind(), ErrorKind::Sql, "{error}");
            if error.message().contains("did not reach") {
                break;
            }
        }
    };
    timeout(TEST_TIMEOUT, waits_for_apply).await.expect("it waits for the table");
    drop(paused);
    session.describe("SELECT b FROM u").await.unwrap();
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_majority_the_error_names_the_session_level() {
    let dir = tempfile::tempdir().unwrap();
    let [leader, second, third] = cluster_with_table(&dir).await;
    second.close().await.unwrap();
    third.close().await.unwrap();
    let after_the_lease = async {
        loop {
            match count(&leader, Acknowledged, 200).await {
                Ok(_) => sleep(Duration::from_millis(10)).await,
                Err(error) => break error,
            }
        }
    };
    let error = timeout(TEST_TIMEOUT, after_the_lease).await.expect("the lease expires");
    assert!(error.message().contains("consistency=session"), "{error}");
    assert_eq!(count(&leader, Consistency::Session, 30_000).await.unwrap(), 0);
    leader.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_reads_on_the_calling_thread() {
    let node = Node::open(Config::new(":memory:").timeout(TEST_TIMEOUT)).await.unwrap();
    node.execute("CREATE TABLE t AS SELECT 1 AS a", ()).await.unwrap();
    node.query(READ, ()).await.unwrap();
    let rows = node.try_query_blocking(&READ.into(), &at(Acknowledged, 30_000)).unwrap();
    assert_eq!(rows.map(|rows| rows.len()), Some(1));
    node.close().await.unwrap();
}
