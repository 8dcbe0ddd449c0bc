//! VACUUM and its PRAGMAs through the public API.

use quorumlite::{Config, Consistency, Node, WriteOptions, params};

use crate::support::files::{MAIN, dump};
use crate::support::sessions::{connect, run};
use crate::support::{Cluster, equal_content, eventually, integer, query};

const FILL: &str = "CREATE TABLE t AS \
    WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 200) \
    SELECT i, zeroblob(5000) AS b FROM n; DELETE FROM t WHERE i % 50 <> 0;";

async fn number(node: &Node, sql: &str) -> i64 {
    integer(&query(node, sql, Consistency::Linearizable).await.unwrap())
}

async fn script(node: &Node, sql: &str) {
    node.execute_script(sql, WriteOptions::default()).await.unwrap();
}

fn file_bytes(dir: &std::path::Path) -> u64 {
    std::fs::metadata(dir.join(MAIN)).unwrap().len()
}

#[tokio::test(flavor = "multi_thread")]
async fn vacuum_shrinks_every_replica_and_keeps_its_content() {
    let cluster = Cluster::start().await;
    let nodes: Vec<_> = cluster.nodes.iter().collect();
    // VACUUM renumbers the rows of a table without an index.
    script(nodes[0], &format!("{FILL} CREATE INDEX by_i ON t(i)")).await;
    let before = dump(nodes[0]).await;
    assert!(number(nodes[0], "PRAGMA freelist_count").await > 150);
    nodes[1].execute("vacuum \"main\";", ()).await.unwrap();
    equal_content(&nodes).await;
    assert!(dump(nodes[2]).await == before);
    for (i, node) in nodes.iter().enumerate() {
        assert_eq!(number(node, "PRAGMA freelist_count").await, 0);
        let is_small = || async { (file_bytes(&cluster.data_dir(i)) < 200_000).then_some(()) };
        eventually("a small file", is_small).await;
    }
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn vacuum_waits_for_transactions_and_reports_sqlite_errors() {
    let node = Node::open(Config::new(":memory:")).await.unwrap();
    let holder = connect(&node).await;
    let other = connect(&node).await;
    holder.execute("BEGIN IMMEDIATE", ()).await.unwrap();
    holder.execute("CREATE TABLE t AS SELECT 7", ()).await.unwrap();
    let error = holder.execute("VACUUM", ()).await.map(drop).unwrap_err();
    assert_eq!(error.message(), "cannot VACUUM from within a transaction");
    other.execute("PRAGMA busy_timeout = 10", ()).await.unwrap();
    other.execute("PRAGMA foreign_keys = OFF", ()).await.unwrap();
    assert_eq!(
        other.execute("VACUUM", ()).await.map(drop).unwrap_err().code().as_str(),
        "SQLITE_BUSY"
    );
    holder.execute("COMMIT", ()).await.unwrap();
    other.execute("VACUUM", ()).await.unwrap();

    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("copy.db").display().to_string();
    other.execute("VACUUM main INTO ?", params![path.as_str()]).await.unwrap();
    for (sql, message) in [
        (format!("VACUUM INTO '{path}'").as_str(), "output file already exists"),
        ("VACUUM INTO 1", "non-text filename"),
        ("VACUUM INTO", "incomplete input"),
        ("VACUUM other", "unknown database other"),
        ("VACUUM main x", "near \"x\": syntax error"),
    ] {
        assert_eq!(node.execute(sql, ()).await.unwrap_err().message(), message);
    }
    node.close().await.unwrap();
    let copy = Node::open(Config::new(":memory:").import_file(&path)).await.unwrap();
    assert_eq!(number(&copy, "SELECT * FROM t").await, 7);
    copy.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn idempotency_keys_outlast_a_change_of_the_page_size() {
    let node = Node::open(Config::new(":memory:")).await.unwrap();
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let options = WriteOptions { key: Some("once".into()), timeout: None };
    let write = || node.execute_with("INSERT INTO t VALUES (1)".into(), options.clone());
    let first = write().await.unwrap();
    run(&connect(&node).await, "PRAGMA page_size = 8192; VACUUM").await;
    assert_eq!(write().await.unwrap(), first);
    assert_eq!(number(&node, "SELECT count(*) FROM t").await, 1);
    assert_eq!(number(&node, "PRAGMA page_size").await, 8192);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn auto_vacuum_changes_when_it_would_in_sqlite() {
    let node = Node::open(Config::new(":memory:")).await.unwrap();
    script(&node, &format!("PRAGMA auto_vacuum = INCREMENTAL; {FILL}")).await;
    let pages = number(&node, "PRAGMA page_count").await;
    node.execute("PRAGMA incremental_vacuum(20)", ()).await.unwrap();
    assert_eq!(number(&node, "PRAGMA page_count").await, pages - 20);
    for (sql, mode) in [
        ("PRAGMA auto_vacuum = 1", 1),
        ("PRAGMA auto_vacuum = NONE", 1),
        ("PRAGMA auto_vacuum = NONE; VACUUM", 0),
        ("PRAGMA auto_vacuum = FULL; VACUUM", 1),
    ] {
        script(&node, sql).await;
        assert_eq!(number(&node, "PRAGMA auto_vacuum").await, mode, "{sql}");
    }
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn secure_delete_overwrites_what_a_single_write_deletes() {
    for is_secure in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let config = Config::new(dir.path());
        let config = if is_secure { config } else { config.secure_delete(false) };
        let node = Node::open(config).await.unwrap();
        script(&node, "CREATE TABLE t(v); INSERT INTO t VALUES ('confidential'), ('other')").await;
        node.execute("DELETE FROM t WHERE rowid = 1", ()).await.unwrap();
        node.close().await.unwrap();
        let file = std::fs::read(dir.path().join(MAIN)).unwrap();
        assert_eq!(file.windows(7).any(|window| window == b"dential"), !is_secure);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_idle_node_returns_released_pages_to_the_file_system() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(dir.path())).await.unwrap();
    script(&node, &format!("PRAGMA auto_vacuum = INCREMENTAL; {FILL}")).await;
    eventually("growth", || async { (file_bytes(dir.path()) > 900_000).then_some(()) }).await;
    script(&node, "PRAGMA incremental_vacuum").await;
    eventually("release", || async { (file_bytes(dir.path()) < 200_000).then_some(()) }).await;
    node.close().await.unwrap();
}
