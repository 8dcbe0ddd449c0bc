//! Dumps that need plain SQLite.
//!
//! The files in `dumps/` are `.dump` of sqlite3 3.53.4 and `iterdump` of Python 3.11. They were made
//! from `source.sql`: all of it (`virtual`), or the part before its virtual tables (`plain`).

use std::io::Cursor;

use quorumlite::{BackupFormat, BackupOptions, Config, LoadOptions, Node, WriteOptions};

use crate::support::sessions::{connect, run};
use crate::support::{eventually, integer};

const SOURCE: &str = include_str!("dumps/source.sql");
const SHELL_PLAIN: &str = include_str!("dumps/shell_plain.sql");
const SHELL_VIRTUAL: &str = include_str!("dumps/shell_virtual.sql");

const PLAIN: &[&str] = &[
    "SELECT sum(id) FROM parent",
    "SELECT sum(p) FROM child",
    "SELECT sum(seq) FROM sqlite_sequence",
];
const VIRTUAL: &[&str] = &[
    "SELECT sum(rowid) FROM docs('seven')",
    "SELECT sum(cnt) FROM words",
    "SELECT sum(rowid) FROM f('one OR two')",
    "SELECT sum(mine) FROM f_content",
    "SELECT sum(rowid) FROM bare('five')",
    "SELECT sum(id) FROM r WHERE x0 < 2",
    "SELECT count(*) FROM sqlite_stat1",
];

async fn in_memory() -> Node {
    Node::open(Config::new(":memory:")).await.unwrap()
}

async fn number(node: &Node, sql: &str) -> i64 {
    integer(&node.query(sql, ()).await.expect(sql))
}

async fn assert_matches_source(node: &Node, queries: &[&str]) {
    let source = rusqlite::Connection::open_in_memory().unwrap();
    source.execute_batch(SOURCE).unwrap();
    for &sql in PLAIN.iter().chain(queries) {
        let expected: i64 = source.query_row(sql, [], |row| row.get(0)).unwrap();
        assert_eq!(number(node, sql).await, expected, "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dump_adds_its_source_to_the_database() {
    for (dump, queries) in [
        (SHELL_VIRTUAL, VIRTUAL),
        (SHELL_PLAIN, &[][..]),
        (include_str!("dumps/python_virtual.sql"), VIRTUAL),
        (include_str!("dumps/python_plain.sql"), &[][..]),
    ] {
        let node = in_memory().await;
        node.execute("CREATE TABLE kept AS SELECT 5 AS a", ()).await.unwrap();
        node.execute_script(dump, WriteOptions::default()).await.expect(dump);
        assert_matches_source(&node, queries).await;
        assert_eq!(number(&node, "SELECT a FROM kept").await, 5);

        let inserted = node.execute("INSERT INTO parent(a) VALUES ('good')", ()).await.unwrap();
        assert_eq!(inserted.last_insert_rowid, 10);
        let refused = node.execute("INSERT INTO parent(a) VALUES ('bad')", ()).await.unwrap_err();
        assert_eq!(refused.code(), "SQLITE_CONSTRAINT_CHECK");
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn our_own_dump_boots_a_node_and_runs_in_a_client() {
    let (dir, node) = (tempfile::tempdir().unwrap(), in_memory().await);
    // It is replaced.
    node.execute("CREATE TABLE parent(old)", ()).await.unwrap();
    node.load_from(Cursor::new(SHELL_VIRTUAL), LoadOptions::default()).await.unwrap();
    let file = dir.path().join("dump.sql.gz");
    let options = BackupOptions { format: BackupFormat::Sql, compress: true, ..Default::default() };
    node.backup(&file, options).await.unwrap();

    let booted = Node::open(Config::new(dir.path().join("booted")).boot(&file)).await.unwrap();
    let config = Config::new(dir.path().join("client")).through_socket(true);
    let client = Node::open(config).await.unwrap();
    client.execute_script_file(&file, WriteOptions::default()).await.unwrap();
    for node in [node, booted, client] {
        assert_matches_source(&node, VIRTUAL).await;
        node.close().await.unwrap();
    }
}

/// Older shells emit this if the database ever had an AUTOINCREMENT table.
#[tokio::test(flavor = "multi_thread")]
async fn a_spooled_dump_may_clear_sequences_that_do_not_exist() {
    let node = in_memory().await;
    let dump = format!(
        "PRAGMA foreign_keys=OFF; BEGIN TRANSACTION; CREATE TABLE t(a); --{}\n\
         INSERT INTO t VALUES(1); DELETE FROM sqlite_sequence; COMMIT;",
        " ".repeat(8 << 20)
    );
    node.execute_script_from(Cursor::new(dump), WriteOptions::default()).await.unwrap();
    assert_eq!(number(&node, "SELECT count(*) FROM t").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_commits_after_the_copy_is_kept() {
    let node = &in_memory().await;
    let before = node.execute("CREATE TABLE kept(a)", ()).await.unwrap().index;
    let session = connect(node).await;
    run(&session, "BEGIN IMMEDIATE").await;
    run(&session, "INSERT INTO kept VALUES (1)").await;
    // The load stores its chunks, and then waits for the write lock.
    let commit = async {
        let stored =
            || async move { (node.status().unwrap().applied_index > before).then_some(()) };
        eventually("the first chunk", stored).await;
        run(&session, "COMMIT").await;
    };
    let (loaded, ()) =
        tokio::join!(node.execute_script(SHELL_PLAIN, WriteOptions::default()), commit);
    loaded.unwrap();
    assert_matches_source(node, &[]).await;
    assert_eq!(number(node, "SELECT count(*) FROM kept").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_dump_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(dir.path().join("node"))).await.unwrap();
    node.execute("CREATE TABLE kept(a)", ()).await.unwrap();
    let other = dir.path().join("other.db");
    let declare = |module: &str| {
        format!(
            "PRAGMA writable_schema=ON; INSERT INTO sqlite_schema \
             VALUES('table','v','v',0,'CREATE VIRTUAL TABLE v USING {module}(a)')"
        )
    };
    for (last, code) in [
        (format!("ATTACH '{}' AS other", other.display()), "FORBIDDEN_STATEMENT"),
        (format!("VACUUM INTO '{}'", other.display()), "FORBIDDEN_STATEMENT"),
        ("PRAGMA temp_store_directory = ''".into(), "FORBIDDEN_STATEMENT"),
        ("BEGIN".into(), "SQL_SCRIPT"),
        ("INSERT INTO missing VALUES(1)".into(), "SQLITE_ERROR"),
        ("CREATE TABLE _quorumlite_meta(a)".into(), "CONFIG_LOAD"),
        (declare("unknown"), "SQLITE_ERROR"),
        // Its shadow tables are missing.
        (declare("fts5"), "SQLITE_ERROR"),
    ] {
        let result = node.execute_script(format!("{SHELL_PLAIN}{last}"), WriteOptions::default());
        assert_eq!(result.await.expect_err(&last).code(), code, "{last}");
    }
    for end in ["", "ROLLBACK;"] {
        let aborted = Cursor::new(SHELL_PLAIN.replace("COMMIT;", end));
        let error = node.load_from(aborted, LoadOptions::default()).await.unwrap_err();
        assert_eq!(error.code(), "CONFIG_LOAD", "{error}");
    }
    assert_eq!(number(&node, "SELECT count(*) FROM sqlite_schema").await, 1);
    assert!(!other.exists());
    node.close().await.unwrap();
}
