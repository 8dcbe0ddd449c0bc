//! What the polls of a device can put into its record, and into that of another.

use std::time::Duration;

use quorumlite_system::proto::{Command, NamedSighting, Sighting, Sightings, View};
use quorumlite_system::{Action, SIGHTINGS_FEATURE_VERSION};

use super::*;
use crate::{Config, Rights, TokenInfo};

fn config(dir: &std::path::Path) -> Config {
    Config::new(dir).listen("127.0.0.1:0").secret("the secret of the members").timeout(TEST_TIMEOUT)
}

async fn device(member: &Node, name: &str) -> Caller {
    Caller::new(member, &member.issue_token(name, Rights::Write, None, None).await.unwrap())
}

async fn poll(device: &Caller, applied: Option<proto::LogId>, label: &str) {
    let label = Some(label.to_owned());
    let request = proto::FollowRequest { applied, label, ..Default::default() };
    device.call(Method::Follow as u32, codec::encode(&request)).await.unwrap();
}

async fn seen(member: &Node, name: &str) -> TokenInfo {
    let wait = async {
        loop {
            let mut all = member.tokens().await.unwrap().into_iter();
            match all.find(|token| token.name == name && token.last_seen_at_ms.is_some()) {
                Some(token) => return token,
                None => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, wait).await.unwrap()
}

fn report(name: &str, seen_us: i64) -> Action {
    let sighting = Some(Sighting { seen_us, lag: 1, label: None });
    let devices = vec![NamedSighting { name: name.to_owned(), sighting }];
    Action::RecordSightings(Sightings { devices })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_device_reports_only_its_own_lag_and_a_valid_label() {
    let dir = tempfile::tempdir().unwrap();
    let member = Node::open(config(dir.path())).await.unwrap();
    member.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let ann = device(&member, "ann").await;
    let bob = device(&member, "bob").await;

    let id = Some(RequestId::new(1, 1, 0));
    let command = Some(Command { id, action: Some(report("bob", 1)), ..Command::default() });
    let request = proto::CommandRequest { command, timeout_ms: 30_000, read_lease: 0 };
    let answer = ann.call(Method::Command as u32, codec::encode(&request)).await;
    assert_eq!(code(answer), "FORBIDDEN_RIGHTS");

    let view = ann.call(Method::FetchView as u32, Bytes::new()).await.unwrap();
    let position = codec::decode::<View>(view, "a view").unwrap().applied.unwrap().position;
    let applied = position.map(|at| proto::LogId { term: at.term, index: at.index });
    for _ in 0..3 {
        member.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
        member.issue_token("carl", Rights::Read, None, None).await.unwrap();
    }
    poll(&ann, applied, "two\nlines").await;
    let listed = seen(&member, "ann").await;
    assert_eq!((listed.lag, listed.label), (Some(3), None));
    assert_eq!(member.tokens().await.unwrap()[1].last_seen_at_ms, None);

    poll(&bob, None, &"x".repeat(129)).await;
    let listed = seen(&member, "bob").await;
    assert!(listed.lag > Some(3) && listed.label.is_none(), "{listed:?}");
    member.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_logs_a_poll_once_however_many_members_report_it() {
    let dir = tempfile::tempdir().unwrap();
    let member = Node::open(config(dir.path())).await.unwrap();
    member.issue_token("ann", Rights::Read, None, None).await.unwrap();
    let core = member.core_for_test();
    let before = core.consensus.last_log_index();
    let action = report("ann", core.consensus.log_time_us());
    let deadline = std::time::Instant::now() + TEST_TIMEOUT;
    let reports = (0..5).map(|_| core.writes.command(action.clone(), Default::default(), deadline));
    futures_util::future::try_join_all(reports).await.unwrap();
    assert_eq!(core.consensus.last_log_index(), before + 1);
    member.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_poll_is_logged_until_all_members_can_apply_that() {
    let dir = tempfile::tempdir().unwrap();
    let older = SIGHTINGS_FEATURE_VERSION - 1;
    let old = config(dir.path()).pretended_feature_versions(older..=older);
    let member = Node::open(old).await.unwrap();
    let ann = device(&member, "ann").await;
    let before = member.core_for_test().consensus.last_log_index();
    poll(&ann, None, "1.0").await;
    // Longer than the pause before a batch.
    tokio::time::sleep(Duration::from_millis(2500)).await;
    assert_eq!(member.core_for_test().consensus.last_log_index(), before);
    member.close().await.unwrap();
}
