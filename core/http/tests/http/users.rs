//! Passwords and the users file.

use std::time::Duration;

use http_body_util::BodyExt;
use quorumlite_http::hash_password;
use serde_json::json;

use crate::support::{Server, eventually, in_time};

const QUERY: &str = "/db/query?q=SELECT+1";

fn ann(password: &str) -> String {
    json!([
        {"username": "ann", "password": password, "perms": ["query"]},
        {"username": "*", "perms": ["ready"]},
    ])
    .to_string()
}

async fn status(server: &Server, credentials: &str) -> u16 {
    server.request("GET", QUERY).user(credentials).send().await.status
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_exact_credentials_are_accepted() {
    let server = Server::with_users(&ann("p:é"), |config| config).await;
    assert_eq!(status(&server, "ann:p:é").await, 200);
    for wrong in ["ann:p", "ann:p:é ", "ann:", "ann", "Ann:p:é", "*:", ":"] {
        assert_eq!(status(&server, wrong).await, 401, "{wrong}");
        assert_eq!(server.request("GET", "/readyz?noleader").user(wrong).send().await.status, 200);
    }
    for header in ["Basic", "Basic !!!", "Bearer ann"] {
        let reply = server.request("GET", QUERY).header("authorization", header).send().await;
        assert_eq!((reply.status, reply.text()), (401, ""));
        assert!(reply.header("www-authenticate").unwrap().starts_with("Basic "));
    }
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hash_accepts_its_password_but_not_itself() {
    assert!(hash_password("").is_err() && hash_password(&"x".repeat(73)).is_err());
    let hash = hash_password("secret").unwrap();
    let server = Server::with_users(&ann(&hash), |config| config).await;
    assert_eq!(status(&server, "ann:secret").await, 200);
    assert_eq!(status(&server, &format!("ann:{hash}")).await, 401);
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_users_file_fails_open_without_quoting_a_password() {
    let misspelt = r#"[{"username": "ann", "pasword": "secret", "perms": ["all"]}]"#;
    let truncated_hash = ann("$2b$12$secret");
    for users in ["", "{}", r#"["secret"]"#, misspelt, truncated_hash.as_str()] {
        let error = Server::open(Some(users), |config| config).await.err().expect(users);
        assert_eq!(error.code().as_str(), "CONFIG_INVALID");
        assert!(error.message().contains("http_users") && !error.message().contains("secret"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_users_file_whose_limit_would_be_ignored_is_refused() {
    let entry = |rest: &str| format!(r#"{{"username": "ann", "password": "hunter2", {rest}}}"#);
    let limited = r#""databases": ["ann"]"#;
    for (entries, reason) in [
        (entry(r#""database": ["ann"]"#), "unknown field `database`"),
        (entry(r#""Databases": ["ann"]"#), "unknown field `Databases`"),
        (r#"{"username": "*", "database": ["ann"]}"#.to_owned(), "unknown field `database`"),
        (entry(r#""databases": null"#), "needs a list of names"),
        (entry(&format!(r#"{limited}, "databases": ["*"]"#)), "duplicate field `databases`"),
        ([entry(limited), entry(r#""perms": ["all"]"#)].join(","), "is listed twice"),
    ] {
        let users = format!("[{entries}]");
        let error = Server::open(Some(&users), |config| config).await.err().expect(&users);
        assert_eq!(error.code().as_str(), "CONFIG_INVALID");
        assert!(error.message().contains(reason), "{error}");
        assert!(!error.message().contains("hunter2"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_password_takes_effect_and_ends_open_streams() {
    let server = Server::with_users(&ann(&bcrypt::hash("old", 4).unwrap()), |config| config).await;
    let stream = server.request("GET", "/api/watch?q=SELECT+1").user("ann:old").stream().await;
    assert_eq!(stream.status(), 200);
    std::fs::write(server.users_file(), ann("new")).unwrap();
    eventually("the file is reloaded", async || status(&server, "ann:new").await == 200).await;
    assert_eq!(status(&server, "ann:old").await, 401);
    assert!(in_time(stream.into_body().collect()).await.is_err());
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_broken_or_missing_file_keeps_the_previous_users() {
    let server = Server::with_users(&ann("old"), |config| config).await;
    let is_unchanged = async || {
        tokio::time::sleep(Duration::from_millis(2500)).await;
        status(&server, "ann:old").await == 200 && server.get(QUERY).await.status == 401
    };
    std::fs::write(server.users_file(), "[{").unwrap();
    assert!(is_unchanged().await);
    std::fs::remove_file(server.users_file()).unwrap();
    assert!(is_unchanged().await);
    std::fs::write(server.users_file(), "[]").unwrap();
    eventually("ann is removed", async || status(&server, "ann:old").await == 401).await;
    server.close().await;
}
