//! Each migration is applied once and atomically, despite concurrent starts and failures.

use quorumlite::{
    BackupOptions, Config, Consistency, LoadOptions, MigrateOptions, Migration, MigrationReport,
    MigrationStep, Node, Result, WriteOptions, params,
};

use crate::support::sessions::{connect, fails, run, spawn_waiter};
use crate::support::{Cluster, TEST_TIMEOUT, equal_content, integer, query};

const DRY: MigrateOptions = MigrateOptions { dry_run: true, timeout: None };
const REBUILD: [&str; 4] = [
    "CREATE TABLE new(id INTEGER PRIMARY KEY, name TEXT)",
    "INSERT INTO new(id) SELECT id FROM parent",
    "DROP TABLE parent",
    "ALTER TABLE new RENAME TO parent",
];
const THROUGH_A_COPY: &str = "CREATE TABLE copy AS SELECT * FROM parent; DROP TABLE parent;
    CREATE TABLE parent(id INTEGER PRIMARY KEY); INSERT INTO parent SELECT * FROM copy";
/// The children's keys follow the rename.
const RENAME_FIRST: &str = "ALTER TABLE parent RENAME TO old;
    CREATE TABLE parent(id INTEGER PRIMARY KEY); INSERT INTO parent SELECT * FROM old; DROP TABLE old";

async fn standalone() -> Node {
    Node::open(Config::new(":memory:").timeout(TEST_TIMEOUT)).await.expect("it opens")
}

async fn migrate(node: &Node, all: &[Migration]) -> Result<MigrationReport> {
    node.migrate(all.to_vec(), MigrateOptions::default()).await
}

async fn number(node: &Node, sql: &str) -> i64 {
    integer(&query(node, sql, Consistency::None).await.expect(sql))
}

fn counter() -> Migration {
    Migration::sql(1, "counter", "CREATE TABLE counter(n);\nINSERT INTO counter VALUES (0);")
}

fn add(version: u64) -> Migration {
    Migration::sql(version, "add", "UPDATE counter SET n = n + 1")
}

fn double(version: u64) -> Migration {
    Migration::function(version, "double", |tx| async move {
        let n = integer(&tx.query("SELECT n FROM counter", ()).await?);
        tx.execute("UPDATE counter SET n = ?", params![2 * n]).await.map(drop)
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_migrators_apply_each_migration_once() {
    let cluster = Cluster::start().await;
    let mut starts = tokio::task::JoinSet::new();
    for i in 0..9 {
        let node = cluster.nodes[i % 3].clone();
        starts.spawn(async move {
            let all = [add(20), counter(), add(2), double(3), double(21)];
            let report = migrate(&node, &all).await.expect("it migrates");
            assert_eq!(number(&node, "SELECT n FROM counter").await, 6);
            assert_eq!(report.applied.len() + report.present.len(), 5);
            report.applied
        });
    }
    let mut applied = starts.join_all().await.concat();
    applied.sort_unstable();
    assert_eq!(applied, [1, 2, 3, 20, 21]);
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn other_writes_wait_for_a_migration_function() {
    let node = standalone().await;
    let all = vec![counter(), Migration::external(2, "slow")];
    let migrator = node.migrator(all.into(), Default::default());
    let Ok(MigrationStep::Call { transaction, .. }) = migrator.next().await else {
        panic!("no call")
    };
    let n = integer(&transaction.query("SELECT n FROM counter", ()).await.expect("a read"));
    let waiter = spawn_waiter(&node, "UPDATE counter SET n = n + 10").await;
    transaction.execute("UPDATE counter SET n = ?", params![n + 1]).await.expect("a write");
    assert!(matches!(migrator.next().await, Ok(MigrationStep::Done(_))));
    waiter.await.expect("the other write");
    assert_eq!(number(&node, "SELECT n FROM counter").await, 11);
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_migrations_and_dry_runs_change_nothing() {
    let node = standalone().await;
    let hash = async || node.content_hash().await.expect("a hash").hash;
    let empty = hash().await;
    let report = node.migrate(vec![counter(), add(2), double(3)], DRY).await.expect("it is tried");
    assert_eq!(report, MigrationReport { pending: vec![1, 2, 3], ..Default::default() });
    let text =
        "PRAGMA foreign_keys = OFF;\nCREATE TABLE half(\na);\n-- ;\nINSERT INTO nowhere VALUES (1)";
    let broken = Migration::sql(2, "broken", text);
    let commits =
        Migration::function(2, "commits", |tx| async move { tx.commit().await.map(drop) });
    let fail = async |options: MigrateOptions| {
        let e =
            node.migrate(vec![counter(), broken.clone()], options.clone()).await.expect_err("no");
        assert!(e.message().starts_with("migration 2 (broken): line 5: no such table"), "{e}");
        let e = node.migrate(vec![counter(), commits.clone()], options).await.expect_err("no");
        assert_eq!(e.code().as_str(), "CONFIG_MIGRATION");
        assert_eq!(node.lock_holder("quorumlite_migrations").await.expect("an answer"), None);
    };
    fail(DRY).await;
    assert_eq!(hash().await, empty);
    fail(MigrateOptions::default()).await;
    assert_eq!(number(&node, "SELECT count(*) FROM sqlite_schema WHERE name = 'half'").await, 0);
    let report = migrate(&node, &[counter(), add(2)]).await.expect("it is fixed");
    assert_eq!((report.present, report.applied), (vec![1], vec![2]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mismatched_history_is_refused_and_a_newer_one_is_reported() {
    let node = standalone().await;
    migrate(&node, &[counter(), add(3), add(5)]).await.expect("it migrates");
    let index = node.status().expect("a status").applied_index;
    let changed = Migration::sql(3, "add", "UPDATE counter SET n = n + 2");
    for (all, code) in [
        (vec![counter(), changed, add(5), add(6)], "CONFIG_MIGRATION"),
        (vec![counter(), Migration::external(3, "add")], "CONFIG_MIGRATION"),
        (vec![counter(), add(5), add(6)], "CONFIG_MIGRATION"),
        (vec![counter(), add(2), add(3), add(5)], "CONFIG_MIGRATION"),
        (vec![counter(), add(3), add(4)], "CONFIG_MIGRATION"),
        (vec![counter(), add(1)], "CONFIG_MIGRATION"),
        (vec![add(u64::MAX)], "CONFIG_MIGRATION"),
        (vec![], "CONFIG_MIGRATION"),
    ] {
        assert_eq!(migrate(&node, &all).await.expect_err(code).code().as_str(), code, "{all:?}");
    }
    let older = migrate(&node, &[counter(), add(3)]).await.expect("an older program starts");
    assert_eq!((older.present, older.newer), (vec![1, 3], vec![5]));
    assert_eq!(node.status().expect("a status").applied_index, index, "nothing is written");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_is_rebuilt_without_losing_its_children() {
    let node = standalone().await;
    let family = "CREATE TABLE parent(id INTEGER PRIMARY KEY);
        CREATE TABLE child(parent REFERENCES parent ON DELETE CASCADE);
        INSERT INTO parent VALUES (1), (2); INSERT INTO child VALUES (1), (2)";
    let rebuild = REBUILD.join(";");
    let text =
        format!("PRAGMA foreign_keys=OFF; BEGIN; {rebuild}; COMMIT; PRAGMA foreign_keys=ON;");
    let function =
        |tx: quorumlite::Transaction| async move { tx.execute_batch(REBUILD).await.map(drop) };
    let all = vec![
        Migration::sql(1, "family", family),
        Migration::sql(2, "text", text),
        Migration::function(3, "function", function).foreign_keys_off(true),
        Migration::sql(4, "cascades", "DELETE FROM parent WHERE id = 2"),
        Migration::function(5, "looks", |tx| async move {
            assert_eq!(integer(&tx.query("SELECT sum(parent) FROM child", ()).await?), 1);
            Ok(())
        }),
    ];
    let orphans = |tx: quorumlite::Transaction| async move {
        tx.execute("DELETE FROM parent", ()).await.map(drop)
    };
    for options in [DRY, MigrateOptions::default()] {
        node.migrate(all.clone(), options.clone()).await.expect("it migrates");
        let text = Migration::sql(6, "orphans", "DELETE FROM parent");
        for last in [text, Migration::function(6, "orphans", orphans)] {
            let all = [all.clone(), vec![last.foreign_keys_off(true)]].concat();
            let e = node.migrate(all, options.clone()).await.expect_err("a child is left alone");
            assert_eq!(e.code().as_str(), "SQLITE_CONSTRAINT_FOREIGNKEY", "{e}");
        }
    }
    assert_eq!(number(&node, "SELECT count(*) FROM child JOIN parent ON id = parent").await, 1);
}

/// A node with two rows in `parent`, and a row for each in `child`, whose key has that `action`.
async fn family(action: &str) -> Node {
    let node = standalone().await;
    let script = format!(
        "CREATE TABLE parent(id INTEGER PRIMARY KEY);
         CREATE TABLE child(parent REFERENCES Parent ON DELETE {action});
         INSERT INTO parent VALUES (1), (2); INSERT INTO child VALUES (1), (2)"
    );
    node.execute_script(script, WriteOptions::default()).await.expect("it runs");
    node
}

async fn children(node: &Node) -> i64 {
    number(node, "SELECT count(parent) FROM child").await
}

/// The statements of `text` as a SQL migration, and as a function.
fn in_both_forms(text: &str) -> [Migration; 2] {
    let statements: Vec<String> = text.split(';').map(String::from).collect();
    let function = move |tx: quorumlite::Transaction| {
        let statements = statements.clone();
        async move {
            for sql in statements {
                tx.execute(sql, ()).await?;
            }
            Ok(())
        }
    };
    [Migration::sql(1, "text", text), Migration::function(1, "function", function)]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuild_keeps_the_children_with_or_without_the_pragma() {
    let rebuild = REBUILD.join(";");
    let texts = [
        rebuild.clone(),
        rebuild.replace("DROP TABLE parent", "/* old */ drop table if exists main.\"PARENT\""),
        format!("PRAGMA defer_foreign_keys=ON; {rebuild}"),
        format!("PRAGMA foreign_keys=OFF; {rebuild}; PRAGMA foreign_keys=ON; {rebuild}"),
        THROUGH_A_COPY.to_owned(),
    ];
    for action in ["CASCADE", "SET NULL", "RESTRICT"] {
        for migration in texts.iter().flat_map(|text| in_both_forms(text)) {
            let node = family(action).await;
            for options in [DRY, MigrateOptions::default()] {
                node.migrate(vec![migration.clone()], options).await.expect("it migrates");
            }
            assert_eq!(children(&node).await, 2, "{action}, {migration:?}");
            node.execute("INSERT INTO child VALUES (3)", ()).await.expect_err("the key holds");
            node.close().await.expect("it closes");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_migration_that_relies_on_a_cascade_gets_it_or_is_refused() {
    let rebuild = REBUILD.join(";");
    let delete = "DELETE FROM parent WHERE id = 2";
    let reseed = "DROP TABLE parent; CREATE TABLE parent(id INTEGER PRIMARY KEY);
                  INSERT INTO parent VALUES (1), (2)";
    for (text, expected) in [
        (format!("{delete}; {rebuild}"), Ok(1)),
        (format!("{rebuild}; {delete}"), Ok(1)),
        (format!("PRAGMA foreign_keys=OFF; {rebuild}; PRAGMA foreign_keys=ON; {delete}"), Ok(1)),
        ("DELETE FROM parent; DROP TABLE parent".to_owned(), Ok(0)),
        ("DROP TABLE parent; DROP TABLE child; CREATE TABLE child(parent)".to_owned(), Ok(0)),
        ("DROP TABLE parent".to_owned(), Err("run DELETE before DROP TABLE")),
        (RENAME_FIRST.to_owned(), Err("and then rename the new one")),
        (reseed.to_owned(), Err("was dropped and not rebuilt")),
        (format!("DELETE FROM parent; {reseed}"), Ok(0)),
        (format!("PRAGMA foreign_keys=OFF; {reseed}"), Ok(2)),
        (rebuild.replace("FROM parent", "FROM parent WHERE id = 1"), Err("copy all its rows")),
        (format!("PRAGMA foreign_keys=OFF; {delete}; PRAGMA foreign_keys=ON"), Err("are off")),
    ] {
        for migration in in_both_forms(&text) {
            let node = family("CASCADE").await;
            let result = migrate(&node, &[migration]).await;
            if let Err(advice) = expected {
                let error = result.expect_err(&text);
                assert_eq!(error.code().as_str(), "SQLITE_CONSTRAINT_FOREIGNKEY");
                assert!(error.message().contains(advice), "{error}");
            } else {
                result.expect(&text);
            }
            assert_eq!(children(&node).await, expected.unwrap_or(2), "{text}");
            node.close().await.expect("it closes");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuild_outside_a_migration_is_refused_if_it_costs_children() {
    let rebuild = REBUILD.join(";");
    for action in ["CASCADE", "SET NULL"] {
        let node = family(action).await;
        let script = |text: String| node.execute_script(text, WriteOptions::default());
        let session = connect(&node).await;
        run(&session, &format!("BEGIN; {}", REBUILD[..3].join(";"))).await;
        for error in [
            fails(&session, REBUILD[3]).await,
            script(rebuild.clone()).await.expect_err("a script"),
            script(THROUGH_A_COPY.into()).await.expect_err("through a copy"),
            script(RENAME_FIRST.into()).await.expect_err("renamed first"),
            node.execute_batch(REBUILD).await.expect_err("a batch"),
            node.transaction(|tx| async move { tx.execute_batch(REBUILD).await.map(drop) })
                .await
                .expect_err("a transaction"),
        ] {
            assert_eq!(error.code().as_str(), "FORBIDDEN_STATEMENT", "{error}");
        }
        script(format!("PRAGMA foreign_keys = OFF; {rebuild}")).await.expect("it runs");
        script(format!("BEGIN; PRAGMA foreign_keys = OFF; {rebuild}; COMMIT")).await.expect("too");
        assert_eq!(children(&node).await, 2);

        script(format!("DELETE FROM child; {rebuild}")).await.expect("no child is affected");
        script("INSERT INTO child VALUES (1); DROP TABLE parent".into()).await.expect("as SQLite");
        assert_eq!(children(&node).await, 0);
        node.close().await.expect("it closes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn migrations_load_from_a_folder_and_backups_keep_their_history() {
    let dir = tempfile::tempdir().expect("a directory");
    let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).expect(name);
    write(
        "9_t.sql",
        "CREATE TABLE t(a);\nCREATE TRIGGER r AFTER INSERT ON t BEGIN SELECT 1; END;\n",
    );
    write("10-row.up.sql", "INSERT INTO t VALUES ('a;b'); PRAGMA user_version = 10 -- the end");
    write("10-row.down.sql", "DELETE FROM t");
    write("README.md", "Not SQL.");
    let node = standalone().await;
    let restored = standalone().await;
    let folder = async |node: &Node| node.migrate(dir.path(), MigrateOptions::default()).await;
    assert_eq!(folder(&node).await.expect("it migrates").applied, [9, 10]);
    assert_eq!(number(&node, "PRAGMA user_version").await, 10);

    let copy = dir.path().join("copy.db");
    node.backup(&copy, BackupOptions::default()).await.expect("a backup");
    restored.load(&copy, LoadOptions::default()).await.expect("it loads");
    write(
        "9_t.sql",
        "CREATE TABLE t(a);\r\nCREATE TRIGGER r AFTER INSERT ON t BEGIN SELECT 1; END;",
    );
    assert_eq!(folder(&restored).await.expect("nothing to do").present, [9, 10]);
    write("seed.sql", "");
    assert_eq!(
        folder(&node).await.expect_err("it has no number").code().as_str(),
        "CONFIG_MIGRATION"
    );
}

/// The tables after `text` as the only migration, or its error.
async fn tables_after(node: &Node, database: &str, text: &str) -> Result<String> {
    let all = vec![Migration::sql(1, "first", text)];
    let database = node.create_database(database, Some(all.into())).await?;
    let names = "SELECT group_concat(name, ' ' ORDER BY name) FROM sqlite_schema
        WHERE name != 'quorumlite_migrations'";
    let rows = database.query(names, ()).await?;
    Ok(rows.get(0).expect("a row")[0].as_str().unwrap_or_default().to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn down_sections_never_run() {
    let markers = [
        ("-- Up", "-- Down"),
        ("--UP", "--DOWN"),
        ("-----\n-- Up\n-----", "-----\n-- Down\n-----"),
        ("-- Up Migration", "-- Down Migration"),
        ("-- ==== up ====", "-- ==== down ===="),
        ("/* up */", "/* down */"),
        ("-- UP", "-- DOWN (rollback)"),
        ("-- !Ups", "-- !Downs"),
        ("-- The table !Ups", "-- The table !Downs"),
        ("-- upgrade", "-- downgrade"),
        ("-- migrate:up", "-- migrate:down transaction:false"),
        ("-- +goose Up", "-- +goose Down"),
        ("-- +migrate Up notransaction", "-- +migrate Down"),
        ("", "-- Down"),
        ("", "-- //@UNDO"),
        ("", "---- create above / drop below ----"),
    ];
    let node = standalone().await;
    for (i, (up_marker, down_marker)) in markers.into_iter().enumerate() {
        let up = format!("{up_marker}\nCREATE TABLE a(x);\n");
        let down = format!("{down_marker}\nDROP TABLE IF EXISTS a;\nCREATE TABLE undone(x);\n");
        let mut texts = vec![format!("\u{feff}{up}{down}").replace('\n', "\r\n")];
        texts.push(if up_marker.is_empty() { up + &down } else { down + &up });
        for (j, text) in texts.iter().enumerate() {
            let tables = tables_after(&node, &format!("d{i}-{j}"), text).await;
            // A synonym is a marker only after an up marker.
            if text.starts_with("-- downgrade") {
                assert!(tables.expect_err(text).message().contains("line 1: this comment"));
            } else {
                assert_eq!(tables.expect(text), "a", "{text}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn prose_is_no_down_marker_and_an_unclear_comment_is_refused() {
    let node = standalone().await;
    let prose = [
        "CREATE TABLE a(x); -- down\nCREATE TABLE b(x);",
        "CREATE TABLE a(\n-- up\nup,\n-- down\ndown);\nCREATE TABLE b(x);",
        "CREATE TABLE a(x);\n-- Down payments\n-- Downloads\nCREATE TABLE b(x);",
        "CREATE TABLE a(x);\n/*\n-- Down\nDROP TABLE a;\n*/\nCREATE TABLE b(x);",
        "CREATE TABLE a(x);\n--rollback DROP TABLE a;\nCREATE TABLE b(x);\n-- Rollback:\n",
        "CREATE TABLE a(x);\n-- migrate: download links\nCREATE TABLE b(x);",
        "-- +goose Up\nCREATE TABLE a(x);\n-- Down payments\nCREATE TABLE b(x);",
        "CREATE TABLE a(x); CREATE TABLE b(x);\n-- +goose Down\n-- Upgrade\nDROP TABLE a;",
        "--liquibase formatted sql\n--changeset context:1 dbms:sqlite\nCREATE TABLE a(x);\n\
         --rollback DROP TABLE a;\n--changeset ann:2\nCREATE TABLE b(x);",
    ];
    for (i, text) in prose.into_iter().enumerate() {
        assert_eq!(tables_after(&node, &format!("d{i}"), text).await.expect(text), "a b");
    }
    for (text, reason) in [
        ("CREATE TABLE a(x);\n-- Down: remove it\nDROP TABLE a;", "line 2: this comment"),
        ("CREATE TABLE a(x);\n\n-- Rollback\nDROP TABLE a;", "line 3: this comment"),
        ("-- Up\nCREATE TABLE a(x);\n-- Undo: drop it\nDROP TABLE a;", "line 3: this comment"),
        ("-- Up: a\nCREATE TABLE a(x);\n-- Rollback: a\nDROP TABLE a;", "line 3: this comment"),
        ("-- Up\nCREATE TABLE a(x); -- Down\nDROP TABLE a;", "line 2: this comment"),
        ("-- Down\nDROP TABLE a\n-- Up\nCREATE TABLE a(x);", "with a semicolon"),
        ("-- Down\nCREATE TABLE a(x);", "line 1: all statements are in a down section"),
        ("-- +goose Up\nCREATE TABLE a(x);\n-- Rollback\nDROP TABLE a;", "line 3: this comment"),
        ("-- +goose Up\n-- +goose ENVSUB ON\nSELECT '${HOME}';", "line 2: goose's ENVSUB"),
        ("--changeset ann:1 context:test\nSELECT 1;", "line 1: Liquibase's context:test"),
        ("-- changeset ann:1 dbms:\"mysql\"\nSELECT 1;", "line 1: Liquibase's dbms:mysql"),
        ("--liquibase formatted sql\n--ignoreLines:1\nSELECT 1;", "line 2: Liquibase's ignorel"),
        ("--liquibase formatted sql\n--precondition-sql-check x\nSELECT 1;", "line 2: Liquibase"),
        ("-- Up\rCREATE TABLE a(x);\r", "carriage return"),
    ] {
        let error = tables_after(&node, "refused", text).await.expect_err(text);
        assert_eq!(error.code().as_str(), "CONFIG_MIGRATION");
        assert!(error.message().contains(reason), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_migration_in_a_subfolder_is_refused_with_a_way_forward() {
    let dir = tempfile::tempdir().expect("a directory");
    let write = |name: &str, text: &str| {
        let path = dir.path().join(name);
        std::fs::create_dir_all(path.parent().expect("a folder")).expect(name);
        std::fs::write(path, text).expect(name);
    };
    write("1_people.sql", "CREATE TABLE person(name)");
    write("3_cars.sql", "CREATE TABLE car(name)");
    write("seeds/people.sql", "INSERT INTO person VALUES ('Ann')");
    write("meta/0001_snapshot.json", "{}");
    let node = standalone().await;
    let folder = async || node.migrate(dir.path(), MigrateOptions::default()).await;
    assert_eq!(folder().await.expect("it migrates").applied, [1, 3]);

    for (subfolder, file) in [
        ("0002_pets", "migration.sql"),
        ("2024-01-31-120000_pets", "up.sql"),
        ("pets", "UP.SQL"),
        ("2024", "pets.sql"),
        ("more", "deeper/0002_pets.sql"),
    ] {
        write(&format!("{subfolder}/{file}"), "CREATE TABLE pet(name)");
        let error = folder().await.expect_err(subfolder);
        assert_eq!(error.code().as_str(), "CONFIG_MIGRATION");
        assert!(error.message().contains(subfolder), "{error}");
        let set_aside = dir.path().join(format!("_{subfolder}"));
        std::fs::rename(dir.path().join(subfolder), set_aside).expect("a rename");
        assert_eq!(folder().await.expect("nothing to do").present, [1, 3]);
    }
    write("4_pets.sql", "CREATE TABLE pet(name)");
    assert_eq!(folder().await.expect("it migrates").applied, [4]);
}

async fn migrate_files(node: &Node, files: &[(&str, &str)]) -> Result<MigrationReport> {
    let dir = tempfile::tempdir().expect("a directory");
    for (name, text) in files {
        std::fs::write(dir.path().join(name), text).expect(name);
    }
    node.migrate(dir.path(), MigrateOptions::default()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn files_of_other_tools_are_applied_ignored_or_refused() {
    let node = standalone().await;
    let files = [
        ("1_a.sql", "CREATE TABLE a(x)"),
        ("1_a.rollback.sql", "DROP TABLE a"),
        ("1_a.py", "# It generates 1_a.sql."),
        ("2_b_up.sql", "CREATE TABLE b(x)"),
        ("2_b_DOWN.sql", "DROP TABLE b"),
        ("3_add_thumbs_down.sql", "DROP TABLE IF EXISTS thumbs; CREATE TABLE thumbs(x)"),
        ("4_votes_up.sql", "CREATE TABLE ups(x)"),
        ("5_votes_down.sql", "CREATE TABLE downs(x)"),
        ("6_notes.md", ""),
        ("_6_c.js", ""),
    ];
    assert_eq!(migrate_files(&node, &files).await.expect("it migrates").applied, [1, 2, 3, 4, 5]);
    for (name, reason) in [
        ("6_a_down.sql", "undoes migration 1"),
        ("6_c.js", "6_c.js is numbered like a migration"),
        ("6_c.sql.TXT", "only .sql files are applied"),
        ("V6__c.sql", "has a name of Flyway"),
        ("U1__a.sql", "is an undo migration"),
        ("R__views.sql", "is a repeatable migration"),
        ("3_other.sql", "have the same version"),
    ] {
        let more = [&files[..], &[(name, "DROP TABLE a")]].concat();
        let error = migrate_files(&node, &more).await.expect_err(name);
        assert_eq!(error.code().as_str(), "CONFIG_MIGRATION");
        assert!(error.message().contains(reason), "{error}");
    }
    assert_eq!(number(&node, "SELECT count(*) FROM a, b, thumbs, ups, downs").await, 0);
    let meant = [&files[..], &[("6_a_down.sql", "-- Up\nDROP TABLE a")]].concat();
    assert_eq!(migrate_files(&node, &meant).await.expect("it migrates").applied, [6]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_line_ends_of_a_file_are_no_part_of_its_values() {
    let node = standalone().await;
    let files = [
        ("1_windows.sql", "CREATE TABLE t(x);\r\nINSERT INTO t VALUES ('a\r\nb');"),
        ("2_meant.sql", "INSERT INTO t VALUES ('c\r\nd');\n"),
    ];
    migrate_files(&node, &files).await.expect("it migrates");
    let rows = node.query("SELECT x FROM t ORDER BY x", ()).await.expect("rows");
    let values: Vec<_> = rows.iter().map(|row| row[0].as_str().map(String::from)).collect();
    assert_eq!(values, [Some("a\nb".to_owned()), Some("c\r\nd".to_owned())]);
}
