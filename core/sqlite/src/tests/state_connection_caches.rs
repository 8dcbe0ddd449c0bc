//! Connection caches never affect results: restarted and long-running replicas agree.

use quorumlite_base::error::ErrorKind;

use super::state_support::*;

/// Applies `setup` to two replicas, restarts one, and compares them after each batch.
fn assert_equal_after_a_restart(setup: &[String], batches: &[&[&str]]) {
    let mut running = Replica::new();
    let mut restarted = Replica::new();
    for replica in [&mut running, &mut restarted] {
        for sql in setup {
            replica.execute(&[sql]).unwrap();
        }
    }
    let mut restarted = restarted.reopen();
    for batch in batches {
        let results = [&mut running, &mut restarted].map(|replica| replica.execute(batch).unwrap());
        assert_eq!(format!("{:?}", results[0]), format!("{:?}", results[1]), "{batch:?}");
        assert_eq!(running.tables(), restarted.tables(), "{batch:?}");
        assert_eq!(running.state(), restarted.state(), "{batch:?}");
    }
}

fn texts(sql: &[&str]) -> Vec<String> {
    sql.iter().map(|sql| (*sql).to_owned()).collect()
}

/// Near the compile limit, the whole command is rerun to decide the result. Flushing a full-text
/// index partway through would add a segment.
#[test]
fn fts_segments_are_independent_of_the_statement_cache() {
    let wide: Vec<String> = (0..1500).map(|i| format!("c{i}")).collect();
    let mut setup = texts(&[
        "CREATE VIRTUAL TABLE docs USING fts5(body)",
        "CREATE TABLE log(a)",
        "CREATE TABLE t(a)",
        "INSERT INTO t VALUES (1), (2), (3), (4)",
    ]);
    setup.push(format!("CREATE TABLE w({})", wide.join(", ")));
    setup.push("CREATE VIEW v0 AS SELECT * FROM w".into());
    setup.extend((1..5).map(|i| format!("CREATE VIEW v{i} AS SELECT * FROM v{}", i - 1)));
    let batch = [
        "INSERT INTO docs VALUES ('x')",
        "UPDATE t SET a = a + 1",
        "SELECT * FROM v4",
        "INSERT INTO log VALUES (changes())",
        "INSERT INTO docs VALUES ('y')",
    ];
    // Only the replica that keeps running has this statement cached.
    setup.push("SELECT * FROM v4".into());
    assert_equal_after_a_restart(&setup, &[&batch, &batch]);
}

/// An R*Tree reads statistics when it connects, which some replicas have already done.
#[test]
fn virtual_tables_use_statistics_from_the_same_command() {
    let many = |table: &str, n: u32, values: &str| {
        format!(
            "INSERT INTO {table} WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {n}) \
             SELECT {values} FROM n"
        )
    };
    let mut setup = texts(&[
        "CREATE VIRTUAL TABLE rt USING rtree(id, x0, x1)",
        "CREATE TABLE p(k INTEGER PRIMARY KEY, a INT)",
        "CREATE INDEX pa ON p(a)",
        "CREATE TABLE log(a, b)",
    ]);
    setup.push(many("rt", 200, "i, i, i + 1"));
    setup.push(many("p", 5000, "i, 201 - i % 200"));
    setup.push("SELECT count(*) FROM rt".into());
    let join = "INSERT INTO log SELECT rt.id, p.k FROM rt, p WHERE p.a = rt.id";
    assert_equal_after_a_restart(&setup, &[&["ANALYZE", join]]);
}

/// Replicas have different free pages, but both or neither must reach half the budget.
#[test]
fn free_pages_do_not_affect_the_budget() {
    let blobs = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 1100) \
                 SELECT zeroblob(100000) FROM n";
    let insert = format!("INSERT INTO files {blobs}");
    let batch = ["INSERT INTO docs VALUES ('a')", "INSERT INTO docs VALUES ('b')", insert.as_str()];
    let commands: Vec<Vec<&str>> = vec![
        vec!["CREATE VIRTUAL TABLE docs USING fts5(body)"],
        vec!["CREATE TABLE files(b)"],
        vec!["PRAGMA quorumlite_write_steps = 10000000"],
        vec![&insert],
        vec!["DELETE FROM files"],
        batch.to_vec(),
    ];
    let entries = || {
        let commands = commands.iter().zip(1..);
        commands.map(|(sql, i)| entry(i, vec![command(u128::from(i) << 64, 1, 0, sql)]))
    };
    let mut one_by_one = Replica::new();
    for each in entries() {
        one_by_one.apply(each)[0].as_ref().unwrap();
    }
    // Apply in one batch, like a node that is catching up.
    let mut batched = Replica::new();
    for results in batched.writer.apply(entries().collect()).unwrap() {
        results[0].as_ref().unwrap();
    }
    assert_eq!(one_by_one.count("docs_data"), batched.count("docs_data"));
    assert_eq!(one_by_one.state(), batched.state());
}

/// FTS5 counts empty rows towards the next segment, although it writes no segment for them.
#[test]
fn an_empty_document_does_not_affect_later_segments() {
    let setup = texts(&[
        "CREATE VIRTUAL TABLE d USING fts5(b, content='', contentless_delete=1)",
        "INSERT INTO d(rowid, b) VALUES (1, '')",
    ]);
    assert_equal_after_a_restart(&setup, &[&["INSERT INTO d(rowid, b) VALUES (2, 'x')"]]);
}

/// SQLite checks the depth of views only if their columns are not cached.
#[test]
fn the_view_depth_limit_is_independent_of_caching() {
    let mut setup =
        texts(&["CREATE TABLE log(a)", "CREATE TABLE t(a)", "CREATE VIEW v0 AS SELECT a FROM t"]);
    let view = |i: u32| format!("CREATE VIEW v{i} AS SELECT a FROM v{}", i - 1);
    // Longer SQL gets a higher compile limit.
    let padding = format!("/* {} */", "x".repeat(8000));
    setup.extend((1..=600).map(view));
    setup.push(format!("SELECT a FROM v600 {padding}"));
    setup.extend((601..=1100).map(view));
    let mut running = Replica::new();
    let mut restarted = Replica::new();
    for replica in [&mut running, &mut restarted] {
        for sql in &setup {
            replica.execute(&[sql]).unwrap();
        }
    }
    let mut restarted = restarted.reopen();
    let insert = format!("INSERT INTO log SELECT a FROM v1100 {padding}");
    let results =
        [&mut running, &mut restarted].map(|r| r.execute(&[&insert]).map_err(|e| e.to_string()));
    assert_eq!(format!("{:?}", results[0]), format!("{:?}", results[1]));
}

/// SQLite identifies shadow tables by name and makes them read-only.
#[test]
fn drop_and_rename_release_shadow_table_names() {
    let setup = texts(&[
        "CREATE TABLE texts(id INTEGER PRIMARY KEY, a)",
        "CREATE TABLE f_content(id INTEGER PRIMARY KEY, a)",
        "CREATE VIRTUAL TABLE f USING fts5(a, content='texts')",
        "DROP TABLE f",
        "CREATE TABLE g_content(id INTEGER PRIMARY KEY, a)",
        "CREATE VIRTUAL TABLE g USING fts5(a, content='texts')",
        "ALTER TABLE g RENAME TO h",
    ]);
    let batch = ["INSERT INTO f_content VALUES (1, 'x')", "INSERT INTO g_content VALUES (1, 'x')"];
    assert_equal_after_a_restart(&setup, &[&batch]);
}

/// A statement compiled with deferred foreign keys lacks a check, and must not be reused.
#[test]
fn an_automatic_rollback_resets_deferred_foreign_keys() {
    let mut running = Replica::new();
    let mut restarted = Replica::new();
    let delete = "DELETE FROM p WHERE id = 1 + 0";
    for replica in [&mut running, &mut restarted] {
        for sql in [
            "CREATE TABLE p(id INTEGER PRIMARY KEY)",
            "CREATE TABLE c(p REFERENCES p ON DELETE RESTRICT DEFERRABLE INITIALLY DEFERRED)",
            "INSERT INTO p VALUES (1)",
            "INSERT INTO c VALUES (1)",
            "CREATE TABLE u(a UNIQUE)",
            "INSERT INTO u VALUES (1)",
        ] {
            replica.execute(&[sql]).unwrap();
        }
        let failing =
            ["PRAGMA defer_foreign_keys = ON", delete, "INSERT OR ROLLBACK INTO u VALUES (1)"];
        replica.execute(&failing).unwrap_err();
    }
    let mut restarted = restarted.reopen();
    let batch = [delete, "DELETE FROM c"];
    let errors = [&mut running, &mut restarted].map(|replica| replica.execute(&batch).unwrap_err());
    assert_eq!(format!("{:?}", errors[0]), format!("{:?}", errors[1]));
    assert_eq!(running.state(), restarted.state());
}

/// FTS5 numbers cursors and counts reads per connection. The hidden column named after the table
/// exposes both.
#[test]
fn fts_cursor_ids_and_read_counts_do_not_diverge() {
    let search = "SELECT f, highlight(f, 0, '[', ']') FROM f WHERE f MATCH 'one' ORDER BY rank";
    let setup = texts(&[
        "CREATE VIRTUAL TABLE f USING fts5(x)",
        "CREATE TABLE log(a, b)",
        "INSERT INTO f VALUES ('one'), ('one two')",
        search,
        search,
    ]);
    let reads = "INSERT INTO log SELECT f, 0 FROM f WHERE f MATCH '*reads'";
    let found = format!("INSERT INTO log {search}");
    // Any column can supply the cursor ID.
    let by_number = "INSERT INTO log SELECT 0, highlight(rowid, 0, '[', ']') FROM f WHERE x MATCH 'one' LIMIT 1";
    assert_equal_after_a_restart(
        &setup,
        &[
            &[&found, &found],
            &[search, &found],
            &[by_number],
            &[reads],
            &["INSERT INTO f VALUES ('one')", reads],
        ],
    );
}

/// External content may be an endless view, limited only by the budget of its reader.
#[test]
fn external_content_is_read_only_on_demand() {
    let endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT i AS id, 'x' AS body FROM n";
    let mut setup = texts(&["CREATE TABLE log(a, b)"]);
    setup.push(format!("CREATE VIEW endless AS {endless}"));
    setup.push(
        "CREATE VIRTUAL TABLE f USING fts5(body, content='endless', content_rowid='id')".into(),
    );
    setup.push("INSERT INTO f(rowid, body) VALUES (1, 'one')".into());
    let insert = "INSERT INTO log SELECT rowid, random() FROM f WHERE f MATCH 'one'";
    let mut running = Replica::new();
    let mut restarted = Replica::new();
    for replica in [&mut running, &mut restarted] {
        setup.iter().for_each(|sql| drop(replica.execute(&[sql]).unwrap()));
    }
    let mut restarted = restarted.reopen();
    for replica in [&mut running, &mut restarted] {
        for sql in ["INSERT INTO log VALUES (1, random())", insert] {
            replica.execute(&[sql]).unwrap();
        }
    }
    let log = "SELECT * FROM log";
    assert_eq!(running.query(log), restarted.query(log));
}

/// The setup for a full-text search runs before the write starts.
#[test]
fn a_search_in_a_write_preserves_change_counters() {
    let setup = texts(&["CREATE VIRTUAL TABLE f USING fts5(x)", "CREATE TABLE log(a)"]);
    let batch = [
        "INSERT INTO f VALUES ('one'), ('one')",
        "INSERT INTO log SELECT changes() FROM f WHERE f MATCH 'one' LIMIT 1",
        "SELECT rowid FROM f WHERE f MATCH 'one'",
    ];
    assert_equal_after_a_restart(&setup, &[&batch]);
    let mut replica = Replica::new();
    setup.iter().for_each(|sql| drop(replica.execute(&[sql]).unwrap()));
    let results = replica.execute(&batch).unwrap();
    assert_eq!(results.iter().map(|r| r.rows_affected).collect::<Vec<_>>(), [2, 1, 0]);
}

/// A newly connected index has not loaded its configuration change counter, which a rebuild writes.
#[test]
fn a_full_text_index_is_rebuilt_with_its_options() {
    let rank = "INSERT INTO f(f, rank) VALUES ('rank', 'bm25(3.0)')";
    let rebuild = "INSERT INTO f(f) VALUES ('rebuild')";
    let setup = texts(&[
        "CREATE VIRTUAL TABLE f USING fts5(x)",
        "CREATE TABLE docs(a)",
        "CREATE TRIGGER anew AFTER INSERT ON docs BEGIN INSERT INTO f(f) VALUES (new.a); END",
        "INSERT INTO f VALUES ('one')",
        rank,
    ]);
    assert_equal_after_a_restart(&setup, &[&[rebuild]]);
    assert_equal_after_a_restart(&setup, &[&["INSERT INTO docs VALUES ('rebuild')"]]);
    assert_equal_after_a_restart(&setup, &[&["INSERT INTO f VALUES ('two')", rank, rebuild]]);
    // A failed command also reconnects its virtual tables.
    let mut failed = Replica::new();
    let mut spared = Replica::new();
    for replica in [&mut failed, &mut spared] {
        for sql in &setup {
            replica.execute(&[sql]).unwrap();
        }
    }
    failed.execute(&[rank, "INSERT INTO missing VALUES (1)"]).unwrap_err();
    for replica in [&mut failed, &mut spared] {
        replica.execute(&[rebuild]).unwrap();
    }
    assert_eq!(failed.tables(), spared.tables());
}

/// FTS5 never shrinks its hash table of terms.
#[test]
fn the_memory_limit_counts_retained_fts_memory() {
    let unindexed: Vec<String> = (0..7).map(|i| format!("u{i}")).collect();
    let words = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 600000) \
                 SELECT group_concat(printf('x%x', i), ' ') FROM n";
    let setup = [
        format!(
            "CREATE VIRTUAL TABLE f USING fts5(a, {} UNINDEXED, content='')",
            unindexed.join(" UNINDEXED, ")
        ),
        "CREATE TABLE d(x)".into(),
        format!("INSERT INTO d {words}"),
        "INSERT INTO f(a) SELECT x FROM d".into(),
    ];
    let mut running = Replica::new();
    let mut restarted = Replica::new();
    for replica in [&mut running, &mut restarted] {
        for sql in &setup {
            replica.execute(&[sql]).unwrap();
        }
    }
    let mut restarted = restarted.reopen();
    // These values exceed the limit only together with the hash table.
    let mut values = vec!["hex(zeroblob(8000000))"; 6];
    values.push("hex(zeroblob(2000000))");
    let insert = format!(
        "INSERT INTO f(a, {}) SELECT x, {} FROM d",
        unindexed[..values.len()].join(", "),
        values.join(", ")
    );
    for replica in [&mut running, &mut restarted] {
        assert_eq!(code(&replica.execute(&[&insert])), "SQL_TOO_MUCH_MEMORY");
    }
}

/// A new virtual table takes part only in later savepoints, so its pending data would survive the
/// command's rollback.
#[test]
fn a_failed_command_rolls_back_a_new_virtual_table() {
    let make = "CREATE VIRTUAL TABLE g USING fts5(x)";
    let matches = |r: &mut Replica, word: &str| {
        r.query(&format!("SELECT count(*) FROM g WHERE g MATCH '{word}'"))
    };
    for table in [make, "CREATE VIRTUAL TABLE g USING rtree(x, y, z)"] {
        let fill = if table == make {
            "INSERT INTO g VALUES ('ghost')"
        } else {
            "INSERT INTO g VALUES (1, 2, 3)"
        };
        let mut r = Replica::new();
        assert!(r.execute(&[table, fill, "SELECT missing"]).is_err());
        r.execute(&["CREATE TABLE later(a)"]).unwrap();
    }
    let mut r = Replica::new();
    r.execute(&[make, "INSERT INTO g VALUES ('old one')", "INSERT INTO g VALUES ('old two')"])
        .unwrap();
    r.execute(&["INSERT INTO g(g) VALUES ('optimize')"]).unwrap();
    assert!(
        r.execute(&["DROP TABLE g", make, "INSERT INTO g VALUES ('ghost')", "SELECT missing"])
            .is_err()
    );
    assert_eq!(
        (matches(&mut r, "old"), matches(&mut r, "ghost")),
        (vec![vec![2.into()]], vec![vec![0.into()]])
    );
    r.execute(&["INSERT INTO g(g) VALUES ('integrity-check')"]).unwrap();
}

/// Rust, and so the statement cache, treats more characters as whitespace than SQLite does.
#[test]
fn unicode_whitespace_does_not_reach_internal_statements() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    for sql in [
        ";\u{a0}/* quorumlite */ ROLLBACK TO quorumlite_command",
        ";\u{a0}/* quorumlite */ COMMIT",
        "\u{2028}/* quorumlite */ REPLACE INTO _quorumlite_meta VALUES ('a', 1)",
        ";\u{a0};",
        "-- done\n\u{a0};",
        "\u{b}INSERT INTO t VALUES (3)",
        "\u{3000}PRAGMA journal_mode = DELETE",
    ] {
        let error =
            r.execute(&["INSERT INTO t VALUES (1)", sql, "INSERT INTO t VALUES (2)"]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Sql, "{sql:?}: {error}");
        assert!(r.execute(&[sql]).is_err(), "{sql:?}");
    }
    assert!(r.execute(&["INSERT INTO t VALUES (4)\u{a0}"]).is_err());
    assert_eq!(r.count("t"), 0);
}

/// SQLite caches a view's column types, which determine the values that a trigger receives.
#[test]
fn view_column_types_follow_the_current_schema() {
    let table = |kind: &str| format!("CREATE TABLE t(a INTEGER PRIMARY KEY, b {kind})");
    let (text, integer) = (table("TEXT"), table("INTEGER"));
    let setup = texts(&[
        &text,
        "CREATE TABLE log(x)",
        "CREATE VIEW w AS SELECT a, b FROM t",
        "CREATE VIEW v AS SELECT * FROM w",
        "CREATE TRIGGER g INSTEAD OF UPDATE ON v BEGIN INSERT INTO log VALUES (typeof(new.b)); END",
        "INSERT INTO t VALUES (1, 2)",
        "UPDATE v SET b = 5",
    ]);
    let (row, update) = ("INSERT INTO t VALUES (1, 2)", "UPDATE v SET b = 5");
    let apart: [&[&str]; 4] = [&["DROP TABLE t"], &[&integer], &[row], &[update]];
    assert_equal_after_a_restart(&setup, &apart);
    assert_equal_after_a_restart(&setup, &[&["DROP TABLE t", &integer, row, update]]);
    let view = "CREATE VIEW w AS SELECT a, CAST(b AS INTEGER) AS b FROM t";
    assert_equal_after_a_restart(&setup, &[&["DROP VIEW w", view, update], &[update]]);
}

#[test]
fn dropping_statistics_is_case_insensitive() {
    let setup = texts(&[
        "CREATE TABLE t(id INTEGER PRIMARY KEY, a, b, v)",
        "CREATE TABLE o(id INTEGER PRIMARY KEY, v)",
        "CREATE INDEX ta ON t(a)",
        "CREATE INDEX tb ON t(b)",
        "INSERT INTO t WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2000) \
         SELECT i, i % 2, i * 7919 % 997, i FROM n",
        "ANALYZE",
        "DROP TABLE SQLITE_STAT1",
    ]);
    assert_equal_after_a_restart(
        &setup,
        &[&["INSERT INTO o(v) SELECT v FROM t WHERE a = 1 AND b > 5"]],
    );
}

/// A rollback clears the cached schema, in which SQLite looks for reserved names. Nodes differ in
/// how many entries they apply per transaction.
#[test]
fn reserved_names_are_independent_of_batching() {
    let log = [
        vec!["CREATE TABLE t(x)", "CREATE VIRTUAL TABLE docs USING fts5(a, content='')"],
        vec!["CREATE TABLE z(a)"],
        vec!["INSERT INTO t VALUES (1)"],
        vec!["CREATE TABLE docs_content(a)"],
        vec!["CREATE VIEW docs_config AS SELECT 1"],
    ];
    let entries = || (1..).zip(&log).map(|(i, sql)| entry(i, vec![command(1, i, 0, sql)]));
    let (mut together, mut apart) = (Replica::new(), Replica::new());
    let all = together.writer.apply(entries().collect()).unwrap();
    let each: Vec<_> = entries().map(|entry| apart.apply(entry)).collect();
    assert_eq!(format!("{all:?}"), format!("{each:?}"));
    assert_eq!([all[3][0].is_err(), all[4][0].is_err()], [true, true]);
    assert_eq!(together.tables(), apart.tables());
}

/// A new index keeps its cached state until the next transaction.
#[test]
fn an_fts_rebuild_is_independent_of_batching() {
    for (content, anew) in [("", "rebuild"), (", content=''", "delete-all")] {
        let texts = [
            format!("CREATE VIRTUAL TABLE f USING fts5(a{content})"),
            "INSERT INTO f(f, rank) VALUES ('automerge', 2)".into(),
            format!("INSERT INTO f(f) VALUES ('{anew}')"),
            "INSERT INTO f(a) VALUES ('ant bee')".into(),
            format!("INSERT INTO f(f) VALUES ('{anew}')"),
        ];
        let entries = || (1..).zip(&texts).map(|(i, sql)| entry(i, vec![command(1, i, 0, &[sql])]));
        let (mut together, mut apart) = (Replica::new(), Replica::new());
        together.writer.apply(entries().collect()).unwrap();
        entries().for_each(|entry| _ = apart.apply(entry));
        assert_eq!(together.tables(), apart.tables(), "{anew}");
    }
}

/// After a change of the schema SQLite disconnects virtual tables with each rollback to a savepoint, until the
/// transaction ends.
#[test]
fn an_earlier_schema_change_does_not_affect_an_fts_rebuild() {
    let rebuild = "INSERT INTO f(f) VALUES ('rebuild')";
    for change in
        ["CREATE TABLE x(a)", "CREATE INDEX i ON t(a)", "ALTER TABLE t ADD COLUMN b DEFAULT 1"]
    {
        let log = [
            "CREATE TABLE t(a)",
            "CREATE VIRTUAL TABLE f USING fts5(a)",
            "INSERT INTO f(f, rank) VALUES ('automerge', 2)",
            rebuild,
            change,
            rebuild,
            "INSERT INTO t(a) VALUES (2)",
            rebuild,
        ];
        let entries: Vec<_> =
            (1..).zip(log).map(|(i, sql)| entry(i, vec![command(1, i, 0, &[sql])])).collect();
        let (mut together, mut apart) = (Replica::new(), Replica::new());
        for entry in &entries {
            apart.apply(entry.clone());
        }
        for entry in &entries[..4] {
            together.apply(entry.clone());
        }
        together.writer.apply(entries[4..].to_vec()).unwrap();
        assert_eq!(together.tables(), apart.tables(), "{change}");
    }
}

/// The cost of a search is charged, and is not quadratic in the number of terms.
#[test]
fn ranking_cost_is_linear_in_hits() {
    let mut replica = Replica::new();
    replica.execute(&["CREATE VIRTUAL TABLE f USING fts5(x)", "CREATE TABLE log(a)"]).unwrap();
    replica.execute(&[&format!("INSERT INTO f VALUES ('{}')", "a ".repeat(200))]).unwrap();
    let rank = format!("INSERT INTO log SELECT bm25(f) FROM f('a{}')", " OR a".repeat(3999));
    replica.execute(&["PRAGMA quorumlite_write_steps = 1000000"]).unwrap();
    assert_eq!(replica.execute(&[&rank]).unwrap_err().code(), "SQL_TOO_LONG");
    replica.execute(&["PRAGMA quorumlite_write_steps = 20000000"]).unwrap();
    replica.execute(&[&rank]).unwrap();
}
