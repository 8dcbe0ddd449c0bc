//! Downloading and loading backups.

use quorumlite::{Backups, Value};
use serde_json::json;
use tokio::io::AsyncWriteExt;

use crate::operations::assert_documented;
use crate::support::{Reply, Server, eventually, read_until_closed};

async fn upload(server: &Server, path: &str, body: impl Into<Vec<u8>>) -> Reply {
    server.request("POST", path).body(body).send().await
}

async fn tables(server: &Server) -> Vec<String> {
    let rows = server.node.query("SELECT name FROM sqlite_master ORDER BY 1", ()).await.unwrap();
    rows.iter().map(|row| row[0].as_str().unwrap().to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_replaces_the_database_and_a_script_adds_to_it() {
    let server = Server::start().await;
    server.node.execute("CREATE TABLE t AS SELECT 7 AS a", ()).await.unwrap();
    for (flags, path, expected) in [
        ("fmt=delete", "/boot", vec!["t"]),
        ("vacuum&compress", "/db/load", vec!["t"]),
        ("fmt=sql&compress", "/db/load", vec!["old", "t"]),
    ] {
        let backup = server.get(&format!("/db/backup?{flags}")).await.body;
        assert_eq!(backup.starts_with(&[0x1f, 0x8b]), flags.contains("compress"));
        server.node.execute("ALTER TABLE t RENAME TO old", ()).await.unwrap();
        let reply = upload(&server, path, backup).await;
        assert_eq!(reply.status, 200, "{reply:?}");
        assert_eq!(tables(&server).await, expected, "{flags}");
        let rows = server.node.query("SELECT a FROM t", ()).await.unwrap();
        assert_eq!(rows.values(), [[Value::Integer(7)]]);
    }
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_transfer_a_file_of_several_chunks() {
    let servers = Server::cluster(3).await;
    let leader = &servers[0].node;
    leader.execute("CREATE TABLE t AS SELECT zeroblob(3000000) AS a", ()).await.unwrap();
    let backup = servers[1].get("/db/backup").await.body;
    leader.execute("DROP TABLE t", ()).await.unwrap();
    assert_eq!(upload(&servers[2], "/db/load", backup).await.json(), json!({ "results": [] }));
    for server in &servers {
        assert_eq!(server.get("/readyz?sync").await.status, 200);
        let rows = server.node.query("SELECT length(a) FROM t", ()).await.unwrap();
        assert_eq!(rows.values(), [[Value::Integer(3_000_000)]]);
    }
    for server in servers {
        server.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_or_incomplete_upload_changes_nothing() {
    let server = Server::start().await;
    server.node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    assert_eq!(upload(&server, "/boot", "").await.status, 400);
    assert_eq!(upload(&server, "/boot", "DROP TABLE t;").await.status, 400);
    let backup = server.get("/db/backup?compress").await.body;
    assert_eq!(upload(&server, "/db/load", &backup[..backup.len() - 4]).await.status, 400);

    let head = format!("POST /db/load HTTP/1.1\r\nHost: {}\r\n", server.address());
    let mut connection = server.connect(head + "Content-Length: 99\r\n\r\nDROP TABLE t;\n").await;
    connection.shutdown().await.unwrap();
    assert!(!read_until_closed(connection).await.contains("200 OK"));
    assert_eq!(tables(&server).await, ["t"]);
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_script_reports_the_line_and_what_was_applied() {
    let server = Server::start().await;
    let script = "BEGIN; CREATE TABLE t(a); COMMIT;\nCREATE TABLE t(a);";
    let reply = upload(&server, "/db/load", script).await;
    let expected = json!({
        "error": "table t already exists",
        "error_v2": {"message": "table t already exists", "sqlite": {"code": 1, "extended_code": 1}},
        "code": "SQLITE_ERROR",
        "detail": "line 2: table t already exists: the transactions before it are applied",
    });
    assert_eq!((reply.status, reply.json()), (200, json!({ "results": [expected] })));
    assert_eq!(tables(&server).await, ["t"]);
    server.close().await;
}

/// rqlite writes the tables in alphabetical order.
#[tokio::test(flavor = "multi_thread")]
async fn a_dump_may_set_a_sequence_before_it_creates_the_table() {
    for earlier in ["", "CREATE TABLE a(id INTEGER PRIMARY KEY AUTOINCREMENT);"] {
        let server = Server::start().await;
        let dump = format!(
            r#"PRAGMA foreign_keys=OFF;
            BEGIN TRANSACTION;
            {earlier}
            DELETE FROM "sqlite_sequence";
            INSERT INTO "sqlite_sequence" VALUES('t',7);
            CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT);
            INSERT INTO "t" VALUES(3);
            COMMIT;"#
        );
        let answer = upload(&server, "/db/load", dump).await.json();
        assert!(answer["results"][0]["error"].is_null(), "{answer}");
        let next = server.node.execute("INSERT INTO t DEFAULT VALUES", ()).await.unwrap();
        assert_eq!(next.last_insert_rowid, 8);
        assert_eq!(tables(&server).await.len(), 2 + usize::from(!earlier.is_empty()));
        server.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_load_warns_about_foreign_keys() {
    let server = Server::start().await;
    let script = "CREATE TABLE t(id INTEGER PRIMARY KEY, parent REFERENCES t)";
    let answer = upload(&server, "/db/load", script).await.json();
    assert!(answer["warnings"][0].as_str().unwrap().contains("rqlite_defaults"), "{answer}");
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn health_shows_how_far_the_store_can_restore() {
    let server = Server::start().await;
    assert_eq!(server.get("/api/backups").await.json()["enabled"], false);
    server.close().await;

    let store = tempfile::tempdir().unwrap();
    let backups = Backups::new(store.path().to_str().unwrap());
    let server = Server::with(|config| config.backups(backups)).await;
    let index = server.node.execute("CREATE TABLE t(a)", ()).await.unwrap().index;
    eventually("the write is stored", async || {
        server.get("/api/backups").await.json()["backups"][0]["last_index"].as_u64() >= Some(index)
    })
    .await;
    let health = server.get("/api/backups").await.json();
    assert!(health["enabled"] == true && health["error"].is_null(), "{health}");
    assert_documented(&server, "Backups", &health).await;
    assert_documented(&server, "StoredBackup", &health["backups"][0]).await;
    server.close().await;
}
