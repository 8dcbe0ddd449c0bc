//! Status, readiness, leadership and membership.

use serde_json::{Value, json};

use crate::support::{Server, eventually};

/// Checks that `value` has every property that the OpenAPI document gives `schema`.
pub async fn assert_documented(server: &Server, schema: &str, value: &Value) {
    let document = server.get("/openapi.json").await.json();
    for name in document["components"]["schemas"][schema]["properties"].as_object().unwrap().keys()
    {
        assert!(value.get(name).is_some(), "{schema} lacks {name}: {value}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_overview_has_the_status_counters_and_events() {
    let server = Server::start().await;
    server.node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    eventually("the election is recorded", async || {
        server.get("/api/status").await.json()["events"][0]["kind"] == "leader_changed"
    })
    .await;

    let overview = server.get("/api/status").await.json();
    assert_eq!(overview["status"]["leader_id"], "n1");
    assert_eq!(overview["metrics"]["writes_total"], 1);
    assert_eq!(overview["metrics"]["write_seconds_count"], 1);
    assert!(overview["metrics"]["write_seconds_sum"].as_f64().unwrap() > 0.0);
    assert_documented(&server, "Overview", &overview).await;
    assert_documented(&server, "Status", &overview["status"]).await;
    assert_documented(&server, "Member", &overview["status"]["members"][0]).await;
    assert_documented(&server, "Metrics", &overview["metrics"]).await;
    assert_documented(&server, "Event", &overview["events"][0]).await;

    let metrics = server.get("/metrics").await;
    assert!(metrics.text().contains("\nquorumlite_writes_total{node=\"n1\"} 1\n"), "{metrics:?}");
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_makes_the_database_durable() {
    let server = Server::start().await;
    let index = server.node.execute("CREATE TABLE t(a)", ()).await.unwrap().index;
    assert_eq!(server.request("POST", "/snapshot").send().await.status, 200);
    let durable = server.get("/status?key=store.raft.last_snapshot_index").await.json();
    assert!(durable.as_u64().unwrap() >= index, "{durable}");
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn impossible_requests_are_client_errors() {
    let server = Server::start().await;
    for (method, path, body) in [
        ("POST", "/leader", ""),
        ("POST", "/leader", "{"),
        ("DELETE", "/remove", ""),
        ("DELETE", "/remove", r#"{"id": 1}"#),
        ("DELETE", "/remove", r#"{"id": "n1"}"#),
        ("POST", "/api/members/n9/promote", ""),
        ("GET", "/nodes?timeout=soon", ""),
    ] {
        let reply = server.request(method, path).body(body).send().await;
        assert_eq!(reply.status, 400, "{path} {body}: {reply:?}");
        if matches!(path, "/leader" | "/remove") {
            assert_eq!(reply.header("content-type"), Some("application/json; charset=utf-8"));
            assert_eq!(reply.json()["code"].as_str(), reply.header("x-quorumlite-code"));
            assert!(reply.json()["error"].is_string(), "{reply:?}");
        }
    }
    assert_eq!(server.get("/status?key=store.nothing").await.json(), json!({}));
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_describes_and_changes_the_cluster() {
    let servers = Server::cluster(3).await;
    let follower = &servers[1];
    let voters = async || follower.get("/nodes").await.json().as_object().unwrap().len();
    eventually("all are voters", async || voters().await == 3).await;

    // What gorqlite reads.
    assert_eq!(follower.get("/status").await.json()["store"]["leader"]["node_id"], "n1");
    let nodes = follower.get("/nodes").await.json();
    for (id, server) in ["n1", "n2", "n3"].into_iter().zip(&servers) {
        assert_eq!(nodes[id]["api_addr"], server.url);
        assert_eq!(nodes[id]["reachable"], true);
        assert_eq!(nodes[id]["leader"], id == "n1");
    }
    for (method, path) in [
        ("POST", "/leader?redirect"),
        ("DELETE", "/remove?redirect"),
        ("GET", "/db/backup?redirect"),
        ("POST", "/db/load?redirect"),
    ] {
        let reply = follower.request(method, path).send().await;
        assert_eq!(reply.status, 301, "{reply:?}");
        assert_eq!(reply.header("location").unwrap(), format!("{}{path}", servers[0].url));
    }

    assert_eq!(follower.post("/api/members/n3/demote", json!({})).await.status, 200);
    eventually("n3 is a learner", async || voters().await == 2).await;
    assert_eq!(follower.get("/nodes?nonvoters").await.json()["n3"]["voter"], false);

    let unknown = follower.post("/leader", json!({ "id": "n9" })).await;
    assert_eq!((unknown.status, &unknown.json()["code"]), (404, &json!("CONFIG_MEMBER")));

    // Only n2 can take over.
    assert_eq!(follower.post("/leader", json!({ "id": "n3" })).await.status, 400);
    assert_eq!(follower.request("POST", "/leader").send().await.status, 200);
    assert_eq!(follower.get("/leader").await.json()["id"], "n2");

    assert_eq!(servers[0].post("/api/members/n3/promote", json!({})).await.status, 200);
    eventually("n3 is a voter", async || voters().await == 3).await;
    for _ in 0..2 {
        let removed =
            servers[0].request("DELETE", "/remove").json(json!({ "id": "n3" })).send().await;
        assert_eq!(removed.status, 200, "{removed:?}");
    }
    eventually("n3 is gone", async || {
        follower.get("/nodes?nonvoters").await.json().get("n3").is_none()
    })
    .await;
    for server in servers {
        server.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_without_a_majority_is_not_ready_but_can_be_copied() {
    let mut servers = Server::cluster(3).await;
    let survivor = servers.pop().unwrap();
    assert_eq!(survivor.get("/readyz?sync").await.status, 200);
    for server in servers {
        server.close().await;
    }
    eventually("it is not ready", async || survivor.get("/readyz").await.status == 503).await;

    assert_eq!(survivor.get("/readyz?noleader").await.status, 200);
    assert!(survivor.get("/api/status").await.json()["status"]["not_serving"].is_string());
    assert_eq!(survivor.get("/nodes").await.json()["n1"]["reachable"], false);
    let load = survivor.request("POST", "/db/load?timeout=100ms").body("CREATE TABLE t(a)");
    assert_eq!(load.send().await.status, 503);
    assert_eq!(survivor.get("/db/backup?timeout=100ms").await.status, 503);
    assert!(survivor.get("/db/backup?noleader").await.body.starts_with(b"SQLite format 3"));
    survivor.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_are_promoted_and_demoted_as_in_rqlite() {
    let servers = Server::cluster(3).await;
    let votes = async || servers[0].get("/nodes?nonvoters").await.json()["n3"]["voter"].clone();
    eventually("n3 is a voter", async || votes().await == true).await;
    for (path, is_voter) in [("/demote", false), ("/promote", true)] {
        for _ in 0..2 {
            let reply = servers[1].post(path, json!({ "id": "n3" })).await;
            assert_eq!((reply.status, reply.text()), (200, ""), "{path}");
            eventually("the role has changed", async || votes().await == is_voter).await;
        }
        let unknown = servers[1].post(path, json!({ "id": "n9" })).await;
        assert_eq!(unknown.status, 404, "{unknown:?}");
        assert_eq!(unknown.header("content-type"), Some("application/json; charset=utf-8"));
        assert!(unknown.json()["error"].as_str().unwrap().contains("n9"), "{unknown:?}");
        for body in [json!({}), json!({ "id": 3 }), json!({ "id": "n3", "other": "" })] {
            assert_eq!(servers[1].post(path, body).await.status, 400);
        }
        let redirected = servers[1].post(&format!("{path}?redirect"), json!({ "id": "n3" })).await;
        assert_eq!(redirected.status, 301);
    }
    for server in servers {
        server.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn optimize_analyzes_the_tables_that_need_it() {
    let servers = Server::cluster(2).await;
    let other = servers[0].node.create_database("other", None).await.unwrap();
    let script = [
        "CREATE TABLE t(a)",
        "CREATE INDEX by_a ON t(a)",
        "WITH RECURSIVE s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s LIMIT 5000) \
         INSERT INTO t SELECT 7 FROM s",
    ];
    servers[0].node.execute_batch(script).await.unwrap();
    other.execute_batch(script).await.unwrap();
    let optimize = async |flags: &str| {
        servers[1].request("POST", &format!("/db/optimize?{flags}")).send().await
    };
    for flags in ["limit=-1", "limit=all", "limit=2147483648", "db=missing"] {
        assert_eq!(optimize(flags).await.status, 400, "{flags}");
    }
    // The second number of a statistic is how many equal values were seen.
    for (flags, seen) in [("db=main", " 1001"), ("db=other&limit=0", " 5000")] {
        assert_eq!(optimize(flags).await.json(), json!({ "tables_optimized": 1 }), "{flags}");
        assert_eq!(optimize(flags).await.json(), json!({ "tables_optimized": 0 }), "{flags}");
        let path = format!("/db/query?{flags}&q=SELECT+stat+FROM+sqlite_stat1");
        let reply = servers[0].get(&path).await.json();
        assert!(reply["results"][0]["values"][0][0].as_str().unwrap().ends_with(seen), "{reply}");
    }
    for server in servers {
        server.close().await;
    }
}
