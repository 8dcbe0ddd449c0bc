//! The status of a stalled or failed node.

use std::time::{Duration, Instant};

use crate::tests::{TEST_TIMEOUT, close, cluster};
use crate::{Config, EventKind, Node, Status};

async fn eventually(what: &str, node: &Node, mut is: impl FnMut(&Status) -> bool) -> Status {
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        let status = node.status().unwrap();
        if is(&status) {
            return status;
        }
        assert!(Instant::now() < deadline, "waited in vain: {what}: {status:?}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn status_reports_a_stall_without_blocking() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(dir.path()).timeout(TEST_TIMEOUT)).await.unwrap();
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let held = node.core_for_test().consensus.system_database().pause_apply();
    let mut writes = Vec::new();
    // Add one write per poll: simultaneous writes share an entry, so none would wait.
    let behind = |s: &Status| {
        let node = node.clone();
        let write = async move { node.execute("INSERT INTO t VALUES (1)", ()).await.map(drop) };
        writes.push(tokio::spawn(write));
        s.waiting_proposals > 0
    };
    eventually("writes that wait", &node, behind).await;
    assert_eq!(node.status().unwrap().not_serving, None);
    drop(held);
    for write in writes {
        write.await.unwrap().unwrap();
    }
    let idle = |s: &Status| [s.waiting_entries, s.waiting_proposals] == [0; 2];
    eventually("nothing waits any more", &node, idle).await;
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn status_and_events_report_the_cause_of_a_failure() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let events = nodes[1].events().unwrap();
    nodes[1].core_for_test().consensus.apply.panic_applying().await;
    let stopped = async {
        loop {
            let event = events.next().await.expect("the node is open");
            if event.kind == EventKind::Stopped {
                return event;
            }
        }
    };
    let event = tokio::time::timeout(TEST_TIMEOUT, stopped).await.expect("it is told");
    assert!(event.message.contains("the apply thread panicked"), "{event:?}");
    let status = nodes[1].status().unwrap();
    assert_eq!((status.state, status.not_serving), ("stopped", Some(event.message)));
    // A late subscriber also gets the event.
    let late = nodes[1].events().unwrap();
    let late = std::iter::repeat_with(|| late.next());
    for next in late {
        if next.await.expect("the node is open").kind == EventKind::Stopped {
            break;
        }
    }
    close(nodes).await;
    assert_eq!(events.next().await, None);
}
