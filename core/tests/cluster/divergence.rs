//! Damaged replicas: detection by checksums, digests and scrubs; quarantine; and repair.

use std::fs;
use std::path::Path;
use std::time::Duration;

use quorumlite::{Config, Consistency, EventKind, Node, Result};

use crate::support::{Cluster, TEST_TIMEOUT, equal_content, eventually, integer, query};

const FILE: &str = "state/quorumlite.replica";
const PAGE: usize = 4096;
/// Changes one row on a sound replica, and none on a damaged one.
const WRITE: &str = "INSERT INTO seen SELECT 1 FROM t WHERE v = 'sentinel 0'";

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

/// Closes `node` with all pages in its main file.
async fn close_checkpointed(node: &Node) {
    node.backup_to(std::io::sink(), Default::default()).await.unwrap();
    node.close().await.unwrap();
}

#[derive(PartialEq)]
enum Checksum {
    Stale,
    Valid,
}

fn flip(dir: &Path, bit: u8, checksum: Checksum) {
    let mut bytes = fs::read(dir.join(FILE)).unwrap();
    let at = bytes.windows(10).position(|text| text == b"sentinel 0").unwrap() + 9;
    bytes[at] ^= bit;
    if checksum == Checksum::Valid {
        let (page, crc) = bytes[at - at % PAGE..][..PAGE].split_at_mut(PAGE - 4);
        crc.copy_from_slice(&crc32c::crc32c(page).to_le_bytes());
    }
    fs::write(dir.join(FILE), bytes).unwrap();
}

async fn damage(cluster: &mut Cluster, i: usize, bit: u8, checksum: Checksum) {
    close_checkpointed(&cluster.nodes[i]).await;
    flip(&cluster.data_dir(i), bit, checksum);
    cluster.nodes[i] = cluster.open(i).await.unwrap();
}

fn repairs(node: &Node) -> u64 {
    let text = node.metrics_text().unwrap();
    let line = text.lines().find(|line| line.starts_with("quorumlite_repairs_total")).unwrap();
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

/// Checks that n3 alone is repaired, with few pages, and that each node has `writes` rows in `seen`.
async fn check_repair(cluster: &Cluster, writes: i64) {
    let victim = &cluster.nodes[2];
    eventually("the repair", || async {
        // This pings the members without waiting for the next poll.
        victim.members().await.unwrap();
        (repairs(victim) > 0 && victim.status().unwrap().damage.is_none()).then_some(())
    })
    .await;
    let transfer = victim.status().unwrap().snapshot.unwrap();
    assert!(transfer.received_bytes < transfer.total_bytes / 10, "{transfer:?}");
    for node in &cluster.nodes {
        let seen = query(node, "SELECT count(*) FROM seen", Consistency::Strong).await.unwrap();
        assert_eq!((integer(&seen), value(node).await.unwrap()), (writes, 0));
    }
    assert_eq!(cluster.nodes.iter().map(repairs).collect::<Vec<_>>(), [0, 0, 1]);
}

async fn wait_until_unrepairable(node: &Node) {
    let says_so = || async { node.status().unwrap().damage.filter(|t| t.contains("no majority")) };
    eventually("advice on the damage", says_so).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_flipped_bit_steps_down_and_repairs_itself() {
    let mut cluster = start(|config| config).await;
    damage(&mut cluster, 2, 1, Checksum::Stale).await;
    cluster.nodes[2].transfer_leadership("n3", None).await.unwrap();
    let events = cluster.nodes[2].events().unwrap();
    let written = cluster.nodes[2].execute(format!("{WRITE} RETURNING n"), ()).await.unwrap();
    assert_eq!(integer(&written.rows), 1);
    check_repair(&cluster, 1).await;
    assert_ne!(cluster.leader().await, 2);
    for kind in [EventKind::Alarm, EventKind::AlarmCleared] {
        let seen = async { while events.next().await.unwrap().kind != kind {} };
        tokio::time::timeout(TEST_TIMEOUT, seen).await.unwrap();
    }
    assert!(!cluster.data_dir(2).join("state/quarantine").exists());
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn digests_find_a_wrong_value_with_a_valid_checksum() {
    let mut cluster = start(|config| config).await;
    damage(&mut cluster, 2, 1, Checksum::Valid).await;
    assert_eq!(value(&cluster.nodes[2]).await.unwrap(), 1);
    cluster.nodes[0].execute(WRITE, ()).await.unwrap();
    check_repair(&cluster, 1).await;
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quarantine_survives_a_restart_until_it_is_lifted() {
    let dir = tempfile::tempdir().unwrap();
    let open = || async { Node::open(Config::new(dir.path())).await.unwrap() };
    let node = open().await;
    fill(&node).await;
    close_checkpointed(&node).await;
    let sound = fs::read(dir.path().join(FILE)).unwrap();
    flip(dir.path(), 1, Checksum::Stale);
    let node = open().await;
    assert_eq!(value(&node).await.unwrap_err().code(), "SQLITE_IOERR_DATA");
    node.close().await.unwrap();

    let node = open().await;
    wait_until_unrepairable(&node).await;
    assert!(node.status().unwrap().not_serving.unwrap().contains("damaged"));
    let intact = || query(&node, "SELECT length(b) FROM large", Consistency::None);
    assert_eq!(intact().await.unwrap_err().code(), "REPLICA_DAMAGED");
    node.retry_apply(None).await.unwrap();
    assert_eq!(integer(&intact().await.unwrap()), 1_000_000);
    assert_eq!(value(&node).await.unwrap_err().code(), "SQLITE_IOERR_DATA");
    node.close().await.unwrap();

    // This is what a crash in the middle of a repair leaves.
    fs::write(dir.path().join("state/repaired.image"), sound).unwrap();
    let node = open().await;
    assert_eq!(value(&node).await.unwrap_err().code(), "REPLICA_DAMAGED");
    node.retry_apply(None).await.unwrap();
    assert_eq!(value(&node).await.unwrap(), 0);
    node.close().await.unwrap();
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_scrub_finds_damage_that_no_statement_reads() {
        let mut cluster = start(|config| config.check_interval(Duration::from_secs(1))).await;
        for checksum in [Checksum::Valid, Checksum::Stale] {
            damage(&mut cluster, 2, 1, checksum).await;
            check_repair(&cluster, 0).await;
        }
        let index = cluster.nodes[0].status().unwrap().applied_index;
        for node in &cluster.nodes {
            let checked = || async { node.status().ok().filter(|s| s.checked_index > index) };
            assert_eq!(eventually("a scrub of equal replicas", checked).await.divergence, None);
        }
        cluster.close().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn two_damaged_replicas_of_three_overwrite_nothing_and_forward_writes() {
        let mut cluster = start(|config| config).await;
        // A quarantined node that still sees a sound majority would repair itself.
        for i in [1, 2] {
            close_checkpointed(&cluster.nodes[i]).await;
            flip(&cluster.data_dir(i), 1, Checksum::Stale);
            fs::write(cluster.data_dir(i).join("state/quarantine"), "a flipped bit").unwrap();
        }
        for i in [1, 2] {
            cluster.nodes[i] = cluster.open(i).await.unwrap();
        }
        for node in &cluster.nodes[1..] {
            node.execute(WRITE, ()).await.unwrap();
            wait_until_unrepairable(node).await;
            assert_eq!(node.content_hash().await.unwrap_err().code(), "REPLICA_DAMAGED");
            assert_eq!(node.status().unwrap().snapshot, None);
        }
        let refused = cluster.nodes[0].transfer_leadership("n2", None).await.unwrap_err();
        assert_eq!(refused.code(), "CONFIG_TRANSFER");
        cluster.close().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn three_different_replicas_report_a_divergence_and_keep_their_data() {
        let mut cluster = start(|config| config).await;
        damage(&mut cluster, 1, 1, Checksum::Valid).await;
        damage(&mut cluster, 2, 2, Checksum::Valid).await;
        cluster.nodes[0].execute("INSERT INTO seen SELECT v FROM t RETURNING n", ()).await.unwrap();
        for (node, digit) in cluster.nodes.iter().zip(0..) {
            let found =
                eventually("a report", || async { node.status().unwrap().divergence }).await;
            assert!(found.contains("nothing is overwritten"), "{found}");
            let events = node.events().unwrap();
            while events.next().await.unwrap().kind != EventKind::Diverged {}
            assert_eq!(value(node).await.unwrap(), digit);
        }
        cluster.close().await;
    }
}
