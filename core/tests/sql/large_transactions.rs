//! Transactions whose pages spill to disk (beyond 8 MiB) or whose pages go through the log in
//! chunks (of 1 MiB), and the batches, scripts and migrations that are built on them.

use std::sync::atomic::{AtomicBool, Ordering};

use quorumlite::{
    BackupFormat, BackupOptions, Config, Migration, Node, Params, Session, Statement, WriteOptions,
    params,
};

use crate::support::process::{self, Processes};
use crate::support::sessions::{connect, fails, insert_mebibytes, number, run, text};
use crate::support::{
    Cluster, TEST_TIMEOUT, equal_content, eventually_sync, free_address, integer, member,
    optimistic,
};

const TABLE: &str = "CREATE TABLE t(id INTEGER PRIMARY KEY, n DEFAULT 1, v)";
const SUM: &str = "SELECT coalesce(sum(n), 0) FROM t";

fn numbers(count: i64) -> String {
    format!("WITH RECURSIVE s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s LIMIT {count})")
}

/// A short statement that inserts `rows` rows of one 4 KiB page each.
fn fill(rows: i64) -> String {
    format!("{} INSERT INTO t(v) SELECT zeroblob(3000) FROM s", numbers(rows))
}

async fn open(dir: &tempfile::TempDir) -> Node {
    Node::open(Config::new(dir.path().join("node")).timeout(TEST_TIMEOUT)).await.unwrap()
}

async fn standalone() -> (tempfile::TempDir, Node, Session) {
    let dir = tempfile::tempdir().unwrap();
    let node = open(&dir).await;
    let session = connect(&node).await;
    run(&session, TABLE).await;
    (dir, node, session)
}

async fn assert_intact(session: &Session, sum: i64) {
    assert_eq!(number(session, SUM).await, sum);
    assert_eq!(text(session, "PRAGMA integrity_check").await, "ok");
}

/// Streams `count` numbered rows of 100 kB , with the column `extra`.
async fn cursor(session: &Session, count: i64, extra: &str) -> quorumlite::RowStream {
    let sql = format!("{} SELECT i, zeroblob(100000), {extra} FROM s", numbers(count));
    session.execute_streaming(sql, ()).await.unwrap().1.expect("a stream")
}

async fn fetch(cursor: &quorumlite::RowStream, numbers: std::ops::RangeInclusive<i64>) {
    for i in numbers {
        assert_eq!(cursor.next_rows(1).await.unwrap().unwrap().values()[0][0].as_i64(), Some(i));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cursor_outlives_its_transaction() {
    let (_dir, node, session) = standalone().await;
    for begin in ["BEGIN", "BEGIN IMMEDIATE", "BEGIN CONCURRENT"] {
        run(&session, begin).await;
        let open = cursor(&session, 100, "0").await;
        fetch(&open, 1..=60).await;
        run(&session, "INSERT INTO t DEFAULT VALUES; COMMIT").await;
        fetch(&open, 61..=100).await;
        assert!(open.next_batch().await.unwrap().is_none());
    }
    assert_intact(&session, 3).await;
    run(&session, "BEGIN IMMEDIATE").await;
    let outlives = cursor(&session, 100, "0").await;
    run(&session, "ROLLBACK; BEGIN IMMEDIATE").await;
    fetch(&outlives, 1..=100).await;
    let _paused = cursor(&session, 100, "0").await;
    tokio::time::timeout(TEST_TIMEOUT, node.close()).await.expect("closed").unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_reads_of_a_cursor_are_validated() {
    let (_dir, node, session) = standalone().await;
    run(&session, "BEGIN").await;
    fetch(&cursor(&session, 100, &format!("({SUM})")).await, 1..=70).await;
    node.execute("INSERT INTO t DEFAULT VALUES", ()).await.unwrap();
    let refused = session.execute("INSERT INTO t DEFAULT VALUES", ()).await.unwrap_err();
    assert_eq!(refused.code().as_str(), "CONFLICT");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_with_spilled_pages_and_chunks_survives_a_restart() {
    let (dir, node, session) = standalone().await;
    run(&session, &format!("BEGIN; {}", fill(2500))).await;
    insert_mebibytes(&session, 3).await;
    run(&session, "COMMIT").await;
    node.close().await.unwrap();
    let reopened = open(&dir).await;
    assert_intact(&connect(&reopened).await, 2503).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_call_of_execute_many_is_atomic() {
    let (_dir, _node, session) = standalone().await;
    let insert = async |ids: [i64; 3]| {
        let rows = ids.map(|id| Params::from(vec![quorumlite::Value::Integer(id)])).to_vec();
        session.execute_many("INSERT INTO t(id) VALUES (?)", rows).await
    };
    for (begin, end) in [("SELECT 1", "SELECT 1"), ("DELETE FROM t; BEGIN", "COMMIT")] {
        run(&session, begin).await;
        let result = insert([1, 2, 7]).await.unwrap();
        assert_eq!((result.rows_affected(), result.last_insert_rowid()), (3, 7));
        let error = insert([8, 9, 1]).await.unwrap_err();
        assert!(error.message().starts_with("statement 3: UNIQUE"), "{error}");
        run(&session, end).await;
        assert_eq!(text(&session, "SELECT group_concat(id) FROM t").await, "1,2,7");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_neither_waits_for_an_open_transaction_nor_ends_it() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = [open(&dir).await, Node::open(Config::new(":memory:")).await.unwrap()];
    for (i, node) in nodes.iter().enumerate() {
        let session = connect(node).await;
        let copy = dir.path().join(format!("{i}.db"));
        run(&session, &format!("{TABLE}; {}; BEGIN; {}", fill(300), fill(1))).await;
        node.backup(&copy, BackupOptions::default()).await.unwrap();
        run(&session, &format!("{}; COMMIT", fill(1))).await;
        assert_intact(&session, 302).await;
        node.load(&copy, Default::default()).await.unwrap();
        assert_intact(&session, 300).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn spilled_pages_are_private_in_every_state_of_the_wal() {
    for wal in ["not checkpointed", "checkpointed", "empty"] {
        let (_dir, node, session) = standalone().await;
        let other = connect(&node).await;
        run(&session, &fill(4000)).await;
        match wal {
            "empty" => run(&session, "PRAGMA wal_checkpoint(TRUNCATE)").await,
            "not checkpointed" => run(&session, "UPDATE t SET n = 5 WHERE id % 100 = 0").await,
            _ => run(&session, "PRAGMA wal_checkpoint").await,
        }
        let before = number(&other, SUM).await;
        let after = 2 * (before + 8000);
        for (end, sum) in [("ROLLBACK", before), ("COMMIT", after)] {
            run(&session, &format!("BEGIN; UPDATE t SET n = n + 1; {}", fill(4000))).await;
            run(&session, "UPDATE t SET n = 2 * n").await;
            assert_eq!(number(&session, SUM).await, after, "{wal}");
            assert_intact(&other, before).await;
            run(&session, end).await;
            assert_intact(&other, sum).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn savepoints_roll_back_across_spills_and_chunks_on_disk_and_in_memory() {
    let dir = tempfile::tempdir().unwrap();
    for node in [open(&dir).await, Node::open(Config::new(":memory:")).await.unwrap()] {
        let session = connect(&node).await;
        run(&session, &format!("{TABLE}; BEGIN; {}; SAVEPOINT a", fill(4000))).await;
        insert_mebibytes(&session, 10).await;
        run(&session, "SAVEPOINT b; UPDATE t SET n = 7").await;
        insert_mebibytes(&session, 5).await;
        run(&session, "ROLLBACK TO b").await;
        assert_eq!(number(&session, SUM).await, 4010);
        run(&session, "DELETE FROM t; ROLLBACK TO a").await;
        // This fails at the last row, after its first pages have spilled.
        let error = fails(&session, "UPDATE t SET n = 9, id = min(id, 3999)").await;
        assert_eq!(error.code().as_str(), "SQLITE_CONSTRAINT_PRIMARYKEY");
        insert_mebibytes(&session, 3).await;
        assert_eq!(number(&session, SUM).await, 4003);
        run(&session, "RELEASE a; COMMIT").await;
        assert_intact(&session, 4003).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn schema_changes_and_full_text_in_early_chunks_reach_every_node() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let here = (leader + 1) % 3;
    let away = (leader + 2) % 3;
    cluster.nodes[away].close().await.unwrap();
    let session = connect(&cluster.nodes[here]).await;
    run(&session, "BEGIN").await;
    for sql in [
        TABLE,
        "CREATE VIRTUAL TABLE docs USING fts5(body); INSERT INTO docs VALUES ('kept')",
        "SAVEPOINT a; INSERT INTO docs VALUES ('undone'); CREATE TABLE undone(a)",
        "ROLLBACK TO a; ALTER TABLE t ADD r; UPDATE t SET r = random()",
        "CREATE INDEX by_r ON t(r); INSERT INTO docs SELECT 'kept ' || id FROM t; ANALYZE",
    ] {
        run(&session, sql).await;
        insert_mebibytes(&session, 2).await;
    }
    let random = number(&session, "SELECT max(r) FROM t").await;
    run(&session, "COMMIT; INSERT INTO docs VALUES ('kept later')").await;
    cluster.nodes[away] = cluster.open(away).await.unwrap();
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    for node in &cluster.nodes {
        let session = connect(node).await;
        assert_intact(&session, 8).await;
        assert_eq!(number(&session, "SELECT max(r) FROM t").await, random);
        assert_eq!(number(&session, "SELECT count(*) FROM docs('kept')").await, 8);
        assert_eq!(number(&session, "SELECT count(*) FROM docs('undone')").await, 0);
        assert!(fails(&session, "SELECT * FROM undone").await.message().contains("no such"));
    }
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_large_optimistic_transaction_commits_beside_other_writes() {
    let (_dir, node, session) = standalone().await;
    let other = connect(&node).await;
    let done = AtomicBool::new(false);
    run(&session, "CREATE TABLE other(a); BEGIN CONCURRENT; SELECT count(*) FROM t").await;
    run(&other, "INSERT INTO other VALUES (0)").await;
    let large = async {
        run(&session, &fill(4000)).await;
        insert_mebibytes(&session, 18).await;
        run(&session, "COMMIT").await;
        done.store(true, Ordering::SeqCst);
    };
    let small = async {
        let mut written = 1;
        while !done.load(Ordering::SeqCst) {
            run(&other, "INSERT INTO other VALUES (1)").await;
            assert!([0, 4018].contains(&number(&other, SUM).await));
            written += 1;
        }
        written
    };
    let ((), written) = tokio::join!(large, small);
    assert_intact(&other, 4018).await;
    assert_eq!(number(&other, "SELECT count(*) FROM other").await, written);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_large_optimistic_transaction_is_retried_if_its_reads_changed() {
    let (_dir, node, session) = standalone().await;
    let work = node.transaction_with(optimistic(), |tx| {
        let node = &node;
        async move {
            let sum = integer(&tx.query(SUM, ()).await?);
            if sum == 0 {
                node.execute("INSERT INTO t(n) VALUES (5)", ()).await?;
            }
            for _ in 0..18 {
                let row = params![sum, vec![7_u8; 1 << 20]];
                tx.execute("INSERT INTO t(n, v) VALUES (?, ?)", row).await?;
            }
            Ok(())
        }
    });
    work.await.unwrap();
    assert_intact(&session, 19 * 5).await;
}

/// The rows exceed the 64 MiB limit of a result.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_cursor_streams_uncommitted_rows_across_writes_and_the_commit() {
    let (_dir, _node, session) = standalone().await;
    run(&session, &format!("BEGIN; {}", fill(24_000))).await;
    let (first, rest) = session.execute_streaming("SELECT id, v FROM t", ()).await.unwrap();
    let mut batch = Some(first.rows().clone());
    let rest = rest.expect("a stream");
    let mut id = 0_i64;
    while let Some(rows) = batch {
        for row in rows.values() {
            id += 1;
            assert_eq!(row[0].as_i64(), Some(id));
            if id % 100 == 0 {
                session.execute("UPDATE t SET n = 2 WHERE id = ?", params![id]).await.unwrap();
            }
            if id == 12_000 {
                run(&session, "COMMIT").await;
            }
        }
        batch = rest.next_batch().await.unwrap();
    }
    assert_intact(&session, 24_240).await;
}

#[test]
#[ignore = "slow"]
fn abandoned_chunks_are_invisible() {
    const TEST: &str = "large_transactions::abandoned_chunks_are_invisible";
    let runtime = tokio::runtime::Runtime::new().unwrap();
    if let Some(config) = process::setup() {
        let node = runtime.block_on(Node::open(config)).unwrap();
        // Answers when the first chunks are applied.
        return process::serve(|_| {
            let before = runtime.block_on(node.execute(TABLE, ())).unwrap().index;
            let session = runtime.block_on(connect(&node));
            runtime.spawn(async move {
                run(&session, "BEGIN").await;
                insert_mebibytes(&session, 64).await;
                run(&session, "COMMIT").await;
            });
            let has_chunks = || node.status().unwrap().applied_index > before + 5;
            eventually_sync("chunks are applied", || has_chunks().then(String::new))
        });
    }
    let mut all = Processes::start(TEST, 1);
    all.others().for_each(|child| _ = child.ask("write"));
    all.kill(0);
    runtime.block_on(async {
        let dir = all.dir.path();
        let node = Node::open(member(dir, "n1", &free_address(), &[])).await.unwrap();
        let session = connect(&node).await;
        assert_intact(&session, 0).await;

        let names = "SELECT group_concat(name) FROM sqlite_schema";
        assert_eq!(text(&session, names).await, "t");
        let sql = BackupOptions { format: BackupFormat::Sql, ..Default::default() };
        assert!(node.backup(dir.join("dump.sql"), sql).await.unwrap().bytes < 1000);
        node.backup(dir.join("copy.db"), BackupOptions::default()).await.unwrap();
        let copy = rusqlite::Connection::open(dir.join("copy.db")).unwrap();
        assert_eq!(copy.query_row(names, [], |row| row.get::<_, String>(0)).unwrap(), "t");

        run(&session, "INSERT INTO t(v) VALUES (1)").await;
        assert_intact(&session, 1).await;
        node.close().await.unwrap();
    });
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_batch_of_any_size_is_atomic_and_applied_once() {
    for (rows, bytes) in [(18_i64, 1 << 20), (100_001, 1)] {
        let (_dir, node, session) = standalone().await;
        let insert = |id: i64| {
            Statement::new("INSERT INTO t(id, v) VALUES (?, ?)", params![id, vec![7_u8; bytes]])
        };
        let write = |last| {
            let options = WriteOptions { key: Some("k".into()), timeout: None };
            node.execute_batch_with((1..rows).chain([last]).map(insert).collect(), options)
        };
        let error = write(1).await.unwrap_err();
        assert!(error.message().starts_with(&format!("statement {rows}: UNIQUE")), "{error}");
        assert_intact(&session, 0).await;
        let results = write(rows).await.unwrap();
        assert!(results.iter().map(|result| result.last_insert_rowid).eq(1..=rows));
        let e = write(rows).await.unwrap_err();
        assert_eq!((e.code().as_str(), e.index()), ("ALREADY_COMMITTED", Some(results[0].index)));
        assert_intact(&session, rows).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_script_of_any_size_is_atomic() {
    let (_dir, node, session) = standalone().await;
    let script = |text: String| node.execute_script(text, WriteOptions::default());
    let rows = format!("INSERT INTO t(v) VALUES ('{}');\n", "x".repeat(1 << 19)).repeat(36);
    let error = script(format!("{rows}INSERT INTO t(id) VALUES (1)")).await.unwrap_err();
    assert_eq!(error.message(), "line 37: UNIQUE constraint failed: t.id");
    assert_eq!(script(format!("BEGIN; {rows}")).await.unwrap_err().code().as_str(), "SQL_INVALID");
    assert_eq!(script(format!("BEGIN; {rows} ROLLBACK")).await.unwrap().rows_affected, 0);
    assert_intact(&session, 0).await;

    // The setting, the last rowid and the temporary table hold for the whole transaction.
    let summary = script(format!(
        "CREATE TABLE child(t REFERENCES t); INSERT INTO t(id) VALUES (40);
         PRAGMA foreign_keys = OFF; BEGIN;
         CREATE TEMP TABLE kept(a); INSERT INTO kept VALUES (last_insert_rowid()); {rows}
         INSERT INTO child SELECT -a FROM kept; DROP TABLE kept; COMMIT;"
    ));
    let summary = summary.await.unwrap();
    assert_eq!((summary.statements, summary.rows_affected, summary.commands), (42, 39, 2));
    assert_eq!(number(&session, "SELECT t FROM child").await, -40);
    assert_intact(&session, 37).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_runaway_migration_fails_and_releases_the_lock() {
    let (_dir, node, session) = standalone().await;
    let endless = format!("{}; {} INSERT INTO t(v) SELECT max(i) FROM s", fill(1), numbers(-1));
    let timeout = Some(std::time::Duration::from_secs(1));
    let options = quorumlite::MigrateOptions { timeout, ..Default::default() };
    let migrated = node.migrate(vec![Migration::sql(1, "endless", endless)], options);
    assert_eq!(migrated.await.unwrap_err().code().as_str(), "TIMEOUT");
    run(&session, &fill(2)).await;
    assert_intact(&session, 2).await;
}
