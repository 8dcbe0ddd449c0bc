//! Automatic backups while the voters have different keys, and the rotation of the key.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorumlite::{Backups, Config, ErrorCode, Node, ProblemCode, Restore};

use crate::stores::{backed_up, objects, open, patient, quick, restored, run, url};
use crate::support::{eventually, free_address, member};

const KEY: Option<&str> = Some("the key of the cluster");
const OTHER_KEY: Option<&str> = Some("the key of another cluster");

/// One more full backup would delete all earlier ones.
fn backups(dir: &Path, key: Option<&str>) -> Backups {
    Backups { key: key.map(String::from), keep: 1, ..quick(dir) }
}

/// With these, a node opens whatever key the backups have.
fn unchecked(dir: &Path, key: Option<&str>) -> Backups {
    Backups { allow_new_key: true, ..backups(dir, key) }
}

/// Closes a node whose key may have kept writes out of the backups.
async fn close_refused(node: &Node) {
    if let Err(error) = node.close().await {
        assert_eq!(error.code(), ErrorCode::ConfigBackups, "{error}");
    }
}

fn restore(dir: &Path, key: Option<&str>) -> Restore {
    Restore { key: key.map(String::from), ..Restore::new(url(dir)) }
}

/// The options during a rotation from [`KEY`] to [`OTHER_KEY`].
fn rotating(dir: &Path) -> Backups {
    let old_keys = KEY.map(String::from).into_iter().collect();
    Backups { old_keys, keep: 9, ..backups(dir, OTHER_KEY) }
}

fn stored_data(dir: &Path) -> Vec<PathBuf> {
    [objects(dir, "base-"), objects(dir, "log-")].concat()
}

/// Three voters, of which the first has made a backup.
struct Voters {
    configs: Vec<Config>,
    nodes: Vec<Node>,
}

impl Voters {
    async fn start(dir: &Path, keys: [Option<&str>; 3]) -> Voters {
        let first = free_address();
        let configs = vec![
            member(dir, "n0", &first, &[]),
            member(dir, "n1", &free_address(), &[&first]),
            member(dir, "n2", &free_address(), &[&first]),
        ];
        let mut nodes = Vec::new();
        for (config, key) in configs.iter().zip(keys) {
            nodes.push(Node::open(config.clone().backups(unchecked(dir, key))).await.unwrap());
        }
        run(&nodes[0], "CREATE TABLE t(a)").await;
        backed_up(&nodes[0]).await;
        Voters { configs, nodes }
    }

    async fn elect(&self, voter: usize) -> &Node {
        let node = &self.nodes[voter];
        let id = format!("n{voter}");
        eventually("a transfer", || async { node.transfer_leadership(&id, None).await.ok() }).await;
        node
    }

    async fn restart(&mut self, voter: usize, backups: Backups) {
        close_refused(&self.nodes[voter]).await;
        self.nodes[voter] = Node::open(self.configs[voter].clone().backups(backups)).await.unwrap();
    }

    async fn close(self) {
        for node in self.nodes {
            close_refused(&node).await;
        }
    }
}

/// Waits until `node` reports that a write is not backed up because of the leader's key.
async fn reports_the_key(node: &Node) {
    let error = eventually("a report", || async {
        // This polls the leader.
        node.members().await.ok()?;
        let status = node.status().ok()?;
        // That the members have different URLs may be found first.
        let error = status
            .problem(ProblemCode::BackupsFailing)
            .filter(|error| !error.contains("another place"));
        error.filter(|_| status.backup_lag_us > Some(0))
    })
    .await;
    assert!(error.starts_with("CONFIG_BACKUPS") && error.contains("backup key"), "{error}");
    let metrics = node.metrics_text().unwrap();
    let healthy = metrics.lines().find(|line| line.starts_with("quorumlite_backup_healthy"));
    assert!(healthy.unwrap().ends_with(" 0"), "{healthy:?}");
}

async fn the_odd_leader_adds_nothing(key: Option<&str>, odd_key: Option<&str>) {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let voters = Voters::start(dir, [key, key, odd_key]).await;
    let content = backed_up(&voters.nodes[0]).await;
    let bases = objects(dir, "base-");

    run(voters.elect(2).await, "INSERT INTO t VALUES (1)").await;
    for node in &voters.nodes {
        reports_the_key(node).await;
    }
    assert_eq!(objects(dir, "base-"), bases);
    eventually("a marker", || async { objects(dir, "timeline-missing").pop() }).await;
    let copy = Node::open(patient(":memory:").restore(restore(dir, key))).await.unwrap();
    assert_eq!(copy.content_hash().await.unwrap().hash, content.hash);
    assert!(copy.restored().unwrap().unwrap().missing_since.is_some());
    copy.close().await.unwrap();

    let content = backed_up(voters.elect(1).await).await;
    assert_eq!(voters.nodes[1].status().unwrap().problem(ProblemCode::BackupsFailing), None);
    voters.close().await;
    assert_eq!(restored(restore(dir, key)).await.unwrap().hash, content.hash);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_another_key_adds_nothing() {
    the_odd_leader_adds_nothing(KEY, OTHER_KEY).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_without_the_key_adds_nothing() {
    the_odd_leader_adds_nothing(KEY, None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_key_adds_nothing_to_unencrypted_backups() {
    the_odd_leader_adds_nothing(None, KEY).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_folder_gets_the_key_of_the_majority() {
    let dir = tempfile::tempdir().unwrap();
    let mut voters = Voters::start(dir.path(), [KEY; 3]).await;
    let empty = dir.path().join("new");
    voters.restart(2, backups(&empty, OTHER_KEY)).await;
    voters.restart(1, backups(&empty, KEY)).await;

    run(voters.elect(2).await, "INSERT INTO t VALUES (1)").await;
    reports_the_key(&voters.nodes[2]).await;
    voters.elect(0).await;
    // A closing member makes the first backup of an empty folder too.
    voters.restart(2, backups(&empty, OTHER_KEY)).await;
    assert_eq!(stored_data(&empty), Vec::<PathBuf>::new());

    run(voters.elect(1).await, "INSERT INTO t VALUES (2)").await;
    let content = backed_up(&voters.nodes[1]).await;
    // n0 still backs up to the first folder.
    let cluster = Some(voters.nodes[1].status().unwrap().cluster_id);
    voters.close().await;
    assert_eq!(
        restored(Restore { cluster, ..restore(&empty, KEY) }).await.unwrap().hash,
        content.hash
    );
}

async fn until_backup_error(node: &Node, text: Option<&str>) {
    eventually("the expected state of the backups", || async {
        node.members().await.ok()?;
        match (node.status().ok()?.problem(ProblemCode::BackupsFailing), text) {
            (Some(error), Some(text)) => error.contains(text).then_some(()),
            (None, None) => Some(()),
            _ => None,
        }
    })
    .await;
}

/// Waits until the key alone restores the node's current content.
async fn until_restored_by(key: Option<&str>, dir: &Path, node: &Node) {
    let content = backed_up(node).await;
    eventually("a full backup with the key", || async {
        restored(restore(dir, key)).await.ok().filter(|copy| copy.hash == content.hash)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_continue_during_a_rotation_and_the_old_key_still_restores() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let mut voters = Voters::start(dir, [KEY; 3]).await;
    voters.restart(2, rotating(dir)).await;
    run(voters.elect(2).await, "INSERT INTO t VALUES (1)").await;
    until_restored_by(KEY, dir, &voters.nodes[2]).await;
    let refused = voters.nodes[2].rotate_backup_key(None).await.unwrap_err();
    assert!(refused.message().contains("n0 differs, n1 differs"), "{refused}");
    assert_eq!(voters.nodes[2].status().unwrap().problem(ProblemCode::BackupsFailing), None);

    voters.restart(0, rotating(dir)).await;
    voters.restart(1, rotating(dir)).await;
    run(voters.elect(2).await, "INSERT INTO t VALUES (2)").await;
    until_backup_error(&voters.nodes[2], Some("still use one of old_keys")).await;
    let before = backed_up(&voters.nodes[2]).await;

    voters.nodes[0].rotate_backup_key(None).await.unwrap();
    run(&voters.nodes[2], "INSERT INTO t VALUES (3)").await;
    until_restored_by(OTHER_KEY, dir, &voters.nodes[2]).await;
    until_backup_error(&voters.nodes[2], None).await;
    let after = backed_up(&voters.nodes[2]).await;
    voters.close().await;

    let refused = restored(restore(dir, KEY)).await.unwrap_err();
    assert!(refused.message().contains("another key"), "{refused}");
    let earlier = Restore { to_index: Some(before.index), ..restore(dir, KEY) };
    assert_eq!(restored(earlier).await.unwrap().hash, before.hash);
    // The new full backup might have failed.
    std::fs::remove_file(objects(dir, "base-").pop().unwrap()).unwrap();
    assert!(restored(restore(dir, OTHER_KEY)).await.is_err());
    let both = Restore { old_keys: rotating(dir).old_keys, ..restore(dir, OTHER_KEY) };
    assert_eq!(restored(both).await.unwrap().hash, after.hash);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rotation_makes_a_full_backup_whatever_the_schedule() {
    for (continuous, timestamped) in [(Duration::ZERO, true), (Duration::from_secs(1), false)] {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let start = async |backups| open(dir, Backups { continuous, timestamped, ..backups }).await;
        let node = start(backups(dir, KEY)).await;
        let has_backup = || async { node.status().unwrap().backup_age_us };
        eventually("a full backup", has_backup).await;
        node.close().await.unwrap();
        let node = start(rotating(dir)).await;
        run(&node, "CREATE TABLE t(a)").await;
        node.rotate_backup_key(None).await.unwrap();
        until_restored_by(OTHER_KEY, dir, &node).await;
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_return_to_the_old_key_makes_a_full_backup_too() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = open(dir, backups(dir, KEY)).await;
    run(&node, "CREATE TABLE t(a)").await;
    backed_up(&node).await;
    node.close().await.unwrap();
    let node = open(dir, rotating(dir)).await;
    node.rotate_backup_key(None).await.unwrap();
    until_restored_by(OTHER_KEY, dir, &node).await;
    node.close().await.unwrap();
    std::fs::remove_file(objects(dir, "base-").pop().unwrap()).unwrap();

    let old_keys = OTHER_KEY.map(String::from).into_iter().collect();
    // This node uploads nothing before the rotation.
    let node = open(dir, unchecked(&dir.join("elsewhere"), KEY)).await;
    node.rotate_backup_key(None).await.unwrap();
    node.close().await.unwrap();
    let node = open(dir, Backups { old_keys, ..backups(dir, KEY) }).await;
    until_restored_by(KEY, dir, &node).await;
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn encryption_stops_only_in_another_store() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = open(dir, backups(dir, KEY)).await;
    run(&node, "CREATE TABLE t(a)").await;
    backed_up(&node).await;
    node.close().await.unwrap();
    let node = open(dir, rotating(dir)).await;
    node.rotate_backup_key(None).await.unwrap();
    node.close().await.unwrap();

    let plain = dir.join("plain");
    let node = open(dir, unchecked(&plain, None)).await;
    until_backup_error(&node, Some("not the one of the last rotation")).await;
    node.rotate_backup_key(None).await.unwrap();
    until_restored_by(None, &plain, &node).await;
    node.close().await.unwrap();
    let node = open(dir, unchecked(dir, None)).await;
    until_backup_error(&node, Some("the backups are encrypted")).await;
    close_refused(&node).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_cluster_without_the_key_adds_nothing_and_a_restore_says_so() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = open(dir, backups(dir, KEY)).await;
    run(&node, "CREATE TABLE t(a)").await;
    backed_up(&node).await;
    node.close().await.unwrap();
    let before = stored_data(dir);

    let address = free_address();
    let first = member(dir, "n0", &address, &[]).restore(restore(dir, KEY));
    let first = Node::open(first.backups(unchecked(dir, None))).await.unwrap();
    let second = member(dir, "n1", &free_address(), &[&address]).backups(unchecked(dir, None));
    let second = Node::open(second).await.unwrap();
    run(&first, "INSERT INTO t VALUES (1)").await;
    reports_the_key(&first).await;
    eventually("a marker", || async { objects(dir, "timeline-missing").pop() }).await;
    // A closing member makes the first backup of an empty folder.
    close_refused(&second).await;
    close_refused(&first).await;
    assert_eq!(stored_data(dir), before);

    let copy = Node::open(patient(":memory:").restore(restore(dir, KEY))).await.unwrap();
    assert!(copy.restored().unwrap().unwrap().missing_since.is_some());
    copy.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_all_voters_have_is_not_used_without_a_rotation() {
    for old_key in [KEY, None] {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let mut voters = Voters::start(dir, [old_key; 3]).await;
        for voter in 0..3 {
            voters.restart(voter, unchecked(dir, OTHER_KEY)).await;
        }
        let before = stored_data(dir);
        run(voters.elect(2).await, "INSERT INTO t VALUES (1)").await;
        until_backup_error(&voters.nodes[2], Some("rotate_backup_key")).await;
        eventually("a marker", || async { objects(dir, "timeline-missing").pop() }).await;
        assert_eq!(stored_data(dir), before);

        voters.nodes[1].rotate_backup_key(None).await.unwrap();
        until_restored_by(OTHER_KEY, dir, &voters.nodes[2]).await;
        voters.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retired_key_is_not_used_even_before_the_next_full_backup() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = open(dir, backups(dir, KEY)).await;
    run(&node, "CREATE TABLE t(a)").await;
    backed_up(&node).await;
    node.close().await.unwrap();
    // The first store hears nothing of the rotation.
    let node = open(dir, rotating(&dir.join("elsewhere"))).await;
    node.rotate_backup_key(None).await.unwrap();
    node.close().await.unwrap();

    let before = stored_data(dir);
    let refused = Node::open(patient(dir.join("node")).backups(backups(dir, KEY))).await;
    assert_eq!(refused.unwrap_err().code(), ErrorCode::ConfigBackups);
    let node = open(dir, unchecked(dir, KEY)).await;
    run(&node, "INSERT INTO t VALUES (1)").await;
    until_backup_error(&node, Some("not the one of the last rotation")).await;
    close_refused(&node).await;
    assert_eq!(stored_data(dir), before);

    let node = open(dir, rotating(dir)).await;
    until_restored_by(OTHER_KEY, dir, &node).await;
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_cluster_does_not_return_to_the_key_of_that_time() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = open(dir, quick(dir)).await;
    backed_up(&node).await;
    node.close().await.unwrap();
    let node = open(dir, Backups { keep: 9, ..unchecked(dir, KEY) }).await;
    node.rotate_backup_key(None).await.unwrap();
    run(&node, "CREATE TABLE t(a)").await;
    let before = backed_up(&node).await;
    node.close().await.unwrap();
    let node = open(dir, rotating(dir)).await;
    node.rotate_backup_key(None).await.unwrap();
    until_restored_by(OTHER_KEY, dir, &node).await;
    node.close().await.unwrap();

    let earlier = Restore { to_index: Some(before.index), ..restore(dir, KEY) };
    let config = patient(dir.join("copy")).restore(earlier).backups(rotating(dir));
    let copy = Node::open(config).await.unwrap();
    run(&copy, "INSERT INTO t VALUES (1)").await;
    until_restored_by(OTHER_KEY, dir, &copy).await;
    copy.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rotation_needs_a_new_key() {
    let dir = tempfile::tempdir().unwrap();
    let encrypted = dir.path().join("encrypted");
    let node = open(&encrypted, backups(&encrypted, KEY)).await;
    run(&node, "CREATE TABLE t(a)").await;
    backed_up(&node).await;
    let refused = node.rotate_backup_key(None).await.unwrap_err();
    assert!(refused.message().contains("already use the key"), "{refused}");
    node.close().await.unwrap();

    let without_backups = Node::open(patient(":memory:")).await.unwrap();
    for node in [without_backups, open(dir.path(), backups(dir.path(), None)).await] {
        let refused = node.rotate_backup_key(None).await.unwrap_err();
        assert!(refused.message().contains("has no backup"), "{refused}");
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standalone_node_that_lacks_its_key_uploads_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = open(dir, backups(dir, KEY)).await;
    run(&node, "CREATE TABLE t(a)").await;
    backed_up(&node).await;
    node.close().await.unwrap();
    let before = stored_data(dir);

    for recovers in [false, true] {
        if recovers {
            quorumlite::recover_lost_quorum(dir.join("node")).unwrap();
        }
        let node = open(dir, unchecked(dir, None)).await;
        run(&node, "INSERT INTO t VALUES (1)").await;
        reports_the_key(&node).await;
        close_refused(&node).await;
        assert_eq!(stored_data(dir), before);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_voter_does_not_overrule_the_key_of_a_learner() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let address = free_address();
    let config = |key| member(dir, "n0", &address, &[]).backups(unchecked(dir, key));
    let voter = Node::open(config(KEY)).await.unwrap();
    let learner = member(dir, "n1", &free_address(), &[&address]).backups(backups(dir, KEY));
    let learner = Node::open(learner).await.unwrap();
    run(&voter, "CREATE TABLE t(a)").await;
    backed_up(&voter).await;
    voter.close().await.unwrap();
    let before = objects(dir, "base-");

    let voter = Node::open(config(OTHER_KEY)).await.unwrap();
    run(&voter, "INSERT INTO t VALUES (1)").await;
    reports_the_key(&voter).await;
    let refused = voter.rotate_backup_key(None).await.unwrap_err();
    assert!(refused.message().contains("n1 differs"), "{refused}");
    assert_eq!(objects(dir, "base-"), before);
    close_refused(&voter).await;
    learner.close().await.unwrap();
}

/// The key is changed, removed or added.
const MISTAKES: [(Option<&str>, Option<&str>); 3] = [(KEY, OTHER_KEY), (KEY, None), (None, KEY)];

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_the_wrong_key_does_not_open() {
    for (key, wrong_key) in MISTAKES {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let node = open(dir, backups(dir, key)).await;
        run(&node, "CREATE TABLE t(a)").await;
        backed_up(&node).await;
        node.close().await.unwrap();
        let before = objects(dir, "");

        let config = patient(dir.join("node")).backups(backups(dir, wrong_key));
        let refused = Node::open(config).await.unwrap_err();
        assert_eq!(refused.code(), ErrorCode::ConfigBackups, "{refused}");
        let way_out =
            if wrong_key.is_some() { "rotate_backup_key" } else { "start it with the key" };
        assert!(refused.message().contains(way_out), "{refused}");
        assert_eq!(objects(dir, ""), before);

        let node = open(dir, backups(dir, key)).await;
        run(&node, "INSERT INTO t VALUES (1)").await;
        until_restored_by(key, dir, &node).await;
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_the_wrong_key_does_not_open() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let mut voters = Voters::start(dir, [KEY; 3]).await;
    voters.nodes[2].close().await.unwrap();
    let refused = Node::open(voters.configs[2].clone().backups(backups(dir, OTHER_KEY))).await;
    assert_eq!(refused.unwrap_err().code(), ErrorCode::ConfigBackups);
    voters.restart(2, rotating(dir)).await;
    voters.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_key_that_is_found_late_fails_close_and_marks_the_backups() {
    for (key, wrong_key) in MISTAKES {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let node = open(dir, backups(dir, key)).await;
        run(&node, "CREATE TABLE t(a)").await;
        backed_up(&node).await;
        node.close().await.unwrap();

        std::fs::rename(url(dir), dir.join("away")).unwrap();
        std::fs::write(url(dir), "no folder").unwrap();
        let node = open(dir, backups(dir, wrong_key)).await;
        run(&node, "INSERT INTO t VALUES (1)").await;
        until_backup_error(&node, Some("BACKUP_FAILED")).await;
        // The node retries only after a pause.
        std::fs::remove_file(url(dir)).unwrap();
        std::fs::rename(dir.join("away"), url(dir)).unwrap();
        assert_eq!(node.close().await.unwrap_err().code(), ErrorCode::ConfigBackups);
        node.close().await.unwrap();

        let copy = Node::open(patient(":memory:").restore(restore(dir, key))).await.unwrap();
        assert!(copy.restored().unwrap().unwrap().missing_since.is_some());
        copy.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_line_end_does_not_make_another_key() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let keys = [Some("the key of the cluster\n"), KEY, Some("the key of the cluster\r\n")];
    let voters = Voters::start(dir, keys).await;
    let leader = voters.elect(1).await;
    run(leader, "INSERT INTO t VALUES (1)").await;
    let content = backed_up(leader).await;
    let refused = leader.rotate_backup_key(None).await.unwrap_err();
    assert!(refused.message().contains("already use the key"), "{refused}");
    voters.close().await;
    for key in keys {
        assert_eq!(restored(restore(dir, key)).await.unwrap().hash, content.hash);
    }
}
