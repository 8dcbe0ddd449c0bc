//! Feature version raises that are delayed, cancelled or outdated.

use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;

use futures_util::future::try_join_all;
use quorumlite_base::testing::free_address;
use quorumlite_cluster::proto;
use quorumlite_consensus::{MemberChange, MemberInfo, codec};
use quorumlite_system::{
    COMMON_FEATURE_VERSION as OLD, FIRST_FEATURE_VERSION as FIRST, LOSSY_FEEDS_FEATURE_VERSION,
    TOKEN_RIGHTS_FEATURE_VERSION,
};

use super::{SECRET, TEST_TIMEOUT};
use crate::{Config, ErrorKind, FeedOptions, Node, Rights};

const NEW: u32 = OLD + 1;

fn config(
    dir: &Path,
    i: usize,
    addresses: &[String],
    feature_versions: RangeInclusive<u32>,
) -> Config {
    let id = format!("n{}", i + 1);
    let config = Config::new(dir.join(&id)).node_id(id).listen(&addresses[i]).peers(addresses);
    config.secret(SECRET).timeout(TEST_TIMEOUT).pretended_feature_versions(feature_versions)
}

/// A cluster whose first member leads and whose last lacks the newer feature version.
async fn mixed<const N: usize>(dir: &Path) -> (Vec<String>, [Node; N]) {
    let addresses: Vec<_> = (0..N).map(|_| free_address()).collect();
    let newest = |i| if i + 1 == N { OLD } else { NEW };
    let opening = (0..N).map(|i| Node::open(config(dir, i, &addresses, OLD..=newest(i))));
    let nodes = try_join_all(opening).await.unwrap();
    nodes[0].execute("CREATE TABLE t(v)", ()).await.unwrap();
    (addresses, nodes.try_into().unwrap_or_else(|_| unreachable!()))
}

fn feature_version(node: &Node) -> u32 {
    node.core_for_test().consensus.membership.feature_version()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_node_joins_during_an_abandoned_raise() {
    let dir = tempfile::tempdir().unwrap();
    let (_, nodes) = mixed::<2>(dir.path()).await;
    let consensus = &nodes[0].core_for_test().consensus;
    let seen = consensus.membership.current_membership().await.unwrap();
    let held = consensus.system_database().pause_apply();
    let short = Duration::from_millis(100);
    let before = consensus.last_log_index().max(consensus.system_database().applied_index());
    let mut raise = Box::pin(consensus.membership.raise_feature_version(&seen, NEW));
    let began = std::time::Instant::now();
    // Cancel the raise once it is in the log.
    while consensus.last_log_index() <= before {
        assert!(began.elapsed() < TEST_TIMEOUT, "it is not proposed");
        let waited = tokio::time::timeout(short, raise.as_mut()).await;
        assert!(waited.is_err(), "it is not applied yet");
    }
    drop(raise);
    let change = vec![MemberChange::Set("n3".to_owned(), MemberInfo::default())];
    let mut change = Box::pin(consensus.membership.change_members(&seen, change));
    assert!(tokio::time::timeout(short, change.as_mut()).await.is_err(), "it waits");
    drop(held);
    assert_eq!(change.await.unwrap(), None, "what it was decided by is over");
    assert_eq!(feature_version(&nodes[0]), NEW);
    for node in nodes {
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_raise_is_valid_only_in_its_term() {
    let dir = tempfile::tempdir().unwrap();
    let (_, nodes) = mixed::<2>(dir.path()).await;
    let consensus = &nodes[0].core_for_test().consensus;
    let seen = consensus.membership.current_membership().await.unwrap();
    for to in ["n2", "n1"] {
        nodes[0].transfer_leadership(to, None).await.unwrap();
    }
    nodes[0].execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    assert_eq!(consensus.membership.raise_feature_version(&seen, NEW).await.unwrap(), None);
    assert_eq!(feature_version(&nodes[0]), OLD);
    for node in nodes {
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_of_a_retired_feature_version_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let config = Config::new(dir.path()).pretended_feature_versions(NEW..=NEW);
    let node = Node::open(config).await.unwrap();
    let consensus = &node.core_for_test().consensus;
    let index = node.status().unwrap().last_log_index + 1;
    let append = proto::AppendRequest {
        entries: vec![proto::Entry { term: 1, index, body: vec![0].into() }],
        earlier_feature_versions_upto: index,
        ..Default::default()
    };
    let refused = consensus.service.append(codec::encode(&append)).await.unwrap_err();
    assert_eq!(refused.code().as_str(), "NOT_READY");
    node.execute("CREATE TABLE t(v)", ()).await.expect("it goes on");
    node.close().await.unwrap();
}

/// It reported support for the newer feature version, and was offline during the raise.
#[tokio::test(flavor = "multi_thread")]
async fn a_downgraded_member_receives_nothing_of_a_newer_feature_version() {
    let dir = tempfile::tempdir().unwrap();
    let (addresses, [one, two, three]) = mixed::<3>(dir.path()).await;
    three.close().await.unwrap();
    let consensus = &one.core_for_test().consensus;
    let seen = consensus.membership.current_membership().await.unwrap();
    consensus
        .membership
        .raise_feature_version(&seen, NEW)
        .await
        .unwrap()
        .expect("nobody has come or gone");
    one.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    let older = config(dir.path(), 2, &addresses, OLD..=OLD).timeout(Duration::from_secs(3));
    let three = Node::open(older).await.unwrap();
    let refused = three.execute("INSERT INTO t VALUES (2)", ()).await.unwrap_err();
    assert_eq!(
        (refused.kind(), refused.code().as_str()),
        (ErrorKind::Forbidden, "FORBIDDEN_VERSION")
    );
    assert!(refused.message().contains("upgrade \"n3\""), "{refused}");
    assert_eq!(feature_version(&three), OLD);
    assert!(three.core_for_test().consensus.failure().is_none(), "it still reads");
    three.close().await.unwrap();
    let three = Node::open(config(dir.path(), 2, &addresses, OLD..=NEW)).await.unwrap();
    three.execute("INSERT INTO t VALUES (2)", ()).await.unwrap();
    for node in [one, two, three] {
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn data_of_the_first_feature_version_is_raised_while_a_member_is_down() {
    let dir = tempfile::tempdir().unwrap();
    let addresses: Vec<_> = (0..3).map(|_| free_address()).collect();
    let open = |i, newest| Node::open(config(dir.path(), i, &addresses, FIRST..=newest));
    let nodes = try_join_all((0..3).map(|i| open(i, FIRST))).await.unwrap();
    nodes[0].execute("CREATE TABLE t(v)", ()).await.unwrap();
    assert_eq!(feature_version(&nodes[0]), FIRST);
    try_join_all(nodes.iter().map(Node::close)).await.unwrap();

    let mut nodes = try_join_all((0..2).map(|i| open(i, NEW))).await.unwrap();
    nodes[0].execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    let began = std::time::Instant::now();
    while feature_version(&nodes[0]) == FIRST {
        assert!(began.elapsed() < TEST_TIMEOUT, "it is not raised");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    // The absent member may have the oldest build that can connect.
    nodes.push(open(2, OLD).await.unwrap());
    nodes[2].execute("INSERT INTO t VALUES (2)", ()).await.unwrap();
    assert_eq!(feature_version(&nodes[0]), OLD);
    try_join_all(nodes.iter().map(Node::close)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_feed_is_lossy_until_all_members_can_store_that() {
    let dir = tempfile::tempdir().unwrap();
    let config = Config::new(dir.path()).timeout(TEST_TIMEOUT);
    let old = config.clone().pretended_feature_versions(OLD..=LOSSY_FEEDS_FEATURE_VERSION - 1);
    let node = Node::open(old.clone()).await.unwrap();
    let hasty = Node::open(old.timeout(Duration::from_millis(200))).await.unwrap();
    let options = FeedOptions { lossy: true, ..FeedOptions::default() };
    hasty.create_feed("f", options.clone()).await.unwrap_err();
    assert_eq!(node.feeds().await.unwrap(), []);
    for node in [hasty, node] {
        node.close().await.unwrap();
    }

    let node = Node::open(config).await.unwrap();
    node.create_feed("f", options).await.unwrap();
    assert!(node.feeds().await.unwrap()[0].lossy);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_token_has_read_only_databases_until_all_members_enforce_them() {
    let dir = tempfile::tempdir().unwrap();
    let config =
        Config::new(dir.path()).listen(free_address()).secret(SECRET).timeout(TEST_TIMEOUT);
    let old = config.clone().pretended_feature_versions(OLD..=TOKEN_RIGHTS_FEATURE_VERSION - 1);
    let node = Node::open(old.clone()).await.unwrap();
    let hasty = Node::open(old.timeout(Duration::from_millis(200))).await.unwrap();
    let all = || Some(vec!["*".to_owned()]);
    let prices = || Some(vec!["prices".to_owned()]);
    node.issue_token("till", Rights::Write, None, all()).await.unwrap();
    let before = node.tokens().await.unwrap();
    hasty.issue_token_with("till", Rights::Write, None, all(), prices()).await.unwrap_err();
    hasty.update_token("till", None, None, prices()).await.unwrap_err();
    assert_eq!(node.tokens().await.unwrap(), before);
    for node in [hasty, node] {
        node.close().await.unwrap();
    }

    let node = Node::open(config).await.unwrap();
    node.update_token("till", None, None, prices()).await.unwrap();
    assert_eq!(node.tokens().await.unwrap()[0].read_only, ["prices"]);
    node.close().await.unwrap();
}
