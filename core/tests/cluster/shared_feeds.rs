//! Feeds that follow a pattern of databases.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use quorumlite::{ChangeOp, Commit, Config, Database, ErrorCode, Feed, FeedOptions, Node};

use crate::support::{Cluster, TEST_TIMEOUT};

fn options() -> FeedOptions {
    FeedOptions { databases: Some(vec!["users/*".into()]), ..FeedOptions::default() }
}

async fn tenant(node: &Node, name: &str) -> Database {
    let database = node.create_database(name, None).await.unwrap();
    database.execute("CREATE TABLE t(v, padding)", ()).await.unwrap();
    database
}

async fn next(feed: &Feed) -> Commit {
    feed.next(Some(TEST_TIMEOUT)).await.unwrap().expect("a commit")
}

/// All unacknowledged commits of the feed `f`.
async fn read_all(node: &Node) -> Vec<Commit> {
    let mut commits = node.read_feed("f", None, Some(TEST_TIMEOUT)).await.unwrap();
    let newest = node.feeds().await.unwrap()[0].position;
    while let Some(last) = commits.last().map(|last| last.position).filter(|last| *last < newest) {
        commits.extend(node.read_feed("f", Some(last), Some(TEST_TIMEOUT)).await.unwrap());
    }
    commits
}

/// The values that `commits` insert, by database.
fn inserted(commits: &[Commit]) -> BTreeMap<&str, Vec<i64>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for commit in commits {
        let values = commit.changes.iter().filter_map(|change| change.after.as_ref()?[0].as_i64());
        all.entry(&*commit.database).or_default().extend(values);
    }
    all
}

#[tokio::test(flavor = "multi_thread")]
async fn a_feed_follows_existing_later_and_dropped_databases() {
    let dir = tempfile::tempdir().unwrap();
    let config = Config::new(dir.path().join("n")).timeout(TEST_TIMEOUT);
    let node = Node::open(config.clone()).await.unwrap();
    let ann = tenant(&node, "users/ann").await;
    ann.execute("INSERT INTO t(v) VALUES (1)", ()).await.unwrap();
    let tables = Some(vec!["t".into(), "future".into()]);
    let options = FeedOptions { snapshot: true, tables, ..options() };
    node.create_feed("f", options.clone()).await.unwrap();
    node.execute("CREATE TABLE t AS SELECT 2", ()).await.unwrap();
    tenant(&node, "teams/one").await;
    let bob = tenant(&node, "users/bob").await;
    bob.execute("INSERT INTO t(v) VALUES (3)", ()).await.unwrap();
    bob.execute("CREATE TABLE other AS SELECT 4", ()).await.unwrap();
    node.drop_database("users/ann").await.unwrap();
    node.close().await.unwrap();

    let node = Node::open(config.through_socket(true)).await.unwrap();
    node.create_feed("f", options).await.unwrap();
    assert_eq!(node.feeds().await.unwrap()[0].databases, ["users/*"]);
    let feed = node.feed("f").await.unwrap();
    for (database, is_snapshot, ops) in [
        ("users/ann", true, &[ChangeOp::Schema, ChangeOp::Insert][..]),
        ("users/bob", false, &[ChangeOp::Schema]),
        ("users/bob", false, &[ChangeOp::Insert]),
    ] {
        let commit = next(&feed).await;
        assert_eq!((&*commit.database, commit.snapshot), (database, is_snapshot));
        assert_eq!(Vec::from_iter(commit.changes.iter().map(|change| change.op)), ops);
    }
    let dropped = next(&feed).await;
    assert_eq!(dropped.database, "users/ann");
    assert!(dropped.changes[0].sql.as_ref().unwrap().starts_with("DROP TABLE"), "{dropped:?}");
    feed.ack(dropped.position).await.unwrap();
    let info = node.feeds().await.unwrap().remove(0);
    assert_eq!((info.lag, info.lag_bytes), (0, 0));
    node.close().await.unwrap();
}

/// The large commits have their records in several entries, between which others must not come.
#[tokio::test(flavor = "multi_thread")]
async fn concurrent_commits_of_many_databases_arrive_once_and_in_order() {
    const WRITES: i64 = 12;
    let cluster = Cluster::start().await;
    cluster.nodes[0].create_feed("f", options()).await.unwrap();
    let write = async |number: usize| {
        let database = tenant(&cluster.nodes[number % 3], &format!("users/{number}")).await;
        for v in 0..WRITES {
            let bytes = if number < 2 && v % 4 == 1 { 1_500_000 } else { 1 };
            let insert = format!("INSERT INTO t VALUES ({v}, zeroblob({bytes}))");
            database.execute(insert, ()).await.unwrap();
        }
    };
    join_all((0..8).map(write)).await;

    let commits = read_all(&cluster.nodes[1]).await;
    let by_database = inserted(&commits);
    assert_eq!(by_database.len(), 8);
    for (database, values) in by_database {
        assert_eq!(values, Vec::from_iter(0..WRITES), "{database}");
    }
    assert!(commits.is_sorted_by(|a, b| a.position + 1 == b.position && a.index <= b.index));
    cluster.nodes[2].ack_feed("f", commits.last().unwrap().position).await.unwrap();
    assert_eq!(cluster.nodes[2].feeds().await.unwrap()[0].lag_bytes, 0);
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_size_limit_counts_all_databases_and_definitions_are_checked() {
    let node = Node::open(Config::new(":memory:").timeout(TEST_TIMEOUT)).await.unwrap();
    node.create_feed("f", FeedOptions { max_bytes: Some(2500), ..options() }).await.unwrap();
    for (name, is_full) in [("users/a", false), ("users/b", false), ("users/c", true)] {
        let database = tenant(&node, name).await;
        let written = database.execute("INSERT INTO t VALUES (1, zeroblob(900))", ()).await;
        let refusal = written.err().map(|error| error.code());
        assert_eq!(refusal, is_full.then_some(ErrorCode::BusyFeedFull), "{name}");
    }
    let last = node.database("users/c").await.unwrap();
    while last.execute("INSERT INTO t VALUES (1, 1)", ()).await.is_ok() {}
    node.drop_database("users/b").await.expect("a drop always fits");
    node.drop_database("users/c").await.expect("a drop always fits");
    let feed = node.feeds().await.unwrap().remove(0);
    assert!(!feed.lost && feed.lag_bytes > feed.max_bytes, "{feed:?}");

    let other = FeedOptions { max_bytes: Some(2500), ..FeedOptions::default() };
    assert_eq!(node.create_feed("f", other).await.unwrap_err().code(), ErrorCode::ConfigExists);
    let empty = FeedOptions { databases: Some(Vec::new()), ..options() };
    assert_eq!(node.create_feed("g", empty).await.unwrap_err().code(), ErrorCode::ConfigFeed);
    let tenant = node.database("users/a").await.unwrap();
    assert_eq!(tenant.create_feed("g", options()).await.unwrap_err().code(), ErrorCode::ConfigFeed);
    node.close().await.unwrap();
}
