//! Calls on a node that has lost the majority of its cluster.

use std::time::Duration;

use futures_util::FutureExt;
use quorumlite::driver::SQLITE_IOERR_COMMIT_UNKNOWN;
use quorumlite::{
    Config, Consistency, Error, ErrorCode, LockOptions, Node, ReadOptions, Result, TransactionMode,
    TransactionOptions, WriteOptions,
};
use rusqlite::{Connection, ffi};
use tokio::task::block_in_place;

use crate::support::partitions::Partitions;
use crate::support::{
    Cluster, ENDLESS_TIMEOUT, driver, eventually, free_address, integer, member, query,
    without_waiting,
};

const TIMEOUT: Duration = Duration::from_secs(5);
/// If this many calls waited for [`TIMEOUT`], [`without_waiting`] would fail.
const CALLS: usize = 13;
const INSERT: &str = "INSERT INTO t VALUES (1)";
const COUNT: &str = "SELECT count(*) FROM t";

async fn insert(node: &Node, timeout: Duration) -> Result<()> {
    let options = WriteOptions { timeout: Some(timeout), key: None };
    node.execute_with(INSERT.into(), options).await.map(drop)
}

fn immediate(consistency: Consistency, timeout: Duration) -> TransactionOptions {
    TransactionOptions {
        mode: Some(TransactionMode::Immediate),
        consistency: Some(consistency),
        timeout: Some(timeout),
        ..TransactionOptions::default()
    }
}

/// Waits until the outage is older than [`TIMEOUT`], which a read shows without any effect.
async fn wait_for_long_outage(owner: &Node) {
    eventually("a read that does not wait", || async {
        query(owner, COUNT, Consistency::Linearizable).now_or_never()?.err()
    })
    .await;
}

/// `node` must have [`TIMEOUT`].
async fn assert_calls_fail_at_once(node: &Node) {
    let check = |what: &str, error: Error| {
        assert_eq!(error.code(), ErrorCode::NoLeader, "{what}: {error}");
        assert!(error.retryable() && !error.maybe_applied(), "{what}: {error}");
    };
    for _ in 0..CALLS {
        check("a write", node.execute(INSERT, ()).await.unwrap_err());
        for level in [Consistency::Acknowledged, Consistency::Linearizable] {
            check("a read", query(node, COUNT, level).await.unwrap_err());
        }
        for level in [Consistency::Session, Consistency::Acknowledged] {
            let transaction = node.begin(immediate(level, TIMEOUT)).unwrap();
            check("a transaction", transaction.execute(INSERT, ()).await.unwrap_err());
        }
        check("a lock", node.lock("name", LockOptions::default()).await.unwrap_err());
        check("a new database", node.create_database("new", None).await.unwrap_err());
        check("a change of members", node.promote("n2", None).await.unwrap_err());
        for (level, sql) in [(Consistency::Acknowledged, COUNT), (Consistency::Session, INSERT)] {
            let run = || driver::open_with(node, level, TIMEOUT).execute_batch(sql);
            let error = block_in_place(run).unwrap_err();
            assert_eq!(error.sqlite_error_code(), Some(rusqlite::ErrorCode::SystemIoFailure));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_names_the_outage_and_then_fails_at_once_until_it_ends() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let config = cluster.config(leader).timeout(TIMEOUT);
    let owner = Node::open(config.clone()).await.unwrap();
    let client = Node::open(config.through_socket(true)).await.unwrap();
    cluster.nodes[leader].execute("CREATE TABLE t(a)", ()).await.unwrap();
    let others = [1, 2].map(|next| (leader + next) % 3);
    for other in others {
        cluster.nodes[other].close().await.unwrap();
    }

    // The second waits in the queue behind the commit of the first.
    let later = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        insert(&owner, Duration::from_secs(2)).await
    };
    let (first, second) = tokio::join!(insert(&owner, Duration::from_secs(2)), later);
    for error in [first.unwrap_err(), second.unwrap_err()] {
        assert!(error.message().contains("majority"), "{error:?}");
    }

    wait_for_long_outage(&owner).await;
    for node in [&owner, &client] {
        without_waiting(assert_calls_fail_at_once(node)).await;
        query(node, COUNT, Consistency::Session).await.unwrap();
    }
    let queued = client.enqueue("INSERT INTO t VALUES ('queued')", ()).await.unwrap();
    owner.outbox().add("INSERT INTO t VALUES ('outbox')", ()).await.unwrap();

    let (patient, reopened) =
        tokio::join!(insert(&owner, ENDLESS_TIMEOUT), cluster.open(others[0]));
    cluster.nodes[others[0]] = reopened.unwrap();
    patient.unwrap();
    queued.wait().await.unwrap();
    owner.outbox().flush(Some(ENDLESS_TIMEOUT)).await.unwrap();
    let texts = "SELECT count(*) FROM t WHERE typeof(a) = 'text'";
    assert_eq!(integer(&query(&client, texts, Consistency::Acknowledged).await.unwrap()), 2);
    for node in [client, owner] {
        node.close().await.unwrap();
    }
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_fails_at_once_in_an_old_outage_and_waits_in_the_next() {
    let cluster =
        Partitions::start(|at, config| if at == 2 { config.timeout(TIMEOUT) } else { config })
            .await;
    let node = &cluster.nodes[2];
    cluster.nodes[0].execute("CREATE TABLE t(a)", ()).await.unwrap();
    eventually("the table", || async { query(node, COUNT, Consistency::None).await.ok() }).await;
    cluster.hold_back(|packet| packet.from == 2 || packet.to == 2);
    wait_for_long_outage(node).await;
    without_waiting(assert_calls_fail_at_once(node)).await;

    cluster.heal();
    eventually("the recovery", || async { insert(node, TIMEOUT).await.ok() }).await;
    cluster.hold_back(|packet| packet.from == 2 || packet.to == 2);
    eventually("no leader", || async { node.status().unwrap().leader_id.is_none().then_some(()) })
        .await;
    // Both outages together are older than this.
    let options = ReadOptions {
        consistency: Some(Consistency::Linearizable),
        timeout: Some(TIMEOUT + Duration::from_secs(2)),
        ..ReadOptions::default()
    };
    assert!(node.query_with(COUNT.into(), options).now_or_never().is_none());
    cluster.close().await;
}

/// Runs `sql`, and interrupts it until it ends. Returns the connection and the extended code.
async fn interrupt(db: Connection, sql: &'static str) -> (Connection, i32) {
    let handle = db.get_interrupt_handle();
    let running = tokio::task::spawn_blocking(move || {
        let error = db.execute_batch(sql).unwrap_err();
        (db, error.sqlite_error().unwrap().extended_code.into())
    });
    // An earlier interrupt could end the statement before it waits.
    tokio::time::sleep(Duration::from_millis(300)).await;
    eventually("the end of the statement", || async {
        handle.interrupt();
        running.is_finished().then_some(())
    })
    .await;
    running.await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn waits_for_the_majority_can_be_interrupted() {
    let cluster = Partitions::start(|_, config| config).await;
    let node = &cluster.nodes[2];
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let open = |level| block_in_place(|| driver::open_with(node, level, ENDLESS_TIMEOUT));
    let committer = open(Consistency::Session);
    block_in_place(|| committer.execute_batch(&format!("BEGIN; {INSERT}"))).unwrap();
    cluster.hold_back(|packet| packet.from == 2 || packet.to == 2);

    let (committer, code) = interrupt(committer, "COMMIT").await;
    assert_eq!(code, SQLITE_IOERR_COMMIT_UNKNOWN);
    // Until its leases expire, the node still reads and takes the write lock. They are shorter
    // than the time after which it gives up its leader.
    let has_no_leader = || async { node.status().unwrap().leader_id.is_none().then_some(()) };
    eventually("the node has no leader", has_no_leader).await;
    let (reader, code) = interrupt(open(Consistency::Acknowledged), COUNT).await;
    assert_eq!(code, ffi::SQLITE_INTERRUPT);
    let (writer, code) = interrupt(open(Consistency::Session), INSERT).await;
    assert_eq!(code, ffi::SQLITE_INTERRUPT);

    let transaction = node.begin(immediate(Consistency::Session, ENDLESS_TIMEOUT)).unwrap();
    let abandoned = transaction.execute(INSERT, ());
    tokio::time::timeout(Duration::from_millis(500), abandoned).await.unwrap_err();
    _ = without_waiting(transaction.rollback()).await;

    cluster.heal();
    for db in [committer, reader, writer] {
        eventually("a commit", || async { block_in_place(|| db.execute_batch(INSERT)).ok() }).await;
    }
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_commit_can_be_interrupted_while_it_sends_its_chunks() {
    let cluster = Partitions::start(|_, config| config).await;
    let node = &cluster.nodes[2];
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let db = block_in_place(|| driver::open_with(node, Consistency::Session, ENDLESS_TIMEOUT));
    let insert = "BEGIN; INSERT INTO t VALUES (randomblob(3000000))";
    block_in_place(|| db.execute_batch(insert)).unwrap();
    cluster.hold_back(|packet| packet.from == 2 || packet.to == 2);

    let (db, code) = interrupt(db, "COMMIT").await;
    assert_eq!(code, ffi::SQLITE_INTERRUPT);

    cluster.heal();
    eventually("a commit", || async { block_in_place(|| db.execute_batch(INSERT)).ok() }).await;
    let large = "SELECT count(*) FROM t WHERE length(a) = 3000000";
    assert_eq!(block_in_place(|| db.query_row(large, [], |row| row.get(0))), Ok(0));
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_start_outlasts_the_timeout_of_calls() {
    let dir = tempfile::tempdir().unwrap();
    let peers = [(); 3].map(|()| free_address());
    let config = |i: usize| -> Config {
        let config = member(dir.path(), &format!("n{i}"), &peers[i], &[]).peers(&peers);
        config.timeout(Duration::from_millis(500))
    };
    let late = async |i| {
        tokio::time::sleep(Duration::from_secs(1)).await;
        Node::open(config(i)).await
    };
    let nodes = tokio::try_join!(Node::open(config(0)), late(1), late(2)).unwrap();
    for node in <[Node; 3]>::from(nodes) {
        node.close().await.unwrap();
    }
}
