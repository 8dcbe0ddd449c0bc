//! Startup errors name their cause and a fix.

#![cfg(target_os = "linux")]

use std::fs;
use std::path::Path;

use quorumlite::{Config, Error, ErrorKind, Node, check, params, recover_lost_quorum};

use crate::support::small_disk::SmallDisk;
use crate::support::{self, integer};

async fn refusal(dir: &Path) -> Error {
    let e = Node::open(Config::new(dir)).await.expect_err("it cannot start");
    assert!(!e.retryable(), "{e:?}");
    e
}

async fn filled(dir: &Path) {
    let node = Node::open(Config::new(dir)).await.unwrap();
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    node.execute("INSERT INTO t VALUES (42)", ()).await.unwrap();
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: exhausts a limit"]
async fn a_full_disk_is_reported_on_reopening() {
    let dir = tempfile::tempdir().unwrap();
    for megabytes in [6, 10, 12, 14] {
        let place = dir.path().join(megabytes.to_string());
        let Some(small) = SmallDisk::mount(place.clone(), megabytes) else { return };
        let path = place.join("n1");
        let node = Node::open(Config::new(&path)).await.unwrap();
        node.execute("CREATE TABLE t(a)", ()).await.unwrap();
        let insert = || node.execute("INSERT INTO t VALUES (?)", params![vec![1; 100_000]]);
        let e = loop {
            if let Err(e) = insert().await {
                break e;
            }
        };
        assert_eq!(e.code().as_str(), "SQLITE_FULL", "{e:?}");
        node.close().await.unwrap();
        // Not even a byte is left.
        let _ = fs::write(place.join("filler"), vec![1; 32 << 20]);

        // Opening may succeed within already allocated space, but writes must then fail.
        let e = match Node::open(Config::new(&path)).await {
            Err(e) => e,
            Ok(node) => {
                let insert = node.execute("INSERT INTO t VALUES (?)", params![vec![1; 9 << 20]]);
                let e = insert.await.expect_err("the disk is full");
                node.close().await.unwrap();
                e
            }
        };
        let named = ["disk is full", "No space left on device"];
        assert!(named.iter().any(|n| e.message().contains(n)), "{megabytes} MB: {e:?}");
        assert!(e.message().contains("free space on"), "{megabytes} MB: {e:?}");
        assert!(
            ["SQLITE_FULL", "STORAGE_FAILED"].contains(&e.code().as_str()),
            "{megabytes} MB: {e:?}"
        );

        // Opening has released the ballast.
        let _ = fs::write(place.join("filler"), vec![1; 32 << 20]);
        let e = refusal(&place.join("n2")).await;
        assert_eq!(
            (e.kind(), e.code().as_str()),
            (ErrorKind::Unavailable, "STORAGE_FAILED"),
            "{e:?}"
        );
        assert!(e.message().contains("free space on that disk"), "{e}");
        small.set("size=1g", 0).unwrap();
        Node::open(Config::new(&path)).await.unwrap().close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_file_system_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().join("read-only");
    let Some(small) = SmallDisk::mount(place.clone(), 64) else { return };
    filled(&place.join("n1")).await;
    support::eventually("nothing is open for writing there", || async {
        small.set("", libc::MS_RDONLY).ok()
    })
    .await;
    for name in ["n1", "n2", "below/n3"] {
        let e = refusal(&place.join(name)).await;
        assert_eq!(
            (e.kind(), e.code().as_str()),
            (ErrorKind::Config, "CONFIG_PERMISSION"),
            "{e:?}"
        );
        assert!(e.message().contains("mount it writable"), "{e}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_log_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("n1");
    filled(&path).await;
    fs::remove_dir_all(path.join("log")).unwrap();
    let missing = || async {
        let e = refusal(&path).await;
        assert_eq!(
            (e.kind(), e.code().as_str()),
            (ErrorKind::Corruption, "CORRUPTION_LOG"),
            "{e:?}"
        );
        assert!(e.message().contains("the log of this node is missing"), "{e}");
        let report = check(&path).unwrap();
        assert!(report.findings.iter().any(|f| f.code == "CORRUPTION_LOG"), "{report:?}");
    };
    missing().await;
    // An empty log directory also counts as missing.
    fs::create_dir(path.join("log")).unwrap();
    missing().await;

    // What the database holds is not lost.
    recover_lost_quorum(&path).unwrap();
    let node = Node::open(Config::new(&path)).await.unwrap();
    assert_eq!(integer(&node.query("SELECT a FROM t", ()).await.unwrap()), 42);
    node.execute("INSERT INTO t VALUES (43)", ()).await.unwrap();
    node.close().await.unwrap();

    // Even without the database, it must not bootstrap again with the same cluster ID.
    fs::remove_dir_all(path.join("log")).unwrap();
    fs::remove_dir_all(path.join("state")).unwrap();
    missing().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_identity_file_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("n1");
    filled(&path).await;
    let name = fs::read(path.join("node")).unwrap();
    fs::remove_file(path.join("node")).unwrap();
    let e = refusal(&path).await;
    assert_eq!(
        (e.kind(), e.code().as_str()),
        (ErrorKind::Corruption, "CORRUPTION_DIRECTORY"),
        "{e:?}"
    );
    assert!(e.message().contains("n1/node"), "{e}");
    fs::write(path.join("node"), name).unwrap();
    Node::open(Config::new(&path)).await.unwrap().close().await.unwrap();
}
