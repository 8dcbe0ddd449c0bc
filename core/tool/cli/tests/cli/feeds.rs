//! `quorumlite feeds` and `quorumlite changes`.

use std::path::Path;
use std::process::{Child, Stdio};
use std::time::Instant;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::commands::{self, on};
use super::serve::Served;
use super::{Lines, TEST_TIMEOUT, ask, end, outcome, run};

fn feeds(dir: &Path, action: &str) -> Value {
    commands::json(on("feeds --json", dir, action))
}

fn wait_for_feeds(dir: &Path, is_expected: impl Fn(Value) -> bool) {
    let begun = Instant::now();
    while !is_expected(feeds(dir, "")) {
        assert!(begun.elapsed() < TEST_TIMEOUT, "{}", feeds(dir, ""));
    }
}

fn changes(dir: &Path, options: &str) -> (Child, Lines) {
    let mut command = on("changes", dir, options);
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let lines = Lines::of(child.stdout.take().unwrap());
    (child, lines)
}

/// Some fields of the next line, as an array.
fn next(lines: &Lines, fields: &[&str]) -> Value {
    let change: Value = serde_json::from_str(&lines.next()).unwrap();
    fields.iter().map(|field| change[*field].clone()).collect()
}

#[test]
fn a_named_feed_is_created_consumed_and_dropped() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path();
    ask(dir, "CREATE TABLE t(a, b); CREATE TABLE other(a)");
    let created = outcome(&run(on("feeds", dir, "create audit --table t --max-bytes 9000"), ""));
    assert_eq!(created, (Some(0), "audit (t): lag 0, 0 of 9000 bytes\n".into(), String::new()));
    ask(dir, "INSERT INTO other VALUES (0); INSERT INTO t VALUES (1, 'x\"'), (2.5, NULL)");
    assert_eq!(feeds(dir, "")[0]["lag"], 1);

    let (mut child, lines) = changes(dir, "--feed audit");
    let fields = ["op", "table", "before", "after", "new_rowid", "last"];
    assert_eq!(next(&lines, &fields), json!(["insert", "t", null, {"a": 1, "b": "x\""}, 1, false]));
    assert_eq!(next(&lines, &fields), json!(["insert", "t", null, {"a": 2.5, "b": null}, 2, true]));
    wait_for_feeds(dir, |feeds| feeds[0]["lag"] == 0);
    assert_eq!(end(&mut child, Signal::SIGINT), Some(130));

    let once = || outcome(&run(on("changes", dir, "--feed audit --idle-timeout 0.1"), ""));
    assert_eq!(once(), (Some(0), String::new(), String::new()));
    assert_eq!(feeds(dir, "drop audit"), json!([]));
    let (status, _, err) = once();
    assert!(status == Some(2) && err.contains("CONFIG_FEED_UNKNOWN"), "{err}");
}

#[test]
fn health_warns_of_a_filling_feed_and_fails_for_a_lost_one() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path();
    let mut served = Served::start(dir, "--node-id app");
    served.wait_for("ready");
    let health = |options| outcome(&run(on("health --timeout 60", dir, options), ""));
    ask(dir, "CREATE TABLE t(a)");
    feeds(dir, "create audit --max-bytes 2000");
    feeds(dir, "create tail --max-bytes 1000 --lossy");
    assert!(!health("").1.contains("feed"));

    ask(dir, "INSERT INTO t VALUES (zeroblob(1200))");
    let (status, _, err) = health("");
    assert!(status == Some(3) && err.contains("\"tail\""), "{err}");
    let (status, out, _) = health("--ready --json");
    assert_eq!(status, Some(0));
    let report: Value = serde_json::from_str(&out).unwrap();
    for (code, severity) in [("FEED_LOST", "error"), ("FEED_FILLING", "warning")] {
        let problems = report["problems"].as_array().unwrap().iter();
        let found = problems.filter(|problem| problem["code"] == code);
        assert!(found.map(|problem| &problem["severity"]).eq([&json!(severity)]), "{report}");
    }
    feeds(dir, "drop tail");
    let (status, out, _) = health("");
    assert!(status == Some(0) && out.contains("warning: the feed \"audit\""), "{out}");
}

#[test]
fn a_feed_follows_a_pattern_of_databases() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path();
    ask(dir, "CREATE TABLE t(a)");
    let created =
        outcome(&run(on("feeds", dir, "create all --databases u/* --databases main"), ""));
    assert!(created.1.starts_with("all (all tables of main, u/*): lag 0"), "{created:?}");
    ask(dir, "INSERT INTO t VALUES (1)");
    let (mut child, lines) = changes(dir, "--feed all");
    assert_eq!(next(&lines, &["op", "database"]), json!(["insert", "main"]));
    assert_eq!(end(&mut child, Signal::SIGINT), Some(130));
}

#[test]
fn a_temporary_feed_is_dropped_even_if_the_tool_is_killed() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path();
    let mut served = Served::start(dir, "--node-id app");
    served.wait_for("ready");
    ask(dir, "CREATE TABLE t(a)");
    for (signal, status) in [(Signal::SIGINT, Some(130)), (Signal::SIGKILL, None)] {
        let (mut child, lines) = changes(dir, "--snapshot");
        assert_eq!(next(&lines, &["snapshot", "sql"]), json!([true, "CREATE TABLE t(a)"]));
        assert_eq!(feeds(dir, "")[0]["lossy"], true);
        ask(dir, "INSERT INTO t VALUES (1); DELETE FROM t");
        assert_eq!(next(&lines, &["op", "after"]), json!(["insert", {"a": 1}]));
        assert_eq!(next(&lines, &["op", "before"]), json!(["delete", {"a": 1}]));
        assert_eq!(end(&mut child, signal), status);
        wait_for_feeds(dir, |feeds| feeds == json!([]));
    }
}

#[test]
fn sigterm_drops_the_temporary_feed_of_a_node_that_the_tool_opened() {
    let home = tempfile::tempdir().unwrap();
    ask(home.path(), "CREATE TABLE t(a)");
    let (mut child, lines) = changes(home.path(), "--snapshot");
    assert_eq!(next(&lines, &["snapshot"]), json!([true]));
    assert_eq!(end(&mut child, Signal::SIGTERM), Some(130));
    assert_eq!(feeds(home.path(), ""), json!([]));
}
