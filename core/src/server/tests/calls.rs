//! Cancellation of calls, and the end of a link.

use futures_util::FutureExt;

use super::*;
use crate::ipc::client::CallError;
use crate::ipc::protocol::MAX_REQUEST_BYTES;

#[tokio::test(flavor = "multi_thread")]
async fn dropping_a_call_cancels_it() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let _holder = hold_lock(&node, "held").await;
    let blocked = drop_database("held");
    let link = link_to(dir.path()).await;
    let mut call = link.call(&blocked, None);
    assert!((&mut call).now_or_never().is_none());
    until_waiting(&node, 1).await;
    assert_works(&link).await;
    drop(call);
    until_waiting(&node, 0).await;
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_is_too_large_or_too_late_does_not_start() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let link = link_to(dir.path()).await;
    let huge = drop_database(&"a".repeat(MAX_REQUEST_BYTES));
    assert!(matches!(link.call(&huge, None).await, Err(CallError::Rejected(_))));
    assert_works(&link).await;

    node.close().await.unwrap();
    tokio::time::timeout(TIMEOUT, link.ended()).await.unwrap();
    assert!(matches!(link.call(&drop_database("a"), None).await, Err(CallError::NotStarted)));
}
