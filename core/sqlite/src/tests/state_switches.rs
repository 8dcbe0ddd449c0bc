//! The replicated SQLite switches.

use quorumlite_base::error::Result;
use quorumlite_base::value::Value;

use super::state_support::*;

const ORPHAN: &str = "INSERT INTO child VALUES (7)";
const TEXT: &str = "INSERT INTO t(v) VALUES (\"text\")";

fn replica() -> Replica {
    let mut r = Replica::new();
    r.execute(&[
        "CREATE TABLE t(id INTEGER PRIMARY KEY, v)",
        "CREATE TABLE child(t REFERENCES t(id) ON DELETE CASCADE)",
    ])
    .unwrap();
    r
}

fn set(r: &mut Replica, switch: &str) {
    r.execute(&[&format!("PRAGMA quorumlite_{switch}")]).unwrap();
}

#[test]
fn foreign_keys_can_be_disabled() {
    let mut r = replica();
    assert_eq!(code(&r.execute(&[ORPHAN])), "SQLITE_CONSTRAINT_FOREIGNKEY");
    // The switch takes effect with the next command.
    let off = "PRAGMA quorumlite_foreign_keys = OFF";
    assert_eq!(code(&r.execute(&[off, ORPHAN])), "SQLITE_CONSTRAINT_FOREIGNKEY");
    assert_eq!(r.query("PRAGMA quorumlite_foreign_keys"), [[Value::Integer(1)]]);
    r.execute(&[off]).unwrap();
    r.execute(&[ORPHAN]).unwrap();
    let mut r = r.reopen();
    r.execute(&[ORPHAN]).unwrap();
    for ask in ["PRAGMA quorumlite_foreign_keys", "PRAGMA foreign_keys"] {
        assert_eq!(r.query(ask), [[Value::Integer(0)]], "{ask}");
    }
    // Rebuilding a parent table keeps its child rows.
    r.execute(&["INSERT INTO t(id) VALUES (7)"]).unwrap();
    r.execute(&[
        "CREATE TABLE new(id INTEGER PRIMARY KEY, v, w)",
        "INSERT INTO new(id) SELECT id FROM t",
    ])
    .unwrap();
    r.execute(&["DROP TABLE t", "ALTER TABLE new RENAME TO t"]).unwrap();
    assert_eq!(r.count("child"), 2);
    set(&mut r, "foreign_keys = ON");
    assert_eq!(code(&r.execute(&["INSERT INTO child VALUES (8)"])), "SQLITE_CONSTRAINT_FOREIGNKEY");
}

#[test]
fn double_quoted_strings_can_be_enabled() {
    let mut r = replica();
    let view = "CREATE VIEW texts AS SELECT \"text\" AS a";
    let check = "CREATE TABLE c(a CHECK (a <> \"no\"))";
    for sql in [TEXT, check] {
        assert_eq!(code(&r.execute(&[sql])), "SQLITE_ERROR", "{sql}");
    }
    set(&mut r, "dqs_dml = ON");
    r.execute(&[TEXT]).unwrap();
    assert_eq!(code(&r.execute(&[check])), "SQLITE_ERROR");
    set(&mut r, "dqs_ddl = ON");
    r.execute(&[check]).unwrap();
    r.execute(&[view]).unwrap();
    let text = [[Value::Text("text".into())]];
    assert_eq!(r.query("SELECT v FROM t WHERE v = \"text\""), text);
    assert_eq!(r.query("SELECT a FROM texts"), text);
    let mut r = r.reopen();
    // The switch applies before the first write after a restart.
    assert_eq!(r.query("SELECT \"text\""), text);
    assert_eq!(code(&r.execute(&["INSERT INTO c VALUES (\"no\")"])), "SQLITE_CONSTRAINT_CHECK");
    set(&mut r, "dqs_dml = OFF");
    let refused: Result<_> = r.try_query("SELECT \"text\"");
    assert_eq!(refused.unwrap_err().code(), "SQLITE_ERROR");
    assert_eq!(code(&r.execute(&[TEXT])), "SQLITE_ERROR");
}

/// A rollback restores the switch's previous value.
#[test]
fn a_rolled_back_switch_has_no_effect() {
    let mut r = replica();
    let commands = vec![
        command(
            5,
            1,
            0,
            &["PRAGMA quorumlite_foreign_keys = OFF", "INSERT INTO nowhere VALUES (1)"],
        ),
        command(6, 1, 0, &[ORPHAN]),
        command(7, 1, 0, &["PRAGMA quorumlite_foreign_keys = OFF"]),
        command(8, 1, 0, &[ORPHAN]),
        command(9, 1, 0, &["INSERT OR ROLLBACK INTO t(id) VALUES (1), (1)"]),
        command(10, 1, 0, &["PRAGMA quorumlite_foreign_keys = ON"]),
        command(11, 1, 0, &[ORPHAN]),
    ];
    let index = r.writer.applied().index() + 1;
    let results = r.apply(entry(index, commands));
    let done: Vec<bool> = results.iter().map(|result| result.is_ok()).collect();
    assert_eq!(done, [false, false, true, true, false, true, false]);
}

/// SQLite caches the columns of a view.
#[test]
fn a_switch_resets_cached_view_columns() {
    let prepare = [
        "PRAGMA quorumlite_dqs_dml = ON",
        "CREATE VIEW v(a) AS SELECT \"x\"",
        "CREATE TRIGGER on_v INSTEAD OF INSERT ON v BEGIN INSERT INTO t(v) VALUES (new.a); END",
        "INSERT INTO v VALUES (1)",
        "PRAGMA quorumlite_dqs_dml = OFF",
    ];
    let (mut stays, mut restarts) = (replica(), replica());
    for sql in prepare {
        stays.execute(&[sql]).unwrap();
        restarts.execute(&[sql]).unwrap();
    }
    let mut restarts = restarts.reopen();
    let results =
        [&mut stays, &mut restarts].map(|r| r.execute(&["INSERT INTO v VALUES (2)"]).is_ok());
    assert_eq!(results[0], results[1]);
    assert_eq!(stays.state(), restarts.state());
}
