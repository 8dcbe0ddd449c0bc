//! Calls on both kinds of connection: cancellation, cursors and the handover.

use futures_util::FutureExt;

use super::*;
use crate::remote::{CallError, blocking};
use crate::server::direct::IDLE_TIMEOUT;
use crate::{Cancel, RowStream, params};

/// Returns the numbers from 1 to `count`, and fails at `failing`.
fn numbers(count: i64, failing: i64) -> request::Body {
    let sql = "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT ?) \
               SELECT CASE x WHEN ? THEN json('{' || x) ELSE x END FROM c";
    read(Statement::new(sql, params![count, failing]), ReadMode::Stream)
}

/// Returns the cursor's ID and its rows.
async fn stream(link: &Link, body: request::Body) -> (u64, RowStream) {
    match link.call(&body, None).await.unwrap().body {
        Some(reply::Body::Cursor(cursor)) => {
            (cursor.id, RowStream::remote(link, cursor, Cancel::new()).unwrap())
        }
        other => panic!("{other:?}"),
    }
}

/// Polls a call once, so that it starts on the chosen kind of connection.
fn poll_once<F: Future + Unpin>(call: &mut F, is_direct: bool) -> Option<F::Output> {
    if is_direct { blocking(Duration::ZERO, || call.now_or_never()) } else { call.now_or_never() }
}

#[tokio::test(flavor = "multi_thread")]
async fn dropping_a_call_cancels_it() {
    let dir = tempfile::tempdir().unwrap();
    let (node, endless) = (open(dir.path()).await, read(ENDLESS, ReadMode::Query));
    let link = link_to(dir.path()).await;
    for is_direct in [true, false] {
        let mut call = link.call(&endless, None);
        assert!(poll_once(&mut call, is_direct).is_none());
        until_reads(&node, 1).await;
        assert_works(&link).await;
        drop(call);
        until_reads(&node, 0).await;
    }
    node.close().await.unwrap();
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
async fn a_check_can_make_a_call_and_cancel_a_blocking_read() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let link = link_to(dir.path()).await;
    let (nested, owner) = (link.clone(), node.clone());
    let cancel = Cancel::with_check(move || {
        let is_running = owner.status().unwrap().running_reads > 0;
        let ping = request::Body::Ping(Default::default());
        !is_running || nested.call_blocking(&ping, None, TIMEOUT, &Cancel::new()).is_none()
    });
    let endless = read(ENDLESS, ReadMode::TryBlocking);
    assert_eq!(link.call_blocking(&endless, None, TIMEOUT, &cancel), None);
    assert!(cancel.is_cancelled());
    until_reads(&node, 0).await;
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_direct_call_continues_on_the_runtime_or_after_an_idle_close() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let (link, large) = (link_to(dir.path()).await, Value::Blob(vec![7; 2 << 20]));
    let echo = read(Statement::new("SELECT ?", params![large.clone()]), ReadMode::Query);
    for pause in [Duration::ZERO, IDLE_TIMEOUT + Duration::from_millis(200)] {
        tokio::time::sleep(pause).await;
        let mut call = link.call(&echo, None);
        let reply = match poll_once(&mut call, true) {
            Some(reply) => reply,
            None => call.await,
        };
        assert!(first_value(reply.unwrap()) == large);
    }
    let huge = read(" ".repeat(crate::protocol::MAX_REQUEST_BYTES), ReadMode::Query);
    assert!(matches!(link.call(&huge, None).await, Err(CallError::Rejected(_))));
    assert_works(&link).await;
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cursor_survives_dropped_fetches_and_fails_after_its_rows() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let link = link_to(dir.path()).await;
    let (id, empty) = stream(&link, numbers(0, 0)).await;
    assert_eq!((id, empty.columns().len()), (0, 1));
    assert!(empty.next_batch().await.unwrap().is_none());

    let ((_, rows), mut seen) = (stream(&link, numbers(9000, 4500)).await, Vec::new());
    let error = loop {
        let batch = match rows.next_batch().now_or_never() {
            Some(batch) => batch,
            None => rows.next_batch().await,
        };
        match batch {
            Ok(batch) => seen.extend(batch.unwrap().values().iter().map(|row| row[0].as_i64())),
            Err(error) => break error,
        }
    };
    assert!(seen.len() >= 3500 && seen.iter().zip(1..).all(|(x, i)| *x == Some(i)));
    assert!(error.message().contains("malformed JSON"), "{error}");
    assert_eq!(rows.next_batch().await.unwrap_err().code(), error.code());
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn abandoned_cursors_are_released() {
    let dir = tempfile::tempdir().unwrap();
    let (node, endless) = (open(dir.path()).await, numbers(-1, 0));
    let link = link_to(dir.path()).await;
    let exists = async |id: u64| {
        link.call(&request::Body::Fetch(id), None).await.unwrap().take_body().is_ok()
    };
    let (mut id, rows) = stream(&link, endless.clone()).await;
    assert!(exists(id).await);
    rows.close();
    assert!(!exists(id).await);

    // The caller drops the call after the owner has created the cursor.
    for is_direct in [true, false] {
        let call = loop {
            id += 1;
            let mut call = link.call(&endless, None);
            if poll_once(&mut call, is_direct).is_none() {
                break call;
            }
            drop(link.object(id));
        };
        until("the cursor exists", async || exists(id).await.then_some(())).await;
        drop(call);
        until("it is released", async || (!exists(id).await).then_some(())).await;
    }
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_closing_owner_lets_cursors_finish_but_opens_no_more() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let (link, other) = (link_to(dir.path()).await, link_to(dir.path()).await);
    let (_, lost) = stream(&other, numbers(-1, 0)).await;
    other.close();
    lost.next_batch().await.unwrap();
    assert_eq!(lost.next_batch().await.unwrap_err().code(), "BUSY_READ_INTERRUPTED");

    let ((_, rows), mut count) = (stream(&link, numbers(5000, 0)).await, 0);
    let (closing, empty) = (tokio::spawn(node.close()), numbers(0, 0));
    let refusal = until("the owner drains", async || link.call(&empty, None).await.err()).await;
    assert!(matches!(refusal, CallError::NotStarted));
    assert_works(&link).await;
    while let Some(batch) = rows.next_batch().await.unwrap() {
        count += batch.len();
    }
    assert_eq!(count, 5000);
    closing.await.unwrap().unwrap();
    tokio::time::timeout(TIMEOUT, link.ended()).await.unwrap();
    assert!(matches!(link.call(&empty, None).await, Err(CallError::NotStarted)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_position_delays_only_its_own_client() {
    let dir = tempfile::tempdir().unwrap();
    let (node, query) = (open(dir.path()).await, read("SELECT 7", ReadMode::Query));
    let position = node.execute("CREATE TABLE t(a)", ()).await.unwrap().index + 5;
    let ahead = link_with(dir.path(), Hello { position, ..hello() }).await.unwrap();
    let reply = ahead.call(&query, Some(Duration::from_millis(50))).await.unwrap();
    assert_eq!(error_code(reply), "TIMEOUT");
    assert_works(&link_to(dir.path()).await).await;
    for _ in 0..5 {
        node.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    }
    assert_works(&ahead).await;
    node.close().await.unwrap();
}

#[tokio::test]
async fn a_blocking_call_does_not_wait_for_its_own_thread() {
    let dir = tempfile::tempdir().unwrap();
    let (node, endless) = (open(dir.path()).await, read(ENDLESS, ReadMode::Query));
    let link = link_to(dir.path()).await;
    // This occupies the only direct connection.
    let mut call = link.call(&endless, None);
    assert!(poll_once(&mut call, true).is_none());
    let (ping, cancel) = (request::Body::Ping(Default::default()), Cancel::with_check(|| false));
    assert_eq!(link.call_blocking(&ping, None, TIMEOUT, &cancel), None);
    assert!(!cancel.is_cancelled(), "the check runs after each wait");
    drop(call);
    node.close().await.unwrap();
}
