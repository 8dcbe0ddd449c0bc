//! Members restart at new addresses. The cluster must recover, even if no leader can be elected
//! until they find each other.

use quorumlite::{Node, params};

use crate::support::{copy_directory, eventually, free_address, member};

struct Members {
    dir: tempfile::TempDir,
    addresses: Vec<String>,
    nodes: Vec<Option<Node>>,
}

impl Members {
    async fn start(count: usize) -> Members {
        let dir = tempfile::tempdir().expect("a directory");
        let addresses: Vec<_> = (0..count).map(|_| free_address()).collect();
        let mut members = Members { dir, addresses, nodes: vec![None; count] };
        for i in 0..count {
            let join = if i == 0 { vec![] } else { vec![0] };
            members.open(vec![(i, join)]).await;
        }
        members.node(0).execute("CREATE TABLE t(a)", ()).await.expect("a table");
        members
    }

    fn node(&self, i: usize) -> &Node {
        self.nodes[i].as_ref().expect("it runs")
    }

    async fn close(&mut self, i: usize) {
        self.nodes[i].take().expect("it runs").close().await.expect("it closes");
    }

    /// Gives `i`, which is closed, another address.
    fn change_address(&mut self, i: usize) {
        self.addresses[i] = free_address();
    }

    /// Opens these nodes concurrently, each with its join addresses.
    async fn open(&mut self, members: Vec<(usize, Vec<usize>)>) {
        let opening = members.into_iter().map(|(i, join)| {
            let join: Vec<&str> = join.into_iter().map(|j| self.addresses[j].as_str()).collect();
            let config = member(self.dir.path(), &format!("n{i}"), &self.addresses[i], &join);
            async move { (i, Node::open(config).await.expect("it opens")) }
        });
        for (i, node) in futures_util::future::join_all(opening).await {
            self.nodes[i] = Some(node);
        }
    }

    /// Asserts that all running nodes can write and the membership has their addresses.
    async fn assert_healthy(&self) {
        for (i, node) in self.nodes.iter().enumerate() {
            let Some(node) = node else { continue };
            node.execute("INSERT INTO t VALUES (?)", params![i as i64]).await.expect("a write");
            eventually("the membership is up to date", || async {
                let status = node.status().expect("a status");
                let here = |m: &quorumlite::Member| {
                    let i: usize = m.node_id[1..].parse().expect("a number");
                    self.nodes[i].is_none() || m.address == self.addresses[i]
                };
                status.members.iter().all(here).then_some(())
            })
            .await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn all_three_move() {
    let mut members = Members::start(3).await;
    for i in 0..3 {
        members.close(i).await;
        members.change_address(i);
    }
    // Each names one other: a ring.
    members.open(vec![(0, vec![1]), (1, vec![2]), (2, vec![0])]).await;
    members.assert_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_moves_while_another_is_down() {
    let mut members = Members::start(3).await;
    members.close(2).await;
    members.close(1).await;
    members.change_address(1);
    // It knows where the first one is.
    members.open(vec![(1, vec![])]).await;
    members.assert_healthy().await;
    members.open(vec![(2, vec![])]).await;
    members.assert_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_two_moves() {
    let mut members = Members::start(2).await;
    for i in 0..2 {
        members.close(i).await;
        members.change_address(i);
        members.open(vec![(i, vec![])]).await;
        members.assert_healthy().await;
    }
}

/// Only a member itself may change its address.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_node_cannot_impersonate_a_member() {
    let mut members = Members::start(3).await;
    let elsewhere = tempfile::tempdir().expect("a directory");
    let first = members.addresses[0].clone();
    let config = member(elsewhere.path(), "n1", &free_address(), &[&first]);
    assert_eq!(Node::open(config).await.unwrap_err().code().as_str(), "CONFIG_INVALID");
    members.assert_healthy().await;
    // Two of three are needed from here on.
    members.close(2).await;
    members.assert_healthy().await;
}

/// The copy would announce its own address for the member, and both would vote.
#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_member_is_refused_while_the_member_runs() {
    let mut members = Members::start(3).await;
    let elsewhere = tempfile::tempdir().expect("a directory");
    for i in 0..3 {
        members.close(i).await;
        let name = format!("n{i}");
        copy_directory(&members.dir.path().join(&name), &elsewhere.path().join(&name));
        members.open(vec![(i, vec![])]).await;
        let other = members.addresses[(i + 1) % 3].clone();
        let copy = member(elsewhere.path(), &name, &free_address(), &[&other]);
        assert_eq!(Node::open(copy).await.unwrap_err().code().as_str(), "CONFIG_INVALID");
        members.assert_healthy().await;
    }
}
