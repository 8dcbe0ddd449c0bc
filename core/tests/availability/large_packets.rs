//! The connections to one member lose large packets, while those that it opens work. The simulation
//! checks the times, and the faults that affect all connections of a machine.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorumlite::{Node, SessionOptions};
use tokio::sync::watch;

use crate::support::proxy::Proxy;
use crate::support::{equal_content, eventually, free_address, member};

/// Commits rows of 3 kB as a driver does, and counts them.
async fn keep_writing(node: &Node, commits: &AtomicU64) {
    loop {
        let session = node.session(SessionOptions::default()).unwrap();
        let transaction = async {
            session.execute("BEGIN IMMEDIATE", ()).await?;
            session.execute("INSERT INTO t VALUES (randomblob(3000))", ()).await?;
            session.execute("COMMIT", ()).await
        };
        commits.fetch_add(transaction.await.is_ok().into(), Ordering::Relaxed);
        session.close().await;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn wait_for_commits(commits: &AtomicU64) {
    let goal = commits.load(Ordering::Relaxed) + 10;
    eventually("commits", || async { (commits.load(Ordering::Relaxed) >= goal).then_some(()) })
        .await;
}

/// Waits until `node` says of exactly the members `expected` that they lose large packets.
async fn wait_until_named(node: &Node, expected: &[&str]) {
    eventually(&format!("{node:?} names {expected:?}"), || async {
        let mut members = node.status().unwrap().members;
        members.retain(|member| {
            member.problem.as_ref().is_some_and(|problem| problem.contains("large packets"))
        });
        members.iter().map(|member| &member.node_id).eq(expected).then_some(())
    })
    .await;
}

/// `n1` leads at first.
async fn check_others_continue(sick: &str) {
    let ids = ["n1", "n2", "n3"];
    let dir = tempfile::tempdir().unwrap();
    let max_bytes = watch::Sender::new(usize::MAX);
    let addresses = ids.map(|_| free_address());
    let mut proxy = None;
    let mut nodes = Vec::new();
    for (id, listen) in ids.into_iter().zip(&addresses) {
        let join: &[&str] = if nodes.is_empty() { &[] } else { &[&addresses[0]] };
        let mut config = member(dir.path(), id, listen, join);
        if id == sick {
            let limited = Proxy::limited(listen.clone(), max_bytes.subscribe()).await;
            config = config.advertise(proxy.insert(limited).address());
        }
        nodes.push(Node::open(config).await.unwrap());
    }
    nodes[0].execute("CREATE TABLE t(a)", ()).await.unwrap();

    let commits = ids.map(|_| AtomicU64::new(0));
    let checks = async {
        wait_for_commits(&commits[2]).await;
        max_bytes.send_replace(1400);
        for sound in (0..3).filter(|i| ids[*i] != sick) {
            wait_until_named(&nodes[sound], &[sick]).await;
            wait_for_commits(&commits[sound]).await;
        }
        max_bytes.send_replace(usize::MAX);
        for (node, commits) in nodes.iter().zip(&commits) {
            wait_until_named(node, &[]).await;
            wait_for_commits(commits).await;
        }
    };
    tokio::select! {
        () = checks => {}
        () = keep_writing(&nodes[0], &commits[0]) => {}
        () = keep_writing(&nodes[1], &commits[1]) => {}
        () = keep_writing(&nodes[2], &commits[2]) => {}
    }
    equal_content(&nodes.iter().collect::<Vec<_>>()).await;
    for node in &nodes {
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn the_others_continue_without_a_leader_that_loses_large_packets() {
    check_others_continue("n1").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn the_others_continue_without_a_follower_that_loses_large_packets() {
    check_others_continue("n3").await;
}
