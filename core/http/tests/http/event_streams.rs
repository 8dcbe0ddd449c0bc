//! Feeds and live queries as server-sent events.

use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde_json::{Value, json};

use crate::operations::assert_documented;
use crate::support::{Request, Server, encode, in_time};

const CHANGES: &str = "/api/feeds/f/changes";

pub struct Events {
    body: Incoming,
    buffer: String,
}

#[derive(Debug)]
pub struct Event {
    name: String,
    id: String,
    pub data: Value,
}

impl Events {
    pub async fn open(request: Request) -> Events {
        let response = request.stream().await;
        assert_eq!(response.status(), 200);
        assert_eq!(response.headers()["content-type"], "text/event-stream");
        Events { body: response.into_body(), buffer: String::new() }
    }

    /// The next event, or `None` if the response ended normally.
    async fn next(&mut self) -> Option<Event> {
        loop {
            let Some(end) = self.buffer.find("\n\n") else {
                let chunk = self.body.frame().await?.unwrap().into_data().unwrap();
                self.buffer.push_str(std::str::from_utf8(&chunk).unwrap());
                continue;
            };
            let text: String = self.buffer.drain(..end + 2).collect();
            let field = |name: &str| {
                text.lines().find_map(|line| line.strip_prefix(name)).map(str::to_owned)
            };
            if let Some(name) = field("event: ") {
                let data = field("data: ").unwrap().parse().unwrap();
                return Some(Event { name, id: field("id: ").unwrap_or_default(), data });
            }
        }
    }

    pub async fn expect(&mut self, name: &str) -> Event {
        let event = in_time(self.next()).await.unwrap();
        assert_eq!(event.name, name, "{event:?}");
        event
    }

    async fn expect_end(&mut self) {
        let event = in_time(self.next()).await;
        assert!(event.is_none(), "{event:?}");
    }
}

async fn execute(server: &Server, sql: &str) {
    server.node.execute(sql, ()).await.unwrap();
}

/// Creates the table `t` and the feed `f`, and inserts each value in its own transaction.
async fn create_feed(server: &Server, values: &[&str]) {
    execute(server, "CREATE TABLE t(a)").await;
    let reply = server.request("PUT", "/api/feeds/f").json(json!({ "tables": ["t"] })).send().await;
    assert_eq!(reply.status, 200, "{reply:?}");
    for value in values {
        execute(server, &format!("INSERT INTO t VALUES ({value})")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn streaming_a_feed_writes_nothing() {
    let server = Server::start().await;
    create_feed(&server, &["9007199254740993", "'a' || char(10, 10, 13)"]).await;
    let before = server.node.status().unwrap().last_log_index;

    let mut events = Events::open(server.request("GET", &format!("{CHANGES}?exact"))).await;
    let commit = events.expect("commit").await.data;
    assert_eq!(commit["changes"][0]["after"], json!([{ "integer": "9007199254740993" }]));
    assert_documented(&server, "Commit", &commit).await;
    assert_documented(&server, "Change", &commit["changes"][0]).await;
    assert_eq!(events.expect("commit").await.data["changes"][0]["after"], json!(["a\n\n\r"]));

    assert_eq!(server.node.status().unwrap().last_log_index, before);
    let listed = server.get("/api/feeds").await.json();
    assert_eq!(listed["feeds"][0]["lag"], 2);
    assert_documented(&server, "FeedInfo", &listed["feeds"][0]).await;

    assert_eq!(server.request("DELETE", "/api/feeds/f").send().await.status, 200);
    assert_eq!(events.expect("failure").await.data["code"], "CONFIG_FEED_UNKNOWN");
    events.expect_end().await;
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_feed_fails_writes_unless_it_is_lossy() {
    let server = Server::start().await;
    execute(&server, "CREATE TABLE t(a)").await;
    let insert = async |length: usize| {
        server.post("/db/execute", json!([["INSERT INTO t VALUES (?)", "x".repeat(length)]])).await
    };
    for (path, options) in [
        ("/api/feeds/a", json!({ "max_bytes": 1, "lossy": true })),
        ("/api/feeds/b", json!({ "max_bytes": 1000 })),
    ] {
        assert_eq!(server.request("PUT", path).json(options).send().await.status, 200);
        assert_eq!(insert(600).await.json()["results"][0]["rows_affected"], 1);
    }
    assert_eq!(insert(600).await.status, 503);
    // This one can never fit, so clients must not send it again.
    assert_eq!(insert(2000).await.json()["results"][0]["code"], "BUSY_FEED_FULL");
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_commits_are_skipped_only_on_request() {
    let server = Server::start().await;
    create_feed(&server, &["1", "2", "3"]).await;
    assert_eq!(server.post("/api/feeds/f/ack", json!({ "position": 2 })).await.status, 200);
    for flags in ["after=0", "after=4", "after=4&skip", "after=first"] {
        assert_eq!(server.get(&format!("{CHANGES}?{flags}")).await.status, 400, "{flags}");
    }
    let mut events = Events::open(server.request("GET", &format!("{CHANGES}?after=0&skip"))).await;
    assert_eq!(events.expect("skipped").await.data, json!({ "from": 1, "to": 2 }));
    assert_eq!(events.expect("commit").await.id, "3");

    let mut events = Events::open(server.request("GET", CHANGES)).await;
    assert_eq!(events.expect("commit").await.id, "3");
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_feed_resumes_on_another_node_after_the_leader_closes() {
    let mut servers = Server::cluster(3).await;
    let leader = servers.remove(0);
    create_feed(&leader, &["'first'"]).await;
    let mut events = Events::open(leader.request("GET", CHANGES)).await;
    let last = events.expect("commit").await;
    leader.close().await;
    events.expect_end().await;

    execute(&servers[0], "INSERT INTO t VALUES ('missed')").await;
    // A browser repeats the original URL, so the header must override `after`.
    let request = servers[1].request("GET", &format!("{CHANGES}?after=0"));
    let mut events = Events::open(request.header("last-event-id", &last.id)).await;
    execute(&servers[0], "INSERT INTO t VALUES ('live')").await;
    for value in ["missed", "live"] {
        assert_eq!(events.expect("commit").await.data["changes"][0]["after"][0], value);
    }
    for server in servers {
        server.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn webhooks_need_the_permission_all() {
    let users = json!([
        { "username": "app", "password": "pw", "perms": ["query", "execute"] },
        { "username": "admin", "password": "pw", "perms": ["all"] },
    ]);
    let server = Server::with_users(&users.to_string(), |config| config).await;
    let webhook = json!({ "webhook": { "url": "http://127.0.0.1:1/" } });
    let ack = json!({ "position": 0 });
    for (user, method, path, body, status, feeds) in [
        ("app:pw", "PUT", "/api/feeds/w", &webhook, 400, 0),
        ("app:pw", "PUT", "/api/webhooks/w", &webhook, 401, 0),
        ("admin:pw", "PUT", "/api/webhooks/w", &webhook, 200, 1),
        ("app:pw", "POST", "/api/feeds/w/ack", &ack, 400, 1),
        ("app:pw", "DELETE", "/api/feeds/w", &Value::Null, 400, 1),
        ("admin:pw", "DELETE", "/api/webhooks/w", &Value::Null, 200, 0),
    ] {
        let reply = server.request(method, path).user(user).json(body.clone()).send().await;
        assert_eq!(reply.status, status, "{user} {method} {path}: {reply:?}");
        assert_eq!(server.node.feeds().await.unwrap().len(), feeds);
    }
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_live_query_resumes_and_outlasts_an_error() {
    let server = Server::start().await;
    execute(&server, "CREATE TABLE t AS SELECT 1 AS a").await;
    let watch = || server.request("GET", &format!("/api/watch?q={}", encode("SELECT a FROM t")));
    let first = Events::open(watch()).await.expect("rows").await;
    assert_eq!(first.data, json!({ "columns": ["a"], "values": [[1]] }));

    // The result that the client has is not sent again, unless another came in between.
    let mut events = Events::open(watch().header("last-event-id", &first.id)).await;
    for value in [2, 1] {
        execute(&server, &format!("UPDATE t SET a = {value}")).await;
        assert_eq!(events.expect("rows").await.data["values"], json!([[value]]));
    }
    execute(&server, "DROP TABLE t").await;
    assert_eq!(events.expect("failure").await.data["error"], "no such table: t");
    execute(&server, "CREATE TABLE t(a)").await;
    assert_eq!(events.expect("rows").await.data["values"], json!([]));
    server.close().await;
    events.expect_end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_live_query_takes_parameters_and_cannot_write() {
    let server = Server::start().await;
    execute(&server, "CREATE TABLE t AS SELECT column1 AS a FROM (VALUES (1), (2), (3))").await;
    for body in [json!(["DELETE FROM t RETURNING a"]), json!(["SELECT 1", "SELECT 2"])] {
        assert_eq!(server.post("/api/watch", body).await.status, 400);
    }
    let request = server.request("POST", "/api/watch?max_rows=1");
    let request = request.json(json!([["SELECT a FROM t WHERE a > ? ORDER BY a", 1]]));
    let rows = Events::open(request).await.expect("rows").await.data;
    assert_eq!(rows, json!({ "columns": ["a"], "values": [[2]], "truncated": true }));
    server.close().await;
}
