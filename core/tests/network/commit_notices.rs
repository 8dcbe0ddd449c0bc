//! A follower applies each commit soon, although nobody there waits for it.

use std::time::{Duration, Instant};

use crate::support::Cluster;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn an_idle_follower_applies_a_commit_within_50_ms() {
    let cluster = Cluster::start().await;
    let position = cluster.leader().await;
    let leader = &cluster.nodes[position];
    let follower = &cluster.nodes[(position + 1) % 3];
    leader.execute("CREATE TABLE t(a)", ()).await.expect("a table");
    // By then, the follower no longer counts as waiting for its requests of the start.
    tokio::time::sleep(Duration::from_secs(1)).await;

    let mut delays = Vec::new();
    for _ in 0..20 {
        leader.execute("INSERT INTO t VALUES (1)", ()).await.expect("a write");
        let committed = Instant::now();
        let index = leader.status().expect("a status").applied_index;
        while follower.status().expect("a status").applied_index < index {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        delays.push(committed.elapsed());
    }
    delays.sort();
    // The machine may stall now and then. Heartbeats alone would make most of them late.
    assert!(delays[17] < Duration::from_millis(50), "{delays:?}");
    cluster.close().await;
}
