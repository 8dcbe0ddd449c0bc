//! A process is killed while its log ends before its system database, and its files are not synced.
//! Whoever then purges that log must sync the files first, in case the power fails next.

use std::fs;
use std::path::Path;

use quorumlite::{Config, Consistency, Node, recover_lost_quorum};

use crate::calls::Watch;
use crate::model::{Loss, Random};
use crate::support::files::MAIN;
use crate::support::{copy_directory, integer, query};
use crate::temporary;

/// Leaves such a directory in `dir`, with one row that only the unsynced file has.
async fn kill_with_short_log(dir: &Path) -> Watch {
    let node = Node::open(Config::new(dir)).await.unwrap();
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    node.close().await.unwrap();
    let early = temporary();
    copy_directory(dir, early.path());

    let node = Node::open(Config::new(dir)).await.unwrap();
    // This copy is not marked as closed.
    copy_directory(&dir.join("log"), &early.path().join("log"));
    node.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    node.close().await.unwrap();
    let late_file = fs::read(dir.join(MAIN)).unwrap();

    fs::remove_dir_all(dir.join("log")).unwrap();
    copy_directory(&early.path().join("log"), &dir.join("log"));
    for file in [MAIN, "databases/synced"] {
        fs::copy(early.path().join(file), dir.join(file)).unwrap();
    }
    let watch = Watch::new(dir);
    fs::write(dir.join(MAIN), late_file).unwrap();
    watch
}

async fn rows_after_power_cut(watch: Watch) -> i64 {
    let after = temporary();
    watch.into_disk().after_power_cut(Loss::All, &mut Random(0), after.path());
    let node = Node::open(Config::new(after.path())).await.unwrap();
    let rows = query(&node, "SELECT count(*) FROM t", Consistency::Session).await.unwrap();
    node.close().await.unwrap();
    integer(&rows)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: injects many faults"]
async fn a_recovery_syncs_the_files_before_it_purges_the_log() {
    let dir = temporary();
    let watch = kill_with_short_log(dir.path()).await;
    recover_lost_quorum(dir.path()).unwrap();
    assert_eq!(rows_after_power_cut(watch).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: injects many faults"]
async fn a_start_syncs_the_files_before_it_purges_the_log() {
    let dir = temporary();
    let watch = kill_with_short_log(dir.path()).await;
    let node = Node::open(Config::new(dir.path())).await.unwrap();
    assert_eq!(rows_after_power_cut(watch).await, 1);
    node.close().await.unwrap();
}
