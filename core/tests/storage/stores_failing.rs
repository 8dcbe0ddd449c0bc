//! Automatic backups and restores where stores, disks and processes fail.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use quorumlite::{Backups, Config, Event, EventKind, Node, ProblemCode, Restore};

use crate::stores::{backed_up, listed, objects, open, patient, quick, restored, run, url};
use crate::support::{TEST_TIMEOUT, eventually};

/// More than two parts of an upload.
pub const LARGE: &str = "CREATE TABLE big AS WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n \
                         LIMIT 11) SELECT randomblob(1000000) FROM n";

pub async fn failure(node: &Node) -> String {
    eventually("a failure", || async {
        node.status().unwrap().problem(ProblemCode::BackupsFailing)
    })
    .await
}

async fn wait_for_recovery(node: &Node) {
    let is_well = || async {
        node.status().unwrap().problem(ProblemCode::BackupsFailing).is_none().then_some(())
    };
    eventually("no failure any more", is_well).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_store_is_reported_and_refilled() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = open(dir, quick(dir)).await;
    run(&node, "CREATE TABLE t(a)").await;
    backed_up(&node).await;
    let events = node.events().unwrap();
    // The node may be using the store, and Windows cannot remove open files.
    eventually("a file in the place of the store", || async {
        let _ = std::fs::remove_dir_all(dir.join("store"));
        std::fs::write(dir.join("store"), "no folder").ok()
    })
    .await;
    run(&node, "INSERT INTO t VALUES (1)").await;
    assert!(failure(&node).await.starts_with("BACKUP_FAILED: "));
    for pause in ["in 1 s", "in 2 s"] {
        let is_it = |e: Event| e.kind == EventKind::BackupFailed && e.message.contains(pause);
        let reported = async { while !is_it(events.next().await.unwrap()) {} };
        tokio::time::timeout(TEST_TIMEOUT, reported).await.expect(pause);
        run(&node, "INSERT INTO t VALUES (2)").await;
    }
    std::fs::remove_file(dir.join("store")).unwrap();
    let content = backed_up(&node).await;
    wait_for_recovery(&node).await;
    node.close().await.unwrap();
    assert_eq!(restored(Restore::new(url(dir))).await.unwrap(), content);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_base_is_detected_and_recreated() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = open(dir, quick(dir)).await;
    backed_up(&node).await;
    run(&node, "CREATE TABLE t(a)").await;
    backed_up(&node).await;
    // No request fails for it.
    std::fs::remove_file(&objects(dir, "base-")[0]).unwrap();
    eventually("another base", || async { listed(dir).await.pop() }).await;
    let content = backed_up(&node).await;
    node.close().await.unwrap();
    assert_eq!(restored(Restore::new(url(dir))).await.unwrap(), content);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_or_truncated_segment_is_reported_and_replaced_by_a_base() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = open(dir, quick(dir)).await;
    backed_up(&node).await;
    for truncates in [false, true] {
        run(&node, &format!("CREATE TABLE a_{truncates}(a)")).await;
        backed_up(&node).await;
        let segment = objects(dir, "log-").pop().unwrap();
        run(&node, &format!("CREATE TABLE b_{truncates}(a)")).await;
        let content = backed_up(&node).await;
        let events = node.events().unwrap();
        if truncates {
            std::fs::write(segment, "QLBACKUP").unwrap()
        } else {
            std::fs::remove_file(segment).unwrap()
        }
        for kind in [EventKind::BackupFailed, EventKind::BackupMade] {
            let seen = async { while events.next().await.unwrap().kind != kind {} };
            tokio::time::timeout(TEST_TIMEOUT, seen).await.unwrap();
        }
        wait_for_recovery(&node).await;
        assert_eq!(restored(Restore::new(url(dir))).await.unwrap(), content);
    }
    node.close().await.unwrap();
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
async fn closing_retries_a_failed_upload() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    // Switch atomically, or the node would recreate the missing store.
    let lead_to = |place: &str| {
        std::os::unix::fs::symlink(place, dir.join("link")).unwrap();
        std::fs::rename(dir.join("link"), dir.join("store")).unwrap();
    };
    std::fs::create_dir(dir.join("folder")).unwrap();
    lead_to("folder");
    let node = open(dir, quick(dir)).await;
    backed_up(&node).await;
    lead_to("/dev/null");
    run(&node, "CREATE TABLE t(a)").await;
    let content = node.content_hash().await.unwrap();
    failure(&node).await;
    // Still within the retry delay.
    lead_to("folder");
    node.close().await.unwrap();
    assert_eq!(restored(Restore::new(url(dir))).await.unwrap(), content);
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn foreign_files_in_a_store_are_ignored() {
    use std::os::unix::ffi::OsStrExt;
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = open(dir, quick(dir)).await;
    let first = backed_up(&node).await;
    let base = objects(dir, "base-").remove(0);
    let cluster = base.parent().unwrap();
    for folder in [&dir.join("store"), cluster] {
        for name in [&b"Icon\r"[..], b"\xff.qlb", b"a\n.qlb"] {
            std::fs::write(folder.join(std::ffi::OsStr::from_bytes(name)), "").unwrap();
        }
        std::os::unix::fs::symlink(folder, folder.join("here")).unwrap();
        std::os::unix::fs::symlink("itself", folder.join("itself")).unwrap();
    }
    run(&node, "CREATE TABLE t(a)").await;
    let content = backed_up(&node).await;
    node.close().await.unwrap();
    for place in [&url(dir), cluster.to_str().unwrap()] {
        assert_eq!(restored(Restore::new(place)).await.unwrap(), content, "{place}");
    }
    for name in ["b\u{e4}se [1].qlb", "50%20 base#1", "a\tb?"] {
        let fetched = dir.join(name);
        std::fs::copy(&base, &fetched).unwrap();
        let found = restored(Restore::new(fetched.to_str().unwrap())).await.unwrap();
        assert_eq!(found.hash, first.hash, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unresponsive_store_blocks_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let options = [
        ("endpoint", &*format!("http://{}", silent.local_addr().unwrap())),
        ("access_key_id", "the id of the key"),
        ("secret_access_key", "nobody may see this"),
        ("timeout", "50ms"),
    ]
    .map(|(name, value)| (name.to_owned(), value.to_owned()));
    let key = Some("nobody may see this either".to_owned());
    let backups = Backups { options: options.into(), key, ..Backups::new("s3://bucket/app") };
    let config = patient(dir.path()).backups(backups);
    assert!(!format!("{config:?}").contains("nobody may"));
    let node = Node::open(config).await.unwrap();
    run(&node, "CREATE TABLE t(a)").await;
    let error = failure(&node).await;
    assert!(
        error.starts_with("BACKUP_FAILED: s3://bucket/app") && error.contains("timed out"),
        "{error}"
    );
    run(&node, "INSERT INTO t VALUES (1)").await;
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_store_options_fail_immediately() {
    let with = |name: &str, value: &str| Backups {
        options: [(name.to_owned(), value.to_owned())].into(),
        ..Backups::new("s3://bucket")
    };
    for backups in [
        Backups::new(""),
        Backups::new("ftp://host/folder"),
        Backups::new("s3://me:hush-hush@bucket"),
        Backups::new("az://container?sig=hush-hush"),
        Backups { key: Some("hush-hush".into()), ..Backups::new("folder") },
        Backups { keep: 0, ..Backups::new("folder") },
        Backups { interval: Duration::ZERO, ..Backups::new("folder") },
        with("secret_acces_key", "hush-hush"),
        with("secret_access_key", "hush-hush"),
        with("token", "hush-hush\n"),
        with("endpoint", "no url"),
        Backups { url: "gs://bucket".into(), ..with("service_account", r#"{"a": "hush-hush"}"#) },
    ] {
        let config = Config::new(":memory:").backups(backups);
        let error = Node::open(config.clone()).await.unwrap_err();
        assert_eq!(error.code().as_str(), "CONFIG_INVALID", "{config:?}");
        assert!(!format!("{error:?} {config:?}").contains("hush"), "{error}");
    }
    let dir = tempfile::tempdir().unwrap();
    let within = patient(dir.path()).backups(quick(dir.path()));
    assert_eq!(Node::open(within).await.unwrap_err().code().as_str(), "CONFIG_INVALID");
    assert_eq!(
        restored(Restore::new(url(dir.path()))).await.unwrap_err().code().as_str(),
        "CONFIG_RESTORE"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_is_seen_and_leaves_the_directory_empty() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = open(dir, quick(dir)).await;
    backed_up(&node).await;
    run(&node, "CREATE TABLE t(a)").await;
    let previous = backed_up(&node).await;
    run(&node, "INSERT INTO t VALUES (1)").await;
    let content = backed_up(&node).await;
    node.close().await.unwrap();
    let newest = objects(dir, "log-").pop().unwrap();
    let config = patient(dir.join("again")).restore(Restore::new(url(dir)));
    for object in objects(dir, "") {
        let whole = std::fs::read(&object).unwrap();
        let mut changed = whole.clone();
        changed[whole.len() - 20] ^= 1;
        for damaged in [&changed[..], &whole[..whole.len() - 1], &[]] {
            std::fs::write(&object, damaged).unwrap();
            // An interrupted upload leaves the same bytes.
            if object == newest && damaged.len() < whole.len() {
                assert_eq!(restored(Restore::new(url(dir))).await.unwrap(), previous);
                continue;
            }
            assert_eq!(
                Node::open(config.clone()).await.unwrap_err().code().as_str(),
                "CORRUPTION_BACKUP"
            );
            assert_eq!(std::fs::read_dir(dir.join("again")).unwrap().count(), 1, "only the lock");
        }
        std::fs::write(&object, whole).unwrap();
    }
    for is_first in [true, false] {
        let node = Node::open(config.clone()).await.unwrap();
        assert_eq!(node.restored().unwrap().is_some(), is_first);
        assert_eq!(node.content_hash().await.unwrap().hash, content.hash);
        node.close().await.unwrap();
        // A directory with a database does not access the store.
        _ = std::fs::remove_dir_all(dir.join("store"));
    }
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_is_reported_and_backups_recover() {
    use crate::support::small_disk::SmallDisk;
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let (Some(store), Some(_small)) =
        (SmallDisk::mount(dir.join("store"), 8), SmallDisk::mount(dir.join("small"), 8))
    else {
        return;
    };
    let node = Node::open(patient(dir.join("node"))).await.unwrap();
    run(&node, LARGE).await;
    node.close().await.unwrap();
    let node = open(dir, Backups { compress: false, ..quick(dir) }).await;
    assert!(failure(&node).await.contains("No space left"));
    assert_eq!(listed(dir).await, []);
    run(&node, "CREATE TABLE t(a)").await;
    store.set("size=32m", 0).unwrap();
    backed_up(&node).await;
    wait_for_recovery(&node).await;
    node.close().await.unwrap();
    let config = patient(dir.join("small")).restore(Restore::new(url(dir)));
    assert_eq!(Node::open(config).await.unwrap_err().code().as_str(), "BACKUP_FAILED");
    assert_eq!(std::fs::read_dir(dir.join("small")).unwrap().count(), 1, "only the lock");
}

const VICTIM: &str = "QUORUMLITE_TEST_STORES";
const KILLED: &str = "stores_failing::a_process_that_is_killed_leaves_the_old_state_or_the_new";

/// A process that opens a directory below `dir`.
struct Victim(Child);

impl Victim {
    fn start(dir: &Path, name: &str) -> Victim {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args([KILLED, "--exact"]).env(VICTIM, dir.join(name));
        Victim(command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap())
    }

    /// Kills it as soon as `has_come`.
    fn kill_when(self, has_come: impl Fn() -> bool) {
        let begun = Instant::now();
        while !has_come() {
            assert!(begun.elapsed() < TEST_TIMEOUT, "it does not come that far");
            std::thread::sleep(Duration::from_micros(200));
        }
    }
}

impl Drop for Victim {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_process_that_is_killed_leaves_the_old_state_or_the_new() {
    let often = |dir: &Path| {
        let interval = Duration::from_millis(10);
        Backups { interval, only_if_changed: false, keep: 1, compress: false, ..quick(dir) }
    };
    if let Some(path) = std::env::var_os(VICTIM) {
        let path = Path::new(&path);
        let dir = path.parent().unwrap();
        let config = if path.ends_with("node") {
            patient(path).backups(often(dir))
        } else {
            patient(path).restore(Restore::new(url(dir)))
        };
        let _node = Node::open(config).await.unwrap();
        _ = std::io::stdin().read_line(&mut String::new());
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = open(dir, Backups { compress: false, ..quick(dir) }).await;
    backed_up(&node).await;
    run(&node, LARGE).await;
    let content = backed_up(&node).await;
    node.close().await.unwrap();

    // Kill during the copy, after the first part is uploaded, and after the final rename.
    for moment in 0..3 {
        let before = objects(dir, "base-");
        let is_new = |part: bool| {
            let is = |path: &Path| path.extension().is_some_and(|e| e != "qlb") == part;
            let is_filled = |path: &Path| path.metadata().is_ok_and(|found| found.len() > 0);
            objects(dir, "base-").iter().any(|p| !before.contains(p) && is(p) && is_filled(p))
        };
        _ = std::fs::remove_dir_all(dir.join("node/quorumlite.load"));
        Victim::start(dir, "node").kill_when(|| match moment {
            0 => dir.join("node/quorumlite.load").exists(),
            _ => is_new(moment == 1),
        });
        assert_eq!(restored(Restore::new(url(dir))).await.unwrap().hash, content.hash, "{moment}");
    }
    // Kill during the download, the log replay and the installation.
    for (i, sign) in
        ["quorumlite.boot/state", "quorumlite.boot/databases", "node", "log"].iter().enumerate()
    {
        let name = format!("again{i}");
        let path = dir.join(&name);
        Victim::start(dir, &name)
            .kill_when(|| path.join(sign).exists() || path.join("log").exists());
        let node = Node::open(patient(&path).restore(Restore::new(url(dir)))).await.unwrap();
        assert_eq!(node.content_hash().await.unwrap().hash, content.hash, "{sign}");
        node.close().await.unwrap();
    }
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
async fn closing_refills_a_folder_that_was_moved_and_keeps_it_private() {
    use std::os::unix::fs::PermissionsExt;
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    // It checks the store only once a minute.
    let node = open(dir, Backups::new(url(dir))).await;
    run(&node, "CREATE TABLE t(a)").await;
    backed_up(&node).await;
    run(&node, "INSERT INTO t VALUES (1)").await;
    let content = backed_up(&node).await;
    std::fs::rename(url(dir), dir.join("moved")).unwrap();
    node.close().await.unwrap();
    assert_eq!(restored(Restore::new(url(dir))).await.unwrap().hash, content.hash);
    let folder = objects(dir, "base-")[0].parent().unwrap().metadata().unwrap();
    assert_eq!(folder.permissions().mode() & 0o077, 0);
}
