//! Rolling changes of the engine, with pretended engines. `upgrade.rs` tests real ones.

use std::time::{SystemTime, UNIX_EPOCH};

use quorumlite::Node;

use crate::support::{Cluster, equal_content, eventually, free_address, integer, member};

/// The engine whose result a write returns. Pretended engine N computes a time N years ahead.
async fn active_engine(node: &Node) -> i64 {
    let sql = "INSERT INTO t VALUES (unixepoch()) RETURNING v AS engine_dependent";
    let time = integer(&node.execute(sql, ()).await.unwrap().rows);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() as i64;
    (time - now + 86_400) / (365 * 86_400)
}

async fn start() -> Cluster {
    let cluster = Cluster::start_with(|config| config.pretended_engine(1)).await;
    cluster.nodes[0].execute("CREATE TABLE t(v)", ()).await.unwrap();
    settle(&cluster).await;
    cluster
}

async fn restart(cluster: &mut Cluster, i: usize, engine: u64) {
    cluster.nodes[i].close().await.unwrap();
    cluster.nodes[i] = Node::open(cluster.config(i).pretended_engine(engine)).await.unwrap();
}

/// Waits until all replicas are sound and equal.
async fn settle(cluster: &Cluster) {
    eventually("sound replicas at one index", || async {
        let all: Vec<_> = cluster.nodes.iter().map(|node| node.status().unwrap()).collect();
        all.iter()
            .all(|s| s.damage.is_none() && s.applied_index == all[0].applied_index)
            .then_some(())
    })
    .await;
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_switches_when_it_opens() {
    let (dir, address) = (tempfile::tempdir().unwrap(), free_address());
    let open =
        |engine| Node::open(member(dir.path(), "n1", &address, &[]).pretended_engine(engine));
    let node = open(1).await.unwrap();
    node.execute("CREATE TABLE t(v)", ()).await.unwrap();
    assert_eq!(active_engine(&node).await, 1);
    node.close().await.unwrap();
    let node = open(2).await.unwrap();
    // Without the switch, this member would define the results.
    let old = member(dir.path(), "n2", &free_address(), &[&address]).pretended_engine(1);
    let old = Node::open(old).await.unwrap();
    assert_eq!(active_engine(&node).await, 2);
    old.close().await.unwrap();
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_foreign_leader_returns_the_results_of_the_active_engine() {
    let mut cluster = start().await;
    restart(&mut cluster, 2, 2).await;
    cluster.nodes[0].transfer_leadership("n3", None).await.unwrap();
    cluster.nodes[2].execute("INSERT INTO t VALUES (random())", ()).await.unwrap();
    assert_eq!(cluster.nodes[2].status().unwrap().damage, None);
    assert_eq!(active_engine(&cluster.nodes[2]).await, 1);
    settle(&cluster).await;
    cluster.close().await;
}

mod slow {
    use std::time::Duration;

    use futures_util::future::try_join_all;
    use quorumlite::Consistency;

    use super::*;
    use crate::support::query;

    /// Probes rarely, because each probe quarantines the foreign replicas.
    async fn wait_for_switch(cluster: &Cluster, engine: i64) {
        eventually("the engine switch", || async {
            tokio::time::sleep(Duration::from_secs(2)).await;
            let active = active_engine(&cluster.nodes[0]).await;
            settle(cluster).await;
            (active == engine).then_some(())
        })
        .await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_engine_of_the_majority_becomes_active_in_both_directions() {
        let mut cluster = start().await;
        restart(&mut cluster, 0, 2).await;
        // This result is equal on all engines, so only a scrub finds the different value.
        let sql = "INSERT INTO t SELECT unixepoch() AS engine_dependent";
        cluster.nodes[1].execute(sql, ()).await.unwrap();
        let value = "SELECT v FROM t WHERE rowid = 1";
        let read =
            async |node: &Node| integer(&query(node, value, Consistency::Strong).await.unwrap());
        let acknowledged = read(&cluster.nodes[1]).await;
        assert_ne!(read(&cluster.nodes[0]).await, acknowledged);
        restart(&mut cluster, 1, 2).await;
        eventually("the repair of n1", || async {
            let rows = query(&cluster.nodes[0], value, Consistency::None).await.ok()?;
            (integer(&rows) == acknowledged).then_some(())
        })
        .await;
        wait_for_switch(&cluster, 2).await;
        restart(&mut cluster, 0, 1).await;
        wait_for_switch(&cluster, 1).await;
        cluster.close().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_full_stop_upgrade_includes_a_member_that_was_behind() {
        let mut cluster = start().await;
        cluster.nodes[2].close().await.unwrap();
        for _ in 0..3 {
            assert_eq!(active_engine(&cluster.nodes[0]).await, 1);
        }
        for node in &cluster.nodes[..2] {
            node.close().await.unwrap();
        }
        let configs = [0, 1, 2].map(|i| cluster.config(i).pretended_engine(2));
        cluster.nodes = try_join_all(configs.map(Node::open)).await.unwrap();
        assert_eq!(active_engine(&cluster.nodes[0]).await, 2);
        settle(&cluster).await;
        cluster.close().await;
    }
}
