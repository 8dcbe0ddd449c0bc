//! Damaged files are found by their checksums, give no wrong answer, and are repaired from another
//! node.

use std::fs;
use std::path::Path;
use std::time::Duration;

use quorumlite::{
    Config, Consistency, Node, ProblemCode, Result, TransactionOptions, WriteOptions,
};

use crate::support::files::{MAIN, SYSTEM, flip_bit};
use crate::support::sessions::fails;
use crate::support::{Cluster, TEST_TIMEOUT, equal_content, eventually, integer, query};

/// Changes one row on a sound replica, and none on a damaged one.
const WRITE: &str = "INSERT INTO seen SELECT 1 FROM t WHERE v = 'sentinel 0' RETURNING n";

async fn fill(node: &Node) {
    for sql in [
        "CREATE TABLE t(v)",
        "CREATE TABLE seen(n)",
        "CREATE TABLE large(b)",
        "INSERT INTO t VALUES ('sentinel 0')",
        "INSERT INTO large VALUES (randomblob(1000000))",
    ] {
        node.execute(sql, ()).await.unwrap();
    }
}

async fn start(adjust: fn(Config) -> Config) -> Cluster {
    let cluster = Cluster::start_with(adjust).await;
    fill(&cluster.nodes[0]).await;
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    cluster
}

/// The local digit of the sentinel.
async fn value(node: &Node) -> Result<i64> {
    Ok(integer(&query(node, "SELECT substr(v, -1) + 0 FROM t", Consistency::None).await?))
}

/// Changes the digit of the sentinel in `file`.
fn flip(file: &Path) {
    let bytes = fs::read(file).unwrap();
    let places: Vec<_> =
        (0..bytes.len()).filter(|at| bytes[*at..].starts_with(b"sentinel ")).collect();
    assert!(!places.is_empty());
    for at in places {
        flip_bit(file, at + 9, 0);
    }
}

async fn damage(cluster: &mut Cluster, i: usize, file: &str) {
    cluster.nodes[i].close().await.unwrap();
    flip(&cluster.data_dir(i).join(file));
    cluster.nodes[i] = cluster.open(i).await.unwrap();
}

/// Checks that each node has the sentinel and `writes` rows in `seen`, and that its files are
/// sound.
async fn finish(cluster: Cluster, writes: i64) {
    for node in &cluster.nodes {
        let seen =
            query(node, "SELECT count(*) FROM seen", Consistency::Linearizable).await.unwrap();
        assert_eq!((integer(&seen), value(node).await.unwrap()), (writes, 0));
    }
    for (i, node) in cluster.nodes.iter().enumerate() {
        node.close().await.unwrap();
        assert_eq!(quorumlite::check(cluster.data_dir(i)).unwrap().findings, []);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_flipped_bit_repairs_it_before_it_runs_a_write() {
    let mut cluster = start(|config| config).await;
    damage(&mut cluster, 2, MAIN).await;
    cluster.nodes[2].transfer_leadership("n3", None).await.unwrap();
    assert_eq!(cluster.nodes[0].execute(WRITE, ()).await.unwrap().rows.len(), 1);
    finish(cluster, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_damaged_replicas_of_three_are_repaired_from_the_third() {
    let mut cluster = start(|config| config).await;
    for i in [1, 2] {
        damage(&mut cluster, i, MAIN).await;
    }
    finish(cluster, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_transaction_continues_after_the_repair_of_its_page() {
    let mut cluster = start(|config| config).await;
    damage(&mut cluster, 2, MAIN).await;
    let options = TransactionOptions { read_only: true, ..Default::default() };
    let tx = cluster.nodes[2].begin(options).unwrap();
    assert!(tx.query("SELECT n FROM seen", ()).await.unwrap().is_empty());
    assert_eq!(integer(&tx.query("SELECT substr(v, -1) + 0 FROM t", ()).await.unwrap()), 0);
    tx.commit().await.unwrap();
    finish(cluster, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_the_disk_keeps_refusing_is_replaced() {
    let mut cluster = start(|config| config).await;
    // A small file is also read to see whether it is worth keeping.
    for sql in ["DROP TABLE large", "VACUUM"] {
        cluster.nodes[0].execute(sql, ()).await.unwrap();
    }
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    cluster.nodes[2].close().await.unwrap();
    // Like a bad sector, a folder in the WAL's place fails every attempt to use this file.
    let wal = cluster.data_dir(2).join(format!("{MAIN}-wal"));
    _ = fs::remove_file(&wal);
    fs::create_dir(&wal).unwrap();
    cluster.nodes[0].execute(WRITE, ()).await.unwrap();
    cluster.nodes[2] = cluster.open(2).await.unwrap();
    eventually("a repair", || async { value(&cluster.nodes[2]).await.ok() }).await;
    finish(cluster, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_system_database_gives_no_wrong_result_and_is_repaired() {
    let mut cluster = start(|config| config).await;
    // Only a retry with this key reads the page with its result.
    let sql = "INSERT INTO seen VALUES (1) RETURNING printf('%4000s', 'sentinel 0'), 'key'";
    let options = WriteOptions { key: Some("once".into()), timeout: None };
    let write = async |node: &Node| node.execute_with(sql.into(), options.clone()).await.unwrap();
    let first = write(&cluster.nodes[0]).await;
    // This drops the other copy of the result, which its request ID has.
    cluster.nodes[0].execute(WRITE, ()).await.unwrap();
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    damage(&mut cluster, 2, SYSTEM).await;
    let victim = &cluster.nodes[2];
    victim.transfer_leadership("n3", None).await.unwrap();
    assert_eq!(write(victim).await, first);
    eventually("a repair", || async {
        victim.status().unwrap().problem(ProblemCode::Damaged).is_none().then_some(())
    })
    .await;
    finish(cluster, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_copy_is_refused_and_kept_until_the_right_file_is_back() {
    let dir = tempfile::tempdir().unwrap();
    let config = Config::new(dir.path());
    let file = dir.path().join(MAIN);
    let node = Node::open(config.clone()).await.unwrap();
    fill(&node).await;
    node.close().await.unwrap();
    flip(&file);
    let damaged = fs::read(&file).unwrap();

    let node = Node::open(config.clone()).await.unwrap();
    for error in [value(&node).await.unwrap_err(), node.execute(WRITE, ()).await.unwrap_err()] {
        assert_eq!(error.code().as_str(), "CORRUPTION_PAGES", "{error}");
    }
    assert!(
        node.status()
            .unwrap()
            .problem(ProblemCode::DatabaseAttention)
            .unwrap()
            .contains("restore a backup")
    );
    node.close().await.unwrap();
    assert!(fs::read(&file).unwrap() == damaged, "the file was changed");

    flip(&file);
    let node = Node::open(config).await.unwrap();
    assert_eq!(node.execute(WRITE, ()).await.unwrap().rows.len(), 1);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_do_not_wait_for_an_only_copy_that_cannot_be_opened() {
    let dir = tempfile::tempdir().unwrap();
    let config = Config::new(dir.path()).timeout(10 * TEST_TIMEOUT);
    let node = Node::open(config.clone()).await.unwrap();
    fill(&node).await;
    node.close().await.unwrap();
    // Permissions would not stop root.
    let wal = dir.path().join(format!("{MAIN}-wal"));
    _ = fs::remove_file(&wal);
    fs::create_dir(&wal).unwrap();

    let node = Node::open(config).await.unwrap();
    let session = node.session(Default::default()).unwrap();
    let calls =
        async { [node.execute(WRITE, ()).await.unwrap_err(), fails(&session, WRITE).await] };
    for error in tokio::time::timeout(TEST_TIMEOUT, calls).await.expect("they do not wait") {
        assert_eq!(
            (error.code().as_str(), error.maybe_applied()),
            ("DATABASE_UNAVAILABLE", false),
            "{error}"
        );
    }
    fs::remove_dir(&wal).unwrap();
    assert_eq!(node.execute(WRITE, ()).await.unwrap().rows.len(), 1);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scrub_repairs_damage_that_no_statement_reads() {
    let mut cluster = start(|config| config.check_interval(Duration::from_secs(1))).await;
    damage(&mut cluster, 2, MAIN).await;
    let checked = || async { cluster.nodes[2].status().ok().filter(|s| s.checked_index > 0) };
    let status = eventually("a scrub without a finding", checked).await;
    assert_eq!(status.problem(ProblemCode::DatabaseAttention), None);
    let metrics = cluster.nodes[2].metrics_text().unwrap();
    assert!(metrics.contains("quorumlite_repairs_total{node=\"n3\"} 1"), "{metrics}");
    cluster.nodes[2].close().await.unwrap();
    assert_eq!(quorumlite::check(cluster.data_dir(2)).unwrap().findings, []);
    cluster.close().await;
}
