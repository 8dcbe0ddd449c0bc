//! Tests that the serializability checker rejects anomalies.

use crate::support::serializable::{Attempt, CommitOutcome, Step, check};

const SCHEMA: &[&str] = &[
    "CREATE TABLE counter(n INTEGER)",
    "INSERT INTO counter VALUES (0)",
    "CREATE TABLE duty(person INTEGER PRIMARY KEY, here INTEGER)",
    "INSERT INTO duty VALUES (1, 1), (2, 1)",
    "CREATE TABLE booking(hour INTEGER)",
];

/// Each step is a statement, optionally followed by `=>` and its result.
fn attempt(name: &str, begun: u64, steps: &[&str]) -> Attempt {
    let step = |text: &&str| {
        let (sql, seen) = text.split_once(" => ").unwrap_or((text, ""));
        Step { sql: sql.to_owned(), seen: text.contains("=>").then(|| seen.to_owned()) }
    };
    Attempt { name: name.to_owned(), begun, steps: steps.iter().map(step).collect() }
}

/// Each tuple is a name, an end time and whether it committed.
fn ended(ends: &[(&str, u64, bool)]) -> Vec<CommitOutcome> {
    let end = |(name, at, committed): &(&str, u64, bool)| CommitOutcome {
        name: (*name).to_owned(),
        at: *at,
        committed: *committed,
    };
    ends.iter().map(end).collect()
}

fn verdict(all: &[Attempt], ends: &[(&str, u64, bool)], order: &[&str]) -> Result<(), String> {
    let order: Vec<String> = order.iter().map(|name| (*name).to_owned()).collect();
    check(SCHEMA, all, &ended(ends), &order, &[])
}

fn increment(name: &str, begun: u64, from: i64) -> Attempt {
    let read = format!("SELECT n FROM counter => {from}");
    let write = format!("UPDATE counter SET n = {}", from + 1);
    attempt(name, begun, &[&read, &write])
}

#[test]
fn a_history_in_its_order_passes() {
    let all = [increment("a", 0, 0), increment("b", 5, 1), increment("c", 6, 7)];
    verdict(&all, &[("a", 9, true), ("b", 10, true), ("c", 8, false)], &["a", "b"]).unwrap();
    // The second outcome is unknown, so it may be present or absent.
    verdict(&all, &[("a", 9, true)], &["a", "b"]).unwrap();
    verdict(&all, &[("a", 9, true)], &["a"]).unwrap();
}

#[test]
fn a_lost_update_a_write_skew_and_a_phantom_are_found() {
    let lost = [increment("a", 0, 0), increment("b", 0, 0)];
    let both = [("a", 9, true), ("b", 9, true)];
    let error = verdict(&lost, &both, &["a", "b"]).unwrap_err();
    assert_eq!(error, "b saw \"0\" by SELECT n FROM counter; in its place it would see \"1\"");

    let leave = |name: &str, person: i64| {
        let write = format!("UPDATE duty SET here = 0 WHERE person = {person}");
        attempt(name, 0, &["SELECT sum(here) FROM duty => 2", &write])
    };
    let error = verdict(&[leave("a", 1), leave("b", 2)], &both, &["b", "a"]).unwrap_err();
    assert!(error.starts_with("a saw \"2\""), "{error}");

    let free = "SELECT count(*) FROM booking WHERE hour BETWEEN 9 AND 11 => 0";
    let book = |name: &str, hour: i64| {
        attempt(name, 0, &[free, &format!("INSERT INTO booking VALUES ({hour})")])
    };
    let error = verdict(&[book("a", 9), book("b", 10)], &both, &["a", "b"]).unwrap_err();
    assert!(error.contains("would see \"1\""), "{error}");
}

#[test]
fn a_stale_read_is_found_even_if_serializable() {
    let look = attempt("b", 10, &["SELECT n FROM counter => 0"]);
    let all = [increment("a", 0, 0), look];
    let error = verdict(&all, &[("a", 9, true), ("b", 12, true)], &["b", "a"]).unwrap_err();
    assert_eq!(error, "a had ended before b began, and comes after it");
    verdict(&all, &[("a", 11, true), ("b", 12, true)], &["b", "a"]).unwrap();
}

#[test]
fn lost_duplicated_and_refused_but_applied_transactions_are_found() {
    let all = [increment("a", 0, 0)];
    for (committed, order, expected) in [
        (true, &[][..], "lost"),
        (true, &["a", "a"], "twice"),
        (false, &["a"], "refused"),
        (true, &["a", "x"], "nobody"),
    ] {
        let error = verdict(&all, &[("a", 9, committed)], order).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    let last = Step { sql: "SELECT n FROM counter".to_owned(), seen: Some("2".to_owned()) };
    let ends = ended(&[("a", 9, true)]);
    assert!(check(SCHEMA, &all, &ends, &["a".to_owned()], &[last]).is_err());
}
