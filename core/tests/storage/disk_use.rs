//! Bounds on a node's disk use in addition to the database.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use quorumlite::{Config, Consistency, Node, ReadOptions, params};
use quorumlite_log::{Log, LogOptions, Record};

use crate::support::files::{MAIN, WAL};
use crate::support::{TEST_TIMEOUT, eventually, query};

const MIB: u64 = 1 << 20;
/// The bytes of one large row: fewer than a command may carry.
const ROW: i64 = 900_000;

/// Uses a RAM disk if it has space, since only sizes are measured.
fn temporary() -> tempfile::TempDir {
    let memory = Path::new("/dev/shm");
    let dir = if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() };
    dir.expect("a directory")
}

fn database(dir: &Path) -> PathBuf {
    dir.join(MAIN)
}

fn bytes(path: &Path) -> u64 {
    std::fs::metadata(path).map_or(0, |file| file.len())
}

fn wal_bytes(dir: &Path) -> u64 {
    bytes(&dir.join(WAL))
}

/// The size of all files under `dir` except the database and the ballast.
fn overhead_bytes(dir: &Path) -> u64 {
    let mut sum = 0;
    let mut folders = vec![dir.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).expect("a folder").flatten() {
            let path = entry.path();
            match entry.file_type() {
                Ok(kind) if kind.is_dir() => folders.push(path),
                _ if path == database(dir) || path.ends_with("quorumlite.ballast") => {}
                _ => sum += bytes(&path),
            }
        }
    }
    sum
}

/// Tracks the maximum of `size` until dropped.
struct Largest {
    seen: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
}

impl Largest {
    fn watch(size: impl Fn() -> u64 + Send + 'static) -> Largest {
        let largest = Largest { seen: Arc::default(), stop: Arc::default() };
        let seen = largest.seen.clone();
        let stop = largest.stop.clone();
        std::thread::spawn(move || {
            while !stop.load(Ordering::Relaxed) {
                seen.fetch_max(size(), Ordering::Relaxed);
                std::thread::sleep(Duration::from_millis(5));
            }
        });
        largest
    }

    fn seen(&self) -> u64 {
        self.seen.load(Ordering::Relaxed)
    }
}

impl Drop for Largest {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

/// Rewrites the same rows, so that the WAL grows but the database does not.
async fn rewrite(node: &Node, bytes: u64) {
    for i in 0..bytes / ROW as u64 {
        let row = params![(i % 20) as i64, ROW];
        node.execute("REPLACE INTO t VALUES (?, randomblob(?))", row).await.expect("written");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: exhausts a limit"]
async fn short_reads_that_never_pause_do_not_let_the_wal_grow() {
    let dir = temporary();
    let node = Node::open(Config::new(dir.path()).timeout(TEST_TIMEOUT)).await.expect("it opens");
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, x BLOB)", ()).await.expect("written");
    let read = || async {
        loop {
            query(&node, "SELECT sum(length(x)) FROM t", Consistency::None).await.expect("read");
            tokio::task::yield_now().await;
        }
    };
    let wal = dir.path().to_owned();
    let largest = Largest::watch(move || wal_bytes(&wal));
    tokio::select! {
        () = rewrite(&node, 200 * MIB) => {}
        _ = futures_util::future::join_all([(); 4].map(|()| read())) => {}
    }
    assert!((4 * MIB..100 * MIB).contains(&largest.seen()), "{} bytes", largest.seen());
    node.close().await.expect("closed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: exhausts a limit"]
async fn a_stream_keeps_its_snapshot_and_the_wal_shrinks_after_it() {
    let dir = temporary();
    let node = Node::open(Config::new(dir.path()).timeout(TEST_TIMEOUT)).await.expect("it opens");
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, x BLOB)", ()).await.expect("written");
    let sql = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) \
               SELECT (SELECT count(*) FROM t WHERE id < i) FROM n";
    let stream = node.query_stream(sql.into(), ReadOptions::default()).await.expect("begun");
    rewrite(&node, 60 * MIB).await;
    assert!(wal_bytes(dir.path()) > 50 * MIB, "the stream was not in the way");
    for _ in 0..10 {
        let rows = stream.next_batch().await.expect("rows").expect("no end");
        assert!(rows.iter().all(|row| row[0].as_i64() == Some(0)));
    }
    drop(stream);
    eventually("a short WAL", || async { (wal_bytes(dir.path()) <= 16 * MIB).then_some(()) }).await;
    node.close().await.expect("closed");
}

/// With default options, the disk overhead is at most 64 MB whenever writes pause.
/// `QUORUMLITE_DISK_MEGABYTES` writes more.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: exhausts a limit"]
async fn log_and_write_ahead_log_use_bounded_space() {
    const BOUND: u64 = 64_000_000;
    /// The amount between pauses is not a multiple of the log or segment size.
    const ROWS: i64 = 23;
    let dir = temporary();
    let config = Config::new(dir.path()).timeout(Duration::from_secs(120));
    let node = Node::open(config).await.expect("the node opens");
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, x BLOB)", ()).await.expect("written");
    let megabytes: u64 = std::env::var("QUORUMLITE_DISK_MEGABYTES")
        .map_or(200, |text| text.parse().expect("a number of megabytes"));
    let all = dir.path().to_owned();
    let during = Largest::watch(move || overhead_bytes(&all));
    let mut rows = 0;
    let mut at_rest = 0;
    while ROW * rows < megabytes as i64 * 1_000_000 {
        for _ in 0..ROWS {
            // It travels through the Raft log.
            let row = params![rows, vec![rows as u8 | 1; ROW as usize]];
            node.execute("INSERT INTO t VALUES (?, ?)", row).await.expect("written");
            rows += 1;
        }
        eventually("at most 64 MB beside the database", || async {
            (overhead_bytes(dir.path()) <= BOUND).then_some(())
        })
        .await;
        at_rest = at_rest.max(overhead_bytes(dir.path()));
    }
    let database = bytes(&database(dir.path()));
    println!(
        "{database} bytes of database; beside it at most {at_rest} at rest, {} while {megabytes} \
         MB were written",
        during.seen()
    );
    assert!(database > (ROW * (rows - ROWS)) as u64, "the database is not where it is looked for");
    assert!(during.seen() > BOUND / 2, "what is looked at is not what grows");
    node.close().await.expect("closed");
    assert!(overhead_bytes(dir.path()) <= BOUND, "after closing");
}

/// Leaves the log in `dir` like that of a deposed leader, whose last entries were replaced.
fn append_and_truncate(dir: &Path, count: u64, bytes: usize) {
    let options = LogOptions { segment_bytes: MIB / 4, ..LogOptions::default() };
    let log = Log::open(dir, options).expect("it opens");
    let last = log.state().last.expect("an entry");
    let record = |number| Record {
        term: last.term,
        index: last.index + number,
        payload: vec![1; bytes].into(),
    };
    log.append((1..=count).map(record).collect(), Box::new(drop)).expect("appended");
    log.truncate_after(Some(last.index), Box::new(drop)).expect("truncated");
    log.close().expect("it closes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: exhausts a limit"]
async fn truncated_entries_do_not_keep_their_space_in_the_log() {
    // Entries that have segments of their own, and entries that share them.
    for (count, bytes) in [(3, 1_000_000), (60, 50_000)] {
        let dir = temporary();
        let log = dir.path().join("log");
        let open = || Node::open(Config::new(dir.path()).max_log_bytes(MIB).timeout(TEST_TIMEOUT));
        let node = open().await.expect("it opens");
        node.execute("CREATE TABLE t AS SELECT 1", ()).await.expect("written");
        node.close().await.expect("it closes");
        append_and_truncate(&log, count, bytes);
        assert!(overhead_bytes(&log) > 2 * MIB);

        let node = open().await.expect("it opens");
        node.execute("INSERT INTO t VALUES (2)", ()).await.expect("written");
        eventually("a small log", || async { (overhead_bytes(&log) <= 2 * MIB).then_some(()) })
            .await;
        node.close().await.expect("it closes");

        let node = open().await.expect("it opens");
        assert_eq!(node.query("SELECT * FROM t", ()).await.expect("read").len(), 2);
        node.close().await.expect("it closes");
    }
}
