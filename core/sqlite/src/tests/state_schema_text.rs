//! Errors caused by the schema's text fail and roll back the command, and do not stop the node.

use quorumlite_base::error::Result;
use quorumlite_base::statement::ExecuteResult;

use super::state_support::*;

/// The command's error code, or "done". Panics on a node failure.
fn outcome(r: &mut Replica, sql: &str) -> String {
    let result: Result<Vec<ExecuteResult>> = r.execute(&[sql]);
    result.map_or_else(|e| e.code().to_string(), |_| "done".to_string())
}

/// Schema checks are not charged to the statement, so no row count lets the statement succeed and
/// the checks fail.
#[test]
fn schema_checks_ignore_the_remaining_budget() {
    let mut r = Replica::new();
    r.execute(&["PRAGMA quorumlite_write_steps = 5000000"]).unwrap();
    let columns: Vec<String> = (1..=2000).map(|n| format!("i AS c{n}")).collect();
    let columns = columns.join(", ");
    let mut is_done = |rows: u32| {
        let sql = format!(
            "CREATE TABLE y AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {rows}) \
             SELECT {columns} FROM n"
        );
        match &*outcome(&mut r, &sql) {
            "done" => r.execute(&["DROP TABLE y"]).is_ok(),
            "SQL_TOO_LONG" => false,
            other => panic!("{rows} rows: {other}"),
        }
    };
    let (mut most, mut too_many) = (1, 5000);
    assert!(is_done(most) && !is_done(too_many));
    while too_many - most > 1 {
        let rows = most.midpoint(too_many);
        *(if is_done(rows) { &mut most } else { &mut too_many }) = rows;
    }
    for rows in most.saturating_sub(10)..most {
        assert!(is_done(rows), "{rows} of {most}");
    }
}

/// The SQL stored in the schema can be longer than the statement that produced it.
#[test]
fn oversized_schema_sql_fails_the_command() {
    let mut r = Replica::new();
    // The join has each column twice, under distinct names.
    let names: Vec<String> = (0..50).map(|n| format!("\"{}{n}\"", "x".repeat(15_000))).collect();
    let long = "y\"".repeat(300_000);
    let trigger = format!(
        "CREATE TRIGGER u AFTER INSERT ON t BEGIN SELECT {}; END",
        vec!["new.a"; 1900].join(", ")
    );
    r.execute(&[
        "CREATE TABLE t(a)",
        &format!("CREATE TABLE l({})", names.join(", ")),
        &format!("CREATE TABLE r({})", names.join(", ")),
        &trigger,
    ])
    .unwrap();
    let before = r.state().content.0;
    for sql in [
        &format!("CREATE TABLE y AS SELECT 1 AS [{}]", "\"".repeat(600_000)),
        "CREATE TABLE y AS SELECT * FROM l, r",
        &format!("ALTER TABLE t RENAME COLUMN a TO [{}]", "y".repeat(1000)),
        &format!("ALTER TABLE t RENAME TO [{long}]"),
        &format!("ALTER TABLE l ADD COLUMN [{long}]"),
    ] {
        let code = outcome(&mut r, sql);
        assert!(["SQLITE_TOOBIG", "SQLITE_ERROR"].contains(&&*code), "{:.60}: {code}", sql);
        assert_eq!(r.state().content.0, before, "{:.60}", sql);
    }
    let mut r = r.reopen();
    assert_eq!(r.state().content.0, before);
    r.execute(&["INSERT INTO t VALUES (1)"]).unwrap();
}

/// A statement of 20 KB in the schema, read again late in a command.
#[test]
fn a_schema_reload_succeeds_late_in_a_command() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    r.execute(&[&format!("CREATE VIEW v AS SELECT '{}'", "x".repeat(20_000))]).unwrap();
    let long = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 8000000) \
                INSERT INTO t SELECT count(*) FROM n";
    r.execute(&[long, "INSERT INTO t VALUES (1)"]).unwrap();
}
