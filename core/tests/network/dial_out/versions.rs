//! Replicas whose build or history is not that of their cluster.

use std::fs;

use super::*;
use crate::support::copy_directory;

/// Checks that `phone` is refused with `code`, says so, and still serves its `rows`.
async fn assert_refused(phone: &Node, code: &str, rows: i64) {
    until(phone, "a closed connection", |s| !s.connected).await;
    let error = phone.execute("DELETE FROM t", ()).await.unwrap_err();
    assert_eq!(error.code().as_str(), code, "{error}");
    assert_eq!(phone.status().unwrap().not_serving.as_deref(), Some(error.message()));
    assert_eq!(local_count(phone).await, rows);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_replica_does_not_hold_back_the_feature_version() {
    let mut site = Site::start(|config| config.pretended_feature_versions(1..=2)).await;
    let phone = Node::open(site.replica().pretended_feature_versions(1..=2)).await.unwrap();
    insert(&phone).await;
    site.config = site.config.pretended_feature_versions(1..=3);
    site.restart().await;
    assert_eq!(site.server.status().unwrap().cluster_feature_version, 3);
    insert(&site.server).await;
    assert_refused(&phone, "FORBIDDEN_VERSION", 1).await;
    phone.close().await.unwrap();
    let upgraded = Node::open(site.replica().pretended_feature_versions(1..=3)).await.unwrap();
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
