//! Cancellation of calls, and the end of a link.

use futures_util::FutureExt;

use super::*;
use crate::ipc::client::CallError;

#[tokio::test(flavor = "multi_thread")]
async fn dropping_a_call_cancels_it() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let endless = read(ENDLESS);
    let link = link_to(dir.path()).await;
    let mut call = link.call(&endless, None);
    assert!((&mut call).now_or_never().is_none());
    until_reads(&node, 1).await;
    assert_works(&link).await;
    drop(call);
    until_reads(&node, 0).await;
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_is_too_large_or_too_late_does_not_start() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let link = link_to(dir.path()).await;
    let huge = read(" ".repeat(crate::ipc::protocol::MAX_REQUEST_BYTES));
    assert!(matches!(link.call(&huge, None).await, Err(CallError::Rejected(_))));
    assert_works(&link).await;

    node.close().await.unwrap();
    tokio::time::timeout(TIMEOUT, link.ended()).await.unwrap();
    assert!(matches!(link.call(&read("SELECT 7"), None).await, Err(CallError::NotStarted)));
}
