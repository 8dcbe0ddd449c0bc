//! What happens to a client's transactions and locks when its link or the owner ends.

use super::*;
use crate::ipc::client::CallError;
use crate::{LockOptions, SessionOptions};

async fn begin_insert(client: &Node) -> Session {
    let options = SessionOptions { idle_timeout: Duration::from_secs(3600), ..Default::default() };
    let session = client.session(options).unwrap();
    for sql in ["CREATE TABLE t(a)", "BEGIN", "INSERT INTO t VALUES (1)"] {
        session.execute(sql, ()).await.unwrap();
    }
    assert_eq!(session.execute("SELECT a FROM t", ()).await.unwrap().rows().len(), 1);
    session
}

fn link_of(client: &Node) -> Link {
    client.backend.client().expect("it is a client").last_link()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_commits_through_the_next_owner_unless_that_has_written() {
    for writes in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let node = open(dir.path()).await;
        let client = client_of(dir.path()).await;
        let session = begin_insert(&client).await;
        tokio::time::timeout(TIMEOUT, node.close()).await.unwrap().unwrap();
        let node = open(dir.path()).await;
        if writes {
            node.execute("INSERT INTO t VALUES (2)", ()).await.unwrap();
        }
        let error = session.execute("COMMIT", ()).await.err();
        assert_eq!(
            error.as_ref().map(|error| error.kind()),
            writes.then_some(crate::ErrorKind::Conflict),
            "{error:?}"
        );
        let rows = node.query("SELECT a FROM t", ()).await.unwrap();
        assert_eq!(rows.values(), [[Value::Integer(1 + i64::from(writes))]]);
        client.close().await.unwrap();
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_has_only_begun_outlives_the_owner() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let client = client_of(dir.path()).await;
    let session = client.session(Default::default()).unwrap();
    session.execute("BEGIN", ()).await.unwrap();
    node.close().await.unwrap();
    let node = open(dir.path()).await;
    node.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    for sql in ["INSERT INTO t SELECT a + 1 FROM t", "COMMIT"] {
        session.execute(sql, ()).await.unwrap();
    }
    assert_eq!(node.query("SELECT a FROM t", ()).await.unwrap().len(), 2);
    client.close().await.unwrap();
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_requested_disconnect_keeps_the_locks() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let client = client_of(dir.path()).await;
    let lock = client.lock("job", LockOptions::default()).await.unwrap();
    let outcome = link_of(&client).call(&request::Body::Disconnect(Empty {}), None).await;
    assert!(matches!(outcome, Err(CallError::Lost)));
    tokio::time::sleep(Duration::from_millis(200)).await;
    client.execute(lock.guard(), ()).await.expect("the token is still valid");
    client.close().await.unwrap();
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clients_reads_fail_from_the_failure_of_the_node_until_it_is_opened_again() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let client = client_of(dir.path()).await;
    client.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let read = async || client.query("SELECT a FROM t", ()).await;
    read().await.unwrap();
    node.core_for_test().consensus.apply.panic_applying().await;
    let error = until("the client notices", async || read().await.err()).await;
    assert_eq!(error.code().as_str(), "NODE_STOPPED", "{error}");
    node.close().await.unwrap();
    let _node = open(dir.path()).await;
    until("the client reads again", async || read().await.ok()).await;
}
