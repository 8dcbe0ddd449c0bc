//! What single commits report.

use quorumlite_base::changes::Change;
use quorumlite_base::value::Value;

use crate::source::Source;

const SETUP: &str =
    "CREATE TABLE t(k INTEGER PRIMARY KEY, v, UNIQUE(v)); INSERT INTO t VALUES (1, 'a')";

fn describe(changes: &[Change]) -> Vec<String> {
    let line = |change: &Change| {
        let rowids = [change.old_rowid, change.new_rowid].into_iter().flatten();
        let mut words = vec![change.op.as_str().to_owned(), change.table.to_string()];
        words.extend(rowids.map(|rowid| rowid.to_string()));
        words.extend(change.key_changed.then(|| "new key".to_owned()));
        change.sql.clone().unwrap_or(words.join(" "))
    };
    changes.iter().map(line).collect()
}

#[track_caller]
fn check(setup: &str, sql: &str, expected: &[&str]) {
    assert_eq!(describe(&Source::new(&format!("{SETUP}; {setup}")).run(sql)), expected);
}

#[test]
fn rows_are_matched_by_primary_key_or_rowid() {
    check("", "UPDATE t SET v = 'b'; UPDATE t SET v = 'a'", &[]);
    check("", "REPLACE INTO t VALUES (1, 'b')", &["update t 1 1"]);
    check("", "UPDATE t SET k = 2", &["delete t 1", "insert t 2"]);
    let named = "CREATE TABLE u(k TEXT PRIMARY KEY, v); INSERT INTO u VALUES ('a', 0.0)";
    check(named, "REPLACE INTO u VALUES ('a', 2)", &["update u 1 2"]);
    check(named, "UPDATE u SET k = 'b'", &["update u 1 1 new key"]);
    check(named, "UPDATE u SET v = -0.0", &["update u 1 1"]);
}

#[test]
fn schema_changes_become_statements() {
    let add = ["ALTER TABLE \"t\" ADD COLUMN x DEFAULT ','", "ALTER TABLE \"t\" ADD COLUMN y"];
    check("", "ALTER TABLE t ADD x DEFAULT ','; ALTER TABLE t ADD y", &add);
    let rename = ["ALTER TABLE \"t\" RENAME TO \"u\"", "reset u"];
    check("CREATE TABLE c(k REFERENCES t)", "ALTER TABLE t RENAME TO u", &rename);
    check("CREATE INDEX i ON t(v)", "DROP TABLE t", &["DROP TABLE \"t\""]);
    check("", "CREATE TABLE u AS SELECT 1 a", &["CREATE TABLE u(a)", "insert u 1"]);
    let rebuilt = ["DROP TABLE \"u\"", "CREATE TABLE u(a)", "CREATE INDEX i ON u(a)", "reset u"];
    check("CREATE TABLE u(a, b); CREATE INDEX i ON u(a)", "ALTER TABLE u DROP b", &rebuilt);
    let unique = "DELETE FROM u WHERE rowid = 2; CREATE UNIQUE INDEX i ON u(a)";
    let events = ["delete u 2", "CREATE UNIQUE INDEX i ON u(a)"];
    check("CREATE TABLE u(a); INSERT INTO u VALUES (1), (1)", unique, &events);
}

#[test]
fn a_table_enters_and_leaves_a_feed_by_being_renamed() {
    let mut source = Source::new(SETUP);
    source.conn.execute_batch("ALTER TABLE t RENAME TO u").unwrap();
    assert_eq!(describe(&source.changes(&|name| name == "t")), ["DROP TABLE \"t\""]);
    source.conn.execute_batch("ALTER TABLE u RENAME TO t").unwrap();
    let events = ["CREATE TABLE \"t\"(k INTEGER PRIMARY KEY, v, UNIQUE(v))", "insert t 1"];
    assert_eq!(describe(&source.changes(&|name| name == "t")), events);
}

#[test]
fn vacuum_resets_only_the_tables_that_it_renumbers() {
    let tables =
        "CREATE TABLE u(a); INSERT INTO u VALUES (1), (2); CREATE TABLE w AS SELECT * FROM u";
    check(&format!("{tables}; DELETE FROM u WHERE a = 1"), "VACUUM", &["reset u"]);
    check(tables, "PRAGMA page_size = 512; VACUUM", &[]);
}

#[test]
fn internal_and_shadow_tables_are_hidden() {
    let setup = "CREATE VIRTUAL TABLE Doc USING fts5(a); CREATE TABLE doc_tags(a);
        CREATE TABLE _quorumlite_x(a); CREATE VIEW w AS SELECT 1";
    let sql = "INSERT INTO doc VALUES ('a'); INSERT INTO _quorumlite_x VALUES (1); ANALYZE";
    check(setup, sql, &["reset Doc"]);
    check(setup, "INSERT INTO doc_tags VALUES (1)", &["insert doc_tags 1"]);
    let map = Source::new(setup).map;
    let names = ["DOC", "doc_tags", "doc_data", "_quorumlite_x", "w", "sqlite_schema", "none"];
    assert_eq!(
        names.map(|name| map.has_table(name)),
        [true, true, false, false, false, false, false]
    );
}

#[test]
fn unknown_modules_and_syntax_give_resets() {
    let mut source = Source::new(
        "CREATE TABLE u(a); CREATE TABLE m_store(a); PRAGMA writable_schema = ON;
        INSERT INTO sqlite_schema VALUES ('table', 'm', 'm', 0, 'CREATE VIRTUAL TABLE m USING own');
        UPDATE sqlite_schema SET sql = 'CREATE TABLE u(a) FROM THE FUTURE' WHERE name = 'u'",
    );
    let changes = source.run("INSERT INTO u VALUES (1); INSERT INTO m_store VALUES (1)");
    assert_eq!(describe(&changes), ["reset u", "reset m"]);
}

#[test]
fn invalid_text_is_a_blob() {
    let changes = Source::new(SETUP).run("UPDATE t SET v = CAST(x'61ff' AS TEXT)");
    assert_eq!(changes[0].after, Some(vec![1.into(), Value::from(b"a\xff")]));
}

#[test]
fn a_page_that_moves_to_another_table_unchanged_is_followed() {
    let mut source = Source::new(
        "CREATE TABLE a(v); CREATE TABLE b(v); CREATE TABLE spare(v);
        INSERT INTO a VALUES (zeroblob(30000)); INSERT INTO spare VALUES (zeroblob(9000)); DELETE FROM spare",
    );
    let mut map = quorumlite_changes::TableMap::scan(&mut source.image).unwrap();
    let last = "unhex(hex(zeroblob(29999)) || '01')";
    for (sql, events, tables) in [
        (
            "DELETE FROM a; INSERT INTO b VALUES (zeroblob(30000))",
            &["delete a 1", "insert b 1"][..],
            &["a", "b"][..],
        ),
        (&format!("UPDATE b SET v = {last}"), &["update b 1 1"], &["b"]),
    ] {
        let old = source.image.clone();
        assert_eq!(describe(&source.run(sql)), events);
        let pages = source.image.written_since(&old);
        assert_eq!(Vec::from_iter(map.update(&mut source.image, &pages).unwrap().tables), tables);
    }
}

#[test]
fn a_small_commit_reads_only_the_page_of_its_row() {
    let mut source = Source::new(
        "CREATE TABLE t(k INTEGER PRIMARY KEY, v); WITH n(k) AS (SELECT 1 UNION ALL SELECT k + 1 FROM n LIMIT 50000)
        INSERT INTO t SELECT k, printf('%60d', k) FROM n",
    );
    assert_eq!(describe(&source.run("UPDATE t SET v = 0 WHERE k = 777")), ["update t 777 777"]);
    // The first page, and the leaf for the map and again for its rows.
    assert_eq!(source.image.reads, 3);
}
