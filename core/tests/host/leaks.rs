//! Memory and file descriptors do not leak, however often one opens, closes and calls.
//!
//! QUORUMLITE_LEAK_OPENS and QUORUMLITE_LEAK_CALLS say how often (200 and 10,000 unless set).
#![cfg(all(target_os = "linux", target_env = "gnu"))]

use std::time::Duration;

use quorumlite::{Config, Node, TransactionMode, TransactionOptions, params};

use crate::support::eventually_sync;
use crate::support::files::WAL;
use crate::support::subprocess::ran_in_subprocess;

#[derive(Debug, Clone, Copy)]
struct Usage {
    /// Unlike the resident size, this does not count what the allocator keeps for reuse.
    heap_bytes: usize,
    descriptors: usize,
    threads: usize,
}

impl Usage {
    fn now() -> Usage {
        let count = |folder| std::fs::read_dir(folder).expect("/proc").count();
        // SAFETY: it only reads the allocator's counters.
        let heap = unsafe { libc::mallinfo2() };
        Usage {
            heap_bytes: heap.uordblks + heap.hblkhd,
            descriptors: count("/proc/self/fd"),
            threads: count("/proc/self/task"),
        }
    }

    /// Caches and pools grow and shrink, but only a leak raises their minimum.
    fn least(samples: &[Usage]) -> Usage {
        let least = |field: fn(&Usage) -> usize| samples.iter().map(field).min().expect("a sample");
        Usage {
            heap_bytes: least(|usage| usage.heap_bytes),
            descriptors: least(|usage| usage.descriptors),
            threads: least(|usage| usage.threads),
        }
    }
}

fn times(name: &str, unless_set: usize) -> usize {
    std::env::var(name).map_or(unless_set, |text| text.parse().expect("a number"))
}

/// Compares the last third of some steps with the middle one. The first fills the caches and pools.
struct LeakCheck {
    name: &'static str,
    samples: Vec<Usage>,
}

impl LeakCheck {
    fn new(name: &'static str, steps: usize) -> LeakCheck {
        LeakCheck { name, samples: Vec::with_capacity(steps) }
    }

    fn step(&mut self) {
        self.samples.push(Usage::now());
    }

    /// Fails if the heap has grown by more than `tolerated_bytes`, however many steps there were.
    fn end(self, tolerated_bytes: usize) {
        let LeakCheck { name, samples } = self;
        let third = samples.len() / 3;
        let warm = Usage::least(&samples[third..2 * third]);
        let end = Usage::least(&samples[2 * third..]);
        println!("{name}: {third} steps from {warm:?} to {end:?}");
        assert!(end.heap_bytes <= warm.heap_bytes + tolerated_bytes, "{name}: memory leaks");
        // Leaking one in each step would exceed this. Pools may still grow a little.
        let tolerated = (third * 3 / 4).min(32);
        assert!(end.descriptors <= warm.descriptors + tolerated, "{name}: descriptors leak");
        assert!(end.threads <= warm.threads + tolerated, "{name}: threads leak");
    }
}

/// Runs the test `name` in a process of its own, whose idle threads exit at once. Tokio's pool
/// would keep the threads of its busiest moment, and on a busy machine that looks like a leak.
fn run_alone(name: &str, test: impl Future<Output = ()>) {
    if ran_in_subprocess(name) {
        return;
    }
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    runtime.enable_all().thread_keep_alive(Duration::from_millis(1));
    runtime.build().expect("a runtime").block_on(test);
}

#[test]
#[ignore = "slow"]
fn memory_and_descriptors_do_not_leak() {
    run_alone("leaks::memory_and_descriptors_do_not_leak", open_close_and_call());
}

async fn open_close_and_call() {
    let dir = tempfile::tempdir().expect("a directory");
    // Switch directories periodically, or a growing log would increase memory use.
    let config = |i: usize| Config::new(dir.path().join(format!("n{}", i / 100)));
    let opens = times("QUORUMLITE_LEAK_OPENS", 200);
    let mut check = LeakCheck::new("open and close", opens);
    for i in 0..opens {
        check.step();
        let node = Node::open(config(i)).await.expect("a node opens");
        node.close().await.expect("it closes");
    }
    check.end(32 << 10);

    // A small log bounds the log cache, so that other growth is visible.
    let config = config(opens).max_log_bytes(2 * 1024 * 1024);
    let node = Node::open(config).await.expect("a node opens");
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, a, b)", ()).await.expect("a table");
    let rounds = times("QUORUMLITE_LEAK_CALLS", 10_000) / 20;
    let mut check = LeakCheck::new("20 calls", rounds);
    for _ in 0..rounds {
        check.step();
        let mut calls = tokio::task::JoinSet::new();
        for j in 0..20i64 {
            let node = node.clone();
            calls.spawn(async move {
                match j % 4 {
                    0 => {
                        let insert = "INSERT OR REPLACE INTO t VALUES (?, 'text', zeroblob(100))";
                        node.execute(insert, params![j]).await.expect("a write");
                    }
                    1 => {
                        let rows = node.query("SELECT * FROM t WHERE id < 20", ()).await;
                        assert!(rows.expect("a read").len() <= 20);
                    }
                    2 => assert!(node.query("SELEKT", ()).await.is_err()),
                    _ => {
                        let update = "UPDATE t SET a = 1 WHERE id = 0";
                        node.execute_batch([update, "SELECT 1"]).await.expect("a batch");
                    }
                }
            });
        }
        while let Some(call) = calls.join_next().await {
            call.expect("a call");
        }
    }
    check.end(2 << 20);
    node.close().await.expect("it closes");
}

/// Windows cannot delete a file that is open or mapped, and most languages free a closed handle
/// only later.
#[tokio::test(flavor = "multi_thread")]
async fn a_closed_node_holds_no_file_while_its_handles_live() {
    for is_client in [false, true] {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().canonicalize().expect("its path").display().to_string();
        let held = || {
            let maps = std::fs::read_to_string("/proc/self/maps").expect("/proc");
            let open = std::fs::read_dir("/proc/self/fd").expect("/proc").flatten();
            let open = open
                .flat_map(|entry| entry.path().read_link())
                .map(|path| path.display().to_string());
            let all = maps.lines().map(str::to_owned).chain(open);
            all.filter(|target| target.contains(&format!("{path}/"))).collect::<Vec<_>>()
        };
        let node = Node::open(Config::new(dir.path()).through_socket(is_client)).await.unwrap();
        node.execute("CREATE TABLE t(a)", ()).await.expect("a table");
        node.query("SELECT * FROM t", ()).await.expect("a read");
        assert!(held().iter().any(|target| target.ends_with("quorumlite-shm")));
        node.close().await.expect("it closes");
        assert_eq!(held(), [""; 0], "is_client: {is_client}");
    }
}

/// Their callers are aborted during or between statements. They must not leak memory or block
/// checkpoints or writes.
#[test]
#[ignore = "slow"]
fn abandoned_transactions_leave_nothing_behind() {
    run_alone("leaks::abandoned_transactions_leave_nothing_behind", abandon_transactions());
}

async fn abandon_transactions() {
    const CONCURRENCY: usize = 20;
    let dir = tempfile::tempdir().expect("a directory");
    let config = Config::new(dir.path()).max_log_bytes(2 * 1024 * 1024);
    let node = Node::open(config).await.expect("a node opens");
    node.execute("CREATE TABLE t(a)", ()).await.expect("a table");
    let rounds = times("QUORUMLITE_LEAK_TRANSACTIONS", 1000) / CONCURRENCY;
    let mut check = LeakCheck::new("20 abandoned transactions", rounds);
    for _ in 0..rounds {
        check.step();
        let mut callers = tokio::task::JoinSet::new();
        let (begun, mut begins) = tokio::sync::mpsc::channel(CONCURRENCY);
        for j in 0..CONCURRENCY {
            let node = node.clone();
            let begun = begun.clone();
            let mode = match j {
                0 => TransactionMode::Immediate,
                _ => TransactionMode::Optimistic,
            };
            callers.spawn(async move {
                let options =
                    TransactionOptions { mode: Some(mode), ..TransactionOptions::default() };
                let transaction = node.begin(options).expect("the node is open");
                for statement in 0..10 {
                    // An idle transaction may lose its snapshot to others.
                    _ = transaction.query("SELECT count(*), sum(length(a)) FROM t", ()).await;
                    _ = transaction.execute("INSERT INTO t VALUES (zeroblob(10000))", ()).await;
                    if statement == 0 {
                        begun.send(()).await.expect("somebody waits");
                    }
                    if j % 2 == 0 {
                        break;
                    }
                }
                std::future::pending::<()>().await;
            });
        }
        for _ in 0..CONCURRENCY {
            begins.recv().await.expect("all have begun");
        }
        callers.abort_all();
        while callers.join_next().await.is_some() {}
        let large = "UPDATE t SET a = randomblob(1000000)";
        node.execute("INSERT INTO t SELECT 1 WHERE NOT EXISTS (SELECT * FROM t)", ())
            .await
            .expect("a write waits for none of them");
        node.execute(large, ()).await.expect("another one");
    }
    check.end(4 << 20);
    let wal = dir.path().join(WAL);
    let bytes = || std::fs::metadata(&wal).expect("the write-ahead log").len();
    // All writes together made several times as much.
    eventually_sync("the write-ahead log is short", || (bytes() < 16 << 20).then_some(()));
    node.close().await.expect("it closes");
}
