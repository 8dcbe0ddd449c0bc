//! The leader cannot repeat a read that calls a user-defined function. The transaction takes the
//! write lock at its commit, and repeats it itself.

use quorumlite::Session;

use super::*;

const SCHEMA: &[&str] = &[
    "CREATE TABLE parent(id INTEGER PRIMARY KEY)",
    "CREATE TABLE t(k INTEGER PRIMARY KEY, v, p REFERENCES parent ON DELETE CASCADE)",
    "CREATE TABLE keyed(k PRIMARY KEY) WITHOUT ROWID",
    "CREATE TABLE fires(a)",
    "CREATE TABLE copy(k)",
    "CREATE TABLE other(a)",
    "CREATE TRIGGER f AFTER INSERT ON fires BEGIN UPDATE t SET v = 9; END",
    "CREATE VIEW shown AS SELECT v FROM t",
    "CREATE VIRTUAL TABLE docs USING fts5(v, content = 't', content_rowid = 'k')",
    "INSERT INTO parent VALUES (1)",
    "INSERT INTO t VALUES (1, 1, 1)",
    "INSERT INTO keyed VALUES (1)",
];

async fn begin_with(node: &Node, statements: &str) -> Session {
    let session = node.session(Default::default()).unwrap();
    let own = |mut arguments: Vec<Value>| Ok(arguments.remove(0));
    session.create_function("own", Some(1), false, own).await.unwrap();
    for sql in
        format!("BEGIN CONCURRENT; {statements}; INSERT INTO other VALUES ('ours')").split(';')
    {
        session.execute(sql, ()).await.unwrap();
    }
    session
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_with_a_function_conflicts_only_if_its_value_changed() {
    for (ours, theirs, commits) in [
        ("SELECT own(v) FROM t", "INSERT INTO other VALUES (1)", true),
        ("SELECT own(v) FROM t", "INSERT INTO other SELECT v FROM t", true),
        ("SELECT own(v) FROM t", "UPDATE t SET v = 2", false),
        ("SELECT own(k) FROM keyed", "INSERT INTO docs(rowid, v) VALUES (1, 'a')", true),
        ("SELECT own(id) FROM docs_data", "INSERT INTO docs(rowid, v) VALUES (1, 'a')", false),
        ("SELECT k FROM t, json_each('[1]'); SELECT own(k) FROM keyed", "UPDATE t SET v = 2", true),
        ("SELECT v FROM t; SELECT own(k) FROM keyed", "UPDATE t SET v = 2", false),
        ("INSERT INTO copy VALUES (1); SELECT own(v) FROM t", "INSERT INTO copy VALUES (2)", true),
        (
            "INSERT INTO copy VALUES (1); SELECT own(last_insert_rowid()) FROM t",
            "INSERT INTO copy VALUES (2)",
            false,
        ),
        ("SELECT own(v) FROM t", "UPDATE t SET p = NULL", true),
        ("SELECT own(v) FROM t WHERE k = 1", "INSERT INTO t VALUES (2, 2, 1)", true),
        ("SELECT own(v) FROM t", "INSERT INTO fires VALUES (1)", false),
        ("SELECT own(v) FROM t", "DELETE FROM parent", false),
        ("SELECT own(k) FROM keyed", "DELETE FROM keyed", false),
        ("SELECT own(k) FROM keyed", "DROP TABLE keyed", false),
        ("SELECT own(v) FROM shown", "REPLACE INTO t VALUES (1, 2, 1)", false),
        ("SELECT own(v) FROM docs", "UPDATE t SET v = 2", false),
        ("SELECT own(count(*)) FROM t JOIN keyed USING (k)", "UPDATE keyed SET k = 2", false),
        ("INSERT INTO copy SELECT v FROM t; SELECT own(k) FROM copy", "UPDATE t SET v = 2", false),
    ] {
        let node = Node::open(Config::new(":memory:")).await.unwrap();
        node.execute_batch(SCHEMA.iter().copied()).await.unwrap();
        let session = begin_with(&node, ours).await;
        node.execute(theirs, ()).await.unwrap();
        let ended = session.execute("COMMIT", ()).await.map(drop).map_err(|e| e.kind());
        let expected = if commits { Ok(()) } else { Err(ErrorKind::Conflict) };
        assert_eq!(ended, expected, "{ours} | {theirs:.40}");
        let rows = node.query("SELECT count(*) FROM other WHERE a = 'ours'", ()).await.unwrap();
        assert_eq!(integer(&rows), i64::from(commits));
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_concurrent_load_invalidates_every_table() {
    let (_dir, node) = standalone(SCHEMA).await;
    let beside = tempfile::tempdir().unwrap();
    let file = beside.path().join("copy.db");
    node.backup(&file, Default::default()).await.unwrap();
    node.execute("UPDATE t SET v = 2", ()).await.unwrap();
    let session = begin_with(&node, "SELECT own(v) FROM t").await;
    node.load(&file, Default::default()).await.unwrap();
    assert_eq!(session.execute("COMMIT", ()).await.unwrap_err().kind(), ErrorKind::Conflict);
    node.close().await.unwrap();
}
