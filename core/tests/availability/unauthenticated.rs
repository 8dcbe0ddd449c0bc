//! Clients without the secret hold hundreds of connections to each node and reconnect when dropped.
//! No call may fail, even while members restart. `make long-test-connection-flood` runs 2,000
//! connections for a minute and compares throughput.

#![cfg(unix)]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quorumlite::{Node, params};
use tokio::task::JoinHandle;

use crate::support::unauthenticated::{ConnectionFlood, FloodSize};
use crate::support::{self, Cluster, equal_content, eventually};

/// More connections per port than a node has permits for.
const FLOOD: FloodSize = FloodSize { silent: 600, talking: 100, dials_per_second: 1000 };
const LARGE_FLOOD: FloodSize = FloodSize { silent: 1000, talking: 1000, dials_per_second: 1000 };
/// Ample for a normal call, but too short to succeed just by waiting for a free permit.
const TIMEOUT: Duration = Duration::from_secs(10);
/// On each node.
const WRITERS: usize = 8;
/// Long enough for writes to count, beside the restarts.
const BETWEEN_RESTARTS: Duration = Duration::from_millis(500);
/// The number of writes that counts as progress.
const MIN_PROGRESS: u64 = 20;

/// The entry point of the flooding process, not a test.
#[test]
fn flood_process() {
    support::unauthenticated::run();
}

/// The writers on one node. Every write must succeed.
struct Writers {
    written: Arc<AtomicU64>,
    longest_us: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<()>>,
}

impl Writers {
    fn start(node: &Node) -> Writers {
        let (written, longest_us) = <(Arc<AtomicU64>, Arc<AtomicU64>)>::default();
        let stop = Arc::new(AtomicBool::new(false));
        let tasks = (0..WRITERS).map(|_| {
            let node = node.clone();
            let stop = stop.clone();
            let written = written.clone();
            let longest_us = longest_us.clone();
            tokio::spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    let began = Instant::now();
                    let text = params!["some text"];
                    node.execute("INSERT INTO t(a) VALUES (?)", text).await.expect("a write");
                    longest_us.fetch_max(began.elapsed().as_micros() as u64, Ordering::Relaxed);
                    written.fetch_add(1, Ordering::Relaxed);
                }
            })
        });
        let tasks = tasks.collect();
        Writers { written, longest_us, stop, tasks }
    }

    async fn wait_for_progress(&self, when: &str) {
        let enough = self.written.load(Ordering::Relaxed) + MIN_PROGRESS;
        eventually(&format!("writes {when}"), || async {
            (self.written.load(Ordering::Relaxed) >= enough).then_some(())
        })
        .await;
    }

    /// Stops the writers and returns their write count.
    async fn finish(self) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        for task in self.tasks {
            task.await.expect("every write succeeds");
        }
        self.written.load(Ordering::Relaxed)
    }
}

struct Busy {
    cluster: Cluster,
    writers: Vec<Writers>,
    /// The write count of stopped writers.
    written: u64,
}

impl Busy {
    async fn start() -> Busy {
        let cluster = Cluster::start_with(|config| config.timeout(TIMEOUT)).await;
        cluster.nodes[0].execute("CREATE TABLE t(id INTEGER PRIMARY KEY, a)", ()).await.unwrap();
        equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
        let writers = cluster.nodes.iter().map(Writers::start).collect();
        Busy { cluster, writers, written: 0 }
    }

    /// Restarts a member and returns its downtime. Writers on other nodes are unaffected.
    async fn restart(&mut self, i: usize) -> Duration {
        self.written += self.writers.remove(i).finish().await;
        let began = Instant::now();
        self.cluster.nodes[i].close().await.expect("a member closes");
        self.cluster.nodes[i] = self.cluster.open(i).await.expect("a member opens again");
        let away = began.elapsed();
        self.writers.insert(i, Writers::start(&self.cluster.nodes[i]));
        for writers in &self.writers {
            writers.wait_for_progress("after a restart").await;
        }
        away
    }

    fn written(&self) -> u64 {
        let now = self.writers.iter().map(|writers| writers.written.load(Ordering::Relaxed));
        self.written + now.sum::<u64>()
    }

    /// Measures writes per second during rolling restarts, for at least `time`.
    async fn measure(&mut self, when: &str, time: Duration) -> f64 {
        for writers in &self.writers {
            writers.longest_us.store(0, Ordering::Relaxed);
        }
        let began = Instant::now();
        let before = self.written();
        let mut slowest = 0;
        let mut restart = Duration::ZERO;
        for i in (0..3).cycle() {
            slowest = slowest.max(self.writers[i].longest_us.load(Ordering::Relaxed));
            restart = restart.max(self.restart(i).await);
            if i == 2 && began.elapsed() >= time {
                break;
            }
            tokio::time::sleep(BETWEEN_RESTARTS).await;
        }
        let rate = (self.written() - before) as f64 / began.elapsed().as_secs_f64();
        let longest = self.writers.iter().map(|w| w.longest_us.load(Ordering::Relaxed));
        let slowest = Duration::from_micros(longest.fold(slowest, u64::max));
        println!("{when}: {rate:.0} writes/s, at most {slowest:?} a write, {restart:?} a restart");
        rate
    }

    async fn finish(mut self) {
        for writers in self.writers.drain(..) {
            self.written += writers.finish().await;
        }
        let nodes: Vec<_> = self.cluster.nodes.iter().collect();
        equal_content(&nodes).await;
        let rows = nodes[0].query("SELECT count(*) FROM t", ()).await.unwrap();
        assert_eq!(support::integer(&rows), self.written as i64);
        self.cluster.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn members_restart_and_write_during_a_connection_flood() {
    let seconds = std::env::var("QUORUMLITE_FLOOD_SECONDS").ok();
    let seconds = seconds.map(|seconds| seconds.parse::<u32>().expect("a number of seconds"));
    let (size, time) = match seconds {
        Some(seconds) => (LARGE_FLOOD, Duration::from_secs(1) * seconds),
        None => (FLOOD, Duration::from_secs(3)),
    };
    let mut busy = Busy::start().await;
    let mut baseline = Vec::new();
    if seconds.is_some() {
        baseline.push(busy.measure("without the flood", time / 6).await);
    }
    let mut flood = ConnectionFlood::start(&busy.cluster.addresses, size);
    let before = flood.connections();
    let rate = busy.measure(&format!("with {size:?}"), time).await;
    // The flood's connections were dropped and reopened.
    let connections = flood.connections();
    println!("the flood connected {connections} times");
    assert!(connections > before, "{before}, then {connections}");
    drop(flood);
    if seconds.is_some() {
        baseline.push(busy.measure("without them again", time / 6).await);
        // Allow for other load on the machine.
        let normal = baseline.into_iter().fold(f64::INFINITY, f64::min);
        assert!(rate >= normal / 2.0, "less than half of the normal rate");
    }
    busy.finish().await;
}
