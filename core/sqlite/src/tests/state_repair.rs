//! Indexes corrupted by SQLite are rebuilt individually, and only if the command needs them.

use quorumlite_base::error::ErrorKind;

use super::state_support::*;
use super::state_transactions::{begin, run};
use crate::runtime::budget::Budget;

/// REPLACE deletes row 1, whose foreign key action changes row 2 during its update.
fn corrupt_index(r: &mut Replica, table: &str, unique: &str) {
    for sql in [
        format!(
            "CREATE TABLE {table}(id INTEGER PRIMARY KEY, u UNIQUE, p {unique} REFERENCES {table} ON DELETE SET NULL, \
             filler)"
        ),
        format!("CREATE INDEX {table}_p ON {table}(p)"),
        format!("INSERT INTO {table}(id, u, p) VALUES (1, 'a', NULL), (2, 'b', 1)"),
        format!("UPDATE OR REPLACE {table} SET u = 'a' WHERE id = 2"),
    ] {
        r.execute(&[&sql]).unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
}

/// The corrupt unique index on `a.p` accepts a duplicate, so it cannot be rebuilt.
fn insert_duplicate(r: &mut Replica) {
    corrupt_index(r, "a", "UNIQUE");
    r.execute(&["INSERT INTO a(id, u, p) VALUES (1, 'c', NULL)"]).unwrap();
    r.execute(&["INSERT INTO a(id, u, p) VALUES (3, 'd', 1)"]).unwrap();
}

#[test]
fn an_index_that_cannot_be_rebuilt_does_not_block_the_others() {
    let mut r = Replica::new();
    insert_duplicate(&mut r);
    corrupt_index(&mut r, "b", "");
    r.execute(&["DELETE FROM b WHERE id = 2"]).unwrap();
    assert_eq!(r.count("b"), 0);
    // The rebuild fails until one of the duplicates is deleted.
    assert_eq!(code(&r.execute(&["DELETE FROM a WHERE id = 2"])), "SQLITE_CORRUPT_INDEX");
    r.execute(&["DELETE FROM a WHERE id = 3"]).unwrap();
    r.execute(&["DELETE FROM a WHERE id = 2"]).unwrap();
    assert_eq!(r.query("PRAGMA integrity_check"), [["ok".into()]]);
}

/// The transaction aborts, and its error recommends REINDEX.
#[test]
fn a_corrupt_index_aborts_a_transaction_with_advice() {
    let mut r = Replica::new();
    corrupt_index(&mut r, "b", "");
    let delete = "DELETE FROM b WHERE id = 2".into();
    let error = run(&begin(&r.db).unwrap(), &delete).unwrap_err();
    assert!(error.message().contains("execute(\"REINDEX\")"), "{error}");
    r.execute(&["REINDEX"]).unwrap();
    assert!(run(&begin(&r.db).unwrap(), &delete).unwrap().outcome.is_ok());
}

/// The index of `b` stays corrupt after a command that uses only `a`.
#[test]
fn only_the_indexes_of_the_tables_concerned_are_rebuilt() {
    let mut r = Replica::new();
    corrupt_index(&mut r, "a", "");
    corrupt_index(&mut r, "b", "");
    r.execute(&["DELETE FROM a WHERE id = 2"]).unwrap();
    let problems = r.query("PRAGMA integrity_check");
    assert!(format!("{problems:?}").contains("b_p"), "{problems:?}");
    r.execute(&["CREATE TABLE c(x)", "INSERT INTO c VALUES (1)", "DELETE FROM b"]).unwrap();
    assert_eq!(r.query("PRAGMA integrity_check"), [["ok".into()]]);
}

#[test]
fn index_repairs_per_command_are_limited() {
    let again = [
        "INSERT INTO b(id, u, p) VALUES (1, 'a', NULL), (2, 'b', 1)",
        "UPDATE OR REPLACE b SET u = 'a' WHERE id = 2",
        "DELETE FROM b WHERE id = 2",
    ];
    let mut r = Replica::new();
    corrupt_index(&mut r, "b", "");
    r.execute(&["DELETE FROM b"]).unwrap();
    r.execute(&again.repeat(4)).unwrap();
    assert_eq!(code(&r.execute(&again.repeat(5))), "SQLITE_CORRUPT_INDEX");
    assert_eq!(r.count("b"), 0);
    assert_eq!(r.query("PRAGMA integrity_check"), [["ok".into()]]);
}

/// The index is corrupt on every node, but only this node cannot read the whole table to rebuild
/// it. That is a local failure: the other nodes apply the command.
#[test]
fn a_local_failure_during_reindex_quarantines_the_node() {
    let mut r = Replica::new();
    corrupt_index(&mut r, "b", "");
    for id in 10..60 {
        let insert =
            format!("INSERT INTO b(id, filler) VALUES ({id}, '{}')", "filler ".repeat(200));
        r.execute(&[&insert]).unwrap();
    }
    r.execute(&["INSERT INTO b(id, filler) VALUES (60, 'the last row')"]).unwrap();
    let path = r.db.shared.files.main.clone();
    let Replica { dir, db, writer, .. } = r;
    drop((db, writer));
    let conn = rusqlite::Connection::open(&path).unwrap();
    conn.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |_| Ok(())).unwrap();
    drop(conn);
    let mut bytes = std::fs::read(&path).unwrap();
    let at = memchr::memmem::find(&bytes, b"the last row").unwrap();
    let page = at - at % 4096;
    bytes[page..page + 8].fill(0xff);
    std::fs::write(&path, bytes).unwrap();
    // Give the malformed page a valid checksum, so that only SQLite notices it.
    crate::Database::accept_external_checkpoint(dir.path()).unwrap();

    let mut r = Replica::open(dir, Default::default());
    let index = r.writer.applied().index() + 1;
    let delete = command(u128::from(index) << 64, 1, 0, &["DELETE FROM b WHERE id = 2"]);
    let stopped = r.writer.apply(vec![entry(index, vec![delete])]).unwrap_err();
    assert_eq!((stopped.kind(), stopped.code()), (ErrorKind::Corruption, "SQLITE_CORRUPT"));
    assert!(r.db.health().get().damage.is_some());
}

/// SQLite 3.55 leaves a stale entry in an expression index, follows it to a row that is being
/// written, and reports corruption.
#[test]
fn spurious_corruption_does_not_stop_the_node() {
    let mut r = Replica::new();
    r.execute(&[
        "CREATE TABLE cat(id INTEGER PRIMARY KEY, name TEXT, parent INTEGER REFERENCES cat(id))",
        "CREATE INDEX lower_name ON cat(lower(name)) WHERE parent IS NOT NULL",
        "INSERT INTO cat VALUES (1, 'a', NULL), (2, 'b', 1), (3, 'c', 2), (4, 'd', 2)",
    ])
    .unwrap();
    for sql in [
        "UPDATE cat SET id = id",
        "WITH c AS (SELECT 1) UPDATE cat SET id = id WHERE (SELECT count(*) FROM c)",
        "INSERT INTO cat(id, name, parent) VALUES (2, 'B', 1), (3, 'C', 2) ON CONFLICT(id) DO UPDATE \
         SET id = excluded.id, name = excluded.name, parent = excluded.parent",
    ] {
        let error = r.execute(&[sql]).unwrap_err();
        assert_eq!(
            (error.kind(), error.code()),
            (ErrorKind::Sql, "SQLITE_CORRUPT"),
            "{sql}: {error}"
        );
    }
    r.execute(&["UPDATE cat SET name = upper(name)"]).unwrap();
    assert_eq!(r.query("SELECT group_concat(name) FROM cat"), [["A,B,C,D".into()]]);
    assert_eq!(r.query("PRAGMA integrity_check"), [["ok".into()]]);
}

/// A full-text index that disagrees with its content does not make the file corrupt.
#[test]
fn an_inconsistent_index_is_not_file_corruption() {
    let mut r = Replica::new();
    for sql in [
        "CREATE VIRTUAL TABLE f USING fts5(a)",
        "INSERT INTO f VALUES ('one')",
        "CREATE TABLE cat(id INTEGER PRIMARY KEY, name TEXT, parent INTEGER REFERENCES cat(id))",
        "CREATE INDEX lower_name ON cat(lower(name)) WHERE parent IS NOT NULL",
        "INSERT INTO cat VALUES (1, 'a', NULL), (2, 'b', 1), (3, 'c', 2), (4, 'd', 2)",
    ] {
        r.execute(&[sql]).unwrap();
    }
    // Change the text without updating the index.
    let conn = crate::exec::connection::open_writer(&r.db.shared.files.main).unwrap();
    conn.set_db_config(rusqlite::config::DbConfig::SQLITE_DBCONFIG_DEFENSIVE, false).unwrap();
    conn.execute_batch("UPDATE f_content SET c0 = 'two'").unwrap();
    drop(conn);
    assert_ne!(r.query("PRAGMA quick_check"), [["ok".into()]]);
    _ = r.execute(&["UPDATE cat SET id = id"]);
    r.execute(&["INSERT INTO cat VALUES (5, 'e', NULL)"]).unwrap();
}

/// SQLite checks an index against the connection's cached state, which may be stale.
#[test]
fn a_growing_full_text_index_passes_integrity_checks() {
    let mut r = Replica::new();
    r.execute(&["CREATE VIRTUAL TABLE f USING fts5(a)"]).unwrap();
    for text in ["one", "two", "three"] {
        for check in ["PRAGMA integrity_check", "PRAGMA quick_check"] {
            assert_eq!(r.query(check), [["ok".into()]], "{check}");
        }
        r.execute(&[&format!("INSERT INTO f VALUES ('{text}')")]).unwrap();
    }
}

/// Reports corruption in a valid file: see [`spurious_corruption_does_not_stop_the_node`].
const FALSE_CORRUPTION: &str = "UPDATE cat SET id = id";
const CATS: [&str; 3] = [
    "CREATE TABLE cat(id INTEGER PRIMARY KEY, name TEXT, parent INTEGER REFERENCES cat(id))",
    "CREATE INDEX lower_name ON cat(lower(name)) WHERE parent IS NOT NULL",
    "INSERT INTO cat VALUES (1, 'a', NULL), (2, 'b', 1), (3, 'c', 2), (4, 'd', 2)",
];

#[test]
fn a_long_command_with_spurious_corruption_terminates() {
    let mut r = Replica::new();
    r.execute(&CATS).unwrap();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    Budget::inject(Some(1_000_000));
    // Uses more than half of the budget.
    let long = "INSERT INTO t WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 40000) SELECT i FROM n";
    let error = r.execute(&[long, FALSE_CORRUPTION]).unwrap_err();
    Budget::inject(None);
    assert_eq!(error.code(), "SQLITE_CORRUPT");
    assert_eq!(r.count("t"), 0);
}

/// Statements compiled while foreign keys were deferred lack the check.
#[test]
fn a_corruption_error_resets_deferred_foreign_keys() {
    let setup = [
        "CREATE TABLE p(id INTEGER PRIMARY KEY)",
        "CREATE TABLE c(p REFERENCES p ON DELETE RESTRICT)",
        "CREATE TRIGGER gone BEFORE DELETE ON p BEGIN DELETE FROM log; END",
        "CREATE TABLE log(a)",
        "INSERT INTO p VALUES (1)",
        "INSERT INTO c VALUES (1)",
    ];
    let delete = "DELETE FROM p WHERE id = 1";
    let mut r = Replica::new();
    r.execute(&CATS).unwrap();
    for sql in setup {
        r.execute(&[sql]).unwrap();
    }
    r.execute(&["PRAGMA defer_foreign_keys = ON", delete, FALSE_CORRUPTION]).unwrap_err();
    assert_eq!(r.execute(&[delete]).unwrap_err().code(), "SQLITE_CONSTRAINT_TRIGGER");
}
