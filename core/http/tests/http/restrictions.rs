//! What SQL from HTTP may not do, on each of the ways in which it is run.

use quorumlite::ReadOptions;
use serde_json::{Value, json};

use crate::support::{Server, TIMEOUT, encode, eventually};

/// Sends `sql` to every route that runs SQL, and returns the error codes, with the way for each.
pub async fn codes(server: &Server, sql: &str) -> Vec<(String, String)> {
    let write = "DELETE FROM t WHERE 0";
    let mut ways = vec![
        ("/db/query", json!([sql])),
        ("/db/query?transaction", json!(["SELECT 1", sql])),
        ("/db/query?level=strong&qualify_columns", json!([sql])),
        ("/db/query?level=none", json!([sql])),
        ("/db/execute", json!([sql])),
        ("/db/execute?queue", json!([write, sql])),
        ("/db/request?transaction", json!([write, sql])),
        ("/db/request", json!(["PRAGMA foreign_keys = ON", sql])),
        ("/db/request", json!(["BEGIN", sql, "COMMIT"])),
        ("/api/watch", json!([sql])),
    ];
    // A load of nothing but settings is refused as empty.
    let scripts = [format!("{sql}; SELECT 1"), format!("BEGIN; {sql}; SELECT 1; COMMIT;")];
    ways.extend(scripts.map(|script| ("/db/load", json!(script))));
    let mut codes = Vec::new();
    for (path, body) in ways {
        let separator = if path.contains('?') { '&' } else { '?' };
        let request = server.request("POST", &format!("{path}{separator}timeout=1m"));
        let reply = match body.as_str() {
            Some(script) => request.body(script).send().await,
            None => request.json(body.clone()).send().await,
        };
        let in_results = || {
            let results: Vec<Value> =
                serde_json::from_value(reply.json()["results"].take()).ok()?;
            results.iter().find_map(|result| result["code"].as_str().map(String::from))
        };
        let code = reply.header("x-quorumlite-code").map(String::from).or_else(in_results);
        codes.push((format!("{path} {body}: {reply:?}"), code.unwrap_or_default()));
    }
    codes
}

/// A follower, so that its SQL runs both there and on the leader.
pub async fn with_follower(test: impl AsyncFnOnce(&Server)) {
    let servers = Server::cluster(2).await;
    servers[1].node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    test(&servers[1]).await;
    for server in servers.into_iter().rev() {
        server.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_reaches_no_other_file_no_raw_page_and_no_feed() {
    with_follower(async |server| {
        let file = server.dir.path().join("other.db");
        for sql in [
            &format!("ATTACH '{}' AS other", file.display()),
            &format!("ATTACH '{}' || '' AS other", file.display()),
            "CREATE VIRTUAL TABLE pages USING sqlite_dbpage",
            "PRAGMA quorumlite_options = '1000 none true -'",
            "INSERT INTO quorumlite_conditions(name) SELECT 0 WHERE 0",
        ] {
            for (way, code) in codes(server, sql).await {
                assert!(code.starts_with("FORBIDDEN_"), "{way}");
            }
        }
        // It is refused, or missing from this build of SQLite.
        for (way, code) in codes(server, "SELECT count(*) FROM sqlite_dbpage").await {
            assert_ne!(code, "", "{way}");
        }
        // Dumps of virtual tables need the first, and a script ignores the second.
        for sql in ["PRAGMA writable_schema = ON", "PRAGMA cache_size = -4000000"] {
            for (way, code) in codes(server, sql).await {
                let expected = if way.starts_with("/db/load") { "" } else { "FORBIDDEN_PRAGMA" };
                assert_eq!(code, expected, "{way}");
            }
        }
        // Within a transaction, SQLite refuses it first.
        for (way, code) in codes(server, &format!("VACUUM INTO '{}'", file.display())).await {
            assert!(
                code.starts_with("FORBIDDEN_") || way.contains("within a transaction"),
                "{way}"
            );
        }
        assert!(!file.exists());
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_reads_leave_room_for_those_of_the_application() {
    let server = Server::start().await;
    let endless = encode("WITH n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT max(i) FROM n");
    let path = |timeout| format!("/db/query?level=none&timeout={timeout}&q={endless}");
    let request = format!("GET {} HTTP/1.1\r\nHost: localhost\r\n\r\n", path("10m"));
    let mut clients = Vec::new();
    eventually("further reads from HTTP wait", async || {
        for _ in 0..8 {
            clients.push(server.connect(&request).await);
        }
        format!("{:?}", server.get(&path("100ms")).await).contains("BUSY_LIMIT")
    })
    .await;
    server.node.query("SELECT 'of the application'", ()).await.unwrap();
    drop(clients);
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_size_of_a_value_and_the_memory_of_a_statement_are_limited() {
    with_follower(async |server| {
        // Each of the 40 aggregates keeps a value of 10 MB until the statement ends.
        let columns: Vec<_> =
            (0..40).map(|i| format!("max(zeroblob(10000000) || {i}) IS NULL")).collect();
        let rows = "json_each('[1, 2]')";
        let patient = ReadOptions { timeout: Some(TIMEOUT), ..ReadOptions::default() };
        for (sql, expected) in [
            ("SELECT length(zeroblob(20000000) || 1)".to_owned(), "SQLITE_TOOBIG"),
            (format!("SELECT {} FROM {rows}", columns.join(", ")), "SQL_INVALID"),
        ] {
            server
                .node
                .query_with(sql.as_str().into(), patient.clone())
                .await
                .expect("the application has no such limit");
            for (way, code) in codes(server, &sql).await {
                assert_eq!(code, expected, "{way}");
            }
        }
    })
    .await;
}
