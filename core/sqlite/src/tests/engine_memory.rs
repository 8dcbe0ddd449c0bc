//! Memory accounting for each size class.

use super::*;
use crate::exec::execute;
use crate::runtime::memory;
use crate::runtime::memory::MemoryLimit;
use crate::state::record::CommandResult;

const MANY: &str = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT";

fn outcome(result: &CommandResult) -> &str {
    result.as_ref().map_or_else(|error| error.code(), |_| "done")
}

fn texts(count: usize, bytes: usize) -> String {
    vec![format!("CAST(zeroblob({bytes}) AS TEXT)"); count].join(", ")
}

/// SQLite appends a NUL when a string is read, which may reallocate it.
#[test]
fn reading_text_at_the_memory_limit_does_not_panic() {
    let engine = Engine::new();
    let all = format!("SELECT {}", texts(268, 1_000_000));
    assert_eq!(engine.refused(all.as_str()).code(), "BUSY_RESULT_TOO_LARGE");
    assert_eq!(read_error(&engine, &all).code(), "BUSY_RESULT_TOO_LARGE");
    // The same for an argument of a Quorumlite function.
    engine.run("CREATE TABLE t(a)");
    for function in ["regexp('a', ", "lpad(1, 2, ", "json_patch('{}', ", "stddev_pop("] {
        let sql = format!(
            "SELECT length(coalesce(max({}, {function}{})), ''))",
            texts(120, 2_000_000),
            texts(1, 16_000_000)
        );
        let read = execute::read(&engine.reader(), &sql.as_str().into());
        let read = read.map_err(|failure| failure.into_error());
        let written = engine.try_run(format!("INSERT INTO t {sql}").as_str());
        let written = written.map_err(|failure| failure.into_error());
        for error in [read.err(), written.err()].into_iter().flatten() {
            assert!(!error.message().contains("panic"), "{function}: {error}");
        }
    }
}

#[test]
fn reading_text_at_the_budget_limit_does_not_panic() {
    let mut r = state_support::Replica::new();
    r.execute(&["PRAGMA quorumlite_write_steps = 1000000"]).unwrap();
    for bytes in (1_000_000..16_000_000).step_by(1_000_000) {
        let result = r.execute(&[&format!("SELECT {}", texts(1, bytes))]);
        assert!(["done", "SQL_TOO_LONG"].contains(&outcome(&result)), "{bytes}");
    }
}

#[test]
fn each_size_class_has_a_limit() {
    for bytes in [100, 111, 112, 200, 255, 256, 4095, 4096, 4368, 8191, 8192, 1 << 20] {
        let _memory_limit = MemoryLimit::running(false);
        let taken = (0..).take_while(|_| memory::take(bytes).is_some()).count();
        assert!(taken * bytes as usize <= 512 << 20, "{bytes}");
    }
}

/// FTS5 buffers pending terms up to `hashsize` bytes.
#[test]
fn the_words_of_a_full_text_index_are_charged() {
    let mut r = state_support::Replica::new();
    for sql in [
        "CREATE VIRTUAL TABLE docs USING fts5(body, content='')",
        "INSERT INTO docs(docs, rank) VALUES ('hashsize', 2000000000)",
        "PRAGMA quorumlite_write_steps = 1000000",
    ] {
        r.execute(&[sql]).unwrap();
    }
    let words: Vec<String> = (0..100_000).map(|n| format!("x{n:x}")).collect();
    let result = r.execute(&[&format!("INSERT INTO docs VALUES ('{}')", words.join(" "))]);
    assert_eq!(outcome(&result), "SQL_TOO_LONG");
}

/// An R*Tree search visits many cells in few instructions.
#[test]
fn rtree_searches_are_charged() {
    let mut r = state_support::Replica::new();
    for sql in [
        "CREATE VIRTUAL TABLE rt USING rtree(id, x0, x1)",
        "CREATE TABLE log(a)",
        &format!("INSERT INTO rt {MANY} 5000) SELECT i, 0, 2 FROM n"),
        "PRAGMA quorumlite_write_steps = 1000000",
    ] {
        r.execute(&[sql]).unwrap();
    }
    let mut search = |times: usize| {
        let search = format!("{MANY} {times}) SELECT rt.id FROM n, rt WHERE rt.x0 >= 0.5 + i * 0");
        outcome(&r.execute(&[&format!("INSERT INTO log {search}")])).to_owned()
    };
    assert_eq!(search(10), "done");
    assert_eq!(search(2000), "SQL_TOO_LONG");
}

#[test]
fn a_limit_reached_while_tokenizing_leaves_the_index_usable() {
    let mut r = state_support::Replica::new();
    r.execute(&["CREATE VIRTUAL TABLE docs USING fts5(body)", "CREATE TABLE t(a NOT NULL)"])
        .unwrap();
    r.execute(&["CREATE TRIGGER g AFTER INSERT ON t BEGIN INSERT INTO docs VALUES (new.a); END"])
        .unwrap();
    r.execute(&["PRAGMA quorumlite_write_steps = 1000000"]).unwrap();
    let words: Vec<String> = (0..100_000).map(|n| format!("x{n:x}")).collect();
    // The trigger gives the statement a journal, so SQLite keeps the transaction open.
    let large = format!("INSERT INTO t VALUES ('{}')", words.join(" "));
    let small = "INSERT INTO t VALUES ('word')";
    let commands =
        (1..).zip([small, &large, small]).map(|(n, sql)| state_support::command(1, n, 0, &[sql]));
    let results = r.apply(state_support::entry(4, commands.collect()));
    assert_eq!(results.iter().map(outcome).collect::<Vec<_>>(), ["done", "SQL_TOO_LONG", "done"]);
    assert_eq!(r.count("docs('word')"), 2);
}
