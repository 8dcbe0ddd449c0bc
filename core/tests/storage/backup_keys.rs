//! Backup files that are encrypted with a key. That no plain copy reaches their disk is checked in
//! `core/tool/tests/test_encryption.py`.

use std::fs;
use std::path::Path;

use quorumlite::{BackupFormat, BackupOptions, Config, ErrorCode, LoadOptions, Node, Restore};

use crate::stores::{backed_up, objects, open, patient, quick, run};

const KEY: &str = "the key of this backup";
const SECRET: &str = "a text that nobody may read";

fn encrypted() -> BackupOptions {
    BackupOptions { key: Some(KEY.to_owned()), overwrite: true, ..BackupOptions::default() }
}

fn with_key(key: &str) -> LoadOptions {
    LoadOptions { key: Some(key.to_owned()), ..LoadOptions::default() }
}

/// A node whose backups have several frames.
async fn filled(dir: &Path) -> Node {
    let node = Node::open(patient(dir.join("node"))).await.unwrap();
    run(&node, "CREATE TABLE t(text, padding)").await;
    run(&node, &format!("INSERT INTO t VALUES ('{SECRET}', randomblob(3000000))")).await;
    node
}

async fn has_secret(node: &Node) -> bool {
    let rows = node.query("SELECT text FROM t", ()).await;
    rows.is_ok_and(|rows| rows.values() == [[SECRET.into()]])
}

fn reveals_secret(file: &Path) -> bool {
    let content = fs::read(file).unwrap_or_default();
    content.windows(SECRET.len()).any(|window| window == SECRET.as_bytes())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_kind_of_backup_loads_and_restores_with_its_key() {
    let dir = tempfile::tempdir().unwrap();
    let node = filled(dir.path()).await;
    let file = dir.path().join("backup");
    for (format, compress) in
        [(BackupFormat::Sqlite, false), (BackupFormat::Sqlite, true), (BackupFormat::Sql, false)]
    {
        node.backup(&file, BackupOptions { format, compress, ..encrypted() }).await.unwrap();
        assert!(!reveals_secret(&file));
        run(&node, "DELETE FROM t").await;
        node.load(&file, with_key(KEY)).await.unwrap();
        assert!(has_secret(&node).await);

        let restore = Restore {
            key: Some("a newer key of the backups".to_owned()),
            old_keys: vec![KEY.to_owned()],
            ..Restore::new(file.to_str().unwrap())
        };
        let copy = Node::open(patient(":memory:").restore(restore)).await.unwrap();
        assert!(has_secret(&copy).await);
        copy.close().await.unwrap();
    }
    node.backup_to(fs::File::create(&file).unwrap(), encrypted()).await.unwrap();
    assert!(!reveals_secret(&file));
    run(&node, "DELETE FROM t").await;
    node.load_from(fs::File::open(&file).unwrap(), with_key(KEY)).await.unwrap();
    assert!(has_secret(&node).await);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_key_or_a_changed_file_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let node = filled(dir.path()).await;
    let file = dir.path().join("backup");
    node.backup(&file, BackupOptions::default()).await.unwrap();
    let plain = fs::read(&file).unwrap();
    node.backup(&file, encrypted()).await.unwrap();
    let whole = fs::read(&file).unwrap();
    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 1;
    run(&node, "DELETE FROM t").await;

    for (content, options, reason) in [
        (&whole[..], LoadOptions::default(), "is encrypted: pass its key"),
        (&whole, with_key("the key of another backup"), "another key"),
        (&flipped, with_key(KEY), "its content was modified"),
        (&whole[..whole.len() - 21], with_key(KEY), "it is truncated"),
        (&whole[..20], with_key(KEY), "it is truncated"),
        (&plain, with_key(KEY), "it is not encrypted"),
    ] {
        fs::write(&file, content).unwrap();
        let error = node.load(&file, options).await.unwrap_err();
        assert_eq!(error.code(), ErrorCode::ConfigLoad, "{error}");
        assert!(error.message().contains(reason), "{error}");
        assert!(!has_secret(&node).await);
    }
    let restore = Restore { key: Some(KEY.to_owned()), ..Restore::new(file.to_str().unwrap()) };
    let error = Node::open(patient(":memory:").restore(restore)).await.unwrap_err();
    assert!(error.message().contains("it is not encrypted"), "{error}");

    fs::write(&file, whole).unwrap();
    let error =
        Node::open(Config::new(dir.path().join("new")).import_file(&file)).await.unwrap_err();
    assert!(error.message().contains("pass its key to load or restore"), "{error}");

    let short = BackupOptions { key: Some("password".to_owned()), ..encrypted() };
    assert!(!format!("{short:?}").contains("password"));
    assert_eq!(node.backup(&file, short).await.unwrap_err().code(), ErrorCode::ConfigInvalid);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn loading_an_automatic_backup_says_to_restore_it() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path(), quick(dir.path())).await;
    run(&node, "CREATE TABLE t(a)").await;
    backed_up(&node).await;
    let base = objects(dir.path(), "base-").pop().unwrap();
    let error = node.load(base, LoadOptions::default()).await.unwrap_err();
    assert!(error.message().contains("pass it to restore"), "{error}");
    node.close().await.unwrap();
}
