//! `serve --http`, `console`, `hash-password` and `health`.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use serde_json::json;

use super::commands::on;
use super::serve::Served;
use super::{TEST_TIMEOUT, ask, outcome, quorumlite, run};

/// The `host:port` of a URL.
fn address(url: &str) -> &str {
    url.split('/').nth(2).expect("a URL")
}

/// Sends the head of a request. Each of the `headers` ends with CRLF.
pub fn send(url: &str, request: &str, headers: &str) -> TcpStream {
    let host = address(url);
    let mut stream = TcpStream::connect(host).expect("it listens");
    stream.set_read_timeout(Some(TEST_TIMEOUT)).expect("a timeout");
    let head = format!("{request} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{headers}\r\n");
    stream.write_all(head.as_bytes()).expect("it reads");
    stream
}

fn query(url: &str, headers: &str) -> String {
    let stream = send(url, "GET /db/query?q=SELECT+a+FROM+t", headers);
    std::io::read_to_string(stream).expect("a response")
}

fn wait_until_closed(url: &str) {
    let begun = Instant::now();
    while TcpStream::connect(address(url)).is_ok() {
        assert!(begun.elapsed() < TEST_TIMEOUT, "it still listens");
        std::thread::sleep(Duration::from_millis(10));
    }
}

pub fn http_url(served: &mut Served) -> String {
    served.wait_for("ready")["http_url"].as_str().expect("a URL").to_owned()
}

#[test]
fn serve_reads_the_environment_and_accepts_a_hashed_password() {
    let home = tempfile::tempdir().expect("a directory");
    let data = home.path().join("data");
    let users = home.path().join("users.json");
    assert_eq!(run(quorumlite("hash-password"), "\n").status.code(), Some(2));
    let (_, hash, err) = outcome(&run(quorumlite("hash-password"), "secret\n"));
    assert!(hash.starts_with('$') && !hash.contains("secret"), "{hash}{err}");
    let ann = json!([{ "username": "ann", "password": hash.trim(), "perms": ["all"] }]);
    std::fs::write(&users, ann.to_string()).expect("a file");

    let mut command = quorumlite("serve --json --http 127.0.0.1:0");
    command.env("QUORUMLITE_DIR", &data).env("QUORUMLITE_HTTP_USERS", &users).envs([
        ("QUORUMLITE_HTTP", "overridden by the flag"),
        ("QUORUMLITE_RQLITE_DEFAULTS", "1"),
        ("QUORUMLITE_INSECURE", "false"),
        ("QUORUMLITE_JOIN", ""),
    ]);
    let mut served = Served::spawn(command);
    let url = http_url(&mut served);
    ask(&data, "CREATE TABLE t(a); INSERT INTO t VALUES ('text')");
    assert!(query(&url, "").starts_with("HTTP/1.1 401"));
    let response = query(&url, "Authorization: Basic YW5uOnNlY3JldA==\r\n");
    assert!(response.contains(r#"[["text"]]"#), "{response}");
    assert_eq!(served.end(Signal::SIGTERM), Some(0));
}

#[test]
fn sigterm_lets_a_request_finish() {
    let home = tempfile::tempdir().expect("a directory");
    let mut served = Served::start(home.path(), "--http 127.0.0.1:0");
    let url = http_url(&mut served);
    let body = r#"["CREATE TABLE t AS SELECT 7"]"#;
    let headers = format!("Content-Length: {}\r\nExpect: 100-continue\r\n", body.len());
    let mut stream = send(&url, "POST /db/execute", &headers);
    stream.read_exact(&mut [0; "HTTP/1.1 100 Continue\r\n\r\n".len()]).expect("it has begun");
    let ending = std::thread::spawn(move || served.end(Signal::SIGTERM));
    wait_until_closed(&url);
    stream.write_all(body.as_bytes()).expect("it reads");
    let response = std::io::read_to_string(stream).expect("a response");
    assert!(response.starts_with("HTTP/1.1 200") && !response.contains("error"), "{response}");
    assert_eq!(ending.join().expect("it ends"), Some(0));
    assert_eq!(ask(home.path(), "SELECT * FROM t"), "7\n");
}

#[test]
fn the_console_needs_its_token_and_ends_with_the_command() {
    let home = tempfile::tempdir().expect("a directory");
    ask(home.path(), "CREATE TABLE t AS SELECT 7 AS a");
    let use_console = |signal| {
        let console = Served::spawn(on("console", home.path(), ""));
        let url = console.lines.next();
        let (_, token) = url.split_once("/console/#token=").expect("a token");
        assert!(query(&url, "").starts_with("HTTP/1.1 401"));
        let response = query(&url, &format!("Authorization: Bearer {token}\r\n"));
        assert!(response.contains("[[7]]"), "{response}");
        let status = console.end(signal);
        wait_until_closed(&url);
        status
    };
    assert_eq!(use_console(Signal::SIGINT), Some(0));

    let mut served = Served::spawn(on("serve --json", home.path(), ""));
    served.wait_for("ready");
    assert_eq!(use_console(Signal::SIGKILL), None);
    assert_eq!(ask(home.path(), "SELECT a FROM t"), "7\n");
    assert_eq!(served.end(Signal::SIGTERM), Some(0));
}

#[test]
fn health_needs_a_running_node() {
    let home = tempfile::tempdir().expect("a directory");
    let data = home.path().join("data");
    let health = || run(on("health", &data, "--timeout 60"), "").status.code();
    assert_eq!((health(), data.exists()), (Some(3), false));
    let mut served = Served::spawn(on("serve --json", &data, ""));
    served.wait_for("ready");
    assert_eq!(health(), Some(0));
    let report = super::commands::json(on("health --json", &data, "--timeout 60"));
    assert_eq!(report["failures_tolerated"], 0);
    assert!(report["problems"].as_array().unwrap().iter().all(|p| p["code"] != "NO_FAILOVER"));
    assert_eq!(run(on("health --can-stop", &data, "--timeout 60"), "").status.code(), Some(3));
    assert_eq!(served.end(Signal::SIGTERM), Some(0));
    assert_eq!(health(), Some(3));
}
