//! The boundaries, order and metadata of commits, including snapshots, loads and large
//! transactions.

use std::time::UNIX_EPOCH;

use futures_util::future::try_join_all;
use quorumlite::{Change, ChangeOp, Commit, Config, LoadOptions, Node, Value};

use super::{Consumer, describe, open_in_memory};
use crate::support::sessions::{connect, insert_mebibytes, run};
use crate::support::{Cluster, TEST_TIMEOUT, equal_content, integer};

const TABLE: &str = "CREATE TABLE t(k INTEGER PRIMARY KEY, v)";
/// About 2 MB.
const FILL: &str = "WITH s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s LIMIT 500) \
    INSERT INTO t(v) SELECT randomblob(4000) FROM s";

fn changes(commits: &[Commit]) -> impl Iterator<Item = &Change> {
    commits.iter().flat_map(|commit| &commit.changes)
}

/// Checks that `commits` insert each row of `t` once, in order, and change no other row.
async fn assert_inserts_all_rows(commits: &[Commit], node: &Node) {
    let rows = node.query("SELECT * FROM t ORDER BY k", ()).await.unwrap();
    let inserts: Vec<_> = changes(commits).filter(|c| c.op != ChangeOp::Schema).collect();
    assert_eq!(inserts.len(), rows.len());
    for (change, row) in inserts.iter().zip(rows.values()) {
        assert!(
            change.op == ChangeOp::Insert && change.after.as_ref() == Some(row),
            "{:?}",
            row[0]
        );
    }
}

fn assert_one_chunked_transaction(chunks: &[Commit]) {
    assert!(chunks.len() > 1);
    for (i, chunk) in chunks.iter().enumerate() {
        assert_eq!((chunk.index, chunk.time), (chunks[0].index, chunks[0].time));
        assert_eq!(chunk.last, i + 1 == chunks.len());
        let values = chunk.changes.iter().filter_map(|change| change.after.as_ref()).flatten();
        let bytes: usize = values.map(|v| if let Value::Blob(b) = v { b.len() } else { 0 }).sum();
        assert!(bytes <= 256 << 10 || chunk.changes.len() == 1, "{bytes} bytes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_that_share_a_commit_are_one_record_with_its_index_and_time() {
    let node = open_in_memory().await;
    node.execute(TABLE, ()).await.unwrap();
    let mut consumer = Consumer::create(&node, false).await;
    let sql =
        "INSERT INTO t(v) VALUES (round(unixepoch('subsec') * 1000)) RETURNING CAST(v AS INT)";
    let mut results = try_join_all((0..250).map(|_| node.execute(sql, ()))).await.unwrap();
    results.sort_by_key(|result| result.last_insert_rowid);

    let commits = consumer.drain().await;
    assert!(commits.len() < results.len());
    assert_inserts_all_rows(&commits, &node).await;
    let of_each_row = commits.iter().flat_map(|commit| commit.changes.iter().map(move |_| commit));
    for (commit, result) in of_each_row.zip(&results) {
        assert_eq!((commit.index, commit.last, commit.snapshot), (result.index, true, false));
        let millis = commit.time.duration_since(UNIX_EPOCH).unwrap().as_millis() as i64;
        assert!(u128::from(millis.abs_diff(integer(&result.rows))) < TEST_TIMEOUT.as_millis());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_during_writes_has_no_gap_or_overlap() {
    let node = open_in_memory().await;
    node.execute_batch([TABLE, FILL]).await.unwrap();
    let write = || try_join_all((0..50).map(|_| node.execute("INSERT INTO t(v) VALUES (1)", ())));
    let (earlier, mut consumer, later) =
        tokio::join!(write(), Consumer::create(&node, true), write());
    earlier.and(later).unwrap();
    write().await.unwrap();

    let commits = consumer.drain().await;
    assert_inserts_all_rows(&commits, &node).await;
    let (snapshot, rest) = commits.split_at(commits.iter().position(|c| !c.snapshot).unwrap());
    assert_one_chunked_transaction(snapshot);
    assert!(changes(rest).count() >= 50 && rest.iter().all(|commit| !commit.snapshot));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_transaction_arrives_in_bounded_chunks_without_its_rolled_back_part() {
    let dir = tempfile::tempdir().unwrap();
    let node =
        Node::open(Config::new(dir.path().join("node")).timeout(TEST_TIMEOUT)).await.unwrap();
    let mut consumer = Consumer::create(&node, false).await;
    let session = connect(&node).await;
    run(&session, &format!("BEGIN; {TABLE}; {FILL}; SAVEPOINT s; DELETE FROM t")).await;
    // These parameters send the statements above through the log before they are rolled back.
    insert_mebibytes(&session, 3).await;
    run(&session, "ROLLBACK TO s").await;
    insert_mebibytes(&session, 1).await;
    assert!(consumer.drain().await.is_empty());
    run(&session, "INSERT INTO t(v) VALUES ('last'); COMMIT").await;

    let commits = consumer.drain().await;
    assert_one_chunked_transaction(&commits);
    assert_inserts_all_rows(&commits, &node).await;
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuilt_table_is_reset_under_its_final_name() {
    let node = open_in_memory().await;
    node.execute_batch([TABLE, "INSERT INTO t VALUES (1, 2)"]).await.unwrap();
    let mut consumer = Consumer::create(&node, false).await;
    let copy = "CREATE TABLE rebuilt AS SELECT k, v * 2 AS v FROM t";
    node.execute_batch([copy, "DROP TABLE t", "ALTER TABLE rebuilt RENAME TO t"]).await.unwrap();
    let lines = consumer.lines().await;
    assert!(lines.len() == 1 && lines[0].ends_with("reset t"), "{lines:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_load_keeps_earlier_commits_and_reports_the_difference() {
    let cluster = Cluster::start().await;
    let nodes = &cluster.nodes;
    let file = cluster.dir.path().join("new.db");
    let content = "CREATE TABLE t(w); CREATE TABLE u(x); INSERT INTO t VALUES ('loaded')";
    rusqlite::Connection::open(&file).unwrap().execute_batch(content).unwrap();
    nodes[0].execute_batch([TABLE, "CREATE TABLE dropped(x)"]).await.unwrap();
    nodes[0].create_feed("all", Default::default()).await.unwrap();
    nodes[0].execute("INSERT INTO t VALUES (1, 'old')", ()).await.unwrap();
    nodes[1].load(&file, LoadOptions::default()).await.unwrap();
    nodes[1].execute("DELETE FROM t", ()).await.unwrap();

    let commits = Consumer::create(&nodes[2], false).await.drain().await;
    let lines: Vec<Vec<_>> =
        commits.iter().map(|c| c.changes.iter().map(describe).collect()).collect();
    let [before, load, after] = &lines[..] else { panic!("{lines:?}") };
    assert_eq!(*before, ["insert t 1(k=1, v='old')"]);
    for event in ["schema dropped", "schema t", "schema u", "reset t"] {
        assert!(load.iter().any(|line| line == event), "{event} is not in {load:?}");
    }
    assert_eq!(*after, ["delete t 1(w='loaded')"]);
    equal_content(&[&nodes[0], &nodes[1], &nodes[2]]).await;
    cluster.close().await;
}
