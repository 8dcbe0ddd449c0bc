//! Cancellation and budgets within single long instructions.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::params;

use super::*;
use crate::read::readers::Readers;
use crate::runtime::active_read::ActiveRead;

const SNIPPET: &str = "SELECT snippet(f, 0, '[', ']', '', 8) FROM f('a')";

fn readers(engine: &Engine) -> Readers {
    Readers::new(&engine.path, Arc::default())
}

fn after(milliseconds: u64) -> Instant {
    Instant::now() + Duration::from_millis(milliseconds)
}

/// An engine with one indexed document that has 2,000 hits.
fn with_index() -> Engine {
    let engine = Engine::new();
    engine.run("CREATE VIRTUAL TABLE f USING fts5(body)");
    engine.run(Statement::new("INSERT INTO f VALUES (?)", params!["a b ".repeat(2000)]));
    engine
}

/// Each takes milliseconds, which is long enough to check the deadline.
const LONG_CALLS: [&str; 7] = [
    "body LIKE '%____c'",
    "body LIKE '%____!c' ESCAPE '!'",
    "body GLOB '*???[c-z]'",
    "repeat(body, 10) REGEXP 'c'",
    "hex(zeroblob(100 * length(body)))",
    "snippet(f, 0, '[', ']', '', 8)",
    "highlight(f, 0, '[', ']')",
];

#[test]
fn a_read_ends_within_a_long_instruction() {
    let engine = with_index();
    let readers = readers(&engine);
    // This connection has no progress handler, so only the instruction itself can notice the end.
    let reader = engine.reader();
    for call in LONG_CALLS {
        let once = Statement::from(format!("SELECT {call} FROM f('a')"));
        execute::read(&reader, &once).unwrap();
        let expired = ActiveRead::begin(Instant::now(), &Cancel::new());
        assert!(execute::read(&reader, &once).is_err() && ActiveRead::was_aborted(), "{call}");
        drop(expired);
        let statement = Statement::from(format!(
            "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) \
             SELECT i FROM n CROSS JOIN f('a') WHERE ({call}) IS NULL"
        ));
        let error = readers.query(&statement, after(200)).expect_err(&statement.sql);
        assert_eq!(error.code(), "TIMEOUT", "{}: {error}", statement.sql);
        // Cancel through a polled callback, like Ctrl-C in Python.
        let asked = AtomicU64::new(0);
        let cancel = Cancel::with_check(move || asked.fetch_add(1, Ordering::Relaxed) < 2);
        let read = readers.read(&statement, after(600_000), &cancel, readers.wait_for_permit());
        let error = read.expect_err(&statement.sql);
        assert_eq!(error.code(), "CANCELLED", "{}: {error}", statement.sql);
    }
    let rows =
        readers.query(&"SELECT length(body || body) FROM f".into(), after(60_000)).unwrap().0;
    assert_eq!(rows.into_values(), [[Value::Integer(16_000)]]);
}

/// FTS5 ignores an error from its first API call and treats the document as having no hits.
#[test]
fn an_interrupted_read_returns_no_partial_result() {
    let engine = Engine::new();
    engine.run("CREATE VIRTUAL TABLE f USING fts5(body)");
    let body = format!("{}the needle is here", "x ".repeat(200));
    engine.run(Statement::new("INSERT INTO f VALUES (?)", params![body]));
    let (reader, ended) = (engine.reader(), Cancel::new());
    ended.cancel();
    let sql = "SELECT snippet(f, 0, '[', ']', '', 4) FROM f('needle')";
    // Move the cancellation check to each position in turn.
    for steps in 19_000..20_000 {
        assert!(ActiveRead::continues_after(u64::MAX), "there is no read");
        assert!(ActiveRead::continues_after(steps));
        let _running = ActiveRead::begin(after(60_000), &ended);
        match execute::read(&reader, &sql.into()) {
            Ok(rows) => assert_eq!(rows.into_values(), [[text("the [needle] is here")]]),
            Err(failure) => assert_eq!(failure.into_error().code(), "SQLITE_INTERRUPT"),
        }
    }
}

#[test]
fn like_and_glob_find_rows_by_an_index() {
    let engine = Engine::new();
    engine.run("CREATE TABLE t(exact TEXT UNIQUE, loose TEXT COLLATE NOCASE UNIQUE)");
    engine.run(r#"INSERT INTO t SELECT value, value FROM json_each('["aa", "Ab", "a%", "b"]')"#);
    let reader = engine.reader();
    let read = |sql: String| execute::read(&reader, &sql.as_str().into()).unwrap().into_values();
    for (condition, by_index, found) in [
        ("loose LIKE 'a%'", true, 3),
        ("loose LIKE 'a!%%' ESCAPE '!'", true, 1),
        ("exact GLOB 'a*'", true, 2),
        ("exact GLOB 'a[a-z]'", true, 1),
        // The index has a different collation.
        ("exact LIKE 'a%'", false, 3),
        ("loose GLOB 'a*'", false, 2),
    ] {
        let query = format!("SELECT * FROM t WHERE {condition}");
        let plan = read(format!("EXPLAIN QUERY PLAN {query}"));
        assert_eq!(plan[0][3].as_str().unwrap().starts_with("SEARCH"), by_index, "{condition}");
        assert_eq!(read(query).len(), found, "{condition}");
    }
}

#[test]
fn regexp_is_correct_on_long_inputs() {
    let engine = Engine::new();
    let readers = readers(&engine);
    let filling = "x".repeat(100_000);
    for (end, pattern, expected) in [
        ("ab", "ab$", 1),
        ("abc", "ab$", 0),
        ("abc", "(?i)AB", 1),
        ("", "^y", 0),
        ("", "^x*$", 1),
        ("é", r"x\w$", 1),
        (" ab", r"\bab\b", 1),
        ("éab", r"\bab\b", 0),
        ("é ab", r"\bab\b", 1),
    ] {
        let search =
            Statement::new("SELECT ? REGEXP ?", params![format!("{filling}{end}"), pattern]);
        let rows = readers.query(&search, after(60_000)).unwrap().0;
        assert_eq!(rows.into_values(), [[Value::Integer(expected)]], "{pattern} in …{end}");
    }
}

#[test]
fn snippets_in_writes_are_charged() {
    let engine = with_index();
    engine.run("CREATE TABLE log(a)");
    engine.run("INSERT INTO f VALUES ('one two three')");
    engine.run("INSERT INTO log SELECT snippet(f, 0, '[', ']', '', 8) FROM f('two')");
    assert_eq!(engine.one("SELECT a FROM log"), text("one [two] three"));
    Budget::inject(Some(40_000));
    engine.run("INSERT INTO log SELECT length(body) FROM f('a')");
    // SQLite does not call the authorizer for the rank function.
    let rank = "SELECT rank FROM f('a') WHERE rank MATCH 'snippet(0, ''['', '']'', '''', 8)'";
    let highlight = "SELECT length(highlight(f, 0, '[', ']')) FROM f('a')";
    engine.run("CREATE VIRTUAL TABLE g USING fts5(title, body UNINDEXED)");
    engine.run("INSERT INTO g SELECT 'x', body FROM f");
    let unindexed = &format!(
        "SELECT length(snippet(g, -1, '', '', '', 1)) FROM g('x') CROSS JOIN json_each('{:?}')",
        [0; 100]
    );
    for query in [SNIPPET, rank, highlight, unindexed] {
        let error = engine.refused(format!("INSERT INTO log {query}").as_str());
        assert_eq!(error.code(), "SQL_TOO_LONG", "{query}: {error}");
    }
}

#[test]
fn highlighting_too_many_hits_is_refused() {
    let engine = Engine::new();
    engine.run("CREATE VIRTUAL TABLE f USING fts5(body)");
    engine.run(Statement::new("INSERT INTO f VALUES (?)", params!["a ".repeat(200)]));
    let search = format!("SELECT highlight(f, 0, '[', ']') FROM f('{}')", "a ".repeat(50));
    assert!(read_error(&engine, &search).message().contains("search for fewer"));
}
