//! Copied, moved and restored directories that back up to one prefix.

use std::path::Path;
use std::time::SystemTime;

use quorumlite::{Backups, ContentHash, ErrorCode, Node, ProblemCode, Restore};

use crate::stores::{backed_up, listed, objects, open, patient, quick, restored, run, url};
use crate::stores_failing::failure;
use crate::support::copy_directory;

async fn original(dir: &Path) -> Node {
    let node = open(dir, quick(dir)).await;
    run(&node, "CREATE TABLE t(a)").await;
    backed_up(&node).await;
    node
}

async fn write(node: &Node) -> ContentHash {
    run(node, "INSERT INTO t VALUES (random())").await;
    backed_up(node).await
}

async fn latest(dir: &Path) -> ContentHash {
    restored(Restore::new(url(dir))).await.unwrap()
}

/// Asserts that a restore refuses and lists two histories. Returns their contents, the older first.
async fn choices(dir: &Path) -> [ContentHash; 2] {
    let refused = restored(Restore::new(url(dir))).await.unwrap_err();
    assert_eq!(refused.code(), ErrorCode::ConfigRestore);
    let mut contents = Vec::new();
    for backup in listed(dir).await {
        assert!(refused.message().contains(&backup.cluster_id), "{refused}");
        let chosen = Restore { cluster: Some(backup.cluster_id), ..Restore::new(url(dir)) };
        contents.push(restored(chosen).await.unwrap());
    }
    contents.try_into().expect("two histories")
}

async fn restore_with_backups(dir: &Path, name: &str) -> Node {
    let config = patient(dir.join(name)).restore(Restore::new(url(dir)));
    Node::open(config.backups(quick(dir))).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_does_not_hide_the_backups_of_the_original() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = original(dir).await;
    let first = backed_up(&node).await;
    node.close().await.unwrap();
    copy_directory(&dir.join("node"), &dir.join("copy"));
    let config = patient(dir.join("copy")).backups(quick(dir));
    let before = objects(dir, "");
    Node::open(config.clone()).await.unwrap().close().await.unwrap();
    assert_eq!(objects(dir, ""), before, "a copy without writes uploads nothing");

    let copy = Node::open(config).await.unwrap();
    let test = write(&copy).await;
    assert_eq!(choices(dir).await.map(|content| content.hash), [first.hash, test.hash]);

    let node = open(dir, quick(dir)).await;
    for either in [&node, &copy] {
        assert!(failure(either).await.starts_with("CONFIG_INVALID"));
    }
    let content = write(&node).await;
    let test = write(&copy).await;
    tokio::try_join!(node.close(), copy.close()).unwrap();
    assert_eq!(choices(dir).await, [content, test]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_is_moved_to_another_disk_continues_its_history() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    original(dir).await.close().await.unwrap();
    copy_directory(&dir.join("node"), &dir.join("moved"));
    std::fs::remove_dir_all(dir.join("node")).unwrap();
    let node = Node::open(patient(dir.join("moved")).backups(quick(dir))).await.unwrap();
    assert_eq!(write(&node).await, latest(dir).await);
    assert_eq!(node.status().unwrap().problem(ProblemCode::BackupsFailing), None);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_original_notices_a_copy_that_has_written_to_its_folder() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = original(dir).await;
    let first = backed_up(&node).await;
    node.close().await.unwrap();
    copy_directory(&dir.join("node"), &dir.join("snapshot"));
    // Like a snapshot of the disk, it now has no sign of being a copy.
    std::fs::remove_file(dir.join("snapshot/quorumlite.timeline")).unwrap();
    let copy = Node::open(patient(dir.join("snapshot")).backups(quick(dir))).await.unwrap();
    let test = write(&copy).await;
    copy.close().await.unwrap();

    let node = open(dir, quick(dir)).await;
    backed_up(&node).await;
    node.close().await.unwrap();
    assert_eq!(choices(dir).await.map(|content| content.hash), [test.hash, first.hash]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_copy_does_not_replace_an_idle_original() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    original(dir).await.close().await.unwrap();
    // It checks the store only once a minute, and when it closes.
    let node = open(dir, Backups::new(url(dir))).await;
    let first = backed_up(&node).await;
    let copy = restore_with_backups(dir, "copy").await;
    let test = write(&copy).await;
    copy.close().await.unwrap();
    node.close().await.unwrap();
    assert_eq!(choices(dir).await.map(|content| content.hash), [first.hash, test.hash]);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_disaster_after_another_is_not_ambiguous() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    original(dir).await.close().await.unwrap();
    for name in ["second", "third", "fourth"] {
        let node = restore_with_backups(dir, name).await;
        let content = write(&node).await;
        assert_eq!(node.status().unwrap().problem(ProblemCode::BackupsFailing), None);
        node.close().await.unwrap();
        assert_eq!(latest(dir).await, content);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_key_of_a_copy_does_not_stop_the_successor_of_the_original() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = original(dir).await;
    let cluster = Some(node.status().unwrap().cluster_id);
    node.close().await.unwrap();
    copy_directory(&dir.join("node"), &dir.join("copy"));
    let key = Some("the key of a test copy".to_owned());
    let backups = Backups { key, allow_new_key: true, ..quick(dir) };
    let copy = Node::open(patient(dir.join("copy")).backups(backups)).await.unwrap();
    copy.rotate_backup_key(None).await.unwrap();
    write(&copy).await;
    copy.close().await.unwrap();

    let config = patient(dir.join("new")).restore(Restore { cluster, ..Restore::new(url(dir)) });
    let node = Node::open(config.backups(quick(dir))).await.unwrap();
    assert_eq!(write(&node).await, latest(dir).await);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_node_stores_its_marker_before_it_accepts_writes() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    original(dir).await.close().await.unwrap();
    let old = objects(dir, "base-");
    let config = patient(dir.join("new")).restore(Restore::new(url(dir)));
    std::fs::write(dir.join("file"), "").unwrap();
    let unusable = config.clone().backups(quick(&dir.join("file")));
    assert_eq!(Node::open(unusable).await.unwrap_err().code().as_str(), "BACKUP_FAILED");
    let node = Node::open(config.backups(quick(dir))).await.unwrap();
    assert_eq!(objects(dir, "timeline-").len(), 1);
    let content = write(&node).await;
    node.close().await.unwrap();
    let now = Restore { to_time: Some(SystemTime::now()), ..Restore::new(url(dir)) };
    assert_eq!(restored(now.clone()).await.unwrap(), content);
    // The store looks like this before the first full backup arrives.
    for base in objects(dir, "base-").iter().filter(|base| !old.contains(base)) {
        std::fs::remove_file(base).unwrap();
    }
    assert_eq!(restored(now).await.unwrap_err().code().as_str(), "CONFIG_RESTORE");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_write_of_the_replaced_node_is_settled_once() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let replace = |name: &str, cluster: Option<String>| {
        let restore = Restore { cluster, ..Restore::new(url(dir)) };
        Node::open(patient(dir.join(name)).restore(restore).backups(quick(dir)))
    };
    let old = original(dir).await;
    let new = replace("second", None).await.unwrap();
    backed_up(&new).await;
    write(&old).await;
    assert!(failure(&old).await.starts_with("CONFIG_INVALID"));
    let content = write(&new).await;
    assert_eq!(choices(dir).await[1], content, "the last write decides nothing");

    write(&old).await;
    let cluster = new.status().unwrap().cluster_id;
    tokio::try_join!(old.close(), new.close()).unwrap();
    assert_eq!(replace("third", None).await.unwrap_err().code().as_str(), "CONFIG_RESTORE");
    replace("third", Some(cluster)).await.unwrap().close().await.unwrap();
    assert_eq!(latest(dir).await.hash, content.hash);
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_continue_after_a_lost_quorum_is_recovered() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = original(dir).await;
    let before = write(&node).await;
    let time = SystemTime::now();
    node.close().await.unwrap();
    quorumlite::recover_lost_quorum(dir.join("node")).unwrap();
    let node = open(dir, quick(dir)).await;
    assert_eq!(write(&node).await, latest(dir).await);
    assert_eq!(node.status().unwrap().problem(ProblemCode::BackupsFailing), None);
    node.close().await.unwrap();
    let earlier = Restore { to_time: Some(time), ..Restore::new(url(dir)) };
    assert_eq!(restored(earlier).await.unwrap(), before);
}
