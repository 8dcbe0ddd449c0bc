//! Tests that stall a node's internals, which integration tests cannot reach.

mod acknowledged;
mod failure;
mod feature_versions;
mod instructions;
mod keys;
mod live_queries;
mod members;
mod queue;
mod read_leases;
mod reads;
mod request_ids;
mod serializable;
mod sessions;
mod status;
mod streams;
mod tokens;

use std::path::Path;
use std::time::{Duration, Instant};

use quorumlite_base::testing::free_address;

use crate::backend::Route;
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

pub(crate) async fn close(nodes: [Node; 3]) {
    for node in nodes {
        node.close().await.expect("a node closes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_leader_serves_weak_reads_without_waiting() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let now = |node: &Node, level| {
        node.try_query_blocking(&"SELECT 1".into(), &at(level, 1000)).unwrap().is_some()
    };
    let answers = nodes
        .iter()
        .map(|node| (now(node, Consistency::Weak), now(node, Consistency::Linearizable)));
    assert_eq!(answers.collect::<Vec<_>>(), [(true, false), (false, false), (false, false)]);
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
async fn a_session_sees_the_conflicting_row() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let [leader, follower, _] = &nodes;
    follower.execute("CREATE TABLE t(a UNIQUE)", ()).await.unwrap();
    let read = || Statement::from("SELECT a FROM t WHERE a = 'ann'");
    let held = follower.core_for_test().consensus.database().pause_apply();
    leader.execute("INSERT INTO t VALUES ('ann')", ()).await.unwrap();
    let write = Statement::new("INSERT INTO t VALUES (?)", params!["ann"]);
    let error = follower.execute_with(write.clone(), Default::default()).await.unwrap_err();
    assert_eq!(error.code(), "SQLITE_CONSTRAINT_UNIQUE");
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
    let refused = follower.execute("DETACH other", ()).await.unwrap_err();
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
            assert_eq!(error.code(), "STALE");
            assert!(began.elapsed() < TEST_TIMEOUT, "{error}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    // Heartbeats keep flowing, so the leadership is never in doubt.
    for stalled in [follower, leader] {
        let other = if std::ptr::eq(stalled, leader) { follower } else { leader };
        let held = stalled.core_for_test().consensus.database().pause_apply();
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
        assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "STALE"));
        assert_eq!(stalled.try_query_blocking(&read(), &none).unwrap_err().code(), "STALE");
        // Without `max_staleness` the read succeeds.
        stalled.query_with(read(), session).await.unwrap();
        drop(held);
        let began = Instant::now();
        while let Err(error) = stalled.query_with(read(), none.clone()).await {
            assert_eq!(error.code(), "STALE");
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
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let options = TransactionOptions { mode: TransactionMode::Immediate, ..Default::default() };
    let [first, second] = [(); 2].map(|()| node.begin(options.clone()).unwrap());
    first.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    let paused = node.core_for_test().consensus.database().pause_apply();
    let successor = async {
        assert_eq!(second.query("SELECT a FROM t", ()).await.unwrap().len(), 1);
        assert!(node.query("SELECT a FROM t", ()).await.unwrap().is_empty());
        // It wrote nothing, but has read a row that may not commit.
        let mut commit = std::pin::pin!(second.commit());
        assert!(tokio::time::timeout(Duration::from_millis(200), &mut commit).await.is_err());
        drop(paused);
        commit.await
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

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let to = to.join(entry.file_name());
        match entry.file_type().unwrap() {
            kind if kind.is_dir() => copy(&entry.path(), &to),
            kind if kind.is_file() => _ = std::fs::copy(entry.path(), to).unwrap(),
            _ => {}
        }
    }
}

/// If opening timed out, each retry would replay the same transaction from the start.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_opens_when_replay_exceeds_its_timeout() {
    // On a busy machine the write may be over before the files are copied and open.
    for _ in 0..5 {
        if opens_before_the_end_of_a_write().await {
            return;
        }
    }
    panic!("opening waits for the write");
}

async fn opens_before_the_end_of_a_write() -> bool {
    let dir = tempfile::tempdir().unwrap();
    let node =
        Node::open(Config::new(dir.path().join("killed")).timeout(TEST_TIMEOUT * 2)).await.unwrap();
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let write = tokio::spawn({
        let node = node.clone();
        let rows = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 6000000)";
        async move { node.execute(format!("INSERT INTO t {rows} SELECT sum(i % 7) FROM n"), ()).await }
    });
    let applied = node.core_for_test().consensus.database().applied_index();
    while node.core_for_test().consensus.apply.applying() <= Some(applied) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    // The files that a kill would leave now.
    copy(&dir.path().join("killed"), &dir.path().join("left"));
    // It has an address that its membership does not know yet.
    let config = Config::new(dir.path().join("left")).timeout(Duration::from_millis(200));
    let config = config.listen("127.0.0.1:0").secret(SECRET);
    let again = Node::open(config).await.unwrap();
    let rows = |level| {
        let read = again.query_with("SELECT count(*) FROM t".into(), at(level, 60_000));
        async move { read.await.unwrap().get(0).unwrap()[0].as_i64() }
    };
    let was_behind = rows(Consistency::None).await == Some(0);
    // Consistent reads do not return the old state.
    assert_eq!(rows(Consistency::Session).await, Some(1));
    assert_eq!(rows(Consistency::Linearizable).await, Some(1));
    let began = Instant::now();
    while again.members().await.unwrap().iter().any(|member| member.address.is_empty()) {
        assert!(began.elapsed() < TEST_TIMEOUT, "nobody could find it");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    again.close().await.unwrap();
    write.await.unwrap().unwrap();
    node.close().await.unwrap();
    was_behind
}

impl Node {
    pub(crate) fn local_for_test(&self) -> &LocalNode {
        let Route::Local(node) = self.backend.route() else { panic!("the handle is a client") };
        node
    }

    pub(crate) fn core_for_test(&self) -> &std::sync::Arc<quorumlite_cluster::ClusterCore> {
        self.local_for_test().core_for_test()
    }
}
