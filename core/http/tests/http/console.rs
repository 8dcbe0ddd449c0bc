//! The console's files and session. `console/test` tests its pages in a browser.

use serde_json::json;

use crate::support::Server;

#[tokio::test(flavor = "multi_thread")]
async fn files_are_compressed_cached_and_restricted_by_a_policy() {
    let server = Server::start().await;
    let page = server.get("/console/").await;
    assert!(page.text().starts_with("<!doctype html>"));
    assert!(page.header("content-security-policy").unwrap().starts_with("default-src 'none'"));

    let script = || server.request("GET", "/console/console.js");
    let gzipped = script().header("accept-encoding", "br, gzip").send().await;
    assert_eq!(gzipped.header("content-encoding"), Some("gzip"));
    assert!(gzipped.body.starts_with(&[0x1f, 0x8b]));
    let cached = script().header("if-none-match", gzipped.header("etag").unwrap()).send().await;
    assert_eq!(cached.status, 304);

    assert!(server.get("/console/licenses.txt").await.text().contains("preact"));
    let missing = server.get("/console/missing.js").await;
    assert_eq!(missing.status, 404);
    assert_eq!(missing.header("x-quorumlite-code"), Some("HTTP_NOT_FOUND"));
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_session_lists_the_callers_permissions() {
    let users = r#"[{"username": "*", "perms": ["ui", "status"]},
                    {"username": "ada", "password": "pw", "perms": ["query"]}]"#;
    let server = Server::with_users(users, |config| config).await;
    let anonymous = server.get("/api/session").await.json();
    assert_eq!(anonymous, json!({ "user": null, "permissions": ["status"], "serving": true }));
    assert_eq!(server.get("/api/session?login").await.status, 401);
    let ada = server.request("GET", "/api/session?login").user("ada:pw").send().await.json();
    assert_eq!(ada, json!({ "user": "ada", "permissions": ["status", "query"], "serving": true }));
    server.close().await;
}
