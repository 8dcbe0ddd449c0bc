//! The first node of a cluster has neither `join` nor `peers`, and has lost its directory.

use std::fs;
use std::path::PathBuf;

use quorumlite::{Config, Error, Node, ProblemCode};

use crate::support::{Cluster, SECRET, equal_content, eventually, free_address, integer, member};

/// A cluster without its first node, and that node's options. Its ID will be a generated one.
async fn without_first() -> (Cluster, Config) {
    let cluster = Cluster::start().await;
    cluster.nodes[0].close().await.unwrap();
    cluster.nodes[1].execute("CREATE TABLE t(x)", ()).await.unwrap();
    let empty = Config::new(cluster.dir.path().join("empty"));
    let first = empty.listen(&cluster.addresses[0]).secret(SECRET);
    (cluster, first)
}

fn marker(config: &Config) -> PathBuf {
    config.dir().join("quorumlite.claimed")
}

fn assert_claimed(error: &Error) {
    assert_eq!(error.code().as_str(), "FORBIDDEN_CLUSTER", "{error}");
    assert!(error.message().contains("may have been lost"), "{error}");
}

/// On a busy machine a claim may come too late, so this tries again with an empty directory.
async fn refusal_before_creating(config: &Config) -> Error {
    let attempt = || async {
        _ = fs::remove_dir_all(config.dir());
        match Node::open(config.clone()).await {
            Ok(node) => node.close().await.err(),
            Err(error) => Some(error),
        }
    };
    eventually("a refusal", attempt).await
}

#[tokio::test(flavor = "multi_thread")]
async fn it_creates_no_cluster_and_returns_with_peers() {
    let (mut cluster, first) = without_first().await;
    let file = cluster.dir.path().join("seed.db");
    cluster.nodes[1].backup(&file, Default::default()).await.unwrap();
    for config in [first.clone().import_file(&file), first.clone()] {
        assert_claimed(&refusal_before_creating(&config).await);
        assert!(!first.dir().join("log").exists());
    }

    // A service manager tries again, also while the cluster is silent.
    for node in &cluster.nodes[1..] {
        node.suspend().await.unwrap();
    }
    assert_claimed(&Node::open(first.clone()).await.unwrap_err());
    for node in &cluster.nodes[1..] {
        node.resume().await.unwrap();
    }

    cluster.nodes[0] = Node::open(first.peers(&cluster.addresses)).await.unwrap();
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    assert_eq!(cluster.nodes[0].status().unwrap().members.len(), 3);
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn it_stops_and_keeps_its_data_if_it_learns_too_late() {
    let (mut cluster, first) = without_first().await;
    for node in &cluster.nodes[1..] {
        node.close().await.unwrap();
    }
    let second = Node::open(first.clone()).await.unwrap();
    second.execute("CREATE TABLE mine AS SELECT 7", ()).await.unwrap();
    let (a, b) = tokio::join!(cluster.open(1), cluster.open(2));
    cluster.nodes = vec![a.unwrap(), b.unwrap()];
    let has_stopped = || async { (second.status().unwrap().state == "stopped").then_some(()) };
    eventually("it stops", has_stopped).await;
    assert_claimed(&second.execute("DELETE FROM mine", ()).await.unwrap_err());
    second.close().await.unwrap();
    cluster.nodes[0].execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    close(&cluster.nodes).await;

    assert_claimed(&Node::open(first.clone()).await.unwrap_err());
    let standalone = Node::open(Config::new(first.dir())).await.unwrap();
    assert_eq!(integer(&standalone.query("SELECT * FROM mine", ()).await.unwrap()), 7);
    standalone.close().await.unwrap();
    // The error also says how to keep the new cluster.
    fs::remove_file(marker(&first)).unwrap();
    Node::open(first).await.unwrap().close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_claim_stops_neither_an_outsider_nor_a_cluster_that_has_had_members() {
    let (cluster, first) = without_first().await;
    let outsider = Config::new(cluster.dir.path().join("outsider"))
        .listen(&cluster.addresses[0])
        .secret("kV3x9QpL7mZt2RbN8cYw4HfJ6sDg1UeA");
    assert_keeps_running(&Node::open(outsider).await.unwrap()).await;

    for node in &cluster.nodes[1..] {
        node.suspend().await.unwrap();
    }
    let node = Node::open(first.clone()).await.unwrap();
    let other = member(cluster.dir.path(), "other", &free_address(), &[&cluster.addresses[0]]);
    let other = Node::open(other).await.unwrap();
    let members_file = first.dir().join("quorumlite.members");
    eventually("it knows the other", || async { members_file.exists().then_some(()) }).await;
    other.close().await.unwrap();
    node.remove_member("other", false, None).await.unwrap();
    for node in &cluster.nodes[1..] {
        node.resume().await.unwrap();
    }
    cluster.nodes[1].execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    assert_keeps_running(&node).await;
    assert!(!marker(&first).exists());
    cluster.close().await;
}

/// Waits until `node` has refused the old cluster, writes, and closes it.
async fn assert_keeps_running(node: &Node) {
    eventually("the old cluster calls", || async {
        node.status().unwrap().problem(ProblemCode::PeerRefused)
    })
    .await;
    node.execute("CREATE TABLE mine(x)", ()).await.unwrap();
    node.close().await.unwrap();
}

async fn close(nodes: &[Node]) {
    for node in nodes {
        node.close().await.unwrap();
    }
}
