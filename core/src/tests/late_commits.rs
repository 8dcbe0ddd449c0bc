//! Commits that reach the leader late, or twice.

use quorumlite_base::error::ConflictCause;
use quorumlite_cluster::proto::CommitRequest;
use quorumlite_pages::proto::{Change, State};
use quorumlite_pages::{ChangeEncoder, Shape};

use super::TEST_TIMEOUT;
use crate::{Config, Node};

fn creation(node: &Node, database: &str) -> CommitRequest {
    let shape = Shape { page_size: 4096, page_count: 1 };
    let encoder = ChangeEncoder { database, base: State::default(), shape };
    let change = encoder.encode(None, [], |_, _| Ok(()), |_| Ok(())).unwrap();
    CommitRequest {
        database: database.to_owned(),
        id: change.result().version,
        changes: vec![change],
        timeout_ms: TEST_TIMEOUT.as_millis() as u64,
        creates_after: Some(node.status().unwrap().applied_index),
        ..CommitRequest::default()
    }
}

async fn is_accepted(node: &Node, request: &CommitRequest) -> bool {
    let decider = &node.core_for_test().databases.decider;
    decider.handle(request.clone()).await.unwrap().refusal.is_none()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_creation_does_not_bring_a_dropped_database_back() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(dir.path()).timeout(TEST_TIMEOUT)).await.unwrap();
    let winner = creation(&node, "ann");
    let loser = creation(&node, "ann");
    let unrelated = creation(&node, "bob");
    assert!(is_accepted(&node, &winner).await);
    assert!(!is_accepted(&node, &loser).await);
    node.drop_database("ann").await.unwrap();

    assert!(!is_accepted(&node, &winner).await);
    assert!(!is_accepted(&node, &loser).await);
    assert!(is_accepted(&node, &unrelated).await);
    node.create_database("ann", None).await.unwrap();
    node.close().await.unwrap();
}

/// Creates a database, and returns a commit that has inherited that creation in a given term.
async fn inheriting_commit(node: &Node) -> impl Fn(u64) -> CommitRequest + use<> {
    let base = creation(node, "ann");
    assert!(is_accepted(node, &base).await);
    let change = Change { database: "ann".to_owned(), base_version: base.id, ..Change::default() };
    let commit = CommitRequest { id: 1, changes: vec![change], creates_after: None, ..base };
    move |term| CommitRequest { inherited_term: Some(term), ..commit.clone() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_does_not_succeed_on_a_base_that_a_later_leader_has_appended_again() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(dir.path()).timeout(TEST_TIMEOUT)).await.unwrap();
    let inherited_in = inheriting_commit(&node).await;

    let term = node.status().unwrap().term;
    assert!(!is_accepted(&node, &inherited_in(term - 1)).await);
    assert!(is_accepted(&node, &inherited_in(term)).await);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn it_does_not_succeed_either_once_the_log_has_purged_that_base() {
    let dir = tempfile::tempdir().unwrap();
    let config = Config::new(dir.path()).timeout(TEST_TIMEOUT).max_log_bytes(1 << 20);
    let node = Node::open(config).await.unwrap();
    let inherited_in = inheriting_commit(&node).await;
    let base_index = node.status().unwrap().applied_index;
    node.execute("CREATE TABLE filler (bytes)", ()).await.unwrap();
    let purge = async {
        while node.status().unwrap().purged_index <= base_index {
            node.execute("INSERT INTO filler VALUES (randomblob(100000))", ()).await.unwrap();
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, purge).await.unwrap();

    let term = node.status().unwrap().term;
    let decider = &node.core_for_test().databases.decider;
    let undecided = decider.handle(inherited_in(term - 1)).await.unwrap_err();
    assert_eq!(undecided.conflict_cause(), Some(ConflictCause::StaleBase));
    assert!(is_accepted(&node, &inherited_in(term)).await);
    node.close().await.unwrap();
}
