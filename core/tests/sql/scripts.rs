//! Scripts of many statements, as tools write them.

use std::io::Cursor;

use quorumlite::{Config, Node, ScriptSummary, WriteOptions};
use quorumlite_base::testing::report_missing_data;

use crate::support::{Cluster, equal_content, integer};

async fn standalone() -> (tempfile::TempDir, Node) {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Node::open(Config::new(dir.path().join("node"))).await.expect("it opens");
    (dir, node)
}

async fn load(node: &Node, script: &str) -> quorumlite::Result<ScriptSummary> {
    node.execute_script(script, WriteOptions::default()).await
}

async fn count(node: &Node, sql: &str) -> i64 {
    integer(&node.query(sql, ()).await.unwrap_or_else(|e| panic!("{sql}: {e}")))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_is_atomic() {
    let (_dir, node) = standalone().await;
    let script = "-- two tables\nCREATE TABLE t(a UNIQUE, b DEFAULT ';');\nINSERT INTO t(a) VALUES (1), (2);\n\
                  CREATE TRIGGER x AFTER INSERT ON t BEGIN UPDATE t SET b = 'x'; DELETE FROM t WHERE a = 9; END;";
    let summary = load(&node, script).await.expect("it runs");
    assert_eq!((summary.statements, summary.rows_affected, summary.commands), (3, 2, 1));

    let error = load(&node, "INSERT INTO t(a) VALUES (3);\n\nINSERT INTO t(a)\nVALUES (1);")
        .await
        .unwrap_err();
    assert_eq!(error.code().as_str(), "SQLITE_CONSTRAINT_UNIQUE");
    assert_eq!(error.message(), "line 3: UNIQUE constraint failed: t.a");
    assert_eq!(count(&node, "SELECT count(*) FROM t").await, 2);

    let error =
        load(&node, "BEGIN; INSERT INTO t(a) VALUES (4); COMMIT;\nnonsense").await.unwrap_err();
    assert!(error.message().starts_with("line 2: near \"nonsense\""), "{error}");
    assert!(error.message().ends_with("the transactions before it are applied"), "{error}");
    assert_eq!(count(&node, "SELECT count(*) FROM t").await, 3);
    assert_eq!(load(&node, "-- nothing").await.expect("nothing to do"), ScriptSummary::default());
}

/// The procedure of <https://www.sqlite.org/faq.html#q11>, which migrations have followed for
/// years.
#[tokio::test(flavor = "multi_thread")]
async fn a_script_can_rebuild_a_table_through_a_temporary_table() {
    let (_dir, node) = standalone().await;
    load(&node, "CREATE TABLE t(a UNIQUE, b); INSERT INTO t VALUES (1, 2), (3, 4);").await.unwrap();
    let script = "BEGIN; CREATE TEMPORARY TABLE kept(a, b); INSERT INTO kept SELECT a, b FROM t; \
                  DROP TABLE t; CREATE TABLE t(a); INSERT INTO t SELECT a FROM kept; DROP TABLE \
                  kept; COMMIT;";
    load(&node, script).await.expect("it runs");
    assert_eq!(count(&node, "SELECT sum(a) FROM t").await, 4);
    assert_eq!(count(&node, "SELECT count(*) FROM sqlite_schema").await, 1);

    // It hides the table of the same name, and ends with the script.
    load(&node, "CREATE TEMP TABLE t(a); INSERT INTO t VALUES (9);").await.expect("it runs");
    assert_eq!(count(&node, "SELECT sum(a) FROM t").await, 4);
}

/// Such inserts share one compiled statement.
#[tokio::test(flavor = "multi_thread")]
async fn inserts_that_differ_only_in_their_values_follow_the_schema() {
    let (_dir, node) = standalone().await;
    let script = "CREATE TABLE t(a); INSERT INTO t VALUES (1);
        CREATE TRIGGER x AFTER INSERT ON t BEGIN UPDATE t SET a = a * 10; END;
        INSERT INTO t VALUES (2);
        CREATE TEMP TABLE t(a); INSERT INTO t VALUES (400); DROP TABLE temp.t;
        ALTER TABLE t RENAME TO old; CREATE TABLE t(a TEXT); INSERT INTO t VALUES (3);";
    assert_eq!(load(&node, script).await.unwrap().rows_affected, 4);
    assert_eq!(count(&node, "SELECT sum(a) FROM old").await, 30);
    assert_eq!(count(&node, "SELECT count(*) FROM t WHERE typeof(a) = 'text'").await, 1);

    let script = "INSERT INTO t VALUES (4); ALTER TABLE t ADD b;\nINSERT INTO t VALUES (5);";
    let error = load(&node, script).await.unwrap_err();
    assert_eq!(error.message(), "line 2: table t has 2 columns but 1 values were supplied");
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_keys_are_on_again_after_the_rows_of_a_dump() {
    let (_dir, node) = standalone().await;
    let script = r#"BEGIN TRANSACTION;
        CREATE TABLE c(p REFERENCES p ON DELETE CASCADE);
        INSERT INTO "c" VALUES(1);
        INSERT INTO "c" VALUES(2);
        CREATE TABLE p(id INTEGER PRIMARY KEY);
        INSERT INTO "p" VALUES(1);
        INSERT INTO "p" VALUES(2);
        DELETE FROM p WHERE id = 1;
        COMMIT;"#;
    load(&node, script).await.unwrap();
    assert_eq!(count(&node, "SELECT sum(p) FROM c").await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_setting_does_not_split_a_transaction() {
    let (_dir, node) = standalone().await;
    load(&node, "CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(p REFERENCES p(id));")
        .await
        .expect("two tables");
    let script = "PRAGMA defer_foreign_keys = ON; BEGIN; INSERT INTO c VALUES (7); PRAGMA \
                  user_version = 4; INSERT INTO p VALUES (7); COMMIT;";
    load(&node, script).await.expect("the parent comes in time");
    load(&node, &script.replace('7', "8").replace("COMMIT", "ROLLBACK")).await.expect("nothing");
    assert_eq!(count(&node, "SELECT count(*) FROM p").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_comes_from_a_file() {
    let (dir, node) = standalone().await;
    let path = dir.path().join("script.sql");
    std::fs::write(&path, "CREATE TABLE t(a);\nINSERT INTO t VALUES (1);").expect("a file");
    let summary = node.execute_script_file(&path, WriteOptions::default()).await.expect("it runs");
    assert_eq!(summary.statements, 2);
    let missing = node.execute_script_file(dir.path().join("none.sql"), WriteOptions::default());
    let error = missing.await.expect_err("there is none");
    assert_eq!(error.code().as_str(), "DISK_ERROR");
    assert!(error.message().contains("none.sql"), "{error}");
}

/// Output of `sqlite3`'s `.dump` with its special cases: a full-text table, statistics,
/// AUTOINCREMENT, text with newlines, and infinity.
const DUMP: &str = include_str!("scripts/dump.sql");

#[tokio::test(flavor = "multi_thread")]
async fn a_dump_of_sqlite3_loads_unchanged() {
    let cluster = Cluster::start().await;
    let nodes = &cluster.nodes;
    // Longer than the limit on SQL text.
    let dump = DUMP.replace("X'0102',0.1", &format!("X'{}',0.1", "00".repeat(3_000_000)));
    let script = Cursor::new(dump);
    nodes[1].execute_script_from(script, WriteOptions::default()).await.expect("it loads");
    for (sql, expected) in [
        ("SELECT count(*) FROM parent", 3),
        ("SELECT length(big) FROM parent WHERE id = 1", 3_000_000),
        (
            "SELECT count(*) FROM parent WHERE name = 'it''s' || char(10) || 'a \"line\"' AND r = \
             0.1",
            1,
        ),
        ("SELECT count(*) FROM pairs", 2),
        ("SELECT seq FROM sqlite_sequence WHERE name = 'child'", 3),
        ("SELECT rowid FROM document WHERE document MATCH 'run'", 10),
        ("SELECT count(*) FROM pragma_foreign_key_check", 0),
        ("SELECT count(*) > 0 FROM sqlite_stat1", 1),
    ] {
        assert_eq!(count(&nodes[1], sql).await, expected, "{sql}");
    }
    equal_content(&nodes.iter().collect::<Vec<_>>()).await;
}

/// The migrations of an application: `QUORUMLITE_SCRIPTS=FOLDER cargo test -p quorumlite --test sql
/// scripts -- --ignored` applies every `.sql` file below the folder, in the order of their paths,
/// here and in plain SQLite, and compares.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs QUORUMLITE_SCRIPTS, a folder with scripts"]
async fn a_folder_of_scripts_gives_the_same_result_as_sqlite() {
    let Some(folder) = std::env::var_os("QUORUMLITE_SCRIPTS") else {
        report_missing_data("a folder of scripts (QUORUMLITE_SCRIPTS is not set)");
        return;
    };
    let mut scripts = Vec::new();
    let mut folders = vec![std::path::PathBuf::from(folder)];
    while let Some(folder) = folders.pop() {
        for entry in
            std::fs::read_dir(&folder).expect("a folder").map(|entry| entry.unwrap().path())
        {
            match entry.extension() {
                _ if entry.is_dir() => folders.push(entry),
                Some(end) if end == "sql" => scripts.push(entry),
                _ => {}
            }
        }
    }
    scripts.sort();
    assert!(!scripts.is_empty(), "no .sql file");
    let (_dir, node) = standalone().await;
    let plain = rusqlite::Connection::open_in_memory().expect("plain SQLite");
    for path in &scripts {
        let script = std::fs::read_to_string(path).expect("text");
        plain.execute_batch(&script).unwrap_or_else(|e| panic!("plain SQLite: {path:?}: {e}"));
        load(&node, &script).await.unwrap_or_else(|e| panic!("{path:?}: {e}"));
    }
    let rows_of = |sql: &str| {
        let mut statement = plain.prepare(sql).expect(sql);
        let columns = statement.column_count();
        let row = |row: &rusqlite::Row<'_>| {
            (0..columns)
                .map(|i| row.get::<_, rusqlite::types::Value>(i))
                .collect::<Result<Vec<_>, _>>()
        };
        let rows = statement.query_map([], row).expect(sql);
        rows.map(|row| format!("{:?}", row.expect(sql))).collect::<Vec<_>>()
    };
    let schema = "SELECT type, name, sql FROM sqlite_schema ORDER BY type, name";
    let tables =
        "SELECT name FROM sqlite_schema WHERE type = 'table' AND rootpage > 0 ORDER BY name";
    let mut names = plain.prepare(tables).expect(tables);
    let names = names.query_map([], |row| row.get::<_, String>(0)).expect(tables);
    let of_tables =
        names.map(|name| format!("SELECT * FROM \"{}\" ORDER BY 1", name.expect("a name")));
    let mut compared = 0;
    for sql in std::iter::once(schema.to_owned()).chain(of_tables) {
        let ours = node.query(sql.as_str(), ()).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
        let ours: Vec<_> = ours.iter().map(|row| format!("{:?}", row.values())).collect();
        assert_eq!(ours, rows_of(&sql), "{sql}");
        compared += ours.len();
    }
    println!("{} scripts, {compared} rows of the schema and the tables are equal", scripts.len());
    node.close().await.expect("it closes");
}

/// SQLite ignores the PRAGMA there, and deletes the rows of the other table.
#[tokio::test(flavor = "multi_thread")]
async fn a_drop_keeps_child_rows_if_foreign_keys_were_disabled_after_begin() {
    let (_dir, node) = standalone().await;
    let schema = "CREATE TABLE parent(id INTEGER PRIMARY KEY); CREATE TABLE lonely(a); INSERT \
                  INTO parent VALUES (1);CREATE TABLE child(p REFERENCES parent ON DELETE \
                  CASCADE); INSERT INTO child VALUES (1);";
    load(&node, schema).await.expect("it runs");
    let drops = "BEGIN;\nPRAGMA foreign_keys=OFF;\nDROP TABLE lonely;\nDROP TABLE parent;\nCOMMIT;";
    load(&node, drops).await.expect("it runs");
    assert_eq!(count(&node, "SELECT count(*) FROM child").await, 1);
    let later = format!(
        "BEGIN; PRAGMA foreign_keys=OFF; DROP TABLE child; COMMIT; {schema} DROP TABLE parent"
    );
    load(&node, &later).await.expect("it runs");
    assert_eq!(count(&node, "SELECT count(*) FROM child").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn last_insert_rowid_persists_after_a_transaction() {
    let (_dir, node) = standalone().await;
    let script = "CREATE TABLE t(a); CREATE TABLE u(t); INSERT INTO t(rowid) VALUES (41); BEGIN; \
                  INSERT INTO u VALUES (last_insert_rowid()); COMMIT; PRAGMA foreign_keys = OFF; \
                  INSERT INTO t(rowid) VALUES (43); PRAGMA foreign_keys = ON; UPDATE u SET t = t \
                  + last_insert_rowid()";
    load(&node, script).await.expect("it runs");
    assert_eq!(count(&node, "SELECT t FROM u").await, 41 + 43);
}
