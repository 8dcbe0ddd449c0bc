//! Exponentially expanding views that SQLite compiles during execution.

use super::state_support::*;

/// Creates `depth` views on a large one. Each refers to its predecessor twice.
fn doubling(r: &mut Replica, depth: usize) {
    let sum = vec!["1"; 900].join(" + ");
    let columns: Vec<String> = (0..2).map(|n| format!("{sum} AS c{n}")).collect();
    let mut all = vec![
        "CREATE TABLE t(a)".to_string(),
        "CREATE TABLE log(name)".to_string(),
        format!("CREATE VIEW v0 AS SELECT 1 AS a, {}", columns.join(", ")),
    ];
    all.extend(
        (1..=depth).map(|n| format!("CREATE VIEW v{n} AS SELECT x.a FROM v{0} x, v{0} y", n - 1)),
    );
    for sql in all {
        r.execute(&[&sql]).unwrap();
    }
}

#[test]
fn view_expansion_is_limited_during_execution() {
    let mut r = Replica::new();
    doubling(&mut r, 6);
    super::LIMIT_DIVISOR.set(32);
    r.execute(&["PRAGMA quorumlite_write_steps = 2000000"]).unwrap();
    for (sql, refused) in [
        ("INSERT INTO log SELECT name FROM pragma_table_info('v6')", "SQL_TOO_MUCH_MEMORY"),
        ("INSERT INTO log SELECT name FROM pragma_table_xinfo('v6')", "SQL_TOO_MUCH_MEMORY"),
        ("ALTER TABLE t RENAME TO u", "SQL_TOO_LONG"),
        ("ALTER TABLE t RENAME COLUMN a TO b", "SQL_TOO_LONG"),
    ] {
        assert_eq!(code(&r.execute(&[sql])), refused, "{sql}");
    }
    for sql in
        ["SELECT name FROM pragma_table_info('v6')", "PRAGMA table_info(v6)", "PRAGMA table_list"]
    {
        let error = r.try_query(sql).unwrap_err();
        let bounds = ["SQL_TOO_MUCH_MEMORY", "SQL_TOO_COMPLEX"];
        assert!(bounds.contains(&error.code()), "{sql}: {error}");
    }
    // Dropping the views makes these statements work again.
    let drops: Vec<String> = (0..=6).rev().map(|n| format!("DROP VIEW v{n}")).collect();
    r.execute(&drops.iter().map(String::as_str).collect::<Vec<_>>()).unwrap();
    r.execute(&["ALTER TABLE t RENAME TO u"]).unwrap();
    r.try_query("PRAGMA table_list").unwrap();
}

/// SQLite checks every view when a table is altered.
#[test]
fn views_may_name_the_table_valued_pragmas() {
    let mut replica = Replica::new();
    for sql in [
        "CREATE TABLE t(a, b)",
        "CREATE VIEW columns AS SELECT m.name AS t, p.name FROM sqlite_schema AS m, pragma_table_info(m.name) AS p",
        "CREATE VIRTUAL TABLE f USING fts5(x)",
        "CREATE VIRTUAL TABLE words USING fts5vocab(f, row)",
        "CREATE VIEW many AS SELECT term FROM words WHERE doc > 1",
        "CREATE TRIGGER seen AFTER INSERT ON t BEGIN INSERT INTO f SELECT name FROM columns WHERE t = 't'; END",
        "ALTER TABLE t RENAME COLUMN b TO c",
        "INSERT INTO t VALUES (1, 2), (3, 4)",
    ] {
        replica.execute(&[sql]).unwrap_or_else(|error| panic!("{sql}: {error}"));
    }
    let names = replica.query("SELECT name FROM columns WHERE t = 't' ORDER BY name");
    assert_eq!(format!("{names:?}"), r#"[[Text("a")], [Text("c")]]"#);
    assert_eq!(replica.query("SELECT * FROM many").len(), 2);
}
