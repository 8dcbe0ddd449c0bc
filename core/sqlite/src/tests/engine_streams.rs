//! Streams, read permits and cancellation.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::ErrorKind;
use quorumlite_base::statement::Rows;

use super::*;
use crate::read::admission::ReadKind;
use crate::read::gate::Eviction;
use crate::read::readers::Readers;
use crate::read::stream::{RowSource, StreamTimeouts};

/// A query that never finishes.
const ENDLESS: &str = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) \
                       SELECT count(*) FROM n";
/// A query with infinitely many rows.
const NUMBERS: &str = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) \
                       SELECT i FROM n";

const GATE_WAIT: Duration = Duration::from_secs(60);

const TIMEOUTS: StreamTimeouts =
    StreamTimeouts { batch: GATE_WAIT, idle: GATE_WAIT, is_protected: false };

fn soon() -> Instant {
    Instant::now() + GATE_WAIT
}

fn readers(engine: &Engine, permits: usize) -> Readers {
    Readers::with_permits(&engine.path, Arc::new(AtomicU64::new(7)), permits)
}

fn wait_until(condition: impl Fn() -> bool) {
    let deadline = soon();
    while !condition() {
        assert!(Instant::now() < deadline, "timed out");
        thread::sleep(Duration::from_millis(1));
    }
}

async fn open(readers: &Readers, sql: &str) -> quorumlite_base::error::Result<RowSource> {
    readers.stream(sql.into(), None, TIMEOUTS, soon(), &Cancel::new(), ()).await
}

async fn next(rows: &mut RowSource) -> quorumlite_base::error::Result<Option<Rows>> {
    std::future::poll_fn(|cx| rows.poll_next(cx)).await.transpose()
}

#[tokio::test]
async fn a_stream_gives_all_rows_in_order_and_in_batches() {
    let engine = Engine::new();
    let readers = readers(&engine, 4);
    let limited = format!("{NUMBERS} LIMIT 25000");
    let mut rows = open(&readers, &limited).await.unwrap();
    assert_eq!((&rows.head().columns()[..], rows.index()), (&["i".to_string()][..], 7));
    let mut seen = 0;
    while let Some(batch) = next(&mut rows).await.unwrap() {
        assert!(!batch.is_empty() && batch.len() <= 1000);
        for row in batch.iter() {
            seen += 1;
            assert_eq!(row[0], Value::Integer(seen));
        }
    }
    assert_eq!(seen, 25_000);
    assert!(next(&mut rows).await.unwrap().is_none(), "it stays at its end");
    // The connection returns to the pool.
    wait_until(|| readers.running() == 0);
    assert_eq!(readers.idle(), 1);
    // Large values make small batches.
    let large = format!("SELECT i, zeroblob(400000) AS b FROM ({NUMBERS} LIMIT 20)");
    let mut rows = open(&readers, &large).await.unwrap();
    let mut seen = 0;
    while let Some(batch) = next(&mut rows).await.unwrap() {
        assert!(batch.len() <= 3, "{}", batch.len());
        seen += batch.len();
    }
    assert_eq!(seen, 20);
    // An empty result, then errors.
    let mut none = open(&readers, "SELECT 1 AS a, 2 AS b WHERE 0").await.unwrap();
    assert_eq!(none.head().columns().len(), 2);
    assert!(next(&mut none).await.unwrap().is_none());
    assert_eq!(open(&readers, "SELECT x").await.map(drop).unwrap_err().code(), "SQLITE_ERROR");
    let write = open(&readers, "CREATE TABLE t(a)").await.map(drop).unwrap_err();
    assert_eq!(write.code(), "FORBIDDEN_WRITE_IN_QUERY");
    let late = format!(
        "SELECT CASE WHEN i < 3000 THEN i ELSE abs(-9223372036854775808) END FROM ({NUMBERS})"
    );
    let mut rows = open(&readers, &late).await.unwrap();
    let mut seen = 0;
    let error = loop {
        match next(&mut rows).await {
            Ok(batch) => seen += batch.expect("an error before the end").len(),
            Err(error) => break error,
        }
    };
    assert!(seen >= 2000 && error.message().contains("integer overflow"), "{seen} {error}");
    assert!(next(&mut rows).await.unwrap().is_none());
}

#[tokio::test]
async fn a_stream_is_isolated_from_concurrent_writes() {
    let engine = Engine::new();
    engine.run("CREATE TABLE t(a)");
    engine.run(format!("INSERT INTO t {NUMBERS} LIMIT 20000").as_str());
    let readers = readers(&engine, 4);
    let mut rows = open(&readers, "SELECT a FROM t").await.unwrap();
    let mut sum = 0;
    while let Some(batch) = next(&mut rows).await.unwrap() {
        engine.run("UPDATE t SET a = -a");
        engine.run("DELETE FROM t WHERE rowid % 7 = 0");
        sum += batch.iter().map(|row| row[0].as_i64().unwrap()).sum::<i64>();
    }
    assert_eq!(sum, 20_000 * 20_001 / 2);
}

#[tokio::test]
async fn dropping_or_cancelling_stops_a_stream() {
    let engine = Engine::new();
    let readers = readers(&engine, 4);
    // A slow consumer, then a slow query.
    for sql in [
        NUMBERS,
        "SELECT 1 UNION ALL SELECT max(i) FROM (WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT i FROM n)",
    ] {
        let cancel = Cancel::new();
        let rows = readers.stream(sql.into(), None, TIMEOUTS, soon(), &cancel, ());
        let Ok(mut rows) = tokio::time::timeout(Duration::from_millis(200), rows).await else {
            // The second query yields no batch. Dropping its future cancels it.
            wait_until(|| readers.running() == 0);
            continue;
        };
        let rows = rows.as_mut().unwrap();
        next(rows).await.unwrap();
        assert_eq!(readers.running(), 1);
        cancel.cancel();
        wait_until(|| readers.running() == 0);
        let error = loop {
            match next(rows).await {
                Ok(batch) => assert!(batch.is_some(), "an end without an error"),
                Err(error) => break error,
            }
        };
        assert_eq!(error.code(), "CANCELLED");
    }
    let rows = open(&readers, NUMBERS).await.unwrap();
    assert_eq!(readers.running(), 1);
    drop(rows);
    wait_until(|| readers.running() == 0);
}

#[tokio::test]
async fn a_stream_yields_to_a_checkpoint_that_cannot_wait() {
    let engine = Engine::new();
    let readers = readers(&engine, 4);
    let mut rows = open(&readers, NUMBERS).await.unwrap();
    next(&mut rows).await.unwrap();
    // Let the stream block on its consumer.
    tokio::time::sleep(Duration::from_millis(200)).await;
    // A non-interrupting checkpoint fails immediately, without blocking other reads.
    let begin = Instant::now();
    assert!(readers.gate_within(GATE_WAIT, Eviction::Never).is_none());
    assert!(begin.elapsed() < GATE_WAIT / 2);
    let gate = readers
        .gate_within(Duration::ZERO, Eviction::UnlessProtected)
        .expect("the stream is interrupted");
    drop(gate);
    let error = loop {
        match next(&mut rows).await {
            Ok(batch) => assert!(batch.is_some(), "an end without an error"),
            Err(error) => break error,
        }
    };
    assert_eq!((error.kind(), error.code()), (ErrorKind::Busy, "BUSY_READ_INTERRUPTED"));
    assert!(error.retryable());
    readers.query(&"SELECT 1".into(), soon()).unwrap();
}

#[tokio::test]
async fn an_idle_stream_releases_its_snapshot() {
    let engine = Engine::new();
    let readers = readers(&engine, 1);
    let timeouts =
        StreamTimeouts { batch: GATE_WAIT, idle: Duration::from_millis(200), is_protected: false };
    let deadline = soon();
    let mut rows = 'stream: loop {
        let begin = Instant::now();
        let mut rows = readers
            .stream(NUMBERS.into(), None, timeouts, soon(), &Cancel::new(), ())
            .await
            .unwrap();
        // Regular polling keeps the stream open. Retry if a busy machine delays a poll.
        for _ in 0..10 {
            match next(&mut rows).await {
                Err(e) if e.code() == "BUSY_STREAM_IDLE" && Instant::now() < deadline => {
                    continue 'stream;
                }
                batch => assert!(batch.unwrap().is_some()),
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        assert!(begin.elapsed() > 2 * timeouts.idle);
        break rows;
    };
    wait_until(|| readers.running() == 0);
    // Its permit is released too.
    let small = open(&readers, "SELECT 1").await.map(drop);
    small.unwrap();
    let error = loop {
        match next(&mut rows).await {
            Ok(batch) => assert!(batch.is_some(), "an end without an error"),
            Err(error) => break error,
        }
    };
    assert_eq!((error.kind(), error.code()), (ErrorKind::Busy, "BUSY_STREAM_IDLE"));
    assert!(error.message().contains("0.2 seconds"), "{error}");
}

#[tokio::test]
async fn streams_have_their_own_permits() {
    let engine = Engine::new();
    let readers = readers(&engine, 2);
    let mut held =
        vec![open(&readers, NUMBERS).await.unwrap(), open(&readers, NUMBERS).await.unwrap()];
    let late = Instant::now() + Duration::from_millis(50);
    let error = readers.stream("SELECT 1".into(), None, TIMEOUTS, late, &Cancel::new(), ()).await;
    let error = error.map(drop).unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Busy, "BUSY_STREAMS"));
    assert!(error.message().contains("limit of 2 streams"), "{error}");
    // Ordinary reads are unaffected.
    let permit = readers.admit(ReadKind::Query, soon()).await.unwrap();
    readers.read(&"SELECT 1".into(), soon(), &Cancel::new(), permit).unwrap();
    let waiting = tokio::spawn({
        let readers = readers.clone();
        async move { open(&readers, "SELECT 1").await.map(drop) }
    });
    tokio::task::yield_now().await;
    held.pop();
    waiting.await.unwrap().unwrap();
    // A stream releases its permit after its last batch, even if that is unconsumed.
    let _small = open(&readers, "SELECT 1").await.unwrap();
    let _another = open(&readers, "SELECT 1").await.unwrap();
    open(&readers, "SELECT 1").await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn permits_are_granted_in_fifo_order() {
    let engine = Engine::new();
    let readers = readers(&engine, 2);
    let held = vec![readers.try_permit().unwrap(), readers.try_permit().unwrap()];
    assert!(readers.try_permit().is_none());
    let error = readers
        .admit(ReadKind::Query, Instant::now() + Duration::from_millis(20))
        .await
        .unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Busy, "BUSY_READ_QUEUE"));
    assert!(error.retryable() && error.message().contains("limit of 2 reads"), "{error}");
    let order = Arc::new(AtomicU64::new(0));
    let mut waiting = Vec::new();
    for i in 0..20 {
        let mut permit = Box::pin({
            let readers = readers.clone();
            async move { readers.admit(ReadKind::Query, soon()).await }
        });
        // Polling joins the queue.
        assert!(futures_util::poll!(&mut permit).is_pending());
        let order = order.clone();
        waiting.push(async move {
            let permit = permit.await.unwrap();
            assert_eq!(order.fetch_add(1, Ordering::SeqCst), i, "FIFO order");
            drop(permit);
        });
    }
    drop(held);
    // A new request cannot jump the queue.
    assert!(readers.try_permit().is_none());
    futures_util::future::join_all(waiting).await;
    assert!(readers.try_permit().is_some());
}

#[test]
fn a_cancelled_read_reports_the_cause() {
    let engine = Engine::new();
    let readers = readers(&engine, 4);
    let begin = |cancel: &Cancel| {
        let (readers, cancel) = (readers.clone(), cancel.clone());
        thread::spawn(move || {
            let permit = readers.wait_for_permit();
            readers.read(&ENDLESS.into(), soon(), &cancel, permit)
        })
    };
    let cancel = Cancel::new();
    let read = begin(&cancel);
    wait_until(|| readers.running() == 1);
    cancel.cancel();
    assert_eq!(read.join().unwrap().unwrap_err().code(), "CANCELLED");
    // Cancel before the start, while blocked by a gate, and through a callback.
    assert_eq!(begin(&cancel).join().unwrap().unwrap_err().code(), "CANCELLED");
    let (gate, cancel) = (readers.gate(), Cancel::new());
    let read = begin(&cancel);
    cancel.cancel();
    assert_eq!(read.join().unwrap().unwrap_err().code(), "CANCELLED");
    drop(gate);
    let checks = Arc::new(AtomicU64::new(0));
    let cancel = Cancel::with_check({
        let checks = checks.clone();
        move || checks.fetch_add(1, Ordering::SeqCst) < 3
    });
    let begun = Instant::now();
    assert_eq!(begin(&cancel).join().unwrap().unwrap_err().code(), "CANCELLED");
    assert_eq!(checks.load(Ordering::SeqCst), 4);
    assert!(begun.elapsed() >= Duration::from_millis(200));
    // Closing the pool cancels all reads.
    let read = begin(&Cancel::new());
    wait_until(|| readers.running() == 1);
    readers.close();
    assert_eq!(readers.running(), 0, "close waits for them");
    assert_eq!(read.join().unwrap().unwrap_err().kind(), ErrorKind::Closed);
}

#[test]
fn a_nested_read_preserves_outer_cancellation() {
    let engine = Engine::new();
    let readers = readers(&engine, 4);
    let inner = Arc::new(AtomicU64::new(0));
    // A signal handler may run a nested read.
    let cancel = Cancel::with_check({
        let (readers, inner) = (readers.clone(), inner.clone());
        move || {
            readers.query(&"SELECT 1".into(), soon()).unwrap();
            inner.fetch_add(1, Ordering::SeqCst) < 2
        }
    });
    let permit = readers.try_permit().unwrap();
    let error = readers.read(&ENDLESS.into(), soon(), &cancel, permit).unwrap_err();
    assert_eq!((error.code(), inner.load(Ordering::SeqCst)), ("CANCELLED", 3));
}

/// Interrupts are checked between instructions, and deadlines periodically.
#[test]
fn reads_of_slow_instructions_end_in_time() {
    let engine = Engine::new();
    let readers = readers(&engine, 4);
    // Each comparison takes milliseconds.
    let slow = format!(
        "SELECT count(*) FROM ({NUMBERS} LIMIT 100000) \
         WHERE hex(zeroblob(1000000 + i)) LIKE '%x%'"
    );
    let cancelled = || {
        let cancel = Cancel::new();
        let read = thread::spawn({
            let (readers, cancel, slow) = (readers.clone(), cancel.clone(), slow.clone());
            move || {
                let permit = readers.try_permit().unwrap();
                readers.read(&slow.as_str().into(), soon(), &cancel, permit)
            }
        });
        thread::sleep(Duration::from_millis(100));
        let begin = Instant::now();
        cancel.cancel();
        assert_eq!(read.join().unwrap().unwrap_err().code(), "CANCELLED");
        begin.elapsed()
    };
    // Allow three attempts on a busy machine.
    assert!((0..3).any(|_| cancelled() < Duration::from_millis(500)), "slow cancellation");
    let begin = Instant::now();
    let deadline = begin + Duration::from_millis(100);
    assert_eq!(readers.query(&slow.as_str().into(), deadline).unwrap_err().code(), "TIMEOUT");
    assert!(begin.elapsed() < Duration::from_secs(3), "{:?}", begin.elapsed());
}

#[test]
fn a_nested_read_restores_the_counters_of_the_outer_one() {
    let engine = Engine::new();
    let readers = readers(&engine, 4);
    let read = move |sql: &str, changes, cancel: &Cancel| {
        let counters = crate::ChangeCounters { changes, ..Default::default() };
        let permit = readers.try_permit().unwrap();
        readers.read_for_session(&sql.into(), counters, &Default::default(), soon(), cancel, permit)
    };
    let (nested, calls) = (read.clone(), AtomicU64::new(0));
    let cancel = Cancel::with_check(move || {
        nested("SELECT 1", 1, &Cancel::new()).unwrap();
        calls.fetch_add(1, Ordering::SeqCst) < 2
    });
    // The query finishes before it is cancelled only if `changes()` loses its value.
    let sql = format!("{NUMBERS} WHERE changes() <> 7 LIMIT 1");
    assert_eq!(read(&sql, 7, &cancel).unwrap_err().code(), "CANCELLED");
}
