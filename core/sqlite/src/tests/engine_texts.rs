//! SQL texts with many statements or unusual whitespace.

use super::*;

/// Compiling the rest would report the missing table instead.
#[test]
fn a_second_statement_is_refused_without_being_compiled() {
    let engine = Engine::new();
    engine.run("CREATE TABLE t(a)");
    let text = "insert into t values(1); insert into missing values(1)";
    assert_eq!(engine.refused(text).code(), "SQL_MULTIPLE_STATEMENTS");
    let error = execute::read(&engine.reader(), &"select 1; select * from missing".into());
    assert_eq!(error.unwrap_err().into_error().code(), "SQL_MULTIPLE_STATEMENTS");
    assert!(precheck::precheck_statements(&[text.into()]).is_err());
    for text in ["insert into t values (2);;; -- x\n/* ; */", ";;insert into t values (3) ; "] {
        engine.run(text);
    }
    assert_eq!(engine.one("SELECT count(*) FROM t"), Value::Integer(2));
}

#[test]
fn trailing_unicode_whitespace_is_part_of_a_name() {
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
