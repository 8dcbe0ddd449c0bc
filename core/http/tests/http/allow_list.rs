//! The functions, virtual tables and PRAGMAs that SQL from HTTP may use.

use std::collections::BTreeSet;

use serde_json::json;

use crate::restrictions::{codes, with_follower};
use crate::support::Server;

/// `listing` gives names, each with a statement that uses it. Returns the names that are refused.
async fn refused(server: &Server, listing: &str) -> Vec<String> {
    let rows = server.node.query(listing, ()).await.unwrap();
    let uses: Vec<(String, String)> = rows.deserialize().unwrap();
    let mut names = BTreeSet::new();
    for (name, sql) in uses {
        let reply = server.post("/db/request", json!([sql])).await;
        if reply.text().contains("FORBIDDEN_") {
            names.insert(name);
        }
    }
    names.into_iter().collect()
}

/// A name that a new SQLite adds is refused, and fails this test. Review what it does, and add it
/// either here or to `core/engine/sqlite/src/guards/allow_list.rs`.
#[tokio::test(flavor = "multi_thread")]
async fn everything_in_the_bundled_sqlite_is_classified() {
    let server = Server::start().await;
    let calls = "SELECT name, format('SELECT \"%w\"(%s)', name, \
                 rtrim(replace(hex(zeroblob(abs(narg))), '00', 'NULL,'), ',')) \
                 AS sql FROM pragma_function_list";
    let functions = refused(&server, calls).await;
    assert_eq!(
        functions,
        [
            "fts3_tokenizer",
            "fts5",
            "load_extension",
            "quorumlite_set_rowid",
            "rtreedepth",
            "rtreenode",
            "sqlite_log",
            "vec_debug"
        ]
    );
    let direct_only = format!("{calls} WHERE flags & {}", rusqlite::ffi::SQLITE_DIRECTONLY);
    for row in server.node.query(direct_only, ()).await.unwrap().values() {
        assert!(functions.iter().any(|name| row[0].as_str() == Some(name)), "{row:?}");
    }

    let modules = "SELECT name, format('CREATE VIRTUAL TABLE of_%s USING %s', name, name) \
                   FROM pragma_module_list";
    assert_eq!(
        refused(&server, modules).await,
        ["dbstat", "fts3tokenize", "quorumlite_conditions"]
    );

    // The two that are left out exist only on Windows and on Apple's systems.
    let pragmas = "SELECT name, 'PRAGMA ' || name FROM pragma_pragma_list \
                   WHERE name NOT IN ('data_store_directory', 'lock_proxy_file')";
    // The last one is listed, but needs a connection of its own.
    assert_eq!(
        refused(&server, pragmas).await,
        ["shrink_memory", "temp_store_directory", "wal_checkpoint"]
    );
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_refuses_what_is_not_listed() {
    with_follower(async |server| {
        let schema = "CREATE VIEW files AS SELECT file FROM pragma_database_list;
                      CREATE TABLE defaults(a DEFAULT (vec_debug()));
                      CREATE TRIGGER g AFTER UPDATE ON t BEGIN SELECT vec_debug(); END";
        server.node.execute_script(schema, Default::default()).await.unwrap();
        for sql in [
            "SELECT sqlite_log(0, '')",
            "SELECT quorumlite_set_rowid(0)",
            "SELECT count(*) FROM DBSTAT",
            "SELECT * FROM pragma_database_list",
            "SELECT * FROM files",
            "PRAGMA temp_store_directory",
            "INSERT INTO defaults DEFAULT VALUES",
            "UPDATE t SET a = 1",
        ] {
            // The application may run it, which leaves it in the statement caches.
            server.node.execute(sql, ()).await.expect(sql);
            _ = server.node.query(sql, ()).await;
            assert_refused(server, sql).await;
        }
        for sql in [
            "SELECT fts3_tokenizer(NULL)",
            "CREATE VIRTUAL TABLE x USING dbstat",
            "CREATE VIRTUAL TABLE x USING missing(option = vec_debug)",
            "CREATE VIRTUAL TABLE x USING missing(option='dbstat')",
            "CREATE VIEW x AS SELECT * FROM missing, main.\"pragma_database_list\"",
            "ALTER TABLE missing ADD b CHECK (vec_debug())",
            "SELECT 1 FROM missing NATURAL JOIN dbstat",
        ] {
            assert_refused(server, sql).await;
        }
    })
    .await;
}

async fn assert_refused(server: &Server, sql: &str) {
    for (way, code) in codes(server, sql).await {
        assert!(code.starts_with("FORBIDDEN_"), "{way}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn results_have_no_path_and_no_address() {
    let server = Server::start().await;
    for (sql, kept, hidden) in [
        ("PRAGMA Database_List", r#"[0,"main",""]"#, "main.db"),
        ("EXPLAIN PRAGMA database_list", "ResultRow", "main.db"),
        ("EXPLAIN SELECT * FROM json_each('[]')", "VOpen", "vtab:"),
    ] {
        for body in [json!([sql]), json!(["BEGIN", sql, "COMMIT"])] {
            let reply = server.post("/db/request", body).await;
            assert!(reply.text().contains(kept) && !reply.text().contains(hidden), "{reply:?}");
        }
    }
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ordinary_sql_works_and_its_dump_loads() {
    let server = Server::start().await;
    for sql in [
        "CREATE TABLE t(a DEFAULT (uuid7()), b DEFAULT (of_a_driver()), c CHECK (json_valid(c)))",
        "INSERT INTO t(b, c) SELECT 'using', value FROM json_each('[[1]]')",
        "INSERT INTO t VALUES ('dbstat', 'natural', '1')",
        "ALTER TABLE t ADD d CHECK (abs(d) < 9)",
        "ALTER TABLE t RENAME d TO e",
        "ALTER TABLE t DROP e",
        "CREATE TABLE IF NOT EXISTS vec_debug(id, dbstat CHECK (dbstat IN ('x', 'dbstat')))",
        "SELECT c ->> 0, rank() OVER (), a REGEXP 'x' FROM t JOIN (SELECT a FROM t) USING (a)",
        "SELECT * FROM PRAGMA_table_list AS l, pragma_table_xinfo(l.name)",
        "CREATE VIRTUAL TABLE five USING fts5(a)",
        "INSERT INTO five VALUES ('one two')",
        "SELECT highlight(five, 0, '[', ']'), bm25(five) FROM five('one') ORDER BY rank",
        "CREATE VIRTUAL TABLE four USING fts4(a, tokenize=porter)",
        "INSERT INTO four VALUES ('one two')",
        "SELECT snippet(four), matchinfo(four) FROM four WHERE four MATCH 'one'",
        "CREATE VIRTUAL TABLE boxes USING rtree(id, low, high)",
        "INSERT INTO boxes VALUES (1, 0, 1)",
        "SELECT id FROM boxes WHERE low < 1",
        "CREATE VIRTUAL TABLE vectors USING vec0(a float[2])",
        "INSERT INTO vectors VALUES (1, '[1, 2]')",
        "SELECT vec_to_json(a) FROM vectors WHERE a MATCH '[1, 1]' AND k = 1",
        "ANALYZE",
        "VACUUM",
        "PRAGMA integrity_check",
    ] {
        let reply = server.post("/db/request", json!([sql])).await;
        assert!(reply.status == 200 && !reply.text().contains("error"), "{sql}: {reply:?}");
    }
    let dump = server.get("/db/backup?fmt=sql").await;
    let other = Server::start().await;
    let loaded = other.request("POST", "/db/load").body(dump.text()).send().await;
    assert!(loaded.status == 200 && !loaded.text().contains("error"), "{loaded:?}");
    assert_eq!(other.node.query("SELECT * FROM vectors, five('two')", ()).await.unwrap().len(), 1);
    other.close().await;
    server.close().await;
}
