//! What happens to a client's transactions and locks when its link ends.

use super::*;
use crate::backend::Backend;
use crate::protocol::Empty;
use crate::remote::CallError;
use crate::{LockOptions, Session};

async fn begin_insert(client: &Node) -> Session {
    let session = client.session(Default::default()).unwrap();
    for sql in ["CREATE TABLE t(a)", "BEGIN", "INSERT INTO t VALUES (1)"] {
        session.execute(sql, ()).await.unwrap();
    }
    assert_eq!(session.execute("SELECT a FROM t", ()).await.unwrap().rows().len(), 1);
    session
}

fn link_of(client: &Node) -> Link {
    let Backend::Remote(client) = &client.backend else { panic!("not a client") };
    client.last_link()
}

#[tokio::test(flavor = "multi_thread")]
async fn disconnecting_rolls_back_and_frees_the_write_lock() {
    let dir = tempfile::tempdir().unwrap();
    let (node, client) = (open(dir.path()).await, client_of(dir.path()).await);
    let session = begin_insert(&client).await;
    link_of(&client).close();
    // The transaction's idle timeout is longer.
    let write = tokio::time::timeout(TIMEOUT / 4, node.execute("INSERT INTO t VALUES (2)", ()));
    write.await.unwrap().unwrap();
    assert_eq!(session.execute("COMMIT", ()).await.unwrap_err().code(), "CONFLICT");
    assert_eq!(client.query("SELECT a FROM t", ()).await.unwrap().values(), [[Value::Integer(2)]]);
    client.close().await.unwrap();
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_requested_disconnect_keeps_the_locks() {
    let dir = tempfile::tempdir().unwrap();
    let (node, client) = (open(dir.path()).await, client_of(dir.path()).await);
    let lock = client.lock("job", LockOptions::default()).await.unwrap();
    let outcome = link_of(&client).call(&request::Body::Disconnect(Empty {}), None).await;
    assert!(matches!(outcome, Err(CallError::Lost)));
    tokio::time::sleep(Duration::from_millis(200)).await;
    client.execute(lock.guard(), ()).await.expect("the token is still valid");
    client.close().await.unwrap();
    node.close().await.unwrap();
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_closing_owner_waits_longer_for_the_holder_of_the_write_lock() {
        let dir = tempfile::tempdir().unwrap();
        let (node, client) = (open(dir.path()).await, client_of(dir.path()).await);
        let session = begin_insert(&client).await;
        let closing = tokio::spawn(node.close());
        tokio::time::sleep(std::time::Duration::from_secs(4)).await;
        session.execute("COMMIT", ()).await.unwrap();
        closing.await.unwrap().unwrap();
        client.close().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_closing_owner_rolls_back_an_idle_transaction() {
        let dir = tempfile::tempdir().unwrap();
        let (node, client) = (open(dir.path()).await, client_of(dir.path()).await);
        let session = begin_insert(&client).await;
        tokio::time::timeout(TIMEOUT / 4, node.close()).await.unwrap().unwrap();
        let node = open(dir.path()).await;
        assert_eq!(session.execute("COMMIT", ()).await.unwrap_err().code(), "CONFLICT");
        assert!(node.query("SELECT a FROM t", ()).await.unwrap().is_empty());
        client.close().await.unwrap();
        node.close().await.unwrap();
    }
}
