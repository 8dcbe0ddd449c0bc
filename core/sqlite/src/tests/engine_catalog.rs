//! Queries see the schema without the internal tables, under all of its aliases.

use super::*;

/// A reader that stays open, like a pooled connection.
struct SchemaReader(Connection);

impl SchemaReader {
    fn values(&self, sql: &str) -> Vec<Vec<Value>> {
        match execute::read(&self.0, &sql.into()) {
            Ok(rows) => rows.into_values(),
            Err(error) => panic!("{sql}: {error:?}"),
        }
    }

    fn names(&self, sql: &str) -> Vec<String> {
        let text = |row: Vec<Value>| match row.into_iter().next() {
            Some(Value::Text(text)) => text,
            other => panic!("{sql}: {other:?}"),
        };
        self.values(sql).into_iter().map(text).collect()
    }
}

#[test]
fn an_empty_database_has_an_empty_schema() {
    let engine = Engine::new();
    let schema = SchemaReader(engine.reader());
    for table in ["sqlite_schema", "sqlite_master", "SQLITE_MASTER", "\"sqlite_schema\""] {
        assert_eq!(schema.values(&format!("SELECT count(*) FROM {table}")), [[Value::Integer(0)]]);
    }
    for sql in ["SELECT name FROM main.sqlite_schema", "SELECT name FROM \"MAIN\".[sqlite_master]"]
    {
        assert_eq!(schema.names(sql), [""; 0], "{sql}");
    }
    assert_eq!(
        engine.one("SELECT count(*) FROM pragma_table_info('sqlite_master')"),
        Value::Integer(5)
    );
}

#[test]
fn the_schema_shows_only_user_objects() {
    let engine = Engine::new();
    let schema = SchemaReader(engine.reader());
    let all = "SELECT name FROM sqlite_schema ORDER BY rowid";
    assert!(schema.names(all).is_empty());
    engine.run("CREATE TABLE t(id INTEGER PRIMARY KEY, a UNIQUE)");
    engine.run("CREATE INDEX i ON t(a)");
    engine.run("CREATE VIEW v AS SELECT a FROM t");
    engine.run("CREATE TRIGGER g AFTER INSERT ON t BEGIN SELECT 1; END");
    let expected = ["t", "sqlite_autoindex_t_1", "i", "v", "g"];
    assert_eq!(schema.names(all), expected);
    assert_eq!(schema.names("SELECT x.name FROM sqlite_master AS x ORDER BY x.rowid"), expected);
    // Apart from internal rows, values and column names match the real table.
    let sql = "SELECT rowid, *, typeof(rootpage), sqlite_schema.oid, main.sqlite_schema._rowid_, \
               (SELECT min(rowid) FROM SQLite_Schema) FROM sqlite_schema WHERE tbl_name NOT LIKE \
               '~_q%' ESCAPE '~' ORDER BY sqlite_schema.rowid";
    let real = engine.reader();
    let mut real = real.prepare(sql).unwrap();
    let width = real.column_count();
    let expected: Vec<Vec<rusqlite::types::Value>> = real
        .query_map([], |row| (0..width).map(|i| row.get(i)).collect())
        .unwrap()
        .collect::<Result<_, _>>()
        .unwrap();
    let Ok(rows) = execute::read(&schema.0, &sql.into()) else { panic!("{sql}") };
    assert_eq!(format!("{:?}", rows.values().len()), format!("{:?}", expected.len()));
    for (row, expected) in rows.values().iter().zip(&expected) {
        // Skip the last column: the smallest rowid belongs to an internal table.
        assert_eq!(format!("{:?}", &row[..width - 1]), format!("{:?}", &expected[..width - 1]));
    }
    assert_eq!(rows.columns()[..3], ["rowid", "type", "name"]);
    assert!(rows.columns()[width - 1].contains("FROM sqlite_schema"), "{:?}", rows.columns());
    // Introspection queries used by common tools.
    for (sql, expected) in [
        (
            "SELECT m.name || '.' || c.name FROM sqlite_master m JOIN pragma_table_info(m.name) c \
             WHERE m.type = 'table' ORDER BY c.cid",
            &["t.id", "t.a"][..],
        ),
        (
            "SELECT name FROM (SELECT * FROM sqlite_master UNION ALL SELECT * FROM \
             sqlite_temp_master) WHERE type = 'table' AND name NOT LIKE 'sqlite~_%' ESCAPE '~'",
            &["t"],
        ),
        (
            "SELECT name FROM sqlite_schema AS a WHERE EXISTS (SELECT 1 FROM sqlite_master AS b \
             WHERE b.tbl_name = a.name AND b.type = 'index')",
            &["t"],
        ),
        ("SELECT tbl_name FROM sqlite_schema WHERE rootpage = 0", &["v", "t"]),
        ("SELECT \"sqlite_master\".name FROM \"sqlite_master\" WHERE type = 'view'", &["v"]),
        ("SELECT 'sqlite_master' FROM t UNION SELECT name FROM temp.sqlite_master", &[]),
        ("SELECT sqlite_schema.a FROM t AS sqlite_schema, pragma_table_list('v') l", &[]),
        (
            "WITH s AS (SELECT * FROM sqlite_schema) SELECT name FROM s WHERE sql IS NULL",
            &["sqlite_autoindex_t_1"],
        ),
        (
            "SELECT name FROM pragma_table_list WHERE schema = 'main' AND type <> 'view' ORDER BY name DESC",
            &["t", "sqlite_schema"],
        ),
        ("SELECT name FROM pragma_table_list('t')", &["t"]),
        (
            "SELECT l.name FROM sqlite_schema s, pragma_table_list(s.name) l WHERE s.type = 'view'",
            &["v"],
        ),
        ("SELECT name FROM pragma_table_list('_quorumlite_meta')", &[]),
        ("SELECT name FROM pragma_table_list('a\"b''c')", &[]),
        ("SELECT name FROM pragma_table_list(NULL)", &[]),
    ] {
        assert_eq!(schema.names(sql), expected, "{sql}");
    }
    for sql in ["PRAGMA table_list", "pragma main.TABLE_LIST ;", " /**/ PRAGMA table_list -- all"] {
        let Ok(rows) = execute::read(&schema.0, &sql.into()) else { panic!("{sql}") };
        assert_eq!(rows.columns()[..], ["schema", "name", "type", "ncol", "wr", "strict"]);
        let mut names: Vec<_> = rows
            .iter()
            .filter(|row| row.get("schema") == Some(&text("main")))
            .map(|row| row.get("name").cloned())
            .collect();
        names.sort_by_key(|name| format!("{name:?}"));
        assert_eq!(names, [text("sqlite_schema"), text("t"), text("v")].map(Some), "{sql}");
        assert!(!rows.iter().any(|row| row.get("name") == Some(&text("sqlite_master"))), "{sql}");
    }
    assert_eq!(schema.values("PRAGMA table_list(t)").len(), 1);
    assert_eq!(schema.values("PRAGMA table_info(sqlite_schema)").len(), 5);

    // The same reader sees later schema changes.
    engine.run("DROP VIEW v");
    engine.run("ALTER TABLE t RENAME TO u");
    assert_eq!(schema.names(all), ["u", "sqlite_autoindex_u_1", "i", "g"]);
    engine.run("CREATE VIRTUAL TABLE docs USING fts5(body)");
    engine.run("INSERT INTO docs VALUES ('one two')");
    assert_eq!(schema.values("SELECT count(*) FROM docs('two')"), [[Value::Integer(1)]]);
    assert_eq!(schema.names("SELECT name FROM sqlite_master WHERE name LIKE 'docs%'").len(), 6);
    engine.run("DROP TABLE u");
    engine.run("DROP TABLE docs");
    assert!(schema.names(all).is_empty());
    for i in 0..300 {
        engine.run(format!("CREATE TABLE t{i}(a)").as_str());
    }
    assert_eq!(schema.names(all).len(), 300);
}

/// Error messages use the table names from the query.
#[test]
fn replacement_table_names_are_hidden() {
    let engine = Engine::new();
    for sql in [
        "SELECT nope FROM sqlite_schema",
        "SELECT sqlite_master.nope FROM sqlite_master",
        "DELETE FROM sqlite_schema",
        "SELECT * FROM sqlite_schema(1)",
        "SELECT * FROM sqlite_master NATURAL",
    ] {
        let error = read_error(&engine, sql);
        assert!(!error.message().contains("_quorumlite"), "{sql}: {error}");
    }
    let error = read_error(&engine, "SELECT sqlite_master.nope FROM sqlite_master");
    assert!(error.message().contains("sqlite_master.nope"), "{error}");
}

/// The table that replaces `sqlite_schema` is read-only.
#[test]
fn the_schema_table_is_read_only() {
    let engine = Engine::new();
    let schema = SchemaReader(engine.reader());
    for sql in [
        "DELETE FROM sqlite_schema",
        "DELETE FROM temp.sqlite_master",
        "INSERT INTO sqlite_master VALUES ('table', 'x', 'x', 2, 'CREATE TABLE x(a)')",
        "UPDATE sqlite_temp_master SET name = 'x'",
        "DROP TABLE sqlite_schema",
        "DROP TABLE temp.sqlite_master",
        "ALTER TABLE temp.sqlite_schema RENAME TO x",
        "CREATE TABLE temp.x(a)",
    ] {
        read_error(&engine, sql);
    }
    for sql in [
        "CREATE VIRTUAL TABLE sqlite_x USING fts5(a)",
        "CREATE TABLE sqlite_schema(a)",
        "CREATE TABLE sqlite_x(a)",
        "DELETE FROM sqlite_schema",
    ] {
        engine.refused(sql);
    }
    assert_eq!(schema.values("SELECT count(*) FROM sqlite_schema"), [[Value::Integer(0)]]);
}

/// With `panic = "abort"`, a panic in a callback would kill the application.
#[test]
fn unusual_arguments_do_not_panic() {
    let engine = Engine::new();
    engine.run("CREATE TABLE t(a)");
    let reader = engine.reader();
    let hook = std::panic::take_hook();
    let panics = std::sync::Arc::new(std::sync::atomic::AtomicUsize::new(0));
    let here = std::thread::current().id();
    std::panic::set_hook(Box::new({
        let panics = panics.clone();
        move |info| {
            if std::thread::current().id() == here {
                panics.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            }
            hook(info);
        }
    }));
    for value in
        ["CAST(x'ff' AS TEXT)", "NULL", "x'00ff'", "'a' || char(0) || 'b'", "1", "1e300", "'\"'"]
    {
        for sql in [
            format!("SELECT * FROM pragma_table_list({value})"),
            format!("SELECT * FROM pragma_table_list WHERE name = {value}"),
            format!("SELECT * FROM pragma_table_list WHERE arg IN ({value}, 't')"),
            format!("SELECT * FROM pragma_table_info({value})"),
            format!("SELECT * FROM sqlite_schema WHERE name = {value} OR rowid = {value}"),
            format!("SELECT json_patch({value}, {value}), substr({value}, {value}, {value})"),
        ] {
            let answer = execute::read(&reader, &sql.as_str().into());
            assert!(answer.is_ok() || sql.contains("json_patch"), "{sql}: {answer:?}");
        }
    }
    // SQLite runs out of memory when it appends a NUL to the last string.
    let large = ["CAST(zeroblob(2000000) AS TEXT)"; 120].join(", ");
    let table = "pragma_table_list(CAST(zeroblob(16000000) AS TEXT))";
    let sql = format!("SELECT max({large}, (SELECT count(*) FROM {table}))");
    _ = execute::read(&reader, &sql.as_str().into());
    _ = std::panic::take_hook();
    assert_eq!(panics.load(std::sync::atomic::Ordering::Relaxed), 0);
}
