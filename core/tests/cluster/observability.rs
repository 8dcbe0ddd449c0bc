//! Status, events and metrics.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use metrics::{
    Counter, CounterFn, Gauge, GaugeFn, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder,
    SharedString, Unit,
};
use quorumlite::{Config, Event, EventKind, EventStream, Node, Role, params};

use crate::support::files::driver;
use crate::support::{Cluster, TEST_TIMEOUT, eventually, free_address, member};

/// The next event of a kind about a node; others may come before.
async fn expect(events: &EventStream, kind: EventKind, node_id: &str) -> Event {
    let found = async {
        loop {
            let event = events.next().await.expect("the node is open");
            if event.kind == kind && event.node_id.as_deref() == Some(node_id) {
                return event;
            }
        }
    };
    let found = tokio::time::timeout(TEST_TIMEOUT, found).await;
    found.unwrap_or_else(|_| panic!("no {kind} of {node_id}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn status_reports_member_health_and_why_a_node_is_not_serving() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    cluster.nodes[leader].execute("CREATE TABLE t(a)", ()).await.unwrap();
    for (i, node) in cluster.nodes.iter().enumerate() {
        let status = eventually("answers of all members", || async {
            let status = node.status().unwrap();
            status.members.iter().all(|m| m.reachable == Some(true)).then_some(status)
        })
        .await;
        assert_eq!(status.not_serving, None);
        assert!(status.version.starts_with("0.") && status.sqlite_version.starts_with("3."));
        for m in &status.members {
            assert!(m.applied_index.is_some(), "{m:?}");
            assert_eq!(m.version.as_deref(), Some(status.version), "{m:?}");
            assert_eq!(m.lag.is_some(), i == leader, "{m:?}");
            let me = m.node_id == status.node_id;
            assert_eq!((m.round_trip_us.is_none(), m.clock_offset_us.is_none()), (me, me));
            assert!(m.clock_offset_us.is_none_or(|us| us.abs() < 5_000_000), "{m:?}");
        }
    }
    // The lag of a stopped member grows.
    let away = (leader + 1) % 3;
    cluster.nodes[away].close().await.unwrap();
    for _ in 0..5 {
        cluster.nodes[leader].execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    }
    let id = format!("n{}", away + 1);
    eventually("a member that lags", || async {
        let status = cluster.nodes[leader].status().unwrap();
        let m = status.members.iter().find(|m| m.node_id == id)?;
        (m.reachable == Some(false) && m.lag >= Some(5)).then_some(())
    })
    .await;
    let other = (leader + 2) % 3;
    cluster.nodes[other].close().await.unwrap();
    let reason = eventually("a reason", || async {
        let reason = cluster.nodes[leader].status().unwrap().not_serving?;
        reason.contains("No response from").then_some(reason)
    })
    .await;
    assert!(reason.contains("a majority of the voters") && reason.contains(&id), "{reason}");
    cluster.nodes[other] = cluster.open(other).await.unwrap();
    eventually("service", || async {
        cluster.nodes[leader].status().unwrap().not_serving.is_none().then_some(())
    })
    .await;
    cluster.nodes.remove(away);
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn events_report_leadership_membership_and_reachability() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let next = (leader + 1) % 3;
    let watching = (leader + 2) % 3;
    let id = |i: usize| format!("n{}", i + 1);
    let watcher = cluster.nodes[watching].clone();
    let events = watcher.events().unwrap();
    let first = events.next().await.unwrap();
    assert_eq!((first.kind, first.node_id), (EventKind::LeaderChanged, Some(id(leader))));
    cluster.nodes[leader].transfer_leadership(&id(next), None).await.unwrap();
    let changed = expect(&events, EventKind::LeaderChanged, &id(next)).await;
    assert!(changed.term > first.term, "{changed:?}");

    let dir = tempfile::tempdir().unwrap();
    let config = member(dir.path(), "reader", &free_address(), &[&cluster.addresses[0]]);
    let reader = Node::open(config.role(Role::Learner)).await.unwrap();
    let joined = expect(&events, EventKind::MemberJoined, "reader").await;
    assert!(joined.message.contains("learner"), "{joined:?}");
    reader.close().await.unwrap();
    expect(&events, EventKind::PeerUnreachable, "reader").await;
    watcher.remove_member("reader", false, None).await.unwrap();
    expect(&events, EventKind::MemberRemoved, "reader").await;

    cluster.nodes[leader].close().await.unwrap();
    expect(&events, EventKind::PeerUnreachable, &id(leader)).await;
    cluster.nodes[leader] = cluster.open(leader).await.unwrap();
    expect(&events, EventKind::PeerReachable, &id(leader)).await;

    // The event stream ends with its handle, even if the node stays open.
    let other = cluster.open(watching).await.unwrap();
    let more = other.events().unwrap();
    watcher.close().await.unwrap();
    while events.next().await.is_some() {}
    assert_eq!(more.next().await.unwrap().kind, EventKind::LeaderChanged);
    cluster.nodes[watching] = other;
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_transfer_is_observable() {
    fn small_log(config: Config) -> Config {
        config.max_log_bytes(1024 * 1024)
    }
    let dir = tempfile::tempdir().unwrap();
    let address = free_address();
    let first = Node::open(small_log(member(dir.path(), "n1", &address, &[]))).await.unwrap();
    first.execute("CREATE TABLE t(a BLOB)", ()).await.unwrap();
    eventually("a purged log", || async {
        first.execute("INSERT INTO t VALUES (?)", params![vec![7; 100_000]]).await.unwrap();
        (first.status().unwrap().purged_index > 5).then_some(())
    })
    .await;
    let events = first.events().unwrap();
    let second = member(dir.path(), "n2", &free_address(), &[&address]);
    let second = Node::open(small_log(second)).await.unwrap();
    expect(&events, EventKind::SnapshotBegun, "n2").await;
    expect(&events, EventKind::SnapshotInstalled, "n2").await;
    let sent = first.metrics_text().unwrap();
    assert!(sent.contains("\nquorumlite_snapshots_sent_total{node=\"n1\"} 1\n"), "{sent}");
    let received = second.metrics_text().unwrap();
    assert!(received.contains("\nquorumlite_snapshots_installed_total{node=\"n2\"} 1\n"));
    assert!(first.status().unwrap().members.iter().all(|m| m.snapshot.is_none()));
    second.close().await.unwrap();
    first.close().await.unwrap();
}

/// The value of a metric in Prometheus text.
fn metric(text: &str, name: &str) -> f64 {
    let line = text.lines().find(|line| line.starts_with(&format!("{name}{{")));
    let line = line.unwrap_or_else(|| panic!("no {name} in {text}"));
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_commit_is_counted_once_on_the_node_of_its_caller() {
    let dir = tempfile::tempdir().unwrap();
    let address = free_address();
    let leader = Node::open(member(dir.path(), "n1", &address, &[])).await.unwrap();
    let config = member(dir.path(), "n2", &free_address(), &[&address]);
    let owner = Node::open(config.clone()).await.unwrap();
    let client = Node::open(config.through_socket(true)).await.unwrap();
    let counts = |node: &Node| {
        let text = node.metrics_text().unwrap();
        ["quorumlite_writes_total", "quorumlite_write_seconds_count"]
            .map(|name| metric(&text, name))
    };
    let mut expected = 0.0;
    let mut check = |what: &str| {
        expected += 1.0;
        assert_eq!((counts(&owner), counts(&leader)), ([expected; 2], [0.0; 2]), "{what}");
    };

    owner.execute("CREATE TABLE t(a)", ()).await.unwrap();
    check("the first write");
    for node in [&owner, &client] {
        let insert = "INSERT INTO t VALUES (1)";
        node.execute(insert, ()).await.unwrap();
        check("a single write");
        node.transaction(|tx| async move { tx.execute(insert, ()).await.map(drop) }).await.unwrap();
        check("a transaction");
        tokio::task::block_in_place(|| driver(node).execute(insert, ()).unwrap());
        check("a driver's commit");
        let large = "INSERT INTO t VALUES (randomblob(10000000))";
        tokio::task::block_in_place(|| driver(node).execute(large, ()).unwrap());
        check("a commit in several chunks");
    }
    for node in [client, owner, leader] {
        node.close().await.unwrap();
    }
}

#[derive(Default)]
struct Value(Mutex<f64>);

impl CounterFn for Value {
    fn increment(&self, value: u64) {
        *self.0.lock().unwrap() += value as f64;
    }

    fn absolute(&self, value: u64) {
        *self.0.lock().unwrap() = value as f64;
    }
}

impl GaugeFn for Value {
    fn increment(&self, value: f64) {
        *self.0.lock().unwrap() += value;
    }

    fn decrement(&self, value: f64) {
        *self.0.lock().unwrap() -= value;
    }

    fn set(&self, value: f64) {
        *self.0.lock().unwrap() = value;
    }
}

/// Counts.
impl HistogramFn for Value {
    fn record(&self, _: f64) {
        *self.0.lock().unwrap() += 1.0;
    }
}

/// Keyed by metric name and node ID.
type Values = HashMap<(String, String), Arc<Value>>;

/// The recorder of an application.
#[derive(Clone, Default)]
struct TestRecorder(Arc<Mutex<Values>>);

impl TestRecorder {
    fn value(&self, key: &Key) -> Arc<Value> {
        let node = key.labels().find(|label| label.key() == "node").expect("the node's id");
        let key = (key.name().to_owned(), node.value().to_owned());
        self.0.lock().unwrap().entry(key).or_default().clone()
    }

    fn get(&self, name: &str, node: &str) -> Option<f64> {
        let all = self.0.lock().unwrap();
        all.get(&(name.to_owned(), node.to_owned())).map(|value| *value.0.lock().unwrap())
    }
}

impl Recorder for TestRecorder {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        self.value(key).into()
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        self.value(key).into()
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        self.value(key).into()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_are_counted_in_text_and_for_the_applications_recorder() {
    let recorded = TestRecorder::default();
    metrics::set_global_recorder(recorded.clone()).map_err(|_| "one test installs it").unwrap();
    let dir = tempfile::tempdir().unwrap();
    let config = Config::new(dir.path()).node_id("counted");
    let node = Node::open(config.clone()).await.unwrap();
    node.execute("CREATE TABLE t(a UNIQUE)", ()).await.unwrap();
    node.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    node.execute("INSERT INTO t VALUES (1)", ()).await.unwrap_err();
    for _ in 0..3 {
        node.query("SELECT * FROM t", ()).await.unwrap();
    }
    node.query("SELECT * FROM missing", ()).await.unwrap_err();
    // Another task updates this metric.
    let text = eventually("the election", || async {
        let text = node.metrics_text().unwrap();
        (metric(&text, "quorumlite_elections_total") > 0.0).then_some(text)
    })
    .await;
    for (name, value) in [
        ("quorumlite_writes_total", 2.0),
        ("quorumlite_write_errors_total", 1.0),
        ("quorumlite_write_seconds_count", 3.0),
        ("quorumlite_reads_total", 3.0),
        ("quorumlite_read_errors_total", 1.0),
        ("quorumlite_elections_total", 1.0),
        ("quorumlite_serving", 1.0),
        ("quorumlite_leader", 1.0),
        ("quorumlite_applied_index", node.status().unwrap().applied_index as f64),
    ] {
        assert_eq!(metric(&text, name), value, "{name}");
    }
    assert!(metric(&text, "quorumlite_log_sync_seconds_count") >= 3.0, "{text}");
    assert!(metric(&text, "quorumlite_log_sync_seconds_sum") > 0.0, "{text}");
    node.close().await.unwrap();
    // Closing exports the final values, and counters continue after reopening.
    assert_eq!(recorded.get("quorumlite_writes_total", "counted"), Some(2.0));
    assert_eq!(recorded.get("quorumlite_serving", "counted"), Some(0.0));
    assert!(recorded.get("quorumlite_term", "counted").unwrap().is_nan());
    let syncs = recorded.get("quorumlite_log_sync_seconds", "counted").unwrap();
    assert!(syncs >= 3.0, "{syncs}");
    let node = Node::open(config).await.unwrap();
    node.execute("INSERT INTO t VALUES (2)", ()).await.unwrap();
    eventually("the next report, or the last", || async {
        // Metrics are exported one at a time.
        let names = ["quorumlite_writes_total", "quorumlite_serving"];
        (names.map(|name| recorded.get(name, "counted")) == [Some(3.0), Some(1.0)]).then_some(())
    })
    .await;
    // The node stops without being closed. Windows cannot remove an open directory.
    if cfg!(unix) {
        std::fs::remove_dir_all(dir.path()).unwrap();
        eventually("that it does not serve any more", || async {
            (recorded.get("quorumlite_serving", "counted") == Some(0.0)).then_some(())
        })
        .await;
        assert!(node.status().unwrap().not_serving.is_some());
    }
    node.close().await.unwrap();
}
