//! Request IDs that a client creates, and that outlive a run of the node.

use std::path::Path;
use std::time::{Duration, Instant};

use quorumlite_base::testing::free_address;
use quorumlite_cluster::{Caller, ExternalId, Write};
use quorumlite_sqlite::Origin;
use quorumlite_system::CommandResult;

use super::{TEST_TIMEOUT, close, member};
use crate::{Config, ErrorCode, Node, Statement};

const INSERT: &str = "INSERT INTO t VALUES (1)";
const ID: ExternalId = ExternalId { client: 7, sequence: 1, acked_below: 1, resent: false };
const RESENT: ExternalId = ExternalId { resent: true, ..ID };

async fn open(dir: &Path) -> Node {
    let node = Node::open(Config::new(dir).timeout(TEST_TIMEOUT)).await.unwrap();
    node.execute("CREATE TABLE IF NOT EXISTS t(a)", ()).await.unwrap();
    node
}

async fn write(node: &Node, sql: &str, id: ExternalId) -> CommandResult {
    let statements = [Statement::from(sql)].into();
    let caller = Caller { id: Some(id), fence: None };
    let write =
        Write { statements, steps: Vec::new(), key: None, origin: Origin::Application, caller };
    node.core_for_test().writes.execute("main", write, node.backend.deadline(None)).await
}

async fn resolve(node: &Node) -> CommandResult {
    node.core_for_test().writes.resolve(RESENT, node.backend.deadline(None)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_applied_write_keeps_its_result_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let index = write(&node, INSERT, ID).await.unwrap()[0].index;
    node.close().await.unwrap();

    let node = open(dir.path()).await;
    let repeats = [write(&node, INSERT, RESENT).await, resolve(&node).await];
    for results in repeats.into_iter().map(Result::unwrap) {
        assert_eq!((results[0].index, results[0].last_insert_rowid), (index, 1));
    }
    assert_eq!(node.query("SELECT a FROM t", ()).await.unwrap().len(), 1);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_is_not_applied_after_its_id_was_resolved() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let refusal = resolve(&node).await.unwrap_err();
    write(&node, INSERT, ID).await.unwrap_err();
    assert_eq!(resolve(&node).await.unwrap_err().code().as_str(), refusal.code().as_str());
    assert!(node.query("SELECT a FROM t", ()).await.unwrap().is_empty());
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn resolving_reports_a_lock_that_the_application_lost() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let lock = node.lock("job", Default::default()).await.unwrap();
    lock.release().await.unwrap();
    let first = write(&node, &lock.guard(), ID).await.unwrap_err();
    let resolved = resolve(&node).await.unwrap_err();
    assert_eq!((resolved.code().as_str(), resolved.message()), ("LOCK_LOST", first.message()));
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_has_lost_its_directory_does_not_deny_an_earlier_attempt() {
    let dir = tempfile::tempdir().unwrap();
    let first = free_address();
    let lost = member(dir.path(), "n1", &first, &[]).await;
    let two = member(dir.path(), "n2", &free_address(), &[&first]).await;
    let three = member(dir.path(), "n3", &free_address(), &[&first]).await;
    lost.close().await.unwrap();
    // Opening would fail if the old cluster called before it has finished.
    two.suspend().await.unwrap();
    three.suspend().await.unwrap();
    let empty = member(&dir.path().join("empty"), "n1", &first, &[]).await;
    two.resume().await.unwrap();
    three.resume().await.unwrap();
    let began = Instant::now();
    while empty.core_for_test().replica.check_running().is_ok() {
        assert!(began.elapsed() < TEST_TIMEOUT, "the old cluster has not called");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }

    let first_attempt = write(&empty, INSERT, ID).await.unwrap_err();
    assert_eq!(first_attempt.code(), ErrorCode::ForbiddenCluster);
    assert!(!first_attempt.maybe_applied());
    assert!(write(&empty, INSERT, RESENT).await.unwrap_err().maybe_applied());
    assert!(resolve(&empty).await.unwrap_err().maybe_applied());
    close([empty, two, three]).await;
}
