//! A migrator and a consumer whose lock has gone without their knowledge.

use std::time::Duration;

use quorumlite_system::feeds::lock_name;

use super::TEST_TIMEOUT;
use crate::{Config, Migration, MigrationStep, Migrator, Node, Value};

async fn open() -> Node {
    Node::open(Config::new(":memory:").timeout(TEST_TIMEOUT)).await.unwrap()
}

/// Leaves the state after the lock has expired, and another holder has taken and released it.
async fn release(node: &Node, name: &str) {
    let local = node.local_for_test();
    let lease = local.core().unwrap().consensus.system_database().leases().get(name).unwrap();
    node.backend
        .command(lease.into_claim(name).release(), node.backend.deadline(None))
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_migrator_that_lost_the_lock_applies_nothing_twice() {
    let node = open().await;
    let counter = Migration::sql(1, "counter", "CREATE TABLE counter AS SELECT 0 AS n");
    let all = vec![counter, Migration::external(2, "slow")];
    let [slow, other] = [(); 2].map(|()| node.migrator(all.clone().into(), Default::default()));
    let call = async |migrator: &Migrator| match migrator.next().await {
        Ok(MigrationStep::Call { version: 2, transaction }) => {
            transaction.execute("UPDATE counter SET n = n + 1", ()).await.unwrap()
        }
        step => panic!("{step:?}"),
    };
    call(&slow).await;
    release(&node, "quorumlite_migrations").await;
    // The other migrator takes the lock, then waits for the write lock until the slow one fails.
    let mut second = std::pin::pin!(async {
        call(&other).await;
        other.next().await
    });
    while node.lock_holder("quorumlite_migrations").await.unwrap().is_none() {
        tokio::time::timeout(Duration::from_millis(250), &mut second).await.unwrap_err();
    }
    let (first, second) = tokio::join!(slow.next(), second);
    for (step, applied) in [(first, [1]), (second, [2])] {
        let Ok(MigrationStep::Done(report)) = &step else { panic!("{step:?}") };
        assert_eq!(report.applied, applied);
    }
    let counted = node.query("SELECT n FROM counter", ()).await.unwrap();
    assert_eq!(counted.values(), [[Value::Integer(1)]]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_consumer_that_lost_its_lock_is_told_and_starts_again() {
    let node = open().await;
    node.create_feed("f", Default::default()).await.unwrap();
    node.execute("CREATE TABLE t AS SELECT 1", ()).await.unwrap();
    let feed = node.feed("f").await.unwrap();
    let commit = feed.next(Some(TEST_TIMEOUT)).await.unwrap().unwrap();
    release(&node, &lock_name("f")).await;
    assert_eq!(feed.next(Some(TEST_TIMEOUT)).await.unwrap_err().code().as_str(), "CONFLICT_FEED");
    assert_eq!(feed.ack(commit.position).await.unwrap_err().code().as_str(), "CONFLICT_FEED");
    assert_eq!(feed.next(Some(TEST_TIMEOUT)).await.unwrap().as_ref(), Some(&commit));
    feed.ack(commit.position).await.unwrap();
}
