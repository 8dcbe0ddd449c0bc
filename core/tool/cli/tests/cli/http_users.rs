//! What the users of `serve --http` can and cannot get.

use std::io::{Read, Write};
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::json;

use super::Lines;
use super::commands::on;
use super::http::{http_url, send};
use super::serve::Served;

/// A server whose users are named after their permissions, and have the password `right`.
fn server(home: &Path, users: &[&str]) -> Command {
    let user = |name: &&str| {
        let permissions: Vec<_> = name.split(' ').collect();
        json!({ "username": name, "password": "right", "perms": permissions })
    };
    let file = home.join("users.json");
    std::fs::write(&file, json!(users.iter().map(user).collect::<Vec<_>>()).to_string()).unwrap();
    let options = format!("--http 127.0.0.1:0 --http-users {}", file.display());
    on("serve --json", &home.join("data"), &options)
}

/// The whole response, with its head.
fn request(url: &str, credentials: &str, route: &str, body: &str) -> String {
    let credentials = BASE64_STANDARD.encode(credentials);
    let length = body.len();
    let headers = format!("Authorization: Basic {credentials}\r\nContent-Length: {length}\r\n");
    let mut stream = send(url, route, &headers);
    let mut response = Vec::new();
    stream.write_all(body.as_bytes()).expect("it reads");
    stream.read_to_end(&mut response).expect("a response");
    String::from_utf8_lossy(&response).into_owned()
}

#[test]
fn only_a_user_with_all_permissions_sees_the_url_of_a_webhook() {
    const SECRET: &str = "hunter2";
    const MOST: &str = "query execute status backup";
    let home = tempfile::tempdir().expect("a directory");
    let mut served = Served::spawn(server(home.path(), &["all", MOST]));
    let url = http_url(&mut served);
    let ask =
        |user: &str, route: &str, body: &str| request(&url, &format!("{user}:right"), route, body);
    let webhook = json!({ "webhook": { "url": format!("http://127.0.0.1:1/{SECRET}") } });
    assert!(ask("all", "PUT /api/webhooks/hook", &webhook.to_string()).starts_with("HTTP/1.1 200"));
    ask("all", "POST /db/execute", r#"["CREATE TABLE t AS SELECT 1 AS a"]"#);

    for route in ["GET /api/status", "GET /api/feeds"] {
        assert!(ask("all", route, "").contains(SECRET), "{route}");
        assert!(ask(MOST, route, "").contains(r#""http://127.0.0.1:1/…""#), "{route}");
    }
    let dump = "/db/backup?fmt=sql";
    for path in ["/api/status", "/api/feeds", "/status", "/metrics", "/db/backup", dump] {
        assert!(!ask(MOST, &format!("GET {path}"), "").contains(SECRET), "{path}");
    }
    assert!(!ask(MOST, "PUT /api/feeds/hook", "{}").contains(SECRET));
}

#[test]
fn wrong_passwords_are_limited_logged_and_counted_without_a_lockout() {
    let home = tempfile::tempdir().expect("a directory");
    let (log, writer) = std::io::pipe().expect("a pipe");
    let log = Lines::of(log);
    let mut command = server(home.path(), &["query", "status"]);
    command.stderr(writer);
    let mut served = Served::spawn(command);
    let url = http_url(&mut served);
    let query = |credentials: &str| request(&url, credentials, "GET /db/query?q=SELECT+1", "");
    let begun = Instant::now();
    // Guesses until four attempts were limited. Returns the number of guesses.
    let guess = |user: fn(usize) -> String| {
        let is_delayed = |n: &usize| query(&format!("{}:{n}", user(*n))).contains(" 429 ");
        (1..300).filter(is_delayed).nth(3).expect("a limit")
    };
    let (known, unknown) = std::thread::scope(|scope| {
        let known = [(); 4].map(|()| scope.spawn(|| guess(|_| "query".into())));
        while !known.iter().all(|guesser| guesser.is_finished()) {
            assert!(query("query:right").starts_with("HTTP/1.1 200"));
        }
        let known: usize = known.into_iter().map(|guesser| guesser.join().unwrap()).sum();
        assert!(known as f64 <= 15.0 + 10.0 * begun.elapsed().as_secs_f64(), "{known} guesses");
        (known, guess(|n| format!("user{n}")))
    });
    let metrics = request(&url, "status:right", "GET /metrics", "");
    let value = |name: &str| {
        let line = metrics.lines().find(|line| line.starts_with(name))?;
        line.rsplit(' ').next()?.parse::<usize>().ok()
    };
    assert_eq!(value("quorumlite_http_wrong_passwords_total"), Some(known + unknown));
    assert_eq!(value("quorumlite_http_limited_passwords_total"), Some(20));
    for expected in ["sent a wrong password", "too many wrong HTTP passwords"] {
        let line = log.next();
        assert!([expected, "127.0.0.1", "query"].iter().all(|part| line.contains(part)), "{line}");
    }
}
