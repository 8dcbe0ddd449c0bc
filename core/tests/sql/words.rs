//! Words in comments, strings and names change nothing about how a statement runs.

use quorumlite::{Config, ErrorKind, Node, Statement, TransactionMode, TransactionOptions};

use crate::support::sessions::{connect, fails, number, run};
use crate::support::{TEST_TIMEOUT, integer};

async fn with_schema(schema: &str) -> Node {
    let node = Node::open(Config::new(":memory:").timeout(TEST_TIMEOUT)).await.unwrap();
    node.execute_script(schema, Default::default()).await.unwrap();
    node
}

/// The rows that plain SQLite has in `u` after `sql` has failed within a transaction.
fn rows_kept_by_sqlite(schema: &str, sql: &str) -> i64 {
    let sqlite = rusqlite::Connection::open_in_memory().unwrap();
    sqlite.execute_batch(schema).unwrap();
    sqlite.execute_batch("BEGIN").unwrap();
    sqlite.execute_batch(sql).unwrap_err();
    sqlite.execute_batch("COMMIT").unwrap();
    sqlite.query_row("SELECT count(*) FROM u", [], |row| row.get(0)).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_statement_keeps_the_rows_that_sqlite_keeps() {
    const COUNT: &str = "SELECT count(*) FROM u";
    let failing = "CREATE TABLE u(a UNIQUE ON CONFLICT FAIL)";
    let aborting = "CREATE TABLE u(a UNIQUE)";
    let raising = "CREATE TABLE u(a);
        CREATE TRIGGER r BEFORE INSERT ON u WHEN new.a = 3 BEGIN SELECT RAISE(FAIL, 'no'); END";
    // `total_changes()` does not count the rows that this trigger keeps.
    let nested = "CREATE TABLE u(a UNIQUE ON CONFLICT FAIL); CREATE TABLE t(a);
        CREATE TRIGGER r BEFORE INSERT ON t BEGIN INSERT INTO u VALUES (1), (2), (1); END";

    // sqlite-vec would give a table of its own that name.
    let beside_rowids = "CREATE TABLE u(a UNIQUE ON CONFLICT FAIL); CREATE TABLE u_rowids(a)";
    for (schema, sql, kept) in [
        (failing, "INSERT INTO u VALUES (1), (2), (1)", 2),
        (failing, "INSERT INTO u VALUES (1), (2), (1) -- failover", 2),
        (failing, "INSERT INTO u VALUES ('fail'), (2), ('fail')", 2),
        (failing, "INSERT INTO u AS failures VALUES (1), (2), (1)", 2),
        (aborting, "INSERT OR FAIL INTO u VALUES (1), (2), (1)", 2),
        (aborting, "INSERT /* OR FAIL */ INTO u VALUES (1), (2), (1)", 0),
        (raising, "INSERT INTO u VALUES (1), (2), (3) -- failover", 2),
        (nested, "INSERT INTO t VALUES (1)", 2),
        (beside_rowids, "INSERT INTO u VALUES (1), (2), (1)", 2),
    ] {
        let node = with_schema(schema).await;
        assert_eq!(rows_kept_by_sqlite(schema, sql), kept, "{schema}: {sql}");
        for mode in
            [TransactionMode::Optimistic, TransactionMode::Deferred, TransactionMode::Immediate]
        {
            let case = format!("{mode:?}: {schema}: {sql}");
            let options = TransactionOptions { mode: Some(mode), ..TransactionOptions::default() };
            let transaction = node.begin(options).unwrap();
            let error = transaction.execute(sql, ()).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Constraint, "{case}");
            assert_eq!(integer(&transaction.query(COUNT, ()).await.unwrap()), kept, "{case}");
            transaction.commit().await.unwrap();
            assert_eq!(integer(&node.query(COUNT, ()).await.unwrap()), kept, "{case}");
            node.execute("DELETE FROM u", ()).await.unwrap();
        }
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_runs_a_failed_write_only_once() {
    let node = with_schema("CREATE TABLE t(a)").await;
    let session = connect(&node).await;
    let (sender, calls) = std::sync::mpsc::channel();
    let refuse = move |_| {
        sender.send(()).unwrap();
        Err(quorumlite::Error::invalid("there is no stock"))
    };
    session.create_function("refuse", Some(0), false, refuse).await.unwrap();
    fails(&session, "INSERT INTO t VALUES (refuse())").await;
    assert_eq!(calls.try_iter().count(), 1);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_shares_connections_until_it_changes_its_own() {
    let node = with_schema("CREATE TABLE t(a)").await;
    let query = Statement::new("SELECT 'changes()' AS exchanges -- pragma_", ());
    for (sql, is_shared) in [
        ("CREATE TABLE attachments(a)", true),
        ("PRAGMA table_info(case_sensitive_like)", true),
        ("ATTACH ':memory:' AS other", false),
        ("PRAGMA case_sensitive_like = ON", false),
    ] {
        let session = connect(&node).await;
        run(&session, sql).await;
        let stream = session.query_stream(&query).await.unwrap();
        assert_eq!(stream.is_some(), is_shared, "{sql}");
    }
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn keywords_are_found_beside_comments_that_repeat_them() {
    let node = with_schema("CREATE TABLE t(a); CREATE INDEX i ON t(a) WHERE a LIKE 'x%'").await;
    let session = connect(&node).await;
    run(&session, "EXPLAIN SELECT 'case_sensitive_like'").await;
    let error = fails(&session, "EXPLAIN PRAGMA /* off */ case_sensitive_like = ON").await;
    assert_eq!(error.kind(), ErrorKind::Forbidden);
    run(&session, "/* concurrent */ BEGIN CONCURRENT; INSERT INTO t VALUES (1); COMMIT").await;
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_optimistic_session_passes_its_last_rowid_to_views() {
    let schema = "CREATE TABLE t(a); CREATE VIEW newest AS SELECT last_insert_rowid() AS id";
    let node = with_schema(schema).await;
    let session = connect(&node).await;
    run(&session, "INSERT INTO t(rowid) VALUES (7); BEGIN CONCURRENT").await;
    fails(&session, "INSERT INTO t(rowid) VALUES (7)").await;
    run(&session, "INSERT INTO t SELECT id FROM newest; COMMIT").await;
    assert_eq!(number(&session, "SELECT max(a) FROM t").await, 7);
    node.close().await.unwrap();
}

/// FTS4 runs a PRAGMA of its own while a connection compiles the first statement that uses it.
#[tokio::test(flavor = "multi_thread")]
async fn a_read_of_a_virtual_table_is_not_taken_for_a_pragma() {
    let node = with_schema("CREATE TABLE t(a); CREATE VIRTUAL TABLE f USING fts4(a)").await;
    let session = connect(&node).await;
    run(&session, "BEGIN CONCURRENT").await;
    assert_eq!(number(&session, "SELECT count(*) FROM f").await, 0);
    run(&session, "INSERT INTO t VALUES ('f is empty')").await;
    node.execute("INSERT INTO f VALUES ('a row')", ()).await.unwrap();
    assert_eq!(fails(&session, "COMMIT").await.kind(), ErrorKind::Conflict);
    node.close().await.unwrap();
}
