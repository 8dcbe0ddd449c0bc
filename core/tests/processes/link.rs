//! An owner that does not respond.
#![cfg(unix)]

use std::time::Duration;

use quorumlite::{Consistency, ReadOptions, WriteOptions};

use crate::common::integer;
use crate::support::{Child, client_of};

#[tokio::test(flavor = "multi_thread")]
async fn a_client_reads_without_its_suspended_owner_and_other_calls_time_out_with_its_pid() {
    let dir = tempfile::tempdir().unwrap();
    let mut owner = Child::open(dir.path());
    owner.execute("CREATE TABLE t AS SELECT 7 AS a");
    let node = client_of(dir.path()).await;
    let read = async || integer(&node.query("SELECT a FROM t", ()).await.unwrap());
    assert_eq!(read().await, 7);
    owner.suspend();
    assert_eq!(read().await, 7);
    let timeout = Some(Duration::from_millis(50));
    let consistency = Some(Consistency::Linearizable);
    let linearizable = node
        .query_with("SELECT 1".into(), ReadOptions { timeout, consistency, ..Default::default() });
    let write = node.execute_with("SELECT 1".into(), WriteOptions { timeout, key: None });
    for (error, code) in [
        (linearizable.await.unwrap_err(), "TIMEOUT"),
        (write.await.unwrap_err(), "TIMEOUT_MAYBE_APPLIED"),
    ] {
        assert_eq!(error.code().as_str(), code);
        assert!(error.message().contains(&format!("process {}", owner.pid())), "{error}");
    }
    owner.resume();
    node.execute("UPDATE t SET a = 8", ()).await.unwrap();
    assert_eq!((read().await, node.is_owner()), (8, false));
    node.close().await.unwrap();
}
