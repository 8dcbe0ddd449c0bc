//! Automatic backups into a folder, and what is restored from them.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use quorumlite::{
    BackupOptions, Backups, Config, ContentHash, Error, EventKind, LoadOptions, Node, Restore,
    Statement, Status, StoredBackup, WriteOptions,
};

use crate::support::{
    TEST_TIMEOUT, copy_directory, equal_content, eventually, free_address, integer, member,
};

const KEY: &str = "a key that nobody guesses";

pub fn url(dir: &Path) -> String {
    dir.join("store").to_str().expect("a text").to_owned()
}

pub fn quick(dir: &Path) -> Backups {
    Backups { continuous: Duration::from_millis(10), ..Backups::new(url(dir)) }
}

pub fn patient(dir: impl Into<PathBuf>) -> Config {
    Config::new(dir).timeout(TEST_TIMEOUT)
}

pub async fn open(dir: &Path, backups: Backups) -> Node {
    Node::open(patient(dir.join("node")).backups(backups)).await.expect("it opens")
}

pub async fn run(node: &quorumlite::Database, sql: &str) {
    node.execute(sql, ()).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
}

/// Waits until the store has the content of `node`, and returns its hash.
pub async fn backed_up(node: &Node) -> ContentHash {
    let content = node.content_hash().await.expect("a hash");
    let has = || async { (node.status().ok()?.backup_index >= content.index).then_some(()) };
    eventually("a backup of all", has).await;
    content
}

/// The restored content's hash and its index in the original log.
pub async fn restored(restore: Restore) -> Result<ContentHash, Error> {
    let node = Node::open(patient(":memory:").restore(restore)).await?;
    let index = node.restored()?.map_or(0, |restored| restored.index);
    let content = ContentHash { index, ..node.content_hash().await? };
    node.close().await.map(|()| content)
}

pub async fn listed(dir: &Path) -> Vec<StoredBackup> {
    Restore::new(url(dir)).list().await.expect("a list")
}

/// The objects whose names begin with `kind`, in order.
pub fn objects(dir: &Path, kind: &str) -> Vec<PathBuf> {
    let entries = |dir: PathBuf| std::fs::read_dir(dir).into_iter().flatten().flatten();
    let all = entries(dir.join("store")).flat_map(|cluster| entries(cluster.path()));
    let of_kind = all.filter(|object| object.file_name().to_string_lossy().starts_with(kind));
    let mut paths: Vec<_> = of_kind.map(|object| object.path()).collect();
    paths.sort();
    paths
}

#[tokio::test(flavor = "multi_thread")]
async fn every_index_and_time_is_restored_as_it_was() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    // Closing uploads everything as one segment, so a restore must stop inside it.
    let backups = Backups { key: Some(KEY.into()), continuous: TEST_TIMEOUT, ..quick(dir) };
    let config = patient(dir.join("node"));
    let node = Node::open(config.clone()).await.unwrap();
    let keyed = |key: &str| WriteOptions { key: Some(key.into()), ..Default::default() };
    let insert =
        || Statement::from("INSERT INTO t(a) VALUES (random() || datetime('now', 'subsec'))");
    run(&node, "CREATE TABLE t(id INTEGER PRIMARY KEY, a)").await;

    node.execute_with(insert(), keyed("before the base")).await.unwrap();
    let file = dir.join("early.db");
    node.backup(&file, BackupOptions::default()).await.unwrap();
    node.close().await.unwrap();

    let config = config.backups(backups);
    let node = Node::open(config.clone()).await.unwrap();
    backed_up(&node).await;
    let mut states = Vec::new();
    let mut note = async || states.push((node.content_hash().await.unwrap(), SystemTime::now()));
    note().await;
    // The first key is known from the base backup.
    node.execute_with(insert(), keyed("before the base")).await.unwrap();
    run(&node, "INSERT INTO t(a) VALUES ('a secret')").await;
    note().await;
    node.execute("INSERT INTO t(id) VALUES (1)", ()).await.unwrap_err();
    node.execute_with(insert(), keyed("after it")).await.unwrap();
    note().await;
    node.load(&file, LoadOptions::default()).await.unwrap();
    note().await;

    node.execute_with(insert(), keyed("after the load")).await.unwrap();
    note().await;
    node.close().await.unwrap();
    // Closing does not wait for ever.
    let node = Node::open(config).await.unwrap();
    let end = backed_up(&node).await.index;
    node.close().await.unwrap();
    for later in &objects(dir, "base-")[1..] {
        std::fs::remove_file(later).unwrap();
    }

    let latest = Restore { key: Some(KEY.into()), ..Restore::new(url(dir)) };
    for (state, time) in &states {
        let to_index = Restore { to_index: Some(state.index), ..latest.clone() };
        assert_eq!(restored(to_index).await.unwrap(), *state);
        let to_time = Restore { to_time: Some(*time), ..latest.clone() };
        assert_eq!(restored(to_time).await.unwrap().hash, state.hash, "{}", state.index);
    }
    let last = &states[states.len() - 1].0;
    let beyond = Restore { to_index: Some(end + 1), ..latest.clone() };
    assert_eq!(restored(beyond).await.unwrap_err().code().as_str(), "CONFIG_RESTORE");
    for key in [None, Some("another key, as long as that".to_owned())] {
        let refused = restored(Restore { key, ..latest.clone() }).await.unwrap_err();
        assert_eq!(refused.code().as_str(), "CONFIG_INVALID");
    }
    for object in objects(dir, "") {
        assert!(!String::from_utf8_lossy(&std::fs::read(object).unwrap()).contains("a secret"));
    }

    let again = Node::open(patient(dir.join("again")).restore(latest)).await.unwrap();
    again.execute_with(insert(), keyed("after the load")).await.unwrap();
    assert_eq!(again.content_hash().await.unwrap().hash, last.hash, "the key is still known");
    again.close().await.unwrap();
    assert_eq!(quorumlite::check(dir.join("again")).unwrap().findings, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_continue_across_leaders_and_restore_as_a_new_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let addresses = [free_address(), free_address(), free_address()];
    let config = |i: usize| {
        let first = Restore { or_empty: true, ..Restore::new(url(dir)) };
        let config = member(&dir.join("nodes"), &format!("n{i}"), &addresses[i], &[]);
        let config = if i == 0 { config.restore(first) } else { config.join([&addresses[0]]) };
        config.backups(quick(dir))
    };
    let start = async || {
        let mut nodes = Vec::new();
        for i in 0..3 {
            nodes.push(Node::open(config(i)).await.unwrap());
        }
        nodes
    };
    let all_backed_up = async |nodes: &[Node]| {
        let content = equal_content(&nodes.iter().collect::<Vec<_>>()).await;
        let has = |node: &Node| node.status().unwrap().backup_index >= content.index;
        eventually("a backup of all", || async { nodes.iter().any(has).then_some(()) }).await;
        content
    };
    let nodes = start().await;
    run(&nodes[0], "CREATE TABLE t(a)").await;
    let mut content = all_backed_up(&nodes).await;
    let bases = listed(dir).await.len();
    for leader in ["n1", "n2"] {
        run(&nodes[0], "INSERT INTO t VALUES (random())").await;
        nodes[0].transfer_leadership(leader, None).await.unwrap();
        run(&nodes[1], "INSERT INTO t VALUES (random())").await;
        content = all_backed_up(&nodes).await;
    }
    assert_eq!(listed(dir).await.len(), bases, "a new leader needs no new base");
    let old = nodes[0].status().unwrap().cluster_id;
    for node in nodes {
        node.close().await.unwrap();
    }

    std::fs::remove_dir_all(dir.join("nodes")).unwrap();
    let nodes = start().await;
    assert_eq!(all_backed_up(&nodes).await.hash, content.hash);
    assert_eq!(nodes[0].restored().unwrap().unwrap().cluster_id, old);
    assert_ne!(nodes[0].status().unwrap().cluster_id, old);
    run(&nodes[2], "INSERT INTO t VALUES ('in the second life')").await;
    let second = all_backed_up(&nodes).await;
    for node in nodes {
        node.close().await.unwrap();
    }
    assert_eq!(restored(Restore::new(url(dir))).await.unwrap().hash, second.hash);
    let named = Restore { cluster: Some(old), ..Restore::new(url(dir)) };
    assert_eq!(restored(named.clone()).await.unwrap().hash, content.hash);

    // An unrelated cluster's backup is not mistaken for the latest.
    let outsider = open(dir, quick(dir)).await;
    backed_up(&outsider).await;
    outsider.close().await.unwrap();
    assert_eq!(
        restored(Restore::new(url(dir))).await.unwrap_err().code().as_str(),
        "CONFIG_RESTORE"
    );
    assert_eq!(restored(named).await.unwrap().hash, content.hash);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copied_directory_does_not_continue_the_archived_log_of_the_original() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = open(dir, quick(dir)).await;
    run(&node, "CREATE TABLE t(a)").await;
    node.close().await.unwrap();
    copy_directory(&dir.join("node"), &dir.join("twin"));
    // Both write the same index in the same term.
    let mut contents = Vec::new();
    for config in [patient(dir.join("node")).backups(quick(dir)), patient(dir.join("twin"))] {
        let node = Node::open(config).await.unwrap();
        run(&node, "INSERT INTO t VALUES (random())").await;
        contents.push(node.content_hash().await.unwrap());
        node.close().await.unwrap();
    }
    assert_eq!(contents[0].index, contents[1].index);
    let twin = Node::open(patient(dir.join("twin")).backups(quick(dir))).await.unwrap();
    run(&twin, "INSERT INTO t VALUES (2)").await;
    let content = backed_up(&twin).await;
    twin.close().await.unwrap();
    let cluster = listed(dir).await.pop().map(|backup| backup.cluster_id);
    assert_eq!(restored(Restore { cluster, ..Restore::new(url(dir)) }).await.unwrap(), content);
    let cluster = listed(dir).await.first().map(|backup| backup.cluster_id.clone());
    assert_eq!(restored(Restore { cluster, ..Restore::new(url(dir)) }).await.unwrap(), contents[0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_is_gone_or_another_key_leads_to_a_new_base() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = open(dir, quick(dir)).await;
    run(&node, "CREATE TABLE t(a)").await;
    let before = backed_up(&node).await;
    node.close().await.unwrap();

    let node = Node::open(patient(dir.join("node")).max_log_bytes(1 << 20)).await.unwrap();
    eventually("a log that is purged", || async {
        run(&node, "INSERT INTO t VALUES (randomblob(200000))").await;
        (node.status().unwrap().purged_index > before.index + 1).then_some(())
    })
    .await;
    node.close().await.unwrap();
    for (bases, key) in [(2, None), (3, Some(KEY.to_owned()))] {
        let node = open(dir, Backups { key: key.clone(), allow_new_key: true, ..quick(dir) }).await;
        if key.is_some() {
            node.rotate_backup_key(None).await.unwrap();
        }
        run(&node, "INSERT INTO t VALUES (random())").await;
        let content = backed_up(&node).await;
        node.close().await.unwrap();
        assert_eq!(listed(dir).await.len(), bases);
        assert_eq!(restored(Restore { key, ..Restore::new(url(dir)) }).await.unwrap(), content);
    }
    let to = |index| restored(Restore { to_index: Some(index), ..Restore::new(url(dir)) });
    assert_eq!(to(before.index).await.unwrap(), before);
    assert_eq!(to(before.index + 2).await.unwrap_err().code().as_str(), "CONFIG_RESTORE");
}

#[tokio::test(flavor = "multi_thread")]
async fn bases_are_made_under_load_and_old_ones_are_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node =
        open(dir, Backups { interval: Duration::from_millis(50), keep: 2, ..quick(dir) }).await;
    run(&node, "CREATE TABLE t(a)").await;
    let events = node.events().unwrap();
    let writes = async {
        loop {
            run(&node, "INSERT INTO t VALUES (random())").await;
        }
    };
    let four_bases = async {
        for _ in 0..4 {
            while events.next().await.unwrap().kind != EventKind::BackupMade {}
        }
    };
    tokio::select! {
        () = writes => {}
        made = tokio::time::timeout(TEST_TIMEOUT, four_bases) => made.unwrap(),
    }
    run(&node, "INSERT INTO t VALUES ('last')").await;
    let content = backed_up(&node).await;
    let kept = eventually("two bases, and no log before them", || async {
        let kept = listed(dir).await;
        let first = objects(dir, "log-").first()?.file_name()?.to_string_lossy().into_owned();
        let is_tidy = kept.len() == 2 && first.starts_with(&format!("log-{:012}-", kept[0].index));
        (is_tidy && kept[1].index == content.index).then_some(kept)
    });
    let kept = kept.await;
    node.close().await.unwrap();
    assert_eq!(kept.iter().map(|b| b.last_index).collect::<Vec<_>>(), [content.index; 2]);
    assert_eq!(restored(Restore::new(url(dir))).await.unwrap(), content);
    // Replaying the log from the older base gives the same content.
    std::fs::remove_file(dir.join("store").join(&kept[1].name)).unwrap();
    assert_eq!(restored(Restore::new(url(dir))).await.unwrap(), content);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_name_backup_is_rewritten_only_after_a_change() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = Node::open(patient(dir.join("node"))).await.unwrap();
    run(&node, "CREATE TABLE t(a)").await;
    node.close().await.unwrap();
    let one = Backups { timestamped: false, interval: Duration::from_millis(10), ..quick(dir) };
    let mut made = Vec::new();
    for (only_if_changed, writes) in [(true, false), (true, false), (false, false), (true, true)] {
        let node = open(dir, Backups { only_if_changed, ..one.clone() }).await;
        if writes {
            run(&node, "INSERT INTO t VALUES (7)").await;
        }
        if made.len() != 1 {
            backed_up(&node).await;
        }
        // The node checks again whether a backup is due.
        node.close().await.unwrap();
        made.push(listed(dir).await[0].time);
    }
    assert!(made[0] == made[1] && made[1] < made[2] && made[2] < made[3], "{made:?}");
    let [object] = &objects(dir, "")[..] else { panic!("there is more than one") };
    let plain = dir.join("plain.db");
    for from in [dir.join("store"), object.clone(), plain.clone()] {
        let restore = Restore::new(from.to_str().unwrap());
        let node = Node::open(patient(":memory:").restore(restore)).await.unwrap();
        assert_eq!(integer(&node.query("SELECT a FROM t", ()).await.unwrap()), 7);
        node.backup(&plain, BackupOptions { overwrite: true, ..Default::default() }).await.unwrap();
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_restart_nor_a_scrub_is_a_write() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = Node::open(patient(dir.join("node"))).await.unwrap();
    run(&node, "CREATE TABLE t(a)").await;
    node.close().await.unwrap();
    let node = open(dir, quick(dir)).await;
    let content = backed_up(&node).await;
    node.close().await.unwrap();
    let interval = Duration::from_millis(20);
    let config = patient(dir.join("node")).backups(Backups { interval, ..quick(dir) });
    let node = Node::open(config.check_interval(Duration::from_secs(1))).await.unwrap();
    let opened = node.status().unwrap().applied_index;
    let is_done = |status: &Status| status.checked_index.min(status.backup_index) >= opened;
    eventually("a scrub", || async { node.status().ok().filter(is_done) }).await;
    let metrics = node.metrics_text().unwrap();
    let value = |name: &str| {
        metrics.lines().find(|line| line.starts_with(name))?.rsplit(' ').next()?.parse::<f64>().ok()
    };
    assert_eq!(value("quorumlite_backup_lag_seconds"), Some(0.0));
    assert_eq!(value("quorumlite_backup_healthy"), Some(1.0));
    assert!(value("quorumlite_backup_age_seconds") > Some(0.0));
    node.close().await.unwrap();
    assert_eq!(listed(dir).await.len(), 1);
    assert_eq!(restored(Restore::new(url(dir))).await.unwrap().hash, content.hash);
}

#[tokio::test(flavor = "multi_thread")]
async fn closing_peers_upload_their_last_write_and_one_restores_it() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let addresses = [free_address(), free_address(), free_address()];
    let start = async |folder: &str| {
        let peer = |i: usize| {
            let config =
                member(&dir.join(folder), &format!("n{i}"), &addresses[i], &[]).peers(&addresses);
            let config = config.restore(Restore { or_empty: true, ..Restore::new(url(dir)) });
            // Only closing uploads the log.
            Node::open(config.backups(Backups { continuous: TEST_TIMEOUT, ..quick(dir) }))
        };
        tokio::try_join!(peer(0), peer(1), peer(2)).unwrap()
    };
    let (a, b, c) = start("old").await;
    eventually("a base", || async { listed(dir).await.pop() }).await;
    run(&b, "CREATE TABLE t AS SELECT random()").await;
    let content = equal_content(&[&a, &b, &c]).await;
    tokio::try_join!(a.close(), b.close(), c.close()).unwrap();

    let (a, b, c) = start("new").await;
    assert_eq!(equal_content(&[&a, &b, &c]).await.hash, content.hash);
    assert_eq!([&a, &b, &c].map(|node| node.restored().unwrap().is_some()), [true, false, false]);
    // Usually the new cluster has no base yet.
    run(&b, "INSERT INTO t VALUES (1)").await;
    let content = equal_content(&[&a, &b, &c]).await;
    tokio::try_join!(a.close(), b.close(), c.close()).unwrap();
    assert_eq!(restored(Restore::new(url(dir))).await.unwrap().hash, content.hash);
}
