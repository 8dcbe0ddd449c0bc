//! Nodes that are all opened with the same `peers`.

use std::path::Path;
use std::time::Duration;

use quorumlite::{Config, Node, Result, params};

use crate::support::{SECRET, equal_content, free_address};

fn config(dir: &Path, i: usize, peers: &[String]) -> Config {
    Config::new(dir.join(i.to_string()))
        .listen(&peers[i])
        .peers(peers)
        .secret(SECRET)
        .timeout(Duration::from_secs(30))
}

async fn open_all(dir: &Path, peers: &[String]) -> Vec<Node> {
    let opening = (0..peers.len()).map(|i| Node::open(config(dir, i, peers)));
    let nodes: Result<Vec<_>> = futures_util::future::join_all(opening).await.into_iter().collect();
    nodes.expect("all open")
}

async fn close_all(nodes: Vec<Node>) {
    for node in nodes {
        node.close().await.expect("it closes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn peers_form_one_cluster_in_any_start_order() {
    let dir = tempfile::tempdir().expect("a directory");
    let peers: Vec<_> = (0..5).map(|_| free_address()).collect();
    let opening = (0..peers.len()).map(|i| {
        let config = config(dir.path(), i, &peers);
        async move {
            let node = Node::open(config).await.expect("it opens");
            // An open node already sees the full membership.
            assert_eq!(node.status().expect("a status").members.len(), 5);
            node
        }
    });
    let nodes: Vec<_> = futures_util::future::join_all(opening).await;
    nodes[4].execute("CREATE TABLE t(a)", ()).await.expect("a table");
    for (i, node) in nodes.iter().enumerate() {
        node.execute("INSERT INTO t VALUES (?)", params![i as i64]).await.expect("a write");
        let cluster = |node: &Node| node.status().expect("a status").cluster_id;
        assert_eq!(cluster(node), cluster(&nodes[0]));
    }
    equal_content(&nodes.iter().collect::<Vec<_>>()).await;
    close_all(nodes).await;
    // Reopen with the same options.
    let nodes = open_all(dir.path(), &peers).await;
    nodes[0].execute("INSERT INTO t VALUES (5)", ()).await.expect("a write");
    close_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bootstrap_waits_for_all_peers() {
    let dir = tempfile::tempdir().expect("a directory");
    let peers: Vec<_> = (0..3).map(|_| free_address()).collect();
    let early = [0, 1].map(|i| {
        let config = config(dir.path(), i, &peers).start_timeout(Duration::from_secs(2));
        Node::open(config)
    });
    for refused in futures_util::future::join_all(early).await {
        let error = refused.expect_err("the third is missing");
        assert_eq!(error.code().as_str(), "JOIN_FAILED");
        assert!(error.message().contains(&peers[2]), "{error}");
    }
    close_all(open_all(dir.path(), &peers).await).await;
}

/// Its unchanged options must not bootstrap a second cluster.
#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_lost_its_directory_rejoins() {
    let dir = tempfile::tempdir().expect("a directory");
    let peers: Vec<_> = (0..3).map(|_| free_address()).collect();
    let named = |i: usize| config(dir.path(), i, &peers).node_id(format!("n{i}"));
    let opening = (0..3).map(|i| Node::open(named(i)));
    let mut nodes: Vec<_> = futures_util::future::join_all(opening)
        .await
        .into_iter()
        .map(|node| node.expect("it opens"))
        .collect();
    nodes[1].execute("CREATE TABLE t(a)", ()).await.expect("a table");
    // The bootstrap node, whose name sorts first.
    nodes.remove(0).close().await.expect("it closes");
    std::fs::remove_dir_all(named(0).dir()).expect("removed");
    let back = Node::open(named(0)).await.expect("it comes back");
    back.execute("INSERT INTO t VALUES (1)", ()).await.expect("the table is there");
    nodes.push(back);
    assert_eq!(nodes[0].status().expect("a status").members.len(), 3);
    close_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_lost_its_generated_id_replaces_the_voter_at_its_address() {
    let dir = tempfile::tempdir().expect("a directory");
    let peers: Vec<_> = (0..3).map(|_| free_address()).collect();
    let mut nodes = open_all(dir.path(), &peers).await;
    let lost = config(dir.path(), 0, &peers);
    nodes.remove(0).close().await.expect("it closes");
    std::fs::remove_dir_all(lost.dir()).expect("removed");
    nodes.push(Node::open(lost).await.expect("it comes back"));
    assert_eq!(nodes[2].status().expect("a status").members.len(), 3);
    nodes.remove(0).close().await.expect("it closes");
    nodes[0].execute("CREATE TABLE t(a)", ()).await.expect("two voters are a majority");
    close_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn different_peer_lists_do_not_bootstrap() {
    let dir = tempfile::tempdir().expect("a directory");
    let peers: Vec<_> = (0..3).map(|_| free_address()).collect();
    let two = config(dir.path(), 0, &peers[..2]).start_timeout(Duration::from_secs(2));
    let three = [1, 2].map(|i| config(dir.path(), i, &peers).start_timeout(Duration::from_secs(2)));
    let opening = std::iter::once(two).chain(three).map(Node::open);
    for refused in futures_util::future::join_all(opening).await {
        let error = refused.expect_err("the lists differ");
        assert_eq!(error.code().as_str(), "JOIN_FAILED");
    }
    let only_itself = Config::new(dir.path().join("one")).listen(&peers[0]).peers([&peers[0]]);
    assert_eq!(Node::open(only_itself).await.unwrap_err().code().as_str(), "CONFIG_INVALID");
}

#[tokio::test(flavor = "multi_thread")]
async fn bootstrap_expect_must_be_the_number_of_the_nodes() {
    let dir = tempfile::tempdir().expect("a directory");
    let peers: Vec<_> = (0..2).map(|_| free_address()).collect();
    let open_both = |count, timeout| {
        let config = |i| config(dir.path(), i, &peers).bootstrap_expect(count);
        let opening = [0, 1].map(|i| Node::open(config(i).start_timeout(timeout)));
        futures_util::future::join_all(opening)
    };
    for refused in open_both(3, Duration::from_secs(2)).await {
        let error = refused.expect_err("one is missing");
        assert!(
            error.message().contains("bootstrap_expect is 3, but peers resolves to"),
            "{error}"
        );
    }
    let opened = open_both(2, Duration::from_secs(60)).await;
    close_all(opened.into_iter().map(|node| node.expect("it opens")).collect()).await;
}

#[test]
fn a_name_of_several_nodes_needs_their_number() {
    let node = || Config::new("data").listen("127.0.0.1:1").secret(SECRET);
    let service = ["_quorumlite._tcp.example.com"];
    node().peers(service).bootstrap_expect(3).validate().expect("it is valid");
    for (config, advice) in [
        (node().peers(service), "set bootstrap_expect"),
        (node().peers(service).bootstrap_expect(1), "at least 2"),
        (node().join(service).bootstrap_expect(3), "requires peers"),
        (node().peers(["_quorumlite._tcp.local"]).bootstrap_expect(3), "use it in join"),
    ] {
        let error = config.validate().expect_err(advice);
        assert!(error.message().contains(advice), "{error}");
    }
}
