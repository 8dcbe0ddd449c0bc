//! The limits on how long the write lock is kept, and waited for.

use std::time::Duration;

use quorumlite_base::error::ConflictCause;
use tokio::time::sleep;

use super::{TEST_TIMEOUT, close, cluster};
use crate::{Config, Consistency, ErrorKind, Node, SessionOptions};

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_cannot_apply_its_commit_fails_the_next_and_gives_up_the_lock() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let [leader, follower, _] = &nodes;
    leader.execute_batch(["CREATE TABLE t(a)", "CREATE TABLE u(a)"]).await.unwrap();
    let [first, second] = [Consistency::Linearizable, Consistency::None].map(|level| {
        follower.session(SessionOptions { consistency: Some(level), ..Default::default() }).unwrap()
    });
    for sql in ["BEGIN", "INSERT INTO t VALUES (1)"] {
        first.execute(sql, ()).await.unwrap();
    }
    let paused = follower.core_for_test().consensus.system_database().pause_apply();
    let others = async {
        // It gets the lock once the first commit is on its way, and builds on that.
        for sql in ["BEGIN", "INSERT INTO u VALUES (2)"] {
            second.execute(sql, ()).await.unwrap();
        }
        let (later, written) = tokio::join!(
            second.execute("COMMIT", ()),
            leader.execute("INSERT INTO t VALUES (3)", ())
        );
        drop(paused);
        written.unwrap();
        assert_eq!(later.map(drop).unwrap_err().conflict_cause(), Some(ConflictCause::StaleBase));
    };
    tokio::join!(first.execute("COMMIT", ()), others).0.unwrap();
    let all = "SELECT group_concat(a) FROM (SELECT a FROM t UNION SELECT a FROM u)";
    let rows = leader.query(all, ()).await.unwrap();
    assert_eq!(rows.get(0).unwrap()[0].as_str(), Some("1,3"));
    close(nodes).await;
}

/// Another node gets its turn whenever the leader gives up the lock, so a batch must need only one.
#[tokio::test(flavor = "multi_thread")]
async fn writes_that_have_waited_for_the_lock_share_one_turn_although_some_fail() {
    let node = Node::open(Config::new(":memory:").timeout(TEST_TIMEOUT)).await.unwrap();
    node.execute("CREATE TABLE t(a UNIQUE)", ()).await.unwrap();
    let [first, next] = [(); 2].map(|()| node.session(SessionOptions::default()).unwrap());
    first.execute("BEGIN IMMEDIATE", ()).await.unwrap();
    let waiters = async |count| {
        while node.status().unwrap().write_lock_waiters < count {
            sleep(Duration::from_millis(5)).await;
        }
    };
    let later = async |sql| {
        waiters(1).await;
        node.execute(sql, ()).await
    };
    let rival = async {
        waiters(1).await;
        next.execute("BEGIN IMMEDIATE", ()).await.unwrap();
        let counted = next.execute("SELECT count(*) FROM t", ()).await.unwrap();
        next.execute("ROLLBACK", ()).await.unwrap();
        counted.rows().get(0).unwrap()[0].as_i64()
    };
    let release = async {
        waiters(2).await;
        while node.status().unwrap().waiting_proposals < 3 {
            sleep(Duration::from_millis(5)).await;
        }
        first.execute("ROLLBACK", ()).await.unwrap();
    };
    let (_, repeated, _, seen, ()) = tokio::join!(
        node.execute("INSERT INTO t VALUES (1)", ()),
        later("INSERT INTO t VALUES (1)"),
        later("INSERT INTO t VALUES (2)"),
        rival,
        release
    );
    assert_eq!(repeated.unwrap_err().kind(), ErrorKind::Constraint);
    assert_eq!(seen, Some(2));
    node.close().await.unwrap();
}
