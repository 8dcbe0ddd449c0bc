//! Consuming feeds: order, resumption, takeover, exactly-once effects and the size limit.

use std::time::Duration;

use futures_util::StreamExt;
use quorumlite::{
    ChangeOp, Commit, Config, ErrorKind, Feed, FeedOptions, Node, Result, Statement, Value,
};

use crate::support::files::driver;
use crate::support::{Cluster, TEST_TIMEOUT, equal_content, eventually, integer};

const BRIEFLY: Option<Duration> = Some(Duration::from_millis(50));

fn options() -> FeedOptions {
    FeedOptions { tables: Some(vec!["t".into()]), ..FeedOptions::default() }
}

/// Creates the tables `t` and `effect`, and the feed `f` on `t`.
async fn create(node: &Node) {
    node.execute_batch(["CREATE TABLE t(v)", "CREATE TABLE effect(v)"]).await.unwrap();
    node.create_feed("f", options()).await.unwrap();
}

async fn standalone() -> Node {
    let node = Node::open(Config::new(":memory:").timeout(TEST_TIMEOUT)).await.unwrap();
    create(&node).await;
    node
}

async fn insert(node: &Node, v: i64) -> u64 {
    node.execute(format!("INSERT INTO t VALUES ({v})"), ()).await.unwrap().index
}

async fn next(feed: &Feed) -> Commit {
    feed.next(Some(TEST_TIMEOUT)).await.unwrap().expect("a commit")
}

/// The values that `commit` inserted.
fn inserted(commit: &Commit) -> Vec<i64> {
    commit.changes.iter().filter_map(|change| change.after.as_ref()?[0].as_i64()).collect()
}

#[track_caller]
fn code<T: std::fmt::Debug>(result: Result<T>) -> String {
    result.unwrap_err().code().as_str().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_resumes_after_its_last_acknowledgement() {
    let dir = tempfile::tempdir().unwrap();
    let config = Config::new(dir.path().join("n")).node_id("n").timeout(TEST_TIMEOUT);
    let node = Node::open(config.clone()).await.unwrap();
    create(&node).await;
    let feed = node.feed("f").await.unwrap();
    assert_eq!(feed.next(BRIEFLY).await.unwrap(), None);
    let (first, index) = tokio::join!(next(&feed), insert(&node, 1));
    assert_eq!((inserted(&first), first.index, first.last), (vec![1], index, true));
    node.execute_batch(["UPDATE t SET v = 2", "DELETE FROM t"]).await.unwrap();
    let second = next(&feed).await;
    let changes: Vec<_> = second.changes.iter().map(|c| (c.op, c.before.clone())).collect();
    let row = |v| Some(vec![Value::Integer(v)]);
    assert_eq!(changes, [(ChangeOp::Delete, row(1))], "only the net change");
    assert_eq!(node.status().unwrap().feeds[0].lag, 2);
    feed.ack(first.position).await.unwrap();
    feed.ack(first.position).await.unwrap();
    let (pending, closed) = tokio::join!(feed.next(None), node.close());
    closed.unwrap();
    assert_eq!(code(pending), "CLOSED");

    let node = Node::open(config).await.unwrap();
    let info = node.feeds().await.unwrap().remove(0);
    assert_eq!((info.acknowledged, info.position, info.lag), (first.position, second.position, 1));
    let metrics = node.metrics_text().unwrap();
    assert!(
        metrics
            .contains("quorumlite_feed_lag_records{node=\"n\",feed=\"f\",database=\"main\"} 1\n"),
        "{metrics}"
    );
    let feed = node.feed("f").await.unwrap();
    let mut stream = feed.clone().into_stream();
    assert_eq!(stream.next().await.unwrap().unwrap(), second);
    let close = async {
        tokio::task::yield_now().await;
        feed.close().await;
    };
    assert!(tokio::join!(stream.next(), close).0.is_none());
    assert!(feed.is_closed());
    assert_eq!(code(feed.ack(second.position).await), "CLOSED");
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leaders_feed_has_the_commit_of_a_real_driver_on_a_follower() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    create(&cluster.nodes[leader]).await;
    let feed = cluster.nodes[leader].feed("f").await.unwrap();
    let sql = "BEGIN; INSERT INTO t VALUES (1), (2); UPDATE t SET v = v * 10; COMMIT";
    let follower = &cluster.nodes[(leader + 1) % 3];
    tokio::task::block_in_place(|| driver(follower).execute_batch(sql)).unwrap();
    assert_eq!(inserted(&next(&feed).await), [10, 20]);
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_larger_than_the_prefetch_arrives_in_chunks() {
    let node = standalone().await;
    let feed = node.feed("f").await.unwrap();
    let fill = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 40) \
                INSERT INTO t SELECT zeroblob(100000) FROM n";
    node.execute(fill, ()).await.unwrap();
    let mut rowids = Vec::new();
    loop {
        let chunk = next(&feed).await;
        assert!(chunk.changes.len() <= 3);
        rowids.extend(chunk.changes.iter().filter_map(|change| change.new_rowid));
        if chunk.last {
            break;
        }
    }
    assert_eq!(rowids, (1..=40).collect::<Vec<i64>>());
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_takes_over_and_effects_apply_exactly_once() {
    let cluster = Cluster::start().await;
    let a = &cluster.nodes[0];
    let b = &cluster.nodes[1];
    create(a).await;
    let active = a.feed("f").await.unwrap();
    let standby = b.feed("f").await.unwrap();
    for v in 1..=3 {
        insert(a, v).await;
    }
    let effect = |feed: &Feed, commit: &Commit| {
        let insert = format!("INSERT INTO effect VALUES ({})", inserted(commit)[0]);
        [Statement::new(insert, ()), feed.ack_statement(commit.position).unwrap()]
    };
    let first = next(&active).await;
    let second = next(&active).await;
    assert_eq!(standby.next(BRIEFLY).await.unwrap(), None);
    assert_eq!(code(standby.ack(first.position).await), "CONFLICT_FEED");
    a.execute_batch(effect(&active, &first)).await.unwrap();
    assert_eq!(code(a.execute_batch(effect(&active, &first)).await), "CONFLICT_FEED");

    let stale = effect(&active, &second);
    drop(active);
    assert_eq!(next(&standby).await, second);
    let e = a.execute_batch(stale).await.unwrap_err();
    assert_eq!(
        (e.kind(), e.code().as_str(), e.retryable()),
        (ErrorKind::Conflict, "CONFLICT_FEED", false)
    );

    let session = b.session(Default::default()).unwrap();
    for end in ["ROLLBACK", "COMMIT"] {
        let [insert, ack] = effect(&standby, &second);
        for sql in ["BEGIN", insert.sql.as_str(), ack.sql.as_str(), end] {
            session.execute(sql, ()).await.unwrap();
        }
    }
    let third = &effect(&standby, &next(&standby).await);
    b.transaction(|tx| async move {
        tx.execute(third[0].sql.as_str(), ()).await?;
        tx.execute(third[1].sql.as_str(), ()).await.map(drop)
    })
    .await
    .unwrap();
    let effects = b.query("SELECT 0 + group_concat(v, '') FROM effect", ()).await.unwrap();
    assert_eq!((integer(&effects), b.feeds().await.unwrap()[0].lag), (123, 0));
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    cluster.close().await;
}

const LARGE: &str = "INSERT INTO t VALUES (zeroblob(600))";

/// Creates the feed `small`, which then has no room for another [`LARGE`].
async fn fill_small_feed(node: &Node) {
    node.create_feed("small", FeedOptions { max_bytes: Some(1000), ..options() }).await.unwrap();
    node.execute(LARGE, ()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_feed_fails_only_the_writes_that_do_not_fit() {
    let cluster = Cluster::start().await;
    create(&cluster.nodes[0]).await;
    fill_small_feed(&cluster.nodes[0]).await;
    for node in &cluster.nodes {
        let other = || node.execute("INSERT INTO effect VALUES (1)", ());
        let (before, refused, after) = tokio::join!(other(), node.execute(LARGE, ()), other());
        before.and(after).unwrap();
        let error = refused.unwrap_err();
        assert_eq!((error.code().as_str(), error.maybe_applied()), ("BUSY_FEED_FULL", false));
        assert!(error.message().contains("\"small\""), "{error}");

        let transaction = node.transaction(|tx| async move { tx.execute(LARGE, ()).await });
        assert_eq!(code(transaction.await), "BUSY_FEED_FULL");
        let db = driver(node);
        for sql in [LARGE, "INSERT INTO t VALUES (randomblob(3000000))", "DELETE FROM t"] {
            let error = db.execute_batch(sql).unwrap_err();
            assert_eq!(error.sqlite_error_code(), Some(rusqlite::ErrorCode::DiskFull), "{sql}");
        }
    }
    let node = &cluster.nodes[1];
    insert(node, 7).await;
    let feed = node.feed("small").await.unwrap();
    next(&feed).await;
    let last = next(&feed).await;
    assert_eq!(inserted(&last), [7]);
    feed.ack(last.position).await.unwrap();
    node.execute(LARGE, ()).await.unwrap();
    assert_eq!(next(&feed).await.changes.len(), 1);

    node.drop_feed("small").await.unwrap();
    node.execute(LARGE, ()).await.unwrap();
    assert_eq!(node.feeds().await.unwrap()[0].lag, 4, "the other feed has no refused write");
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_acknowledges_succeeds_although_a_feed_is_full() {
    let node = standalone().await;
    fill_small_feed(&node).await;
    for name in ["small", "f"] {
        let feed = node.feed(name).await.unwrap();
        let ack = feed.ack_statement(next(&feed).await.position).unwrap();
        let other = || node.execute(LARGE, ());
        let writes = node.execute_batch([LARGE.into(), LARGE.into(), ack]);
        let (before, acknowledged, after) = tokio::join!(other(), writes, other());
        acknowledged.unwrap();
        assert_eq!([before, after].map(code), ["BUSY_FEED_FULL"; 2]);

        let ack = feed.ack_statement(next(&feed).await.position).unwrap();
        let transaction = node.begin(Default::default()).unwrap();
        transaction.execute_batch([LARGE.into(), LARGE.into(), ack]).await.unwrap();
        transaction.commit().await.unwrap();
    }
    assert!(node.feeds().await.unwrap().iter().all(|feed| !feed.lost));
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outbox_waits_for_a_full_feed() {
    let node = standalone().await;
    fill_small_feed(&node).await;
    let outbox = node.outbox();
    outbox.add(LARGE, ()).await.unwrap();
    eventually("a refusal", || async {
        let error = outbox.flush(BRIEFLY).await.unwrap_err();
        error.message().contains("\"small\"").then_some(())
    })
    .await;
    assert_eq!(outbox.pending().await.unwrap().len(), 1);

    let feed = node.feed("small").await.unwrap();
    feed.ack(next(&feed).await.position).await.unwrap();
    outbox.flush(Some(TEST_TIMEOUT)).await.unwrap();
    assert!(outbox.rejected().await.unwrap().is_empty());
    assert_eq!(integer(&node.query("SELECT count(*) FROM t", ()).await.unwrap()), 2);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outbox_does_not_wait_for_a_write_that_exceeds_an_empty_feed() {
    let node = standalone().await;
    node.create_feed("small", FeedOptions { max_bytes: Some(1000), ..options() }).await.unwrap();
    let outbox = node.outbox();
    outbox.add("INSERT INTO t VALUES (zeroblob(2000))", ()).await.unwrap();
    outbox.add(LARGE, ()).await.unwrap();
    outbox.flush(Some(TEST_TIMEOUT)).await.unwrap();
    assert_eq!(outbox.rejected().await.unwrap().len(), 1);
    assert_eq!(integer(&node.query("SELECT sum(length(v)) FROM t", ()).await.unwrap()), 600);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_is_not_renamed_out_of_a_feed() {
    const RENAME: &str = "ALTER TABLE t RENAME TO other";
    let cluster = Cluster::start().await;
    create(&cluster.nodes[0]).await;
    for node in &cluster.nodes {
        let effect = || node.execute("INSERT INTO effect VALUES (1)", ());
        let (before, refused, after) = tokio::join!(effect(), node.execute(RENAME, ()), effect());
        before.and(after).unwrap();
        let error = refused.unwrap_err();
        assert_eq!((error.code().as_str(), error.maybe_applied()), ("CONFIG_FEED", false));
        assert!(error.message().contains("\"f\""), "{error}");
        tokio::task::block_in_place(|| driver(node).execute_batch(RENAME)).unwrap_err();
    }
    let node = &cluster.nodes[1];
    let altered = node.execute_batch([RENAME, "ALTER TABLE other ADD COLUMN w"]).await;
    assert_eq!(code(altered), "CONFIG_FEED");
    node.execute("ALTER TABLE effect RENAME TO unlisted", ()).await.unwrap();
    node.execute_batch(["ALTER TABLE t RENAME TO archive", "CREATE TABLE t(v)"]).await.unwrap();

    node.drop_feed("f").await.unwrap();
    node.create_feed("all", FeedOptions::default()).await.unwrap();
    node.create_feed("lossy", FeedOptions { lossy: true, ..options() }).await.unwrap();
    node.execute(RENAME, ()).await.unwrap();
    let feeds = node.feeds().await.unwrap();
    assert_eq!([feeds[0].lost, feeds[1].lost], [false, true]);
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lossy_feed_beyond_its_size_limit_is_lost_and_writes_continue() {
    let node = standalone().await;
    let lossy = FeedOptions { max_bytes: Some(1000), lossy: true, ..options() };
    node.create_feed("small", lossy.clone()).await.unwrap();
    let feed = node.feed("small").await.unwrap();
    for _ in 0..2 {
        node.execute(LARGE, ()).await.unwrap();
        feed.ack(next(&feed).await.position).await.unwrap();
    }
    let (pending, written) =
        tokio::join!(feed.next(Some(TEST_TIMEOUT)), node.execute_batch([LARGE; 2]));
    written.unwrap();
    assert_eq!(code(pending), "CONFIG_FEED_LOST");
    insert(&node, 7).await;
    let feeds = node.feeds().await.unwrap();
    assert_eq!([&feeds[0], &feeds[1]].map(|f| (f.lost, f.lag)), [(false, 4), (true, 0)]);
    assert_eq!(code(node.create_feed("small", lossy).await), "CONFIG_FEED_LOST");

    node.drop_feed("small").await.unwrap();
    node.create_feed("small", FeedOptions { snapshot: true, ..options() }).await.unwrap();
    let again = next(&node.feed("small").await.unwrap()).await;
    assert!(again.snapshot && again.position > feeds[1].position);
    assert_eq!(inserted(&again), [7]);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_calls_change_nothing() {
    let node = standalone().await;
    insert(&node, 1).await;
    let before = node.feeds().await.unwrap();
    node.create_feed("f", options()).await.unwrap();
    assert_eq!(code(node.create_feed("f", FeedOptions::default()).await), "CONFIG_EXISTS");
    assert_eq!(code(node.create_feed("", options()).await), "CONFIG_FEED");
    let missing = FeedOptions { tables: Some(vec!["missing".into()]), ..options() };
    assert_eq!(code(node.create_feed("g", missing).await), "CONFIG_FEED");
    assert_eq!(code(node.feed("g").await), "CONFIG_FEED_UNKNOWN");
    assert_eq!(code(node.drop_feed("g").await), "CONFIG_FEED_UNKNOWN");
    assert_eq!(code(node.resume_feed("g").await), "CONFIG_FEED_UNKNOWN");
    let feed = node.feed("f").await.unwrap();
    for position in [before[0].position + 1, u64::MAX] {
        assert_eq!(code(feed.ack(position).await), "CONFIG_FEED");
    }
    assert_eq!(node.feeds().await.unwrap(), before);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_do_not_continue_on_a_new_feed_with_the_same_name() {
    let node = standalone().await;
    let consumers = [node.feed("f").await.unwrap(), node.feed("f").await.unwrap()];
    node.drop_feed("f").await.unwrap();
    assert!(node.status().unwrap().feeds.is_empty());
    node.create_feed("f", options()).await.unwrap();
    insert(&node, 1).await;
    for feed in &consumers {
        assert_eq!(code(feed.next(BRIEFLY).await), "CONFIG_FEED_UNKNOWN");
    }
    assert_eq!(inserted(&next(&node.feed("f").await.unwrap()).await), [1]);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_feed_can_be_read_without_consuming_it() {
    let node = standalone().await;
    assert_eq!(node.read_feed("f", None, BRIEFLY).await.unwrap(), []);
    let (commits, _) = tokio::join!(node.read_feed("f", None, None), insert(&node, 1));
    let first = commits.unwrap()[0].position;
    insert(&node, 2).await;
    assert_eq!(node.read_feed("f", None, None).await.unwrap().len(), 2);
    assert_eq!(inserted(&node.read_feed("f", Some(first), None).await.unwrap()[0]), [2]);
    node.ack_feed("f", first).await.unwrap();
    for unavailable in [first - 1, first + 2] {
        assert_eq!(code(node.read_feed("f", Some(unavailable), None).await), "CONFIG_FEED");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: waits for the consumer's lock to expire"]
async fn a_consumer_pauses_without_a_quorum_and_then_continues() {
    let mut cluster = Cluster::start().await;
    let node = cluster.nodes[0].clone();
    create(&node).await;
    insert(&node, 1).await;
    insert(&node, 2).await;
    let feed = node.feed("f").await.unwrap();
    let commit = next(&feed).await;
    for i in [1, 2] {
        cluster.nodes[i].close().await.unwrap();
    }
    tokio::time::sleep(Duration::from_secs(11)).await;
    assert_eq!(feed.next(BRIEFLY).await.unwrap(), None);
    cluster.nodes[1] = cluster.open(1).await.unwrap();
    assert_eq!(inserted(&next(&feed).await), [2]);
    feed.ack(commit.position).await.unwrap();
    cluster.close().await;
}

#[cfg(unix)]
#[test]
#[ignore = "slow: waits for the consumer's lock to expire"]
fn a_standby_replaces_a_killed_consumer() {
    use crate::support::process::{Processes, serve, setup};

    if let Some(config) = setup() {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let node = runtime.block_on(Node::open(config)).unwrap();
        let mut feeds = Vec::<Feed>::new();
        return serve(|order| {
            runtime.block_on(async {
                match order {
                    ["create"] => create(&node).await,
                    ["insert", v] => _ = insert(&node, v.parse().unwrap()).await,
                    ["open"] => feeds.push(node.feed("f").await.unwrap()),
                    ["ack"] => feeds[0].ack(next(&feeds[0]).await.position).await.unwrap(),
                    _ => return inserted(&next(&feeds[0]).await)[0].to_string(),
                }
                String::new()
            })
        });
    }
    let mut all = Processes::start("feeds::a_standby_replaces_a_killed_consumer", 3);
    for order in ["create", "insert 1", "insert 2", "open", "ack", "next"] {
        all.members[0].as_mut().unwrap().ask(order);
    }
    all.members[1].as_mut().unwrap().ask("open");
    all.kill(0);
    assert_eq!(all.members[1].as_mut().unwrap().ask("next"), "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_consumers_add_nothing_to_the_log_and_the_active_one_stays_active() {
    /// It outlasts a consumer's lease.
    const IDLE: Option<Duration> = Some(Duration::from_secs(11));
    let dir = tempfile::tempdir().unwrap();
    let config = Config::new(dir.path().join("n")).timeout(TEST_TIMEOUT);
    let node = Node::open(config.clone()).await.unwrap();
    let client = Node::open(config.through_socket(true)).await.unwrap();
    create(&node).await;
    node.create_feed("g", options()).await.unwrap();
    let mut active = Vec::new();
    let mut standbys = Vec::new();
    for (name, first, second) in [("f", &node, &client), ("g", &client, &node)] {
        active.push(first.feed(name).await.unwrap());
        standbys.push(second.feed(name).await.unwrap());
    }
    let before = node.status().unwrap().applied_index;
    assert_eq!(active[0].next(IDLE).await.unwrap(), None);
    assert_eq!(node.status().unwrap().applied_index, before);

    insert(&node, 1).await;
    for feed in &active {
        let commit = next(feed).await;
        feed.ack(commit.position).await.unwrap();
        feed.close().await;
    }
    insert(&node, 2).await;
    for standby in &standbys {
        assert_eq!(inserted(&next(standby).await), [2]);
    }
    client.close().await.unwrap();
    node.close().await.unwrap();
}
