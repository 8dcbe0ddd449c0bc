//! Applying entries before they commit, and repeated SQL within a batch.

use quorumlite_base::statement::Statement;
use quorumlite_base::value::Value;

use super::state_support::*;
use crate::apply::entry::Entry;
use crate::state::record::CommandResult;

fn with_table() -> Replica {
    let mut replica = Replica::new();
    replica.execute(&["CREATE TABLE t(v UNIQUE, luck DEFAULT (random()))"]).unwrap();
    replica
}

/// An entry that changes connection caches and forces a transaction restart.
fn complex_entry() -> Entry {
    let texts = [
        "INSERT INTO t(v) VALUES (1)",
        "INSERT INTO t(v) VALUES (1)",
        "INSERT OR ROLLBACK INTO t(v) VALUES (1)",
        "CREATE VIRTUAL TABLE words USING fts5(body)",
        "INSERT INTO words VALUES ('ahead')",
        "CREATE INDEX lucky ON t(luck)",
        "ANALYZE",
        "PRAGMA user_version = 7",
    ];
    entry(2, (1..).zip(texts).map(|(sequence, sql)| command(9, sequence, 0, &[sql])).collect())
}

fn debug_text(results: &[CommandResult]) -> String {
    format!("{results:?}")
}

#[test]
fn apply_ahead_is_invisible_until_commit() {
    let (mut ahead, mut usual) = (with_table(), with_table());
    let (database, mut checks) = (ahead.db.clone(), 0);
    let mut is_committed = || {
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(30);
        let (rows, index) = database.readers().query(&"SELECT v FROM t".into(), deadline).unwrap();
        assert_eq!((rows.len(), index), (0, 1));
        checks += 1;
        true
    };
    let results = ahead.writer.apply_ahead(complex_entry(), &mut is_committed).unwrap().unwrap();
    assert_eq!(checks, 1);
    assert_eq!(debug_text(&results), debug_text(&usual.apply(complex_entry())));
    assert_eq!(ahead.state(), usual.state());
    assert_eq!(ahead.count("t"), 1);
}

#[test]
fn an_uncommitted_entry_has_no_effect() {
    // Either the same entry commits later, or another with the same request IDs replaces it.
    let other = ["INSERT INTO words VALUES ('later')", "INSERT INTO t(v) VALUES (1)"];
    let other = (1..).zip(other).map(|(sequence, sql)| command(9, sequence, 0, &[sql]));
    for next in [complex_entry(), entry(2, other.collect())] {
        let (mut ahead, mut usual) = (with_table(), with_table());
        assert!(ahead.writer.apply_ahead(complex_entry(), &mut || false).unwrap().is_none());
        assert_eq!(ahead.state(), usual.state());
        ahead.check_memory();
        assert_eq!(debug_text(&ahead.apply(next.clone())), debug_text(&usual.apply(next)));
        assert_eq!(ahead.state(), usual.state());
    }
}

#[test]
fn repeated_sql_uses_current_parameters_and_schema() {
    let insert = |v: i64| Statement::new("INSERT INTO t(v) VALUES (?) RETURNING *", [v.into()]);
    let mut replica = with_table();
    let mut batch = |sequence, statements: Vec<Statement>| {
        let mut command = command(9, sequence, 0, &[]);
        command.statements = statements.into();
        replica.apply(entry(sequence + 1, vec![command])).remove(0)
    };
    let alter = Statement::from("ALTER TABLE t ADD COLUMN more");
    let results = batch(1, vec![insert(1), insert(2), alter, insert(3), insert(4)]).unwrap();
    let rows = results.iter().filter_map(|result| result.rows.get(0));
    let found: Vec<_> = rows.map(|row| (row[0].clone(), row.values().len())).collect();
    assert_eq!(found, [(1, 2), (2, 2), (3, 3), (4, 3)].map(|(v, n)| (Value::Integer(v), n)));

    let lacking = Statement::new(insert(0).sql, ());
    assert_eq!(code(&batch(2, vec![insert(5), lacking])), "SQL_PARAMETERS");
    assert_eq!(code(&batch(3, vec![insert(5), insert(5)])), "SQLITE_CONSTRAINT_UNIQUE");
    batch(4, vec![insert(5), insert(6)]).unwrap();
    assert_eq!(replica.count("t"), 6);
}
