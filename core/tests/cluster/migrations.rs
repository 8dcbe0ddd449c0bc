//! Each migration is applied once and atomically, despite concurrent starts and failures.

use quorumlite::{
    BackupOptions, Config, Consistency, LoadOptions, MigrateOptions, Migration, MigrationReport,
    MigrationStep, Node, Result, params,
};

use crate::support::sessions::spawn_waiter;
use crate::support::{Cluster, TEST_TIMEOUT, equal_content, integer, query};

const DRY: MigrateOptions = MigrateOptions { dry_run: true, timeout: None };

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
    const REBUILD: [&str; 4] = [
        "CREATE TABLE new(id INTEGER PRIMARY KEY, name TEXT)",
        "INSERT INTO new(id) SELECT id FROM parent",
        "DROP TABLE parent",
        "ALTER TABLE new RENAME TO parent",
    ];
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
