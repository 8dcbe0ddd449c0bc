//! A learner is suspended for longer than any timeout, like a mobile app in the background. The
//! other nodes are unaffected. On resuming, it catches up from the log or a snapshot without being
//! reopened.
//!
//! The learner is this executable running [`child_node`], which reads commands from standard input.
//! `QUORUMLITE_SUSPEND_SECONDS` sets the length of the suspension.

#![cfg(unix)]

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use quorumlite::{Consistency, ErrorKind, Node, ReadOptions, Role, params};
use tokio::task::{JoinHandle, block_in_place};

use crate::support::{
    self, Cluster, TEST_TIMEOUT, equal_content, free_address, integer, member, query,
};

const CHILD: &str = "QUORUMLITE_LEARNER_CHILD";
/// The default exceeds all of a node's timeouts: 10 s for a call and 5 s for a silent peer.
const SUSPENDED: Duration = Duration::from_secs(25);
/// Each writer writes this often.
const PACE: Duration = Duration::from_millis(20);
/// Three writers make at most 150 of these a second.
const LATER_WRITES: i64 = 450;
const INSERT: &str = "INSERT INTO t(writer, seq, ballast) VALUES (?, ?, ?)";
const COUNT: &str = "SELECT count(*) FROM t WHERE writer <> 'phone'";

// ---- the learner -------------------------------------------------------------------------------

/// The entry point of the child process, not a test.
#[test]
fn child_node() {
    let Ok(setup) = std::env::var(CHILD) else { return };
    let setup: Vec<&str> = setup.split('|').collect();
    let [dir, listen, join, log_bytes] = setup[..] else { panic!("bad setup") };
    let config = member(Path::new(dir), "phone", listen, &[join])
        .role(Role::Learner)
        .max_log_bytes(log_bytes.parse().expect("a number of bytes"));
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let node = runtime.block_on(Node::open(config)).expect("the learner opens");
    println!("\nphone: open");
    // It is always in the middle of a write, also when it is suspended.
    let stop = Arc::new(AtomicBool::new(false));
    let mut writer = Some(runtime.spawn(write_until_stopped(node.clone(), stop.clone())));
    for line in std::io::stdin().lock().lines().map_while(Result::ok) {
        let answer = runtime.block_on(async {
            match line.as_str() {
                "count" => {
                    integer(&query(&node, COUNT, Consistency::Linearizable).await.expect("a read"))
                        .to_string()
                }
                "fresh count" => fresh_count(&node).await.to_string(),
                "index" => node.status().expect("a status").last_log_index.to_string(),
                "stop writing" => {
                    stop.store(true, Ordering::Relaxed);
                    let writes = writer.take().expect("it writes").await.expect("its writes");
                    format!("{} {}", writes.0, writes.1)
                }
                "hash" => {
                    query(&node, "SELECT 1", Consistency::Linearizable).await.expect("a read");
                    let hash = node.content_hash().await.expect("a hash");
                    format!("{} {}", hash.index, hash.hash)
                }
                other => panic!("unknown: {other}"),
            }
        });
        println!("phone: {answer}");
    }
    runtime.block_on(node.close()).expect("the learner closes");
}

/// The first answer that claims to be no older than a second.
async fn fresh_count(node: &Node) -> i64 {
    let options = ReadOptions {
        consistency: Some(Consistency::None),
        max_staleness: Some(Duration::from_secs(1)),
        ..ReadOptions::default()
    };
    loop {
        match node.query_with(COUNT.into(), options.clone()).await {
            Ok(rows) => return integer(&rows),
            Err(e) => assert!(e.retryable(), "{e:?}"),
        }
    }
}

/// Writes through the leader until stopped. Returns the counts of acknowledged writes and of
/// unknown outcomes.
async fn write_until_stopped(node: Node, stop: Arc<AtomicBool>) -> (i64, i64) {
    let mut acknowledged = 0;
    let mut unknown = 0;
    while !stop.load(Ordering::Relaxed) {
        let seq = acknowledged + unknown;
        match node.execute(INSERT, params!["phone", seq, ""]).await {
            Ok(_) => acknowledged += 1,
            Err(e) => {
                assert!(matches!(e.kind(), ErrorKind::Timeout | ErrorKind::Unavailable), "{e:?}");
                unknown += 1;
            }
        }
        tokio::time::sleep(PACE).await;
    }
    (acknowledged, unknown)
}

struct Learner {
    child: Child,
    stdin: Option<ChildStdin>,
    lines: mpsc::Receiver<String>,
}

impl Learner {
    fn start(cluster: &Cluster, log_bytes: u64) -> Learner {
        let dir = cluster.dir.path().display();
        let join = &cluster.addresses[1];
        let mut child = Command::new(std::env::current_exe().expect("this executable"))
            .args(["suspended_learner::child_node", "--exact", "--nocapture", "--test-threads=1"])
            .env(CHILD, format!("{dir}|{}|{join}|{log_bytes}", free_address()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("a child process");
        let stdin = child.stdin.take();
        let stdout = child.stdout.take().expect("its output");
        let (sender, lines) = mpsc::channel();
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                if let Some(line) = line.strip_prefix("phone: ") {
                    let _ = sender.send(line.to_owned());
                }
            }
        });
        let learner = Learner { child, stdin, lines };
        assert_eq!(learner.line(), "open");
        learner
    }

    fn line(&self) -> String {
        block_in_place(|| self.lines.recv_timeout(TEST_TIMEOUT)).expect("the learner answers")
    }

    fn send_command(&mut self, what: &str) {
        let stdin = self.stdin.as_mut().expect("its input");
        writeln!(stdin, "{what}").expect("the learner lives");
    }

    fn ask(&mut self, what: &str) -> String {
        self.send_command(what);
        self.line()
    }

    fn signal(&self, name: &str) {
        let pid = self.child.id().to_string();
        let done = Command::new("kill").args([&format!("-{name}"), &pid]).status();
        assert!(done.expect("a command kill").success());
    }

    /// Shuts the learner down cleanly.
    fn close(mut self) {
        self.stdin = None;
        let status = block_in_place(|| self.child.wait()).expect("its end");
        assert!(status.success(), "{status}");
    }
}

impl Drop for Learner {
    fn drop(&mut self) {
        // Clean up after a failed test.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

// ---- the others --------------------------------------------------------------------------------

/// The voters' background workload.
struct Voters {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicI64>,
    writers: Vec<JoinHandle<Duration>>,
    watcher: JoinHandle<BTreeSet<(Option<String>, u64)>>,
}

impl Voters {
    fn start(nodes: &[Node], ballast: usize) -> Voters {
        let stop = Arc::new(AtomicBool::new(false));
        let acknowledged = Arc::new(AtomicI64::new(0));
        let writers = nodes
            .iter()
            .map(|n| tokio::spawn(write(n.clone(), ballast, stop.clone(), acknowledged.clone())))
            .collect();
        let watcher = tokio::spawn(watch(nodes.to_vec(), stop.clone()));
        Voters { stop, acknowledged, writers, watcher }
    }

    /// Returns the acknowledged writes, the maximum latency, and the leaders with their terms.
    async fn stop(self) -> (i64, Duration, BTreeSet<(Option<String>, u64)>) {
        self.stop.store(true, Ordering::Relaxed);
        let mut longest = Duration::ZERO;
        for writer in self.writers {
            longest = longest.max(writer.await.expect("no write fails"));
        }
        let led = self.watcher.await.expect("the watcher");
        (self.acknowledged.load(Ordering::Relaxed), longest, led)
    }
}

/// Writes until stopped and returns the maximum latency. No write may fail.
async fn write(
    node: Node,
    ballast: usize,
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicI64>,
) -> Duration {
    let id = node.status().expect("a status").node_id;
    let mut longest = Duration::ZERO;
    for seq in 0i64.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let began = Instant::now();
        let ballast = vec![seq as u8 | 1; ballast];
        node.execute(INSERT, params![id.as_str(), seq, ballast]).await.expect("a write");
        longest = longest.max(began.elapsed());
        acknowledged.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(PACE).await;
    }
    longest
}

/// Every leader and term that any of the nodes has seen.
async fn watch(nodes: Vec<Node>, stop: Arc<AtomicBool>) -> BTreeSet<(Option<String>, u64)> {
    let mut seen = BTreeSet::new();
    while !stop.load(Ordering::Relaxed) {
        for status in nodes.iter().map(|n| n.status().expect("a status")) {
            seen.insert((status.leader_id, status.term));
        }
        tokio::time::sleep(PACE).await;
    }
    seen
}

fn suspension() -> Duration {
    let asked = std::env::var("QUORUMLITE_SUSPEND_SECONDS").ok();
    asked.map_or(SUSPENDED, |s| Duration::from_secs(s.parse().expect("a number of seconds")))
}

/// Suspends a learner while the voters write rows of `ballast` bytes to logs of `log_bytes`. With
/// `purged`, the entries that it misses are purged.
async fn suspend(name: &str, log_bytes: u64, ballast: usize, purged: bool) {
    let cluster = if purged {
        Cluster::start_with(|config| config.max_log_bytes(SMALL_LOG)).await
    } else {
        Cluster::start().await
    };
    let create = "CREATE TABLE t(writer TEXT, seq INTEGER, ballast BLOB, PRIMARY KEY(writer, seq))";
    cluster.nodes[0].execute(create, ()).await.expect("a table");
    let leader = &cluster.nodes[cluster.leader().await];
    let mut learner = Learner::start(&cluster, log_bytes);
    let others = Voters::start(&cluster.nodes, ballast);
    let seen: u64 = learner.ask("index").parse().expect("an index");

    learner.signal("STOP");
    let began = Instant::now();
    tokio::time::sleep(suspension() / 2).await;
    let long_ago = others.acknowledged.load(Ordering::Relaxed);
    tokio::time::sleep(suspension() / 2).await;
    if purged {
        support::eventually("a purged log", || async {
            // Far enough that it cannot have been received before the stop, after `seen` was asked.
            leader.status().is_ok_and(|s| s.purged_index > seen + 100).then_some(())
        })
        .await;
    }
    let missed = leader.status().expect("a status").commit_index - seen;
    let acknowledged = others.acknowledged.load(Ordering::Relaxed);
    let was_away = began.elapsed();
    learner.send_command("fresh count");
    learner.signal("CONT");
    let resumed = Instant::now();
    // Stale messages in its socket buffers must not count as recent contact with the leader.
    let fresh: i64 = learner.line().parse().expect("a count");
    assert!(fresh >= long_ago, "{fresh} of {long_ago}");
    // The first read sees all earlier writes, without a retry.
    let counted: i64 = learner.ask("count").parse().expect("a count");
    let caught_up = resumed.elapsed();
    assert!(counted >= acknowledged, "{counted} of {acknowledged}");
    if !purged {
        assert!(
            leader.status().expect("a status").purged_index <= seen,
            "the log was to be enough"
        );
    }
    // It keeps up for longer than the maximum election timeout, which would reveal a late
    // disruption.
    let later = others.acknowledged.load(Ordering::Relaxed) + LATER_WRITES;
    support::eventually("later writes", || async {
        (others.acknowledged.load(Ordering::Relaxed) >= later).then_some(())
    })
    .await;
    let counted: i64 = learner.ask("count").parse().expect("a count");
    assert!(counted >= later, "{counted} of {later}");

    let answer = learner.ask("stop writing");
    let (by_learner, unknown) = answer.split_once(' ').expect("two numbers");
    let by_learner: i64 = by_learner.parse().unwrap();
    let unknown: i64 = unknown.parse().unwrap();
    let (acknowledged, longest, led) = others.stop().await;
    assert_eq!(led.len(), 1, "it disturbed the others: {led:?}");
    let metrics = leader.metrics_text().expect("metrics");
    let sent = metrics.lines().find(|line| line.starts_with("quorumlite_snapshots_sent_total"));
    assert_eq!(sent.and_then(|line| line.rsplit(' ').next()), Some(if purged { "1" } else { "0" }));
    let count = |writers: &'static str| {
        let sql = format!("SELECT count(*) FROM t WHERE writer {writers} 'phone'");
        async move { integer(&query(leader, &sql, Consistency::Linearizable).await.unwrap()) }
    };
    assert_eq!(count("<>").await, acknowledged);
    // Only writes in flight during the suspension may have an unknown outcome.
    assert!((by_learner..=by_learner + unknown).contains(&count("=").await) && unknown <= 1);
    let equal = equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    assert_eq!(learner.ask("hash"), format!("{} {}", equal.index, equal.hash));
    println!(
        "{name}: suspended for {was_away:.1?}, {missed} entries missed; all of them read \
         {caught_up:.2?} after it went on; {acknowledged} writes of the others, none failed, the \
         longest took {longest:.0?}; {by_learner} of its own, {unknown} unknown; led: {led:?}"
    );
    learner.close();
    cluster.close().await;
}

const SMALL_LOG: u64 = 1024 * 1024;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn a_suspended_learner_catches_up_by_the_log() {
    suspend("by the log", 64 * 1024 * 1024, 10, false).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn a_suspended_learner_catches_up_by_a_snapshot() {
    suspend("by a snapshot", SMALL_LOG, 4_000, true).await;
}
