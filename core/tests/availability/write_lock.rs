//! The write lock in a cluster of three, also while leaders and holders fail.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use quorumlite::{Config, Consistency, LockOptions, Node, SessionOptions};
use quorumlite_base::error::WireError;
use rustix::process::Signal;

use crate::support::process::{self, Processes};
use crate::support::sessions::{
    connect, connect_with, fails, insert_mebibytes, number, run, spawn_waiter, text,
};
use crate::support::{Cluster, TEST_TIMEOUT, equal_content, eventually, eventually_sync};

const TABLE: &str = "CREATE TABLE t(v)";
const VALUES: &str = "SELECT group_concat(v) FROM t";

fn insert(value: usize) -> String {
    format!("BEGIN IMMEDIATE; INSERT INTO t VALUES ({value}); COMMIT")
}

async fn start() -> Cluster {
    start_with(|config| config).await
}

async fn start_with(adjust: fn(Config) -> Config) -> Cluster {
    let cluster = Cluster::start_with(adjust).await;
    cluster.nodes[0].execute(TABLE, ()).await.unwrap();
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    cluster
}

/// Closes the cluster and returns the values that all its nodes had.
async fn finish(cluster: Cluster) -> String {
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    let values = text(&connect(&cluster.nodes[0]).await, VALUES).await;
    cluster.close().await;
    values
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn a_holder_excludes_other_nodes_and_is_named() {
    let cluster = start().await;
    for (i, node) in cluster.nodes.iter().enumerate() {
        let holder = connect(node).await;
        run(&holder, "BEGIN EXCLUSIVE").await;
        for other in [1, 2].map(|step| &cluster.nodes[(i + step) % 3]) {
            let timeout = Some(Duration::from_millis(500));
            let other = other.session(SessionOptions { timeout, ..Default::default() }).unwrap();
            run(&other, "PRAGMA busy_timeout = 0").await;
            for sql in ["BEGIN EXCLUSIVE", "INSERT INTO t VALUES (9)"] {
                let e = fails(&other, sql).await;
                assert_eq!(e.code().as_str(), "SQLITE_BUSY", "{sql}: {e}");
            }
        }

        for node in [node, &cluster.nodes[cluster.leader().await]] {
            eventually("the status names the holder", || async {
                node.status()
                    .unwrap()
                    .write_lock_holder
                    .filter(|holder| *holder == format!("n{}", i + 1))
            })
            .await;
        }
        run(&holder, &format!("INSERT INTO t VALUES ({i}); COMMIT")).await;
    }
    assert_eq!(finish(cluster).await, "0,1,2");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn nodes_are_served_in_order_whatever_their_busy_timeout() {
    let cluster = start().await;
    for [first, second, third] in [[0, 2, 1], [1, 2, 0], [2, 0, 1]] {
        let holder = connect(&cluster.nodes[first]).await;
        run(&holder, "BEGIN IMMEDIATE").await;
        let mut waiters = Vec::new();
        for i in [second, third] {
            let sql = format!("PRAGMA busy_timeout = 0; {}", insert(i));
            waiters.push(spawn_waiter(&cluster.nodes[i], &sql).await);
        }
        run(&holder, &format!("INSERT INTO t VALUES ({first}); COMMIT")).await;
        join_all(waiters).await.into_iter().for_each(Result::unwrap);
    }
    assert_eq!(finish(cluster).await, "0,2,1,1,2,0,2,0,1");
}

/// Every caller continues until all have committed enough, so no node's queue ever empties.
#[tokio::test(flavor = "multi_thread")]
async fn no_node_starves_and_no_transaction_fails() {
    // A busy machine must not make a holder lose its lease.
    let cluster = start_with(|config| config.failure_timeout(Duration::from_secs(10))).await;
    let commits = [(); 12].map(|()| AtomicUsize::new(0));
    let counts = || commits.iter().map(|count| count.load(Ordering::SeqCst));
    let caller = async |i: usize| {
        let session = connect(&cluster.nodes[i % 3]).await;
        while counts().any(|count| count < 10) {
            if i < 3 {
                run(&session, "INSERT INTO t SELECT count(*) FROM t").await;
            } else {
                run(&session, "BEGIN IMMEDIATE").await;
                let count = number(&session, "SELECT count(*) FROM t").await;
                run(&session, &format!("INSERT INTO t VALUES ({count}); COMMIT")).await;
            }
            commits[i].fetch_add(1, Ordering::SeqCst);
        }
    };
    join_all((0..commits.len()).map(caller)).await;
    let expected: Vec<_> = (0..counts().sum::<usize>()).map(|i| i.to_string()).collect();
    assert_eq!(finish(cluster).await, expected.join(","));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn leadership_transfers_do_not_fail_the_holder() {
    let cluster = start().await;
    let nodes = &cluster.nodes;
    let holder = connect(&nodes[1]).await;
    run(&holder, "BEGIN IMMEDIATE").await;
    let waiters = [
        spawn_waiter(&nodes[0], "INSERT INTO t VALUES (2)").await,
        spawn_waiter(&nodes[2], &insert(2)).await,
    ];
    for leader in ["n3", "n2", "n1"] {
        nodes[0].transfer_leadership(leader, None).await.unwrap();
        // Long enough for both waiters to reach the new leader.
        tokio::time::sleep(Duration::from_secs(1)).await;
        run(&holder, "INSERT INTO t VALUES (1)").await;
    }
    run(&holder, "COMMIT").await;
    join_all(waiters).await.into_iter().for_each(Result::unwrap);
    assert_eq!(finish(cluster).await, "1,1,1,2,2");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn a_waiter_outlasts_a_time_without_a_leader() {
    let mut cluster = start().await;
    let holder = connect(&cluster.nodes[2]).await;
    run(&holder, "BEGIN IMMEDIATE; INSERT INTO t VALUES (1)").await;
    // The busy handler repeats its request, without a timeout.
    let waiter = connect(&cluster.nodes[2]).await;
    let restart = async {
        for node in &cluster.nodes[..2] {
            node.close().await.unwrap();
        }
        eventually("no leader", || async { cluster.nodes[2].status().unwrap().not_serving }).await;
        tokio::time::sleep(Duration::from_millis(500)).await;
        let reopened = join_all([cluster.open(0), cluster.open(1)]).await;
        run(&holder, "COMMIT").await;
        reopened
    };
    let sql = insert(2);
    let mut waits = std::pin::pin!(run(&waiter, &sql));
    crate::support::sessions::assert_waits(&mut waits).await;
    let (reopened, ()) = tokio::join!(restart, waits);
    cluster.nodes.splice(..2, reopened.into_iter().map(Result::unwrap));
    assert_eq!(finish(cluster).await, "1,2");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn restarts_of_the_leader_fail_no_transaction_on_other_nodes() {
    let mut cluster = start().await;
    let restarts = AtomicUsize::new(0);
    let commits = AtomicUsize::new(0);
    let mut sessions = Vec::new();
    for i in [1, 1, 2, 2] {
        sessions.push(connect(&cluster.nodes[i]).await);
    }
    let callers = sessions.iter().zip([0, 150, 0, 0]).map(async |(session, pause_ms)| {
        while restarts.load(Ordering::SeqCst) < 5 {
            run(session, "BEGIN IMMEDIATE; INSERT INTO t SELECT count(*) FROM t").await;
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
            run(session, "COMMIT").await;
            commits.fetch_add(1, Ordering::SeqCst);
        }
    });
    let restart = async {
        while restarts.load(Ordering::SeqCst) < 5 {
            let first = &cluster.nodes[0];
            eventually("n1 leads", || async { first.transfer_leadership("n1", None).await.ok() })
                .await;
            first.close().await.unwrap();
            cluster.nodes[0] = cluster.open(0).await.unwrap();
            restarts.fetch_add(1, Ordering::SeqCst);
        }
    };
    tokio::join!(join_all(callers), restart);
    let expected: Vec<_> = (0..commits.into_inner()).map(|i| i.to_string()).collect();
    assert_eq!(finish(cluster).await, expected.join(","));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn named_locks_and_the_lease_are_renewed_during_a_long_transaction() {
    let cluster = start().await;
    let holder = connect(&cluster.nodes[1]).await;
    run(&holder, "BEGIN; INSERT INTO t VALUES (1)").await;
    let waiter = spawn_waiter(&cluster.nodes[2], &insert(2)).await;
    let ttl = Duration::from_secs(2);
    let mut locks = Vec::new();
    for (node, name) in cluster.nodes.iter().zip(["a", "b", "c"]) {
        let options = LockOptions { ttl: Some(ttl), timeout: Some(TEST_TIMEOUT) };
        locks.push(node.lock(name, options).await.unwrap());
    }
    tokio::time::sleep(3 * ttl).await;
    for lock in locks {
        assert!(lock.is_held(), "{}", lock.name());
        lock.release().await.unwrap();
    }
    run(&holder, "COMMIT").await;
    waiter.await.unwrap();
    assert_eq!(finish(cluster).await, "1,2");
}

/// The entry point of the child process, not a test.
#[test]
fn child_node() {
    let Some(config) = process::setup() else { return };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let node = runtime.block_on(Node::open(config)).unwrap();
    let options = SessionOptions {
        consistency: Some(Consistency::Linearizable),
        idle_timeout: 10 * TEST_TIMEOUT,
        ..Default::default()
    };
    let session = runtime.block_on(connect_with(&node, options));
    let mut task = None;
    process::serve(|command| {
        let sql = command[1..].join(" ");
        match command[0] {
            "state" => return node.status().unwrap().state.to_owned(),
            "applied" => return node.status().unwrap().applied_index.to_string(),
            "read" => return runtime.block_on(text(&session, &sql)),
            // The encoded code also tells the cause of a conflict.
            "fail" => return WireError::from(&runtime.block_on(fails(&session, &sql))).code,
            "run" => runtime.block_on(run(&session, &sql)),
            "wait" => task = Some(runtime.block_on(spawn_waiter(&node, &sql))),
            "large" => {
                let session = runtime.block_on(connect(&node));
                task = Some(runtime.spawn(async move {
                    run(&session, "BEGIN IMMEDIATE").await;
                    insert_mebibytes(&session, 64).await;
                    run(&session, "COMMIT").await;
                }));
            }
            "join" => runtime.block_on(task.take().unwrap()).unwrap(),
            other => panic!("unknown command {other}"),
        }
        String::new()
    });
}

/// Three processes, and their indexes with the leader's first.
fn start_processes() -> (Processes, [usize; 3]) {
    let mut all = Processes::start("write_lock::child_node", 3);
    let leader = all.leader();
    ask(&mut all, leader, &format!("run {TABLE}"));
    (all, [0, 1, 2].map(|step| (leader + step) % 3))
}

fn ask(all: &mut Processes, i: usize, command: &str) -> String {
    all.members[i].as_mut().expect("it runs").ask(command)
}

fn assert_all_read(all: &mut Processes, sql: &str, expected: &str) {
    for member in all.others() {
        assert_eq!(member.ask(&format!("read {sql}")), expected);
    }
}

#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn the_death_of_the_leader_does_not_fail_the_holder() {
    // The followers campaign in a fixed order, so the holder and the waiter each get to lead.
    for (holder, waiter) in [(1, 2), (2, 1)] {
        let (mut all, nodes) = start_processes();
        let holder = nodes[holder];
        let waiter = nodes[waiter];
        ask(&mut all, holder, "run BEGIN; INSERT INTO t VALUES (1)");
        ask(&mut all, waiter, &format!("wait {}", insert(3)));
        all.kill(nodes[0]);
        all.leader();
        // Outlast the lease from the old leader.
        std::thread::sleep(Duration::from_secs(4));
        ask(&mut all, holder, "run INSERT INTO t VALUES (2); COMMIT");
        ask(&mut all, waiter, "join");
        assert_all_read(&mut all, VALUES, "1,2,3");
    }
}

#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn a_killed_holder_loses_the_lock() {
    for holder in [0, 1] {
        let (mut all, nodes) = start_processes();
        ask(&mut all, nodes[holder], "run BEGIN; INSERT INTO t VALUES (1)");
        ask(&mut all, nodes[2], &format!("wait {}", insert(2)));
        all.kill(nodes[holder]);
        ask(&mut all, nodes[2], "join");
        assert_all_read(&mut all, VALUES, "2");
    }
}

/// To the other nodes, a suspended process looks like one that is cut off.
#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn a_suspended_holder_loses_the_lock_and_cannot_commit() {
    for holder in [0, 1] {
        let (mut all, nodes) = start_processes();
        let holder = nodes[holder];
        ask(&mut all, holder, "run BEGIN IMMEDIATE; SELECT * FROM t; INSERT INTO t VALUES (1)");
        all.members[holder].as_ref().unwrap().signal(Signal::STOP);
        ask(&mut all, nodes[2], &format!("run {}", insert(2)));
        all.members[holder].as_ref().unwrap().signal(Signal::CONT);
        let code = ask(&mut all, holder, "fail COMMIT");
        assert!(matches!(&*code, "COMMIT_CONFLICT" | "BUSY_WRITE_LOCK_LOST"), "{code}");
        ask(&mut all, holder, &format!("run {}", insert(3)));
        assert_all_read(&mut all, VALUES, "2,3");
    }
}

/// A follower's transaction continues with the next leader. The leader's own leaves no rows.
#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn a_transaction_is_atomic_if_the_leader_dies_between_its_chunks() {
    const COUNT: &str = "SELECT CAST(count(*) AS TEXT) FROM t";
    for (writer, rows) in [(0, "1"), (1, "65")] {
        let (mut all, nodes) = start_processes();
        let applied = |all: &mut Processes| ask(all, nodes[0], "applied").parse::<u64>().unwrap();
        let before = applied(&mut all);
        ask(&mut all, nodes[writer], "large");
        let seen = eventually_sync("chunks are applied", || {
            Some(applied(&mut all) - before).filter(|entries| *entries > 5)
        });
        all.kill(nodes[0]);
        assert!(seen < 48, "the leader was killed too late, after {seen} entries");
        ask(&mut all, nodes[2], &format!("run {}", insert(1)));
        if writer != 0 {
            ask(&mut all, nodes[writer], "join");
        }
        all.open(nodes[0]);
        assert_all_read(&mut all, COUNT, rows);
    }
}
