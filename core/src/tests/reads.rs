//! What reads wait for, and the positions of sessions.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use quorumlite_base::error::ConflictCause;
use quorumlite_base::testing::free_address;
use quorumlite_consensus::MemberChange;

use super::{TEST_TIMEOUT, at, close, cluster, member};
use crate::{Config, Consistency, Error, Node, Statement, TransactionOptions};

#[tokio::test(flavor = "multi_thread")]
async fn a_read_whose_connection_fails_runs_at_most_ten_times() {
    let node = Node::open(Config::new(":memory:").timeout(TEST_TIMEOUT)).await.unwrap();
    for (failures, expected) in [(9, Ok(())), (10, Err(Some(ConflictCause::SnapshotLost)))] {
        let attempts = Arc::new(AtomicU32::new(0));
        let counted = attempts.clone();
        let read = node.backend.inspect(move |_, _| {
            if counted.fetch_add(1, Ordering::Relaxed) < failures {
                return Err(Error::conflict(ConflictCause::SnapshotLost, "injected by a test"));
            }
            Ok(())
        });
        let result = read.await;
        assert_eq!(result.map_err(|error| error.conflict_cause()), expected);
        assert_eq!(attempts.load(Ordering::Relaxed), 10);
    }
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_linearizable_read_waits_for_the_replica() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let [leader, follower, _] = &nodes;
    leader.execute("CREATE TABLE t(a)", ()).await.unwrap();
    for (sql, count) in [
        ("INSERT INTO t VALUES (1)", "SELECT count(*) FROM t"),
        ("ALTER TABLE t RENAME TO u", "SELECT count(*) FROM u"),
    ] {
        let held = follower.core_for_test().consensus.system_database().pause_apply();
        leader.execute(sql, ()).await.unwrap();
        // It returns neither a stale result nor a stale error.
        let mut read = tokio::spawn({
            let node = follower.clone();
            let statement = Statement::from(count);
            async move { node.query_with(statement, at(Consistency::Linearizable, 30_000)).await }
        });
        let early = tokio::time::timeout(Duration::from_millis(200), &mut read).await;
        assert!(early.is_err(), "{early:?}");
        drop(held);
        let rows = read.await.unwrap().unwrap();
        assert_eq!(rows.iter().next().unwrap()[0], crate::Value::Integer(1));
    }
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_waits_for_the_replica_before_it_compiles_a_write() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let follower = &nodes[1];
    follower.execute("CREATE TABLE first(a)", ()).await.unwrap();
    for (table, is_batch) in [("t", false), ("u", true)] {
        follower.query("SELECT * FROM first", ()).await.unwrap();
        let held = follower.core_for_test().consensus.system_database().pause_apply();
        follower.execute(format!("CREATE TABLE {table}(a)"), ()).await.unwrap();
        let transaction = follower.begin(Default::default()).unwrap();
        let insert = format!("INSERT INTO {table} VALUES (1)");
        let mut write = std::pin::pin!(async {
            match is_batch {
                true => transaction.execute_batch([insert.as_str()]).await.map(drop),
                false => transaction.execute(insert.as_str(), ()).await.map(drop),
            }
        });
        let early = tokio::time::timeout(Duration::from_millis(200), &mut write).await;
        assert!(early.is_err(), "{early:?}");
        drop(held);
        write.await.unwrap();
        transaction.rollback().await;
    }
    close(nodes).await;
}

/// Raft keeps a removed leader for a while, at least until it learns that the removal committed.
#[tokio::test(flavor = "multi_thread")]
async fn a_removed_leader_is_not_a_single_node_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let first = free_address();
    let leaves = member(dir.path(), "n1", &first, &[]).await;
    let stays = member(dir.path(), "n2", &free_address(), &[&first]).await;
    stays.promote("n2", None).await.unwrap();
    let consensus = &leaves.core_for_test().consensus;
    let began = Instant::now();
    loop {
        assert!(began.elapsed() < TEST_TIMEOUT, "it does not leave");
        let seen = consensus.membership.current_membership().await.unwrap();
        let change =
            vec![MemberChange::Promote("n2".to_owned()), MemberChange::Remove("n1".to_owned())];
        if consensus.membership.change_members(&seen, change).await.unwrap().is_some() {
            break;
        }
    }
    while consensus.leadership.is_leader() {
        assert!(began.elapsed() < TEST_TIMEOUT, "it does not step down");
        let answer =
            leaves.try_query_blocking(&"SELECT 1".into(), &at(Consistency::Linearizable, 1000));
        assert!(!matches!(answer, Ok(Some(_))), "the other one may have written meanwhile");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    stays.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let answer =
        leaves.try_query_blocking(&"SELECT 1".into(), &at(Consistency::Acknowledged, 1000));
    assert!(!matches!(answer, Ok(Some(_))), "its copy stays as it is");
    for node in [leaves, stays] {
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn the_session_index_covers_transaction_reads() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let [writer, reader, _] = &nodes;
    let written = writer.execute("CREATE TABLE t(a)", ()).await.unwrap().index;
    let consistency = Some(Consistency::Linearizable);
    let options = TransactionOptions { read_only: true, consistency, ..Default::default() };
    let transaction = reader.begin(options).unwrap();
    transaction.query("SELECT * FROM t", ()).await.unwrap();
    drop(transaction);
    assert!(reader.session(Default::default()).unwrap().index() >= written);
    close(nodes).await;
}

/// SQLite makes a transaction visible just before the applied index advances.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn the_session_index_covers_a_write_concurrent_with_its_read() {
    const WRITES: usize = 1500;
    let dir = tempfile::tempdir().unwrap();
    let writer = Node::open(Config::new(dir.path())).await.unwrap();
    writer.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let reader = Node::open(Config::new(dir.path())).await.unwrap();
    reader.query("SELECT a FROM t", ()).await.unwrap();
    let reads = tokio::task::spawn_blocking(move || {
        let session = reader.session(Default::default()).unwrap();
        let read = Statement::from("SELECT coalesce(max(rowid), 0) FROM t");
        let began = Instant::now();
        let mut first_sights = vec![(0, 0)];
        while first_sights[first_sights.len() - 1].0 < WRITES && began.elapsed() < TEST_TIMEOUT {
            let Some(rows) =
                reader.try_query_blocking(&read, &at(Consistency::None, 30_000)).unwrap()
            else {
                continue;
            };
            let count = rows.get(0).unwrap()[0].as_i64().unwrap() as usize;
            if count > first_sights[first_sights.len() - 1].0 {
                first_sights.push((count, session.index()));
            }
        }
        (reader, first_sights)
    });
    let mut indexes = vec![0];
    for _ in 0..WRITES {
        indexes.push(writer.execute("INSERT INTO t VALUES (0)", ()).await.unwrap().index);
    }
    let (reader, first_sights) = reads.await.unwrap();
    for (count, index) in first_sights {
        assert!(index >= indexes[count], "it has read entry {}, and says {index}", indexes[count]);
    }
    for node in [reader, writer] {
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_read_includes_writes_through_other_handles_of_its_node() {
    let dir = tempfile::tempdir().unwrap();
    let first = free_address();
    let second = free_address();
    let leader = member(dir.path(), "n1", &first, &[]).await;
    let open = async || member(dir.path(), "n2", &second, &[&first]).await;
    let writer = open().await;
    let reader = open().await;
    reader.execute("CREATE TABLE t(a)", ()).await.unwrap();
    reader.query("SELECT a FROM t", ()).await.unwrap();
    let held = reader.core_for_test().consensus.system_database().pause_apply();
    writer.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    let read = |ms| reader.query_with("SELECT a FROM t".into(), at(Consistency::Session, ms));
    let early = read(100).await;
    drop(held);
    assert_eq!(early.unwrap_err().kind(), crate::ErrorKind::Timeout);
    assert_eq!(read(30_000).await.unwrap().len(), 1);
    close([writer, reader, leader]).await;
}
