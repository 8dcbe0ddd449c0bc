//! A runaway write, which takes far longer than its budget suggests, is voided on all nodes.

#![cfg(debug_assertions)]

use std::time::{Duration, Instant};

use quorumlite::{
    Config, Consistency, Error, EventKind, Node, ReadOptions, Statement, WriteOptions,
};

use crate::support::subprocess::ran_with_faults;
use crate::support::{self, Cluster, equal_content, eventually, integer, query};

/// Slow only because of the injected fault.
const RUNAWAY: &str = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 1000000) \
    INSERT INTO t(a) SELECT sum(quorumlite_fault('spin')) FROM n";

fn impatient(config: Config) -> Config {
    config.runaway_after(Duration::from_millis(300))
}

/// With `before` in the same command.
async fn start_runaway_after(before: &str, node: &Node) -> Error {
    let options = WriteOptions { timeout: Some(Duration::from_secs(60)), ..Default::default() };
    let statements = vec![Statement::from(before), Statement::from(RUNAWAY)];
    node.execute_batch_with(statements, options).await.expect_err("it does not end")
}

async fn start_runaway(node: &Node) -> Error {
    start_runaway_after("SELECT 1", node).await
}

/// Waits until a write is committed and not applied.
async fn wait_until_blocked(node: &Node) {
    let waits = || async { (node.status().unwrap().waiting_entries > 0).then_some(()) };
    eventually("a write that is being applied", waits).await;
}

async fn count(node: &Node) -> i64 {
    integer(&query(node, "SELECT count(*) FROM t", Consistency::Linearizable).await.unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_runaway_write_is_voided_on_all_nodes() {
    if ran_with_faults("runaway::a_runaway_write_is_voided_on_all_nodes", "spin") {
        return;
    }
    let mut cluster = Cluster::start_with(impatient).await;
    cluster.nodes[0].execute("CREATE TABLE t(a)", ()).await.unwrap();
    let write = |node: Node| async move {
        // This goes into an entry after the runaway write.
        tokio::time::sleep(Duration::from_millis(200)).await;
        node.execute_with(
            Statement::from("INSERT INTO t VALUES (1)"),
            WriteOptions { timeout: Some(Duration::from_secs(60)), ..Default::default() },
        )
        .await
        .expect("the others go on")
    };
    // Each adds an entry, in total more than the apply queue holds.
    let looks = (0..40).map(|i| {
        let node = cluster.nodes[i % 3].clone();
        async move {
            tokio::time::sleep(Duration::from_millis(200)).await;
            let timeout = Some(Duration::from_secs(60));
            let consistency = Some(Consistency::Strong);
            let options = ReadOptions { consistency, timeout, ..Default::default() };
            node.query_with(Statement::from("SELECT 1"), options).await.expect("it waits")
        }
    });
    let (error, ..) = tokio::join!(
        start_runaway(&cluster.nodes[1]),
        write(cluster.nodes[0].clone()),
        write(cluster.nodes[2].clone()),
        futures_util::future::join_all(looks),
    );
    assert_eq!(error.code(), "COMMAND_VOIDED", "{error}");
    assert_eq!(count(&cluster.nodes[2]).await, 2);
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;

    // An offline member cannot have applied it, and receives both entries on return.
    let away = (cluster.leader().await + 1) % 3;
    cluster.nodes[away].close().await.unwrap();
    let error = start_runaway(&cluster.nodes[(away + 1) % 3]).await;
    assert_eq!(error.code(), "COMMAND_VOIDED", "{error}");
    cluster.nodes[away] = cluster.open(away).await.unwrap();
    assert_eq!(count(&cluster.nodes[away]).await, 2);
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standalone_node_voids_a_runaway_write() {
    if ran_with_faults("runaway::a_standalone_node_voids_a_runaway_write", "spin") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(impatient(Config::new(dir.path()))).await.unwrap();
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    // Writing to such a table leaves an internal statement active.
    node.execute("CREATE VIRTUAL TABLE r USING rtree(id, a, b)", ()).await.unwrap();
    let events = node.events().unwrap();
    let written = "INSERT INTO r VALUES (NULL, 0, 1)";
    assert_eq!(start_runaway_after(written, &node).await.code(), "COMMAND_VOIDED");
    let voided = async {
        while events.next().await.expect("it is told").kind != EventKind::CommandVoided {}
    };
    tokio::time::timeout(support::TEST_TIMEOUT, voided).await.expect("it is told");
    node.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    node.close().await.unwrap();
    let node = Node::open(Config::new(dir.path())).await.unwrap();
    assert_eq!(count(&node).await, 1);
    node.close().await.unwrap();
}

/// Closing interrupts the write. It then neither prevents reopening nor runs forever afterwards.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_closed_during_a_runaway_write_reopens() {
    if ran_with_faults("runaway::a_node_closed_during_a_runaway_write_reopens", "spin") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let patient = Config::new(dir.path()).timeout(Duration::from_secs(3));
    let node = Node::open(patient.clone()).await.unwrap();
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let busy = node.clone();
    let held_up = tokio::spawn(async move { start_runaway(&busy).await });
    wait_until_blocked(&node).await;
    let begun = Instant::now();
    node.close().await.unwrap();
    assert!(begun.elapsed() < Duration::from_secs(20), "{:?}", begun.elapsed());
    assert_eq!(held_up.await.unwrap().code(), "STOPPED_MAYBE_APPLIED");
    let node = Node::open(impatient(patient)).await.unwrap();
    let insert = Statement::from("INSERT INTO t VALUES (1)");
    let options = WriteOptions { timeout: Some(Duration::from_secs(60)), ..Default::default() };
    node.execute_with(insert, options).await.unwrap();
    assert_eq!(count(&node).await, 1);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn abandoned_writes_are_not_proposed() {
    if ran_with_faults("runaway::abandoned_writes_are_not_proposed", "spin") {
        return;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let config = Config::new(dir.path()).runaway_after(Duration::from_secs(2));
    let node = Node::open(config).await.expect("it opens");
    node.execute("CREATE TABLE t(a)", ()).await.expect("a table");
    let insert = |seconds: f64| {
        let timeout = Some(Duration::from_secs_f64(seconds));
        let options = WriteOptions { timeout, ..Default::default() };
        node.execute_with(Statement::from("INSERT INTO t VALUES (1)"), options)
    };
    // A few entries are in flight behind the runaway write; the rest wait to be proposed.
    let later = async {
        wait_until_blocked(&node).await;
        for _ in 0..10 {
            let given_up = insert(0.05).await.expect_err("it waits behind the other");
            assert_eq!(given_up.kind(), quorumlite::ErrorKind::Timeout, "{given_up}");
        }
        insert(60.0).await.expect("the last is waited for");
    };
    let (error, ()) = tokio::join!(start_runaway(&node), later);
    assert_eq!(error.code(), "COMMAND_VOIDED", "{error}");
    let written = count(&node).await;
    assert!((1..10).contains(&written), "{written}");
    node.close().await.expect("it closes");
}
