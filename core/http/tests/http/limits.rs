//! Limits on bodies, connections and slow clients, and Raft under load.

use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt;
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::task::JoinSet;

use crate::support::{Server, encode, in_time, read_until_closed};

#[tokio::test(flavor = "multi_thread")]
async fn a_large_body_is_accepted_and_an_excessive_one_is_rejected_unread() {
    let server = Server::start().await;
    let reply = server.post("/db/query", json!([["SELECT length(?)", "x".repeat(3 << 20)]])).await;
    assert_eq!(reply.json()["results"][0]["values"], json!([[3 << 20]]));

    let head = format!("POST /db/query HTTP/1.1\r\nContent-Length: {}\r\n\r\n", (32 << 20) + 1);
    let mut stream = server.connect(head).await;
    // The response must survive input that the server does not read.
    stream.write_all(&vec![b' '; 1 << 20]).await.unwrap();
    assert!(read_until_closed(stream).await.starts_with("HTTP/1.1 413 "));
    server.close().await;
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
async fn a_connection_flood_displaces_only_its_own_connections() {
    use rustix::process::{Resource, getrlimit};

    let limit = getrlimit(Resource::Nofile).current.map_or(1024, |files| (files / 4).min(1024));
    let users = r#"[{"username": "a", "password": "b", "perms": ["query"]}]"#;
    let server = Server::with_users(users, |config| config).await;
    let request = "GET /db/query HTTP/1.1\r\nAuthorization: Basic YTpi\r\n";
    let mut client = server.connect(format!("{request}\r\n")).await;
    client.peek(&mut [0]).await.unwrap();

    // After a complete request, only an eviction closes this one within the test's timeout.
    let oldest = server.connect("GET / HTTP/1.1\r\n\r\n").await;
    oldest.peek(&mut [0]).await.unwrap();
    let mut flood = Vec::new();
    for _ in 0..limit + 50 {
        let unauthenticated = server.connect("OPTIONS / HTTP/1.1\r\n\r\n").await;
        unauthenticated.peek(&mut [0]).await.unwrap();
        flood.push(unauthenticated);
    }
    read_until_closed(oldest).await;

    assert_eq!(server.request("GET", "/db/query").user("a:b").send().await.status, 200);
    client.write_all(format!("{request}Connection: close\r\n\r\n").as_bytes()).await.unwrap();
    assert_eq!(read_until_closed(client).await.matches("HTTP/1.1 200 ").count(), 2);
    drop(flood);
    server.close().await;
}

fn series(rows: u32, column: &str) -> String {
    format!(
        "WITH RECURSIVE s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s LIMIT {rows}) \
         SELECT {column} FROM s"
    )
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn slow_clients_are_disconnected_but_a_quiet_stream_is_not() {
    let server = Server::start().await;
    let events = server.request("GET", "/api/watch?q=SELECT+1").stream().await;
    let large = format!("/db/query?q={}", encode(&series(100_000, "hex(zeroblob(500))")));
    let unread = server.request("GET", &large).stream().await;
    let silent = server.connect("").await;
    let mut trickling = Vec::new();
    for start in [
        "GET / HTTP/1.1\r\nName: ",
        "POST /db/execute HTTP/1.1\r\nContent-Length: 1000\r\n\r\n",
        "POST /db/load HTTP/1.1\r\nContent-Length: 1000\r\n\r\n",
    ] {
        trickling.push(server.connect(start).await);
    }
    for _ in 0..45 {
        tokio::time::sleep(Duration::from_secs(1)).await;
        trickling.retain(|stream| stream.try_write(b"x").is_ok());
    }
    assert!(trickling.is_empty(), "{trickling:?}");
    assert_eq!(read_until_closed(silent).await, "");
    assert!(in_time(unread.into_body().collect()).await.is_err());
    let rest = tokio::time::timeout(Duration::from_secs(1), events.into_body().collect());
    assert!(rest.await.is_err());
    server.close().await;
}

/// Each node has a runtime with two workers, as in a binding on two cores.
#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn load_causes_no_election() {
    let runtime = || {
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap()
    };
    let runtimes = [runtime(), runtime(), runtime()];
    let mut servers: Vec<Server> = Vec::new();
    for runtime in &runtimes {
        let server = runtime.block_on(Server::member(&servers));
        servers.push(server);
    }
    let servers = Arc::new(servers);
    let terms = || -> Vec<u64> {
        servers.iter().map(|server| server.node.status().unwrap().term).collect()
    };
    runtimes[0].block_on(servers[0].node.execute("CREATE TABLE t(a)", ())).unwrap();
    let term = terms()[0];

    runtime().block_on(async {
        let mut clients = JoinSet::<()>::new();
        for client in 0..150_usize {
            let (path, body) = match client / 3 {
                0..4 => ("/db/query?level=none", json!(vec![series(200, "count(*)"); 2000])),
                4..6 => ("/db/query?level=none", json!([series(100_000, "i")])),
                6 => ("/db/query", json!([["SELECT length(?)", "x".repeat(2 << 20)]])),
                7..30 => ("/db/execute", json!(["INSERT INTO t VALUES (1)"])),
                _ => ("/db/query?level=linearizable", json!(["SELECT 1"])),
            };
            let servers = servers.clone();
            let body = body.to_string();
            clients.spawn(async move {
                loop {
                    servers[client % 3].request("POST", path).body(body.clone()).send().await;
                }
            });
        }
        let failed = tokio::time::timeout(Duration::from_secs(15), clients.join_next()).await;
        assert!(failed.is_err(), "a client failed");
    });

    let rows = runtimes[0].block_on(servers[0].node.query("SELECT count(*) FROM t", ()));
    assert!(rows.unwrap().values()[0][0].as_i64() > Some(0));
    assert_eq!(terms(), [term; 3]);
    for (runtime, server) in runtimes.iter().zip(servers.iter()).rev() {
        runtime.block_on(async { server.node.close().await }).unwrap();
    }
}
