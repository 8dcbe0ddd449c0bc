//! CPU and memory use of idle nodes.

#![cfg(target_os = "linux")]

use std::collections::HashMap;
use std::time::{Duration, Instant};

use quorumlite::{Config, Node};

use crate::support::Cluster;
use crate::support::subprocess::ran_in_subprocess;

/// How often each thread of this process has waited for something, by name.
fn waits() -> HashMap<String, u64> {
    let mut waits = HashMap::new();
    for task in std::fs::read_dir("/proc/self/task").unwrap().flatten() {
        // A thread may have ended meanwhile.
        let Ok(status) = std::fs::read_to_string(task.path().join("status")) else { continue };
        let field = |name| status.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim();
        let times: u64 = field("voluntary_ctxt_switches:").parse().unwrap();
        *waits.entry(field("Name:").to_owned()).or_default() += times;
    }
    waits
}

/// The CPU time of this process, in hundredths of a second.
fn used() -> u64 {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap();
    // The name before them, in parentheses, may have blanks.
    let fields = stat.rsplit(')').next().unwrap().split_whitespace();
    fields.skip(11).take(2).map(|ticks| ticks.parse::<u64>().unwrap()).sum()
}

/// Wake-ups per second while this process is idle.
async fn wake_ups() -> f64 {
    // Until then the last write is synced and checkpointed, and its thread waits for another.
    tokio::time::sleep(Duration::from_secs(7)).await;
    let before = waits();
    let used_before = used();
    let begun = Instant::now();
    tokio::time::sleep(Duration::from_secs(5)).await;
    let seconds = begun.elapsed().as_secs_f64();
    // A spinning thread has no wake-ups, so check CPU time too.
    let used = used() - used_before;
    assert!(used < 50, "{used} hundredths of a second in {seconds:.1} seconds");
    let mut total = 0.0;
    for (name, times) in waits() {
        let times = times.saturating_sub(before.get(&name).copied().unwrap_or(0));
        println!("{name}: {:.1} a second", times as f64 / seconds);
        total += times as f64 / seconds;
    }
    total
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn idle_nodes_seldom_wake_up() {
    if ran_in_subprocess("idle::idle_nodes_seldom_wake_up") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let standalone = Node::open(Config::new(dir.path())).await.unwrap();
    standalone.execute("CREATE TABLE t(a)", ()).await.unwrap();
    for _ in 0..100 {
        let watch = standalone.watch("SELECT a FROM t", ()).await.unwrap();
        watch.next(None).await.unwrap();
        tokio::spawn(async move { watch.next(None).await });
    }
    let times = wake_ups().await;
    assert!(times < 5.0, "a node alone has nothing to look at: {times:.1} times a second");
    standalone.close().await.unwrap();
    let cluster = Cluster::start().await;
    cluster.nodes[0].execute("CREATE TABLE t(a)", ()).await.unwrap();
    let times = wake_ups().await / 3.0;
    assert!(times < 30.0, "{times:.1} times a second each");
    cluster.close().await;
}

/// The resident memory of this process in KiB, without the program's code.
fn resident() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    line.split_whitespace().next().unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn an_idle_node_takes_little_memory() {
    if ran_in_subprocess("idle::an_idle_node_takes_little_memory") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let before = resident();
    let node = Node::open(Config::new(dir.path())).await.unwrap();
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let taken = resident() - before;
    // With its feature `runtime-stats`, openraft's histogram tables would take 26 MB.
    assert!(taken < 16_000, "{taken} KiB");
    node.close().await.unwrap();
}
