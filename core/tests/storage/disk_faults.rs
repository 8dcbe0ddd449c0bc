//! Real file system faults: a full disk, a read-only remount and a removed directory. The node
//! reports the fault, the others continue, and no data is missing after the repair.
//!
//! Mounting needs privileges. Without them these tests report a skip.

#![cfg(target_os = "linux")]

use std::path::PathBuf;

use quorumlite::{Config, Consistency, Error, ErrorKind, Node, ProblemCode, params};

use crate::support::small_disk::SmallDisk;
use crate::support::{equal_content, eventually, free_address, integer, member, query};

/// Three nodes, the third with its data below `third`.
struct Trio {
    dir: tempfile::TempDir,
    addresses: Vec<String>,
    third: PathBuf,
}

impl Trio {
    fn new(dir: tempfile::TempDir) -> Trio {
        let third = dir.path().join("small");
        Trio { dir, addresses: (0..3).map(|_| free_address()).collect(), third }
    }

    fn config(&self, i: usize) -> Config {
        let dir = if i == 2 { &self.third } else { self.dir.path() };
        let join: Vec<&str> = if i == 0 { vec![] } else { vec![&self.addresses[0]] };
        member(dir, &format!("n{}", i + 1), &self.addresses[i], &join)
    }

    async fn open(&self, i: usize) -> Node {
        Node::open(self.config(i)).await.unwrap_or_else(|e| panic!("n{} opens: {e:?}", i + 1))
    }

    async fn start(&self) -> [Node; 3] {
        let nodes = [self.open(0).await, self.open(1).await, self.open(2).await];
        nodes[0].execute("CREATE TABLE t(id INTEGER PRIMARY KEY, x BLOB)", ()).await.unwrap();
        nodes
    }
}

async fn stopped(node: &Node) {
    eventually("the node stops", || async {
        (node.status().expect("a status").state == "stopped").then_some(())
    })
    .await;
}

/// A stopped node reports why it rejects writes.
async fn refusal(node: &Node) -> Error {
    let refused = node.execute("INSERT INTO t(x) VALUES (0)", ()).await;
    let refused = refused.expect_err("a stopped node writes nothing");
    assert_eq!(refused.kind(), ErrorKind::Unavailable, "{refused:?}");
    assert!(!refused.retryable(), "{refused:?}");
    refused
}

/// The others continue, and the repaired node catches up.
async fn heals(trio: &Trio, mut nodes: [Node; 3], mut rows: i64) {
    for node in &nodes[..2] {
        node.execute("INSERT INTO t(x) VALUES ('without the third')", ()).await.unwrap();
        rows += 1;
    }
    nodes[2] = trio.open(2).await;
    nodes[2].execute("INSERT INTO t(x) VALUES ('healed')", ()).await.unwrap();
    rows += 1;
    for node in &nodes {
        let count = query(node, "SELECT count(*) FROM t", Consistency::Linearizable).await;
        assert_eq!(integer(&count.unwrap()), rows);
    }
    equal_content(&nodes.iter().collect::<Vec<_>>()).await;
    for node in &nodes {
        node.close().await.unwrap();
    }
    assert!(quorumlite::check(trio.config(2).dir()).unwrap().ok);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_disk_fills_restarts_and_catches_up() {
    let trio = Trio::new(tempfile::tempdir().unwrap());
    let Some(small) = SmallDisk::mount(trio.third.clone(), 8) else { return };
    let nodes = trio.start().await;
    // Neither its database nor its log has room for these.
    for _ in 0..20 {
        nodes[0].execute("INSERT INTO t(x) VALUES (?)", params![vec![1; 500_000]]).await.unwrap();
    }
    eventually("it warns", || async { nodes[2].status().unwrap().problem(ProblemCode::LowSpace) })
        .await;
    assert_ne!(nodes[2].status().unwrap().state, "stopped");
    nodes[2].close().await.unwrap();
    small.set("size=1g", 0).unwrap();
    heals(&trio, nodes, 20).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_disk_stops_only_its_node() {
    let trio = Trio::new(tempfile::tempdir().unwrap());
    let Some(small) = SmallDisk::mount(trio.third.clone(), 200) else { return };
    let mut nodes = trio.start().await;
    nodes[0].execute("INSERT INTO t(x) VALUES ('before')", ()).await.unwrap();
    eventually("the third has it", || async {
        let rows = query(&nodes[2], "SELECT count(*) FROM t", Consistency::None).await.ok()?;
        (integer(&rows) == 1).then_some(())
    })
    .await;
    // Remounting fails while files are open for writing, so do it while the node is closed.
    nodes[2].close().await.unwrap();
    // Even a closed handle keeps the shared memory mapped.
    nodes[2] = Node::open(Config::new(":memory:")).await.unwrap();
    nodes[2].close().await.unwrap();
    eventually("nothing is open for writing there", || async {
        small.set("", libc::MS_RDONLY).ok()
    })
    .await;
    let refused = Node::open(trio.config(2)).await.unwrap_err();
    assert_eq!((refused.kind(), refused.code().as_str()), (ErrorKind::Config, "CONFIG_PERMISSION"));
    nodes[0].execute("INSERT INTO t(x) VALUES ('meanwhile')", ()).await.unwrap();
    small.set("", 0).unwrap();
    heals(&trio, nodes, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_directory_stops_only_its_node() {
    let trio = Trio::new(tempfile::tempdir().unwrap());
    let nodes = trio.start().await;
    nodes[0].execute("INSERT INTO t(x) VALUES ('before')", ()).await.unwrap();
    let lost = trio.config(2).dir().to_owned();
    std::fs::remove_dir_all(&lost).unwrap();
    stopped(&nodes[2]).await;
    let refused = refusal(&nodes[2]).await;
    assert!(refused.message().contains(&lost.display().to_string()), "{refused}");
    nodes[2].close().await.unwrap();
    // Its data is lost, so it rejoins as a new node.
    heals(&trio, nodes, 1).await;
}
