//! Members whose backups do not go to one place.

use std::path::Path;

use quorumlite::{ErrorCode, Node, Restore};

use crate::stores::{backed_up, objects, patient, quick, restored, run, url};
use crate::support::{eventually, free_address, member};

/// Starts three voters. Each backs up below its own of `homes`.
async fn start(dir: &Path, homes: [&Path; 3]) -> (Vec<quorumlite::Config>, Vec<Node>) {
    let first = free_address();
    let configs = vec![
        member(dir, "n0", &first, &[]),
        member(dir, "n1", &free_address(), &[&first]),
        member(dir, "n2", &free_address(), &[&first]),
    ];
    let mut nodes = Vec::new();
    for (config, home) in configs.iter().zip(homes) {
        nodes.push(Node::open(config.clone().backups(quick(home))).await.unwrap());
    }
    run(&nodes[0], "CREATE TABLE t(a)").await;
    backed_up(&nodes[0]).await;
    (configs, nodes)
}

async fn until_marked(home: &Path, is_marked: bool) {
    let holds =
        || async { (objects(home, "timeline-unshared").is_empty() != is_marked).then_some(()) };
    eventually("the expected marker", holds).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_that_the_next_leader_does_not_use_is_never_taken_for_complete() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let homes = ["a", "b", "c"].map(|name| dir.join(name));
    let (_, nodes) = start(dir, homes.each_ref().map(|home| home.as_path())).await;
    eventually("a transfer", || async { nodes[0].transfer_leadership("n1", None).await.ok() })
        .await;
    for home in &homes {
        until_marked(home, true).await;
    }
    nodes[0].close().await.unwrap();
    run(&nodes[1], "INSERT INTO t VALUES (1)").await;
    backed_up(&nodes[1]).await;
    let cluster = nodes[1].status().unwrap().cluster_id;
    tokio::try_join!(nodes[1].close(), nodes[2].close()).unwrap();

    for home in &homes {
        let restore = Restore { or_empty: true, ..Restore::new(url(home)) };
        let refused = restored(restore).await.unwrap_err();
        assert_eq!(refused.code(), ErrorCode::ConfigRestore);
        assert!(refused.message().contains(&format!("set cluster to {cluster}")), "{refused}");
    }
    let chosen = Restore { cluster: Some(cluster), ..Restore::new(url(&homes[0])) };
    let copy = Node::open(patient(":memory:").restore(chosen)).await.unwrap();
    assert!(copy.restored().unwrap().unwrap().missing_since.is_some(), "so `verify` fails");
    copy.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_url_can_be_changed_one_member_at_a_time() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let new = dir.join("new");
    let (configs, mut nodes) = start(dir, [dir; 3]).await;
    assert_eq!(objects(dir, "timeline-unshared").len(), 0);
    for i in [2, 1, 0] {
        nodes[i].close().await.unwrap();
        nodes[i] = Node::open(configs[i].clone().backups(quick(&new))).await.unwrap();
        until_marked(dir, true).await;
    }
    run(&nodes[0], "INSERT INTO t VALUES (1)").await;
    // A follower may not have applied its own write yet.
    nodes[0].query("SELECT * FROM t", ()).await.unwrap();
    let content = backed_up(&nodes[0]).await;
    eventually("a complete backup", || async {
        restored(Restore::new(url(&new))).await.ok().filter(|copy| copy.hash == content.hash)
    })
    .await;
    assert_eq!(
        restored(Restore::new(url(dir))).await.unwrap_err().code(),
        ErrorCode::ConfigRestore
    );
    for node in nodes {
        node.close().await.unwrap();
    }
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
async fn other_paths_to_one_folder_are_one_place() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let link = dir.join("link");
    std::os::unix::fs::symlink(dir, &link).unwrap();
    let (_, nodes) = start(dir, [dir, &link, dir]).await;
    let content = backed_up(&nodes[0]).await;
    for node in nodes {
        node.close().await.unwrap();
    }
    assert_eq!(restored(Restore::new(url(&link))).await.unwrap().hash, content.hash);
    assert_eq!(std::fs::read_dir(url(dir)).unwrap().count(), 1, "no probe remains");
}
