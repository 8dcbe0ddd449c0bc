//! Holders of read leases whose process is stopped, or that are far from the majority.

use quorumlite::{Consistency, Node, ReadOptions};
use rustix::process::Signal;

use crate::support::process::{self, Processes};
use crate::support::proxy::Proxy;
use crate::support::{Cluster, eventually, eventually_sync, free_address, integer, member, query};

const MEMBER: &str = "read_leases::child_node";
const COUNT: &str = "SELECT count(*) FROM t";
const INSERT: &str = "INSERT INTO t VALUES (1)";

/// The number of rows, if `node` can answer without the network.
fn count_locally(node: &Node) -> Option<i64> {
    let options =
        ReadOptions { consistency: Some(Consistency::Acknowledged), ..Default::default() };
    node.try_query_blocking(&COUNT.into(), &options).expect("a read").as_ref().map(integer)
}

async fn count(node: &Node) -> i64 {
    integer(&query(node, COUNT, Consistency::Acknowledged).await.expect("a read"))
}

/// The entry point of the child process, not a test.
#[test]
fn child_node() {
    let Some(config) = process::setup() else { return };
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let node = runtime.block_on(Node::open(config)).expect("the child opens");
    let execute = |sql| runtime.block_on(node.execute(sql, ())).expect("a write").index;
    execute("CREATE TABLE IF NOT EXISTS t(a)");
    process::serve(|order| match order {
        ["state"] => node.status().expect("a status").state.to_owned(),
        ["write"] => execute(INSERT).to_string(),
        ["read"] => match count_locally(&node) {
            Some(count) => format!("{count} locally"),
            None => format!("{} remotely", runtime.block_on(count(&node))),
        },
        _ => panic!("what is {order:?}?"),
    });
}

#[test]
#[ignore = "timed: waits for real timeouts or measures time"]
fn a_holder_that_was_stopped_does_not_read_old_data() {
    let mut all = Processes::start(MEMBER, 3);
    for (rows, stops_leader) in [false, true, false, false].into_iter().enumerate() {
        let holder = (all.leader() + usize::from(!stops_leader)) % 3;
        let mut stopped = all.members[holder].take().expect("it runs");
        eventually_sync("a lease", || {
            (stopped.ask("read") == format!("{rows} locally")).then_some(())
        });
        stopped.signal(Signal::STOP);
        all.others().next().expect("another member").ask("write");
        // The read is waiting in the pipe, so it runs before the node has caught up.
        stopped.send("read");
        stopped.signal(Signal::CONT);
        let answer = stopped.answer();
        assert!(answer.starts_with(&format!("{} ", rows + 1)), "{answer}");
        all.members[holder] = Some(stopped);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn a_distant_member_loses_its_lease_while_others_write() {
    let cluster = Cluster::start().await;
    let leader = &cluster.nodes[0];
    leader.execute("CREATE TABLE t(a)", ()).await.unwrap();
    // The log reaches it late, while its own requests are fast.
    let listen = free_address();
    let proxy = Proxy::far(listen.clone(), std::time::Duration::from_millis(600)).await;
    let config = member(cluster.dir.path(), "far", &listen, &[&cluster.addresses[0]]);
    let far = Node::open(config.advertise(proxy.address()).role(quorumlite::Role::Learner));
    let far = far.await.unwrap();
    let has_lease = || async { Some(count(&far).await).and(count_locally(&far)) };
    eventually("a lease", has_lease).await;
    // A write waits for a holder, so it can only be missing there once the lease is gone.
    eventually("a write that does not wait", || async {
        count(&far).await;
        let mut index = 0;
        for _ in 0..3 {
            index = leader.execute(INSERT, ()).await.unwrap().index;
        }
        (far.status().unwrap().applied_index < index).then_some(())
    })
    .await;
    assert_eq!(count_locally(&far), None);
    eventually("another lease", has_lease).await;
    far.close().await.unwrap();
    cluster.close().await;
}
