//! Side effects of ALTER TABLE: it reparses the whole schema and renames shadow tables.

use super::state_support::*;

const ALTERS: [&str; 3] = [
    "ALTER TABLE u RENAME COLUMN x TO z",
    "ALTER TABLE u RENAME TO w",
    "ALTER TABLE u DROP COLUMN y",
];

fn replica() -> Replica {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a, b)", "CREATE TABLE u(x, y)", "CREATE TABLE log(a)"]).unwrap();
    r
}

/// A trigger with these statements.
fn trigger(name: &str, statements: &str) -> String {
    format!("CREATE TRIGGER {name} AFTER INSERT ON t BEGIN {statements}; END")
}

/// The estimated cost is charged before SQLite starts.
#[test]
fn alter_table_is_charged_for_long_triggers() {
    let sums = vec!["new.a + new.b"; 100].join(", ");
    let long = trigger("g", &vec![format!("SELECT {sums}"); 6].join("; "));
    let common = format!("INSERT INTO log WITH c AS (SELECT {sums} FROM t) SELECT 1 FROM c");
    for (what, setup) in [
        ("long", vec![long]),
        ("common table", vec![trigger("g", &format!("{common}{}", ", c".repeat(40)))]),
        (
            "view",
            vec![
                format!("CREATE VIEW v AS SELECT {} FROM t", vec!["t.a + t.b"; 100].join(", ")),
                trigger("g", &vec!["INSERT INTO log SELECT 1 FROM v"; 100].join("; ")),
            ],
        ),
    ] {
        let mut r = replica();
        for sql in setup {
            r.execute(&[&sql]).unwrap();
        }
        r.execute(&["PRAGMA quorumlite_write_steps = 1000000"]).unwrap();
        for sql in ALTERS {
            let refused = r.execute(&[sql]);
            assert_eq!(code(&refused), "SQL_TOO_LONG", "{what}: {sql}");
            let message = refused.unwrap_err().message().to_string();
            assert!(message.contains("for the trigger g:"), "{message}");
        }
        r.execute(&["ALTER TABLE u ADD COLUMN v"]).unwrap();
        r.execute(&["DROP TRIGGER g"]).unwrap();
        for sql in [ALTERS[0], ALTERS[2], ALTERS[1]] {
            r.execute(&[sql]).unwrap_or_else(|e| panic!("{what}: {sql}: {e}"));
        }
    }
}

/// Each view is short, but the wide one is expanded once for each path to it.
#[test]
fn alter_table_is_charged_for_nested_views() {
    let mut r = replica();
    r.execute(&[&format!("CREATE VIEW v0 AS SELECT 1 AS x{}", ", 1 + 1 + 1 + 1".repeat(10))])
        .unwrap();
    for n in 1..=30 {
        // The first five views double in size; the rest use the fifth.
        let from = if n <= 5 { format!("v{0} l, v{0} r", n - 1) } else { "v5 l, v5 r".to_owned() };
        r.execute(&[&format!("CREATE VIEW v{n} AS SELECT l.x FROM {from}")]).unwrap();
    }
    r.execute(&["PRAGMA quorumlite_write_steps = 1000000"]).unwrap();
    for sql in ALTERS {
        let refused = r.execute(&[sql]).unwrap_err();
        assert!(refused.message().contains("most of it for the view"), "{sql}: {refused}");
    }
}

#[test]
fn alter_table_succeeds_with_a_hundred_large_triggers() {
    let mut r = replica();
    let statement = "UPDATE t SET a = new.a + 1, b = coalesce(new.b, (SELECT max(x) FROM u WHERE u.y = new.a)) \
                     WHERE t.a = new.a AND t.b IS NOT new.b";
    let body = vec![statement; 40].join("; ");
    for n in 0..100 {
        let sql = trigger(&format!("g{n}"), &body);
        assert!(sql.len() > 5000);
        r.execute(&[&sql]).unwrap();
    }
    r.execute(&["CREATE VIEW v AS SELECT * FROM t CROSS JOIN log"]).unwrap();
    r.execute(&["ALTER TABLE log RENAME COLUMN a TO z", "ALTER TABLE log RENAME COLUMN z TO a"])
        .unwrap();
}

/// Such a table could no longer be read, written or dropped.
#[test]
fn shadow_tables_cannot_get_reserved_names() {
    let mut r = Replica::new();
    for module in ["fts5(a)", "rtree(a, b, c)"] {
        r.execute(&[&format!("CREATE VIRTUAL TABLE f USING {module}")]).unwrap();
        for (name, renamed, created) in [
            ("_quorumlite", "FORBIDDEN_INTERNAL_TABLE", "FORBIDDEN_INTERNAL_TABLE"),
            ("\"_QuorumLite\"", "FORBIDDEN_INTERNAL_TABLE", "FORBIDDEN_INTERNAL_TABLE"),
            ("pragma", "FORBIDDEN_INTERNAL_TABLE", "FORBIDDEN_STATEMENT"),
            // SQLite rejects this name itself.
            ("sqlite", "SQLITE_ERROR", "SQLITE_ERROR"),
        ] {
            let rename = r.execute(&[&format!("ALTER TABLE f RENAME TO {name}")]);
            assert_eq!(code(&rename), renamed, "{name}");
            let create = r.execute(&[&format!("CREATE VIRTUAL TABLE {name} USING {module}")]);
            assert_eq!(code(&create), created, "{name}");
        }
        r.execute(&["INSERT INTO f VALUES (1, 2, 3)"][..usize::from(module.starts_with('r'))])
            .unwrap();
        r.execute(&["ALTER TABLE f RENAME TO quorumlite", "DROP TABLE quorumlite"]).unwrap();
    }
}

/// SQLite validates existing rows with a pragma that is forbidden in user writes.
#[test]
fn columns_with_checks_are_added() {
    let mut r = Replica::new();
    for sql in [
        "CREATE TABLE m(a)",
        "INSERT INTO m VALUES (1)",
        "ALTER TABLE m ADD COLUMN b CHECK (b > 0)",
        "ALTER TABLE m ADD COLUMN c NOT NULL DEFAULT 1",
        "ALTER TABLE m ADD COLUMN d AS (a) NOT NULL",
        "CREATE TABLE s(a INT) STRICT",
        "ALTER TABLE s ADD COLUMN b INT",
    ] {
        r.execute(&[sql]).unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
    let refused = r.execute(&["ALTER TABLE m ADD COLUMN e DEFAULT 0 CHECK (e > 0)"]).unwrap_err();
    assert!(refused.message().contains("CHECK constraint failed"), "{refused}");
    let own = r.execute(&["INSERT INTO m(a) SELECT 1 FROM pragma_quick_check"]).unwrap_err();
    assert_eq!(own.code(), "FORBIDDEN_PRAGMA");
}

/// The limit on definition length applies only to tables with virtual columns.
#[test]
fn a_wide_full_text_index_is_renamed() {
    let mut replica = Replica::new();
    let columns: Vec<String> = (0..1300).map(|i| format!("col{i}")).collect();
    let create = format!("CREATE VIRTUAL TABLE f USING fts5({})", columns.join(", "));
    replica.execute(&[&create]).unwrap();
    replica.execute(&["ALTER TABLE f RENAME TO g"]).unwrap();
    replica.execute(&["INSERT INTO g(col7) VALUES ('x')"]).unwrap();
    assert_eq!(replica.query("SELECT col7 FROM g('x')").len(), 1);
}

#[test]
fn a_new_check_is_validated_with_the_seeded_generator() {
    let outcomes = || {
        let mut r = Replica::new();
        r.execute(&["CREATE TABLE t(a)", "INSERT INTO t VALUES (1)"]).unwrap();
        let mut accepted = Vec::new();
        for seed in 2..66 {
            let draw = ["random() > 0", "randomblob(1) > x'7f'"][seed as usize % 2];
            let sql = format!("ALTER TABLE t ADD CHECK (a > 0 AND {draw})");
            accepted.push(r.apply(entry(seed, vec![command(1, seed, 0, &[&sql])]))[0].is_ok());
        }
        accepted
    };
    let first = outcomes();
    assert!(first.contains(&true) && first.contains(&false));
    assert_eq!(first, outcomes());
}

/// Only the replacement of GLOB charges the budget for matching.
#[test]
fn every_validation_of_existing_rows_uses_the_replaced_functions() {
    let mut r = Replica::new();
    r.execute(&[
        "CREATE TABLE t(a, g AS (a GLOB '*?b'))",
        "INSERT INTO t VALUES (hex(zeroblob(1000000)))",
    ])
    .unwrap();
    r.execute(&["PRAGMA quorumlite_write_steps = 1000000"]).unwrap();
    r.execute(&["ALTER TABLE t ADD CHECK (a GLOB '0*')"]).unwrap();
    for sql in [
        "ALTER TABLE t ADD CHECK (a NOT GLOB '*?b')",
        "ALTER TABLE t ALTER COLUMN g SET NOT NULL",
        "ALTER TABLE t ADD COLUMN c CHECK (a NOT GLOB '*?b')",
    ] {
        assert_eq!(code(&r.execute(&[sql])), "SQL_TOO_LONG", "{sql}");
    }
}
