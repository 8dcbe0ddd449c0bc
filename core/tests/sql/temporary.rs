//! Temporary tables, views and indexes belong to one session and are not replicated.

use std::time::Duration;

use quorumlite::{
    BackupOptions, Config, Consistency, ErrorKind, LoadOptions, Node, Session, SessionOptions,
    Statement, TransactionMode, Value, params,
};

use crate::support::{Cluster, equal_content, eventually};

const ENDLESS: &str = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) \
                       INSERT INTO x SELECT i FROM n WHERE i < 5";

/// With the replicated table `t`, whose rows are 1 and 2.
async fn standalone() -> (tempfile::TempDir, Node, Session) {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Node::open(super::config(dir.path())).await.expect("it opens");
    let session = open(&node);
    run(&session, "CREATE TABLE t(a); INSERT INTO t VALUES (1), (2)").await;
    (dir, node, session)
}

fn open(node: &Node) -> Session {
    node.session(SessionOptions::default()).expect("a session")
}

async fn run(session: &Session, statements: &str) {
    for sql in statements.split("; ") {
        session.execute(sql, ()).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
}

/// The values of all rows, with blanks between them.
async fn all(session: &Session, sql: &str) -> String {
    let result = session.execute(sql, ()).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
    let shown = |value: &Value| match value {
        Value::Integer(number) => number.to_string(),
        Value::Text(text) => text.clone(),
        other => format!("{other:?}"),
    };
    result.rows().values().iter().flatten().map(shown).collect::<Vec<_>>().join(" ")
}

async fn code(session: &Session, sql: &str) -> String {
    session.execute(sql, ()).await.expect_err(sql).code().as_str().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_optimistic_transaction_keeps_an_existing_temporary_index_from_the_leader() {
    let (_dir, node, _) = standalone().await;
    let options =
        SessionOptions { transaction_mode: TransactionMode::Optimistic, ..Default::default() };
    let session = node.session(options).unwrap();
    run(&session, "CREATE TEMP TABLE x(a); CREATE INDEX xa ON x(a)").await;
    run(&session, "BEGIN; CREATE INDEX IF NOT EXISTS xa ON x(a); INSERT INTO t VALUES (3); COMMIT")
        .await;
    assert_eq!(all(&session, "SELECT * FROM t").await, "1 2 3");
}

#[tokio::test(flavor = "multi_thread")]
async fn temporary_tables_work_and_belong_to_one_session() {
    let node = Node::open(Config::new(":memory:")).await.unwrap();
    let session = open(&node);
    let other = open(&node);
    run(&session, "CREATE TABLE t(a); INSERT INTO t VALUES (1), (2)").await;
    let before = node.content_hash().await.unwrap();
    let create = "CREATE TEMP TABLE x(id INTEGER PRIMARY KEY AUTOINCREMENT, a INT)";
    assert!(!session.describe(create).await.unwrap().read_only);
    run(&session, create).await;
    run(&session, "CREATE UNIQUE INDEX xa ON x(a); CREATE INDEX IF NOT EXISTS xa ON x(a)").await;
    assert_eq!(all(&session, "INSERT INTO x(a) SELECT a * 2 FROM t RETURNING id").await, "1 2");
    assert_eq!((session.changes(), session.last_insert_rowid()), (2, 2));
    assert_eq!(all(&session, "SELECT changes(), last_insert_rowid() FROM x LIMIT 1").await, "2 2");
    assert_eq!(
        code(&session, "INSERT INTO x(a) VALUES (7), (4)").await,
        "SQLITE_CONSTRAINT_UNIQUE"
    );
    run(&session, "CREATE TEMPORARY VIEW v AS SELECT id FROM x JOIN t USING (a)").await;
    assert_eq!(all(&session, "SELECT * FROM v").await, "1");
    let copy = "CREATE TABLE IF NOT EXISTS temp.y AS SELECT a FROM t WHERE a > ?";
    session.execute(copy, params![0]).await.unwrap();
    run(&session, "ALTER TABLE y ADD b DEFAULT 5 CHECK (b > 0); ALTER TABLE y RENAME TO z").await;
    run(&session, "DELETE FROM z WHERE a = (SELECT min(a) FROM z); ANALYZE z").await;
    assert_eq!(all(&session, "SELECT * FROM z").await, "2 5");
    let names = "SELECT name FROM sqlite_temp_master WHERE name NOT LIKE 'sqlite%'";
    assert_eq!(all(&session, names).await, "x xa v z");
    assert!(all(&session, "PRAGMA table_info(x)").await.contains("1 a INT"));
    let columns = session.execute("SELECT name FROM pragma_table_info(?)", params!["z"]).await;
    assert_eq!(columns.unwrap().rows().len(), 2);
    assert_eq!(session.execute("SELECT a,?1FROM z", params![0]).await.unwrap().rows().len(), 1);
    let info = session.describe("SELECT x.a FROM x, t WHERE id = :id").await.unwrap();
    assert_eq!(info.columns[0].database.as_deref(), Some("temp"));
    assert_eq!(info.parameters, [Some(":id".to_owned())]);
    session.create_function("seven", None, false, |_| Ok(7.into())).await.unwrap();
    assert_eq!(all(&session, "UPDATE z SET a = seven() RETURNING a").await, "7");
    run(&session, "PRAGMA query_only = ON").await;
    assert_eq!(code(&session, "DELETE FROM x").await, "SQLITE_READONLY");
    run(&session, "PRAGMA query_only = OFF; DROP INDEX xa; DROP VIEW v; DROP TABLE z").await;
    assert_eq!(all(&session, names).await, "x");

    assert_eq!(all(&other, names).await, "");
    assert!(session.has_temporary() && !other.has_temporary());
    assert_eq!(code(&other, "SELECT * FROM x").await, "SQLITE_ERROR");
    let refused = node.execute(create, ()).await.unwrap_err();
    assert!(
        refused.code().as_str() == "FORBIDDEN_STATEMENT" && refused.message().contains("session")
    );
    assert_eq!(node.content_hash().await.unwrap().hash, before.hash);
    node.close().await.unwrap();
    assert_eq!(session.execute("SELECT * FROM x", ()).await.unwrap_err().kind(), ErrorKind::Closed);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_spelling_reaches_the_table_that_is_shadowed() {
    let (_dir, node, session) = standalone().await;
    run(&session, "CREATE TABLE u(a); CREATE INDEX i ON t(a); CREATE TEMP TABLE \"T\"(a)").await;
    let before = node.content_hash().await.unwrap();
    for sql in [
        "INSERT INTO t VALUES (3)",
        " ;/* main. */ insert or ignore into 't' values (4)",
        "DELETE FROM \x0bt WHERE a < 3",
        "WITH u AS (SELECT 1) \x0bUPDATE t SET a = 0 WHERE a < 3",
        "REPLACE INTO [T] AS u VALUES (5)",
        "WITH u(a) AS (SELECT 6) INSERT INTO`t`SELECT a FROM u",
        "WITH t AS (SELECT 1) UPDATE OR REPLACE t SET a = a * 10",
        "UPDATE\"TEMP\" . t SET a = a + 1",
        "DELETE FROM t WHERE a = (SELECT min(a) FROM t)",
        "CREATE INDEX i ON t(a)",
        "REINDEX i",
        "DROP INDEX IF EXISTS i",
        "ALTER TABLE t ADD b",
        "ALTER TABLE t DROP b",
    ] {
        session.execute(sql, ()).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
    assert_eq!(all(&session, "SELECT a FROM t").await, "41 51 61");
    assert_eq!(all(&session, "SELECT a FROM main.t").await, "1 2");
    let read = Statement::from("SELECT a FROM t");
    assert!(session.try_query_blocking(&read, Default::default()).unwrap().is_none());
    assert!(session.query_stream(&read).await.unwrap().is_none());

    assert_eq!(node.content_hash().await.unwrap().hash, before.hash);

    run(&session, "INSERT INTO u SELECT * FROM t").await;
    run(&session, "CREATE TEMP TRIGGER g AFTER DELETE ON u BEGIN INSERT INTO t VALUES (0);END")
        .await;
    run(&session, "BEGIN CONCURRENT; DELETE FROM u WHERE a = 41; COMMIT").await;
    assert_eq!(all(&session, "SELECT a FROM t").await, "41 51 61 0");
    assert_eq!(all(&open(&node), "SELECT a FROM u").await, "51 61");
    run(&session, "CREATE TEMP TRIGGER h AFTER UPDATE ON u BEGIN INSERT INTO u VALUES (7);END")
        .await;
    run(&session, "BEGIN CONCURRENT; UPDATE u SET a = 50 WHERE a = 51; COMMIT").await;
    assert_eq!(all(&open(&node), "SELECT a FROM u").await, "50 61 7");
}

#[tokio::test(flavor = "multi_thread")]
async fn temporary_tables_roll_back_with_the_transaction() {
    let (_dir, node, session) = standalone().await;
    run(&session, "BEGIN; CREATE TEMP TABLE t(a); ROLLBACK").await;
    assert_eq!(all(&session, "SELECT a FROM t").await, "1 2");
    run(&session, "CREATE TEMP TABLE x(a UNIQUE); BEGIN; INSERT INTO x VALUES (1); SAVEPOINT a")
        .await;
    run(&session, "SAVEPOINT b; INSERT INTO x VALUES (2); RELEASE b; SAVEPOINT c; DROP TABLE x")
        .await;
    run(&session, "ROLLBACK TO c").await;
    assert_eq!(all(&session, "SELECT a FROM x").await, "1 2");
    run(&session, "ROLLBACK TO a; INSERT INTO x VALUES (3); ROLLBACK TO a").await;
    run(&session, "INSERT INTO x(rowid, a) VALUES (40, 4); COMMIT").await;
    assert_eq!(all(&session, "SELECT a FROM x").await, "1 4");

    run(&session, "BEGIN; INSERT INTO t VALUES (3); INSERT INTO x VALUES (5)").await;
    assert_eq!(code(&session, "INSERT INTO x VALUES (6), (1)").await, "SQLITE_CONSTRAINT_UNIQUE");
    run(&session, "INSERT INTO t VALUES (last_insert_rowid()); COMMIT").await;
    assert_eq!(all(&session, "SELECT a FROM t").await, "1 2 3 42");

    run(&session, "BEGIN; DELETE FROM t; DELETE FROM x WHERE a > 1").await;
    assert_eq!(
        code(&session, "INSERT OR ROLLBACK INTO x VALUES (1)").await,
        "SQLITE_CONSTRAINT_UNIQUE"
    );
    assert!(!session.in_transaction());
    assert_eq!(all(&session, "SELECT count(*) FROM x, t").await, "12");

    run(&session, "BEGIN CONCURRENT; DROP TABLE x; SELECT count(*) FROM t; DELETE FROM t").await;
    node.execute("INSERT INTO t VALUES (9)", ()).await.unwrap();
    assert_eq!(code(&session, "COMMIT").await, "CONFLICT");
    assert_eq!(all(&session, "SELECT a FROM x").await, "1 4 5");
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_into_temporary_tables_are_validated_at_commit() {
    let (_dir, node, session) = standalone().await;
    run(&session, "CREATE TABLE u(a); CREATE TABLE other(a); CREATE TEMP TABLE x(a)").await;
    run(&session, "CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f VALUES ('word')").await;

    run(&session, "BEGIN CONCURRENT; INSERT INTO x SELECT a FROM t").await;
    node.execute("INSERT INTO t VALUES (3)", ()).await.unwrap();
    // It sees its own snapshot, even if the connection used another in between.
    assert_eq!(all(&session, "SELECT count(*) FROM x").await, "2");
    assert_eq!(all(&session, "SELECT count(*) FROM x, t").await, "4");
    run(&session, "INSERT INTO u VALUES (2)").await;
    assert_eq!(code(&session, "COMMIT").await, "CONFLICT");
    assert_eq!(all(&session, "SELECT count(*) FROM x").await, "0");

    run(&session, "BEGIN CONCURRENT; INSERT INTO u VALUES (3)").await;
    run(
        &session,
        "INSERT INTO x SELECT a FROM t WHERE a IN (SELECT value FROM json_each('[1, 3]'))",
    )
    .await;
    node.execute("INSERT INTO other VALUES (1)", ()).await.unwrap();
    run(&session, "COMMIT").await;
    assert_eq!(all(&session, "SELECT a FROM x JOIN u USING (a)").await, "3");
    assert_eq!(all(&session, "SELECT count(*) FROM x, f('word')").await, "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn statements_on_temporary_tables_can_be_stopped() {
    let (_dir, node, session) = standalone().await;
    run(&session, "CREATE TEMP TABLE x(a); BEGIN; INSERT INTO x VALUES (1)").await;

    // After only one poll, the call may still be waiting for the connection, and then cancels
    // nothing.
    let endless = tokio::time::timeout(Duration::from_millis(200), session.execute(ENDLESS, ()));
    assert!(endless.await.is_err());
    assert_eq!(code(&session, "COMMIT").await, "CANCELLED");
    assert_eq!(all(&session, "SELECT count(*) FROM x").await, "0");

    let timeout = Some(Duration::from_millis(300));
    let hasty = node.session(SessionOptions { timeout, ..SessionOptions::default() }).unwrap();
    let in_time =
        async |sql: &str| eventually(sql, || async { hasty.execute(sql, ()).await.ok() }).await;
    in_time("CREATE TEMP TABLE IF NOT EXISTS x(a)").await;
    assert_eq!(hasty.execute(ENDLESS, ()).await.unwrap_err().kind(), ErrorKind::Timeout);
    assert!(in_time("SELECT * FROM x").await.rows().is_empty());
    let (endless, ()) = tokio::join!(session.execute(ENDLESS, ()), session.close());
    endless.expect_err("it is ended");
}

#[tokio::test(flavor = "multi_thread")]
async fn temporary_tables_on_a_follower_survive_a_database_replacement() {
    let (_dir, source, _) = standalone().await;
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("copy.db");
    source.backup(&file, BackupOptions::default()).await.unwrap();
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let follower = &cluster.nodes[(leader + 1) % 3];
    let leader = &cluster.nodes[leader];
    let consistency = Some(Consistency::Linearizable);
    let session = follower.session(SessionOptions { consistency, ..Default::default() }).unwrap();
    leader.execute("CREATE TABLE t AS SELECT 7 AS a", ()).await.unwrap();
    let nodes: Vec<&Node> = cluster.nodes.iter().collect();
    let before = equal_content(&nodes).await;
    run(&session, "CREATE TEMP TABLE x AS SELECT a FROM t; BEGIN; INSERT INTO x VALUES (8)").await;
    assert_eq!(equal_content(&nodes).await.hash, before.hash);

    leader.load(&file, LoadOptions::default()).await.unwrap();
    run(&session, "ROLLBACK").await;
    assert_eq!(all(&session, "SELECT x.a * 10 + t.a FROM x, t ORDER BY 1").await, "71 72");
    leader.execute("INSERT INTO t VALUES (3)", ()).await.unwrap();
    run(&session, "BEGIN; INSERT INTO x SELECT max(a) FROM t; INSERT INTO t VALUES (4); COMMIT")
        .await;
    assert_eq!(all(&session, "SELECT a FROM x").await, "7 3");
    equal_content(&nodes).await;
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_transaction_that_lost_its_writes_to_an_attached_database_does_not_commit() {
    let dir = tempfile::tempdir().unwrap();
    let node = quorumlite::Node::open(super::config(dir.path())).await.unwrap();
    let idle_timeout = std::time::Duration::from_millis(300);
    let options = quorumlite::SessionOptions { idle_timeout, ..Default::default() };
    // On a busy machine, the timeout can strike too early or too late.
    let error = eventually("a timeout before the commit", || async {
        let session = node.session(options.clone()).unwrap();
        run(&session, "ATTACH ':memory:' AS other; BEGIN").await;
        session.execute("CREATE TABLE other.t(a)", ()).await.ok()?;
        tokio::time::sleep(2 * idle_timeout).await;
        let committed = session.execute("COMMIT", ()).await;
        if committed.is_ok() {
            session.execute("SELECT * FROM other.t", ()).await.expect("the commit has the table");
        }
        committed.err()
    })
    .await;
    assert_eq!(error.code().as_str(), "BUSY_TRANSACTION_TIME");
}
