//! Requests to install a snapshot.

use quorumlite_cluster::proto;
use quorumlite_consensus::codec;
use quorumlite_transport::{Build, Lane, Peer};

use super::{close, cluster};

/// A joining node fetches its first snapshot before it announces an address, and still uses that
/// connection when it leads.
#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_is_fetched_from_a_leader_whose_handshake_had_no_address() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let min_index = nodes[0].execute("CREATE TABLE t(a)", ()).await.unwrap().index;
    let term = nodes[0].status().unwrap().term;
    let address = nodes[0].core_for_test().replica.address().unwrap().to_owned();
    let leader = Peer {
        node_id: "n1".to_owned(),
        cluster_id: None,
        version: 0,
        lane: Lane::Bulk,
        build: Build::default(),
        address: None,
        instance: Vec::new(),
        peers_digest: None,
        expects: None,
        leads: false,
        device: None,
    };

    let vote = Some(proto::Vote { term, node_id: leader.node_id.clone(), committed: true });
    let request = proto::InstallSnapshotRequest { vote, min_index, address, ..Default::default() };
    let follower = &nodes[1].core_for_test().consensus;
    follower.install_from_leader(&leader, codec::encode(&request)).await.unwrap();
    close(nodes).await;
}
