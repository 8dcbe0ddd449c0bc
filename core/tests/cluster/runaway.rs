//! A write that never ends holds the write lock until its timeout, and no longer.

use std::time::{Duration, Instant};

use quorumlite::{
    Config, Consistency, Error, ErrorKind, Node, SessionOptions, Statement, WriteOptions,
};

use crate::support::sessions::{connect, run};
use crate::support::{Cluster, TEST_TIMEOUT, equal_content, eventually, integer, query};

const RUNAWAY: &str = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) \
                       INSERT INTO t SELECT max(i) FROM n";
const INSERT: &str = "INSERT INTO t VALUES (1)";
const TIMEOUT: Duration = Duration::from_secs(3);

fn within(timeout: Duration) -> WriteOptions {
    WriteOptions { timeout: Some(timeout), key: None }
}

/// Its first statement succeeds.
async fn run_away(node: &Node, timeout: Duration) -> Error {
    let statements = vec![Statement::from(INSERT), Statement::from(RUNAWAY)];
    node.execute_batch_with(statements, within(timeout)).await.expect_err("it does not end")
}

/// Waits until somebody keeps the write lock, which must be leased to `node`.
async fn wait_until_locked(node: &Node) {
    let probe = connect(node).await;
    run(&probe, "PRAGMA busy_timeout = 0").await;
    let is_locked = || async { probe.execute("DELETE FROM t WHERE 0", ()).await.err() };
    assert_eq!(eventually("a holder", is_locked).await.code().as_str(), "SQLITE_BUSY");
}

async fn count(node: &Node) -> i64 {
    integer(&query(node, "SELECT count(*) FROM t", Consistency::Linearizable).await.unwrap())
}

/// The simulation checks the bound for single writes without a real clock, in `check_runaway`.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn a_runaway_write_holds_the_lock_until_its_timeout_and_no_longer() {
    let cluster = Cluster::start().await;
    let [leader, second, third] = &cluster.nodes[..] else { panic!("three nodes") };
    leader.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let session = second.session(SessionOptions { timeout: Some(TIMEOUT), ..Default::default() });
    let session = session.unwrap();
    let other = connect(third).await;
    for (rows, holder) in [(2, leader), (4, second)] {
        let begun = Instant::now();
        let runaway = async {
            match rows {
                2 => run_away(second, TIMEOUT).await,
                _ => session.execute(RUNAWAY, ()).await.expect_err("it does not end"),
            }
        };
        let others = async {
            wait_until_locked(holder).await;
            assert_eq!(count(third).await, rows - 2, "reads do not wait");
            tokio::join!(third.execute(INSERT, ()), run(&other, INSERT)).0.unwrap();
            begun.elapsed()
        };
        let (error, waited) = tokio::join!(runaway, others);
        assert_eq!((error.code().as_str(), error.maybe_applied()), ("TIMEOUT", false), "{error}");
        assert!((TIMEOUT * 8 / 10..TIMEOUT * 2).contains(&waited), "{waited:?}");
        assert_eq!(count(leader).await, rows);
    }
    equal_content(&[leader, second, third]).await;
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn closing_interrupts_a_runaway_write_which_never_runs_again() {
    let dir = tempfile::tempdir().unwrap();
    let config = Config::new(dir.path()).timeout(TIMEOUT);
    let node = Node::open(config.clone()).await.unwrap();
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let close = async {
        wait_until_locked(&node).await;
        node.close().await.unwrap();
    };
    let both = async { tokio::join!(run_away(&node, 10 * TEST_TIMEOUT), close) };
    tokio::time::timeout(TEST_TIMEOUT, both).await.unwrap();
    let node = Node::open(config).await.unwrap();
    node.execute(INSERT, ()).await.unwrap();
    assert_eq!(count(&node).await, 1);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_that_time_out_behind_a_runaway_write_are_not_applied() {
    let node = Node::open(Config::new(":memory:").timeout(TEST_TIMEOUT)).await.unwrap();
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let later = async {
        wait_until_locked(&node).await;
        for _ in 0..3 {
            let impatient = node.execute_with(INSERT.into(), within(TIMEOUT / 20));
            impatient.await.expect_err("it waits behind the other");
        }
        node.execute(INSERT, ()).await.unwrap();
    };
    tokio::join!(run_away(&node, TIMEOUT), later);
    assert_eq!(count(&node).await, 1);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn many_writes_that_expire_behind_a_transaction_share_few_entries() {
    let cluster = Cluster::start().await;
    let [leader, second, _] = &cluster.nodes[..] else { panic!("three nodes") };
    leader.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let holder = connect(leader).await;
    run(&holder, "BEGIN IMMEDIATE").await;
    let before = leader.status().unwrap().last_log_index;
    let writes =
        (0..60).map(|at| [leader, second][at % 2].execute_with(INSERT.into(), within(TIMEOUT)));
    for (at, result) in futures_util::future::join_all(writes).await.into_iter().enumerate() {
        // The error of a forwarded write needs a commit, which a slow disk may delay.
        let error = result.unwrap_err();
        assert!(
            error.code().as_str() == "SQLITE_BUSY" || at % 2 == 1 && error.maybe_applied(),
            "{error}"
        );
    }
    let status = leader.status().unwrap();
    assert!(status.last_log_index - before < 15, "{} entries", status.last_log_index - before);
    assert_eq!(status.write_lock_holder, Some(status.node_id));
    run(&holder, "COMMIT").await;
    assert_eq!(count(leader).await, 0);
    cluster.close().await;
}

/// The follower sends the write again after 5 s, and that copy waits behind the first.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_runaway_write_that_is_forwarded_twice_reports_a_timeout() {
    let cluster = Cluster::start().await;
    cluster.nodes[0].execute("CREATE TABLE t(a)", ()).await.unwrap();
    let error = run_away(&cluster.nodes[1], Duration::from_secs(8)).await;
    assert_eq!(error.kind(), ErrorKind::Timeout, "{error}");
    assert_eq!(count(&cluster.nodes[0]).await, 0);
    cluster.close().await;
}
