//! Entries that are applied before the log has committed them, and one text that comes many times.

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

/// All that a connection might remember, and commands that have the transaction begun again.
fn eventful() -> Entry {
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

fn told(results: &[CommandResult]) -> String {
    format!("{results:?}")
}

#[test]
fn what_is_applied_ahead_is_seen_only_once_it_is_committed() {
    let (mut ahead, mut usual) = (with_table(), with_table());
    let (database, mut asked) = (ahead.db.clone(), 0);
    let mut is_committed = || {
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(30);
        let (rows, index) = database.readers().query(&"SELECT v FROM t".into(), deadline).unwrap();
        assert_eq!((rows.len(), index), (0, 1));
        asked += 1;
        true
    };
    let results = ahead.writer.apply_ahead(eventful(), &mut is_committed).unwrap().unwrap();
    assert_eq!(asked, 1);
    assert_eq!(told(&results), told(&usual.apply(eventful())));
    assert_eq!(ahead.state(), usual.state());
    assert_eq!(ahead.count("t"), 1);
}

#[test]
fn an_entry_that_is_not_committed_leaves_nothing() {
    // The same entry comes after all; or another one, with the same identities, in its place.
    let other = ["INSERT INTO words VALUES ('later')", "INSERT INTO t(v) VALUES (1)"];
    let other = (1..).zip(other).map(|(sequence, sql)| command(9, sequence, 0, &[sql]));
    for next in [eventful(), entry(2, other.collect())] {
        let (mut ahead, mut usual) = (with_table(), with_table());
        assert!(ahead.writer.apply_ahead(eventful(), &mut || false).unwrap().is_none());
        assert_eq!(ahead.state(), usual.state());
        ahead.check_memory();
        assert_eq!(told(&ahead.apply(next.clone())), told(&usual.apply(next)));
        assert_eq!(ahead.state(), usual.state());
    }
}

#[test]
fn a_text_that_comes_again_has_its_own_parameters_and_the_schema_of_its_place() {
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
