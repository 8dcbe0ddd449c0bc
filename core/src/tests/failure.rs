//! Leaders that fail while operations are in progress.

use std::time::{Duration, Instant};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use quorumlite_cluster::proto;
use quorumlite_consensus::{MemberChange, codec};
use quorumlite_log::Log;
use tokio::sync::mpsc;

use super::{TEST_TIMEOUT, at, close, cluster};
use crate::{Config, Consistency, Error, Node, Role, Statement, TransactionOptions, params};

const INSERT: &str = "INSERT INTO t VALUES (?)";

/// Calls on a failed node return the cause immediately.
async fn assert_stopped(node: &Node, cause: &str) {
    let began = Instant::now();
    while node.status().unwrap().state != "stopped" {
        assert!(began.elapsed() < TEST_TIMEOUT, "nobody notices");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    let began = Instant::now();
    // If Raft stopped just before the failure was published, the write's outcome is unknown.
    while let Err(e) = node.execute("DELETE FROM t WHERE 0", ()).await
        && e.code().as_str() == "STOPPED_MAYBE_APPLIED"
    {
        assert!(e.message().contains(cause) && began.elapsed() < TEST_TIMEOUT, "{e}");
    }
    let mut errors = vec![node.execute(INSERT, params![0]).await.unwrap_err()];
    errors.extend(errors_of_reads(node).await);
    assert!(began.elapsed() < TEST_TIMEOUT);
    for error in errors {
        assert_eq!(error.code().as_str(), "NODE_STOPPED");
        assert!(!error.retryable() && error.message().contains(cause), "{error}");
    }
}

/// Reads in every way and at every level; none may succeed.
async fn errors_of_reads(node: &Node) -> Vec<Error> {
    use Consistency::{Acknowledged, Linearizable, Session};
    let read = || Statement::from("SELECT count(*) FROM t");
    let mut errors = Vec::new();
    for level in [Acknowledged, Linearizable, Session, Consistency::None] {
        let options = || at(level, 600_000);
        let outcomes = [
            node.query_with(read(), options()).await.err(),
            node.query_stream(read(), options()).await.err(),
            node.try_query_blocking(&read(), &options()).err(),
        ];
        errors.extend(outcomes.map(|e| e.unwrap_or_else(|| panic!("{level:?} was answered"))));
    }
    errors
}

async fn count(node: &Node) -> i64 {
    let read = Statement::from("SELECT count(*) FROM t");
    let rows = node.query_with(read, at(Consistency::Linearizable, 30_000)).await.unwrap();
    rows.get(0).and_then(|row| row[0].as_i64()).unwrap()
}

/// The expected cause, and a function that makes the node fail.
type Fault = (&'static str, fn(Node) -> BoxFuture<'static, ()>);

const FAULTS: [Fault; 2] = [
    ("the apply thread panicked", |node| {
        Box::pin(async move { node.core_for_test().consensus.apply.panic_applying().await })
    }),
    ("Raft has ended", |node| {
        Box::pin(async move { node.core_for_test().consensus.end_raft().await })
    }),
];

#[tokio::test(flavor = "multi_thread")]
async fn follower_writes_survive_any_leader_failure() {
    const WRITES: i64 = 40;
    for (cause, fault) in FAULTS {
        let dir = tempfile::tempdir().unwrap();
        let nodes = cluster(dir.path()).await;
        let [leader, others @ ..] = &nodes;
        leader.execute("CREATE TABLE t(a)", ()).await.unwrap();
        let (half, mut halves) = mpsc::channel(2);
        let writers = others.clone().map(|node| {
            let half = half.clone();
            tokio::spawn(async move {
                for i in 0..WRITES {
                    if i == WRITES / 2 {
                        half.send(()).await.unwrap();
                    }
                    node.execute(INSERT, params![i]).await.expect("a healthy node writes");
                }
            })
        });
        halves.recv().await.unwrap();
        fault(leader.clone()).await;
        assert_stopped(leader, cause).await;
        for writer in writers {
            writer.await.unwrap();
        }
        assert_eq!(count(&others[0]).await, 2 * WRITES);
        close(nodes).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_is_resent_when_a_stalled_leader_is_replaced() {
    // One at a time, since the leader begins no second commit before it has applied the first.
    for writer in 0..2 {
        let dir = tempfile::tempdir().unwrap();
        let nodes = cluster(dir.path()).await;
        let [leader, follower, next] = &nodes;
        leader.execute("CREATE TABLE t(a)", ()).await.unwrap();
        let held = leader.core_for_test().consensus.system_database().pause_apply();
        let node = nodes[writer].clone();
        let write = tokio::spawn(async move { node.execute(INSERT, params![1]).await });
        let began = Instant::now();
        // The table may not be there yet.
        let read = || next.query_with("SELECT * FROM t".into(), at(Consistency::None, 30_000));
        while !read().await.is_ok_and(|rows| rows.len() == 1) {
            assert!(began.elapsed() < TEST_TIMEOUT, "it is not committed");
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        next.transfer_leadership("n3", None).await.unwrap();
        write.await.unwrap().expect("the next leader answers");
        drop(held);
        assert_eq!(count(follower).await, 1);
        close(nodes).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_response_reports_maybe_applied() {
    let dir = tempfile::tempdir().unwrap();
    let open = || Node::open(Config::new(dir.path()).timeout(TEST_TIMEOUT));
    let node = open().await.unwrap();
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let consensus = &node.core_for_test().consensus;
    let held = consensus.system_database().pause_apply();
    let before = node.status().unwrap().commit_index;
    let committed = async |index: u64| {
        let began = Instant::now();
        while node.status().unwrap().commit_index < index {
            assert!(began.elapsed() < TEST_TIMEOUT, "it is not committed");
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    // This entry keeps the apply thread busy until the write is queued behind the failure.
    let appender = consensus.clone();
    tokio::spawn(async move { appender.log_barrier().await });
    // Raft reports the commit before the apply thread receives it.
    let began = Instant::now();
    while *consensus.apply.queued_index().borrow() <= before {
        assert!(began.elapsed() < TEST_TIMEOUT, "it is not handed over");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    consensus.apply.panic_applying().await;
    let writer = node.clone();
    let write = tokio::spawn(async move { writer.execute(INSERT, params![1]).await });
    committed(before + 2).await;
    drop(held);
    let error = write.await.unwrap().unwrap_err();
    assert_eq!(error.code().as_str(), "STOPPED_MAYBE_APPLIED");
    assert!(error.message().contains("the apply thread panicked"), "{error}");
    node.close().await.unwrap();
    let node = open().await.unwrap();
    assert_eq!(count(&node).await, 1);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_abandoned_membership_change_completes() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let consensus = &nodes[0].core_for_test().consensus;
    drop(consensus.membership.begin_change(MemberChange::Demote("n3".to_owned())).await);
    wait_until_learner(&nodes[0], "n3").await;
    close(nodes).await;
}

/// During joint consensus it still votes.
async fn wait_until_learner(node: &Node, id: &str) {
    let role = || {
        let status = node.status().unwrap();
        status.members.iter().find(|member| member.node_id == id).map(|member| member.role)
    };
    let began = Instant::now();
    while role() != Some(Role::Learner) {
        assert!(began.elapsed() < TEST_TIMEOUT, "{:?}", role());
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_leader_completes_a_membership_change() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let consensus = &nodes[0].core_for_test().consensus;
    let _begun = consensus.membership.begin_change(MemberChange::Demote("n3".to_owned())).await;
    // It keeps voting: a majority of two needs both.
    consensus.leadership.transfer_leadership("n2").await.unwrap();
    wait_until_learner(&nodes[1], "n3").await;
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_survives_a_transfer_to_itself() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    nodes[0].execute("CREATE TABLE t(a)", ()).await.unwrap();
    let term = nodes[0].status().unwrap().term;
    nodes[0].core_for_test().consensus.leadership.transfer_leadership("n1").await.unwrap();
    nodes[0].execute(INSERT, params![1]).await.unwrap();
    assert_eq!(nodes[0].status().unwrap().term, term);
    close(nodes).await;
}

/// The leader runs a newer version, so later entries are unknown here too.
#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_entry_kind_stops_a_follower_with_an_upgrade_error() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let [leader, other, follower] = &nodes;
    leader.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let term = leader.status().unwrap().term;
    for (term, stops) in [(term - 1, false), (term, true)] {
        let entry = proto::Entry { term, index: 1 << 20, body: vec![0x7f, 1].into() };
        let append = codec::encode(&proto::AppendRequest {
            vote: Some(proto::Vote { term, node_id: "n1".to_owned(), committed: true }),
            entries: vec![entry],
            ..Default::default()
        });
        let consensus = &follower.core_for_test().consensus;
        let refused = consensus.service.append(append).await.unwrap_err();
        assert_eq!(refused.code().as_str(), "FORMAT_TOO_NEW");
        match follower.execute(INSERT, params![1]).await {
            Ok(_) => assert!(!stops, "it goes on"),
            Err(e) => assert!(stops && e.message().contains("Upgrade this node"), "{e}"),
        }
    }
    other.execute(INSERT, params![2]).await.unwrap();
    assert_eq!(count(leader).await, 2);
    close(nodes).await;
}

/// As after a crash, there may be a gap between its log and its database.
#[tokio::test(flavor = "multi_thread")]
async fn a_failed_nodes_log_is_not_marked_closed() {
    let dir = tempfile::tempdir().unwrap();
    let was_closed =
        || Log::open(&dir.path().join("log"), Default::default()).unwrap().was_closed();
    for fails in [false, true] {
        let node = Node::open(Config::new(dir.path())).await.unwrap();
        node.execute("CREATE TABLE IF NOT EXISTS t(a)", ()).await.unwrap();
        if fails {
            node.core_for_test().consensus.apply.panic_applying().await;
            assert_stopped(&node, "the apply thread panicked").await;
        }
        node.close().await.unwrap();
        assert_eq!(was_closed(), !fails);
    }
}

/// Raft still reports leadership for a while after the disk has failed.
#[tokio::test(flavor = "multi_thread")]
async fn a_failed_node_rejects_local_reads() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(dir.path())).await.unwrap();
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let options = TransactionOptions { read_only: true, ..Default::default() };
    let transaction = node.begin(options).unwrap();
    transaction.query("SELECT * FROM t", ()).await.unwrap();
    node.core_for_test().consensus.fail_log();
    let mut errors = errors_of_reads(&node).await;
    let metrics = node.metrics_text().unwrap();
    let counted = metrics.lines().find(|line| line.starts_with("quorumlite_read_errors_total"));
    assert_eq!(counted.unwrap().rsplit(' ').next(), Some(&*errors.len().to_string()));
    errors.push(transaction.query("SELECT * FROM t", ()).await.unwrap_err());
    errors.push(transaction.query_stream("SELECT * FROM t", ()).await.err().unwrap());
    errors.push(node.next_lock_holder("lock", Some(1)).await.unwrap_err());
    for error in errors {
        assert_eq!(error.code().as_str(), "STORAGE_FAILED", "{error}");
    }
    drop(transaction);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_continue_on_a_follower_while_a_failed_leader_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let [leader, reader, writer] = &nodes;
    writer.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let term = leader.core_for_test().consensus.leadership.term();
    leader.core_for_test().consensus.fail_log();
    let read =
        || reader.query_with("SELECT * FROM t".into(), at(Consistency::Acknowledged, 30_000));
    // The old leader may still answer this one, because nothing has been written since.
    assert_eq!(read().await.unwrap().len(), 0);
    writer.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    assert_eq!(read().await.unwrap().len(), 1);
    assert!(reader.core_for_test().consensus.leadership.term() > term);
    close(nodes).await;
}

#[tokio::test]
async fn dropping_the_close_future_still_closes() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(dir.path())).await.unwrap();
    assert!(node.close().now_or_never().is_none(), "it takes a while");
    node.close().await.unwrap();
    // The check fails while a node has the directory open.
    crate::check(dir.path()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delayed_heartbeat_does_not_reset_staleness() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let [leader, other, follower] = &nodes;
    let index = leader.execute("CREATE TABLE t(a)", ()).await.unwrap().index;
    follower
        .core_for_test()
        .replica
        .wait_applied(index, Instant::now() + TEST_TIMEOUT)
        .await
        .unwrap();
    let term = leader.status().unwrap().term;
    // From here on it receives only this test's messages, and no leader is elected.
    for gone in [other, leader] {
        gone.core_for_test().consensus.end_raft().await;
    }
    let consensus = &follower.core_for_test().consensus;
    let heartbeat = async |timestamp| {
        let append = codec::encode(&proto::AppendRequest {
            vote: Some(proto::Vote { term, node_id: "n1".to_owned(), committed: true }),
            prev_log_id: Some(proto::LogId { term, index }),
            leader_commit: Some(proto::LogId { term, index }),
            echo: Some(proto::TimestampEcho { timestamp, held_us: 0 }),
            ..Default::default()
        });
        let answer = consensus.service.append(append).await.unwrap();
        codec::decode::<proto::AppendResponse>(answer, "an answer").unwrap().timestamp
    };
    let old = heartbeat(None).await;
    let waited = Duration::from_millis(300);
    tokio::time::sleep(waited).await;
    let since = Instant::now();
    let new = heartbeat(old).await;
    assert!(consensus.reads.staleness().unwrap() >= waited);
    heartbeat(new).await;
    assert!(consensus.reads.staleness().unwrap() <= since.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_do_not_wait_for_a_repair_that_no_node_can_provide() {
    let node = Node::open(Config::new(":memory:").timeout(10 * TEST_TIMEOUT)).await.unwrap();
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let session = node.session(Default::default()).unwrap();
    let health = node.core_for_test().consensus.system_database().health();
    health.update(|condition| condition.damage = Some("injected by a test".to_owned()));
    let writes = async {
        let single = node.execute(INSERT, params![1]).await.map(drop);
        [single, session.execute(INSERT, params![2]).await.map(drop)]
    };
    for result in tokio::time::timeout(TEST_TIMEOUT, writes).await.expect("they do not wait") {
        let error = result.unwrap_err();
        assert_eq!(
            (error.code().as_str(), error.maybe_applied()),
            ("REPLICA_DAMAGED", false),
            "{error}"
        );
    }
    node.close().await.unwrap();
}
