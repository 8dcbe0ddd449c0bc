//! Nodes in memory, for tests and experiments: `:memory:`.

use std::path::Path;

use quorumlite::{
    BackupOptions, Config, Consistency, ErrorKind, LoadOptions, Node, ReadOptions, Result,
    SessionOptions, Statement, TransactionOptions, WriteOptions,
};

use crate::support::subprocess::run_in_subprocess;
use crate::support::{TEST_TIMEOUT, eventually, free_address, integer, query};

async fn open(name: &str) -> Node {
    Node::open(Config::new(name).timeout(TEST_TIMEOUT))
        .await
        .unwrap_or_else(|e| panic!("{name}: {e}"))
}

async fn number(node: &Node, sql: &str) -> i64 {
    integer(&node.query(sql, ()).await.unwrap_or_else(|e| panic!("{sql}: {e}")))
}

async fn run(node: &Node, sql: &str) {
    node.execute(sql, ()).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
}

async fn tables(node: &Node) -> i64 {
    number(node, "SELECT count(*) FROM sqlite_schema").await
}

/// The table `n(i)` of the numbers from 1 to `last`, for the statement that follows.
fn numbers(last: u32) -> String {
    format!("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {last})")
}

/// Creates the table `big` with `megabytes` MB of data.
async fn fill(node: &Node, megabytes: u32) {
    run(node, "CREATE TABLE big(id INTEGER PRIMARY KEY, v)").await;
    let rows = numbers(megabytes * 1000);
    run(
        node,
        &format!("{rows} INSERT INTO big SELECT i, printf('%1000d', i * 7919 % 100003) FROM n"),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_named_databases_are_shared_and_the_last_handle_frees_them() {
    let name = "file:conformance?mode=memory&cache=shared";
    let nodes =
        [open(":memory:").await, open(":memory:").await, open(name).await, open(name).await];
    run(&nodes[0], "CREATE TABLE t(a)").await;
    run(&nodes[2], "CREATE TABLE t(a)").await;
    run(&nodes[2], "CREATE TABLE u(a)").await;
    let mut found = Vec::new();
    for node in &nodes {
        found.push(tables(node).await);
    }
    assert_eq!(found, [1, 0, 2, 2], "only those with a name share");
    for node in &nodes[..3] {
        node.close().await.expect("it closes");
    }
    assert_eq!(tables(&nodes[3]).await, 2, "it lives as long as somebody has it open");
    nodes[3].close().await.expect("it closes");
    assert_eq!(tables(&open(name).await).await, 0, "another one begins anew");
}

#[tokio::test]
async fn a_name_is_free_as_soon_as_its_last_handle_is_dropped() {
    for _ in 0..20 {
        let node = open("file:dropped?mode=memory&cache=shared").await;
        run(&node, "CREATE TABLE t(a)").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_in_memory_node_cannot_join_a_cluster() {
    let memory = || Config::new(":memory:");
    let address = free_address();
    for config in [
        memory().listen(&address),
        memory().join([&address]),
        memory().peers([&address]),
        Config::new("file:a?mode=memory&cache=shared").listen(&address),
    ] {
        let error = Node::open(config).await.unwrap_err();
        assert_eq!((error.kind(), error.code().as_str()), (ErrorKind::Config, "CONFIG_INVALID"));
    }
}

/// Runs every operation on more data than SQLite caches. `file` has a table `loaded` with 3 rows.
async fn do_everything(file: &Path) -> Result<()> {
    let node = open(":memory:").await;
    fill(&node, 8).await;
    use Consistency::{Acknowledged, Linearizable, None as AsItIs, Session};
    for level in [AsItIs, Session, Acknowledged, Linearizable] {
        assert_eq!(integer(&query(&node, "SELECT count(*) FROM big", level).await?), 8000);
    }
    // The sorter, a temporary table and the journal of a statement: each is a file to SQLite.
    let sorted = "SELECT v, id FROM big ORDER BY v DESC";
    let stream = node.query_stream(Statement::from(sorted), ReadOptions::default()).await?;
    let mut rows = 0;
    while let Some(batch) = stream.next_batch().await? {
        rows += batch.len();
    }
    assert_eq!(rows, 8000);
    assert_eq!(number(&node, "SELECT count(DISTINCT v) FROM big").await, 8000);
    node.execute_batch(["CREATE INDEX by_v ON big(v)", "UPDATE big SET v = v || 'x'"]).await?;

    let transaction = node.begin(TransactionOptions::default())?;
    transaction.execute("DELETE FROM big WHERE id <= 10", ()).await?;
    let left = transaction.query("SELECT count(DISTINCT v || id) FROM big", ()).await?;
    assert_eq!((integer(&left), number(&node, "SELECT count(*) FROM big").await), (7990, 8000));
    transaction.commit().await?;
    let session = node.session(SessionOptions::default())?;
    for sql in ["BEGIN", "DELETE FROM big WHERE id <= 20", "COMMIT"] {
        session.execute(sql, ()).await?;
    }
    session.close().await;
    let script =
        "CREATE VIRTUAL TABLE words USING fts5(w); INSERT INTO words VALUES ('a cat'), ('a dog');";
    node.execute_script(script, WriteOptions::default()).await?;
    assert_eq!(number(&node, "SELECT rowid FROM words('dog') ORDER BY rank").await, 2);
    assert_eq!(number(&node, "SELECT count(*) FROM big").await, 7980);
    node.content_hash().await?;
    assert!(node.status()?.applied_index > 0);
    let bytes = node.serialize().await?;
    assert!(bytes.starts_with(b"SQLite format 3\0") && bytes.len() > 8_000_000);

    node.load(file, LoadOptions::default()).await?;
    let booted =
        Node::open(Config::new(":memory:").import_file(file).timeout(TEST_TIMEOUT)).await?;
    for node in [node, booted] {
        run(&node, "INSERT INTO loaded VALUES (4)").await;
        assert_eq!(number(&node, "SELECT count(*) FROM loaded").await, 4);
        assert_eq!(tables(&node).await, 2);
        node.close().await?;
    }
    Ok(())
}

#[test]
fn every_operation_works_and_closing_or_dropping_leaves_no_file() {
    run_in_subprocess(
        "memory::every_operation_works_and_closing_or_dropping_leaves_no_file",
        || {
            let [dir, temporary] = [(); 2].map(|()| tempfile::tempdir().unwrap());
            let file = dir.path().join("plain.db");
            let sql = "CREATE TABLE loaded(a); CREATE INDEX by_a ON loaded(a); INSERT INTO loaded \
                       VALUES (1), (2), (3)";
            rusqlite::Connection::open(&file).unwrap().execute_batch(sql).unwrap();
            // SAFETY: the test is alone in its process, and has started no thread.
            unsafe {
                std::env::set_var(if cfg!(windows) { "TMP" } else { "TMPDIR" }, temporary.path())
            };
            let folders = || std::fs::read_dir(temporary.path()).unwrap().count();
            tokio::runtime::Runtime::new().unwrap().block_on(async {
                do_everything(&file).await.unwrap();
                let dropped = open(":memory:").await;
                fill(&dropped, 1).await;
                assert!(folders() > 0);
                drop(dropped);
                eventually("no folder", || async { (folders() == 0).then_some(()) }).await;
            });
        },
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn serialized_bytes_equal_a_backup_file() {
    let dir = tempfile::tempdir().unwrap();
    for place in [":memory:", dir.path().join("node").to_str().unwrap()] {
        let node = open(place).await;
        fill(&node, 2).await;
        let path = dir.path().join("backup.db");
        node.backup(&path, BackupOptions { overwrite: true, ..Default::default() }).await.unwrap();
        assert!(node.serialize().await.unwrap() == std::fs::read(&path).unwrap(), "{place}");
        let count = "SELECT count(*) FROM big";
        let rows = rusqlite::Connection::open(&path).unwrap().query_row(count, [], |r| r.get(0));
        assert_eq!(rows, Ok(2000_i64), "{place}");
        node.close().await.unwrap();
    }
}

/// Checkpoints come and the log is purged meanwhile.
#[tokio::test(flavor = "multi_thread")]
async fn readers_see_whole_states_while_much_is_written() {
    let node = open(":memory:").await;
    run(&node, "CREATE TABLE t(round, v)").await;
    run(&node, &format!("{} INSERT INTO t SELECT 0, '' FROM n", numbers(20))).await;
    let write = async {
        for round in 1..=150 {
            run(&node, &format!("UPDATE t SET round = {round}, v = '{round:>20000}'")).await;
        }
    };
    let read = || async {
        let whole = "SELECT iif(min(round) = max(round) AND min(v + 0) = max(round), max(round), \
                     -1) FROM t";
        let mut seen = 0;
        while seen < 150 {
            let now = number(&node, whole).await;
            assert!(now >= seen, "{now} after {seen}");
            seen = now;
            tokio::task::yield_now().await;
        }
    };
    tokio::join!(write, read(), read(), read());
}
