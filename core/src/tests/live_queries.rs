//! Live queries. The test with a snapshot transfer is in `tests/storage/snapshots.rs`.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use futures_util::{FutureExt, TryStreamExt};
use tokio::time::timeout;

use super::{TEST_TIMEOUT, close, cluster, occupy_readers};
use crate::ipc::protocol::subscription_call::Call;
use crate::ipc::protocol::{FindWritten, body_of};
use crate::{Config, ErrorKind, Node, Rows, Watch, params};

const BRIEF: Duration = Duration::from_millis(100);
const COUNT: &str = "SELECT count(*) FROM a";
const INSERT: &str = "INSERT INTO a(x) VALUES (1)";

const SCHEMA: [&str; 15] = [
    "CREATE TABLE parent(id INTEGER PRIMARY KEY)",
    "CREATE TABLE a(k INTEGER PRIMARY KEY, x, twice AS (2 * x), \
     p REFERENCES parent ON DELETE CASCADE)",
    "CREATE INDEX by_p ON a(p)",
    "CREATE TABLE b(k INTEGER PRIMARY KEY) WITHOUT ROWID",
    "CREATE TABLE fires(x)",
    "CREATE TRIGGER f AFTER INSERT ON fires BEGIN UPDATE a SET x = new.x; END",
    "CREATE VIEW joined AS SELECT x FROM a JOIN b USING(k)",
    "CREATE VIEW plain AS SELECT x FROM a",
    "CREATE VIRTUAL TABLE outside USING fts5(x, content = 'a', content_rowid = 'k')",
    "CREATE VIRTUAL TABLE docs USING fts5(body)",
    "CREATE VIRTUAL TABLE words USING fts5vocab(docs, 'row')",
    "CREATE VIRTUAL TABLE boxes USING rtree(id, low, high)",
    "INSERT INTO parent VALUES (1)",
    "INSERT INTO a(k, x, p) VALUES (1, 1, 1)",
    "INSERT INTO b VALUES (1)",
];

async fn open(config: Config) -> Node {
    let node = Node::open(config.timeout(TEST_TIMEOUT)).await.unwrap();
    node.execute_batch(SCHEMA).await.unwrap();
    node
}

fn is_dispatching(node: &Node) -> bool {
    node.dispatcher.0.try_lock().is_ok_and(|current| current.strong_count() > 0)
}

async fn in_memory() -> Node {
    open(Config::new(":memory:")).await
}

/// Opens a live query and consumes its first result.
async fn started(node: &Node, sql: &str) -> Watch {
    let watch = node.watch(sql, ()).await.unwrap();
    next_rows(&watch).await;
    watch
}

async fn next_rows(watch: &Watch) -> Rows {
    watch.next(Some(TEST_TIMEOUT)).await.unwrap().expect("a result")
}

async fn next_integer(watch: &Watch) -> i64 {
    next_rows(watch).await.values()[0][0].as_i64().unwrap()
}

async fn is_quiet(watch: &Watch) -> bool {
    watch.next(Some(BRIEF)).await.unwrap().is_none()
}

#[tokio::test(flavor = "multi_thread")]
async fn indirect_dependencies_are_tracked() {
    for (query, write) in [
        // SQLite's authorizer does not report these dependencies.
        ("SELECT x FROM a JOIN b USING(k)", "DELETE FROM b"),
        ("SELECT x FROM joined", "DELETE FROM b"),
        ("SELECT count(*) FROM a NATURAL JOIN b", "UPDATE b SET k = 2"),
        ("SELECT count(*) FROM A", INSERT),
        ("WITH b AS (SELECT x FROM a) SELECT count(*) FROM b", INSERT),
        ("SELECT count(*) FROM plain", INSERT),
        ("SELECT count(*) FROM plain", "DROP VIEW plain;CREATE VIEW plain AS SELECT 1 WHERE 0"),
        ("SELECT twice FROM a", "UPDATE a SET x = 2"),
        ("SELECT x FROM outside", "UPDATE a SET x = 2"),
        ("SELECT term FROM words", "INSERT INTO docs VALUES ('new')"),
        ("SELECT id FROM boxes", "INSERT INTO boxes VALUES (1, 0, 1)"),
        ("SELECT name FROM pragma_table_info('b')", "ALTER TABLE b ADD COLUMN c"),
        // These writes do not name what the query reads.
        ("SELECT x FROM a", "INSERT INTO fires VALUES (2)"),
        ("SELECT x FROM a", "DELETE FROM parent"),
        ("SELECT count(*) FROM docs_content", "INSERT INTO docs VALUES ('new')"),
        ("SELECT name FROM sqlite_schema", "CREATE TABLE c(x)"),
        ("PRAGMA user_version", "PRAGMA user_version = 7"),
    ] {
        let node = in_memory().await;
        let watch = started(&node, query).await;
        node.execute_batch(write.split(';')).await.unwrap();
        let expected = node.query(query, ()).await.unwrap();
        let rows = watch.next(Some(TEST_TIMEOUT)).await.unwrap();
        assert_eq!(rows, Some(expected), "{query} | {write:.40}");
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_runs_only_after_writes_to_its_tables() {
    let node = in_memory().await;
    let other = started(&node, "SELECT count(*) FROM b").await;
    // The node learns at the first commit which table each page belongs to, and reports all of
    // them.
    node.execute("INSERT INTO b VALUES (9)", ()).await.unwrap();
    assert_eq!(next_integer(&other).await, 2);
    // Every run of this query has a new result.
    let watch = started(&node, "SELECT count(*), random() FROM a").await;
    let lock = node.lock("name", Default::default()).await.unwrap();
    node.execute_batch([lock.guard(), "INSERT INTO docs VALUES ('new')".into()]).await.unwrap();
    node.execute_batch(["INSERT INTO b SELECT k + 1 FROM a"]).await.unwrap();
    assert_eq!(next_integer(&other).await, 3);
    assert!(is_quiet(&watch).await);
    let transaction = node.begin(Default::default()).unwrap();
    transaction.execute(INSERT, ()).await.unwrap();
    assert!(is_quiet(&watch).await);
    transaction.commit().await.unwrap();
    assert_eq!(next_integer(&watch).await, 2);
    lock.release().await.unwrap();
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_consumer_gets_only_the_newest_result() {
    let node = in_memory().await;
    let watch = node.watch("SELECT count(*) FROM a WHERE x = ?", params![1]).await.unwrap();
    for expected in [21, 41] {
        for _ in 0..20 {
            node.execute(INSERT, ()).await.unwrap();
        }
        assert_eq!(next_integer(&watch).await, expected);
    }
    node.execute("INSERT INTO a(x) VALUES (2)", ()).await.unwrap();
    node.execute_batch([INSERT, "INSERT INTO b VALUES (1)"]).await.unwrap_err();
    assert!(is_quiet(&watch).await);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_statements_are_refused() {
    let node = in_memory().await;
    assert_eq!(
        node.watch(INSERT, ()).await.unwrap_err().code().as_str(),
        "FORBIDDEN_WRITE_IN_QUERY"
    );
    assert_eq!(node.watch("SELECT * FROM missing", ()).await.unwrap_err().kind(), ErrorKind::Sql);
    assert!(!is_dispatching(&node));
    let watch = node.watch(COUNT, ()).await.unwrap();
    assert_eq!(next_integer(&watch).await, 1);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn dependencies_follow_schema_changes() {
    let node = in_memory().await;
    let watch = started(&node, "SELECT count(*) FROM plain").await;
    node.execute(INSERT, ()).await.unwrap();
    assert_eq!(next_integer(&watch).await, 2);
    node.execute("DROP VIEW plain", ()).await.unwrap();
    assert_eq!(watch.next(Some(TEST_TIMEOUT)).await.unwrap_err().kind(), ErrorKind::Sql);
    node.execute(INSERT, ()).await.unwrap();
    assert!(is_quiet(&watch).await, "an error is reported once");
    let trigger = "CREATE TRIGGER g AFTER INSERT ON a BEGIN DELETE FROM b; END";
    node.execute_batch(["CREATE VIEW plain AS SELECT k FROM b", trigger]).await.unwrap();
    assert_eq!(next_integer(&watch).await, 1);
    assert!(is_quiet(&watch).await);
    // The query and the write have their old texts, but both reach another table now.
    node.execute(INSERT, ()).await.unwrap();
    assert_eq!(next_integer(&watch).await, 0);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_live_query_continues_after_a_load() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("other.db");
    rusqlite::Connection::open(&file).unwrap().execute_batch("CREATE TABLE a(x)").unwrap();
    let node = open(Config::new(dir.path().join("node"))).await;
    let watch = started(&node, COUNT).await;
    node.load(&file, Default::default()).await.unwrap();
    assert_eq!(next_integer(&watch).await, 0);
    node.execute(INSERT, ()).await.unwrap();
    assert_eq!(next_integer(&watch).await, 1);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_reports_remote_writes_and_waits_for_its_own() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let [leader, follower, _] = &nodes;
    follower.execute("CREATE TABLE a(x)", ()).await.unwrap();
    let eager = started(follower, COUNT).await;
    let lazy = started(follower, COUNT).await;
    leader.execute(INSERT, ()).await.unwrap();
    assert_eq!(next_integer(&eager).await, 1);
    let paused = follower.core_for_test().consensus.system_database().pause_apply();
    follower.execute(INSERT, ()).await.unwrap();
    assert!(is_quiet(&lazy).await, "the replica has changed, but lacks the handle's write");
    drop(paused);
    assert_eq!(next_integer(&lazy).await, 2);
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_or_busy_read_loses_no_change() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(Config::new(dir.path())).await;
    let reader = Node::open(Config::new(dir.path()).timeout(Duration::from_secs(1))).await.unwrap();
    let watch = started(&reader, COUNT).await;
    let other = started(&reader, COUNT).await;
    node.execute(INSERT, ()).await.unwrap();
    assert_eq!(next_integer(&other).await, 2);
    let reads = occupy_readers(&reader).await;
    assert!(timeout(BRIEF, watch.next(None)).await.is_err());
    // This read fails with `BUSY_LIMIT`.
    assert!(is_quiet(&watch).await);
    drop(reads);
    assert_eq!(next_integer(&watch).await, 2);
    reader.close().await.unwrap();
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn closing_ends_pending_calls_and_the_last_one_stops_the_dispatcher() {
    let node = in_memory().await;
    let watch = started(&node, COUNT).await;
    let other = started(&node, COUNT).await;
    let mut pending = pin!(watch.next(None));
    assert!(timeout(BRIEF, &mut pending).await.is_err() && !watch.is_closed());
    watch.close();
    assert_eq!(timeout(TEST_TIMEOUT, pending).await.unwrap().unwrap(), None);
    node.execute(INSERT, ()).await.unwrap();
    assert!(watch.is_closed() && watch.next(None).await.unwrap().is_none());
    assert_eq!(next_integer(&other).await, 2);
    assert!(is_dispatching(&node));
    drop(other);
    assert!(!is_dispatching(&node));
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_stream_reports_a_closed_node_and_ends() {
    let node = in_memory().await;
    let mut watch = node.watch(COUNT, ()).await.unwrap();
    assert!(watch.try_next().await.unwrap().is_some());
    assert!(watch.try_next().now_or_never().is_none());
    node.execute(INSERT, ()).await.unwrap();
    assert_eq!(next_integer(&watch).await, 2);
    let (pending, closed) = tokio::join!(timeout(TEST_TIMEOUT, watch.try_next()), node.close());
    closed.unwrap();
    assert_eq!(pending.unwrap().unwrap_err().kind(), ErrorKind::Closed);
    assert_eq!(watch.try_next().await.unwrap(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_node_reports_the_cause() {
    let node = in_memory().await;
    let watch = started(&node, COUNT).await;
    node.core_for_test().consensus.apply.panic_applying().await;
    assert_eq!(watch.next(Some(TEST_TIMEOUT)).await.unwrap_err().code().as_str(), "NODE_STOPPED");
    node.close().await.unwrap();
}

/// The live queries of a client wait in the same call of its owner.
#[tokio::test(flavor = "multi_thread")]
async fn a_write_does_not_wake_the_live_queries_of_other_databases() {
    #[derive(Default)]
    struct WakeUps(AtomicUsize);
    impl Wake for WakeUps {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, SeqCst);
        }
    }

    let node = in_memory().await;
    let tenant = node.create_database("tenant", None).await.unwrap();
    tenant.execute("CREATE TABLE a(x)", ()).await.unwrap();
    let after = Some(tenant.written_tables(None, false).await.unwrap().position.index);
    let find = FindWritten { database: "tenant".into(), after, outbox_version: 0, wait: true };
    let mut written = pin!(async {
        body_of!(WrittenTables, node.backend.ask(Call::WrittenTables(find).into()).await?)
    });
    let wake_ups = Arc::<WakeUps>::default();
    let waker = Waker::from(wake_ups.clone());
    assert!(written.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());

    for _ in 0..10 {
        node.execute(INSERT, ()).await.unwrap();
    }
    assert_eq!(wake_ups.0.load(SeqCst), 0);
    let index = tenant.execute(INSERT, ()).await.unwrap().index;
    assert_ne!(wake_ups.0.load(SeqCst), 0);
    assert_eq!(written.await.unwrap().index, index);
    node.close().await.unwrap();
}
