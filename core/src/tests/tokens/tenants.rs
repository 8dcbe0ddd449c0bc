//! What a token for one database gets of another. The answers are searched after their decryption.

use bytes::Bytes;
use quorumlite_base::testing::free_address;
use quorumlite_cluster::codec;
use quorumlite_cluster::proto::{self, Method};
use quorumlite_pages::proto::FetchRequest;
use quorumlite_system::proto::View;

use super::{Caller, code, command};
use crate::tests::member;
use crate::{FeedOptions, Node, Rights, WriteOptions};

/// It is in the name, the rows, the feed, the key, the lock and the token of the other tenant.
const MARKER: &str = "of-bob";
const OWN: &str = "users/ann";
const OTHER: &str = "users/of-bob";

fn contains(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}

async fn write_as_other_tenant(node: &Node, round: u32) {
    let other = node.database(OTHER).await.unwrap().node();
    let name = format!("{MARKER}-{round}");
    let options = WriteOptions { key: Some(name.clone()), ..Default::default() };
    other
        .execute_with("INSERT INTO t VALUES ('of-bob') RETURNING a".into(), options)
        .await
        .unwrap();
    other.create_feed(&name, FeedOptions::default()).await.unwrap();
    other.issue_token(&name, Rights::Write, None, None).await.unwrap();
    other.lock(&name, Default::default()).await.unwrap().release().await.unwrap();
    node.execute(format!("CREATE TABLE \"{name}\"(a)"), ()).await.unwrap();
}

fn execute(database: &str, sql: &str) -> Bytes {
    let writes = vec![command(&[sql.into()])];
    let database = database.to_owned();
    codec::encode(&proto::ExecuteRequest {
        writes,
        database,
        timeout_ms: 30_000,
        run_ms: 30_000,
        read_lease: 0,
    })
}

fn fetch(database: &str) -> Bytes {
    codec::encode(&FetchRequest { database: database.to_owned(), ..Default::default() })
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_reveals_or_changes_another_database() {
    let dir = tempfile::tempdir().unwrap();
    let node = member(dir.path(), "n1", &free_address(), &[]).await;
    for name in [OWN, OTHER] {
        node.create_database(name, None)
            .await
            .unwrap()
            .execute("CREATE TABLE t(a)", ())
            .await
            .unwrap();
    }
    let own = node.database(OWN).await.unwrap().node();
    let device =
        Caller::new(&node, &own.issue_token("phone", Rights::Write, None, None).await.unwrap());
    let ask = async |method: Method, body| {
        let answer = device.call(method as u32, body).await;
        let bytes = answer.clone().unwrap_or_else(|error| format!("{error:?}").into());
        assert!(!contains(&bytes, MARKER), "{method:?}: {bytes:?}");
        answer
    };
    write_as_other_tenant(&node, 1).await;

    // The requests of an honest device return its own rows.
    let view: View =
        codec::decode(ask(Method::FetchView, Bytes::new()).await.unwrap(), "").unwrap();
    assert_eq!(Vec::from_iter(view.catalog.iter().map(|entry| &*entry.name)), [OWN]);
    let start =
        view.applied.unwrap().position.map(|id| proto::LogId { term: id.term, index: id.index });
    write_as_other_tenant(&node, 2).await;
    ask(Method::Execute, execute(OWN, "INSERT INTO t VALUES ('of-ann')")).await.unwrap();
    write_as_other_tenant(&node, 3).await;
    let follow = |applied| {
        codec::encode(&proto::FollowRequest { applied, wait_ms: 1, ..Default::default() })
    };
    assert!(contains(&ask(Method::Follow, follow(start)).await.unwrap(), "of-ann"));
    assert!(contains(&ask(Method::FetchDatabase, fetch(OWN)).await.unwrap(), "of-ann"));

    let before = node.content_hash().await.unwrap();
    for index in 0..=before.index {
        let _ = ask(Method::Follow, follow(start.map(|id| proto::LogId { index, ..id }))).await;
    }
    // A refusal may repeat the name that the device has sent, and is the same if that does not
    // exist.
    for name in [OTHER, "users/nobody", "main", "", "users/*", "users/ann/../of-bob", "USERS/ANN"] {
        let bodies = [fetch(name), execute(name, "INSERT INTO t VALUES (1)")];
        for (method, body) in [Method::FetchDatabase, Method::Execute].into_iter().zip(bodies) {
            assert_eq!(
                code(device.call(method as u32, body).await),
                "FORBIDDEN_DATABASE",
                "{name}"
            );
        }
    }
    // Every type of request, with an empty body and with those that name another database.
    for method in (1..4096).filter_map(|number| Method::try_from(number).ok()) {
        for body in [Bytes::new(), fetch("main"), execute("main", "SELECT * FROM sqlite_schema")] {
            let _ = ask(method, body).await;
        }
    }
    let file = node
        .database(OTHER)
        .await
        .unwrap()
        .query("SELECT file FROM pragma_database_list", ())
        .await;
    let (file,): (String,) = file.unwrap().deserialize().unwrap().remove(0);
    for sql in [format!("ATTACH '{file}' AS other"), format!("VACUUM INTO '{file}.copy'")] {
        let answer = device.call(Method::Execute as u32, execute(OWN, &sql)).await;
        let results = answer.and_then(|body| {
            quorumlite_cluster::group_from_proto(codec::decode(body, "")?)?.remove(0)
        });
        assert_ne!(code(results), "ok", "{sql}");
    }
    assert!(!std::path::Path::new(&format!("{file}.copy")).exists());
    assert_eq!(node.content_hash().await.unwrap().hash, before.hash);
    node.close().await.unwrap();
}
