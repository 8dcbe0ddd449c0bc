//! Statements that cannot be replicated are refused with a reason; SQLite's internal ones work.

use quorumlite_base::error::ErrorKind;

use super::*;

#[test]
fn writes_that_cannot_be_replicated_are_forbidden() {
    let engine = Engine::new();
    engine.run("CREATE TABLE t(a)");
    engine.run("INSERT INTO t VALUES (1)");
    let cases = [
        ("BEGIN", "FORBIDDEN_TRANSACTION_CONTROL"),
        ("COMMIT", "FORBIDDEN_TRANSACTION_CONTROL"),
        ("END", "FORBIDDEN_TRANSACTION_CONTROL"),
        ("ROLLBACK", "FORBIDDEN_TRANSACTION_CONTROL"),
        ("SAVEPOINT a", "FORBIDDEN_TRANSACTION_CONTROL"),
        ("RELEASE a", "FORBIDDEN_TRANSACTION_CONTROL"),
        ("ROLLBACK TO a", "FORBIDDEN_TRANSACTION_CONTROL"),
        ("ATTACH 'x' AS x", "FORBIDDEN_ATTACH"),
        ("DETACH main", "FORBIDDEN_ATTACH"),
        ("PRAGMA journal_mode = DELETE", "FORBIDDEN_PRAGMA"),
        ("PRAGMA foreign_keys = OFF", "FORBIDDEN_PRAGMA"),
        ("PRAGMA writable_schema = ON", "FORBIDDEN_PRAGMA"),
        ("PRAGMA optimize", "FORBIDDEN_PRAGMA"),
        ("PRAGMA wal_checkpoint(TRUNCATE)", "FORBIDDEN_PRAGMA"),
        ("PRAGMA data_version", "FORBIDDEN_PRAGMA"),
        ("PRAGMA no_such_pragma", "FORBIDDEN_PRAGMA"),
        ("INSERT INTO t SELECT * FROM pragma_data_version", "FORBIDDEN_PRAGMA"),
        ("INSERT INTO t SELECT name FROM pragma_table_list", "FORBIDDEN_PRAGMA"),
        ("INSERT INTO t SELECT rootpage FROM sqlite_schema", "FORBIDDEN_INTERNAL_TABLE"),
        ("CREATE TABLE x AS SELECT * FROM sqlite_master", "FORBIDDEN_INTERNAL_TABLE"),
        ("INSERT INTO t SELECT count(*) FROM pragma_database_list", "FORBIDDEN_PRAGMA"),
        ("INSERT INTO t SELECT count(*) FROM dbstat", "FORBIDDEN_INTERNAL_TABLE"),
        ("CREATE TEMP TABLE x(a)", "FORBIDDEN_TEMP"),
        ("CREATE TABLE temp.x(a)", "FORBIDDEN_TEMP"),
        ("CREATE TEMP VIEW x AS SELECT 1", "FORBIDDEN_TEMP"),
        ("CREATE TEMP TRIGGER x AFTER INSERT ON t BEGIN SELECT 1; END", "FORBIDDEN_TEMP"),
        ("CREATE TEMP TABLE x AS SELECT * FROM t", "FORBIDDEN_TEMP"),
        ("INSERT INTO t VALUES (sqlite_version())", "FORBIDDEN_FUNCTION"),
        ("INSERT INTO t VALUES (sqlite_source_id())", "FORBIDDEN_FUNCTION"),
        ("UPDATE t SET a = Total_Changes()", "FORBIDDEN_FUNCTION"),
        ("SELECT load_extension('x')", "FORBIDDEN_FUNCTION"),
        ("INSERT INTO _quorumlite_meta VALUES ('a', 1)", "FORBIDDEN_INTERNAL_TABLE"),
        ("DELETE FROM _QUORUMLITE_meta", "FORBIDDEN_INTERNAL_TABLE"),
        ("UPDATE \"_quorumlite_meta\" SET value = 1", "FORBIDDEN_INTERNAL_TABLE"),
        ("DROP TABLE _quorumlite_meta", "FORBIDDEN_INTERNAL_TABLE"),
        ("ALTER TABLE _quorumlite_meta RENAME TO x", "FORBIDDEN_INTERNAL_TABLE"),
        ("ALTER TABLE t RENAME TO [_Quorumlite_x]", "FORBIDDEN_INTERNAL_TABLE"),
        ("CREATE TABLE _quorumlite_x(a)", "FORBIDDEN_INTERNAL_TABLE"),
        ("CREATE TABLE x(a REFERENCES _quorumlite_meta)", "FORBIDDEN_INTERNAL_TABLE"),
        ("CREATE INDEX x ON _quorumlite_meta(value)", "FORBIDDEN_INTERNAL_TABLE"),
        ("INSERT INTO t SELECT value FROM _quorumlite_meta", "FORBIDDEN_INTERNAL_TABLE"),
        ("EXPLAIN SELECT * FROM t", "FORBIDDEN_STATEMENT"),
        ("explain query plan INSERT INTO t VALUES (1)", "FORBIDDEN_STATEMENT"),
    ];
    for (sql, code) in cases {
        let error = engine.refused(sql);
        assert_eq!((error.kind(), error.code()), (ErrorKind::Forbidden, code), "{sql}: {error}");
        assert!(engine.conn.is_autocommit(), "{sql}");
    }
    assert_eq!(engine.one("SELECT count(*) FROM t"), Value::Integer(1));
    assert_eq!(engine.refused("DELETE FROM sqlite_master").code(), "SQLITE_ERROR");
    engine.run("CREATE INDEX ta ON t(a)");
    engine.run("ANALYZE");
    engine.run("CREATE TRIGGER td AFTER DELETE ON t BEGIN DELETE FROM sqlite_stat1; END");
    for sql in [
        "UPDATE sqlite_stat1 SET stat = '1 1'",
        "WITH x AS (SELECT 1) DELETE FROM Sqlite_Stat4",
        "DELETE FROM t",
    ] {
        assert_eq!(engine.refused(sql).code(), "FORBIDDEN_INTERNAL_TABLE", "{sql}");
    }
    engine.run("DROP INDEX ta");
    engine.run("DROP TABLE t");
    assert_eq!(engine.one("SELECT count(*) FROM sqlite_stat1"), Value::Integer(0));
}

#[test]
fn forbidden_functions_are_found_in_views_triggers_and_defaults() {
    let engine = Engine::new();
    engine.run("CREATE TABLE u(a)");
    engine.run("CREATE VIEW v AS SELECT sqlite_source_id() AS s");
    engine.run("CREATE TRIGGER tu AFTER UPDATE ON u BEGIN INSERT INTO u SELECT s FROM v; END");
    engine.run("INSERT INTO u VALUES (1)");
    for sql in [
        "CREATE TABLE t(a, b DEFAULT (sqlite_version()))",
        "CREATE TABLE t(a CHECK (a > total_changes()))",
        "INSERT INTO u SELECT s FROM v",
        "UPDATE u SET a = 2",
    ] {
        assert_eq!(engine.refused(sql).code(), "FORBIDDEN_FUNCTION", "{sql}");
    }
    assert_eq!(engine.values("SELECT a FROM u"), [[Value::Integer(1)]]);
}

#[test]
fn users_cannot_run_cached_internal_statements() {
    let engine = Engine::new();
    for sql in ["/* quorumlite */ BEGIN", "/* quorumlite */ COMMIT"] {
        engine.conn.prepare_cached(sql).unwrap().raw_execute().unwrap();
        assert_eq!(engine.refused(sql).kind(), ErrorKind::Forbidden);
        assert_eq!(engine.refused(format!("  {sql} ")).kind(), ErrorKind::Forbidden);
    }
}

#[test]
fn internal_sqlite_statements_are_allowed() {
    let engine = Engine::new();
    for sql in [
        "CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT, a, b)",
        "CREATE INDEX ta ON t(a)",
        "CREATE VIEW v AS SELECT * FROM t",
        "CREATE TRIGGER tt AFTER DELETE ON t BEGIN INSERT INTO t(a) VALUES (old.a); END",
        "INSERT INTO t(a, b) VALUES (1, 2), (3, 4)",
        "ANALYZE",
        "REINDEX t",
        "UPDATE sqlite_sequence SET seq = 10 WHERE name = 't'",
        "ALTER TABLE t RENAME COLUMN b TO c",
        "ALTER TABLE t RENAME TO u",
        "ALTER TABLE u ADD COLUMN d DEFAULT 5",
        "ALTER TABLE u DROP COLUMN c",
        "CREATE TABLE copy AS SELECT * FROM u",
        "PRAGMA table_info(u)",
        "SELECT * FROM pragma_table_info('u')",
        "PRAGMA foreign_key_check(u)",
        "PRAGMA foreign_key_check",
        "PRAGMA defer_foreign_keys = ON",
        "PRAGMA user_version = 7",
        "PRAGMA application_id = 9",
        "DROP TRIGGER tt",
        "DROP VIEW v",
        "DROP INDEX ta",
        "DROP TABLE u",
        "CREATE VIRTUAL TABLE f USING fts5(a, b)",
        "INSERT INTO f VALUES ('hello world', 'x'), ('brave new world', 'y')",
        "UPDATE f SET b = 'z' WHERE a MATCH 'brave'",
        "DELETE FROM f WHERE f MATCH 'hello'",
        "INSERT INTO f(f) VALUES ('optimize')",
        "INSERT INTO f(f) VALUES ('integrity-check')",
        "INSERT INTO f(f) VALUES ('rebuild')",
        "CREATE VIRTUAL TABLE fv USING fts5vocab(f, row)",
        "SELECT * FROM fv",
        "ALTER TABLE f RENAME TO g",
        "DROP TABLE g",
        "CREATE VIRTUAL TABLE r USING rtree(id, x0, x1, y0, y1)",
        "INSERT INTO r VALUES (1, 0, 1, 0, 1), (2, 5, 6, 5, 6)",
        "DELETE FROM r WHERE x0 > 4",
        "SELECT * FROM json_each('[1, 2]')",
    ] {
        engine.run(sql);
    }
    assert_eq!(engine.one("PRAGMA user_version"), Value::Integer(7));
    engine.run("DROP TABLE r");
}

#[test]
fn inconsistent_external_content_fails_the_statement() {
    let engine = Engine::new();
    engine.run("CREATE TABLE doc(id INTEGER PRIMARY KEY, body)");
    engine.run("CREATE VIRTUAL TABLE f USING fts5(body, content='doc', content_rowid='id')");
    engine.run("INSERT INTO f(rowid, body) VALUES (1, 'never stored')");
    let error = engine.refused("INSERT INTO f(f, rank) VALUES ('integrity-check', 1)");
    assert_eq!((error.kind(), error.code()), (ErrorKind::Sql, "SQLITE_CORRUPT_VTAB"));
}

/// `_stat` is a shadow table suffix only in FTS4.
#[test]
fn fts4_shadow_table_names_are_not_reserved() {
    let engine = Engine::new();
    engine.run("CREATE VIRTUAL TABLE docs USING fts5(body)");
    engine.run("CREATE TABLE docs_stat(id INTEGER PRIMARY KEY, n)");
    for n in 0..3 {
        engine.run(format!("INSERT INTO docs_stat(n) VALUES ({n})").as_str());
        engine.run("INSERT INTO docs VALUES ('one two')");
    }
    assert_eq!(engine.one("SELECT count(*) FROM docs_stat"), Value::Integer(3));
}

#[test]
fn fts3_functions_are_unavailable() {
    let engine = Engine::new();
    let reader = engine.reader();
    for sql in [
        "SELECT fts3_tokenizer('simple')",
        "SELECT fts3_tokenizer(NULL, NULL) WHERE 0",
        "SELECT * FROM fts3tokenize('simple', 'a b')",
    ] {
        let statement = Statement::from(sql);
        let error = execute::read(&reader, &statement).unwrap_err().into_error();
        assert_eq!(error.code(), "SQLITE_ERROR", "{sql}: {error}");
        assert_eq!(engine.refused(statement).code(), "SQLITE_ERROR", "{sql}");
    }
}

#[test]
fn an_invalid_utf8_name_does_not_panic() {
    use rusqlite::ffi::{SQLITE_OK, SQLITE_READ};

    use crate::policy::authorizer::{UserStatement, authorize};
    use crate::policy::request::Role;

    let _user = UserStatement::begin("SELECT");
    for role in [Role::Writer, Role::Reader] {
        assert_eq!(authorize(role, SQLITE_READ, [Some(c"\xff"); 4]), SQLITE_OK);
    }
}

/// Triggers fired by DROP TABLE do not inherit SQLite's internal privileges.
#[test]
fn triggers_fired_by_drop_are_unprivileged() {
    let engine = Engine::new();
    for sql in [
        "CREATE TABLE parent(id INTEGER PRIMARY KEY)",
        "CREATE TABLE child(p REFERENCES parent ON DELETE CASCADE)",
        "CREATE TABLE log(a)",
        "CREATE INDEX child_p ON child(p)",
        "INSERT INTO parent VALUES (1)",
        "INSERT INTO child VALUES (1)",
        "ANALYZE",
    ] {
        engine.run(sql);
    }
    for action in [
        "INSERT INTO log SELECT rootpage FROM sqlite_schema",
        "INSERT INTO log SELECT r FROM (SELECT max(rootpage) AS r FROM sqlite_master)",
        "DELETE FROM sqlite_stat1",
        "UPDATE sqlite_stat4 SET sample = NULL",
    ] {
        engine.run(format!("CREATE TRIGGER t AFTER DELETE ON child BEGIN {action}; END").as_str());
        engine.conn.execute_batch("SAVEPOINT a").unwrap();
        let error = engine.refused("DROP TABLE parent");
        assert_eq!(error.code(), "FORBIDDEN_INTERNAL_TABLE", "{action}: {error}");
        engine.conn.execute_batch("ROLLBACK TO a; RELEASE a").unwrap();
        engine.run("DROP TRIGGER t");
    }
    // Expressions in ALTER TABLE do not inherit them either.
    let sql =
        "ALTER TABLE log ADD CONSTRAINT c CHECK ((SELECT max(rootpage) FROM sqlite_schema) > 0)";
    engine.conn.execute_batch("SAVEPOINT a").unwrap();
    engine.refused(sql);
    engine.conn.execute_batch("ROLLBACK TO a; RELEASE a").unwrap();
    engine.run("DROP TABLE parent");
}

/// Regression: these stopped every node, in the statement or at the next savepoint.
#[test]
fn user_objects_on_shadow_tables_are_refused() {
    let engine = Engine::new();
    engine.run("CREATE VIRTUAL TABLE docs USING fts5(body)");
    engine.run("CREATE VIRTUAL TABLE boxes USING rtree(id, x0, x1)");
    engine.run("CREATE TABLE bare_content(a)");
    engine.run("CREATE TRIGGER bare AFTER INSERT ON bare_content BEGIN SELECT 1; END");
    engine.run("CREATE TABLE child(x REFERENCES later_data(id))");
    engine.run("CREATE TABLE other(a)");
    engine.run("CREATE INDEX other_a ON other(a)");
    for sql in [
        "CREATE INDEX u ON docs_data(CASE WHEN id > 100 THEN json('x') END)",
        "CREATE UNIQUE INDEX u ON DOCS_IDX(term)",
        "CREATE INDEX u ON boxes_node(data)",
        "CREATE TRIGGER x AFTER INSERT ON docs_data BEGIN SELECT RAISE(FAIL, 'x'); END",
        "CREATE TABLE c(x REFERENCES docs_data(id))",
        "CREATE TABLE c(x REFERENCES Docs_Content ON DELETE CASCADE)",
        "ALTER TABLE other ADD COLUMN b REFERENCES boxes_rowid",
        "CREATE VIRTUAL TABLE later USING fts5(a)",
        "CREATE VIRTUAL TABLE bare USING fts5(a, content='')",
        "ALTER TABLE docs RENAME TO later",
        "ALTER TABLE other RENAME TO docs_node",
    ] {
        engine.conn.execute_batch("SAVEPOINT a").unwrap();
        let error = engine.refused(sql);
        let refused_by = ["FORBIDDEN_SHADOW_TABLE", "SQLITE_ERROR"];
        assert!(refused_by.contains(&error.code()), "{sql}: {error:?}");
        engine.conn.execute_batch("ROLLBACK TO a; RELEASE a").unwrap();
    }
    engine.run("INSERT INTO docs VALUES ('one two')");
    engine.run("INSERT INTO boxes VALUES (1, 0, 1)");
    engine.run("CREATE TABLE docs_stat(id INTEGER PRIMARY KEY, n REFERENCES other)");
    engine.run("CREATE INDEX stat_n ON docs_stat(n)");
}

/// A read-only root has no folder for temporary files.
#[test]
fn temporary_files_use_the_database_directory() {
    let engine = Engine::new();
    engine.run("CREATE TABLE t(id INTEGER PRIMARY KEY, a UNIQUE)");
    engine.run(
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 30000) \
         INSERT INTO t SELECT i, hex(randomblob(100)) FROM n",
    );
    // SQLite looks up the temporary folder each time; other threads here do not need it.
    let statements =
        ["UPDATE t SET a = a || 'x'", "INSERT INTO t(a) SELECT a || 'y' FROM t ORDER BY a"];
    let child = std::env::var_os("QUORUMLITE_NO_TEMPORARY").is_some();
    if child {
        engine.conn.execute_batch("BEGIN; SAVEPOINT s").unwrap();
        for sql in statements {
            engine.run(sql);
        }
        let sql = "SELECT count(*) FROM (SELECT a FROM t ORDER BY a || 'z' LIMIT 100000)";
        execute::read(&engine.reader(), &sql.into()).unwrap();
        return;
    }
    let status = std::process::Command::new(std::env::current_exe().unwrap())
        .args(["temporary_files_use_the_database_directory", "--test-threads=1"])
        .env("QUORUMLITE_NO_TEMPORARY", "1")
        .env("SQLITE_TMPDIR", "/nowhere")
        .env("TMPDIR", engine.path.parent().unwrap())
        .status()
        .unwrap();
    assert!(status.success());
    let left: Vec<_> = std::fs::read_dir(engine.path.parent().unwrap())
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .filter(|name| name.contains("temporary") || name.contains("etilqs"))
        .collect();
    assert!(left.is_empty(), "{left:?}");
}

/// Tools set these pragmas on connecting, so the errors must give usable advice.
#[test]
fn pragma_errors_give_advice() {
    let engine = Engine::new();
    for (sql, write, read) in [
        ("PRAGMA foreign_keys = ON", "on by default", Some("on by default")),
        ("PRAGMA main.foreign_keys(off)", "on by default", Some("on by default")),
        ("PRAGMA journal_mode = WAL", "always on", Some("always on")),
        ("PRAGMA synchronous = NORMAL", "always on", Some("always on")),
        ("PRAGMA wal_checkpoint", "always on", Some("always on")),
        ("PRAGMA busy_timeout = 5000", "Leave the statement out", Some("Leave the statement out")),
        ("PRAGMA optimize", "ANALYZE", Some("ANALYZE")),
        ("PRAGMA journal_mode", "read it with query()", None),
        ("PRAGMA integrity_check", "read it with query()", None),
        ("PRAGMA no_such_pragma", "leave the statement out", Some("leave the statement out")),
    ] {
        let error = engine.refused(sql);
        assert!(error.message().contains(write), "{sql}: {error}");
        match read {
            Some(read) => {
                let error = read_error(&engine, sql);
                assert!(error.message().contains(read), "{sql}: {error}");
            }
            None => assert!(execute::read(&engine.reader(), &sql.into()).is_ok(), "{sql}"),
        }
    }
    let error = read_error(&engine, "PRAGMA user_version = 3");
    assert!(error.message().contains("set it with execute()"), "{error}");
    assert!(engine.refused("BEGIN").message().contains("transaction()"));
}

/// SQLite does not call the authorizer for columns in USING and NATURAL joins.
#[test]
fn joins_cannot_bypass_the_authorizer() {
    let engine = Engine::new();
    engine.run("CREATE TABLE n(rootpage, results, data_version, path, name)");
    for join in [
        "SELECT n.rootpage FROM sqlite_schema JOIN n USING(rootpage)",
        "SELECT n.rootpage FROM n NATURAL JOIN \"SQLITE_master\"",
        "SELECT 1 FROM (SELECT 'y' results) n RIGHT JOIN _quorumlite_recent USING(results)",
        "SELECT 1 FROM n JOIN pragma_data_version USING(data_version)",
        "SELECT 1 FROM n JOIN dbstat USING(name)",
        "SELECT 1 FROM json_tree('[]') JOIN n USING(path)",
    ] {
        for write in ["INSERT INTO n(name) ", "CREATE VIEW v AS "] {
            let error = engine.refused(format!("{write}{join}").as_str());
            assert_eq!(error.kind(), ErrorKind::Forbidden, "{write}{join}: {error}");
        }
    }
    engine.run("INSERT INTO n(name) SELECT 1 FROM n a JOIN n b USING(name)");
}

/// SQLite does not call the authorizer for functions in the CHECK of a new column.
#[test]
fn add_column_rejects_forbidden_functions() {
    let engine = Engine::new();
    engine.run("CREATE TABLE t(a)");
    let column = "ALTER TABLE t ADD COLUMN b CHECK (b IS NULL OR \"total_changes\"() < 1000)";
    assert_eq!(engine.refused(column).code(), "FORBIDDEN_FUNCTION");
    engine.run("ALTER TABLE t ADD COLUMN b CHECK (b IS NULL OR length(b) < 1000)");
    // The function's name is still valid for tables and columns.
    engine.run("CREATE TABLE total_changes(id INTEGER PRIMARY KEY)");
    engine.run("ALTER TABLE t ADD COLUMN total_changes INTEGER DEFAULT 0");
    engine.run("ALTER TABLE t ADD COLUMN c REFERENCES total_changes(id) DEFAULT NULL");
    engine.run("ALTER TABLE t ADD COLUMN d TEXT DEFAULT ('total_changes')");
}

/// SQLite would treat it as a shadow table, which only the index can write.
#[test]
fn external_content_cannot_use_a_shadow_table_name() {
    let engine = Engine::new();
    engine.run("CREATE TABLE docs_content(id INTEGER PRIMARY KEY, body)");
    for content in ["'docs_content'", "DOCS_content", "\"docs_content\""] {
        let sql = format!("CREATE VIRTUAL TABLE \"docs\" USING fts5(body, content = {content})");
        let error = engine.refused(&*sql);
        assert!(error.message().contains("another name"), "{sql}: {error}");
    }
    engine.run(
        "CREATE VIRTUAL TABLE search USING fts5(body, content=docs_content, content_rowid=id)",
    );
    engine.run("INSERT INTO docs_content(body) VALUES ('x')");
}

#[test]
fn an_index_that_sqlite_cannot_rename_keeps_its_name() {
    let engine = Engine::new();
    engine.run(
        "CREATE VIRTUAL TABLE f USING fts5(a, b UNINDEXED, content='', contentless_unindexed=1)",
    );
    engine.run("CREATE VIRTUAL TABLE g USING fts5(a)");
    let error = engine.refused("ALTER TABLE \"F\" RENAME TO h");
    assert!(error.message().contains("create a new index"), "{error}");
    engine.run("ALTER TABLE g RENAME TO h");
    engine.run("INSERT INTO f(a, b) VALUES ('bee', 'y')");
}

#[test]
fn an_index_is_not_renamed_to_one_of_its_columns() {
    let engine = Engine::new();
    engine.run("CREATE VIRTUAL TABLE f USING fts5(x, \"a b\")");
    for name in ["x", "\"A B\"", "rank"] {
        let error = engine.refused(format!("ALTER TABLE f RENAME TO {name}"));
        assert!(error.message().contains("another name"), "{name}: {error}");
    }
    engine.run("ALTER TABLE f RENAME TO y");
    engine.run("INSERT INTO y(x) VALUES ('z')");
}

/// Settings in `temp` are per connection, and pragmas there do not resolve views of `main`.
#[test]
fn the_temporary_schema_holds_no_state() {
    let engine = Engine::new();
    for pragma in ["user_version = 7", "user_version", "application_id", "foreign_key_check(v)"] {
        let error = engine.refused(format!("PRAGMA temp.{pragma}"));
        assert_eq!(error.kind(), ErrorKind::Forbidden, "{pragma}");
    }
    engine.run("CREATE TABLE log(a)");
    engine.run("CREATE VIEW v AS SELECT * FROM missing");
    engine.run("PRAGMA temp.table_info(v)");
    engine.run("INSERT INTO log SELECT name FROM pragma_table_info('v', 'temp')");
    let error = engine.refused("INSERT INTO log SELECT name FROM pragma_table_info('v')");
    assert!(error.message().contains("missing"), "{error}");
}

#[test]
fn other_modules_are_reported_as_missing() {
    let engine = Engine::new();
    for module in ["dbstat", "fts3tokenize", "unknown"] {
        let error = engine.refused(format!("CREATE VIRTUAL TABLE x USING {module}"));
        assert_eq!((error.kind(), error.sqlite_code()), (ErrorKind::Sql, Some(1)));
        assert_eq!(error.message(), format!("no such module: {module}"));
    }
}
