//! An acknowledged write is applied exactly once despite retries, leader changes and lost
//! responses, and its writer can read it back on every node.

use std::collections::BTreeSet;
use std::time::Duration;

use quorumlite::{Consistency, Node, Statement, params};
use tokio::sync::watch;

use crate::support::churn::move_leadership;
use crate::support::proxy::Proxy;
use crate::support::{equal_content, free_address, integer, member, query};

/// Writers on each node: half of them write single statements, half of them batches.
const WRITERS: usize = 8;
const TOTAL: Duration = Duration::from_secs(15);
/// How often leadership moves.
const MOVE: Duration = Duration::from_millis(300);
/// How often a node's connections are cut. Graceful leader changes answer every request; only a
/// lost response causes an applied write to be retried.
const CUT: Duration = Duration::from_millis(500);

/// The results that one writer received.
#[derive(Default)]
struct Acknowledged {
    sequences: Vec<i64>,
    /// What its increments of the shared counter returned.
    counts: Vec<i64>,
}

async fn write(node: Node, writer: i64, stopped: watch::Receiver<bool>) -> Acknowledged {
    const INSERT: &str = "INSERT INTO t VALUES (?, ?)";
    let batches = writer % 2 == 1;
    let mut acked = Acknowledged::default();
    let mut sequence = 0;
    while !*stopped.borrow() {
        sequence += 1;
        let params = params![writer, sequence];
        // Calls retry internally and have a long timeout, so none may fail.
        let done = if batches {
            let increment = Statement::from("UPDATE counter SET n = n + 1 RETURNING n");
            let batch = [Statement::new(INSERT, params.clone()), increment];
            let mut results = node.execute_batch(batch).await.expect("a batch");
            acked.counts.push(integer(&results[1].rows));
            results.swap_remove(0)
        } else {
            node.execute(INSERT, params.clone()).await.expect("a write")
        };
        assert_eq!(done.rows_affected, 1);
        acked.sequences.push(sequence);
        // A read at the default level returns exactly the row that was written.
        let mine = "SELECT rowid FROM t WHERE writer = ? AND sequence = ?";
        let rows = node.query(mine, params).await.expect("a read");
        assert_eq!(rows.len(), 1, "writer {writer} reads its write {sequence}: {rows:?}");
        assert_eq!(integer(&rows), done.last_insert_rowid, "writer {writer}, write {sequence}");
    }
    acked
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn retries_never_apply_twice_and_sessions_hold_while_leadership_moves() {
    let dir = tempfile::tempdir().unwrap();
    let mut proxies = Vec::<Proxy>::new();
    let mut configs = Vec::new();
    let mut nodes = Vec::new();
    for i in 0..3 {
        let listen = free_address();
        let proxy = Proxy::start(listen.clone()).await;
        let join: Vec<&str> = proxies.first().map(Proxy::address).into_iter().collect();
        let config = member(dir.path(), &format!("n{}", i + 1), &listen, &join);
        let config = config.advertise(proxy.address());
        proxies.push(proxy);
        nodes.push(Node::open(config.clone()).await.unwrap());
        configs.push(config);
    }
    let schema = [
        "CREATE TABLE t(writer INTEGER, sequence INTEGER)",
        "CREATE INDEX of_writer ON t(writer, sequence)",
        "CREATE TABLE counter(n INTEGER)",
        "INSERT INTO counter VALUES (0)",
    ];
    nodes[0].execute_batch(schema).await.unwrap();
    equal_content(&nodes.iter().collect::<Vec<_>>()).await;

    let (stop, stopped) = watch::channel(false);
    let mut writers = Vec::new();
    for (i, config) in configs.iter().enumerate() {
        for w in 0..WRITERS {
            // Each writer has its own handle.
            let handle = Node::open(config.clone()).await.unwrap();
            let id = (i * WRITERS + w) as i64;
            writers.push(tokio::spawn(write(handle, id, stopped.clone())));
        }
    }
    let cutting = async {
        let mut pace = tokio::time::interval(CUT);
        for proxy in proxies.iter().cycle() {
            pace.tick().await;
            proxy.cut();
        }
    };
    let terms = tokio::select! {
        terms = move_leadership(&nodes, MOVE, TOTAL) => terms,
        () = cutting => unreachable!("the cycle has no end"),
    };
    stop.send_replace(true);
    let mut acknowledged = BTreeSet::new();
    let mut counts = Vec::new();
    for (writer, task) in writers.into_iter().enumerate() {
        let acked = task.await.unwrap();
        assert!(!acked.sequences.is_empty(), "writer {writer} wrote nothing");
        acknowledged.extend(acked.sequences.into_iter().map(|s| (writer as i64, s)));
        counts.extend(acked.counts);
    }
    assert!(terms >= 10, "leadership moved {terms} times only");

    equal_content(&nodes.iter().collect::<Vec<_>>()).await;
    for node in &nodes {
        let sql = "SELECT writer, sequence, count(*) FROM t GROUP BY 1, 2";
        let rows = query(node, sql, Consistency::None).await.unwrap();
        let mut present = BTreeSet::new();
        for row in rows.iter() {
            let [writer, sequence, count] =
                [0, 1, 2].map(|column: usize| row[column].as_i64().expect("an integer"));
            assert_eq!(count, 1, "write {sequence} of writer {writer}");
            present.insert((writer, sequence));
        }
        // Every write was acknowledged, so there is nothing else either.
        assert_eq!(present, acknowledged);
        let n = query(node, "SELECT n FROM counter", Consistency::None).await.unwrap();
        assert_eq!(integer(&n), counts.len() as i64);
    }
    // Each increment returned its own count.
    counts.sort_unstable();
    assert!(counts.iter().copied().eq(1..=counts.len() as i64), "{counts:?}");
    for node in &nodes {
        node.close().await.unwrap();
    }
}
