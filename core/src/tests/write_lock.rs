//! The limits on how long the write lock is kept, and waited for.

use std::sync::atomic::AtomicUsize;
use std::time::Instant;

use quorumlite_pages::MAIN;
use quorumlite_sqlite::{Origin, Request, Scope};

use super::{TEST_TIMEOUT, close, cluster};
use crate::{Cancel, Config, Consistency, Node, SessionOptions, Statement};

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_cannot_apply_its_commit_fails_the_next_and_gives_up_the_lock() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let [leader, follower, _] = &nodes;
    leader.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let [first, second] = [Consistency::Linearizable, Consistency::None].map(|level| {
        follower.session(SessionOptions { consistency: Some(level), ..Default::default() }).unwrap()
    });
    for sql in ["BEGIN", "INSERT INTO t VALUES (1)"] {
        first.execute(sql, ()).await.unwrap();
    }
    let paused = follower.core_for_test().consensus.database().pause_apply();
    let others = async {
        // It gets the lock once the first commit is on its way, and builds on that.
        for sql in ["BEGIN", "INSERT INTO t VALUES (2)"] {
            second.execute(sql, ()).await.unwrap();
        }
        let (later, written) = tokio::join!(
            second.execute("COMMIT", ()),
            leader.execute("INSERT INTO t VALUES (3)", ())
        );
        drop(paused);
        written.unwrap();
        assert_eq!(later.map(drop).unwrap_err().code(), "COMMIT_CONFLICT");
    };
    tokio::join!(first.execute("COMMIT", ()), others).0.unwrap();
    let rows = leader.query("SELECT group_concat(a) FROM t", ()).await.unwrap();
    assert_eq!(rows.get(0).unwrap()[0].as_str(), Some("1,3"));
    close(nodes).await;
}

/// A write from an outbox would otherwise spend its time on waiting, and be rejected for a timeout.
#[tokio::test(flavor = "multi_thread")]
async fn a_batch_stops_waiting_at_its_lock_deadline() {
    let node = Node::open(Config::new(":memory:").timeout(TEST_TIMEOUT)).await.unwrap();
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let options = SessionOptions { idle_timeout: 10 * TEST_TIMEOUT, ..Default::default() };
    let holder = node.session(options).unwrap();
    holder.execute("BEGIN IMMEDIATE", ()).await.unwrap();
    let pool = node.backend.sql().pool.clone();
    let batch = tokio::task::spawn_blocking(move || {
        let mut connection = pool.take(MAIN, Scope::Write, Origin::Application).unwrap();
        let statements = [Statement::from("INSERT INTO t VALUES (1)")];
        let request = Request {
            statements: &statements,
            steps: &[],
            origin: Origin::Application,
            deadline: Instant::now() + 2 * TEST_TIMEOUT,
            lock_deadline: Instant::now(),
        };
        connection.run_batch(&[request], &Cancel::new(), &AtomicUsize::new(0), || true).map(drop)
    });
    let ended = tokio::time::timeout(TEST_TIMEOUT, batch).await.expect("it stops waiting");
    assert_eq!(ended.unwrap().unwrap_err().code(), "SQLITE_BUSY");
    node.close().await.unwrap();
}
