//! Bit flips in one member's files cause no wrong answer and no lost write, and need no operator.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorumlite::{Consistency, Node, Role};

use crate::support::files::{MAIN, SYSTEM, WAL, flip_bit};
use crate::support::{Cluster, equal_content, eventually, query};

const INSERT: &str = "INSERT INTO t(v) VALUES (randomblob(abs(random() % 6000)))";
const READ: &str = "SELECT * FROM t ORDER BY id";

fn newest(folder: &Path, suffix: &str) -> PathBuf {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.to_string_lossy().ends_with(suffix)).max().unwrap()
}

/// Flips the bit that `choose` picks below the number of bits in use.
fn flip(path: &Path, choose: impl FnOnce(usize) -> usize) {
    let bytes = fs::read(path).unwrap_or_default();
    let Some(last) = bytes.iter().rposition(|byte| *byte != 0) else { return };
    let bit = choose((last + 1) * 8);
    flip_bit(path, bit / 8, bit % 8);
}

/// Damages the first node, which has no `join` option and so needs its list of members.
async fn survive_flips(flips: usize) {
    let mut cluster = Cluster::start().await;
    let mut random = fastrand::Rng::with_seed(46);
    let sound = cluster.nodes[1].clone();
    sound.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)", ()).await.unwrap();
    for round in 0..flips {
        if round % 50 == 0 {
            for _ in 0..10 {
                sound.execute(INSERT, ()).await.unwrap();
            }
        }
        sound.execute(INSERT, ()).await.unwrap();
        let expected = query(&sound, READ, Consistency::Linearizable).await.unwrap();
        assert_eq!(expected.values().len(), round + 1 + (round / 50 + 1) * 10);
        let read = async |node: &Node| {
            let attempt = || async { query(node, READ, Consistency::Linearizable).await.ok() };
            let found = eventually("the damaged node serves", attempt).await;
            assert!(found.values() == expected.values(), "a wrong answer in round {round}");
        };
        read(&cluster.nodes[0]).await;
        let is_closed = round % 2 == 0;
        if is_closed {
            cluster.nodes[0].close().await.unwrap();
        }
        let dir = cluster.data_dir(0);
        let [checksums, log] = [("databases", ".checksums"), ("log", ".log")]
            .map(|(folder, suffix)| newest(&dir.join(folder), suffix));
        let files = [dir.join(MAIN), dir.join(WAL), dir.join(SYSTEM), checksums, log];
        flip(&files[round % files.len()], |bits| random.usize(..bits));
        if is_closed {
            cluster.nodes[0] = cluster.open(0).await.unwrap();
        }
        read(&cluster.nodes[0]).await;
    }
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_file_is_flipped_while_closed_and_while_open() {
    survive_flips(10).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_log_is_kept_until_a_quorum_answers_without_it() {
    let mut cluster = Cluster::start().await;
    cluster.nodes[2].close().await.unwrap();
    cluster.nodes[1].close().await.unwrap();
    let dir = cluster.data_dir(2);
    let segment = newest(&dir.join("log"), ".log");
    flip(&segment, |bits| bits / 2);
    let files = || [fs::read(dir.join("node")).unwrap(), fs::read(&segment).unwrap()];
    let before = files();
    let impatient = cluster.config(2).timeout(Duration::from_millis(500));
    assert_eq!(Node::open(impatient).await.unwrap_err().code().as_str(), "CORRUPTION_LOG");
    assert!(files() == before, "the files were changed");
    for i in [1, 2] {
        cluster.nodes[i] = cluster.open(i).await.unwrap();
    }
    assert_ne!(files()[0], before[0]);
    assert_eq!(cluster.nodes[2].status().unwrap().role, Role::Voter);
    assert!(!dir.join("damaged").exists());
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_thousand_flips() {
    survive_flips(1000).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_leader_sends_a_snapshot_instead_of_a_damaged_entry() {
    let mut cluster = Cluster::start().await;
    cluster.nodes[2].close().await.unwrap();
    cluster.nodes[0].execute("CREATE TABLE needle(v)", ()).await.unwrap();
    // A restart empties the log's cache.
    cluster.nodes[0].close().await.unwrap();
    cluster.nodes[0] = cluster.open(0).await.unwrap();
    cluster.nodes[0].transfer_leadership("n1", None).await.unwrap();
    let segment = newest(&cluster.data_dir(0).join("log"), ".log");
    let at = fs::read(&segment).unwrap().windows(6).position(|bytes| bytes == b"needle");
    flip(&segment, |_| at.unwrap() * 8);
    cluster.nodes[2] = cluster.open(2).await.unwrap();
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    eventually("the segment is deleted", || async { (!segment.exists()).then_some(()) }).await;
    cluster.nodes[0].execute("INSERT INTO needle VALUES (1)", ()).await.unwrap();
    cluster.close().await;
}
