//! Read cancellation, concurrent reads and large results.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use quorumlite::{
    Cancel, Config, Consistency, Error, ErrorKind, Node, ReadOptions, RowStream, Rows, Statement,
    TransactionMode, TransactionOptions, Value, WriteOptions, params,
};
use tokio::task::{JoinHandle, spawn_blocking};

use crate::support::subprocess::ran_in_subprocess;
use crate::support::{
    Cluster, ENDLESS_TIMEOUT, TEST_TIMEOUT, eventually, integer, without_waiting,
};

/// A query that never finishes.
const ENDLESS: &str = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) \
                       SELECT count(*) FROM n";
/// So many rows that no consumer gets them all.
const NUMBERS: &str = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) \
                       SELECT i FROM n";

async fn open(dir: &tempfile::TempDir) -> Node {
    Node::open(Config::new(dir.path().join("data"))).await.unwrap()
}

fn local(timeout: Duration) -> ReadOptions {
    ReadOptions {
        consistency: Some(Consistency::None),
        timeout: Some(timeout),
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_for_one_row_or_value_stops_there() {
    let node = Node::open(Config::new(":memory:").timeout(TEST_TIMEOUT)).await.unwrap();
    // Later runs need no worker.
    for _ in 0..3 {
        assert_eq!(node.query_value(NUMBERS, ()).await.unwrap(), Some(1));
        assert_eq!(node.query_one(NUMBERS, ()).await.unwrap(), Some((1,)));
    }
    node.execute("CREATE TABLE t(n)", ()).await.unwrap();
    for mode in [TransactionMode::Immediate, TransactionMode::Optimistic] {
        let options = TransactionOptions { mode: Some(mode), ..Default::default() };
        let transaction = node.begin(options).unwrap();
        if mode == TransactionMode::Immediate {
            assert_eq!(transaction.query_value(NUMBERS, ()).await.unwrap(), Some(1));
        }
        transaction.execute("INSERT INTO t VALUES (1), (2)", ()).await.unwrap();
        assert_eq!(transaction.query_value("SELECT n FROM t", ()).await.unwrap(), Some(1));
        transaction.commit().await.unwrap();
    }
    assert_eq!(node.query_value("SELECT n FROM t", ()).await.unwrap(), Some(1));
    assert_eq!(node.query("SELECT n FROM t", ()).await.unwrap().len(), 4);
    node.close().await.unwrap();
}

/// Waits until as many reads run as the node allows, so that others are queued.
async fn until_reads_queue(node: &Node) {
    eventually("a queue of reads", || async {
        let probe = node.query_with("SELECT 1".into(), local(Duration::from_millis(50)));
        probe.await.err().filter(|error| error.code().as_str() == "BUSY_LIMIT")
    })
    .await;
}

/// The resident memory of this process, in KiB.
#[cfg(target_os = "linux")]
fn resident() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

/// How many threads have this name.
#[cfg(target_os = "linux")]
fn threads(name: &str) -> usize {
    let tasks = std::fs::read_dir("/proc/self/task").unwrap();
    let names =
        tasks.filter_map(|task| std::fs::read_to_string(task.ok()?.path().join("comm")).ok());
    names.filter(|comm| comm.trim_end() == name).count()
}

#[test]
fn cancelled_reads_leave_nothing_behind() {
    // Name the threads to distinguish them from those of other tests.
    const NAME: &str = "cancelled-reads";
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(2).thread_name(NAME).enable_all().build().unwrap();
    runtime.block_on(cancel_many_reads(NAME));
}

#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
async fn cancel_many_reads(name: &str) {
    let dir = tempfile::tempdir().unwrap();
    let node = open(&dir).await;
    node.query("SELECT 1", ()).await.unwrap();
    for round in 0..3 {
        let reads: Vec<_> = (0..300)
            .map(|_| {
                let node = node.clone();
                tokio::spawn(async move {
                    node.query_with(ENDLESS.into(), local(TEST_TIMEOUT * 2)).await
                })
            })
            .collect();
        until_reads_queue(&node).await;
        for read in &reads {
            read.abort();
        }
        // Cancelled reads must not delay new ones.
        let read = node.query("SELECT 1", ()).await;
        read.unwrap_or_else(|e| panic!("{round}: {e}"));
        #[cfg(target_os = "linux")]
        {
            // Without the limit, each of the 300 reads would have a thread. There can be more
            // threads than permits, because one that has released its permit may wait for a core
            // before it is idle.
            let permits = (4 * std::thread::available_parallelism().unwrap().get()).clamp(16, 128);
            let now = threads(name);
            assert!((3..permits + 120).contains(&now), "{now} threads");
        }
    }
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_is_cancelled_by_its_token_at_every_level() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(&dir).await;
    for level in ["none", "session", "acknowledged", "linearizable"] {
        let cancel = Cancel::new();
        let options = ReadOptions {
            consistency: Some(level.parse().unwrap()),
            timeout: Some(ENDLESS_TIMEOUT),
            cancel: Some(cancel.clone()),
            ..Default::default()
        };
        let mut read = tokio::spawn({
            let node = node.clone();
            let options = options.clone();
            async move { node.query_with(ENDLESS.into(), options).await }
        });
        tokio::time::timeout(Duration::from_millis(100), &mut read).await.expect_err("endless");
        cancel.cancel();
        let error = without_waiting(read).await.unwrap().unwrap_err();
        assert_eq!(
            (error.kind(), error.code().as_str()),
            (ErrorKind::Timeout, "CANCELLED"),
            "{level}"
        );
        // The state persists.
        let error = node.query_with("SELECT 1".into(), options.clone()).await.unwrap_err();
        assert_eq!(error.code().as_str(), "CANCELLED");
        let error = node.query_stream("SELECT 1".into(), options).await.unwrap_err();
        assert_eq!(error.code().as_str(), "CANCELLED");
    }
    node.close().await.unwrap();
}

/// Runs a read until the fifth call of its check callback cancels it. Returns how long it ran.
async fn cancel_at_the_fifth_check() -> Duration {
    let dir = tempfile::tempdir().unwrap();
    let node = open(&dir).await;
    node.execute("CREATE TABLE IF NOT EXISTS t(a)", ()).await.unwrap();
    node.query("SELECT * FROM t", ()).await.unwrap();
    let asked = Arc::new(AtomicU32::new(0));
    let caller = std::thread::current().id();
    let cancel = Cancel::with_check({
        let asked = asked.clone();
        move || {
            assert_eq!(std::thread::current().id(), caller);
            asked.fetch_add(1, Ordering::SeqCst) < 4
        }
    });
    let options = ReadOptions { cancel: Some(cancel), ..local(TEST_TIMEOUT * 2) };
    let begin = Instant::now();
    let error = node.try_query_blocking(&ENDLESS.into(), &options);
    let took = begin.elapsed();
    assert_eq!(error.unwrap_err().code().as_str(), "CANCELLED");
    assert_eq!(asked.load(Ordering::SeqCst), 5);
    node.close().await.unwrap();
    took
}

/// For languages that must poll for signals.
#[tokio::test(flavor = "multi_thread")]
async fn a_read_on_the_calling_thread_polls_the_check_callback() {
    cancel_at_the_fifth_check().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn the_check_callback_is_polled_at_least_every_second() {
    let took = cancel_at_the_fifth_check().await;
    assert!(took < Duration::from_secs(5), "{took:?}");
}

/// Starts an endless read on a thread of its own, and waits until it runs.
async fn start_blocking_read(node: &Node) -> JoinHandle<Result<Option<Rows>, Error>> {
    // It needs an idle connection.
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    node.query("SELECT * FROM t", ()).await.unwrap();
    let is_running = Arc::new(AtomicBool::new(false));
    let cancel = Cancel::with_check({
        let is_running = is_running.clone();
        move || {
            is_running.store(true, Ordering::SeqCst);
            true
        }
    });
    // With an endless timeout, a failed test could not shut its runtime down.
    let options = ReadOptions { cancel: Some(cancel), ..local(TEST_TIMEOUT * 2) };
    let node = node.clone();
    let read = spawn_blocking(move || node.try_query_blocking(&ENDLESS.into(), &options));
    eventually("the read runs", || async { is_running.load(Ordering::SeqCst).then_some(()) }).await;
    read
}

#[tokio::test(flavor = "multi_thread")]
async fn closing_a_handle_fails_its_reads_as_closed() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(&dir).await;
    let other = open(&dir).await;
    let blocking = start_blocking_read(&node).await;
    let mut reads = Vec::new();
    for _ in 0..200 {
        let node = node.clone();
        let read = async move { node.query_with(ENDLESS.into(), local(ENDLESS_TIMEOUT)).await };
        reads.push(tokio::spawn(read));
    }
    let stream = node.query_stream(NUMBERS.into(), local(TEST_TIMEOUT)).await.unwrap();
    let others = other.query_stream(NUMBERS.into(), local(TEST_TIMEOUT)).await.unwrap();
    until_reads_queue(&node).await;
    without_waiting(node.close()).await.unwrap();
    for read in reads {
        assert_eq!(without_waiting(read).await.unwrap().unwrap_err().code().as_str(), "CLOSED");
    }
    match without_waiting(blocking).await.unwrap() {
        Err(error) => assert_eq!(error.code().as_str(), "CLOSED"),
        // Its caller then tries the asynchronous call, which reports the error.
        Ok(rows) => assert!(rows.is_none()),
    }
    assert_eq!(stream.next_batch().await.unwrap_err().code().as_str(), "CLOSED");
    // Other handles of the node are unaffected.
    assert!(others.next_batch().await.unwrap().is_some());
    other.close().await.unwrap();
    assert_eq!(others.next_batch().await.unwrap_err().code().as_str(), "CLOSED");
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_beyond_the_concurrency_limit_are_queued() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(&dir).await;
    let cancel = Cancel::new();
    let options = ReadOptions { cancel: Some(cancel.clone()), ..local(TEST_TIMEOUT * 2) };
    let hogs: Vec<_> = (0..200)
        .map(|_| {
            let node = node.clone();
            let options = options.clone();
            tokio::spawn(async move { node.query_with(ENDLESS.into(), options).await })
        })
        .collect();
    until_reads_queue(&node).await;
    let options = local(Duration::from_millis(200));
    let error = node.query_with("SELECT 1".into(), options).await.unwrap_err();
    assert_eq!((error.kind(), error.code().as_str()), (ErrorKind::Busy, "BUSY_LIMIT"), "{error}");
    assert!(error.retryable());
    // Writes bypass that queue.
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let waiting = tokio::spawn({
        let node = node.clone();
        async move { node.query_with("SELECT 1".into(), local(TEST_TIMEOUT)).await }
    });
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert!(!waiting.is_finished());
    cancel.cancel();
    assert_eq!(integer(&waiting.await.unwrap().unwrap()), 1);
    for hog in hogs {
        assert_eq!(hog.await.unwrap().unwrap_err().code().as_str(), "CANCELLED");
    }
    node.close().await.unwrap();
}

async fn sum(stream: &RowStream, max: usize) -> Result<(i64, i64), Error> {
    let mut rows = 0;
    let mut sum = 0;
    while let Some(batch) = stream.next_rows(max).await? {
        assert!(!batch.is_empty() && batch.len() <= max.max(1), "{}", batch.len());
        assert_eq!(batch.columns(), stream.columns());
        rows += batch.len() as i64;
        sum += batch.iter().map(|row| row[0].as_i64().unwrap()).sum::<i64>();
    }
    Ok((rows, sum))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: exhausts a limit"]
async fn a_stream_exceeds_the_result_limit_in_little_memory() {
    if ran_in_subprocess("reads::a_stream_exceeds_the_result_limit_in_little_memory") {
        return;
    }
    const ROWS: i64 = 1_500_000;
    let dir = tempfile::tempdir().unwrap();
    let node = open(&dir).await;
    let all = format!("{NUMBERS} LIMIT {ROWS}");
    let whole = node.query_with(Statement::from(all.as_str()), local(TEST_TIMEOUT)).await;
    assert_eq!(whole.unwrap_err().code().as_str(), "BUSY_RESULT_TOO_LARGE");
    #[cfg(target_os = "linux")]
    let before = resident();
    let stream = node.query_stream(Statement::from(all), local(TEST_TIMEOUT)).await.unwrap();
    assert_eq!(&stream.columns()[..], ["i"]);
    assert_eq!(sum(&stream, 300).await.unwrap(), (ROWS, ROWS * (ROWS + 1) / 2));
    assert!(stream.next_rows(1).await.unwrap().is_none(), "it stays at its end");
    // Also where each row is large: 160 MiB.
    let large = format!("SELECT i, zeroblob(1000000) FROM ({NUMBERS} LIMIT 160)");
    let stream = node.query_stream(Statement::from(large), local(TEST_TIMEOUT)).await.unwrap();
    assert_eq!(sum(&stream, usize::MAX).await.unwrap(), (160, 160 * 161 / 2));
    #[cfg(target_os = "linux")]
    {
        let grown = resident().saturating_sub(before);
        assert!(grown < 120 * 1024, "{grown} KiB more");
    }
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_shows_one_state_at_every_level_on_every_node() {
    let cluster = Cluster::start().await;
    cluster.nodes[0].execute("CREATE TABLE t(a)", ()).await.unwrap();
    let fill = format!("INSERT INTO t {NUMBERS} LIMIT 20000");
    for (i, node) in cluster.nodes.iter().enumerate() {
        for level in ["session", "acknowledged", "linearizable"] {
            node.execute("DELETE FROM t", ()).await.unwrap();
            node.execute(fill.as_str(), ()).await.unwrap();
            let options =
                ReadOptions { consistency: Some(level.parse().unwrap()), ..Default::default() };
            let stream = node.query_stream("SELECT a FROM t".into(), options).await.unwrap();
            node.execute("UPDATE t SET a = -a WHERE a % ? = 0", params![3]).await.unwrap();
            node.execute("DELETE FROM t WHERE a > 500", ()).await.unwrap();
            let seen = sum(&stream, 1000).await.unwrap();
            assert_eq!(seen, (20_000, 20_000 * 20_001 / 2), "{level} on n{}", i + 1);
        }
    }
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_stream_is_shared_by_threads_closed_from_any_and_a_futures_stream() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(&dir).await;
    let limited = || Statement::from(format!("{NUMBERS} LIMIT 30000"));
    // Each row goes to one of them.
    let stream = Arc::new(node.query_stream(limited(), local(TEST_TIMEOUT)).await.unwrap());
    let threads: Vec<_> = (0..4)
        .map(|i| {
            let stream = stream.clone();
            let runtime = tokio::runtime::Handle::current();
            std::thread::spawn(move || runtime.block_on(sum(&stream, 7 + i)).unwrap())
        })
        .collect();
    let sums = threads.into_iter().map(|thread| thread.join().unwrap());
    let total = sums.fold((0, 0), |(a, b), (c, d)| (a + c, b + d));
    assert_eq!(total, (30_000, 30_000 * 30_001 / 2));
    stream.close();
    assert!(stream.next_batch().await.unwrap().is_none(), "it had ended before");

    let mut batches = node.query_stream(limited(), local(TEST_TIMEOUT)).await.unwrap();
    let mut rows = 0;
    while let Some(batch) = batches.next().await {
        rows += batch.unwrap().len();
    }
    assert_eq!(rows, 30_000);

    // Close while a consumer waits for a row that never arrives.
    let slow = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) \
                SELECT i FROM n WHERE i <= 1000 OR i < 0";
    // A slow batch is delivered early; the rest of this one would never arrive.
    let stream = eventually("a whole batch, in two chunks", || async {
        let stream = node.query_stream(slow.into(), local(TEST_TIMEOUT * 2)).await.unwrap();
        let first = stream.next_rows(2).await.unwrap().unwrap();
        let rest = tokio::time::timeout(Duration::from_secs(1), stream.next_batch()).await.ok()?;
        let is_whole = first.values() == [[Value::Integer(1)], [Value::Integer(2)]]
            && rest.unwrap().unwrap().len() == 998;
        is_whole.then_some(stream)
    })
    .await;
    let (waiting, ()) = tokio::join!(biased; stream.next_batch(), async { stream.close() });
    assert_eq!(waiting.unwrap_err().code().as_str(), "CANCELLED");
    assert_eq!(stream.next_batch().await.unwrap_err().code().as_str(), "CANCELLED");
    // Closing discards the remaining rows.
    let stream = node.query_stream(limited(), local(TEST_TIMEOUT)).await.unwrap();
    stream.next_rows(1).await.unwrap();
    stream.close();
    assert_eq!(stream.next_rows(1).await.unwrap_err().code().as_str(), "CANCELLED");
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_errors_of_a_stream() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(&dir).await;
    let begin = |sql: &str, options| node.query_stream(Statement::from(sql), options);
    let refused = begin("INSERT INTO t VALUES (1)", local(TEST_TIMEOUT)).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Sql, "{refused}");
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let refused = begin("INSERT INTO t VALUES (1)", local(TEST_TIMEOUT)).await.unwrap_err();
    assert_eq!(refused.code().as_str(), "FORBIDDEN_WRITE_IN_QUERY");
    let late = begin(ENDLESS, local(Duration::from_millis(100))).await.unwrap_err();
    assert_eq!((late.kind(), late.code().as_str()), (ErrorKind::Timeout, "TIMEOUT"));
    // The timeout applies to each chunk, so a consumer may be slow.
    let rows = eventually("a stream of which the machine holds up no chunk", || async {
        let is_late = |e: &Error| assert_eq!(e.code().as_str(), "TIMEOUT", "{e}");
        let patient = local(Duration::from_millis(500));
        let stream = begin(&format!("{NUMBERS} LIMIT 5000"), patient).await;
        let stream = stream.inspect_err(is_late).ok()?;
        let mut rows = 0;
        while let Some(batch) = stream.next_batch().await.inspect_err(is_late).ok()? {
            rows += batch.len();
            tokio::time::sleep(Duration::from_millis(250)).await;
        }
        Some(rows)
    })
    .await;
    assert_eq!(rows, 5000);
    // A timeout that would overflow the clock.
    let ever = ReadOptions { idle_timeout: Some(Duration::MAX), ..local(Duration::MAX) };
    let stream = begin("SELECT 1", ever.clone()).await.unwrap();
    assert_eq!(sum(&stream, 1).await.unwrap(), (1, 1));
    node.query_with("SELECT 1".into(), ever).await.unwrap();
    let write = WriteOptions { timeout: Some(Duration::MAX), ..Default::default() };
    node.execute_with("INSERT INTO t VALUES (1)".into(), write).await.unwrap();
    // The idle timeout still limits the time between reads.
    let options =
        ReadOptions { idle_timeout: Some(Duration::from_millis(100)), ..local(TEST_TIMEOUT) };
    let stream = begin(NUMBERS, options).await.unwrap();
    let error = eventually("it ends", || async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        stream.next_batch().await.err()
    })
    .await;
    assert_eq!((error.kind(), error.code().as_str()), (ErrorKind::Busy, "BUSY_TRANSACTION_TIME"));
    // Later calls must also fail, so the result does not look complete. A loop over the `Stream`
    // still ends.
    let mut stream = stream;
    assert_eq!(stream.next_batch().await.unwrap_err().code().as_str(), "BUSY_TRANSACTION_TIME");
    assert_eq!(stream.next().await.unwrap().unwrap_err().code().as_str(), "BUSY_TRANSACTION_TIME");
    assert!(stream.next().await.is_none());
    node.close().await.unwrap();
}

/// Such a read locks its snapshot only when it needs a page that is not cached, here that of `b`.
#[tokio::test(flavor = "multi_thread")]
async fn a_read_on_the_callers_thread_never_mixes_cached_pages_with_a_later_commit() {
    const BOTH: &str = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT \
                        500000) SELECT (SELECT v FROM a) + (SELECT 0 * count(*) FROM n) - (SELECT \
                        v FROM b)";
    let dir = tempfile::tempdir().unwrap();
    let node = open(&dir).await;
    node.execute_script(
        "CREATE TABLE a AS SELECT 0 AS v; CREATE TABLE b AS SELECT 0 AS v",
        WriteOptions::default(),
    )
    .await
    .unwrap();
    for attempt in 0.. {
        assert!(attempt < 100, "no commit has come in the middle of the read");
        let change = || ["UPDATE a SET v = v + 1", "UPDATE b SET v = v + 1"].map(Statement::from);
        node.execute_batch(change()).await.unwrap();
        node.query("SELECT v FROM a", ()).await.unwrap();
        let reader = node.clone();
        let read = tokio::task::spawn_blocking(move || {
            reader.try_query_blocking(&BOTH.into(), &local(TEST_TIMEOUT)).unwrap()
        });
        tokio::time::sleep(Duration::from_millis(10)).await;
        node.execute_batch(change()).await.unwrap();
        match read.await.unwrap() {
            Some(rows) => assert_eq!(integer(&rows), 0),
            None => break,
        }
    }
    assert_eq!(integer(&node.query(BOTH, ()).await.unwrap()), 0);
    node.close().await.unwrap();
}

/// SQLite itself would report both errors from the schema that each connection has cached.
#[tokio::test(flavor = "multi_thread")]
async fn shared_connections_notice_a_new_column_before_they_report_an_error() {
    let node = Node::open(Config::new(":memory:")).await.unwrap();
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    node.query("SELECT * FROM t", ()).await.unwrap();
    let session = node.session(Default::default()).unwrap();
    session.execute("ALTER TABLE t ADD b", ()).await.unwrap();
    node.execute("INSERT INTO t VALUES (1, 2)", ()).await.unwrap();
    let joined = node.query("SELECT count(*) FROM t JOIN t AS u USING (b)", ()).await.unwrap();
    assert_eq!(integer(&joined), 1);
    node.close().await.unwrap();
}

/// SQLite looks at the deadline only after a number of instructions, of which each takes
/// milliseconds here.
#[tokio::test(flavor = "multi_thread")]
async fn a_read_of_slow_instructions_ends_after_its_timeout() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(&dir).await;
    let sql =
        format!("SELECT count(*) FROM ({NUMBERS}) WHERE hex(zeroblob(1000000 + i)) LIKE '%x%'");
    let read = node.query_with(Statement::from(sql.as_str()), local(Duration::from_millis(100)));
    let ended = tokio::time::timeout(TEST_TIMEOUT, read).await.expect("the read ends");
    assert_eq!(ended.unwrap_err().code().as_str(), "TIMEOUT");
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_added_functions_give_a_value_or_an_error_for_extreme_arguments() {
    const VALUES: [&str; 10] = [
        "NULL",
        "''",
        "'é('",
        "x'ff'",
        "-1",
        "3",
        "9e999",
        "-0.0",
        "0x7fffffffffffffff",
        "0x8000000000000000",
    ];
    let dir = tempfile::tempdir().unwrap();
    let node = open(&dir).await;
    let added = "SELECT DISTINCT name, narg FROM pragma_function_list WHERE NOT builtin AND narg \
                 > 0 AND name NOT GLOB 'vec*' AND name NOT GLOB 'fts*' AND name NOT GLOB 'rtree*'";
    let functions = node.query(added, ()).await.unwrap();
    let mut succeeded = 0;
    for function in functions.iter() {
        let name = function[0].as_str().unwrap();
        let count = function[1].as_i64().unwrap() as u32;
        for choice in 0..VALUES.len().pow(count.min(3)) {
            let value = |at| VALUES[choice / VALUES.len().pow(at) % VALUES.len()];
            let arguments = (0..count).map(value).collect::<Vec<_>>().join(", ");
            // Aggregates get two rows.
            let sql = format!("SELECT {name}({arguments}) FROM (VALUES (1), (2))");
            match node.query(sql.as_str(), ()).await {
                Ok(_) => succeeded += 1,
                Err(error) => {
                    let is_clean =
                        error.kind() == ErrorKind::Sql && !error.message().contains("panic");
                    assert!(is_clean, "{sql}: {error:?}");
                }
            }
        }
    }
    assert!(succeeded > 800, "{succeeded}");
    node.close().await.unwrap();
}
