//! Tests that stall a node's internals, which integration tests cannot reach.

mod acknowledged;
mod cache;
mod failure;
mod feature_versions;
mod instructions;
mod keys;
mod late_commits;
mod live_queries;
mod lost_locks;
mod members;
mod queue;
mod read_leases;
mod reads;
mod request_ids;
mod serializable;
mod sessions;
mod snapshots;
mod status;
mod streams;
mod tokens;
mod write_lock;

use std::path::Path;
use std::time::{Duration, Instant};

use quorumlite_base::testing::free_address;

use crate::local::LocalNode;
use crate::{
    Config, Consistency, ErrorKind, Node, ReadOptions, Statement, TransactionMode,
    TransactionOptions, params,
};

/// The limit for every wait in these tests.
pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(30);
pub(crate) const SECRET: &str = "a secret that only these tests share";

pub(crate) async fn member(dir: &Path, id: &str, listen: &str, join: &[&str]) -> Node {
    let config = Config::new(dir.join(id))
        .node_id(id)
        .listen(listen)
        .join(join.iter().copied())
        .secret(SECRET)
        .timeout(TEST_TIMEOUT);
    Node::open(config).await.expect("a node opens")
}

/// Three nodes; the first one leads.
pub(crate) async fn cluster(dir: &Path) -> [Node; 3] {
    let first = free_address();
    let one = member(dir, "n1", &first, &[]).await;
    let two = member(dir, "n2", &free_address(), &[&first]).await;
    let three = member(dir, "n3", &free_address(), &[&first]).await;
    [one, two, three]
}

pub(crate) fn at(consistency: Consistency, timeout_ms: u64) -> ReadOptions {
    ReadOptions {
        consistency: Some(consistency),
        timeout: Some(Duration::from_millis(timeout_ms)),
        ..Default::default()
    }
}

/// Starts more endless reads than can run at once. Dropping the result ends them.
async fn occupy_readers(node: &Node) -> tokio::task::JoinSet<()> {
    let sql =
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n";
    let mut reads = tokio::task::JoinSet::new();
    for node in vec![node.clone(); 128] {
        reads.spawn(
            async move { _ = node.query_with(sql.into(), at(Consistency::None, 60_000)).await },
        );
    }
    let began = Instant::now();
    loop {
        let probe = node.query_with("SELECT 1".into(), at(Consistency::None, 50)).await;
        if probe.is_err_and(|error| error.code().as_str() == "BUSY_LIMIT") {
            return reads;
        }
        assert!(began.elapsed() < TEST_TIMEOUT, "no read has to wait");
    }
}

pub(crate) async fn close(nodes: [Node; 3]) {
    for node in nodes {
        node.close().await.expect("a node closes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_member_serves_a_linearizable_read_without_waiting() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    nodes[0].execute("CREATE TABLE t(a)", ()).await.unwrap();
    for node in &nodes {
        node.query_with("SELECT a FROM t".into(), at(Consistency::Linearizable, 30_000))
            .await
            .unwrap();
    }
    for node in &nodes {
        let is_answered = |level| {
            node.try_query_blocking(&"SELECT 1".into(), &at(level, 1000)).unwrap().is_some()
        };
        assert!(is_answered(Consistency::Session));
        assert!(!is_answered(Consistency::Linearizable));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_and_its_leader_need_no_third_for_a_read_index() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let written = nodes[0].execute("CREATE TABLE t(a)", ()).await.unwrap().index;
    for node in &nodes {
        node.query_with("SELECT 1".into(), at(Consistency::Linearizable, 30_000)).await.unwrap();
    }
    let [leader, follower, third] = nodes.each_ref().map(|node| &node.core_for_test().consensus);
    let follower_ack = follower.reads.follower_ack().unwrap();
    assert!(leader.reads.read_index_from_ack(follower_ack).await.unwrap().committed >= written);
    assert_eq!(third.reads.read_index_from_ack(follower_ack).await, None, "it does not lead");
    // An acknowledgement from one term is invalid in the next.
    nodes[0].transfer_leadership("n3", None).await.unwrap();
    let written = nodes[1].execute("INSERT INTO t VALUES (1)", ()).await.unwrap().index;
    assert_eq!(leader.reads.read_index_from_ack(follower_ack).await, None);
    assert_eq!(third.reads.read_index_from_ack(follower_ack).await, None);
    nodes[1].query("SELECT a FROM t", ()).await.unwrap();
    assert!(
        third
            .reads
            .read_index_from_ack(follower.reads.follower_ack().unwrap())
            .await
            .unwrap()
            .committed
            >= written
    );
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn suspending_waits_until_local_reads_include_the_nodes_own_writes() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let follower = &nodes[1];
    let held = follower.core_for_test().consensus.system_database().pause_apply();
    let written = follower.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let suspend = async {
        follower.suspend().await.unwrap();
        follower.status().unwrap().applied_index
    };
    let release = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        drop(held);
    };
    assert!(tokio::join!(suspend, release).0 >= written.index);
    follower.resume().await.unwrap();
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_can_write_to_a_new_database_that_the_leader_has_not_applied_yet() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let [leader, follower, _] = &nodes;
    let held = leader.core_for_test().consensus.system_database().pause_apply();
    let schema = vec![crate::Migration::sql(1, "t", "CREATE TABLE t(a)")];
    let new = follower.create_database("new.db", Some(schema.into())).await.unwrap();
    let release = async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        drop(held);
    };
    tokio::join!(new.execute("INSERT INTO t VALUES (1)", ()), release).0.unwrap();
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_sees_the_conflicting_row() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let [leader, follower, _] = &nodes;
    follower.execute("CREATE TABLE t(a UNIQUE)", ()).await.unwrap();
    let read = || Statement::from("SELECT a FROM t WHERE a = 'ann'");
    let held = follower.core_for_test().consensus.system_database().pause_apply();
    leader.execute("INSERT INTO t VALUES ('ann')", ()).await.unwrap();
    let write = Statement::new("INSERT INTO t VALUES (?)", params!["ann"]);
    let error = follower.execute_with(write.clone(), Default::default()).await.unwrap_err();
    assert_eq!(error.code().as_str(), "SQLITE_CONSTRAINT_UNIQUE");
    let index = error.index().expect("an index");
    assert!(index > follower.status().unwrap().applied_index);
    // The read waits for that index instead of missing the row.
    let session = at(Consistency::Session, 200);
    assert!(follower.try_query_blocking(&read(), &session).unwrap().is_none());
    let waited = follower.query_with(read(), session).await.unwrap_err();
    assert_eq!(waited.kind(), ErrorKind::Timeout);
    drop(held);
    let rows = follower.query_with(read(), at(Consistency::Session, 30_000)).await.unwrap();
    assert_eq!(rows.len(), 1);
    // In a batch, and at the leader itself.
    let batch = vec![Statement::from("INSERT INTO t VALUES ('bob')"), write];
    for node in [follower, leader] {
        let error = node.execute_batch_with(batch.clone(), Default::default()).await.unwrap_err();
        assert!(error.index() > Some(index), "{error:?}");
    }
    // A write that never reached the log has no index.
    let refused = follower.execute(" ".repeat(17 << 20), ()).await.unwrap_err();
    assert_eq!(refused.index(), None);
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn max_staleness_measures_data_age_not_last_contact() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let [leader, follower, _] = &nodes;
    leader.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let read = || Statement::from("SELECT count(*) FROM t");
    let fresh =
        ReadOptions { max_staleness: Some(Duration::from_millis(800)), ..Default::default() };
    let none = ReadOptions { consistency: Some(Consistency::None), ..fresh.clone() };
    for node in &nodes {
        // The table is less than 800 ms old: without it a node may be fresh enough.
        node.query_with(read(), at(Consistency::Linearizable, 30_000)).await.unwrap();
        let began = Instant::now();
        while let Err(error) = node.query_with(read(), none.clone()).await {
            assert_eq!(error.code().as_str(), "STALE");
            assert!(began.elapsed() < TEST_TIMEOUT, "{error}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    // Heartbeats keep flowing, so the leadership is never in doubt.
    for stalled in [follower, leader] {
        let other = if std::ptr::eq(stalled, leader) { follower } else { leader };
        let held = stalled.core_for_test().consensus.system_database().pause_apply();
        let session = at(Consistency::None, 30_000);
        let write = other.execute_with(
            Statement::from("INSERT INTO t VALUES (1)"),
            crate::WriteOptions {
                timeout: Some(Duration::from_millis(1500)),
                ..Default::default()
            },
        );
        // A leader that cannot apply returns no result.
        let _ = write.await;
        let began = Instant::now();
        let error = loop {
            match stalled.query_with(read(), none.clone()).await {
                Err(error) => break error,
                Ok(_) => assert!(began.elapsed() < TEST_TIMEOUT, "its data is never called old"),
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        };
        assert_eq!((error.kind(), error.code().as_str()), (ErrorKind::Unavailable, "STALE"));
        assert_eq!(
            stalled.try_query_blocking(&read(), &none).unwrap_err().code().as_str(),
            "STALE"
        );
        // Without `max_staleness` the read succeeds.
        stalled.query_with(read(), session).await.unwrap();
        drop(held);
        let began = Instant::now();
        while let Err(error) = stalled.query_with(read(), none.clone()).await {
            assert_eq!(error.code().as_str(), "STALE");
            assert!(began.elapsed() < TEST_TIMEOUT, "its data stays old: {error}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_write_lock_passes_on_before_a_commit_is_applied() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(dir.path()).timeout(TEST_TIMEOUT)).await.unwrap();
    node.execute_batch(["CREATE TABLE t(a)", "CREATE TABLE u(a)"]).await.unwrap();
    let options =
        TransactionOptions { mode: Some(TransactionMode::Immediate), ..Default::default() };
    let [first, second] = [(); 2].map(|()| node.begin(options.clone()).unwrap());
    first.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    let paused = node.core_for_test().consensus.system_database().pause_apply();
    let successor = async {
        assert!(second.query("SELECT a FROM u", ()).await.unwrap().is_empty());
        assert!(node.query("SELECT a FROM t", ()).await.unwrap().is_empty());
        // It has the lock, but must not read a row that may not commit.
        let mut read = std::pin::pin!(second.query("SELECT a FROM t", ()));
        assert!(tokio::time::timeout(Duration::from_millis(200), &mut read).await.is_err());
        drop(paused);
        assert_eq!(read.await.unwrap().len(), 1);
        second.commit().await
    };
    tokio::try_join!(successor, first.commit()).unwrap();
    node.close().await.unwrap();
}

/// Simulates a process that is paused while opening.
#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_opens_after_its_timeout() {
    let dir = tempfile::tempdir().unwrap();
    for _ in 0..3 {
        let config = Config::new(dir.path()).timeout(Duration::from_nanos(1));
        Node::open(config).await.unwrap().close().await.unwrap();
    }
}

impl Node {
    pub(crate) fn local_for_test(&self) -> &LocalNode {
        self.backend.local().expect("the handle is not a client")
    }

    pub(crate) fn core_for_test(&self) -> &std::sync::Arc<quorumlite_cluster::ClusterCore> {
        self.local_for_test().core().expect("the node is open")
    }
}
