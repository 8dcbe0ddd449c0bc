//! The option `import_file`.

use std::fs;
use std::path::{Path, PathBuf};

use quorumlite::{BackupOptions, Config, Consistency, Node};
use rusqlite::Connection;

use crate::support::files::dump;
use crate::support::{equal_content, free_address, integer, member, query};

const CONTENT: &str = "
    CREATE TABLE t(a, b DEFAULT \"text\"); CREATE INDEX i ON t(lower(b)); CREATE VIEW v AS SELECT count(*) AS n FROM t;
    CREATE TABLE log(n INTEGER PRIMARY KEY AUTOINCREMENT);
    CREATE TRIGGER added AFTER INSERT ON t BEGIN INSERT INTO log VALUES (NULL); INSERT INTO f VALUES (new.b); END;
    CREATE VIRTUAL TABLE f USING fts5(word); CREATE VIRTUAL TABLE r USING rtree(id, x0, x1);
    INSERT INTO t(rowid, a, b) VALUES (7, 1, 'one'), (9, 2, 'two'); INSERT INTO r VALUES (1, 2, 3);
    PRAGMA user_version = 5;";

/// Creates a file with plain SQLite.
fn file(dir: &Path, name: &str, before: &str, content: &str) -> PathBuf {
    let path = dir.join(name);
    let conn = Connection::open(&path).expect("a database");
    conn.execute_batch(before).expect("its settings");
    conn.execute_batch(content).expect("its content");
    path
}

async fn count(node: &Node, sql: &str) -> i64 {
    integer(
        &query(node, sql, Consistency::Linearizable).await.unwrap_or_else(|e| panic!("{sql}: {e}")),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_bootstraps_from_a_file() {
    let dir = tempfile::tempdir().unwrap();
    let other_pages =
        "PRAGMA page_size = 1024; PRAGMA auto_vacuum = FULL; PRAGMA journal_mode = WAL";
    let from = file(dir.path(), "old.db", other_pages, CONTENT);
    let addresses = [free_address(), free_address(), free_address()];
    let config = |i: usize| {
        let join: &[&str] = if i == 0 { &[] } else { &[&addresses[0]] };
        member(dir.path(), &format!("n{i}"), &addresses[i], join)
    };
    let first = Node::open(config(0).import_file(&from)).await.unwrap();
    let others = [Node::open(config(1)).await.unwrap(), Node::open(config(2)).await.unwrap()];
    others[0].execute("INSERT INTO t(a) VALUES (3)", ()).await.unwrap();
    for node in [&first, &others[0], &others[1]] {
        assert_eq!(count(node, "SELECT n FROM v").await, 3);
        assert_eq!(count(node, "SELECT count(*) FROM f('one OR two OR text')").await, 3);
        assert_eq!(count(node, "SELECT min(rowid) * 100 + max(rowid) FROM t").await, 710);
        assert_eq!(count(node, "SELECT max(n) FROM log").await, 3);
        assert_eq!(count(node, "PRAGMA user_version").await, 5);
        assert_eq!(count(node, "PRAGMA page_size").await, 1024);
        assert_eq!(count(node, "PRAGMA auto_vacuum").await, 1);
    }
    let before = equal_content(&[&first, &others[0], &others[1]]).await;
    // Reopen with the same options.
    first.close().await.unwrap();
    let first = Node::open(config(0).import_file(&from)).await.unwrap();
    assert_eq!(equal_content(&[&first, &others[0], &others[1]]).await.hash, before.hash);
    for node in [&first, &others[0], &others[1]] {
        node.close().await.unwrap();
    }
    assert!(quorumlite::check(config(0).dir()).unwrap().ok);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_starts_from_a_backup() {
    let dir = tempfile::tempdir().unwrap();
    let from = file(dir.path(), "old.db", "", CONTENT);
    let node = Node::open(Config::new(":memory:").import_file(&from)).await.unwrap();
    let before = dump(&node).await;
    let path = dir.path().join("backup.db");
    node.backup(&path, BackupOptions::default()).await.unwrap();
    node.close().await.unwrap();
    let again = Node::open(Config::new(dir.path().join("node")).import_file(&path)).await.unwrap();
    assert_eq!(dump(&again).await, before);
    again.close().await.unwrap();
    // The load leaves no temporary files.
    let mut names: Vec<_> =
        fs::read_dir(dir.path().join("node")).unwrap().map(|e| e.unwrap().file_name()).collect();
    names.retain(|name| name == "quorumlite.boot");
    assert!(names.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unusable_file_is_refused_and_leaves_the_directory_empty() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("node");
    let no_database = dir.path().join("text.db");
    fs::write(
        &no_database,
        "no database at all, but long enough for one to be looked for".repeat(9),
    )
    .unwrap();
    let damaged = file(
        dir.path(),
        "damaged.db",
        "",
        "CREATE TABLE t(a); INSERT INTO t VALUES (zeroblob(20000))",
    );
    let mut bytes = fs::read(&damaged).unwrap();
    bytes[4096..8192].fill(0x5a);
    fs::write(&damaged, bytes).unwrap();
    let of = |name: &str, before: &str, content: &str| file(dir.path(), name, before, content);
    let of_version_0_2 = of("ours.db", "", "CREATE TABLE _quorumlite_meta(a)");
    for path in [no_database, damaged, of_version_0_2] {
        let error = Node::open(Config::new(&data).import_file(&path)).await.unwrap_err();
        assert_eq!(error.code().as_str(), "CONFIG_LOAD", "{}: {error}", path.display());
        assert!(error.message().contains(path.to_str().unwrap()), "{error}");
    }
    let good = of("good.db", "", CONTENT);
    fs::create_dir(data.join("log")).unwrap();
    let error = Node::open(Config::new(&data).import_file(&good)).await.unwrap_err();
    assert_eq!(error.code().as_str(), "CONFIG_INVALID", "{error}");
    fs::remove_dir(data.join("log")).unwrap();
    // The failed attempt had no effect.
    let node = Node::open(Config::new(&data).import_file(good)).await.unwrap();
    assert_eq!(count(&node, "SELECT n FROM v").await, 2);
    node.close().await.unwrap();
}

/// Simulate a crash during initialization.
#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_import_is_repeated() {
    let dir = tempfile::tempdir().unwrap();
    let from = file(dir.path(), "old.db", "", CONTENT);
    let data = dir.path().join("node");
    let node = Node::open(Config::new(&data).import_file(&from)).await.unwrap();
    node.close().await.unwrap();
    let identity = fs::read_to_string(data.join("node")).unwrap();
    fs::write(data.join("node"), format!("{identity}booting\n")).unwrap();
    fs::create_dir_all(data.join("quorumlite.boot/state")).unwrap();
    for part in ["log", "state"] {
        let error = Node::open(Config::new(&data)).await.unwrap_err();
        assert_eq!(error.code().as_str(), "CONFIG_INVALID", "{error}");
        assert!(!data.join("quorumlite.boot").exists());
        fs::remove_dir_all(data.join(part)).unwrap();
    }
    let node = Node::open(Config::new(&data).import_file(&from)).await.unwrap();
    assert_eq!(count(&node, "SELECT n FROM v").await, 2);
    node.close().await.unwrap();
}

/// It would bootstrap an empty cluster.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_never_joined_counts_as_empty() {
    let dir = tempfile::tempdir().unwrap();
    let from = file(dir.path(), "old.db", "", CONTENT);
    let joins = member(dir.path(), "n1", &free_address(), &[&free_address()]);
    let data = joins.dir().to_path_buf();
    let joins = joins.start_timeout(std::time::Duration::from_millis(300));
    assert_eq!(Node::open(joins).await.unwrap_err().code().as_str(), "JOIN_FAILED");
    let imports = || member(dir.path(), "n1", &free_address(), &[]).import_file(&from);
    let error = Node::open(imports()).await.unwrap_err();
    assert_eq!(error.code().as_str(), "CONFIG_INVALID", "{error}");
    fs::remove_dir_all(&data).unwrap();
    let node = Node::open(imports()).await.unwrap();
    assert_eq!(count(&node, "SELECT n FROM v").await, 2);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_starts_from_a_dump_or_a_file_in_another_encoding() {
    let dir = tempfile::tempdir().unwrap();
    let sql = "CREATE TABLE t AS SELECT 'é' AS a;";
    let text = dir.path().join("dump.sql");
    // rqlite's dumps fill this table before any statement has created it.
    fs::write(&text, format!("DELETE FROM sqlite_sequence; {sql}")).unwrap();
    for from in [text, file(dir.path(), "utf16.db", "PRAGMA encoding = 'UTF-16'", sql)] {
        let node = Node::open(Config::new(":memory:").import_file(from)).await.unwrap();
        node.execute("INSERT INTO t VALUES ('é')", ()).await.unwrap();
        assert_eq!(count(&node, "SELECT count(*) FROM t WHERE a = 'é'").await, 2);
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dump_is_imported_once_and_its_change_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let from = dir.path().join("dump.sql");
    let config = Config::new(dir.path().join("node")).import_file(&from);
    for rows in [2, 3] {
        // Only its time changes.
        fs::write(&from, "CREATE TABLE t AS SELECT 1 AS a;").unwrap();
        let node = Node::open(config.clone()).await.unwrap();
        node.execute("INSERT INTO t VALUES (2)", ()).await.unwrap();
        assert_eq!(count(&node, "SELECT count(*) FROM t").await, rows);
        node.close().await.unwrap();
    }
    fs::write(&from, "CREATE TABLE other(a);").unwrap();
    assert_eq!(Node::open(config).await.unwrap_err().code().as_str(), "CONFIG_LOAD");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_file_starts_no_cluster_but_stops_no_restart() {
    let dir = tempfile::tempdir().unwrap();
    let from = file(dir.path(), "old.db", "", CONTENT);
    let config = Config::new(dir.path().join("node"));
    for _ in 0..2 {
        let error = Node::open(config.clone().import_file(dir.path().join("od.db"))).await;
        assert_eq!(error.unwrap_err().code().as_str(), "CONFIG_LOAD");
    }
    for _ in 0..2 {
        let node = Node::open(config.clone().import_file(&from)).await.unwrap();
        assert_eq!(count(&node, "SELECT n FROM v").await, 2);
        node.close().await.unwrap();
        _ = fs::remove_file(&from);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_appears_later_replaces_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let config = Config::new(dir.path().join("node")).import_file(dir.path().join("late.db"));
    fs::write(dir.path().join("late.db"), "").unwrap();
    let node = Node::open(config.clone()).await.unwrap();
    node.execute("CREATE TABLE own AS SELECT 7 AS a", ()).await.unwrap();
    node.close().await.unwrap();

    let late = file(dir.path(), "late.db", "", CONTENT);
    assert_eq!(Node::open(config.clone()).await.unwrap_err().code().as_str(), "CONFIG_LOAD");
    fs::remove_file(late).unwrap();
    let node = Node::open(config).await.unwrap();
    assert_eq!(count(&node, "SELECT a FROM own").await, 7);
    node.close().await.unwrap();
}
