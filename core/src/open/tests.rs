//! Tests that start a node with options which version 0.4 accepted, and `Node::open` refuses.

use quorumlite_base::testing::free_address;

use super::*;
use crate::tests::{SECRET, TEST_TIMEOUT};
use crate::{Rights, Role};

const WEAK: &str = "x";

async fn open_unchecked(config: Config) -> Node {
    open_database(config, CancellationToken::new()).await.unwrap()
}

async fn write(config: &Config) {
    let node = Node::open(config.clone()).await.unwrap();
    node.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    node.close().await.unwrap();
}

/// The steps of `docs/runbooks/upgrade.md`, for members that have all stopped.
#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_and_its_device_move_from_a_weak_secret_to_a_new_one() {
    let dir = tempfile::tempdir().unwrap();
    let config = |name: &str| Config::new(dir.path().join(name)).timeout(TEST_TIMEOUT);
    let address = free_address();
    let first = config("n1").listen(&address);
    let second = config("n2").listen(free_address()).join([&address]);

    let leader = open_unchecked(first.clone().secret(WEAK)).await;
    leader.execute("CREATE TABLE t(a)", ()).await.unwrap();
    open_unchecked(second.clone().secret(WEAK)).await.close().await.unwrap();
    let token = leader.issue_token("phone", Rights::Write, None, None).await.unwrap();
    let device = config("phone").role(Role::Learner).join([&address]).token(token);
    write(&device).await;
    leader.close().await.unwrap();

    Node::open(first.clone().secret(WEAK)).await.unwrap_err();
    for accepted in [Some(WEAK), None] {
        let secure = |config: &Config| config.clone().secret(SECRET).accepted_secrets(accepted);
        let leader = Node::open(secure(&first)).await.unwrap();
        write(&secure(&second)).await;
        write(&device).await;
        leader.close().await.unwrap();
    }
}
