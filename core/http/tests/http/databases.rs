//! The flag `db`, on a node that has several databases.

use quorumlite::tool::files::{Mount, Places, set_places};
use quorumlite::{BackupOptions, Config, Node};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::event_streams::Events;
use crate::support::Server;

const READ: &str = "q=SELECT+a+FROM+t";

/// A node without `main`, whose databases `a.db` and `b.db` have their name in the table `t`.
async fn start() -> (Server, TempDir) {
    let folder = tempfile::tempdir().unwrap();
    for name in ["a.db", "b.db"] {
        let source = Node::open(Config::new(":memory:")).await.unwrap();
        source.execute(format!("CREATE TABLE t AS SELECT '{name}' AS a"), ()).await.unwrap();
        source.backup(folder.path().join(name), BackupOptions::default()).await.unwrap();
        source.close().await.unwrap();
    }
    let places = set_places(Places::parse(&[folder.path().to_owned()]).unwrap()).unwrap();
    let server = Server::with(|_| Config::new(places.dir()).http("127.0.0.1:0")).await;
    let adopt = move || Mount::open(places.dir())?.adopt_files();
    tokio::task::spawn_blocking(adopt).await.unwrap().unwrap();
    (server, folder)
}

async fn values(server: &Server, database: &str) -> Value {
    server.get(&format!("/db/query?db={database}&{READ}")).await.json()["results"][0]["values"]
        .take()
}

async fn names(server: &Server) -> Value {
    server.get("/api/databases").await.json()["databases"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_uses_the_chosen_database() {
    let (server, _folder) = start().await;
    assert_eq!(server.request("PUT", "/api/feeds/f?db=b.db").send().await.status, 200);
    let mut changes = Events::open(server.request("GET", "/api/feeds/f/changes?db=b.db")).await;
    let mut rows = Events::open(server.request("GET", &format!("/api/watch?db=b.db&{READ}"))).await;
    assert_eq!(rows.expect("rows").await.data["values"], json!([["b.db"]]));

    server.post("/db/execute?db=a.db", json!(["UPDATE t SET a = 1"])).await;
    server.post("/db/request?db=b.db", json!(["BEGIN", "UPDATE t SET a = 2", "COMMIT"])).await;
    assert_eq!(
        [values(&server, "a.db").await, values(&server, "b.db").await],
        [json!([[1]]), json!([[2]])]
    );
    assert_eq!(rows.expect("rows").await.data["values"], json!([[2]]));
    assert_eq!(changes.expect("commit").await.data["changes"][0]["after"], json!([2]));
    assert_eq!(server.post("/api/feeds/f/ack?db=b.db", json!({ "position": 1 })).await.status, 200);
    assert_eq!(server.request("DELETE", "/api/feeds/f?db=b.db").send().await.status, 200);

    let backup = server.get("/db/backup?db=b.db").await.body;
    assert_eq!(server.request("POST", "/db/load?db=a.db").body(backup).send().await.status, 200);
    server.request("POST", "/db/load?db=b.db").body("UPDATE t SET a = 3").send().await;
    assert_eq!(
        [values(&server, "a.db").await, values(&server, "b.db").await],
        [json!([[2]]), json!([[3]])]
    );
    assert_eq!(names(&server).await, json!(["a.db", "b.db"]));
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_main_alone_must_be_asked_for() {
    let (server, _folder) = start().await;
    server.post("/db/execute?db=main", json!(["CREATE TABLE t(a)"])).await;
    let refused = server.get("/db/backup").await;
    assert!(refused.status == 400 && refused.text().contains("db=NAME"), "{refused:?}");
    assert_eq!(server.get("/db/backup?db=main").await.status, 200);
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_or_forgotten_name_creates_nothing() {
    let (server, folder) = start().await;
    let create = "CREATE TABLE t AS SELECT 7 AS a";
    for flag in ["", "db=", "db=c.db", "db=../c.db"] {
        for route in [
            "POST /db/execute",
            "POST /db/load",
            "GET /db/query",
            "GET /db/backup",
            "GET /api/watch",
            "PUT /api/feeds/f",
        ] {
            let (method, path) = route.split_once(' ').unwrap();
            let request = server.request(method, &format!("{path}?{flag}&{READ}"));
            let reply = request
                .header("content-type", "text/plain")
                .body(if method == "POST" { create } else { "" })
                .send()
                .await;
            let outcome = (reply.status, reply.header("x-quorumlite-code"));
            assert_eq!(outcome, (400, Some("CONFIG_DATABASE_UNKNOWN")), "{route}?{flag}");
            assert!(!flag.is_empty() || reply.text().contains("db=NAME"), "{reply:?}");
        }
    }
    assert_eq!(names(&server).await, json!(["a.db", "b.db"]));
    assert!(!folder.path().join("c.db").exists());

    server.post("/db/execute?db=main", json!([create])).await;
    assert_eq!(
        server.get(&format!("/db/query?{READ}")).await.json()["results"][0]["values"],
        json!([[7]])
    );
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mistyped_flag_changes_nothing() {
    let (server, _folder) = start().await;
    for flags in ["db=a.db&database=b.db", "db=a.db&transacton"] {
        let reply = server.post(&format!("/db/execute?{flags}"), json!(["DELETE FROM t"])).await;
        assert_eq!(reply.status, 400);
        assert!(reply.text().contains("is not a flag"), "{reply:?}");
    }
    assert_eq!(server.get(&format!("/db/query?db=a.db&levl=none&{READ}")).await.status, 400);
    assert_eq!(values(&server, "a.db&norwrandom").await, json!([["a.db"]]));
    server.close().await;
}
