//! Long URLs, malformed requests, and draining.

use std::time::Duration;

use http_body_util::BodyExt;
use quorumlite::{Config, Node};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::support::{Server, eventually, in_time, read_until_closed};

const LAST: &str = "GET /readyz?noleader HTTP/1.1\r\nConnection: close\r\n\r\n";

async fn exchange(server: &Server, requests: &str) -> String {
    read_until_closed(server.connect(requests).await).await
}

fn statuses(responses: &str) -> Vec<&str> {
    responses.split("HTTP/1.1 ").skip(1).map(|response| &response[..3]).collect()
}

fn length_query(prefix: &str, length: usize) -> String {
    format!("GET {prefix}/db/query?q=SELECT+length('{}')+n HTTP/1.1\r\n\r\n", "x".repeat(length))
}

fn execute_head(length: usize) -> String {
    format!("POST /db/execute HTTP/1.1\r\nContent-Type: text/plain\r\nContent-Length: {length}\r\n")
}

#[tokio::test(flavor = "multi_thread")]
async fn long_and_short_urls_share_a_connection() {
    let server = Server::start().await;
    let cases = [("", 70_000), ("", 1), (server.url.as_str(), 200_000), ("", 66_000), ("", 2)];
    let requests = cases.map(|(prefix, length)| length_query(prefix, length)).concat() + LAST;
    let responses = exchange(&server, &requests).await;
    assert_eq!(statuses(&responses), ["200"; 6]);
    for (response, (_, length)) in responses.split("HTTP/1.1 ").skip(1).zip(cases) {
        assert!(response.contains(&format!("[[{length}]]")), "{response}");
    }

    // A body that resembles such a request is not altered.
    let text = length_query("", 70_000).replace('\'', "");
    let sql = format!("CREATE TABLE t AS SELECT '\r\n\r\n{text}' a");
    let responses = exchange(&server, &format!("{}\r\n{sql}{LAST}", execute_head(sql.len()))).await;
    assert_eq!(statuses(&responses), ["200"; 2]);
    let rows = server.node.query("SELECT substr(a, 5) FROM t", ()).await.unwrap();
    assert_eq!(rows.values()[0][0].as_str(), Some(text.as_str()));
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_url_needs_the_same_permission() {
    let server = Server::with_users("[]", |config| config).await;
    assert_eq!(statuses(&exchange(&server, &(length_query("", 70_000) + LAST)).await), ["401"; 2]);
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_requests_get_a_client_error() {
    let server = Server::start().await;
    let post = "POST /db/execute HTTP/1.1\r\n";
    for (request, status) in [
        ("hello\r\n\r\n".to_owned(), "400"),
        (format!("{post}no colon\r\n\r\n"), "400"),
        (format!("{post}Content-Length: many\r\n\r\n"), "400"),
        (format!("{post}Transfer-Encoding: chunked\r\n\r\nxyz\r\n"), "400"),
        (LAST.replace("noleader", "q=%FF"), "400"),
        (LAST.replace("readyz", "console/../status/x"), "404"),
        (LAST.replace("GET", "BREW"), "405"),
        (LAST.replace("readyz", &"x".repeat(70_000)), "414"),
        (length_query("", 300_000), "431"),
        (format!("{post}{}\r\n", "A: b\r\n".repeat(200)), "431"),
    ] {
        assert_eq!(statuses(&exchange(&server, &request).await), [status], "{request:.80}");
    }
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn paths_and_methods_are_matched_as_by_rqlite() {
    let server = Server::start().await;
    assert_eq!(server.get("/db/query/?q=SELECT+1").await.status, 200);
    assert_eq!(server.get("/db/query//?q=SELECT+1").await.text(), "there is no such path\n");

    let head = server.request("HEAD", "/db/query?q=SELECT+1").send().await;
    assert_eq!(head.status, 200);
    assert!(head.body.is_empty());

    let refused = server.request("PUT", "/db/query").send().await;
    assert_eq!(refused.status, 405);
    assert_eq!(refused.header("allow"), Some("GET,HEAD,POST"));
    assert!(refused.header("x-rqlite-version").is_some());

    let invalid = server.request("DELETE", "/api/feeds/%FF/").send().await;
    assert_eq!(invalid.status, 400);
    assert_eq!(invalid.text(), "the path is not UTF-8\n");
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_truncated_body_is_not_executed() {
    let server = Server::start().await;
    for path in ["/db/execute", "/db/load"] {
        let head = execute_head(100).replace("/db/execute", path);
        let mut stream = server.connect(head + "\r\nCREATE TABLE t(a);").await;
        stream.shutdown().await.unwrap();
        assert_eq!(statuses(&read_until_closed(stream).await), ["400"], "{path}");
    }
    server.node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn close_finishes_requests_and_ends_idle_connections_and_streams() {
    let server = Server::start().await;
    let idle = server.connect("").await;
    let events = server.request("GET", "/api/watch?q=SELECT+1").stream().await;
    assert_eq!(events.status(), 200);
    let sql = "CREATE TABLE t(a)";
    let mut writer = server.connect(execute_head(sql.len()) + "Expect: 100-continue\r\n\r\n").await;
    let mut interim = [0; 25];
    in_time(writer.read_exact(&mut interim)).await.unwrap();
    assert_eq!(&interim, b"HTTP/1.1 100 Continue\r\n\r\n");

    let closing = tokio::spawn(server.node.close());
    assert_eq!(read_until_closed(idle).await, "");
    in_time(events.into_body().collect()).await.unwrap();
    eventually("the port is closed", async || TcpStream::connect(server.address()).await.is_err())
        .await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert!(!closing.is_finished());

    writer.write_all(sql.as_bytes()).await.unwrap();
    let response = read_until_closed(writer).await;
    assert!(statuses(&response) == ["200"] && !response.contains("error"), "{response}");
    in_time(closing).await.unwrap().unwrap();
    let node = Node::open(Config::new(server.dir.path().join("data"))).await.unwrap();
    node.query("SELECT * FROM t", ()).await.unwrap();
    node.close().await.unwrap();
}
