//! This build reads the data directories and backups that earlier builds wrote.
//!
//! `tests/fixtures` has a folder for each version. `make upgrade-fixtures` rewrites the folder of
//! the current version, which is only legitimate until that version is released.

use std::fs;
use std::path::{Path, PathBuf};

use quorumlite::tool::files::{Places, set_places};
use quorumlite::{
    BackupOptions, Backups, Database, FeedOptions, LoadOptions, LockOptions, Node, Restore, Rights,
    Role, Value, WriteOptions, params,
};
use tempfile::TempDir;

use crate::stores::{backed_up, objects, patient, quick, run, url};
use crate::support::files::contents;
use crate::support::{TEST_TIMEOUT, copy_directory, eventually, free_address, integer};

const KEY: &str = "the backup key of the fixtures";
const SECRET: &str = "the cluster secret of the fixtures";

/// Version 0.3 has none.
const ENCRYPTED_FILE: &str = "encrypted.backup";

/// The folder with the files of the last version whose log had SQL statements.
const REFUSED: &str = "refused";

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures")
}

/// A temporary copy of each version's folder.
fn fixtures() -> impl Iterator<Item = TempDir> {
    assert!(root().join(env!("CARGO_PKG_VERSION")).is_dir(), "run make upgrade-fixtures");
    let folders = fs::read_dir(root()).unwrap().map(|entry| entry.unwrap().path());
    folders.filter(|folder| !folder.ends_with(REFUSED)).map(|folder| copy_of(&folder))
}

fn copy_of(folder: &Path) -> TempDir {
    println!("{}", folder.display());
    let copy = tempfile::tempdir().unwrap();
    copy_directory(folder, copy.path());
    copy
}

async fn values(node: &Database) -> String {
    let sql = "SELECT group_concat(id || '=' || quote(v), ' ' ORDER BY id) FROM t";
    node.query(sql, ()).await.unwrap().values()[0][0].as_str().unwrap().to_owned()
}

/// Inserts a row only if the node does not know the idempotency key.
async fn insert_once(node: &Database) {
    let options = WriteOptions { key: Some("once".into()), ..Default::default() };
    node.execute_with("INSERT INTO t(v) VALUES ('once')".into(), options).await.unwrap();
}

/// Compares the content with what the writer of the fixture saw, then writes to it.
async fn verify(node: Node, dir: &Path) {
    assert_eq!(values(&node).await, fs::read_to_string(dir.join("values")).unwrap());
    run(&node, "INSERT INTO t(v) VALUES ('new')").await;
    assert_eq!(integer(&node.query("SELECT count(*) FROM t", ()).await.unwrap()), 9);
    node.close().await.unwrap();
}

/// The second database has a feed, of whose two commits only the first was acknowledged.
async fn verify_feed(node: &Node) {
    let ann = node.database("users/ann").await.unwrap();
    assert_eq!(integer(&ann.query("SELECT count(*) FROM note", ()).await.unwrap()), 2);
    let commits = ann.read_feed("audit", None, None).await.unwrap();
    let rows: Vec<_> =
        commits.iter().flat_map(|commit| &commit.changes).map(|change| &change.after).collect();
    assert_eq!(rows, [&Some(vec![Value::from("unread")])]);
}

/// A cluster's only voter. As under `quorumlite run`, its databases are the files in the folder
/// `app`.
async fn open_member(dir: &Path, address: &str) -> Node {
    let config = patient(dir.join("app/.quorumlite")).node_id("n1").max_log_bytes(1 << 20);
    Node::open(config.listen(address).secret(SECRET)).await.unwrap()
}

/// Returns the device, and a handle on the one database that its token allows.
async fn open_device(dir: &Path, address: &str) -> (Node, Database) {
    let token = fs::read_to_string(dir.join("token")).unwrap();
    let config = patient(dir.join("device")).role(Role::Learner).join([address]).token(token);
    let device = Node::open(config.max_log_bytes(1 << 20)).await.unwrap();
    let notes = device.database("notes.db").await.unwrap();
    (device, notes)
}

#[tokio::test(flavor = "multi_thread")]
async fn old_data_directories_open() {
    for dir in fixtures() {
        let data = dir.path().join("node");
        let node = Node::open(patient(&data)).await.unwrap();
        verify_feed(&node).await;
        verify(node, dir.path()).await;
        assert_eq!(quorumlite::check(&data).unwrap().findings, []);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn old_backup_files_load() {
    for dir in fixtures() {
        let node = Node::open(patient(dir.path().join("new"))).await.unwrap();
        node.load(dir.path().join("backup.db"), LoadOptions::default()).await.unwrap();
        verify(node, dir.path()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn old_encrypted_backup_files_load() {
    for dir in fixtures().filter(|dir| dir.path().join(ENCRYPTED_FILE).exists()) {
        let node = Node::open(patient(dir.path().join("new"))).await.unwrap();
        let options = LoadOptions { key: Some(KEY.into()), ..LoadOptions::default() };
        node.load(dir.path().join(ENCRYPTED_FILE), options).await.unwrap();
        verify(node, dir.path()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn old_encrypted_archives_restore() {
    for dir in fixtures() {
        let restore = Restore { key: Some(KEY.into()), ..Restore::new(url(dir.path())) };
        let node = Node::open(patient(dir.path().join("new")).restore(restore)).await.unwrap();
        verify_feed(&node).await;
        verify(node, dir.path()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_device_sends_its_outbox_to_the_application_file_of_an_old_member() {
    for dir in fixtures() {
        let dir = dir.path();
        let address = free_address();
        let member = open_member(dir, &address).await;
        let lock = member.lock("job", LockOptions::default()).await.unwrap();
        let (device, notes) = open_device(dir, &address).await;
        device.outbox().flush(Some(TEST_TIMEOUT)).await.unwrap();
        let sql = "SELECT count(*) FROM note";
        assert_eq!(integer(&notes.query(sql, ()).await.unwrap()), 2);
        let sql = "SELECT lock_token FROM note WHERE text = 'online'";
        assert!(lock.token() > integer(&notes.query(sql, ()).await.unwrap()) as u64);
        device.close().await.unwrap();
        member.close().await.unwrap();

        let file = rusqlite::Connection::open(dir.join("app/notes.db")).unwrap();
        let sql = "SELECT group_concat(text ORDER BY rowid) FROM note";
        assert_eq!(file.query_row(sql, [], |row| row.get(0)), Ok("online,offline".to_owned()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_and_an_archive_of_statements_are_refused_unharmed_with_the_way_out() {
    let dir = copy_of(&root().join(REFUSED));
    let data = dir.path().join("node");
    let new = tempfile::tempdir().unwrap();
    let before = contents(dir.path());
    let restore = Restore { key: Some(KEY.into()), ..Restore::new(url(dir.path())) };
    for error in [
        Node::open(patient(&data)).await.unwrap_err(),
        Node::open(patient(&data).import_file(dir.path().join("backup.db"))).await.unwrap_err(),
        quorumlite::check(&data).unwrap_err(),
        quorumlite::recover_lost_quorum(&data).unwrap_err(),
        Node::open(patient(new.path()).restore(restore.clone())).await.unwrap_err(),
        Node::open(patient(new.path()).restore(Restore { or_empty: true, ..restore }))
            .await
            .unwrap_err(),
    ] {
        assert_eq!(error.code().as_str(), "FORMAT_TOO_OLD", "{error}");
        assert!(
            ["plain backup", "with 0.2"].iter().all(|words| error.message().contains(words)),
            "{error}"
        );
    }
    assert!(contents(dir.path()) == before, "the files were changed");

    let node = Node::open(patient(new.path())).await.unwrap();
    node.load(dir.path().join("backup.db"), LoadOptions::default()).await.unwrap();
    assert_eq!(integer(&node.query("SELECT count(*) FROM t", ()).await.unwrap()), 8);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "changes the repository: make upgrade-fixtures"]
async fn write() {
    // `cargo test -- --ignored`, which runs the slow tests, must not replace a release's fixtures.
    if std::env::var_os("QUORUMLITE_WRITE_FIXTURES").is_none() {
        return;
    }
    let temporary = tempfile::tempdir().unwrap();
    write_standalone(temporary.path()).await;
    write_member_and_device(temporary.path()).await;
    // This file would keep the member's data directory out of the repository.
    fs::remove_file(temporary.path().join("app/.quorumlite/.gitignore")).unwrap();

    let current = root().join(env!("CARGO_PKG_VERSION"));
    if current.exists() {
        fs::remove_dir_all(&current).unwrap();
    }
    copy_directory(temporary.path(), &current);
}

async fn write_standalone(dir: &Path) {
    let config = patient(dir.join("node")).node_id("n1").max_log_bytes(1 << 20);
    let node = Node::open(config.clone()).await.unwrap();
    run(&node, "CREATE TABLE t(id INTEGER PRIMARY KEY, v)").await;
    insert_once(&node).await;
    let ann = node.create_database("users/ann", None).await.unwrap();
    run(&ann, "CREATE TABLE note(text)").await;
    ann.create_feed("audit", FeedOptions::default()).await.unwrap();
    run(&ann, "INSERT INTO note VALUES ('read')").await;
    node.close().await.unwrap();

    let backups = Backups { key: Some(KEY.into()), ..quick(dir) };
    let node = Node::open(config.backups(backups)).await.unwrap();
    eventually("a base backup", || async { objects(dir, "base-").pop() }).await;
    // A restore replays these from the archived log.
    insert_once(&node).await;
    let row = params![None::<i64>, i64::MIN, 0.1, "téxt", vec![0u8, 255]];
    node.execute("INSERT INTO t(v) VALUES (?), (?), (?), (?), (?)", row).await.unwrap();
    node.transaction(|tx| async move {
        tx.query("SELECT * FROM t", ()).await?;
        tx.execute("INSERT INTO t(v) VALUES (random()), (datetime('now'))", ()).await.map(drop)
    })
    .await
    .unwrap();
    run(&node, "CREATE INDEX by_value ON t(v)").await;
    let ann = node.database("users/ann").await.unwrap();
    let position = ann.read_feed("audit", None, None).await.unwrap()[0].position;
    run(&ann, "INSERT INTO note VALUES ('unread')").await;
    ann.ack_feed("audit", position).await.unwrap();
    backed_up(&node).await;
    fs::write(dir.join("values"), values(&node).await).unwrap();
    let main = node.database("main").await.unwrap();
    main.backup(dir.join("backup.db"), BackupOptions::default()).await.unwrap();
    let encrypted = BackupOptions { key: Some(KEY.into()), ..BackupOptions::default() };
    main.backup(dir.join(ENCRYPTED_FILE), encrypted).await.unwrap();
    node.close().await.unwrap();
    assert_eq!(objects(dir, "base-").len(), 1, "a later base would hide the archived log");
}

async fn write_member_and_device(dir: &Path) {
    set_places(Places::parse(&[dir.join("app/")]).unwrap()).unwrap();
    // The device remembers this address and will dial it again, so it is one that no test listens
    // on.
    let address = "127.0.0.1:7009";
    let member = open_member(dir, address).await;
    let notes = member.create_database("notes.db", None).await.unwrap();
    run(&notes, "CREATE TABLE note(text, lock_token)").await;
    let lock = member.lock("job", LockOptions::default()).await.unwrap();
    run(&notes, &format!("INSERT INTO note VALUES ('online', {})", lock.token())).await;
    lock.release().await.unwrap();
    let token = notes.node().issue_token("phone", Rights::Write, None, None).await.unwrap();
    fs::write(dir.join("token"), token).unwrap();

    let (device, notes) = open_device(dir, address).await;
    assert_eq!(integer(&notes.query("SELECT count(*) FROM note", ()).await.unwrap()), 1);
    device.suspend().await.unwrap();
    notes.outbox().add("INSERT INTO note(text) VALUES ('offline')", ()).await.unwrap();
    device.close().await.unwrap();
    member.close().await.unwrap();
}
