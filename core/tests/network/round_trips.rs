//! Bootstrap, writes, reads and elections work over high-latency links.

use std::time::{Duration, Instant};

use quorumlite::{Consistency, Node, ReadOptions, Statement, params};

use crate::support::proxy::Proxy;
use crate::support::{eventually, free_address, member};

/// An idle period, to show that the leader stays without writes.
const IDLE: Duration = Duration::from_secs(3);
const WRITERS: i64 = 10;

/// Three nodes, each of which the others reach through a proxy.
async fn open(dir: &tempfile::TempDir, round_trip: Duration) -> (Vec<Node>, Vec<Proxy>) {
    let mut nodes = Vec::new();
    let mut proxies = Vec::<Proxy>::new();
    for i in 1..=3 {
        let listen = free_address();
        let proxy = Proxy::far(listen.clone(), round_trip).await;
        let join: Vec<_> = proxies.first().map(Proxy::address).into_iter().collect();
        let config =
            member(dir.path(), &format!("n{i}"), &listen, &join).advertise(proxy.address());
        nodes.push(Node::open(config).await.expect("a node opens"));
        proxies.push(proxy);
    }
    (nodes, proxies)
}

async fn assert_progress_at(round_trip_ms: u64) {
    let round_trip = Duration::from_millis(round_trip_ms);
    let dir = tempfile::tempdir().expect("a directory");
    let began = Instant::now();
    let (mut nodes, _proxies) = open(&dir, round_trip).await;
    nodes[2].execute("CREATE TABLE t(a)", ()).await.expect("a table");
    let formed = began.elapsed();
    let term = nodes[0].status().expect("a status").term;
    tokio::time::sleep(IDLE).await;
    let began = Instant::now();
    let writers = nodes.iter().flat_map(|node| (0..WRITERS).map(|i| (node.clone(), i)));
    let writers = writers.map(|(node, i)| {
        tokio::spawn(async move { node.execute("INSERT INTO t VALUES (?)", params![i]).await })
    });
    for writer in writers.collect::<Vec<_>>() {
        writer.await.expect("no panic").expect("a write");
    }
    let written = began.elapsed();
    let linearizable =
        || ReadOptions { consistency: Some(Consistency::Linearizable), ..Default::default() };
    let count = |node: Node| async move {
        let read = Statement::from("SELECT count(*) FROM t");
        let rows = node.query_with(read, linearizable()).await.expect("a read");
        rows.get(0).and_then(|row| row[0].as_i64())
    };
    for node in &nodes {
        assert_eq!(count(node.clone()).await, Some(3 * WRITERS));
    }
    // No election took place. At the highest latencies a machine stall could cause one.
    if round_trip_ms <= 150 {
        assert_eq!(nodes[0].status().expect("a status").term, term);
    }
    let leader = eventually("a leader", || async {
        nodes.iter().position(|node| node.status().is_ok_and(|status| status.state == "leader"))
    });
    let leader = nodes.remove(leader.await);
    let began = Instant::now();
    leader.close().await.expect("it closes");
    nodes[0].execute("INSERT INTO t VALUES (1)", ()).await.expect("the next leader writes");
    println!(
        "{round_trip:?}: formed in {formed:?}, {} writes in {written:?}, another leader in {:?}",
        3 * WRITERS,
        began.elapsed()
    );
    for node in nodes {
        node.close().await.expect("a node closes");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn one_millisecond() {
    assert_progress_at(1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn fifty_milliseconds() {
    assert_progress_at(50).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn a_hundred_and_fifty_milliseconds() {
    assert_progress_at(150).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn four_hundred_milliseconds() {
    assert_progress_at(400).await;
}
