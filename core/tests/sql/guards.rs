//! What the native API refuses or bounds, so that SQL harms neither the data nor the process.

use quorumlite::{Config, Node, params};

use crate::support::sessions::{connect, fails, number, run, text};
use crate::support::{TEST_TIMEOUT, integer};

async fn with_schema(schema: &str) -> Node {
    let node = Node::open(Config::new(":memory:").timeout(TEST_TIMEOUT)).await.unwrap();
    node.execute_script(schema, Default::default()).await.unwrap();
    node
}

#[tokio::test(flavor = "multi_thread")]
async fn functions_that_handle_addresses_are_refused() {
    let node = with_schema("CREATE TABLE t(a)").await;
    let session = connect(&node).await;
    for sql in
        ["SELECT fts3_tokenizer(NULL)", "SELECT FTS3_Tokenizer(NULL, NULL)", "SELECT fts5(NULL)"]
    {
        for error in [
            node.query(sql, ()).await.unwrap_err(),
            node.execute(sql, ()).await.unwrap_err(),
            node.execute_script(sql, Default::default()).await.unwrap_err(),
            fails(&session, sql).await,
        ] {
            assert_eq!(error.code().as_str(), "FORBIDDEN_STATEMENT", "{sql}: {error}");
        }
    }
    run(&session, "CREATE VIRTUAL TABLE f USING fts4(a, tokenize=porter)").await;
    run(&session, "INSERT INTO f VALUES ('running')").await;
    assert_eq!(text(&session, "SELECT a FROM f WHERE f MATCH 'runs'").await, "running");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vector_table_keeps_its_name_and_its_shadow_tables() {
    let node = with_schema("CREATE VIRTUAL TABLE v USING vec0(a float[2])").await;
    node.execute("INSERT INTO v VALUES (7, '[1, 2]')", ()).await.unwrap();
    for (sql, reason) in [
        ("ALTER TABLE V RENAME TO w", "cannot rename"),
        ("DELETE FROM v_chunks WHERE 0", "may not be modified"),
        ("DELETE FROM V_VECTOR_CHUNKS00 WHERE 0", "may not be modified"),
        ("EXPLAIN DROP TABLE v_vector_chunks00", "may not be modified"),
        ("EXPLAIN ALTER TABLE v_vector_chunks00 RENAME TO w", "may not be modified"),
        ("EXPLAIN CREATE INDEX i ON v_vector_chunks00(vectors)", "may not be modified"),
    ] {
        let error = node.execute(sql, ()).await.expect_err(sql);
        assert!(error.message().contains(reason), "{sql}: {error}");
    }
    let session = connect(&node).await;
    fails(&session, "ALTER TABLE v RENAME TO w").await;
    assert_eq!(number(&session, "SELECT rowid FROM v WHERE a MATCH '[1, 1]' AND k = 1").await, 7);
    node.execute("DROP TABLE v", ()).await.unwrap();
    assert_eq!(
        number(&session, "SELECT count(*) FROM sqlite_schema WHERE name GLOB 'v*'").await,
        0
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn case_sensitive_like_cannot_corrupt_an_index() {
    for (schema, stores_like) in [
        ("CREATE TABLE t(a); CREATE INDEX i ON t(a) WHERE a like 'x%'", true),
        ("CREATE TABLE t(a); CREATE INDEX i ON t(\"like\"('x', a))", true),
        ("CREATE TABLE t(a, b AS (trim(a) LIKE 'x') UNIQUE)", true),
        ("CREATE TABLE t(a, likes, like); CREATE INDEX i ON t(likes, like)", false),
        ("CREATE TABLE t(a, b AS (lower(a)), CHECK (a LIKE 'X'))", false),
    ] {
        let node = with_schema(schema).await;
        let session = connect(&node).await;
        run(&session, "SELECT * FROM t").await;
        let set = session.execute("PRAGMA case_sensitive_like = ON", ()).await;
        run(&session, "INSERT INTO t(a) VALUES ('X')").await;
        assert_eq!(text(&connect(&node).await, "PRAGMA integrity_check").await, "ok", "{schema}");
        assert_eq!(set.is_err(), stores_like, "{schema}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_length_of_a_pattern_is_limited() {
    let node = with_schema("CREATE TABLE t(a)").await;
    for (operator, limit) in [("LIKE", 10_000), ("GLOB", 10_000), ("REGEXP", 32 << 10)] {
        let sql = format!("SELECT 'b' {operator} ?");
        let search = async |length| node.query(sql.as_str(), params!["a".repeat(length)]).await;
        assert_eq!(integer(&search(limit).await.unwrap()), 0);
        let error = search(limit + 1).await.expect_err(operator);
        assert!(error.message().contains("pattern"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_message_is_truncated() {
    let node = with_schema("CREATE TABLE t(a)").await;
    let error = node.query(format!("SELECT {}", "é".repeat(100_000)), ()).await.unwrap_err();
    assert!(error.message().starts_with("no such column") && error.message().len() < 70_000);
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn temporary_files_are_in_the_data_directory() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(dir.path()).timeout(TEST_TIMEOUT)).await.unwrap();
    let unnamed_files = || {
        let descriptors = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
        descriptors
            .flat_map(|descriptor| descriptor.path().read_link())
            .filter(|path| path.parent() == Some(dir.path()) && !path.exists())
            .count()
    };
    let session = connect(&node).await;
    let before = unnamed_files();
    let fill = "CREATE TEMP TABLE t AS \
                WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 10000) \
                SELECT i, randomblob(1000) AS a FROM n ORDER BY a";
    run(&session, fill).await;
    assert_eq!(unnamed_files(), before + 1);
    run(&session, "BEGIN; DELETE FROM t WHERE i % 2; ROLLBACK").await;
    assert_eq!(number(&session, "SELECT sum(i) FROM t").await, 50_005_000);
    assert_eq!(text(&session, "PRAGMA temp.integrity_check").await, "ok");
    node.close().await.unwrap();
}
