//! Which connections and requests a member accepts from a device.

use std::time::{Duration, Instant};

use bytes::Bytes;
use quorumlite_base::testing::free_address;
use quorumlite_cluster::codec;
use quorumlite_cluster::proto;
use quorumlite_cluster::proto::Method;
use quorumlite_pages::proto::FetchRequest;
use quorumlite_transport::{Lane, Token};

use super::{Caller, code, command, request, with_id};
use crate::Rights;
use crate::tests::{TEST_TIMEOUT, close, cluster, member};

/// The least rights that allow `method`. There is no wildcard, so that a new method must be added.
fn required(method: Method) -> Option<Rights> {
    use Method::*;
    match method {
        Follow | FetchView | FetchDatabase | FindOutboxPositions | ReadIndex | Acknowledge => {
            Some(Rights::Read)
        }
        Execute => Some(Rights::Write),
        // A device sends only the command that resolves a request ID.
        Command | CommitPages | LeaseDatabases => None,
        Append | Vote | Transfer | Ping | ReadLease => None,
        ReportPath | ProbePath | CompareFiles | ExchangeDisputes => None,
        InstallSnapshot | FetchSystemDatabase => None,
        Join | JoinVia | RemoveMember | TransferLeadership | ListMembers => None,
        Promote | Demote | KeepVoters | ResetClock => None,
    }
}

/// A request that succeeds if it is allowed.
fn body(method: Option<Method>) -> Bytes {
    let write = command(&["INSERT INTO t VALUES (1)".into()]);
    let timeout_ms = 30_000;
    match method {
        Some(Method::ReadIndex) => codec::encode(&proto::BarrierRequest { timeout_ms }),
        Some(Method::Execute) => request(vec![write]),
        Some(Method::Acknowledge) => {
            codec::encode(&proto::AcknowledgeRequest { index: 1, read_lease: 0, timeout_ms })
        }
        Some(Method::FetchDatabase) => {
            codec::encode(&FetchRequest { database: "main".into(), ..Default::default() })
        }
        Some(Method::FindOutboxPositions) => {
            codec::encode(&proto::OutboxPositions { database: "main".into(), ..Default::default() })
        }
        _ => Bytes::new(),
    }
}

fn edited(token: &str, edit: impl FnOnce(&mut Token)) -> String {
    let mut token = token.parse().unwrap();
    edit(&mut token);
    token.encode()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_request_type_against_every_kind_of_token() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = cluster(dir.path()).await;
    let other = member(dir.path(), "other", &free_address(), &[]).await;
    // The follower issues the tokens and relays the requests.
    let leader = &nodes[0];
    let follower = &nodes[1];
    let issue = async |name, rights| follower.issue_token(name, rights, None, None).await.unwrap();
    let brief = Some(Duration::from_micros(1));
    let replaced = issue("write", Rights::Write).await;
    let read = issue("read", Rights::Read).await;
    let write = issue("write", Rights::Write).await;
    let kinds = [
        ("read", read.clone(), Some(Rights::Read)),
        ("write", write.clone(), Some(Rights::Write)),
        ("edited rights", edited(&read, |t| t.rights = Rights::Write), Some(Rights::Read)),
        ("edited name", edited(&read, |t| t.credential.name = "write".into()), None),
        (
            "hash as key",
            edited(&write, |t| t.credential.key = t.credential.key_hash().into()),
            None,
        ),
        ("no key", edited(&write, |t| t.credential.key.clear()), None),
        ("replaced", replaced, None),
        ("revoked", issue("revoked", Rights::Write).await, None),
        (
            "expired",
            follower.issue_token("expired", Rights::Write, brief, None).await.unwrap(),
            None,
        ),
        (
            "other cluster",
            other.issue_token("write", Rights::Write, None, None).await.unwrap(),
            None,
        ),
    ];
    follower.revoke_token("revoked").await.unwrap();
    follower.execute("CREATE TABLE t(a)", ()).await.unwrap();
    assert_eq!(follower.tokens().await.unwrap().len(), 3);

    let known = (1..4096).filter_map(|number| Method::try_from(number).ok());
    let methods: Vec<_> = known.map(Some).chain([None]).collect();
    for node in [leader, follower] {
        for (kind, token, rights) in &kinds {
            let caller = Caller::new(node, token);
            for &method in &methods {
                let expected = match (rights, method.and_then(required)) {
                    (None, _) if *kind == "other cluster" => "FORBIDDEN_CLUSTER",
                    (None, _) => "FORBIDDEN_TOKEN",
                    (Some(Rights::Write), Some(_)) | (Some(_), Some(Rights::Read)) => "ok",
                    (Some(_), _) => "FORBIDDEN_RIGHTS",
                };
                let number = method.map_or(u32::MAX, |method| method as u32);
                let answer = caller.call(number, body(method)).await;
                assert_eq!(code(answer), expected, "{kind}: {method:?}");
            }
        }
        for lane in [Lane::Control, Lane::Data, Lane::Bulk] {
            let caller = Caller { lane, ..Caller::new(node, &write) };
            assert_eq!(caller.execute(command(&[])).await, "FORBIDDEN_PEER");
        }
    }
    // The follower still reaches the real `n1`.
    assert_eq!(follower.execute("DELETE FROM t", ()).await.unwrap().rows_affected, 2);
    other.close().await.unwrap();
    close(nodes).await;
}

async fn disconnected(caller: &Caller) {
    let began = Instant::now();
    while caller.is_connected() {
        assert!(began.elapsed() < TEST_TIMEOUT);
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_has_few_connections_and_client_ids() {
    let dir = tempfile::tempdir().unwrap();
    let node = member(dir.path(), "n1", &free_address(), &[]).await;
    let token = node.issue_token("till", Rights::Write, None, None).await.unwrap();
    let callers = [(); 9].map(|()| Caller::new(&node, &token));
    let from = |client| with_id(command(&["SELECT 1".into()]), |id| id.client_low = client);
    for caller in &callers {
        assert_eq!(caller.execute(from(0)).await, "ok");
    }
    disconnected(&callers[0]).await;
    assert!(callers[1..].iter().all(Caller::is_connected));

    let flood = request((0..=128).map(from).collect());
    let answer = callers[1].call(Method::Execute as u32, flood).await;
    assert_eq!(code(answer), "BUSY_LIMIT");
    assert_eq!(callers[1].execute(from(0)).await, "ok");
    node.close().await.unwrap();
}
