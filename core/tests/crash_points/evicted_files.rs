//! Cuts the power of a node that has too few descriptors to keep its databases open until it syncs
//! them.

use std::path::Path;

use quorumlite::{Node, params};

use crate::calls::Watch;
use crate::ledger::{Progress, config};
use crate::model::{Loss, Mark, Random};
use crate::power_cut::after;
use crate::support::resources::set_limit;
use crate::support::subprocess::ran_in_subprocess;
use crate::support::{eventually, integer};
use crate::{seed, temporary};

const TENANTS: i64 = 12;
/// Together they fill the log several times.
const WRITES: i64 = 96;
const CUTS: usize = 24;

fn name_of(write: i64) -> String {
    format!("tenants/{}", write % TENANTS)
}

async fn create(dir: &Path) {
    let node = Node::open(config(dir)).await.unwrap();
    for number in 0..TENANTS {
        let tenant = node.create_database(&name_of(number), None).await.unwrap();
        tenant.execute("CREATE TABLE t(number, ballast)", ()).await.unwrap();
    }
    node.close().await.unwrap();
}

async fn write(dir: &Path, watch: &Watch) {
    let node = Node::open(config(dir)).await.unwrap();
    for number in 1..=WRITES {
        let tenant = node.sibling(&name_of(number));
        tenant
            .execute("INSERT INTO t VALUES (?, randomblob(30000))", params![number])
            .await
            .unwrap();
        watch.mark(Mark::Acknowledged(number));
    }
    let is_purged = || async { (node.status().unwrap().purged_index > 0).then_some(()) };
    eventually("the log is purged", is_purged).await;
    node.close().await.unwrap();
}

async fn count_up_to(dir: &Path, last: i64) -> i64 {
    let node = Node::open(config(dir)).await.unwrap();
    let mut count = 0;
    for number in 0..TENANTS {
        let tenant = node.sibling(&name_of(number));
        let rows = tenant.query("SELECT count(*) FROM t WHERE number <= ?", params![last]).await;
        count += integer(&rows.unwrap());
    }
    node.close().await.unwrap();
    count
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: injects many faults"]
async fn closing_a_file_without_a_sync_loses_nothing() {
    if ran_in_subprocess("evicted_files::closing_a_file_without_a_sync_loses_nothing") {
        return;
    }
    let mut random = Random(seed());
    set_limit(128);
    let dir = temporary();
    create(dir.path()).await;
    let watch = Watch::new(dir.path());
    write(dir.path(), &watch).await;
    let (begin, ops) = watch.recorded();
    drop(watch);

    for loss in [Loss::All, Loss::Random].into_iter().cycle().take(CUTS) {
        let done = &ops[..random.below(ops.len() as u64) as usize];
        let state = temporary();
        after(&begin, done).after_power_cut(loss, &mut random, state.path());
        let acknowledged = Progress::of(done).acknowledged;
        let found = count_up_to(state.path(), acknowledged).await;
        assert_eq!(found, acknowledged, "{loss:?} at operation {}", done.len());
    }
}
