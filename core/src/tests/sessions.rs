//! Features that SQLite tools rely on: scripts, PRAGMAs and declared types.

use super::{TEST_TIMEOUT, close, cluster};
use crate::{Config, Node, Rows, WriteOptions};

async fn single_node(dir: &str) -> Node {
    Node::open(Config::new(dir).timeout(TEST_TIMEOUT)).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn script_reads_before_a_write_bypass_the_log() {
    let node = single_node(":memory:").await;
    let run = |script: &str| node.execute_script(script.to_string(), WriteOptions::default());
    run("CREATE TABLE t(a); INSERT INTO t VALUES (1);").await.unwrap();
    // Raft's log metrics may lag behind a write's result.
    let before = node.status().unwrap().applied_index;
    // More rows than a result may hold, and SQL that only reads may use.
    let many = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 70000) SELECT \
                zeroblob(1000) FROM n";
    let script =
        format!("SELECT * FROM t; {many}; EXPLAIN SELECT * FROM t; SELECT sqlite_version();");
    let summary = run(&script).await.unwrap();
    assert_eq!((summary.statements, summary.commands, summary.index), (4, 0, 0));
    assert!(node.status().unwrap().last_log_index <= before);

    let summary = run("BEGIN; CREATE TABLE u(a); SELECT * FROM u; COMMIT; SELECT * FROM u;").await;
    let summary = summary.expect("it sees what it has made");
    assert_eq!((summary.statements, summary.commands), (3, 1));

    let error = run("SELECT 1;\n\nSELECT * FROM none;\nCREATE TABLE v(a)").await.unwrap_err();
    assert_eq!(error.message(), "line 3: no such table: none");
    let error = run("CREATE TABLE v(a);\nSELECT * FROM none;").await.unwrap_err();
    assert!(error.message().starts_with("line 2: no such table: none"), "{error}");
    node.query("SELECT * FROM v", ()).await.expect_err("it went with the rest");
    let error = run("BEGIN; CREATE TABLE v(a); COMMIT;\nSELECT abs(-9223372036854775808);").await;
    let error = error.unwrap_err();
    let message = "line 2: integer overflow: the transactions before it are applied";
    assert_eq!(error.message(), message);
    node.close().await.unwrap();
}

/// Covers reads, local and forwarded writes, transactions and streams.
#[tokio::test(flavor = "multi_thread")]
async fn results_carry_the_declared_types_of_their_columns() {
    fn check(rows: &Rows) {
        let types: Vec<_> = rows.declared_types().collect();
        assert_eq!(types, [Some("VARCHAR(20)"), None, Some("timestamp"), None], "{rows:?}");
    }
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    nodes[0].execute("CREATE TABLE t(a VARCHAR(20), b, c timestamp)", ()).await.unwrap();
    let columns = "a, b, c AS renamed, a || b";
    for node in &nodes {
        let insert = format!("INSERT INTO t VALUES ('x', 1, 2) RETURNING {columns}");
        check(&node.execute(&*insert, ()).await.unwrap().rows);
        let read = format!("SELECT {columns} FROM t");
        check(&node.query(&*read, ()).await.unwrap());
        let stream = node.query_stream(read.as_str().into(), Default::default()).await.unwrap();
        assert_eq!(stream.declared_types().next(), Some(Some("VARCHAR(20)")));
        check(&stream.next_batch().await.unwrap().expect("rows"));
        let none = node.query(format!("{read} WHERE 0"), ()).await.unwrap();
        check(&none);
        let transaction = node.begin(Default::default()).unwrap();
        check(transaction.execute(insert, ()).await.unwrap().rows());
        check(&transaction.query(read, ()).await.unwrap());
        transaction.rollback().await;
    }
    close(nodes).await;
}
