//! Page transfers: the first copy, long absences and damage.

use std::fs;

use super::*;
use crate::support::files::{MAIN, SYSTEM, WAL, flip_bit};

/// Adds `megabytes` of incompressible rows.
async fn fill(node: &Node, megabytes: u32) {
    for _ in 0..megabytes {
        run(node, "INSERT INTO t VALUES (randomblob(1000000))").await;
    }
}

/// Enlarges the log, but the database only once.
async fn grow_log(node: &Node) {
    run(node, "CREATE TABLE IF NOT EXISTS filler AS SELECT 0 AS v").await;
    run(node, "UPDATE filler SET v = randomblob(200000)").await;
}

/// Writes until the log after `index` is purged.
async fn purge_past(node: &Node, index: u64) {
    while node.status().unwrap().purged_index <= index {
        grow_log(node).await;
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transfer_resumes_and_sends_only_missing_pages() {
    let site = Site::start(|config| config.max_log_bytes(1 << 20)).await;
    fill(&site.server, 3).await;
    let phone = site.open_replica().await;
    assert_eq!(local_count(&phone).await, 3);
    let index = phone.status().unwrap().applied_index;
    phone.close().await.unwrap();
    fill(&site.server, 3).await;
    purge_past(&site.server, index).await;

    let phone = site.open_replica().await;
    let received = |status: &Status| status.snapshot.as_ref().map_or(0, |s| s.received_bytes);
    until(&phone, "a part of the pages", |s| received(s) > 1_000_000).await;
    assert_eq!(local_count(&phone).await, 3);
    phone.close().await.unwrap();

    let phone = site.open_replica().await;
    insert(&phone).await;
    let rest = received(&phone.status().unwrap());
    assert!((1..2_200_000).contains(&rest), "{rest}");
    site.finish(phone).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_files_are_replaced() {
    let site = Site::start(|config| config).await;
    fill(&site.server, 1).await;
    // In a row, which a read finds, and in the headers, which prevent opening.
    for (file, offset) in [(MAIN, 500_000), (MAIN, 0), (SYSTEM, 0)] {
        site.open_replica().await.close().await.unwrap();
        flip_bit(&site.replica().dir().join(file), offset, 0);
        let phone = site.open_replica().await;
        let read = || query(&phone, "SELECT length(hex(v)) FROM t", Consistency::None);
        eventually("a repair", || async { read().await.ok() }).await;
        equal_content(&[&site.server, &phone]).await;
        phone.close().await.unwrap();
    }
    site.server.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_loads_and_vacuums_without_a_new_image() {
    let site = Site::start(|config| config).await;
    let phone = site.open_replica().await;
    let backup = site.dir.path().join("backup.db");
    insert(&phone).await;
    phone.backup(&backup, Default::default()).await.unwrap();
    insert(&phone).await;
    phone.load(&backup, Default::default()).await.unwrap();
    run(&phone, "VACUUM").await;
    phone.members().await.unwrap();
    assert_eq!(site.proxy.connections(), 1);
    insert(&phone).await;
    assert_eq!((local_count(&phone).await, images(&phone)), (2, 1));
    site.finish(phone).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_larger_than_the_database_takes_one_new_image() {
    let site = Site::start(|config| config).await;
    let phone = site.open_replica().await;
    phone.suspend().await.unwrap();
    for _ in 0..12 {
        grow_log(&site.server).await;
    }
    phone.resume().await.unwrap();
    insert(&phone).await;
    assert_eq!(images(&phone), 2);
    site.finish(phone).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_slow_transfer_loses_its_image_to_writes_and_continues() {
    let site = Site::start(|config| config).await;
    run(&site.server, "CREATE TABLE busy AS SELECT randomblob(400000) AS v").await;
    fill(&site.server, 4).await;
    let slow = Proxy::slow(site.proxy.address().to_owned(), 100_000).await;
    let opening = tokio::spawn(Node::open(replica(site.dir.path(), slow.address())));
    let wal = site.config.dir().join(WAL);
    // A transfer may keep 128 MiB of the WAL, and this writes 200 MB.
    for _ in 0..500 {
        run(&site.server, "UPDATE busy SET v = randomblob(400000)").await;
        assert!(fs::metadata(&wal).unwrap().len() < 150 << 20);
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    site.finish(opening.await.unwrap().unwrap()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn a_stalled_transfer_keeps_neither_the_log_nor_other_replicas_waiting() {
    let site = Site::start(|config| config.max_log_bytes(1 << 20)).await;
    let phone = site.open_replica().await;
    phone.suspend().await.unwrap();
    fill(&site.server, 4).await;
    purge_past(&site.server, phone.status().unwrap().applied_index).await;
    phone.resume().await.unwrap();
    let has_begun = |s: &Status| s.snapshot.as_ref().unwrap().received_bytes > 500_000;
    until(&phone, "a transfer", has_begun).await;
    site.proxy.silence();
    phone.suspend().await.unwrap();

    let other = replica(&site.dir.path().join("other"), site.proxy.address());
    Node::open(other).await.unwrap().close().await.unwrap();
    let purged = purge_past(&site.server, site.server.status().unwrap().applied_index);
    tokio::time::timeout(Duration::from_secs(30), purged).await.unwrap();
    phone.resume().await.unwrap();
    site.finish(phone).await;
}
