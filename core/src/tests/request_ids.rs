//! Request IDs that a client creates, and that outlive a run of the node.

use std::path::Path;

use quorumlite_cluster::{ExternalId, GroupedWrite};
use quorumlite_sqlite::{CommandResult, leases};

use super::TEST_TIMEOUT;
use crate::write_queue::GroupSender;
use crate::{Config, Node, Statement};

const INSERT: &str = "INSERT INTO t VALUES (1)";
const ID: ExternalId = ExternalId { client: 7, sequence: 1, acked_below: 1, resent: false };
const RESENT: ExternalId = ExternalId { resent: true, ..ID };

async fn open(dir: &Path) -> Node {
    let node = Node::open(Config::new(dir).timeout(TEST_TIMEOUT)).await.unwrap();
    node.execute("CREATE TABLE IF NOT EXISTS t(a)", ()).await.unwrap();
    node
}

async fn write(node: &Node, sql: &str, id: ExternalId) -> CommandResult {
    let node = node.local_for_test();
    node.write_within([Statement::from(sql)].into(), None, node.deadline(None).into(), Some(id))
        .await
}

async fn resolve(node: &Node) -> Option<CommandResult> {
    node.local_for_test().resolve(RESENT, node.backend.deadline(None)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_applied_write_keeps_its_result_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let index = write(&node, INSERT, ID).await.unwrap()[0].index;
    node.close().await.unwrap();

    let node = open(dir.path()).await;
    let caller = node.local_for_test().caller(Some(RESENT));
    let group = [GroupedWrite { statement: INSERT.into(), key: None, caller }];
    let mut repeats = node.core_for_test().send_group(&group, node.backend.deadline(None)).await;
    repeats.push(write(&node, INSERT, RESENT).await);
    repeats.push(resolve(&node).await.expect("the write was applied"));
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
    assert!(resolve(&node).await.is_none());
    write(&node, INSERT, ID).await.unwrap_err();
    assert!(resolve(&node).await.is_none());
    assert!(node.query("SELECT a FROM t", ()).await.unwrap().is_empty());
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn resolving_reports_a_lock_that_the_application_lost() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let first = write(&node, &leases::guard("job", 3), ID).await.unwrap_err();
    let resolved = resolve(&node).await.expect("the write reached the log").unwrap_err();
    assert_eq!((resolved.code(), resolved.message()), ("LOCK_LOST", first.message()));
    node.close().await.unwrap();
}
