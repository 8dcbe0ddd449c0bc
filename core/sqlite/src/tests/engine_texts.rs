//! Texts that cost more than they look.

use super::*;

/// rusqlite compiles the rest of a text to see whether it is anything, and so on: 8,000 statements
/// used to end the process.
#[test]
fn a_text_of_thousands_of_statements_is_refused_at_once() {
    let engine = Engine::new();
    engine.run("CREATE TABLE t(a)");
    let text = "insert into t values(1);".repeat(40_000);
    assert_eq!(engine.refused(text.as_str()).code(), "SQL_MULTIPLE_STATEMENTS");
    let error = execute::read(&engine.reader(), &"select 1;".repeat(80_000).as_str().into());
    assert_eq!(error.unwrap_err().into_error().code(), "SQL_MULTIPLE_STATEMENTS");
    assert!(precheck::refuse_early(&[text.as_str().into()]).is_err());
    for text in ["insert into t values (2);;; -- x\n/* ; */", ";;insert into t values (3) ; "] {
        engine.run(text);
    }
    assert_eq!(engine.one("SELECT count(*) FROM t"), Value::Integer(2));
}

#[test]
fn what_looks_like_a_blank_at_the_end_belongs_to_the_name() {
    let engine = Engine::new();
    engine.run("CREATE TABLE t(a)");
    engine.run("CREATE TABLE t\u{a0}(a)");
    engine.run("INSERT INTO t VALUES (1)");
    assert_eq!(engine.one("SELECT count(*) FROM t\u{a0}"), Value::Integer(0));
    assert_eq!(engine.refused("INSERT INTO t VALUES (2)\u{a0}").code(), "SQLITE_ERROR");
    engine.run("INSERT INTO t VALUES (2) -- a comment\u{a0}");
    engine.run("DROP TABLE t\u{a0}");
    assert_eq!(engine.one("SELECT count(*) FROM t"), Value::Integer(2));
}
