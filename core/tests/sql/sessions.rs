//! Sessions, which accept SQL text like a SQLite connection.

use std::time::Duration;

use quorumlite::{Cancel, ErrorKind, Node, Session, SessionOptions, Value, params};

use crate::support::{Cluster, ENDLESS_TIMEOUT, equal_content, without_waiting};

async fn standalone() -> (tempfile::TempDir, Node) {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Node::open(super::config(dir.path())).await.expect("it opens");
    (dir, node)
}

async fn run(session: &Session, statements: &[&str]) {
    for sql in statements {
        session.execute(*sql, ()).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
}

async fn one(session: &Session, sql: &str) -> Value {
    let result = session.execute(sql, ()).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
    result.rows().get(0).map_or(Value::Null, |row| row[0].clone())
}

async fn all(session: &Session, sql: &str) -> Vec<Value> {
    let result = session.execute(sql, ()).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
    result.rows().iter().map(|row| row[0].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_are_controlled_by_text() {
    let (_dir, node) = standalone().await;
    let session = node.session(SessionOptions::default()).expect("a session");
    let other = node.session(SessionOptions::default()).expect("a session");
    run(&session, &["CREATE TABLE t(v)", "BEGIN", "INSERT INTO t VALUES (1)"]).await;
    assert!(session.in_transaction());
    assert_eq!(one(&session, "SELECT count(*) FROM t").await, 1.into());
    assert_eq!(one(&other, "SELECT count(*) FROM t").await, 0.into());
    run(&session, &["ROLLBACK", "begin immediate;", "INSERT INTO t VALUES (2)", "COMMIT"]).await;
    assert!(!session.in_transaction());
    assert_eq!(all(&other, "SELECT v FROM t").await, [2.into()]);

    for (sql, message) in [
        ("COMMIT", "cannot commit - no transaction is active"),
        ("ROLLBACK", "cannot rollback - no transaction is active"),
        ("RELEASE x", "no such savepoint: x"),
        ("ROLLBACK TO x", "no such savepoint: x"),
    ] {
        let error = session.execute(sql, ()).await.expect_err(sql);
        assert_eq!(
            (error.code().as_str(), error.message(), error.sqlite_code()),
            ("SQLITE_ERROR", message, Some(1))
        );
    }
    run(&session, &["BEGIN"]).await;
    let error = session.execute("BEGIN", ()).await.expect_err("it is open");
    assert_eq!(error.message(), "cannot start a transaction within a transaction");
    run(&session, &["COMMIT"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn savepoints_nest_and_may_be_returned_to_again() {
    let (_dir, node) = standalone().await;
    let session = node.session(SessionOptions::default()).expect("a session");
    run(
        &session,
        &[
            "CREATE TABLE t(v)",
            "SAVEPOINT a",
            "INSERT INTO t VALUES (1)",
            "SAVEPOINT b",
            "INSERT INTO t VALUES (2)",
            "SAVEPOINT `c d`",
            "INSERT INTO t VALUES (3)",
            "ROLLBACK TO B",
            "INSERT INTO t VALUES (4)",
            "ROLLBACK TO SAVEPOINT b",
            "INSERT INTO t VALUES (5)",
            "RELEASE b",
        ],
    )
    .await;
    let error = session.execute("RELEASE \"c d\"", ()).await.expect_err("it went with b");
    assert_eq!(error.message(), "no such savepoint: c d");
    assert!(session.in_transaction());
    run(&session, &["RELEASE a"]).await;
    assert!(!session.in_transaction(), "the outermost one commits");
    assert_eq!(all(&session, "SELECT v FROM t ORDER BY v").await, [1.into(), 5.into()]);
    assert_eq!(
        node.query("SELECT count(*) FROM t", ()).await.expect("rows").get(0).unwrap()[0],
        2.into()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_that_rolls_back_ends_the_transaction() {
    let (_dir, node) = standalone().await;
    let session = node.session(SessionOptions::default()).expect("a session");
    run(&session, &["CREATE TABLE t(v UNIQUE)", "BEGIN", "INSERT INTO t VALUES (1)"]).await;
    let error = session.execute("INSERT INTO t VALUES (1)", ()).await.expect_err("it is there");
    assert_eq!(error.kind(), ErrorKind::Constraint);
    assert!(session.in_transaction());
    session.execute("INSERT OR ROLLBACK INTO t VALUES (1)", ()).await.expect_err("it is there");
    assert!(!session.in_transaction());
    assert_eq!(one(&session, "SELECT count(*) FROM t").await, 0.into());
}

#[tokio::test(flavor = "multi_thread")]
async fn counters_are_per_session() {
    let (_dir, node) = standalone().await;
    let session = node.session(SessionOptions::default()).expect("a session");
    let other = node.session(SessionOptions::default()).expect("a session");
    run(
        &session,
        &[
            "CREATE TABLE parent(id INTEGER PRIMARY KEY, v)",
            "CREATE TABLE child(parent, v)",
            "INSERT INTO parent(id, v) VALUES (7, 'a'), (8, 'b')",
        ],
    )
    .await;
    run(&other, &["INSERT INTO parent(id) VALUES (100)"]).await;
    let counted = "SELECT last_insert_rowid() || ' ' || changes() || ' ' || total_changes()";
    assert_eq!(one(&session, counted).await, "8 2 2".into());
    run(&session, &["INSERT INTO child(rowid, parent) VALUES (50, last_insert_rowid())"]).await;
    assert_eq!(one(&session, "SELECT parent FROM child").await, 8.into());
    assert_eq!(session.last_insert_rowid(), 50);
    run(&session, &["BEGIN", "UPDATE child SET v = last_insert_rowid()"]).await;
    assert_eq!(one(&session, counted).await, "50 1 4".into());
    assert_eq!(
        one(&session, "SELECT v FROM child WHERE rowid = last_insert_rowid()").await,
        50.into()
    );
    run(&session, &["INSERT INTO parent(id) VALUES (9)", "COMMIT"]).await;
    assert_eq!(
        (session.last_insert_rowid(), session.changes(), session.total_changes()),
        (9, 1, 5)
    );
    assert_eq!(one(&other, counted).await, "100 1 1".into());
    // A failed statement has no changes. This is a common insert-if-absent idiom.
    for control in [&[][..], &["BEGIN"]] {
        run(&session, control).await;
        run(&session, &["UPDATE parent SET v = 'b'"]).await;
        session.execute("INSERT INTO parent(id) VALUES (9)", ()).await.expect_err("it is there");
        assert_eq!((session.changes(), one(&session, "SELECT changes()").await), (0, 0.into()));
        run(&session, &["INSERT INTO child(parent) SELECT 1 WHERE changes() = 0"]).await;
        assert_eq!(session.changes(), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn counters_are_read_beside_tables_within_a_transaction() {
    let (_dir, node) = standalone().await;
    let session = node.session(SessionOptions::default()).expect("a session");
    run(&session, &["CREATE TABLE t(v)", "INSERT INTO t VALUES (1), (2), (3)", "BEGIN"]).await;
    let asked = "SELECT changes(), 1 + Total_Changes( ), count(*) FROM t ORDER BY total_changes()";
    for (write, expected) in [("SELECT 1", [3, 4, 3]), ("DELETE FROM t WHERE v > 1", [2, 6, 1])] {
        run(&session, &[write]).await;
        let result = session.execute(asked, ()).await.expect(asked);
        assert_eq!(result.rows().columns()[..], ["changes()", "1 + Total_Changes( )", "count(*)"]);
        assert_eq!(result.rows().values(), [expected.map(quorumlite::Value::Integer)]);
    }
    run(&session, &["INSERT INTO t VALUES (total_changes())", "COMMIT"]).await;
    assert_eq!(one(&session, "SELECT max(v) FROM t").await, 5.into());
    let quoted = r#"SELECT "changes"() || [total_changes]() || `last_insert_rowid`()"#;
    assert_eq!(one(&session, quoted).await, "162".into());
}

/// <https://www.sqlite.org/lang_altertable.html#otheralter>, word for word.
const REBUILD: &[&str] = &[
    "BEGIN TRANSACTION",
    "CREATE TABLE new_parent(id INTEGER PRIMARY KEY, v TEXT NOT NULL DEFAULT 'x')",
    "INSERT INTO new_parent SELECT id, v FROM parent",
    "DROP TABLE parent",
    "ALTER TABLE new_parent RENAME TO parent",
];
const FAMILY: &[&str] = &[
    "CREATE TABLE parent(id INTEGER PRIMARY KEY, v TEXT)",
    "CREATE TABLE child(parent REFERENCES parent ON DELETE CASCADE)",
    "INSERT INTO parent VALUES (1, 'a'), (2, 'b')",
    "INSERT INTO child VALUES (1), (2), (2)",
];

#[tokio::test(flavor = "multi_thread")]
async fn read_only_statements_run_on_the_calling_thread() {
    let (_dir, node) = standalone().await;
    let session = node.session(SessionOptions::default()).expect("a session");
    run(&session, &["CREATE TABLE t(v)", "INSERT INTO t VALUES (7)"]).await;
    // The calling thread does not open a connection.
    node.query("SELECT 1", ()).await.expect("a row");
    let now = |sql: &str| session.try_query_blocking(&sql.into(), Cancel::new()).expect(sql);
    let result = now("SELECT v FROM t").expect("an answer");
    assert_eq!(result.rows().get(0).expect("a row")[0], 7.into());
    // The session has something to add to these.
    for sql in
        ["SELECT last_insert_rowid()", "PRAGMA foreign_keys", "INSERT INTO t VALUES (8)", "BEGIN"]
    {
        assert!(now(sql).is_none(), "{sql}");
    }
    run(&session, &["BEGIN"]).await;
    assert!(now("SELECT v FROM t").is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn read_only_statements_are_streamed() {
    let (_dir, node) = standalone().await;
    let session = node.session(SessionOptions::default()).expect("a session");
    run(&session, &["CREATE TABLE t(v)", "INSERT INTO t VALUES (7), (8), (9)"]).await;
    let stream = async |sql: &str| session.query_stream(&sql.into()).await.expect(sql);
    let rows = stream("SELECT v FROM t").await.expect("a stream");
    assert_eq!(rows.next_rows(2).await.expect("rows").expect("two").len(), 2);
    // A partially read stream blocks nothing.
    run(&session, &["INSERT INTO t VALUES (10)"]).await;
    assert_eq!(rows.next_rows(2).await.expect("rows").expect("the last").len(), 1);
    for sql in ["SELECT changes()", "PRAGMA user_version", "DELETE FROM t"] {
        assert!(stream(sql).await.is_none(), "{sql}");
    }
    run(&session, &["BEGIN"]).await;
    assert!(stream("SELECT v FROM t").await.is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_is_rebuilt_as_sqlite_advises() {
    let cluster = Cluster::start().await;
    let nodes = &cluster.nodes;
    let session = nodes[1].session(SessionOptions::default()).expect("a session");
    run(&session, FAMILY).await;
    run(&session, &["PRAGMA foreign_keys=OFF"]).await;
    assert_eq!(one(&session, "PRAGMA foreign_keys").await, 0.into());
    run(&session, REBUILD).await;
    assert_eq!(all(&session, "PRAGMA foreign_key_check").await, []);
    let described = session.describe("PRAGMA foreign_key_check").await.expect("it runs");
    assert_eq!(described.columns.len(), 4);
    run(&session, &["COMMIT", "PRAGMA foreign_keys=ON"]).await;
    assert_eq!(one(&session, "SELECT count(*) FROM child").await, 3.into());
    // The setting applied only to this session and has been reset.
    let error = nodes[1].execute("INSERT INTO child VALUES (3)", ()).await.expect_err("no parent");
    assert_eq!(error.code().as_str(), "SQLITE_CONSTRAINT_FOREIGNKEY");
    let error = session.execute("INSERT INTO child VALUES (3)", ()).await.expect_err("no parent");
    assert_eq!(error.code().as_str(), "SQLITE_CONSTRAINT_FOREIGNKEY");
    equal_content(&nodes.iter().collect::<Vec<_>>()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuild_that_switches_too_late_deletes_nothing() {
    let (_dir, node) = standalone().await;
    let session = node.session(SessionOptions::default()).expect("a session");
    run(&session, FAMILY).await;
    run(&session, &["BEGIN", "PRAGMA foreign_keys=OFF"]).await;
    assert_eq!(one(&session, "PRAGMA foreign_keys").await, 1.into(), "as in SQLite");
    run(&session, &REBUILD[1..]).await;
    // drizzle-kit enables them again after its first table.
    run(&session, &["PRAGMA foreign_keys=ON"]).await;
    run(&session, &REBUILD[1..]).await;
    run(&session, &["COMMIT"]).await;
    assert_eq!(one(&session, "SELECT count(*) FROM child").await, 3.into());
}

#[tokio::test(flavor = "multi_thread")]
async fn statements_are_described_without_being_run() {
    let (_dir, node) = standalone().await;
    let session = node.session(SessionOptions::default()).expect("a session");
    run(&session, &["CREATE TABLE t(a INTEGER PRIMARY KEY, b VARCHAR(20))"]).await;
    let sql =
        "SELECT b AS x, a + 1, m.name FROM t, sqlite_master m WHERE a = :id AND b = ?; SELECT 2";
    let info = session.describe(sql).await.expect("a description");
    assert_eq!(info.tail, " SELECT 2");
    assert_eq!(info.parameters, [Some(":id".to_string()), None]);
    assert!(info.read_only);
    let column = &info.columns[0];
    assert_eq!(column.name, "x");
    assert_eq!(column.declared_type.as_deref(), Some("VARCHAR(20)"));
    assert_eq!(column.origin.as_deref(), Some("b"));
    assert_eq!(column.table.as_deref(), Some("t"));
    assert_eq!(info.columns[1].declared_type, None);
    for (sql, columns) in [
        ("INSERT INTO t(b) VALUES (?) RETURNING a", 1),
        ("CREATE TABLE u(x)", 0),
        ("DROP TABLE t", 0),
    ] {
        let info = session.describe(sql).await.expect(sql);
        assert_eq!((info.read_only, info.columns.len()), (false, columns), "{sql}");
    }
    assert!(session.describe("BEGIN").await.expect("a description").read_only);
    run(&session, &["BEGIN", "CREATE TABLE u(x)"]).await;
    assert_eq!(session.describe("SELECT * FROM u").await.expect("it sees it").columns.len(), 1);
    assert!(!session.describe("DROP TABLE u").await.expect("a description").read_only);
    let error = session.describe("SELECT nothing FROM u").await.expect_err("no such column");
    assert_eq!(error.kind(), ErrorKind::Sql);
    run(&session, &["ROLLBACK"]).await;
    assert_eq!(one(&session, "SELECT count(*) FROM t").await, 0.into());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_can_continue_from_the_index_of_another() {
    let cluster = Cluster::start().await;
    let nodes = &cluster.nodes;
    let session = nodes[0].session(SessionOptions::default()).expect("a session");
    run(&session, &["CREATE TABLE t(v)"]).await;
    for i in 0..20 {
        session.execute("INSERT INTO t VALUES (?)", params![i]).await.expect("a write");
        let after = SessionOptions { after: session.index(), ..SessionOptions::default() };
        let elsewhere = nodes[2].session(after).expect("a session");
        assert_eq!(one(&elsewhere, "SELECT max(v) FROM t").await, i.into());
    }
    // An index beyond the log only affects the session that asked for it.
    let timeout = Some(Duration::from_millis(100));
    let wrong = SessionOptions { after: u64::MAX, timeout, ..SessionOptions::default() };
    let wrong = nodes[0].session(wrong).expect("a session");
    let error = wrong.execute("SELECT 1", ()).await.expect_err("nothing is so new");
    assert_eq!(error.kind(), ErrorKind::Timeout);
    assert_eq!(one(&session, "SELECT count(*) FROM t").await, 20.into());
}

#[tokio::test(flavor = "multi_thread")]
async fn data_version_changes_with_what_others_write() {
    let (_dir, node) = standalone().await;
    let [session, other] = [(); 2].map(|()| node.session(SessionOptions::default()).unwrap());
    run(&other, &["CREATE TABLE t(v)"]).await;
    let mut seen = Vec::new();
    for _ in 0..20 {
        let version = one(&session, "PRAGMA data_version").await;
        assert_eq!(one(&session, "PRAGMA data_version").await, version);
        assert!(!seen.contains(&version), "{version:?} again");
        seen.push(version);
        run(&other, &["INSERT INTO t VALUES (1)"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_that_only_reads_refuses_writes() {
    let (_dir, node) = standalone().await;
    let session = node.session(SessionOptions::default()).expect("a session");
    run(&session, &["CREATE TABLE t(v)", "PRAGMA query_only = ON"]).await;
    let error = session.execute("INSERT INTO t VALUES (1)", ()).await.expect_err("it only reads");
    assert_eq!((error.code().as_str(), error.sqlite_code()), ("SQLITE_READONLY", Some(8)));
    let error = session.execute("PRAGMA user_version = 9", ()).await.expect_err("it only reads");
    assert_eq!(error.code().as_str(), "SQLITE_READONLY");
    assert_eq!(one(&session, "PRAGMA user_version").await, 0.into());
    run(&session, &["PRAGMA query_only = OFF", "INSERT INTO t VALUES (1)"]).await;
    session.close().await;
    let error = session.execute("SELECT 1", ()).await.expect_err("it is closed");
    assert_eq!(error.kind(), ErrorKind::Closed);
}

#[tokio::test(flavor = "multi_thread")]
async fn indirect_writes_in_a_transaction_count() {
    let cluster = Cluster::start().await;
    let nodes = &cluster.nodes;
    let session = nodes[1].session(SessionOptions::default()).expect("a session");
    run(
        &session,
        &[
            "CREATE TABLE log(name)",
            "CREATE TABLE t(a INTEGER PRIMARY KEY, b)",
            "INSERT INTO t VALUES (7, 1)",
            "BEGIN",
            "WITH q AS (SELECT 1) INSERT INTO log SELECT name FROM sqlite_master ORDER BY name",
            "COMMIT",
        ],
    )
    .await;
    assert_eq!(all(&session, "SELECT name FROM log").await, ["log".into(), "t".into()]);
    run(&session, &["INSERT INTO t VALUES (50, 2)", "BEGIN", "UPDATE t SET b = 3"]).await;
    run(&session, &["INSERT INTO log VALUES (last_insert_rowid())", "COMMIT"]).await;
    assert_eq!(
        one(&session, "SELECT max(name) FILTER (WHERE name > 0 AND name < 99) FROM log").await,
        50.into()
    );
    // EXPLAIN and WITH ... SELECT count as reads.
    run(
        &session,
        &["BEGIN", "EXPLAIN QUERY PLAN SELECT * FROM t", "COMMIT", "PRAGMA query_only = 1"],
    )
    .await;
    run(
        &session,
        &["BEGIN", "WITH a AS (SELECT replace('x', 'y', 'z')) SELECT * FROM a", "COMMIT"],
    )
    .await;
    equal_content(&nodes.iter().collect::<Vec<_>>()).await;
}

/// It is unknown whether an abandoned statement ran, so its transaction ends. The next statement
/// fails once instead of running in autocommit mode.
#[tokio::test(flavor = "multi_thread")]
async fn an_abandoned_statement_ends_its_transaction() {
    let (_dir, node) = standalone().await;
    let session = node.session(SessionOptions::default()).expect("a session");
    run(&session, &["CREATE TABLE t(v)", "BEGIN", "INSERT INTO t VALUES (1)"]).await;
    let long =
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n, t";
    let abandoned = session.execute(long, ());
    tokio::time::timeout(std::time::Duration::from_millis(100), abandoned)
        .await
        .expect_err("endless");
    assert!(session.in_transaction());
    let error = session.execute("INSERT INTO t VALUES (2)", ()).await.expect_err("it is told");
    assert_eq!(error.code().as_str(), "CANCELLED");
    assert!(!session.in_transaction());
    assert_eq!(one(&session, "SELECT count(*) FROM t").await, 0.into());
}

const ENDLESS: &str =
    "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n";

/// Continuing would commit the rest of the transaction without its start.
#[tokio::test(flavor = "multi_thread")]
async fn the_next_statement_after_an_abandoned_one_fails_once() {
    let (_dir, node) = standalone().await;
    let session = node.session(SessionOptions::default()).expect("a session");
    run(&session, &["CREATE TABLE t(v)"]).await;
    for next in
        ["SELECT 1", "PRAGMA foreign_keys", "SAVEPOINT x", "INSERT INTO t VALUES (2)", "COMMIT"]
    {
        run(&session, &["BEGIN", "INSERT INTO t VALUES (1)"]).await;
        let waited = Duration::from_millis(50);
        assert!(tokio::time::timeout(waited, session.execute(ENDLESS, ())).await.is_err());
        assert!(session.in_transaction(), "nobody was told");
        let error = session.execute(next, ()).await.expect_err(next);
        assert_eq!(error.code().as_str(), "CANCELLED", "{next}: {error}");
        assert!(!session.in_transaction());
    }
    run(&session, &["BEGIN", "INSERT INTO t VALUES (1)"]).await;
    assert!(
        tokio::time::timeout(Duration::from_millis(50), session.execute(ENDLESS, ()))
            .await
            .is_err()
    );
    run(&session, &["ROLLBACK"]).await;
    assert_eq!(one(&session, "SELECT count(*) FROM t").await, 0.into());
}

/// A common SQLite idiom for "update or insert".
#[tokio::test(flavor = "multi_thread")]
async fn a_write_sees_the_previous_change_count() {
    let (_dir, node) = standalone().await;
    let session = node.session(SessionOptions::default()).expect("a session");
    run(&session, &["CREATE TABLE t(id INTEGER PRIMARY KEY, v)", "INSERT INTO t VALUES (7, 0)"])
        .await;
    let upsert =
        ["UPDATE t SET v = v + 1 WHERE id = 7", "INSERT INTO t SELECT 7, 0 WHERE Changes ( ) = 0"];
    run(&session, &upsert).await;
    run(&session, &["UPDATE t SET v = v + 1 WHERE id = 8", "BEGIN"]).await;
    run(&session, &["INSERT INTO t SELECT 8, 0 WHERE changes()=0", "COMMIT"]).await;
    run(&session, &["BEGIN", upsert[0], upsert[1], "COMMIT"]).await;
    assert_eq!(
        all(&session, "SELECT id * 10 + v FROM t ORDER BY id").await,
        [72.into(), 80.into()]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn closing_a_session_does_not_wait_for_what_it_reads() {
    let dir = tempfile::tempdir().expect("a directory");
    let config = super::config(dir.path()).timeout(ENDLESS_TIMEOUT);
    let node = Node::open(config).await.expect("it opens");
    for begin in [None, Some("BEGIN")] {
        let session = node.session(SessionOptions::default()).expect("a session");
        if let Some(begin) = begin {
            run(&session, &[begin]).await;
        }
        let mut reads = Box::pin(session.execute(ENDLESS, ()));
        // One poll is not enough to start it: the transaction's timer may briefly hold the
        // connection.
        assert!(tokio::time::timeout(Duration::from_millis(300), &mut reads).await.is_err());
        let both = futures_util::future::join(reads, session.close());
        let (read, ()) = without_waiting(both).await;
        assert_eq!(read.unwrap_err().code().as_str(), "CANCELLED");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_can_opt_in_to_reading_invalid_utf8() {
    const SQL: &str = "SELECT CAST(x'61ff' AS TEXT)";
    let (_dir, node) = standalone().await;
    let lossy = SessionOptions { lossy_text: true, ..SessionOptions::default() };
    let session = node.session(lossy).expect("a session");
    assert!(session.try_query_blocking(&SQL.into(), Cancel::new()).expect(SQL).is_none());
    assert_eq!(one(&session, SQL).await, "a\u{fffd}".into());
    assert_eq!(node.query(SQL, ()).await.expect_err(SQL).code().as_str(), "SQL_INVALID_UTF8");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_that_has_attached_another_database_of_the_node_closes() {
    let (_dir, node) = standalone().await;
    node.create_database("other", None).await.expect("a database");
    let other = node.database("other").await.expect("it exists");
    other.execute("CREATE TABLE t AS SELECT 7 AS a", ()).await.expect("a table");
    let files = other.query("PRAGMA database_list", ()).await.expect("its file");
    let file = files.values()[0][2].as_str().expect("a path");
    let attach = format!("ATTACH '{file}' AS other");
    for last in [&[][..], &["BEGIN", "SELECT * FROM other.t"], &["BEGIN", "DELETE FROM other.t"]] {
        let session = node.session(SessionOptions::default()).expect("a session");
        run(&session, &["ATTACH ':memory:' AS plain", &attach]).await;
        assert_eq!(one(&session, "SELECT a FROM other.t").await, Value::Integer(7));
        run(&session, last).await;
        session.close().await;
    }
    let script = format!("{attach}; CREATE TABLE copy AS SELECT * FROM other.t");
    node.execute_script(script, Default::default()).await.expect("a script ends too");
    let updated = other.execute("UPDATE t SET a = 8", ()).await.expect("no lock is left");
    assert_eq!(updated.rows_affected, 1);
    node.close().await.expect("it closes");
}
