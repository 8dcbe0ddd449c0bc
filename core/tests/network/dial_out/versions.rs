//! Replicas whose build or history is not that of their cluster.

use std::fs;

use super::*;
use crate::support::copy_directory;

/// Checks that `phone` is refused with `code`, says so, and still serves its `rows`.
async fn assert_refused(phone: &Node, code: &str, rows: i64) {
    until(phone, "a closed connection", |s| !s.connected).await;
    let error = phone.execute("DELETE FROM t", ()).await.unwrap_err();
    assert_eq!(error.code(), code, "{error}");
    assert_eq!(phone.status().unwrap().not_serving.as_deref(), Some(error.message()));
    assert_eq!(local_count(phone).await, rows);
}

#[tokio::test(flavor = "multi_thread")]
async fn another_engine_follows_and_takes_pages_for_other_results() {
    let mut site = Site::start(|config| config.pretended_engine(2)).await;
    let phone = Node::open(site.replica().pretended_engine(1)).await.unwrap();
    insert(&phone).await;
    assert_eq!(images(&phone), 1);
    run(&phone, "INSERT INTO t VALUES (unixepoch()) RETURNING v AS engine_dependent").await;
    insert(&phone).await;
    equal_content(&[&site.server, &phone]).await;
    assert_eq!(images(&phone), 2);
    let metrics = phone.metrics_text().unwrap();
    let repairs = metrics.lines().find(|line| line.starts_with("quorumlite_repairs")).unwrap();
    assert!(repairs.ends_with(" 0"), "it was quarantined");

    // A restart loses the digests of earlier entries.
    phone.suspend().await.unwrap();
    insert(&site.server).await;
    insert(&site.server).await;
    site.restart().await;
    phone.resume().await.unwrap();
    eventually("an image", || async { (images(&phone) == 3).then_some(()) }).await;
    site.finish(phone).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_replica_does_not_hold_back_the_feature_version() {
    let mut site = Site::start(|config| config.pretended_feature_versions(5..=9)).await;
    let phone = Node::open(site.replica().pretended_feature_versions(5..=9)).await.unwrap();
    insert(&phone).await;
    site.config = site.config.pretended_feature_versions(5..=10);
    site.restart().await;
    assert_eq!(site.server.status().unwrap().cluster_feature_version, 10);
    insert(&site.server).await;
    assert_refused(&phone, "FORBIDDEN_VERSION", 1).await;
    phone.close().await.unwrap();
    let upgraded = site.open_replica().await;
    site.finish(upgraded).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_or_new_cluster_does_not_overwrite_a_replica() {
    let mut site = Site::start(|config| config).await;
    let copy = site.dir.path().join("copy");
    site.server.close().await.unwrap();
    copy_directory(site.config.dir(), &copy);
    // Only the terms tell the histories apart. A restart takes one term, or two if Raft's own
    // election overlaps the one that opening starts.
    for _ in 0..3 {
        site.restart().await;
    }
    let phone = site.open_replica().await;
    insert(&phone).await;

    site.server.close().await.unwrap();
    fs::remove_dir_all(site.config.dir()).unwrap();
    copy_directory(&copy, site.config.dir());
    site.restart().await;
    assert_refused(&phone, "CORRUPTION_HISTORY", 1).await;
    for _ in 0..5 {
        insert(&site.server).await;
    }
    assert_refused(&phone, "CORRUPTION_HISTORY", 1).await;

    site.server.close().await.unwrap();
    fs::remove_dir_all(site.config.dir()).unwrap();
    site.restart().await;
    assert_refused(&phone, "FORBIDDEN_CLUSTER", 1).await;
    run(&site.server, "CREATE TABLE t(v)").await;
    phone.close().await.unwrap();
    site.server.close().await.unwrap();
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_scrub_finds_stored_values_that_differ() {
        let often =
            |config: Config| config.pretended_engine(2).check_interval(Duration::from_secs(1));
        let site = Site::start(often).await;
        let phone = Node::open(site.replica().pretended_engine(1)).await.unwrap();
        run(&site.server, "INSERT INTO t SELECT unixepoch() AS engine_dependent").await;
        eventually("an image", || async { (images(&phone) == 2).then_some(()) }).await;
        site.finish(phone).await;
    }
}
