//! Late, duplicate and slow membership changes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::testing::free_address;
use quorumlite_cluster::proto;
use quorumlite_cluster::proto::Method;
use quorumlite_consensus::{MemberChange, MemberEntry, MemberInfo, codec};
#[cfg(feature = "dns-srv")]
use quorumlite_transport::srv::test_server as srv;
use quorumlite_transport::{Build, ClusterId, Handler, Local, Peer, Security, Server, Tls};

use super::{SECRET, TEST_TIMEOUT, close, cluster, member};
#[cfg(feature = "dns-srv")]
use crate::Config;
use crate::{Node, Role, VoterPolicy};

/// A peer that answers handshakes and pings but accepts no entries.
struct StalledPeer {
    node_id: String,
    cluster: ClusterId,
    build: Build,
    instance: Vec<u8>,
}

impl Local for StalledPeer {
    fn node_id(&self) -> String {
        self.node_id.clone()
    }

    fn cluster_id(&self) -> Option<ClusterId> {
        Some(self.cluster)
    }

    fn build(&self) -> Build {
        self.build.clone()
    }
}

impl Handler for StalledPeer {
    fn handle(&self, _: &Peer, method: u32, _: Bytes) -> BoxFuture<'static, Result<Bytes>> {
        let instance = self.instance.clone();
        Box::pin(async move {
            if method == Method::Ping as u32 {
                return Ok(codec::encode(&proto::PingResponse { instance, ..Default::default() }));
            }
            Err(Error::new(ErrorCode::NotReady, "it takes nothing in"))
        })
    }
}

/// A peer called `node_id` that never catches up, and its request to join the cluster of `of`.
async fn stalled_peer(of: &Node, node_id: &str) -> (Server, proto::JoinRequest) {
    let core = of.core_for_test();
    let cluster =
        u128::from_str_radix(&core.replica.identity.cluster_hex(), 16).unwrap().to_be_bytes();
    let instance = b"an open node    ".to_vec();
    let node_id = node_id.to_owned();
    let build = core.replica.identity.build();
    let stalled_peer =
        Arc::new(StalledPeer { node_id, cluster, build, instance: instance.clone() });
    let address = free_address();
    let tls = Tls::from_config(&Security::Secret(SECRET.to_owned(), Vec::new())).unwrap();
    let server =
        Server::bind(&address, tls, stalled_peer.clone(), stalled_peer.clone()).await.unwrap();
    let request = proto::JoinRequest {
        node_id: stalled_peer.node_id.clone(),
        address,
        timeout_ms: TEST_TIMEOUT.as_millis() as u64,
        instance,
        directory: vec![7; 16],
        ..Default::default()
    };
    (server, request)
}

fn names(node: &Node) -> Vec<String> {
    node.status().unwrap().members.into_iter().map(|m| m.node_id).collect()
}

async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < TEST_TIMEOUT, "{what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn others_join_and_leave_while_one_catches_up() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let (server, request) = stalled_peer(&nodes[0], "n4").await;
    let leader = nodes[0].core_for_test().clone();
    let joining = tokio::spawn(async move {
        leader.membership.join_on_leader(request, Instant::now() + TEST_TIMEOUT).await
    });
    until("it is let in", || names(&nodes[0]).contains(&"n4".to_owned())).await;
    let first = nodes[0].status().unwrap().address.unwrap();
    let five = member(dir.path(), "n5", &free_address(), &[&first]).await;
    nodes[0].remove_member("n3", false, None).await.unwrap();
    assert_eq!(names(&nodes[0]), ["n1", "n2", "n4", "n5"]);
    assert!(!joining.is_finished(), "it still catches up");
    // A node that is removed while joining does not rejoin by itself.
    nodes[0].remove_member("n4", false, None).await.unwrap();
    let refused = joining.await.unwrap().unwrap_err();
    assert_eq!(refused.code().as_str(), "FORBIDDEN_REMOVED");
    assert_eq!(names(&nodes[0]), ["n1", "n2", "n5"]);
    server.shutdown().await;
    five.close().await.unwrap();
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_replacement_request_does_not_remove_a_new_member() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let directory = nodes[2].core_for_test().consensus.directory_id().to_vec();
    let (server, request) = stalled_peer(&nodes[0], "n3").await;
    let leader = nodes[0].core_for_test();
    let make_way = async |directory: &[u8], replaces: Option<&[u8]>| {
        let request = proto::JoinRequest {
            prepare: true,
            directory: directory.to_vec(),
            replaces: replaces.map(<[u8]>::to_vec),
            ..request.clone()
        };
        leader.membership.join_on_leader(request, Instant::now() + TEST_TIMEOUT).await
    };
    // A request that the member itself sent before it joined.
    let listed = make_way(&directory, Some(&directory)).await.unwrap().listed.unwrap();
    assert!(listed.directory == directory && listed.votes);
    // It is alive.
    let refused = make_way(&request.directory, Some(&directory)).await.unwrap_err();
    assert_eq!(refused.code().as_str(), "CONFIG_INVALID");
    nodes[2].close().await.unwrap();
    // A request from another directory to replace one that is already gone.
    for replaces in [None, Some(&[1; 16][..])] {
        let listed = make_way(&request.directory, replaces).await.unwrap().listed.unwrap();
        assert_eq!(listed.directory, directory);
        assert_eq!(names(&nodes[0]).len(), 3);
    }
    // A join request does not replace the member either.
    let refused =
        leader.membership.join_on_leader(request.clone(), Instant::now() + TEST_TIMEOUT).await;
    assert_eq!(refused.unwrap_err().code().as_str(), "MEMBER_REPLACED");
    // A request that names the current directory removes it.
    assert_eq!(make_way(&request.directory, Some(&directory)).await.unwrap().listed, None);
    assert_eq!(names(&nodes[0]), ["n1", "n2"]);
    server.shutdown().await;
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn removal_is_idempotent() {
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = cluster(dir.path()).await;
    let removal = proto::MemberRequest {
        node_id: "n3".to_owned(),
        timeout_ms: TEST_TIMEOUT.as_millis() as u64,
        directory: nodes[2].core_for_test().consensus.directory_id().to_vec(),
        force: false,
    };
    let leader = nodes[0].core_for_test().clone();
    for _ in 0..2 {
        leader.membership.handle_change(Method::RemoveMember, &removal).await.unwrap();
        assert_eq!(names(&nodes[0]), ["n1", "n2"]);
    }
    let address = nodes[2].status().unwrap().address.unwrap();
    nodes[2].close().await.unwrap();
    std::fs::remove_dir_all(dir.path().join("n3")).unwrap();
    let first = nodes[0].status().unwrap().address.unwrap();
    nodes[2] = member(dir.path(), "n3", &address, &[&first]).await;
    leader.membership.handle_change(Method::RemoveMember, &removal).await.unwrap();
    assert_eq!(names(&nodes[0]), ["n1", "n2", "n3"]);
    for method in [Method::Promote, Method::Demote] {
        let refused = leader.membership.handle_change(method, &removal).await.unwrap_err();
        assert_eq!(refused.code().as_str(), "CONFIG_MEMBER");
    }
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_removal_completes_as_a_removal() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let consensus = &nodes[0].core_for_test().consensus;
    drop(consensus.membership.begin_change(MemberChange::Remove("n3".to_owned())).await);
    until("it is removed", || names(&nodes[0]) == ["n1", "n2"]).await;
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_diverged_node_cannot_rejoin() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let (server, request) = stalled_peer(&nodes[0], "n4").await;
    let status = nodes[0].status().unwrap();
    for (term, index) in [(status.term + 1, 2), (status.term, status.last_log_index + 1000)] {
        let applied = Some(proto::LogId { term, index });
        let request = proto::JoinRequest { applied, ..request.clone() };
        let leader = nodes[0].core_for_test();
        let refused = leader
            .membership
            .join_on_leader(request, Instant::now() + TEST_TIMEOUT)
            .await
            .unwrap_err();
        assert_eq!(refused.code().as_str(), "CORRUPTION_HISTORY");
        assert_eq!(names(&nodes[0]).len(), 3);
    }
    server.shutdown().await;
    close(nodes).await;
}

/// The fields come from a newer version, which may lead next.
#[tokio::test(flavor = "multi_thread")]
async fn membership_changes_preserve_unknown_fields() {
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = cluster(dir.path()).await;
    let core = nodes[0].core_for_test().clone();
    let consensus = &core.consensus;
    let seen = consensus.membership.current_membership().await.unwrap();
    let said = |id: &str| format!("of {id}, in words that are unknown here").into_bytes();
    let say = |m: MemberEntry| {
        let info = MemberInfo { later: said(&m.node_id), ..m.info };
        MemberChange::Set(m.node_id, info)
    };
    let changes = seen.members().into_iter().map(say).collect();
    consensus
        .membership
        .change_members(&seen, changes)
        .await
        .unwrap()
        .expect("nobody else changes it");

    nodes[0].demote("n2", false, None).await.unwrap();
    nodes[0].promote("n2", None).await.unwrap();
    nodes[0].keep_voters(Some(VoterPolicy::new(3)), None).await.unwrap();
    nodes[0].keep_voters(None, None).await.unwrap();
    let first = nodes[0].status().unwrap().address.unwrap();
    nodes[2].close().await.unwrap();
    nodes[2] = member(dir.path(), "n3", &free_address(), &[&first]).await;
    drop(consensus.membership.begin_change(MemberChange::Demote("n3".to_owned())).await);
    let wait_until_learner = || nodes[0].status().unwrap().members[2].role == Role::Learner;
    until("it is completed", wait_until_learner).await;
    for m in consensus.membership.members() {
        assert_eq!(m.info.later, said(&m.node_id), "{m:?}");
    }
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_is_not_transferred_to_a_lagging_voter() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    nodes[2].close().await.unwrap();
    nodes[0].execute("CREATE TABLE t(a)", ()).await.unwrap();
    let consensus = &nodes[0].core_for_test().consensus;
    let refused = consensus.leadership.transfer_leadership("n3").await.unwrap_err();
    assert_eq!(refused.code().as_str(), "CONFIG_QUORUM");
    // The leader still accepts writes.
    let term = nodes[0].status().unwrap().term;
    nodes[0].execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    assert_eq!(nodes[0].status().unwrap().term, term);
    close(nodes).await;
}

/// One name resolves to all nodes, some of which are down.
#[cfg(feature = "dns-srv")]
#[tokio::test(flavor = "multi_thread")]
async fn a_node_joins_through_the_srv_records_of_a_service() {
    let dir = tempfile::tempdir().unwrap();
    let [first, second, nobody] = [free_address(), free_address(), free_address()];
    let port = |address: &str| address.rsplit_once(':').unwrap().1.parse::<u16>().unwrap();
    let listed = [port(&nobody), port(&second), port(&first)].map(|port| ("localhost", port));
    srv::serve("_quorumlite._tcp.example.com", &listed).await;
    let one = member(dir.path(), "n1", &first, &[]).await;
    let two = member(dir.path(), "n2", &second, &["_quorumlite._tcp.example.com"]).await;
    assert_eq!(names(&two), ["n1", "n2"]);

    // A name that gets no response does not delay the others.
    let asked = vec!["_silent._tcp.example.com".to_string(), first.clone()];
    let greeted = two.core_for_test().peers.handshake_all(asked).await;
    assert!(greeted.iter().any(|(address, hello)| *address == first && hello.is_ok()));

    let unknown = Config::new(dir.path().join("n3")).listen(free_address()).secret(SECRET);
    let unknown = unknown.join(["_other._tcp.example.com"]).start_timeout(Duration::from_secs(2));
    let error = Node::open(unknown.clone()).await.unwrap_err();
    assert_eq!(error.code().as_str(), "JOIN_FAILED");
    assert!(error.message().contains("no SRV records"), "{error}");
    // Bootstrapping needs an explicit list of peers.
    let peers = unknown.join([""; 0]).peers(["_quorumlite._tcp.example.com"]);
    assert_eq!(Node::open(peers).await.unwrap_err().code().as_str(), "CONFIG_INVALID");
    for node in [one, two] {
        node.close().await.unwrap();
    }
}
