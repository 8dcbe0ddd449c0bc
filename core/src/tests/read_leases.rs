//! Read leases: reads at [`Consistency::Acknowledged`] without the network.

use std::time::Duration;

use quorumlite_base::testing::free_address;
use tokio::time::{sleep, timeout};

use super::{SECRET, TEST_TIMEOUT, at, close, cluster, member};
use crate::Consistency::{self, Acknowledged};
use crate::{Config, Node, SessionOptions, TransactionMode, TransactionOptions, WriteOptions};

const READ: &str = "SELECT a FROM t";
const INSERT: &str = "INSERT INTO t VALUES (1)";

/// The number of rows, if `node` answers without waiting for anything.
fn count_locally(node: &Node, level: Consistency) -> Option<usize> {
    node.try_query_blocking(&READ.into(), &at(level, 30_000)).unwrap().map(|rows| rows.len())
}

async fn until(mut condition: impl AsyncFnMut() -> bool) {
    let poll = async {
        while !condition().await {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(TEST_TIMEOUT, poll).await.expect("the condition holds in time");
}

/// Reads until `node` has a lease, and returns the number of rows.
async fn acquire(node: &Node) -> usize {
    let mut count = 0;
    until(async || {
        count = node.query_with(READ.into(), at(Acknowledged, 30_000)).await.unwrap().len();
        count_locally(node, Acknowledged).is_some()
    })
    .await;
    count
}

async fn holders(node: &Node) -> Vec<String> {
    let members = node.members().await.unwrap().into_iter();
    members.filter(|member| member.has_read_lease).map(|member| member.node_id).collect()
}

async fn cluster_with_table(dir: &tempfile::TempDir) -> [Node; 3] {
    let nodes = cluster(dir.path()).await;
    nodes[0].execute("CREATE TABLE t(a)", ()).await.unwrap();
    nodes
}

#[tokio::test(flavor = "multi_thread")]
async fn only_members_that_keep_reading_at_acknowledged_hold_a_lease() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster_with_table(&dir).await;
    let [leader, follower, third] = &nodes;
    until(async || {
        third.query_with(READ.into(), at(Consistency::Linearizable, 30_000)).await.unwrap();
        third.query_with(READ.into(), at(Consistency::Session, 30_000)).await.unwrap();
        tokio::join!(acquire(leader), acquire(follower));
        holders(third).await == ["n1", "n2"]
    })
    .await;
    assert_eq!(count_locally(follower, Consistency::Linearizable), None);
    assert_eq!(third.status().unwrap().local_read_percent, None);
    until(async || {
        acquire(follower).await;
        follower.status().unwrap().local_read_percent >= Some(90)
    })
    .await;
    until(async || holders(leader).await.is_empty()).await;
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_the_option_always_asks_the_leader() {
    let dir = tempfile::tempdir().unwrap();
    let address = free_address();
    let leader = member(dir.path(), "n1", &address, &[]).await;
    let config = Config::new(dir.path().join("n2")).listen("127.0.0.1:0").join([address.as_str()]);
    let follower = Node::open(config.secret(SECRET).read_leases(false)).await.unwrap();
    leader.execute("CREATE TABLE t(a)", ()).await.unwrap();
    for _ in 0..50 {
        follower.query_with(READ.into(), at(Acknowledged, 30_000)).await.unwrap();
        sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(follower.status().unwrap().local_read_percent, Some(0));
    follower.close().await.unwrap();
    leader.close().await.unwrap();
}

/// Runs `write` on each node while a follower that holds a lease applies nothing. Once the write
/// has returned, that follower must not answer from its old data.
async fn check_write(write: impl AsyncFn(&Node)) {
    for writer in 0..3 {
        let dir = tempfile::tempdir().unwrap();
        let nodes = cluster_with_table(&dir).await;
        let holder = &nodes[2];
        assert_eq!(acquire(holder).await, 0);
        let paused = holder.core_for_test().consensus.system_database().pause_apply();
        write(&nodes[writer]).await;
        assert_eq!(count_locally(holder, Acknowledged), None, "after a write on node {writer}");
        drop(paused);
        assert_eq!(acquire(holder).await, 1);
        close(nodes).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lagging_holder_misses_no_single_write() {
    check_write(async |node| _ = node.execute(INSERT, ()).await.unwrap()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lagging_holder_misses_no_queued_write() {
    check_write(async |node| _ = node.enqueue(INSERT, ()).await.unwrap().wait().await.unwrap())
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn a_lagging_holder_misses_no_commit_under_the_write_lock() {
    check_write(async |node| {
        let session = node.session(SessionOptions::default()).unwrap();
        for sql in ["BEGIN IMMEDIATE", INSERT, "COMMIT"] {
            session.execute(sql, ()).await.unwrap();
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_key_waits_as_long_as_its_first_write() {
    for is_transaction in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let nodes = cluster_with_table(&dir).await;
        let [leader, follower, holder] = &nodes;
        let write = async |node: &Node| {
            let key = Some("once".to_owned());
            if !is_transaction {
                let options = WriteOptions { key, ..Default::default() };
                return node.execute_with(INSERT.into(), options).await.map(drop);
            }
            let mode = TransactionMode::Optimistic;
            let transaction =
                node.begin(TransactionOptions { key, mode: Some(mode), ..Default::default() })?;
            transaction.execute(INSERT, ()).await?;
            transaction.commit().await.map(drop)
        };
        acquire(follower).await;
        acquire(holder).await;
        let paused = holder.core_for_test().consensus.system_database().pause_apply();
        let (first, ()) = tokio::join!(write(leader), async {
            until(async || count_locally(follower, Consistency::None) == Some(1)).await;
            let code = write(follower).await.err().map(|error| error.code().as_str().to_owned());
            assert_eq!(code.as_deref(), is_transaction.then_some("ALREADY_COMMITTED"));
            assert_eq!(count_locally(holder, Acknowledged), None);
        });
        first.unwrap();
        drop(paused);
        close(nodes).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lagging_holder_misses_no_load() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster_with_table(&dir).await;
    let [leader, _, holder] = &nodes;
    let file = dir.path().join("empty.db");
    leader.backup(&file, Default::default()).await.unwrap();
    leader.execute(INSERT, ()).await.unwrap();
    assert_eq!(acquire(holder).await, 1);
    let paused = holder.core_for_test().consensus.system_database().pause_apply();
    leader.load(&file, Default::default()).await.unwrap();
    assert_eq!(count_locally(holder, Acknowledged), None);
    drop(paused);
    assert_eq!(acquire(holder).await, 0);
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_suspended_node_gives_up_its_lease_and_takes_another_later() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster_with_table(&dir).await;
    acquire(&nodes[1]).await;
    nodes[1].suspend().await.unwrap();
    assert_eq!(count_locally(&nodes[1], Acknowledged), None);
    nodes[0].execute(INSERT, ()).await.unwrap();
    nodes[1].resume().await.unwrap();
    assert_eq!(acquire(&nodes[1]).await, 1);
    close(nodes).await;
}
