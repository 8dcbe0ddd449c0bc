//! A register that is written through one node after the other and read on all of them at
//! `linearizable` while leadership moves: no read goes back in time.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use quorumlite::{Consistency, Node, params};
use tokio::sync::watch;

use crate::support::churn::move_leadership;
use crate::support::{Cluster, equal_content, eventually, integer, query};

const TRANSFER_INTERVAL: Duration = Duration::from_millis(200);
/// The test continues until it has had this many terms, writes, and reads of each reader.
const TERMS: u64 = 30;
const WRITES: i64 = 20;
const READS: u64 = 20;
/// Readers on each node.
const READERS: usize = 2;

/// The history as far as the check needs it: there is one writer, and it writes 1, 2, 3, ...
#[derive(Default)]
struct History {
    /// The highest value whose write has begun.
    begun: AtomicI64,
    /// The highest value that was acknowledged to the writer or returned to any reader.
    known: AtomicI64,
    /// How many reads each reader has finished.
    reads: [AtomicU64; 3 * READERS],
}

async fn write(nodes: Vec<Node>, history: Arc<History>, stopped: watch::Receiver<bool>) -> i64 {
    let mut value = 0;
    while !*stopped.borrow() {
        value += 1;
        history.begun.store(value, Ordering::SeqCst);
        let node = &nodes[value as usize % nodes.len()];
        node.execute("UPDATE register SET value = ?", params![value]).await.expect("a write");
        history.known.fetch_max(value, Ordering::SeqCst);
    }
    value
}

async fn read(node: Node, reader: usize, history: Arc<History>, stopped: watch::Receiver<bool>) {
    while !*stopped.borrow() {
        let at_least = history.known.load(Ordering::SeqCst);
        let rows = query(&node, "SELECT value FROM register", Consistency::Linearizable)
            .await
            .expect("a read");
        let value = integer(&rows);
        let at_most = history.begun.load(Ordering::SeqCst);
        history.known.fetch_max(value, Ordering::SeqCst);
        assert!(
            (at_least..=at_most).contains(&value),
            "{node:?} read {value}; {at_least} was known before the read began and \
             {at_most} was the last write that had begun when it ended"
        );
        history.reads[reader].fetch_add(1, Ordering::SeqCst);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_register_never_goes_back_while_leadership_moves() {
    let cluster = Cluster::start().await;
    let schema = ["CREATE TABLE register(value INTEGER)", "INSERT INTO register VALUES (0)"];
    cluster.nodes[0].execute_batch(schema).await.unwrap();
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;

    let history = Arc::new(History::default());
    let (stop, stopped) = watch::channel(false);
    let writer = tokio::spawn(write(cluster.nodes.clone(), history.clone(), stopped.clone()));
    let mut readers = Vec::new();
    for reader in 0..3 * READERS {
        // Use a separate handle, so that other readers do not advance its session index.
        let handle = cluster.open(reader % 3).await.unwrap();
        readers.push(tokio::spawn(read(handle, reader, history.clone(), stopped.clone())));
    }
    let mut terms = 0;
    while terms < TERMS {
        let moves = move_leadership(&cluster.nodes, TRANSFER_INTERVAL, 5 * TRANSFER_INTERVAL).await;
        assert!(moves > 0, "leadership does not move");
        terms += moves;
    }
    eventually("enough writes and reads while leadership moves", || async {
        move_leadership(&cluster.nodes, TRANSFER_INTERVAL, TRANSFER_INTERVAL).await;
        let has_read = history.reads.iter().all(|reads| reads.load(Ordering::SeqCst) >= READS);
        (has_read && history.known.load(Ordering::SeqCst) >= WRITES).then_some(())
    })
    .await;
    stop.send_replace(true);
    let last = writer.await.unwrap();
    for reader in readers {
        reader.await.unwrap();
    }
    for node in &cluster.nodes {
        let rows = query(node, "SELECT value FROM register", Consistency::Linearizable).await;
        assert_eq!(integer(&rows.unwrap()), last);
    }
    cluster.close().await;
}
