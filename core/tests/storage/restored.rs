//! Partially lost or partially restored directories, and members restored from old copies.

use std::fs;
use std::path::Path;
use std::time::Duration;

use quorumlite::{Config, Consistency, ErrorKind, Node, ReadOptions, check, recover_lost_quorum};

use crate::support::{
    self, Cluster, copy_directory, equal_content, eventually, free_address, member,
};

const PARTS: [&str; 3] = ["log", "state", "node"];

async fn written(config: Config, rows: usize) {
    let node = Node::open(config).await.unwrap();
    node.execute("CREATE TABLE IF NOT EXISTS t(x)", ()).await.unwrap();
    for _ in 0..rows {
        node.execute("INSERT INTO t VALUES (random())", ()).await.unwrap();
    }
    node.close().await.unwrap();
}

/// Replaces `part` of the directory `to` with that of `from`.
fn replace(part: &str, from: &Path, to: &Path) {
    let from = from.join(part);
    let to = to.join(part);
    if from.is_dir() {
        fs::remove_dir_all(&to).unwrap();
        copy_directory(&from, &to);
    } else {
        fs::copy(&from, &to).unwrap();
    }
}

/// Asserts that repeated opens all fail.
async fn is_refused(config: Config, code: &str) {
    for attempt in 1..=2 {
        let refused = Node::open(config.clone()).await.expect_err("it is refused");
        assert_eq!(refused.code().as_str(), code, "open {attempt}: {refused:?}");
        assert_eq!(refused.kind(), ErrorKind::Corruption);
        let report = check(config.dir()).unwrap();
        assert!(!report.ok && report.findings.iter().any(|f| f.code == code), "{report:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn parts_of_different_directories_are_refused_at_every_open() {
    let dir = tempfile::tempdir().unwrap();
    // Equal terms and entry counts, so log positions cannot distinguish them.
    let [one, other] = ["one", "other"].map(|name| dir.path().join(name));
    for path in [&one, &other] {
        written(Config::new(path).node_id("n1"), 3).await;
    }
    for part in PARTS {
        let mixed = dir.path().join(format!("with another {part}"));
        copy_directory(&one, &mixed);
        replace(part, &other, &mixed);
        is_refused(Config::new(&mixed), "CORRUPTION_DIRECTORY").await;
        assert_eq!(
            recover_lost_quorum(&mixed).unwrap_err().code().as_str(),
            "CORRUPTION_DIRECTORY"
        );
        // The failed opens left the directory unchanged.
        replace(part, &one, &mixed);
        written(Config::new(&mixed), 1).await;
        assert!(check(&mixed).unwrap().ok);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_of_another_member_is_refused() {
    let cluster = Cluster::start().await;
    cluster.nodes[0].execute("CREATE TABLE t(x)", ()).await.unwrap();
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    for node in &cluster.nodes {
        node.close().await.unwrap();
    }
    // It would forget this member's votes.
    replace("log", &cluster.data_dir(1), &cluster.data_dir(2));
    is_refused(cluster.config(2), "CORRUPTION_DIRECTORY").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_copy_of_the_log_alone_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let [path, copy] = ["node", "copy"].map(|name| dir.path().join(name));
    written(Config::new(&path), 3).await;
    copy_directory(&path, &copy);
    written(Config::new(&path), 3).await;
    replace("log", &copy, &path);
    is_refused(Config::new(&path), "CORRUPTION_DIRECTORY").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_copy_of_the_identity_alone_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    written(Config::new(dir.path()), 1).await;
    let file = dir.path().join("node");
    let text = fs::read_to_string(&file).unwrap();
    // As it was before the node had a cluster.
    let kept: Vec<_> = text.lines().filter(|l| !l.starts_with("cluster_id")).collect();
    fs::write(&file, kept.join("\n")).unwrap();
    is_refused(Config::new(dir.path()), "CORRUPTION_DIRECTORY").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_lost_its_data_begins_no_second_cluster() {
    let cluster = Cluster::start().await;
    cluster.nodes[2].close().await.unwrap();
    let path = cluster.data_dir(2);
    for part in ["log", "state"] {
        fs::remove_dir_all(path.join(part)).unwrap();
    }
    let without_join = member(cluster.dir.path(), "n3", &cluster.addresses[2], &[]);
    is_refused(without_join, "CORRUPTION_LOG").await;
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unfinished_join_does_not_bootstrap_a_second_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let [a, b, c] = [free_address(), free_address(), free_address()];
    let first = Node::open(member(dir.path(), "n1", &a, &[])).await.unwrap();
    let second = Node::open(member(dir.path(), "n2", &b, &[&a])).await.unwrap();
    second.promote("n2", None).await.unwrap();
    second.close().await.unwrap();
    // One voter of two can report the cluster ID, but cannot admit a node.
    let time_limit = Duration::from_secs(3);
    let joining = member(dir.path(), "n3", &c, &[&a]).start_timeout(time_limit);
    Node::open(joining).await.expect_err("nobody can let it in");
    let alone = member(dir.path(), "n3", &c, &[]).timeout(time_limit);
    for _ in 0..2 {
        let refused = Node::open(alone.clone()).await.expect_err("it is refused");
        assert_eq!(
            (refused.kind(), refused.code().as_str()),
            (ErrorKind::Config, "CONFIG_INVALID")
        );
    }
    first.close().await.unwrap();
}

/// Replaces a directory with a copy that its node does not detect, as a disk snapshot would.
fn restore(copy: &Path, to: &Path) {
    fs::remove_dir_all(to).unwrap();
    copy_directory(copy, to);
    quorumlite::accept_move(to).unwrap();
}

async fn insert(node: &Node, rows: usize) {
    for _ in 0..rows {
        node.execute("INSERT INTO t VALUES (random())", ()).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_restored_from_an_older_copy_catches_up() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let path = cluster.data_dir(follower);
    let copy = cluster.dir.path().join("copy");
    cluster.nodes[leader].execute("CREATE TABLE t(x)", ()).await.unwrap();
    cluster.nodes[follower].close().await.unwrap();
    copy_directory(&path, &copy);
    cluster.nodes[follower] = cluster.open(follower).await.unwrap();
    insert(&cluster.nodes[follower], 50).await;
    // Now the leader knows that this one has them.
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    cluster.nodes[follower].close().await.unwrap();
    restore(&copy, &path);
    cluster.nodes[follower] = cluster.open(follower).await.unwrap();
    insert(&cluster.nodes[follower], 1).await;
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    cluster.close().await;
}

/// `node` applied entries that the others lost. It must stop, and both it and its directory must
/// report why.
async fn stops(cluster: &Cluster, node: usize) {
    let opened = cluster.open(node).await;
    let error = match &opened {
        Err(e) => e.clone(),
        Ok(node) => {
            let write = || node.execute("DELETE FROM t WHERE 0", ());
            // A write that is under way when it stops has an unknown outcome.
            let is_later = |error: &quorumlite::Error| !error.maybe_applied();
            eventually("the node stops", || async { write().await.err().filter(is_later) }).await
        }
    };
    assert_eq!(
        (error.kind(), error.code().as_str()),
        (ErrorKind::Corruption, "CORRUPTION_HISTORY")
    );
    if let Ok(node) = opened {
        node.close().await.unwrap();
    }
    is_refused(cluster.config(node), "CORRUPTION_HISTORY").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_never_discards_applied_entries() {
    let mut cluster = Cluster::start().await;
    let first = cluster.leader().await;
    let [second, third] = [(first + 1) % 3, (first + 2) % 3];
    cluster.nodes[first].execute("CREATE TABLE t(x)", ()).await.unwrap();
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    let copy = cluster.dir.path().join("copy");
    cluster.nodes[second].close().await.unwrap();
    copy_directory(&cluster.data_dir(second), &copy);
    cluster.nodes[second] = cluster.open(second).await.unwrap();
    cluster.nodes[third].close().await.unwrap();
    // The first and the second have this, and the second forgets it.
    insert(&cluster.nodes[first], 20).await;
    cluster.nodes[second].close().await.unwrap();
    cluster.nodes[first].close().await.unwrap();
    restore(&copy, &cluster.data_dir(second));

    let (a, b) = tokio::join!(cluster.open(second), cluster.open(third));
    cluster.nodes[second] = a.unwrap();
    cluster.nodes[third] = b.unwrap();
    insert(&cluster.nodes[second], 5).await;
    stops(&cluster, first).await;
    insert(&cluster.nodes[third], 5).await;
    equal_content(&[&cluster.nodes[second], &cluster.nodes[third]]).await;
    cluster.nodes[second].close().await.unwrap();
    cluster.nodes[third].close().await.unwrap();

    // Its data is correct, so an operator can recover a new cluster from it.
    recover_lost_quorum(cluster.data_dir(first)).unwrap();
    let alone = cluster.config(first).join(Vec::<String>::new());
    let node = Node::open(alone).await.unwrap();
    let rows = node.query("SELECT count(*) FROM t", ()).await.unwrap();
    assert_eq!(support::integer(&rows), 20);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn different_commands_at_the_same_log_position_are_detected() {
    let mut cluster = Cluster::start().await;
    cluster.nodes[0].execute("CREATE TABLE t(x)", ()).await.unwrap();
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    let copies = cluster.dir.path().join("copies");
    let close = async |nodes: &[Node]| {
        for node in nodes {
            node.close().await.unwrap();
        }
    };
    close(&cluster.nodes).await;
    for name in ["n1", "n2"] {
        copy_directory(&cluster.dir.path().join(name), &copies.join(name));
    }
    // Restored members have forgotten the following terms and will reuse them.
    let (a, b, c) = tokio::join!(cluster.open(0), cluster.open(1), cluster.open(2));
    cluster.nodes = vec![a.unwrap(), b.unwrap(), c.unwrap()];
    insert(&cluster.nodes[0], 10).await;
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    // It must not learn the terms of the others' leadership transfers.
    cluster.nodes.rotate_right(1);
    close(&cluster.nodes).await;
    for name in ["n1", "n2"] {
        restore(&copies.join(name), &cluster.dir.path().join(name));
    }
    let (a, b) = tokio::join!(cluster.open(0), cluster.open(1));
    cluster.nodes = vec![a.unwrap(), b.unwrap()];
    // With a later term in its log, it would win the election.
    let term = quorumlite::check(cluster.data_dir(2)).unwrap().last_log_term;
    while cluster.nodes[0].status().unwrap().term < term {
        let next = ["n2", "n1"][cluster.leader().await];
        cluster.nodes[0].transfer_leadership(next, None).await.unwrap();
    }
    insert(&cluster.nodes[0], 20).await;
    stops(&cluster, 2).await;
    insert(&cluster.nodes[1], 1).await;
    equal_content(&[&cluster.nodes[0], &cluster.nodes[1]]).await;
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_first_node_whose_directory_was_lost_does_not_serve_beside_its_cluster() {
    let mut cluster = Cluster::start().await;
    cluster.nodes[1].execute("CREATE TABLE t(x)", ()).await.unwrap();
    cluster.nodes[0].close().await.unwrap();
    fs::remove_dir_all(cluster.data_dir(0)).unwrap();
    // Its original options: as the first node, it has no `join`.
    let error = match cluster.open(0).await {
        Err(e) => e,
        Ok(node) => {
            let write = || node.execute("CREATE TABLE IF NOT EXISTS beside(x)", ());
            let refused = eventually("it is missed", || async { write().await.err() }).await;
            for level in [Consistency::Acknowledged, Consistency::Linearizable] {
                let options = ReadOptions { consistency: Some(level), ..ReadOptions::default() };
                let look = "SELECT 1".into();
                assert!(node.try_query_blocking(&look, &options).unwrap().is_none(), "{level:?}");
                let read = node.query_with(look, options).await.unwrap_err();
                assert_eq!(read.code().as_str(), "FORBIDDEN_CLUSTER", "{level:?}");
            }
            node.close().await.unwrap();
            refused
        }
    };
    assert_eq!((error.kind(), error.code().as_str()), (ErrorKind::Forbidden, "FORBIDDEN_CLUSTER"));
    assert!(error.message().contains("may have been lost"), "{error}");
    // Follow the error's advice.
    fs::remove_dir_all(cluster.data_dir(0)).unwrap();
    let members = cluster.addresses[1..].to_vec();
    cluster.nodes[0] = Node::open(cluster.config(0).join(members)).await.unwrap();
    insert(&cluster.nodes[0], 1).await;
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    cluster.close().await;
}

/// It must not prevent the others from opening.
#[tokio::test(flavor = "multi_thread")]
async fn members_continue_without_one_that_lost_its_directory_and_bootstrapped() {
    let mut cluster = Cluster::start().await;
    cluster.nodes[1].execute("CREATE TABLE t(x)", ()).await.unwrap();
    insert(&cluster.nodes[1], 3).await;
    for node in &cluster.nodes {
        node.close().await.unwrap();
    }
    fs::remove_dir_all(cluster.data_dir(0)).unwrap();
    let anew = cluster.open(0).await.unwrap();
    // It contacts its known peers before the third node starts.
    cluster.nodes[1] = cluster.open(1).await.unwrap();
    cluster.nodes[2] = cluster.open(2).await.unwrap();
    insert(&cluster.nodes[1], 1).await;
    equal_content(&[&cluster.nodes[1], &cluster.nodes[2]]).await;
    anew.close().await.unwrap();
    cluster.close().await;
}
