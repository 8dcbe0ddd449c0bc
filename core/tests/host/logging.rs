//! Log forwarding to the language bindings. This is one test because a process has one subscriber.

use std::sync::mpsc::channel;

use quorumlite::host::{LogRecord, start_logging};
use quorumlite::{Config, Node};

use crate::support::subprocess::ran_in_subprocess;
use crate::support::{TEST_TIMEOUT, free_address, member};

#[tokio::test(flavor = "multi_thread")]
async fn records_name_their_node_and_logging_never_blocks() {
    if ran_in_subprocess("logging::records_name_their_node_and_logging_never_blocks") {
        return;
    }
    let e = start_logging("loud", drop).unwrap_err();
    assert_eq!(e.code().as_str(), "CONFIG_INVALID");
    let (records, taken) = channel::<LogRecord>();
    let sink = move |batch: Vec<LogRecord>| batch.into_iter().for_each(|r| drop(records.send(r)));
    start_logging("warning", sink).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let address = free_address();
    let one = Node::open(member(dir.path(), "one", &address, &[])).await.unwrap();
    let outsider = member(dir.path(), "two", &free_address(), &[&address]);
    let outsider = outsider.secret("not the secret of that cluster");
    Node::open(outsider).await.unwrap_err();
    let refused = std::iter::from_fn(|| taken.recv_timeout(TEST_TIMEOUT).ok())
        .find(|r| r.message.starts_with("refused a peer (address="))
        .expect("it is logged");
    assert_eq!((refused.level, refused.node_id.as_deref()), ("warning", Some("one")));
    assert!(refused.target.starts_with("quorumlite_transport"), "{refused:?}");
    one.close().await.unwrap();

    // A sink that blocks.
    let (go_on, waits) = channel::<()>();
    let (records, taken) = channel::<Vec<LogRecord>>();
    let sink = move |batch| {
        drop(records.send(batch));
        let _ = waits.recv();
    };
    start_logging("info", sink).unwrap();
    let span = tracing::info_span!(target: "quorumlite::test", "outer", node = "three");
    let _outer = span.enter();
    tracing::info!(target: "quorumlite::test", "the first");
    assert_eq!(taken.recv_timeout(TEST_TIMEOUT).unwrap()[0].message, "the first");
    let inner = tracing::info_span!(target: "quorumlite::test", "inner", index = 7_u64);
    for i in 0..2000 {
        inner.in_scope(|| tracing::info!(target: "quorumlite::test", i, "more"));
    }
    tracing::debug!(target: "quorumlite::test", "not at this level");
    tracing::error!(target: "another", "not of this crate");
    go_on.send(()).unwrap();
    let batch = taken.recv_timeout(TEST_TIMEOUT).unwrap();
    let (last, kept) = batch.split_last().unwrap();
    assert_eq!((kept.len(), &*kept[5].message), (1024, "more (i=5)"));
    assert_eq!((kept[5].node_id.as_deref(), kept[5].index), (Some("three"), Some(7)));
    assert!(last.message.starts_with("976 records were lost"), "{last:?}");

    start_logging("off", drop).unwrap();
    drop(go_on);
    tracing::error!(target: "quorumlite::test", "nobody asks");
    assert!(taken.recv_timeout(TEST_TIMEOUT).is_err(), "its thread has ended");
    let node = Node::open(Config::new(dir.path().join("quiet"))).await.unwrap();
    node.close().await.unwrap();
}
