//! Nodes that outlive their last connection. On Windows an owner does not.

#![cfg(unix)]

use std::time::{Duration, Instant};

use quorumlite::driver::SharedNode;
use quorumlite::{Config, Node};

use crate::common::{eventually, free_address};
use crate::support::config;

/// Opens and releases a share, and returns its handle.
async fn lingering(config: Config) -> Node {
    let shared = SharedNode::open(config).await.unwrap();
    let node = shared.node().clone();
    assert!(shared.release().is_none());
    node
}

fn is_closed(node: &Node) -> bool {
    node.status().is_err()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_is_reused_and_closes_two_seconds_after_its_last_use() {
    let dir = tempfile::tempdir().unwrap();
    let config = config(dir.path());
    let node = lingering(config.clone()).await;
    assert!(SharedNode::try_get(&config.clone().timeout(Duration::from_secs(1))).is_none());
    let shared = SharedNode::try_get(&config).unwrap();
    shared.node().execute("CREATE TABLE t(a)", ()).await.unwrap();
    let released = Instant::now();
    drop(shared);
    eventually("the expiry", || async { is_closed(&node).then_some(()) }).await;
    assert!(released.elapsed() >= Duration::from_secs(2));
    assert!(SharedNode::try_get(&config).is_none());
    quorumlite::check(dir.path()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn private_nodes_close_at_once() {
    let dir = tempfile::tempdir().unwrap();
    for config in [Config::new(":memory:"), config(dir.path()).exclusive(true)] {
        let shared = SharedNode::open(config.clone()).await.unwrap();
        assert!(SharedNode::try_get(&config).is_none());
        let node = shared.node().clone();
        shared.release().expect("a close").await.unwrap();
        assert!(is_closed(&node));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_directory_opens_as_a_new_database() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let old = lingering(config(&data)).await;
    old.execute("CREATE TABLE t(a)", ()).await.unwrap();
    std::fs::rename(&data, dir.path().join("trash")).unwrap();
    let new = SharedNode::open(config(&data)).await.unwrap();
    assert!(is_closed(&old));
    new.node().execute("CREATE TABLE t(a)", ()).await.unwrap();
    new.node().close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lingering_node_obstructs_nothing_in_its_process() {
    let [one, two] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let address = free_address();
    let standalone = lingering(config(one.path())).await;
    let other_options = lingering(config(one.path()).listen(&address)).await;
    assert!(is_closed(&standalone));
    let same_port = SharedNode::open(config(two.path()).listen(&address)).await.unwrap();
    assert!(is_closed(&other_options));
    assert_eq!(quorumlite::check(two.path()).unwrap_err().code().as_str(), "CONFIG_IN_USE");
    drop(same_port);
    quorumlite::check(two.path()).unwrap();
}
