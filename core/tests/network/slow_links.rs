//! Replication over low-bandwidth links.

use std::time::{Duration, Instant};

use quorumlite::{EventKind, Node, Role, Statement, WriteOptions, params};
use rusqlite::Connection;

use crate::support::proxy::Proxy;
use crate::support::{equal_content, eventually, free_address, member};

/// 8 Mbit/s.
const RATE: u32 = 1_000_000;

/// The transfer takes longer than a follower's normal response timeout.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn a_large_write_reaches_nodes_behind_a_slow_link() {
    let dir = tempfile::tempdir().unwrap();
    let mut proxies = Vec::<Proxy>::new();
    let mut nodes = Vec::<Node>::new();
    for id in ["n1", "n2", "n3"] {
        let listen = free_address();
        let proxy = Proxy::slow(listen.clone(), RATE).await;
        let join: Vec<&str> = proxies.first().map(Proxy::address).into_iter().collect();
        let config = member(dir.path(), id, &listen, &join).advertise(proxy.address());
        nodes.push(Node::open(config).await.unwrap());
        proxies.push(proxy);
    }
    nodes[0].execute("CREATE TABLE t(a)", ()).await.unwrap();
    // It goes to the leader first, and from there to both others.
    let follower = nodes.iter().find(|n| n.status().unwrap().state == "follower").unwrap();
    let large = Statement::new("INSERT INTO t VALUES (?)", params![vec![7u8; 12_000_000]]);
    let time_limit = WriteOptions { timeout: Some(Duration::from_secs(90)), ..Default::default() };
    follower.execute_with(large, time_limit).await.unwrap();
    follower.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    equal_content(&nodes.iter().collect::<Vec<_>>()).await;
    for node in &nodes {
        node.close().await.unwrap();
    }
}

/// 160 kbit/s: the snapshot takes longer than the normal response timeout.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn a_snapshot_crosses_a_very_slow_link_on_the_first_attempt() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("before.db");
    let content = "CREATE TABLE t AS SELECT randomblob(700000) AS a";
    Connection::open(&file).unwrap().execute_batch(content).unwrap();
    let [first, listen] = [free_address(), free_address()];
    // The receiver fetches the pages, so they cross the proxy in front of the leader.
    let proxy = Proxy::slow(first.clone(), 20_000).await;
    let leader = member(dir.path(), "n1", &first, &[]).advertise(proxy.address());
    let leader = Node::open(leader.import_file(&file)).await.unwrap();
    let events = leader.events().unwrap();
    let started = Instant::now();
    let far = member(dir.path(), "n2", &listen, &[proxy.address()]);
    let far = Node::open(far.timeout(Duration::from_secs(120))).await.unwrap();
    equal_content(&[&leader, &far]).await;
    assert!(started.elapsed() > Duration::from_secs(30), "the pages have bypassed the slow link");
    let mut begun = 0;
    loop {
        match events.next().await.expect("the node is open").kind {
            EventKind::SnapshotBegun => begun += 1,
            EventKind::SnapshotInstalled => break,
            _ => {}
        }
    }
    assert_eq!(begun, 1, "it began again");
    far.close().await.unwrap();
    leader.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn log_retention_for_a_slow_member_is_bounded() {
    const LOG_BYTES: u64 = 1 << 20;
    const VALUE: u64 = 200_000;
    let dir = tempfile::tempdir().unwrap();
    let [first, listen] = [free_address(), free_address()];
    let leader = member(dir.path(), "n1", &first, &[]).max_log_bytes(LOG_BYTES);
    let leader = Node::open(leader).await.unwrap();
    leader.execute("CREATE TABLE t AS SELECT x'' AS a", ()).await.unwrap();
    let proxy = Proxy::slow(listen.clone(), 2 * RATE).await;
    let far = member(dir.path(), "n2", &listen, &[&first]).advertise(proxy.address());
    let far = Node::open(far.role(Role::Learner)).await.unwrap();
    let events = leader.events().unwrap();
    // Write until the leader stops retaining the log for this member, which keeps receiving
    // entries.
    let snapshot = async {
        while events.next().await.expect("the node is open").kind != EventKind::SnapshotInstalled {}
    };
    let writes = async {
        for round in 0..2_000 {
            leader.execute("UPDATE t SET a = randomblob(?)", params![VALUE as i64]).await.unwrap();
            let status = leader.status().unwrap();
            let kept = (status.last_log_index - status.purged_index) * VALUE;
            // Entries written during the snapshot transfer are also retained.
            assert!(kept < 150 * LOG_BYTES, "{kept} bytes after {round} writes");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::select! {
        () = snapshot => {}
        () = writes => panic!("it has kept up with the writes"),
    }
    equal_content(&[&leader, &far]).await;
    far.close().await.unwrap();
    leader.close().await.unwrap();
}

/// 80 kbit/s: sending the first entry takes minutes.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn a_purge_does_not_wait_for_entries_in_flight_to_a_lagging_member() {
    let dir = tempfile::tempdir().unwrap();
    let [first, listen] = [free_address(), free_address()];
    let leader = member(dir.path(), "n1", &first, &[]).max_log_bytes(1 << 20);
    let leader = Node::open(leader).await.unwrap();
    let proxy = Proxy::slow(listen.clone(), 10_000).await;
    let far = member(dir.path(), "n2", &listen, &[&first]).advertise(proxy.address());
    let far = Node::open(far.role(Role::Learner).timeout(Duration::from_secs(60))).await.unwrap();
    leader.execute("CREATE TABLE t AS SELECT x'' AS a", ()).await.unwrap();
    equal_content(&[&leader, &far]).await;
    let both_have = leader.status().unwrap().last_log_index;
    for _ in 0..8 {
        leader.execute("UPDATE t SET a = randomblob(2000000)", ()).await.unwrap();
    }
    let is_purged = || async { (leader.status().unwrap().purged_index > both_have).then_some(()) };
    eventually("a purge of entries that the member lacks", is_purged).await;
    far.close().await.unwrap();
    leader.close().await.unwrap();
}
