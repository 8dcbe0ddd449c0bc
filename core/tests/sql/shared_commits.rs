//! Independent writes that share a commit, and the conditions of a commit.

use quorumlite::{Config, LockOptions, Node};

use crate::support::sessions::{connect, run, text};
use crate::support::{TEST_TIMEOUT, integer};

const VALUES: &str = "SELECT group_concat(v) FROM (SELECT v FROM t ORDER BY v)";

async fn with_table(table: &str) -> Node {
    let node = Node::open(Config::new(":memory:").timeout(TEST_TIMEOUT)).await.unwrap();
    node.execute(table, ()).await.unwrap();
    node
}

/// Sends `writes` as one group, and returns the code of each outcome.
async fn outcomes(node: &Node, writes: &[&str]) -> Vec<String> {
    let writes = writes.iter().map(|sql| ((*sql).into(), None)).collect();
    let results = node.execute_each(writes, None).await.unwrap();
    results
        .iter()
        .map(|result| result.as_ref().map_or_else(|e| e.code().as_str(), |_| "ok").to_owned())
        .collect()
}

/// SQLite keeps the earlier rows of such a statement within a transaction.
#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_a_strict_table_refuses_leaves_no_row() {
    const REFUSED: &str = "INSERT INTO t VALUES (7), (8), ('text')";
    const CODE: &str = "SQLITE_CONSTRAINT_DATATYPE";
    let node = with_table("CREATE TABLE t(v INTEGER) STRICT").await;
    assert_eq!(node.execute(REFUSED, ()).await.unwrap_err().code().as_str(), CODE);
    let writes = ["INSERT INTO t VALUES (1)", REFUSED, "INSERT INTO t VALUES (2)", REFUSED];
    assert_eq!(outcomes(&node, &writes).await, ["ok", CODE, "ok", CODE]);
    let session = connect(&node).await;
    assert_eq!(session.execute(REFUSED, ()).await.unwrap_err().code().as_str(), CODE);
    assert_eq!(text(&session, VALUES).await, "1,2");
}

#[tokio::test(flavor = "multi_thread")]
async fn or_rollback_affects_no_other_write_of_the_commit() {
    const CODE: &str = "SQLITE_CONSTRAINT_UNIQUE";
    let node = with_table("CREATE TABLE t(v UNIQUE)").await;
    let writes = [
        "INSERT OR ROLLBACK INTO t VALUES (7), (7)",
        "INSERT INTO t VALUES (1)",
        "INSERT OR ROLLBACK INTO t VALUES (8), (1)",
        "INSERT INTO t VALUES (2)",
    ];
    assert_eq!(outcomes(&node, &writes).await, [CODE, "ok", CODE, "ok"]);
    assert_eq!(text(&connect(&node).await, VALUES).await, "1,2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_repairs_a_foreign_key_hides_no_violation_by_another() {
    let table =
        "CREATE TABLE t(v INTEGER PRIMARY KEY, up REFERENCES t DEFERRABLE INITIALLY DEFERRED)";
    let node = with_table(table).await;
    let session = connect(&node).await;
    run(&session, "PRAGMA foreign_keys = OFF; INSERT INTO t VALUES (1, 3)").await;
    let writes = ["INSERT INTO t VALUES (2, 3), (3, NULL)", "INSERT INTO t VALUES (9, 99)"];
    assert_eq!(outcomes(&node, &writes).await, ["ok", "SQLITE_CONSTRAINT_FOREIGNKEY"]);
    assert_eq!(text(&session, VALUES).await, "1,2,3");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_inconsistent_index_fails_no_other_write_of_the_commit() {
    let node = with_table("CREATE TABLE t(v)").await;
    // The first index has an entry without a row, and the second lacks an entry.
    let damage = "CREATE TABLE u(a, b); INSERT INTO u VALUES (1, 1), (2, 2);
        CREATE INDEX first ON u(a) WHERE a > 0; CREATE INDEX second ON u(b) WHERE b > 5;
        PRAGMA writable_schema = ON;
        UPDATE sqlite_schema SET sql = replace(sql, 'a > 0', 'a > 9');
        PRAGMA writable_schema = RESET;
        DELETE FROM u WHERE rowid = 1;
        PRAGMA writable_schema = ON;
        UPDATE sqlite_schema SET sql = replace(replace(sql, 'a > 9', 'a > 0'), 'b > 5', 'b > 0')";
    node.execute_script(damage, Default::default()).await.unwrap();
    let writes = [
        "INSERT INTO t VALUES (1)",
        "INSERT INTO t SELECT b FROM u INDEXED BY first WHERE a > 0",
        "INSERT INTO t VALUES (2)",
    ];
    assert_eq!(outcomes(&node, &writes).await, ["ok", "SQLITE_CORRUPT", "ok"]);
    assert_eq!(text(&connect(&node).await, VALUES).await, "1,2");

    let delete = "DELETE FROM u WHERE rowid = 2";
    let error = node.execute(delete, ()).await.unwrap_err();
    assert!(error.message().contains("REINDEX"), "{error}");
    assert_eq!(outcomes(&node, &["REINDEX", delete]).await, ["ok", "ok"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_guard_counts_unless_it_was_rolled_back_to_a_savepoint() {
    let node = with_table("CREATE TABLE t(v)").await;
    let session = connect(&node).await;
    for (end, code) in [("RELEASE s", Some("LOCK_LOST")), ("ROLLBACK TO s", None)] {
        let lock = node.lock("job", LockOptions::default()).await.unwrap();
        run(&session, &format!("BEGIN IMMEDIATE; SAVEPOINT s; {}; {end}", lock.guard())).await;
        run(&session, "INSERT INTO t VALUES (1)").await;
        lock.release().await.unwrap();
        let error = session.execute("COMMIT", ()).await.err();
        assert_eq!(error.as_ref().map(|error| error.code().as_str()), code, "{end}");
    }
    assert_eq!(integer(&node.query("SELECT count(*) FROM t", ()).await.unwrap()), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_optimistic_transaction_forgets_only_the_guards_that_it_rolls_back() {
    let node = with_table("CREATE TABLE t(v)").await;
    let session = connect(&node).await;
    for (form, code) in [
        ("SAVEPOINT s; GUARD; RELEASE s", Some("LOCK_LOST")),
        ("SAVEPOINT s; GUARD; SAVEPOINT s; ROLLBACK TO s", Some("LOCK_LOST")),
        ("SAVEPOINT s; GUARD; SAVEPOINT s; RELEASE s; ROLLBACK TO s", None),
    ] {
        let lock = node.lock("job", LockOptions::default()).await.unwrap();
        let guarded = form.replace("GUARD", &lock.guard());
        run(&session, &format!("BEGIN CONCURRENT; {guarded}; INSERT INTO t VALUES (1)")).await;
        lock.release().await.unwrap();
        let error = session.execute("COMMIT", ()).await.err();
        assert_eq!(error.as_ref().map(|error| error.code().as_str()), code, "{form}");
    }
    assert_eq!(integer(&node.query("SELECT count(*) FROM t", ()).await.unwrap()), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acknowledgement_commits_without_any_page() {
    let node = with_table("CREATE TABLE t(v)").await;
    node.create_feed("all", Default::default()).await.unwrap();
    let feed = node.feed("all").await.unwrap();
    let session = connect(&node).await;
    for form in ["ACK", "BEGIN IMMEDIATE; ACK; COMMIT", "BEGIN CONCURRENT; ACK; COMMIT"] {
        node.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
        let position = feed.next(Some(TEST_TIMEOUT)).await.unwrap().expect("a commit").position;
        let content = node.content_hash().await.unwrap().hash;
        run(&session, &form.replace("ACK", &feed.ack_statement(position).unwrap().sql)).await;
        assert_eq!(node.feeds().await.unwrap()[0].acknowledged, position, "{form}");
        assert_eq!(node.content_hash().await.unwrap().hash, content, "{form}");
    }
}
