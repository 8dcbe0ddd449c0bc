//! Locks: one holder at a time, whatever happens to holders and leaders.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorumlite::{
    BackupOptions, Config, Consistency, ErrorKind, LoadOptions, Lock, LockOptions, Node,
    SessionOptions, params,
};

use crate::support::{
    Cluster, TEST_TIMEOUT, copy_directory, equal_content, eventually, integer, query,
};

/// Outlasts the test, so a free lock must have been released.
const LONG: LockOptions = ttl(Duration::from_secs(3600));

const fn ttl(ttl: Duration) -> LockOptions {
    LockOptions { ttl: Some(ttl), timeout: Some(TEST_TIMEOUT) }
}

async fn standalone(dir: &tempfile::TempDir) -> Node {
    let config = Config::new(dir.path().join("n")).node_id("n").timeout(TEST_TIMEOUT);
    Node::open(config).await.expect("it opens")
}

async fn take(node: &Node, name: &str) -> Lock {
    node.lock(name, LONG).await.expect("the lock")
}

async fn is_taken(node: &Node, name: &str) -> bool {
    let lock = node.try_lock(name, LONG).await.expect("an answer");
    let Some(lock) = lock else { return true };
    lock.release().await.expect("it is released");
    false
}

fn applied(node: &Node) -> u64 {
    node.status().expect("a status").applied_index
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_is_exclusive_across_leader_changes() {
    let cluster = Cluster::start().await;
    let table = "CREATE TABLE turn(number INTEGER PRIMARY KEY, token INTEGER)";
    cluster.nodes[0].execute(table, ()).await.expect("a table");
    let inside = Arc::new(AtomicBool::new(false));
    let mut workers = tokio::task::JoinSet::new();
    for (i, node) in cluster.nodes.iter().cycle().take(6).cloned().enumerate() {
        let inside = inside.clone();
        workers.spawn(async move {
            for round in 0..3 {
                let lock = take(&node, "turns").await;
                assert!(!inside.swap(true, Ordering::SeqCst), "two hold it");
                // Holding the lock makes a local read fresh enough.
                let count = node.query("SELECT count(*) FROM turn", ()).await.expect("a count");
                if i < 3 && round == 1 {
                    let me = format!("n{}", i + 1);
                    let lead = || async { node.transfer_leadership(&me, None).await.ok() };
                    eventually("another leader", lead).await;
                }
                let row = params![integer(&count), lock.token() as i64];
                node.execute("INSERT INTO turn VALUES (?, ?)", row).await.expect("the next number");
                inside.store(false, Ordering::SeqCst);
                lock.release().await.expect("it was held");
            }
        });
    }
    workers.join_all().await;
    let rising =
        "SELECT count(*) FROM turn a JOIN turn b ON b.number = a.number + 1 AND b.token > a.token";
    let rising = query(&cluster.nodes[0], rising, Consistency::Linearizable).await;
    assert_eq!(integer(&rising.expect("a count")), 6 * 3 - 1);
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_without_a_quorum_learns_it_and_its_writes_are_fenced() {
    let mut cluster = Cluster::start().await;
    cluster.nodes[0].execute("CREATE TABLE t(v)", ()).await.expect("a table");
    let old = cluster.nodes[0].lock("job", ttl(Duration::from_secs(2))).await.expect("the lock");
    for i in [1, 2] {
        cluster.nodes[i].close().await.expect("it closes");
    }
    tokio::time::timeout(TEST_TIMEOUT, old.lost()).await.expect("it is told");
    assert!(!old.is_held());
    cluster.nodes[1] = cluster.open(1).await.expect("it opens");
    let new = take(&cluster.nodes[1], "job").await;
    assert!(new.token() > old.token() && !old.is_held());

    let node = &cluster.nodes[0];
    let write = |lock: &Lock| [lock.guard(), "INSERT INTO t VALUES (1)".into()];
    let e = node.execute_batch(write(&old)).await.expect_err("it is fenced");
    assert_eq!(
        (e.kind(), e.code().as_str(), e.retryable()),
        (ErrorKind::Conflict, "LOCK_LOST", false)
    );
    node.execute_batch(write(&new)).await.expect("the holder writes");
    assert_eq!(integer(&node.query("SELECT count(*) FROM t", ()).await.expect("a count")), 1);
    assert_eq!(old.release().await.expect_err("it was lost").code().as_str(), "LOCK_LOST");
    old.release().await.expect("said once");
    assert!(is_taken(node, "job").await, "nobody releases what is another's");
    cluster.close().await;
}

#[cfg(unix)]
#[test]
fn the_lock_of_a_killed_leader_expires() {
    use crate::support::process::{Processes, serve, setup};

    if let Some(config) = setup() {
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let node = runtime.block_on(Node::open(config)).expect("it opens");
        let mut held = Vec::new();
        return serve(|order| match order {
            ["state"] => node.status().expect("a status").state.to_owned(),
            _ => {
                let lock = runtime.block_on(node.lock("job", ttl(Duration::from_secs(2))));
                held.push(lock.expect("the lock"));
                held[0].token().to_string()
            }
        });
    }
    let mut all = Processes::start("locks::the_lock_of_a_killed_leader_expires", 3);
    let leader = all.leader();
    let first = all.members[leader].as_mut().expect("it runs").ask("lock");
    all.kill(leader);
    let second = all.others().next().expect("another").ask("lock");
    assert!(second.parse::<u64>().expect("a token") > first.parse().expect("a token"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_is_renewed_beyond_its_ttl() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = standalone(&dir).await;
    // A machine stall correctly loses the lock, so try again with a longer TTL.
    for seconds in [1, 4, 16] {
        let time = Duration::from_secs(seconds);
        let lock = node.lock("job", ttl(time)).await.expect("the lock");
        let rival = node.lock("job", LockOptions { timeout: Some(time * 3 / 2), ..LONG }).await;
        if lock.is_held() {
            assert_eq!(rival.expect_err("it is held").code().as_str(), "TIMEOUT");
            return node.close().await.expect("it closes");
        }
    }
    panic!("it was never renewed");
}

#[tokio::test(flavor = "multi_thread")]
async fn waiters_request_once_and_cancelled_waiters_hold_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = standalone(&dir).await;
    node.execute("CREATE TABLE t(v)", ()).await.expect("a table");
    let lock = take(&node, "job").await;
    let mut waiters = tokio::task::JoinSet::new();
    for node in vec![node.clone(); 20] {
        waiters
            .spawn(async move { take(&node, "job").await.release().await.expect("it was held") });
    }
    eventually("a waiter asks", || async { (applied(&node) > lock.token()).then_some(()) }).await;
    let mut last = 0;
    for _ in 0..50 {
        last = node.execute("INSERT INTO t VALUES (1)", ()).await.expect("a write").index;
    }
    assert_eq!(last, lock.token() + 1 + 50);
    drop(lock);
    waiters.join_all().await;

    // Cancel before, during and after the commit.
    for micros in (0..40).map(|i| i * i * 5) {
        let asking = node.lock("job", LONG);
        drop(tokio::time::timeout(Duration::from_micros(micros), asking).await);
    }
    take(&node, "job").await;
    node.close().await.expect("it closes");
}

#[tokio::test(flavor = "multi_thread")]
async fn closing_releases_locks_and_notifies_watchers() {
    let cluster = Cluster::start().await;
    let [holder, watcher] = [&cluster.nodes[1], &cluster.nodes[2]];
    assert_eq!(watcher.lock_holder("it's").await.expect("an answer"), None);
    let (seen, lock) = tokio::join!(watcher.next_lock_holder("it's", None), take(holder, "it's"));
    let seen = seen.expect("an answer").expect("a holder");
    assert_eq!((&*seen.node_id, seen.token), ("n2", lock.token()));
    assert_eq!(watcher.lock_holder("it's").await.expect("an answer"), Some(seen));
    watcher.execute(lock.guard(), ()).await.expect("a guard holds on any node");
    let (waiter, closed) = tokio::join!(holder.lock("it's", LONG), holder.close());
    closed.expect("it closes");
    assert_eq!(waiter.expect_err("it is closed").kind(), ErrorKind::Closed);
    assert!(!lock.is_held());
    let next =
        tokio::time::timeout(TEST_TIMEOUT, watcher.next_lock_holder("it's", Some(lock.token())));
    assert_eq!(next.await.expect("a change").expect("an answer"), None);
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_guard_holds_in_transactions_and_sessions() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = standalone(&dir).await;
    node.execute("CREATE TABLE t(v)", ()).await.expect("a table");
    let session = node.session(SessionOptions::default()).expect("a session");
    let lock = take(&node, "job").await;
    for sql in ["BEGIN", &lock.guard(), "INSERT INTO t VALUES (1)", "COMMIT"] {
        session.execute(sql, ()).await.expect(sql);
    }
    let late = node.transaction(|tx| {
        let lock = &lock;
        async move {
            tx.execute(lock.guard(), ()).await?;
            tx.execute("INSERT INTO t VALUES (2)", ()).await?;
            lock.release().await
        }
    });
    assert_eq!(late.await.expect_err("it went before the commit").code().as_str(), "LOCK_LOST");
    assert_eq!(
        session.execute(lock.guard(), ()).await.expect_err("it is gone").code().as_str(),
        "LOCK_LOST"
    );
    assert_eq!(integer(&node.query("SELECT sum(v) FROM t", ()).await.expect("a sum")), 1);
    node.close().await.expect("it closes");
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_are_not_database_content_and_survive_a_load() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = standalone(&dir).await;
    let empty = node.content_hash().await.expect("a hash").hash;
    let old = take(&node, "backed up").await;
    assert_eq!(node.content_hash().await.expect("a hash").hash, empty);
    assert!(node.query("SELECT * FROM sqlite_schema", ()).await.expect("a schema").is_empty());
    let copy = dir.path().join("copy.db");
    node.backup(&copy, BackupOptions::default()).await.expect("a backup");
    old.release().await.expect("it was held");
    let held = take(&node, "job").await;
    node.load(&copy, LoadOptions::default()).await.expect("it loads");
    assert!(is_taken(&node, "job").await && !is_taken(&node, "backed up").await);
    node.execute(held.guard(), ()).await.expect("it is still held");
    node.close().await.expect("it closes");

    let node = standalone(&dir).await;
    assert!(take(&node, "job").await.token() > held.token());
    node.close().await.expect("it closes");
}

/// Makes `dir` the directory of a node that has crashed with these locks, and a clock this far
/// ahead.
async fn crash_with(dir: &Path, locks: &[(&str, Duration)], ahead_us: i64) {
    let running = tempfile::tempdir().expect("a directory");
    let config = Config::new(running.path()).socket(false).pretended_clock_us(ahead_us);
    let node = Node::open(config).await.expect("it opens");
    let mut held = Vec::new();
    for (name, time) in locks {
        held.push(node.lock(name, ttl(*time)).await.expect("the lock"));
    }
    copy_directory(running.path(), dir);
    node.close().await.expect("it closes");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_that_was_taken_while_the_clock_was_ahead_expires() {
    let dir = tempfile::tempdir().expect("a directory");
    let locks = [("long job", Duration::from_secs(600)), ("job", Duration::from_secs(2))];
    crash_with(dir.path(), &locks, 1 << 48).await;
    let node = Node::open(Config::new(dir.path())).await.expect("it opens");
    take(&node, "job").await;
    assert!(is_taken(&node, "long job").await);
    node.close().await.expect("it closes");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_expires_although_the_only_member_never_runs_for_its_ttl() {
    let dir = tempfile::tempdir().expect("a directory");
    let open =
        |minute: i64| Node::open(Config::new(dir.path()).pretended_clock_us(minute * 60_000_000));
    crash_with(dir.path(), &[("job", Duration::from_secs(600))], 0).await;
    for (minute, is_held) in [(6, true), (12, false)] {
        let node = open(minute).await.expect("it opens");
        assert_eq!(node.lock_holder("job").await.expect("an answer").is_some(), is_held);
        assert_eq!(is_taken(&node, "job").await, is_held);
        node.close().await.expect("it closes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_lock_requests_are_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = standalone(&dir).await;
    let long = "x".repeat(256);
    for (name, options) in [("", LONG), (&*long, LONG), ("a\0", LONG), ("a", ttl(Duration::ZERO))] {
        assert_eq!(
            node.lock(name, options).await.expect_err(name).code().as_str(),
            "CONFIG_INVALID"
        );
    }

    node.close().await.expect("it closes");
}
