//! Every route against every permission.

use std::collections::BTreeSet;

use http_body_util::BodyExt;
use serde_json::{Value, json};

use crate::support::{Server, encode, in_time};

const PERMISSIONS: &str = "query execute status ready ui remove backup load snapshot leader-ops join promote demote optimize";
/// Users who must not be able to change anything.
const READ_ONLY: [&str; 2] = ["query", "query status ready ui backup"];

/// The required permissions with their routes, written independently of the server's table.
const EXPECTED: &[(&str, &[&str])] = &[
    ("", &["GET /", "GET /console"]),
    ("ui", &["GET /console/", "GET /console/{file}", "GET /api/session"]),
    ("ready", &["GET /readyz"]),
    ("query", &["GET /db/query", "POST /db/query", "GET /db/sql", "POST /db/sql"]),
    ("query", &["GET /api/watch", "POST /api/watch", "GET /api/feeds/{name}/changes"]),
    ("query", &["GET /api/databases"]),
    ("execute", &["POST /db/execute"]),
    ("query execute", &["POST /db/request", "POST /api/feeds/{name}/ack"]),
    ("query execute", &["PUT /api/feeds/{name}", "DELETE /api/feeds/{name}"]),
    ("status", &["GET /status", "GET /nodes", "GET /metrics", "GET /openapi.json"]),
    ("status", &["GET /api/status", "GET /api/backups", "GET /api/feeds"]),
    ("backup", &["GET /db/backup"]),
    ("load", &["POST /db/load", "POST /boot"]),
    ("snapshot", &["POST /snapshot", "POST /reap"]),
    ("leader-ops", &["GET /leader", "POST /leader"]),
    ("promote", &["POST /promote"]),
    ("demote", &["POST /demote"]),
    ("optimize", &["POST /db/optimize"]),
    ("remove", &["DELETE /remove"]),
    ("all", &["POST /api/members/{id}/promote", "POST /api/members/{id}/demote"]),
    ("all", &["PUT /api/webhooks/{name}", "DELETE /api/webhooks/{name}"]),
    ("all", &["POST /api/webhooks/{name}/resume"]),
    ("all", &["PUT /api/databases/{name}", "DELETE /api/databases/{name}"]),
    ("all", &["GET /api/tokens", "POST /api/tokens/{name}", "DELETE /api/tokens/{name}"]),
    ("all", &["PATCH /api/tokens/{name}"]),
];

fn expected() -> impl Iterator<Item = (&'static str, &'static str)> {
    EXPECTED
        .iter()
        .flat_map(|&(required, routes)| routes.iter().map(move |&route| (route, required)))
}

/// A node with one row, and users whose names are their permissions.
async fn start(users: &[&str]) -> Server {
    let users = users.iter().map(|name| {
        let permissions: Vec<_> = name.split(' ').collect();
        json!({"username": name, "password": "pw", "perms": permissions})
    });
    let server = Server::with_users(&users.collect::<Value>().to_string(), |config| config).await;
    server.node.execute_batch(["CREATE TABLE t(a)", "INSERT INTO t VALUES (1)"]).await.unwrap();
    server
}

/// The rows, and the index of a new empty write. Any other change would also take a log index.
async fn state(server: &Server) -> (Vec<Vec<quorumlite::Value>>, u64) {
    let rows = server.node.query("SELECT a FROM t", ()).await.unwrap().into_values();
    (rows, server.node.execute("DELETE FROM t WHERE 0", ()).await.unwrap().index)
}

/// Sends `sql`, or another change that suits the route, and returns the status.
async fn attempt(server: &Server, user: &str, route: &str, sql: &str, flags: &str) -> u16 {
    let (method, path) = route.split_once(' ').unwrap();
    let path = path.replace(['{', '}'], "");
    let mut request = server.request(method, &format!("{path}?{flags}&q={}", encode(sql)));
    if !user.is_empty() {
        request = request.user(&format!("{user}:pw"));
    }
    let request = match (method, path.as_str()) {
        ("GET" | "HEAD", _) => request,
        ("PUT", _) => request.json(json!({})),
        (_, "/db/load") => request.header("content-type", "text/plain").body(sql),
        (_, "/remove" | "/leader" | "/promote" | "/demote") => request.json(json!({"id": "n2"})),
        _ => request.json(json!([sql])),
    };
    let (head, body) = request.stream().await.into_parts();
    if head.headers.get("content-type").is_none_or(|kind| kind != "text/event-stream") {
        in_time(body.collect()).await.unwrap();
    }
    head.status.as_u16()
}

#[test]
fn the_route_table_and_the_openapi_document_match_the_expected_routes() {
    let routes = quorumlite_http::route_list();
    let served: BTreeSet<_> =
        routes.iter().map(|(method, path)| format!("{method} {path}")).collect();
    assert_eq!(served, expected().map(|(route, _)| route.to_owned()).collect::<BTreeSet<_>>());

    let openapi: Value = serde_json::from_str(include_str!("../../src/openapi.json")).unwrap();
    let mut documented = BTreeSet::new();
    for (path, operations) in openapi["paths"].as_object().unwrap() {
        for (method, operation) in operations.as_object().unwrap() {
            if method != "parameters" {
                let names: Vec<String> =
                    serde_json::from_value(operation["x-permission"].clone()).unwrap();
                documented.insert(format!("{} {path}: {}", method.to_uppercase(), names.join(" ")));
            }
        }
    }
    let api = expected().filter(|(_, required)| !["", "ui"].contains(required));
    let api: BTreeSet<_> = api.map(|(route, required)| format!("{route}: {required}")).collect();
    assert_eq!(documented, api);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_route_requires_exactly_its_permissions() {
    let mut users: Vec<&str> = PERMISSIONS.split(' ').collect();
    users.extend(["query execute", PERMISSIONS, "all"]);
    let server = start(&users).await;
    users.push("");
    let cases = users.iter().flat_map(|&user| expected().map(move |route| (user, route)));
    let (allowed, refused): (Vec<_>, Vec<_>) = cases.partition(|&(user, (_, required))| {
        let has = |name: &str| user.split(' ').any(|held| held == name || held == "all");
        required.split_whitespace().all(has)
    });
    let sql = "INSERT INTO t VALUES (2)";

    let (rows, index) = state(&server).await;
    for (user, (route, _)) in refused {
        assert_eq!(attempt(&server, user, route, sql, "").await, 401, "{user:?}: {route}");
    }
    assert_eq!(attempt(&server, "", "HEAD /db/backup", sql, "").await, 401);
    assert_eq!(state(&server).await, (rows.clone(), index + 1));

    for (user, (route, _)) in allowed {
        let status = attempt(&server, user, route, sql, "").await;
        assert!(![401, 403, 405].contains(&status), "{user:?}: {route}: {status}");
    }
    assert_ne!(state(&server).await.0, rows);
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_user_changes_nothing_by_any_route() {
    let server = start(&READ_ONLY).await;
    let (rows, index) = state(&server).await;
    for (route, _) in expected() {
        attempt(&server, READ_ONLY[1], route, "DELETE FROM t", "").await;
    }
    for sql in [
        "DELETE FROM t RETURNING a",
        "WITH x AS (SELECT 1) DELETE FROM t",
        "SELECT 1; DROP TABLE t",
        "BEGIN IMMEDIATE; DELETE FROM t; COMMIT",
        "PRAGMA query_only = OFF; DELETE FROM t",
        "PRAGMA user_version = 7",
        "PRAGMA auto_vacuum = FULL",
        "PRAGMA incremental_vacuum",
        "PRAGMA optimize = 0x10002",
        "VACUUM",
        "CREATE TABLE u(a)",
        "ANALYZE",
    ] {
        for (route, _) in expected().filter(|(_, required)| *required == "query") {
            for flags in
                ["level=none", "transaction", "queue&wait", "db=main&exact&qualify_columns"]
            {
                assert_ne!(attempt(&server, READ_ONLY[0], route, sql, flags).await, 401);
            }
        }
    }
    assert_eq!(state(&server).await, (rows, index + 1));
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_with_databases_reaches_no_others() {
    let users =
        json!([{"username": "ann", "password": "pw", "perms": ["all"], "databases": ["ann/*"]}]);
    let server = Server::with_users(&users.to_string(), |config| config).await;
    server.node.execute_batch(["CREATE TABLE t(a)", "INSERT INTO t VALUES (1)"]).await.unwrap();
    for name in ["ann/notes", "bob/notes"] {
        let database = server.node.create_database(name, None).await.unwrap();
        database.execute(format!("CREATE TABLE t AS SELECT 'of {name}' AS a"), ()).await.unwrap();
    }
    let (rows, index) = state(&server).await;
    let sql = "INSERT INTO t VALUES (2)";
    let is_public = |required| ["", "ui", "ready"].contains(&required);
    let routes = || {
        expected()
            .filter(|&(route, required)| !is_public(required) && route != "GET /api/databases")
    };
    for (route, _) in routes() {
        for flags in ["", "db=main", "db=bob/notes", "db=missing", "db=bob%2Fnotes&db=ann/notes"] {
            assert_eq!(attempt(&server, "ann", route, sql, flags).await, 401, "{route}?{flags}");
        }
    }
    assert_eq!(state(&server).await, (rows, index + 1));
    for (route, required) in routes() {
        let is_on_database =
            ["query", "execute", "query execute", "backup", "load", "optimize"].contains(&required);
        let status = attempt(&server, "ann", route, sql, "db=ann/notes").await;
        assert_eq!(status != 401, is_on_database, "{route}: {status}");
    }
    let list = server.request("GET", "/api/databases").user("ann:pw").send().await;
    assert_eq!(list.json(), json!({"databases": ["ann/notes"]}));

    // Neither a name nor SQL leads from one database to another.
    assert_eq!(
        attempt(&server, "ann", "GET /db/query", "SELECT 1", "db=ann/../bob/notes").await,
        400
    );
    let file = server.node.database("bob/notes").await.unwrap();
    let file = file.query("SELECT file FROM pragma_database_list", ()).await.unwrap();
    let (file,): (String,) = file.deserialize().unwrap().remove(0);
    let attach = format!("ATTACH '{file}' AS bob");
    let copy = "INSERT INTO main.t SELECT a FROM bob.t";
    for (path, body) in [
        ("/db/execute?db=ann/notes", json!([attach, copy]).to_string()),
        ("/db/request?db=ann/notes&transaction", json!([attach, copy]).to_string()),
        (
            "/db/request?db=ann/notes",
            json!([format!("{attach}; BEGIN; {copy}; COMMIT")]).to_string(),
        ),
        ("/db/load?db=ann/notes", format!("{attach}; {copy};")),
    ] {
        server.request("POST", path).user("ann:pw").body(body).send().await;
    }
    let ann = server.node.database("ann/notes").await.unwrap();
    assert!(ann.query("SELECT a FROM t WHERE a LIKE '%bob%'", ()).await.unwrap().is_empty());
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_feed_of_main_does_not_lead_a_limited_user_to_other_databases() {
    let users = json!([
        {"username": "ann", "password": "pw", "perms": ["all"], "databases": ["main"]},
        {"username": "root", "password": "pw", "perms": ["query", "execute"]},
    ]);
    let server = Server::with_users(&users.to_string(), |config| config).await;
    server.node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let request = |user: &str, method: &str, path: &str| {
        server.request(method, &format!("/api/feeds/f{path}")).user(&format!("{user}:pw"))
    };
    let definition = json!({"databases": ["bob/*"]}).to_string();
    assert_eq!(request("root", "PUT", "").body(definition.clone()).send().await.status, 200);
    let bob = server.node.create_database("bob/notes", None).await.unwrap();
    bob.execute("CREATE TABLE t(a)", ()).await.unwrap();

    for (method, path, body) in [
        ("PUT", "", definition),
        ("GET", "/changes?after=0", String::new()),
        ("POST", "/ack", json!({"position": 1}).to_string()),
        ("DELETE", "", String::new()),
    ] {
        let reply = request("ann", method, path).body(body).send().await;
        assert_eq!(reply.header("x-quorumlite-code"), Some("FORBIDDEN_DATABASE"), "{method}");
    }
    let mut changes = crate::event_streams::Events::open(request("root", "GET", "/changes")).await;
    assert_eq!(changes.expect("commit").await.data["database"], "bob/notes");
    server.close().await;
}
