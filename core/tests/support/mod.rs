//! Shared test helpers: free ports, in-process clusters and polling.

#![allow(dead_code, missing_docs)]

pub mod authority;
pub mod churn;
pub mod driver;
pub mod files;
#[cfg(target_os = "linux")]
pub mod freezable_disk;
pub mod partitions;
pub mod process;
pub mod proxy;
#[cfg(target_os = "linux")]
pub mod resources;
pub mod serializable;
pub mod sessions;
#[cfg(target_os = "linux")]
pub mod small_disk;
pub mod sql_logic;
pub mod subprocess;
#[cfg(unix)]
pub mod unauthenticated;

use std::future::Future;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use quorumlite::{
    Config, ContentHash, Database, Node, ReadOptions, Result, Rows, Statement, TransactionMode,
    TransactionOptions,
};
pub use quorumlite_base::testing::free_address;

/// No wait in a test takes longer than this.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(60);
pub const SECRET: &str = "a secret that only the tests share";

/// Polls until `condition` gives a value.
pub async fn eventually<T, F, Fut>(what: &str, mut condition: F) -> T
where
    F: FnMut() -> Fut,
    Fut: Future<Output = Option<T>>,
{
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        if let Some(value) = condition().await {
            return value;
        }
        assert!(Instant::now() < deadline, "waited in vain: {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Like [`eventually`], outside a runtime.
pub fn eventually_sync<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        if let Some(value) = condition() {
            return value;
        }
        assert!(Instant::now() < deadline, "waited in vain: {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// A timeout that no test reaches. See [`without_waiting`].
pub const ENDLESS_TIMEOUT: Duration = Duration::from_secs(3600);

/// Awaits a call that has [`ENDLESS_TIMEOUT`], and must end for another reason. Unlike a bound on
/// the elapsed time, this tells the two apart on a busy machine too.
pub async fn without_waiting<T>(call: impl Future<Output = T>) -> T {
    tokio::time::timeout(TEST_TIMEOUT, call).await.expect("the call does not wait for its timeout")
}

/// Copies a directory with all that is below it.
pub fn copy_directory(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("copied");
    for entry in std::fs::read_dir(from).expect("copied") {
        let path = entry.expect("copied").path();
        let target = to.join(path.file_name().expect("copied"));
        if path.is_dir() {
            copy_directory(&path, &target);
        } else {
            std::fs::copy(&path, &target).expect("copied");
        }
    }
}

/// The configuration of a test cluster member.
pub fn member(dir: &Path, id: &str, listen: &str, join: &[&str]) -> Config {
    Config::new(dir.join(id))
        .node_id(id)
        .listen(listen)
        .join(join.iter().copied())
        .secret(SECRET)
        .timeout(Duration::from_secs(30))
}

/// Three nodes in this process, talking over real connections.
pub struct Cluster {
    pub dir: tempfile::TempDir,
    pub addresses: Vec<String>,
    pub nodes: Vec<Node>,
    adjust: fn(Config) -> Config,
}

impl Cluster {
    pub async fn start() -> Cluster {
        Cluster::start_with(|config| config).await
    }

    pub async fn start_with(adjust: fn(Config) -> Config) -> Cluster {
        let dir = tempfile::tempdir().expect("a directory");
        let addresses: Vec<String> = (0..3).map(|_| free_address()).collect();
        let mut cluster = Cluster { dir, addresses, nodes: Vec::new(), adjust };
        for i in 0..3 {
            let node = cluster.open(i).await.expect("a node opens");
            cluster.nodes.push(node);
        }
        cluster
    }

    pub fn config(&self, i: usize) -> Config {
        let join: Vec<&str> = if i == 0 { vec![] } else { vec![&self.addresses[0]] };
        let id = format!("n{}", i + 1);
        (self.adjust)(member(self.dir.path(), &id, &self.addresses[i], &join))
    }

    pub async fn open(&self, i: usize) -> Result<Node> {
        Node::open(self.config(i)).await
    }

    pub fn data_dir(&self, i: usize) -> PathBuf {
        self.config(i).dir().to_owned()
    }

    /// The index of the node that leads.
    pub async fn leader(&self) -> usize {
        eventually("a leader that knows of itself", || async {
            self.nodes.iter().position(|n| n.status().is_ok_and(|s| s.state == "leader"))
        })
        .await
    }

    pub async fn close(self) {
        for node in &self.nodes {
            node.close().await.expect("a node closes");
        }
    }
}

/// Waits until all nodes have the same content at the same index, and returns its hash.
pub async fn equal_content(nodes: &[&Node]) -> ContentHash {
    eventually("equal content on all nodes", || async {
        let mut hashes = Vec::new();
        for node in nodes {
            hashes.push(node.content_hash().await.expect("a hash"));
        }
        let first = hashes[0].clone();
        if hashes.iter().all(|h| h.index == first.index) {
            assert!(hashes.iter().all(|h| h.hash == first.hash), "replicas differ: {hashes:?}");
            return Some(first);
        }
        None
    })
    .await
}

pub async fn query(
    node: &Database,
    sql: &str,
    consistency: quorumlite::Consistency,
) -> Result<Rows> {
    let options = ReadOptions { consistency: Some(consistency), ..Default::default() };
    node.query_with(Statement::from(sql), options).await
}

/// The options of a transaction that blocks no other writer.
pub fn optimistic() -> TransactionOptions {
    TransactionOptions { mode: Some(TransactionMode::Optimistic), ..Default::default() }
}

/// The one integer that a query gives.
pub fn integer(rows: &Rows) -> i64 {
    rows.get(0).and_then(|row| row[0].as_i64()).expect("one integer")
}
