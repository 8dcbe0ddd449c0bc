//! Writes that call user-defined functions. Only their session has those.

use quorumlite::{BackupOptions, Session};

use super::*;

fn twice(arguments: Vec<Value>) -> Result<Value> {
    match arguments[0].as_i64() {
        Some(13) => Err(quorumlite::Error::new(quorumlite::ErrorCode::ConfigInvalid, "unlucky")),
        number => Ok(number.map_or(Value::Null, |n| Value::Integer(2 * n))),
    }
}

async fn calling(node: &Node) -> Session {
    let session = node.session(Default::default()).unwrap();
    session.create_function("Twice", Some(1), true, twice).await.unwrap();
    session
        .create_function("first", None, true, |mut arguments| Ok(arguments.remove(0)))
        .await
        .unwrap();
    session.create_function("impure", Some(1), false, twice).await.unwrap();
    session
}

async fn run(session: &Session, statements: &[&str]) {
    for sql in statements {
        session.execute(*sql, ()).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
}

async fn text(node: &Node, sql: &str) -> String {
    let rows = query(node, sql, Consistency::Linearizable).await.unwrap();
    rows.get(0).unwrap()[0].as_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_without_the_function_get_its_results() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let here = (leader + 1) % 3;
    let away = (leader + 2) % 3;
    cluster.nodes[away].close().await.unwrap();
    let session = calling(&cluster.nodes[here]).await;
    run(&session, &[
        "CREATE TABLE t(a, b DEFAULT (twice(21)))",
        "CREATE TABLE told(a)",
        "CREATE TRIGGER tells AFTER INSERT ON t BEGIN INSERT INTO told VALUES (twice(new.a)); END",
        "INSERT INTO t(a) VALUES (1), (first(twice(2), 0))",
        "CREATE INDEX doubled ON t(twice(a)) WHERE first(a) > 0",
        "BEGIN",
        "UPDATE t SET a = TWICE(a) WHERE a = 4",
        "ALTER TABLE t RENAME COLUMN b TO c",
        "CREATE TABLE copy AS SELECT twice(a) AS a FROM t",
        "COMMIT",
    ])
    .await;

    cluster.nodes[away] = cluster.open(away).await.unwrap();
    let node = &cluster.nodes[away];
    assert_eq!(text(node, "SELECT group_concat(a || ':' || c) FROM t").await, "1:42,8:42");
    assert_eq!(text(node, "SELECT group_concat(a) FROM told").await, "2,8");
    assert_eq!(text(node, "SELECT group_concat(a) FROM copy").await, "2,16");
    let checked = calling(node).await.execute("PRAGMA integrity_check", ()).await.unwrap();
    assert_eq!(checked.rows().values(), [[Value::from("ok")]]);
    // As in SQLite, a table with an index on a function cannot be written without that function.
    let error = node.execute("UPDATE t SET a = 5", ()).await.unwrap_err();
    assert!(error.message().contains("unknown function"), "{error}");
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_optimistic_write_calls_the_function_again_at_its_commit() {
    let (_dir, node) =
        standalone(&["CREATE TABLE t(k, v)", "INSERT INTO t VALUES (1, 1), (2, 2)"]).await;
    let session = calling(&node).await;
    run(&session, &["BEGIN CONCURRENT", "UPDATE t SET v = twice(v) WHERE k = 1"]).await;
    node.execute("UPDATE t SET v = 3 WHERE k = 1", ()).await.unwrap();
    run(&session, &["COMMIT"]).await;

    run(&session, &["BEGIN CONCURRENT", "UPDATE t SET v = twice(v) WHERE k = 1"]).await;
    node.execute("UPDATE t SET v = 5 WHERE k = 2", ()).await.unwrap();
    run(&session, &["COMMIT"]).await;
    assert_eq!(text(&node, "SELECT group_concat(v) FROM t").await, "12,5");

    // Outside a transaction, concurrent writes do not conflict.
    let doubling = (0..4).map(|_| {
        let node = node.clone();
        tokio::spawn(async move {
            run(&calling(&node).await, &["UPDATE t SET v = twice(v) WHERE k = 2"; 3]).await
        })
    });
    for task in doubling.collect::<Vec<_>>() {
        task.await.unwrap();
    }
    assert_eq!(integer(&node.query("SELECT v FROM t WHERE k = 2", ()).await.unwrap()), 5 << 12);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_calls_have_no_effect_and_virtual_tables_release_functions() {
    let (_dir, node) = standalone(&[
        "CREATE TABLE t(a UNIQUE)",
        "CREATE VIRTUAL TABLE docs USING fts5(a)",
        "CREATE VIRTUAL TABLE boxes USING rtree(id, low, high)",
        "CREATE TRIGGER both AFTER INSERT ON t BEGIN INSERT INTO docs VALUES (new.a); \
         INSERT INTO boxes SELECT new.a, 0, count(*) FROM docs('4'); END",
    ])
    .await;
    let session = calling(&node).await;
    run(&session, &["BEGIN", "INSERT INTO t VALUES (twice(1)), (twice(2))"]).await;
    for (sql, code) in [
        ("INSERT INTO t VALUES (twice(3)), (twice(1))", "SQLITE_CONSTRAINT_UNIQUE"),
        ("INSERT INTO t VALUES (twice(4)), (twice(13))", "SQLITE_ERROR"),
        ("INSERT INTO t VALUES (twice(4, 5))", "SQLITE_ERROR"),
        ("CREATE INDEX i ON t(impure(a))", "SQLITE_ERROR"),
    ] {
        assert_eq!(session.execute(sql, ()).await.unwrap_err().code().as_str(), code, "{sql}");
    }
    run(&session, &["INSERT INTO t VALUES (twice(5))", "COMMIT"]).await;
    assert_eq!(text(&node, "SELECT group_concat(a) FROM docs").await, "2,4,10");
    assert_eq!(text(&node, "SELECT group_concat(id) FROM boxes").await, "2,4,10");

    // The first run succeeds. The second, at the commit, fails midway, or rolls back the writer's
    // transaction.
    for (how, n) in [("ABORT", 20), ("ROLLBACK", 30)] {
        let sql = format!("INSERT OR {how} INTO t VALUES (twice({n})), (twice({n} + 1))");
        run(&session, &["BEGIN CONCURRENT", &sql]).await;
        node.execute("INSERT INTO t VALUES (?)", params![2 * n + 2]).await.unwrap();
        conflict(session.execute("COMMIT", ()).await.map(|_| 0));
    }
    assert_eq!(text(&node, "SELECT group_concat(a) FROM docs").await, "2,4,10,42,62");
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_on_a_function_is_backed_up_and_loaded_without_it() {
    let (dir, node) =
        standalone(&["CREATE TABLE t(a)", "INSERT INTO t VALUES (3), (1), (2)"]).await;
    let beside = tempfile::tempdir().unwrap();
    run(&calling(&node).await, &["CREATE INDEX doubled ON t(twice(first(a)))"]).await;
    let file = beside.path().join("copy.db");
    node.backup(&file, BackupOptions::default()).await.unwrap();
    node.execute("DROP TABLE t", ()).await.unwrap();
    node.load(&file, Default::default()).await.unwrap();
    node.close().await.unwrap();

    let node = Node::open(Config::new(dir.path())).await.unwrap();
    let session = calling(&node).await;
    run(&session, &["DELETE FROM t WHERE a = 1"]).await;
    let found = "SELECT a FROM t INDEXED BY doubled WHERE twice(first(a)) < 6";
    assert_eq!(session.execute(found, ()).await.unwrap().rows().values(), [[Value::Integer(2)]]);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_that_another_function_has_filled_stops_no_node() {
    let (_dir, node) = standalone(&["CREATE TABLE t(a)", "INSERT INTO t VALUES (1), (2)"]).await;
    let old = calling(&node).await;
    let new = node.session(Default::default()).unwrap();
    new.create_function("twice", Some(1), true, |_| Ok("other".into())).await.unwrap();
    run(
        &old,
        &["CREATE INDEX doubled ON t(twice(a))", "BEGIN CONCURRENT", "DELETE FROM t WHERE a = 1"],
    )
    .await;
    run(&new, &["REINDEX doubled"]).await;
    // SQLite may or may not find the index entry.
    _ = old.execute("COMMIT", ()).await;
    _ = old.execute("DELETE FROM t WHERE a = 2", ()).await;
    run(&old, &["REINDEX", "DELETE FROM t WHERE a < 3", "INSERT INTO t VALUES (7)"]).await;
    let checked = old.execute("PRAGMA integrity_check", ()).await.unwrap();
    assert_eq!(checked.rows().values(), [[Value::from("ok")]]);
    node.close().await.unwrap();
}
