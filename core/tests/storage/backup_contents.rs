//! A backup or a load has all of the data, in any encoding, unless less was asked for.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorumlite::{
    BackupFormat, BackupOptions, Config, Consistency, ErrorCode, LoadOptions, Node, Value,
    WriteOptions,
};

use crate::stores::{patient, run};
use crate::support::{Cluster, eventually, integer};

/// A file with `rows` rows in the table `t`.
fn file(dir: &Path, encoding: &str, page_size: u32, rows: u32) -> PathBuf {
    let path = dir.join(format!("{encoding}-{page_size}.db"));
    let sql = format!(
        "PRAGMA encoding = '{encoding}'; PRAGMA page_size = {page_size};
         CREATE TABLE t AS WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {rows})
           SELECT 'é' || char(0, 13) || '\\0\\r' || i AS a FROM n"
    );
    rusqlite::Connection::open(&path).expect("a file").execute_batch(&sql).expect("its content");
    path
}

fn rows_in(path: &Path) -> i64 {
    let file = rusqlite::Connection::open(path).expect("a database");
    file.query_row("SELECT count(*) FROM t", [], |row| row.get(0)).expect("a table")
}

async fn values(node: &Node) -> Vec<Vec<Value>> {
    node.query("SELECT a FROM t", ()).await.expect("a table").into_values()
}

#[tokio::test(flavor = "multi_thread")]
async fn utf16_survives_a_load_a_vacuum_and_a_dump() {
    for encoding in ["UTF-8", "UTF-16le", "UTF-16be"] {
        let dir = tempfile::tempdir().unwrap();
        let dir = &dir.path().join("100% ä?#");
        std::fs::create_dir(dir).unwrap();
        let config = patient(dir.join("node")).import_file(file(dir, encoding, 4096, 1));
        let node = Node::open(config).await.unwrap();
        node.load(file(dir, encoding, 1024, 20), LoadOptions::default()).await.unwrap();
        let loaded = values(&node).await;
        assert_eq!(loaded.len(), 20, "{encoding}");

        let backup = dir.join("backup");
        let options = BackupOptions { overwrite: true, vacuum: true, ..BackupOptions::default() };
        node.backup(&backup, options.clone()).await.unwrap();
        assert_eq!(rows_in(&backup), 20, "{encoding}");

        node.backup(&backup, BackupOptions { format: BackupFormat::Sql, ..options }).await.unwrap();
        run(&node, "DROP TABLE t").await;
        node.execute_script_file(&backup, WriteOptions::default()).await.unwrap();
        assert_eq!(values(&node).await, loaded, "{encoding}");
        node.close().await.unwrap();
    }
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_vacuum_takes_a_path_that_is_not_unicode() {
    use std::os::unix::ffi::OsStrExt;
    let dir = tempfile::tempdir().unwrap();
    let config = patient(":memory:").import_file(file(dir.path(), "UTF-16le", 4096, 3));
    let node = Node::open(config).await.unwrap();
    let backup = dir.path().join(std::ffi::OsStr::from_bytes(b"\xff.db"));
    node.backup(&backup, BackupOptions { vacuum: true, ..Default::default() }).await.unwrap();
    assert_eq!(rows_in(&backup), 3);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_file_replaces_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(patient(":memory:")).await.unwrap();
    run(&node, "CREATE TABLE t AS SELECT 1 AS a").await;
    let empty = dir.path().join("empty.db");
    std::fs::write(&empty, "").unwrap();
    let refused = node.load(&empty, LoadOptions::default()).await.unwrap_err();
    assert_eq!(refused.code(), ErrorCode::ConfigLoad);
    assert_eq!(values(&node).await.len(), 1);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn old_data_must_be_asked_for() {
    let cluster = Cluster::start_with(|config| config.consistency(Consistency::Session)).await;
    run(&cluster.nodes[0], "CREATE TABLE t AS SELECT 1 AS a").await;
    let client = Config::new(cluster.data_dir(2)).timeout(Duration::from_secs(1));
    let member = Node::open(client.consistency(Consistency::Session)).await.unwrap();
    let has_row = || async { member.query("SELECT a FROM t", ()).await.ok() };
    assert_eq!(integer(&eventually("the row", has_row).await), 1);
    member.suspend().await.unwrap();
    eventually("a write", || async {
        cluster.nodes[0].execute("INSERT INTO t VALUES (2)", ()).await.ok()
    })
    .await;

    let backup = cluster.dir.path().join("backup.db");
    let refused = member.backup(&backup, BackupOptions::default()).await.unwrap_err();
    assert!(refused.message().contains("consistency=session"), "{refused}");
    assert!(!backup.exists());
    let stale = BackupOptions { consistency: Some(Consistency::Session), ..Default::default() };
    member.backup(&backup, stale).await.unwrap();
    assert_eq!(rows_in(&backup), 1);
    member.close().await.unwrap();
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_several_databases_must_be_asked_for() {
    let dir = tempfile::tempdir().unwrap();
    let backup = dir.path().join("backup.db");
    let node = Node::open(patient(":memory:")).await.unwrap();
    run(&node, "CREATE TABLE t AS SELECT 1 AS a").await;
    node.create_database("users/ann", None).await.unwrap();
    let refused = node.backup(&backup, BackupOptions::default()).await.unwrap_err();
    assert_eq!(refused.code(), ErrorCode::ConfigDatabaseUnknown);
    assert!(!backup.exists());
    node.database("main").await.unwrap().backup(&backup, BackupOptions::default()).await.unwrap();
    assert_eq!(rows_in(&backup), 1);
    assert_eq!(node.serialize().await.unwrap(), std::fs::read(&backup).unwrap());
    node.close().await.unwrap();
}
