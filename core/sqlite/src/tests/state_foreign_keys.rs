//! Deferred foreign key counts are per command and never stop a node.

use super::state_support::*;

/// Each of these leaves SQLite's counter below zero, which its COMMIT refuses.
#[test]
fn a_negative_violation_count_does_not_stop_the_node() {
    let tree = "CREATE TABLE p(id INTEGER PRIMARY KEY, up INT REFERENCES p(id) ON DELETE SET NULL \
                DEFERRABLE INITIALLY DEFERRED)";
    let child = "CREATE TABLE c(id INTEGER PRIMARY KEY, p INT REFERENCES p(id) DEFERRABLE INITIALLY DEFERRED)";
    let mut replica = Replica::new();
    replica.execute(&[tree]).unwrap();
    replica.execute(&[child]).unwrap();
    replica.execute(&["PRAGMA quorumlite_foreign_keys = OFF"]).unwrap();
    replica.execute(&["INSERT INTO c VALUES (1, 7), (2, 7)"]).unwrap();
    replica.execute(&["INSERT INTO p VALUES (1, 3), (4, 6)"]).unwrap();
    replica.execute(&["PRAGMA quorumlite_foreign_keys = ON"]).unwrap();
    replica.execute(&["INSERT INTO p VALUES (2, 3), (3, NULL)"]).unwrap();
    replica.execute(&["INSERT INTO p VALUES (5, 6)", "INSERT INTO p VALUES (6, NULL)"]).unwrap();
    replica.execute(&["INSERT INTO c VALUES (3, 7)", "INSERT INTO p VALUES (7, NULL)"]).unwrap();
    assert_eq!((replica.count("p"), replica.count("c")), (7, 3));
}

/// In a shared transaction, a negative counter would hide the next command's violation.
#[test]
fn violation_counts_are_per_command() {
    let tree = "CREATE TABLE p(id INTEGER PRIMARY KEY, up INT REFERENCES p(id) ON DELETE SET NULL \
                DEFERRABLE INITIALLY DEFERRED)";
    let commands: [&[&str]; 6] = [
        &[tree],
        &["PRAGMA quorumlite_foreign_keys = OFF"],
        &["INSERT INTO p VALUES (1, 3)"],
        &["PRAGMA quorumlite_foreign_keys = ON"],
        &["INSERT INTO p VALUES (2, 3), (3, NULL)"],
        &["INSERT INTO p VALUES (9, 99)"],
    ];
    let entries = || {
        let of =
            |(sql, i): (&&[&str], u64)| entry(i, vec![command(u128::from(i) << 64, 1, 0, sql)]);
        commands.iter().zip(1..).map(of).collect::<Vec<_>>()
    };
    let mut batched = Replica::new();
    let together: Vec<_> = batched.writer.apply(entries()).unwrap().into_iter().flatten().collect();
    let mut one_by_one = Replica::new();
    let apart: Vec<_> = entries().into_iter().flat_map(|each| one_by_one.apply(each)).collect();
    for results in [together, apart] {
        let codes: Vec<_> =
            results.iter().map(|r| r.as_ref().map_or_else(|e| e.code(), |_| "ok")).collect();
        assert_eq!(codes, ["ok", "ok", "ok", "ok", "ok", "SQLITE_CONSTRAINT_FOREIGNKEY"]);
    }
    assert_eq!(batched.state(), one_by_one.state());
}

/// The index contains the string "b", which then becomes a column name.
#[test]
fn a_new_column_may_shadow_a_string_in_an_index() {
    let mut replica = Replica::new();
    for sql in [
        "PRAGMA quorumlite_dqs_ddl = ON",
        "CREATE TABLE \"the t\"(id INTEGER PRIMARY KEY, a)",
        "CREATE INDEX i ON \"the t\"(\"b\")",
        "CREATE INDEX partial ON \"the t\"(a) WHERE \"B\" = 'B'",
        "INSERT INTO \"the t\" VALUES (1, 1), (2, 2)",
        "PRAGMA quorumlite_dqs_ddl = OFF",
        "ALTER TABLE \"the t\" ADD COLUMN b DEFAULT 5",
        "DELETE FROM \"the t\" WHERE id = 1",
        "UPDATE \"the t\" SET a = 7, b = 8",
    ] {
        replica.execute(&[sql]).unwrap();
    }
    assert_eq!(replica.query("PRAGMA integrity_check"), [["ok".into()]]);
}

/// `true`, `false` and double-quoted strings are literals only while no column has that name.
#[test]
fn a_column_may_have_the_name_of_a_literal_in_an_index() {
    let table = "CREATE TABLE t(id INTEGER PRIMARY KEY, a, x, g AS (a || \"b\"))";
    for (index, change) in [
        ("CREATE INDEX i ON t(a) WHERE a = true", "ALTER TABLE t ADD COLUMN \"true\" DEFAULT 5"),
        ("CREATE INDEX i ON t(a) WHERE a <> false", "ALTER TABLE t RENAME COLUMN x TO \"False\""),
        ("CREATE INDEX i ON t(a) WHERE g = '1b'", "ALTER TABLE t ADD COLUMN b DEFAULT 5"),
        ("CREATE UNIQUE INDEX i ON t(g, id)", "ALTER TABLE t ADD b DEFAULT 5"),
    ] {
        let mut replica = Replica::new();
        for sql in [
            "PRAGMA quorumlite_dqs_ddl = ON",
            table,
            index,
            "INSERT INTO t(id, a, x) VALUES (1, 1, 1), (4, 5, 0), (5, 1, 1)",
            change,
            "DELETE FROM t WHERE id = 4",
            "DELETE FROM t WHERE id = 1",
        ] {
            replica.execute(&[sql]).unwrap_or_else(|e| panic!("{index}; {change}: {sql}: {e}"));
        }
        assert_eq!(replica.query("PRAGMA integrity_check"), [["ok".into()]], "{change}");
    }
}

/// REPLACE deletes row 1, whose foreign key action changes row 2 during its update. SQLite then
/// writes back the old value without updating the index.
#[test]
fn an_index_that_sqlite_damages_does_not_stop_the_node() {
    let schema = [
        "CREATE TABLE t(id INTEGER PRIMARY KEY, u UNIQUE, p REFERENCES t ON DELETE SET NULL)",
        "CREATE INDEX i ON t(p)",
    ];
    let damage = "UPDATE OR REPLACE t SET u = 'a' WHERE id = 2";
    let entries = |commands: &[&[&str]]| {
        let of =
            |(sql, i): (&&[&str], u64)| entry(i, vec![command(u128::from(i) << 64, 1, 0, sql)]);
        commands.iter().zip(1..).map(of).collect::<Vec<_>>()
    };
    let two = "INSERT INTO t VALUES (1, 'a', NULL), (2, 'b', 1)";
    let commands: [&[&str]; 6] = [
        &schema,
        &[two],
        &[damage],
        &["DELETE FROM t WHERE id = 2"],
        &["DELETE FROM t"],
        &[two, damage, "DELETE FROM t WHERE id = 2", "INSERT INTO t VALUES (7, 'x', NULL)"],
    ];
    let mut batched = Replica::new();
    for result in batched.writer.apply(entries(&commands)).unwrap().into_iter().flatten() {
        result.unwrap();
    }
    let mut one_by_one = Replica::new();
    for each in entries(&commands) {
        one_by_one.apply(each)[0].as_ref().unwrap();
    }
    assert_eq!(batched.state(), one_by_one.state());
    assert_eq!(batched.query("SELECT id FROM t"), [[7.into()]]);

    // A command that fails even after the repair fails identically on all replicas.
    one_by_one
        .execute(&["INSERT INTO t VALUES (1, 'a', NULL), (2, 'b', 1), (3, 'c', NULL)"])
        .unwrap();
    let failed = one_by_one.execute(&["UPDATE OR REPLACE t SET u = 'a' WHERE id BETWEEN 2 AND 3"]);
    assert_eq!(code(&failed), "SQLITE_CORRUPT_INDEX");
    one_by_one.execute(&["DELETE FROM t"]).unwrap();
}

#[test]
fn a_table_cannot_be_renamed_to_a_reserved_name() {
    let mut replica = Replica::new();
    replica.execute(&["CREATE TABLE t(a)"]).unwrap();
    for name in ["pragma_table_xinfo", "\"PRAGMA_foreign_key_list\"", "[json_each]"] {
        let renamed = replica.execute(&[&format!("ALTER TABLE t RENAME TO {name}")]);
        assert_eq!(code(&renamed), "FORBIDDEN_STATEMENT", "{name}");
    }
    replica.execute(&["ALTER TABLE t RENAME TO other"]).unwrap();
}

#[test]
fn dropping_a_column_restores_the_shadowed_literal() {
    let mut replica = Replica::new();
    for sql in [
        "CREATE TABLE t(a, true)",
        "CREATE INDEX i ON t(a) WHERE true",
        "INSERT INTO t VALUES (1, 0)",
        "ALTER TABLE t DROP COLUMN true",
        "DELETE FROM t WHERE a = 1",
    ] {
        replica.execute(&[sql]).unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
}

#[test]
fn an_unwritable_full_text_index_is_refused() {
    let mut replica = Replica::new();
    let create = "CREATE VIRTUAL TABLE f USING fts5(a, b UNINDEXED, content='', contentless_unindexed=1, locale=1)";
    assert_eq!(code(&replica.execute(&[create])), "FORBIDDEN_STATEMENT");
    replica.execute(&[&create.replace(", locale=1", "")]).unwrap();
    replica.execute(&["INSERT INTO f(rowid, a) VALUES (1, 'x')"]).unwrap();
}
