//! The behavior of the SQL endpoints that the recorded exchanges do not cover.

use std::time::Duration;

use quorumlite::{TransactionMode, TransactionOptions};
use serde_json::{Value, json};

use crate::support::{Server, encode, eventually};

const TABLE: &str = "CREATE TABLE t(id INTEGER PRIMARY KEY, v)";
const INSERT: &str = "INSERT INTO t(v) VALUES (0)";
const COUNT: &str = "SELECT count(*) FROM t";
const NUMBERS: &str = "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c)";

async fn start() -> Server {
    let server = Server::start().await;
    server.node.execute(TABLE, ()).await.unwrap();
    server
}

async fn results(server: &Server, path: &str, body: Value) -> Value {
    let reply = server.post(path, body).await;
    assert_eq!(reply.status, 200, "{reply:?}");
    reply.json()["results"].take()
}

async fn scalar(server: &Server, sql: &str) -> Value {
    results(server, "/db/query", json!([sql])).await[0]["values"][0][0].clone()
}

fn log_index(server: &Server) -> u64 {
    server.node.status().unwrap().applied_index
}

/// Waits until the node has answered `count` reads, which shows how far a request has come.
async fn wait_for_reads(server: &Server, count: usize) {
    let line = format!("\nquorumlite_reads_total{{node=\"n1\"}} {count}\n");
    eventually(&line, async || server.node.metrics_text().unwrap().contains(&line)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn vacuum_runs_in_a_list() {
    let server = start().await;
    let large = "INSERT INTO t(v) VALUES (zeroblob(100000))";
    let list = json!([large, "DELETE FROM t", "VACUUM", "PRAGMA incremental_vacuum"]);
    let answers = results(&server, "/db/execute", list).await;
    assert!(!answers.to_string().contains("error"), "{answers}");
    assert_eq!(scalar(&server, "PRAGMA page_count").await, 2);
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn query_changes_nothing() {
    let server = start().await;
    let before = log_index(&server);
    for sql in [
        INSERT,
        "WITH c AS (SELECT 1) INSERT INTO t(v) SELECT * FROM c RETURNING id",
        "SELECT 1; DROP TABLE t",
        "CREATE TEMP TABLE u(a)",
        "BEGIN IMMEDIATE",
        "PRAGMA user_version = 7",
        "PRAGMA main.\"application_id\"(7)",
        "PRAGMA query_only = OFF; PRAGMA user_version = 7",
    ] {
        for path in ["/db/query?queue", "/db/query?transaction"] {
            let results = results(&server, path, json!([sql, "SELECT 1"])).await;
            assert!(results[0]["code"].is_string(), "{path} {sql}: {results}");
        }
    }
    assert_eq!(log_index(&server), before);
    assert_eq!(scalar(&server, "PRAGMA user_version").await, 0);
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_state_lasts_for_one_request() {
    let server = start().await;
    server.node.execute("CREATE TABLE child(parent REFERENCES t)", ()).await.unwrap();
    let orphan = "INSERT INTO child VALUES (9)";
    let rowid = "SELECT last_insert_rowid()";
    let body = json!([
        "PRAGMA foreign_keys = OFF; CREATE TEMP TABLE u(a)",
        "INSERT INTO u VALUES (9); INSERT INTO child SELECT a FROM u",
        rowid,
        "SELECT * FROM u"
    ]);
    let first = results(&server, "/db/request", body).await;
    assert_eq!(first[2]["values"], json!([[1]]), "{first}");
    assert_eq!(first[3]["columns"], json!(["a"]), "{first}");

    let second = results(&server, "/db/request", json!([orphan, rowid, "SELECT * FROM u"])).await;
    assert_eq!(second[0]["code"], "SQLITE_CONSTRAINT_FOREIGNKEY");
    assert_eq!(second[1]["values"], json!([[0]]));
    assert_eq!(second[2]["error"], "no such table: u");
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_does_not_commit_applies_nothing_and_ends_with_an_error() {
    let server = start().await;
    let child = "CREATE TABLE child(parent REFERENCES t DEFERRABLE INITIALLY DEFERRED)";
    server.node.execute(child, ()).await.unwrap();
    let orphan = "INSERT INTO child VALUES (9)";
    for (flag, body, is_also_at_top) in [
        ("", json!(["BEGIN", INSERT]), true),
        ("", json!(["BEGIN", INSERT, orphan, "COMMIT", INSERT]), true),
        ("", json!(["BEGIN", INSERT, "INSERT OR ROLLBACK INTO t VALUES (1, 0)", INSERT]), true),
        ("transaction", json!([INSERT, orphan]), true),
        ("transaction", json!([INSERT, "COMMIT", INSERT]), false),
        ("transaction&queue", json!([INSERT, "DELETE FROM missing"]), false),
    ] {
        let reply = server.post(&format!("/db/execute?{flag}"), body.clone()).await.json();
        let last = reply["results"].as_array().unwrap().last().unwrap();
        assert!(last["code"].is_string(), "{body}: {reply}");
        assert_eq!(reply["code"].is_string(), is_also_at_top, "{body}: {reply}");
        assert_eq!(scalar(&server, COUNT).await, 0, "{body}");
    }
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn many_writes_share_log_entries() {
    let server = start().await;
    let mut list = vec![INSERT; 600];
    let script = list.join(";");
    list[550] = "INSERT INTO t VALUES (1, 0)";
    let before = log_index(&server);
    let each = results(&server, "/db/execute", json!(list)).await;
    assert_eq!(each[550]["code"], "SQLITE_CONSTRAINT_PRIMARYKEY");
    assert_eq!(each[599]["last_insert_id"], 599);
    assert_eq!(results(&server, "/db/execute", json!([script])).await[0]["last_insert_id"], 1199);
    assert_eq!(log_index(&server) - before, 3);
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_with_an_idempotency_key_is_applied_once() {
    let server = start().await;
    let send = |flag: &str, key: &str, body: Value| {
        let request = server.request("POST", &format!("/db/execute?{flag}"));
        request.header("idempotency-key", key).json(body).send()
    };
    let script = json!([format!("{INSERT}; DELETE FROM later")]);
    for (flag, key, body, total) in [
        ("", "single", json!([INSERT]), 1),
        ("", "list", json!([INSERT, INSERT]), 3),
        ("transaction", "batch", json!([INSERT, INSERT]), 5),
        ("queue", "queued", json!([INSERT]), 6),
        ("", "script", script.clone(), 7),
    ] {
        let first = send(flag, key, body.clone()).await.json();
        assert_eq!(send(flag, key, body).await.json()["results"], first["results"]);
        results(&server, "/db/execute?queue&wait", json!([])).await;
        assert_eq!(scalar(&server, COUNT).await, total, "{key}");
    }
    server.node.execute("CREATE TABLE later(a)", ()).await.unwrap();
    assert_eq!(send("", "script", script).await.json()["results"], json!([{}]));
    let reused = send("", "single", json!(["DELETE FROM t"])).await.json();
    assert_eq!(reused["results"][0]["code"], "CONFIG_KEY_REUSED");
    assert_eq!(send("", "session", json!(["BEGIN", INSERT, "COMMIT"])).await.status, 400);
    assert_eq!(scalar(&server, COUNT).await, 7);
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_is_503_only_if_nothing_was_applied() {
    let server = start().await;
    let slow = format!("{NUMBERS} SELECT count(*) FROM c");
    let options = TransactionOptions {
        mode: Some(TransactionMode::Immediate),
        idle_timeout: Duration::from_secs(60),
        ..TransactionOptions::default()
    };
    let holder = server.node.begin(options).unwrap();
    // The lock is taken while the read between the two writes runs into its timeout.
    let lock = async {
        eventually("the first write", async || scalar(&server, COUNT).await == 1).await;
        holder.execute(INSERT, ()).await.unwrap();
    };
    let request = server.post("/db/request?timeout=2s", json!([INSERT, slow, INSERT]));
    let (partial, ()) = tokio::join!(request, lock);
    assert_eq!(partial.status, 200);
    assert_eq!(partial.json()["code"], "SQLITE_BUSY");
    assert_eq!(partial.json()["results"][2]["code"], "SQLITE_BUSY");

    for path in ["/db/execute?timeout=2s", "/db/execute?timeout=2s&transaction"] {
        assert_eq!(server.post(path, json!([INSERT, INSERT])).await.status, 503, "{path}");
    }
    holder.rollback().await;
    assert_eq!(scalar(&server, COUNT).await, 1);
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn either_timeout_ends_a_runaway_write() {
    let server = start().await;
    let runaway = format!("CREATE TABLE counted AS {NUMBERS} SELECT count(*) FROM c");
    for flags in ["timeout=200ms", "db_timeout=200ms&timeout=1h"] {
        let path = format!("/db/execute?{flags}");
        let reply = server.post(&path, json!([runaway])).await;
        assert!(format!("{reply:?}").contains("TIMEOUT"), "{reply:?}");
    }
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_results_are_streamed() {
    let server = Server::start().await;
    let ending = |last: &str| {
        json!([
            format!(
                "{NUMBERS} SELECT iif(n < 3000, n, {last}), hex(zeroblob(250)) FROM c LIMIT 3000"
            ),
            "SELECT 1"
        ])
    };
    let reply = server.post("/db/query", ending("0.5")).await;
    assert_eq!(reply.header("transfer-encoding"), Some("chunked"));
    let whole = reply.json()["results"][0].take();
    assert_eq!(whole["values"].as_array().unwrap().len(), 3000);
    assert_eq!(whole["types"], json!(["real", "text"]));

    let failed = results(&server, "/db/query", ending("json('{' || n)")).await;
    assert_eq!(failed[0]["values"][0][0], 1);
    assert_eq!(failed[0]["error"], "malformed JSON");
    assert_eq!(failed[1]["values"], json!([[1]]));

    let cut = results(&server, "/db/query?max_rows=1", ending("0")).await;
    assert_eq!(cut[0]["values"].as_array().unwrap().len(), 1);
    assert_eq!((&cut[0]["truncated"], &cut[1]["truncated"]), (&json!(true), &Value::Null));
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_rqlite_defaults_convert_values() {
    let stored = json!(["x'41'", 157_766_400_000_i64, 1, 2.0]);
    let converted = json!(["QQ==", "6969-06-02T00:00:00Z", true, 2]);
    for (rqlite_defaults, stored_values, expected) in
        [(false, false, &stored), (true, false, &converted), (true, true, &stored)]
    {
        let server = Server::with(|config| {
            config.rqlite_defaults(rqlite_defaults).http_stored_values(stored_values)
        })
        .await;
        let sql = "CREATE TABLE u(a, b TIMESTAMP, c BOOLEAN, d REAL); \
                   INSERT INTO u VALUES (?, ?, ?, ?); SELECT * FROM u";
        let body = json!([[sql, stored[0], stored[1], stored[2], stored[3]]]);
        assert_eq!(&results(&server, "/db/request", body).await[0]["values"][0], expected);
        server.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn exact_returns_stored_values_for_each_statement() {
    let server = Server::start().await;
    let row = json!([{"integer": "1"}, "2031-03-04", {"real": "1.0"}, {"blob": "AP8="}, "x'00'"]);
    let sql = "CREATE TABLE u(a BOOLEAN, b DATE, c, d, e); \
               INSERT INTO u VALUES (?, ?, ?, ?, ?); SELECT * FROM u";
    let body = json!([[sql, row[0], row[1], row[2], row[3], row[4]]]);
    let results = results(&server, "/db/request?exact", body).await;
    assert_eq!(results[1]["rows_affected"], 1);
    assert_eq!(results[2]["values"][0], row);
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_returns_statements_unchanged() {
    let server = Server::start().await;
    let unchanged = json!({"original": INSERT, "rewritten": INSERT});
    assert_eq!(
        results(&server, "/db/sql", json!([INSERT, [INSERT, 1]])).await,
        json!([unchanged, unchanged])
    );
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_forwards_redirects_or_reads_locally() {
    let servers = Server::cluster(2).await;
    let follower = &servers[1];
    let own = results(follower, "/db/request?level=none", json!([TABLE, INSERT, COUNT])).await;
    assert_eq!(own[2]["values"], json!([[1]]));
    assert_eq!(follower.post("/db/query?redirect", json!([COUNT])).await.status, 301);
    let local =
        results(follower, "/db/query?redirect&level=none&freshness=0", json!([COUNT])).await;
    assert_eq!(local[0]["values"], json!([[1]]));
    for body in [json!([COUNT]), json!([COUNT, COUNT])] {
        let stale = follower.post("/db/query?level=none&freshness=1ns&transaction", body).await;
        assert_eq!(stale.json()["error"], "stale read");
    }

    // The levels that see other nodes' writes, with rqlite's names too.
    for (rows, level) in (2..).zip(["", "auto", "weak", "strong", "acknowledged", "linearizable"]) {
        results(&servers[0], "/db/execute", json!([INSERT])).await;
        let read = results(follower, &format!("/db/query?level={level}"), json!([COUNT])).await;
        assert_eq!(read[0]["values"], json!([[rows]]), "{level}");
    }
    for server in servers {
        server.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unusual_requests_are_answered_as_by_rqlite() {
    let server = start().await;
    let request = server.request("POST", "/db/request").json(json!([INSERT]));
    let as_text = request.header("content-type", "text/plain;charset=UTF-8").send().await;
    assert_eq!(as_text.json()["results"][0]["rows_affected"], 1);
    assert_eq!(results(&server, "/db/query/", json!([COUNT])).await[0]["values"], json!([[1]]));
    assert_eq!(server.get("/db/query?q=").await.status, 400);
    let failed = results(&server, "/db/execute?associative", json!(["DELETE FROM u"])).await;
    let message = "no such table: u";
    let v2 = json!({"message": message, "sqlite": {"code": 1, "extended_code": 1}});
    assert_eq!(failed, json!([{"error": message, "error_v2": v2, "code": "SQLITE_ERROR"}]));
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn error_v2_has_the_codes_of_sqlite_on_every_path() {
    let servers = Server::cluster(2).await;
    servers[0].node.execute_batch([TABLE, INSERT]).await.unwrap();
    let twin = "INSERT INTO t(id) VALUES (1)";
    let message = "UNIQUE constraint failed: t.id";
    let code = "SQLITE_CONSTRAINT_PRIMARYKEY";
    let v2 = json!({"message": message, "sqlite": {"code": 19, "extended_code": 1555}});
    let both = json!({"error": message, "error_v2": v2, "code": code});
    for server in &servers {
        for (path, body, expected) in [
            ("/db/execute", json!([twin]), &both),
            ("/db/execute", json!([twin, twin]), &both),
            ("/db/request?transaction", json!([twin, INSERT]), &both),
            ("/db/request", json!([format!("PRAGMA foreign_keys = ON; {twin}")]), &both),
            ("/db/execute?errors=v1", json!([twin]), &json!({"error": message, "code": code})),
            ("/db/execute?errors=V2", json!([twin]), &json!({"error_v2": v2, "code": code})),
        ] {
            assert_eq!(&results(server, path, body).await[0], expected, "{path}");
        }
    }
    // This error is not SQLite's, and the one at the top has only one form.
    let refused = servers[0].post("/db/execute?errors=v2", json!(["PRAGMA wal_checkpoint"])).await;
    let message = "disallowed pragma";
    let code = "FORBIDDEN_PRAGMA";
    let result = json!({"error_v2": {"message": message}, "code": code});
    assert_eq!(refused.json(), json!({"results": [result], "error": message, "code": code}));
    for server in servers {
        server.close().await;
    }
}

/// A node runs at most 128 reads and 256 streams, so it would stall if they went on.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_read_ends_when_its_client_disconnects() {
    let server = Server::start().await;
    let body = json!(["SELECT 1", format!("{NUMBERS} SELECT count(*) FROM c")]).to_string();
    let head = format!("POST /db/query?timeout=1h HTTP/1.1\r\nContent-Length: {}", body.len());
    for count in 1..=130 {
        let _connection = server.connect(format!("{head}\r\n\r\n{body}")).await;
        wait_for_reads(&server, count).await;
    }
    let endless = encode(&format!("{NUMBERS} SELECT zeroblob(600000) FROM c"));
    for _ in 0..260 {
        let response =
            server.request("GET", &format!("/db/query?timeout=1h&q={endless}")).stream().await;
        assert_eq!(response.headers()["transfer-encoding"], "chunked");
    }
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn close_answers_an_unfinished_request_with_503_only_if_it_cannot_write() {
    let endless = format!("{NUMBERS} SELECT count(*) FROM c");
    for (path, status) in [("/db/request", 200), ("/db/query", 503)] {
        let server = start().await;
        let body = json!([if status == 200 { INSERT } else { "" }, "SELECT 1", endless]);
        let running = tokio::spawn(server.request("POST", path).json(body).send());
        wait_for_reads(&server, 1).await;
        server.close().await;
        let reply = running.await.unwrap();
        assert_eq!(reply.status, status, "{reply:?}");
        if status == 200 {
            assert_eq!(reply.json()["results"][0]["code"], "TIMEOUT_MAYBE_APPLIED");
        }
    }
}
