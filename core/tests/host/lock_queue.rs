//! Transactions wait for the write lock without a thread, and for as long as it passes on.

#![cfg(target_os = "linux")]

use std::time::Duration;

use quorumlite::{Config, Database, Node, Result, SessionOptions, TransactionOptions};
use tokio::task::JoinSet;

use crate::support::resources::{Peak, set_limit};
use crate::support::subprocess::ran_in_subprocess;
use crate::support::{ENDLESS_TIMEOUT, TEST_TIMEOUT, eventually, integer, without_waiting};

const INCREMENT: &str = "UPDATE t SET n = n + 1";
const CALLERS: usize = 1000;
/// All callers together hold the lock for longer than this.
const TIMEOUT: Duration = Duration::from_secs(3);
const HOLD_TIME: Duration = Duration::from_millis(4);

async fn open(dir: &tempfile::TempDir, as_client: bool) -> Node {
    let mut config = Config::new(dir.path()).timeout(TEST_TIMEOUT);
    config.through_socket = as_client;
    let node = Node::open(config).await.unwrap();
    node.execute("CREATE TABLE t AS SELECT 0 AS n", ()).await.unwrap();
    node
}

/// Increments the counter in one of several ways, which `caller` chooses.
async fn increment(node: Database, caller: usize, timeout: Duration) -> Result<()> {
    let timeout = Some(timeout);
    if caller.is_multiple_of(2) {
        let transaction = node.begin(TransactionOptions { timeout, ..Default::default() })?;
        transaction.execute(INCREMENT, ()).await?;
        tokio::time::sleep(HOLD_TIME).await;
        return transaction.commit().await.map(drop);
    }
    let session = node.session(SessionOptions { timeout, ..Default::default() })?;
    session.execute("BEGIN IMMEDIATE", ()).await?;
    session.execute(INCREMENT, ()).await?;
    tokio::time::sleep(HOLD_TIME).await;
    session.execute("COMMIT", ()).await.map(drop)
}

async fn queue_up(as_client: bool) {
    set_limit(256);
    let dir = tempfile::tempdir().unwrap();
    let node = open(&dir, as_client).await;
    let peak = Peak::of_threads();
    let callers: JoinSet<_> =
        (0..CALLERS).map(|caller| increment(node.clone().into(), caller, TIMEOUT)).collect();
    for result in callers.join_all().await {
        result.unwrap();
    }
    assert_eq!(integer(&node.query("SELECT n FROM t", ()).await.unwrap()), CALLERS as i64);
    assert!(peak.get() < 50, "{} threads", peak.get());
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_transactions_need_few_threads() {
    if !ran_in_subprocess("lock_queue::a_thousand_transactions_need_few_threads") {
        queue_up(false).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: holds the lock for several seconds"]
async fn those_of_a_client_need_few_threads_too() {
    if !ran_in_subprocess("lock_queue::those_of_a_client_need_few_threads_too") {
        queue_up(true).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stuck_holder_fails_each_waiter_at_its_own_timeout_and_delays_no_other_database() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(&dir, false).await;
    let options = SessionOptions { idle_timeout: ENDLESS_TIMEOUT, ..Default::default() };
    let holder = node.session(options).unwrap();
    holder.execute("BEGIN IMMEDIATE", ()).await.unwrap();
    let wait = |count, timeout| -> JoinSet<_> {
        (0..count).map(|caller| increment(node.clone().into(), caller, timeout)).collect()
    };
    let fail = async || {
        let results = without_waiting(wait(CALLERS, Duration::from_millis(500)).join_all()).await;
        let is_busy = |result: &&Result<()>| {
            result.as_ref().is_err_and(|error| error.code().as_str() == "SQLITE_BUSY")
        };
        assert_eq!(results.iter().find(|result| !is_busy(result)).map(|r| format!("{r:?}")), None);
    };
    fail().await;

    let patient = wait(500, ENDLESS_TIMEOUT);
    let are_waiting = || async { (node.status().unwrap().write_lock_waiters == 500).then_some(()) };
    eventually("the status counts all waiters", are_waiting).await;
    fail().await;
    let other = node.create_database("other", None).await.unwrap();
    other.execute("CREATE TABLE t AS SELECT 0 AS n", ()).await.unwrap();
    without_waiting(increment(other, 0, ENDLESS_TIMEOUT)).await.unwrap();
    drop(patient);
    node.close().await.unwrap();
}

/// The deferred ones have all descriptors, and the immediate ones all turns at the lock.
#[tokio::test(flavor = "multi_thread")]
async fn deferred_and_immediate_transactions_do_not_wait_for_each_other() {
    if ran_in_subprocess(
        "lock_queue::deferred_and_immediate_transactions_do_not_wait_for_each_other",
    ) {
        return;
    }
    set_limit(256);
    let dir = tempfile::tempdir().unwrap();
    let node = open(&dir, false).await;
    let mut callers = JoinSet::new();
    for _ in 0..100 {
        let session = node.session(SessionOptions::default()).unwrap();
        callers.spawn(async move {
            for sql in ["BEGIN", INCREMENT, "COMMIT"] {
                session.execute(sql, ()).await?;
            }
            Ok(())
        });
    }
    for caller in 0..100 {
        callers.spawn(increment(node.clone().into(), caller, TEST_TIMEOUT));
    }
    for result in callers.join_all().await {
        result.unwrap();
    }
    node.close().await.unwrap();
}
