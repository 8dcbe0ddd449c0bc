//! The option `failure_timeout`. The tests assert only lower bounds, which load cannot violate.

use std::time::{Duration, Instant};

use quorumlite::ProblemCode;
use quorumlite::params;

use crate::support::eventually;
use crate::support::partitions::Partitions;
use crate::support::sessions::{connect, number, run};

/// Three times the default.
const LONG: Duration = Duration::from_secs(6);
const CREATE: &str = "CREATE TABLE t(v)";

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_leader_is_replaced_only_after_the_longer_timeout() {
    let cluster = Partitions::start(|_, config| config.failure_timeout(LONG)).await;
    let began = Instant::now();
    // Only a follower that has this write can win, so its wait begins after `began`.
    cluster.nodes[0].execute(CREATE, ()).await.unwrap();
    cluster.replace_leader().await;
    let waited = began.elapsed();
    assert!(waited >= LONG / 2, "the leader was replaced after {waited:?}");
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_holder_loses_the_write_lock_only_after_the_longer_timeout() {
    let cluster = Partitions::start(|_, config| config.failure_timeout(LONG)).await;
    cluster.nodes[0].execute(CREATE, ()).await.unwrap();
    let holder = connect(&cluster.nodes[1]).await;
    let began = Instant::now();
    run(&holder, "BEGIN IMMEDIATE; INSERT INTO t VALUES ('lost')").await;
    cluster.hold_back(|packet| packet.from == 1 || packet.to == 1);
    cluster.nodes[0].execute("INSERT INTO t VALUES ('kept')", ()).await.unwrap();
    let waited = began.elapsed();
    assert!(waited >= LONG, "the lock was free after {waited:?}");
    drop(holder);
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_with_different_timeouts_work_together_and_say_so() {
    let cluster = Partitions::start(|number, config| match number {
        0 => config.failure_timeout(Duration::from_secs(10)),
        1 => config.failure_timeout(Duration::from_secs(1)),
        _ => config,
    })
    .await;
    let first = &cluster.nodes[0];
    first.execute(CREATE, ()).await.unwrap();
    for leader in ["first-node", "second-node", "third-node"] {
        eventually(leader, || async { first.transfer_leadership(leader, None).await.ok() }).await;
        for node in &cluster.nodes {
            node.execute("INSERT INTO t VALUES (?)", params![leader]).await.unwrap();
        }
    }
    for node in &cluster.nodes {
        let session = connect(node).await;
        let count =
            || async { (number(&session, "SELECT count(*) FROM t").await == 9).then_some(()) };
        eventually("all rows", count).await;
        let warning = || async {
            let warning = node.status().unwrap().problem(ProblemCode::OptionsDiffer)?;
            warning.contains("failure_timeout is not set on third-node").then_some(())
        };
        eventually("the warning", warning).await;
    }
    cluster.close().await;
}
