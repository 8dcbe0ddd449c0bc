//! Loading a file that replaces a cluster's whole database.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorumlite::{BackupOptions, Config, Consistency, ErrorKind, LoadOptions, Node};
use rusqlite::Connection;

use crate::support::files::has_scratch;
use crate::support::process::{self, Processes};
use crate::support::{equal_content, eventually_sync, free_address, integer, member, query};

fn file(dir: &Path, name: &str, content: &str) -> PathBuf {
    let path = dir.join(name);
    Connection::open(&path).expect("a database").execute_batch(content).expect("its content");
    path
}

async fn count(node: &Node, sql: &str) -> i64 {
    integer(
        &query(node, sql, Consistency::Linearizable).await.unwrap_or_else(|e| panic!("{sql}: {e}")),
    )
}

/// Spans several chunks, even when compressed.
const LARGE: &str = "
    PRAGMA journal_mode = WAL; PRAGMA page_size = 8192; PRAGMA user_version = 7;
    CREATE TABLE big(id INTEGER PRIMARY KEY, b BLOB); CREATE VIRTUAL TABLE words USING fts5(word);
    WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2000)
      INSERT INTO big SELECT i * 3, randomblob(1000) FROM n;
    INSERT INTO words VALUES ('one'), ('two');";

#[tokio::test(flavor = "multi_thread")]
async fn a_file_replaces_the_content_of_a_cluster_from_any_node() {
    let dir = tempfile::tempdir().unwrap();
    let from = file(dir.path(), "new.db", LARGE);
    let addresses = [free_address(), free_address(), free_address()];
    let config = |i: usize| {
        let join: &[&str] = if i == 0 { &[] } else { &[&addresses[0]] };
        member(dir.path(), &format!("n{i}"), &addresses[i], join)
    };
    let mut nodes = Vec::new();
    for i in 0..3 {
        nodes.push(Node::open(config(i)).await.unwrap());
    }
    nodes[0].execute("CREATE TABLE old(a)", ()).await.unwrap();

    let key = || quorumlite::WriteOptions { key: Some("once".into()), ..Default::default() };
    let once = || quorumlite::Statement::from("INSERT INTO old VALUES (1)");
    nodes[1].execute_with(once(), key()).await.unwrap();

    let loaded = nodes[2].load(&from, LoadOptions::default()).await.unwrap();
    assert!(loaded.bytes > 2_000_000);
    for node in &nodes {
        assert_eq!(count(node, "SELECT count(*) + max(id) FROM big").await, 8000);
        assert_eq!(count(node, "SELECT count(*) FROM words('one')").await, 1);
        assert_eq!(count(node, "PRAGMA user_version").await, 7);
        assert_eq!(count(node, "SELECT count(*) FROM sqlite_schema WHERE name = 'old'").await, 0);
    }
    // The load undid the keyed write, so the same key applies it again.
    nodes[0].execute("CREATE TABLE old(a)", ()).await.unwrap();
    nodes[0].execute_with(once(), key()).await.unwrap();
    assert_eq!(count(&nodes[0], "SELECT count(*) FROM old").await, 1);
    nodes[1].execute("INSERT INTO big VALUES (1, NULL)", ()).await.unwrap();
    let before = equal_content(&[&nodes[0], &nodes[1], &nodes[2]]).await;
    for node in &nodes {
        node.close().await.unwrap();
    }
    let nodes = futures_util::future::try_join_all((0..3).map(|i| Node::open(config(i))));
    let nodes = nodes.await.unwrap();
    assert_eq!(equal_content(&[&nodes[0], &nodes[1], &nodes[2]]).await.hash, before.hash);
    for node in &nodes {
        node.close().await.unwrap();
    }
    assert!(quorumlite::check(config(1).dir()).unwrap().ok);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejected_load_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(dir.path().join("node"))).await.unwrap();
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let before = node.content_hash().await.unwrap().hash;
    let damaged =
        file(dir.path(), "damaged.db", "CREATE TABLE t(a); INSERT INTO t VALUES (zeroblob(20000))");
    let mut bytes = std::fs::read(&damaged).unwrap();
    bytes[4096..8192].fill(0x5a);
    std::fs::write(&damaged, bytes).unwrap();
    let of_version_0_2 = file(dir.path(), "ours.db", "CREATE TABLE _quorumlite_meta(a)");
    let utf16 = file(dir.path(), "utf16.db", "PRAGMA encoding = 'UTF-16'; CREATE TABLE t(a)");
    for path in [dir.path().join("none.db"), damaged, of_version_0_2, utf16] {
        let error = node.load(&path, LoadOptions::default()).await.unwrap_err();
        assert_eq!(error.code().as_str(), "CONFIG_LOAD", "{}: {error}", path.display());
    }
    assert_eq!(node.content_hash().await.unwrap().hash, before);
    // Nor is anything left in the directory.
    assert!(!has_scratch(&dir.path().join("node")));
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn half_of_an_interrupted_transaction_is_never_loaded_or_imported() {
    let dir = tempfile::tempdir().unwrap();
    let content =
        "CREATE TABLE t AS WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 500)
                   SELECT 2 AS version, zeroblob(1000) AS filler FROM n";
    let writer = Connection::open(file(dir.path(), "app.db", content)).unwrap();
    // The small cache makes SQLite write to the file before the commit.
    writer.execute_batch("PRAGMA cache_size = 10; BEGIN; UPDATE t SET version = 3").unwrap();
    let crashed = dir.path().join("crashed.db");
    std::fs::copy(dir.path().join("app.db"), &crashed).unwrap();
    std::fs::copy(dir.path().join("app.db-journal"), crashed.with_extension("db-journal")).unwrap();

    let node = Node::open(Config::new(":memory:").import_file(&crashed)).await.unwrap();
    let error = node.load(&crashed, LoadOptions::default()).await.unwrap_err();
    assert_eq!(error.code().as_str(), "CONFIG_LOAD", "{error}");
    #[cfg(unix)]
    {
        let link = dir.path().join("link.db");
        std::os::unix::fs::symlink(&crashed, &link).unwrap();
        let error = node.load(&link, LoadOptions::default()).await.unwrap_err();
        assert_eq!(error.code().as_str(), "CONFIG_LOAD", "{error}");
    }
    assert_eq!(count(&node, "SELECT max(version) FROM t").await, 2);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_load_keeps_the_content_and_the_next_one_succeeds() {
    let dir = tempfile::tempdir().unwrap();
    let from = file(dir.path(), "new.db", LARGE);
    let node = Node::open(Config::new(":memory:")).await.unwrap();
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let before = node.content_hash().await.unwrap().hash;
    let cancel = quorumlite::Cancel::new();
    cancel.cancel();
    let options = LoadOptions { cancel: Some(cancel), ..Default::default() };
    let error = node.load(&from, options).await.unwrap_err();
    assert_eq!((error.kind(), error.code().as_str()), (ErrorKind::Timeout, "CANCELLED"));
    assert_eq!(node.content_hash().await.unwrap().hash, before);
    // Concurrent loads run in sequence.
    let other = file(dir.path(), "other.db", "CREATE TABLE other(a); INSERT INTO other VALUES (1)");
    let (first, second) = tokio::join!(
        node.load(&from, LoadOptions::default()),
        node.load(&other, LoadOptions::default())
    );
    first.and(second).unwrap();
    node.load(&from, LoadOptions::default()).await.unwrap();
    assert_eq!(count(&node, "SELECT count(*) FROM big").await, 2000);
    let backup = dir.path().join("backup.db");
    node.backup(&backup, BackupOptions::default()).await.unwrap();
    let tables = "SELECT count(*) FROM sqlite_schema WHERE name LIKE '%quorumlite%'";
    let conn = Connection::open(&backup).unwrap();
    assert_eq!(conn.query_row(tables, [], |row| row.get::<_, i64>(0)).unwrap(), 0);
    node.close().await.unwrap();
}

// ---- kills -------------------------------------------------------------------------------------

/// Not a test of its own: a member that
/// [`a_member_that_is_killed_has_the_old_content_or_the_new_one`] kills.
#[test]
fn child_node() {
    let Some(config) = process::setup() else { return };
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let node = runtime.block_on(Node::open(config)).expect("the child opens");
    process::serve(|order| match order {
        ["state"] => node.status().expect("a status").state.to_owned(),
        ["load", path] => {
            let node = node.clone();
            let path = PathBuf::from(path);
            runtime.spawn(async move { node.load(path, LoadOptions::default()).await });
            String::new()
        }
        ["content"] => {
            let all = "SELECT group_concat(DISTINCT name) || count(*) FROM content";
            let read = runtime.block_on(query(&node, all, Consistency::None));
            read.map_or_else(
                |e| e.code().as_str().to_owned(),
                |rows| rows.values()[0][0].as_str().expect("a text").to_owned(),
            )
        }
        ["hash"] => {
            let hash = runtime.block_on(node.content_hash()).expect("a hash");
            format!("{} {}", hash.index, hash.hash)
        }
        _ => panic!("what is {order:?}?"),
    });
}

/// Kills the loading node, the leader or a third node during preparation, transfer or installation.
#[test]
fn a_member_that_is_killed_has_the_old_content_or_the_new_one() {
    let mut nodes = Processes::start("load::child_node", 3);
    let files = ["a", "b"].map(|name| {
        let content = format!(
            "CREATE TABLE content(name, ballast); WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 3000)
             INSERT INTO content SELECT '{name}', randomblob(1000) FROM n"
        );
        file(nodes.dir.path(), name, &content).display().to_string()
    });
    let load = |nodes: &mut Processes, by: usize, path: &str| {
        nodes.members[by].as_mut().expect("it runs").ask(&format!("load {path}"));
    };
    load(&mut nodes, 0, &files[1]);
    let is_whole = |content: &str| ["a3000", "b3000"].contains(&content);
    let everywhere = |nodes: &mut Processes| {
        eventually_sync("the same content everywhere", || {
            let responses: BTreeSet<String> =
                nodes.others().map(|node| node.ask("content")).collect();
            assert!(
                responses.iter().all(|content| is_whole(content) || !content.contains("000")),
                "{responses:?}"
            );
            responses.iter().all(|content| is_whole(content) && responses.len() == 1).then_some(())
        });
    };
    everywhere(&mut nodes);
    for (round, after) in [0, 60, 120, 200, 300, 400, 550, 700, 900].into_iter().enumerate() {
        load(&mut nodes, round % 3, &files[round % 2]);
        std::thread::sleep(Duration::from_millis(after));
        let killed = [round % 3, nodes.leader(), (round + 1) % 3][round / 3];
        nodes.kill(killed);
        nodes.open(killed);
        everywhere(&mut nodes);
    }
    eventually_sync("equal hashes", || {
        let responses: BTreeSet<String> = nodes.others().map(|node| node.ask("hash")).collect();
        (responses.len() == 1).then_some(())
    });
    for i in 0..3 {
        nodes.kill(i);
    }
    for i in 1..=3 {
        let report = quorumlite::check(nodes.dir.path().join(format!("n{i}"))).expect("a report");
        assert!(report.ok, "{report:?}");
    }
}

/// A schema that depends on rqlite's defaults, and a view that only quotes its names.
const FROM_RQLITE: &str = r#"
    CREATE TABLE parent(id INTEGER PRIMARY KEY, a);
    CREATE TABLE child(parent REFERENCES parent ON DELETE CASCADE);
    CREATE TABLE audited(a, b);
    INSERT INTO parent VALUES (1, 'y'); INSERT INTO child VALUES (1);
    CREATE VIEW strings AS SELECT id FROM parent WHERE a = "y";
    CREATE VIEW names AS SELECT "a" FROM "parent";
    CREATE TRIGGER audit AFTER UPDATE OF b ON audited BEGIN UPDATE parent SET a = "z"; END;"#;

#[tokio::test(flavor = "multi_thread")]
async fn load_warnings_name_the_objects_and_the_settings() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(dir.path().join("n"))).await.unwrap();
    assert!(node.load_warnings().await.unwrap().is_empty());
    node.load(file(dir.path(), "old.db", FROM_RQLITE), LoadOptions::default()).await.unwrap();
    let warnings = node.load_warnings().await.unwrap();
    assert_eq!(warnings.len(), 2, "{warnings:?}");
    for (warning, objects) in warnings.iter().zip(["of child are", "on audited, strings fail"]) {
        assert!(warning.contains(objects) && warning.contains("rqlite_defaults"), "{warning}");
    }
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn rqlite_defaults_accept_a_schema_from_rqlite() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(dir.path().join("n")).rqlite_defaults(true)).await.unwrap();
    node.load(file(dir.path(), "old.db", FROM_RQLITE), LoadOptions::default()).await.unwrap();
    assert!(node.load_warnings().await.unwrap().is_empty());

    node.execute(r#"REPLACE INTO parent VALUES (1, "y")"#, ()).await.unwrap();
    node.execute(r#"CREATE TABLE checked(a CHECK (a <> "no"))"#, ()).await.unwrap();
    assert_eq!(count(&node, "SELECT count(*) FROM child, strings").await, 1);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_load_has_the_commits_that_are_only_in_the_wal_of_its_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = file(dir.path(), "app.db", "PRAGMA journal_mode = WAL; CREATE TABLE t(a)");
    let node = Node::open(Config::new(dir.path().join("node"))).await.unwrap();
    node.load(&path, LoadOptions::default()).await.unwrap();
    assert_eq!(count(&node, "SELECT count(*) FROM t").await, 0);

    let writer = Connection::open(&path).unwrap();
    writer.execute_batch("INSERT INTO t VALUES (zeroblob(100000))").unwrap();
    node.load(&path, LoadOptions::default()).await.unwrap();
    assert_eq!(count(&node, "SELECT length(a) FROM t").await, 100_000);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn open_connections_follow_a_load_whose_file_has_the_same_schema_version() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(dir.path().join("node"))).await.unwrap();
    node.execute("CREATE TABLE old(a)", ()).await.unwrap();
    let version = count(&node, "PRAGMA schema_version").await;
    let mode = async || query(&node, "PRAGMA journal_mode", Consistency::Linearizable).await;
    let mode_before = mode().await.unwrap();
    assert_eq!(count(&node, "SELECT count(*) FROM old").await, 0);

    let content = format!("CREATE TABLE new AS SELECT 7 AS b; PRAGMA schema_version = {version}");
    node.load(file(dir.path(), "new.db", &content), LoadOptions::default()).await.unwrap();
    assert!(query(&node, "SELECT count(*) FROM old", Consistency::Linearizable).await.is_err());
    assert_eq!(count(&node, "SELECT b FROM new").await, 7);
    assert_eq!(mode().await.unwrap().values(), mode_before.values());
    node.close().await.unwrap();
}
