//! Webhooks, delivered to a real server.

mod receiver;

use std::time::Duration;

use quorumlite::host::{LogRecord, start_logging};
use quorumlite::{
    Backups, Config, Database, FeedInfo, FeedOptions, Node, Restore, Webhook, WebhookFormat,
};
use serde_json::{Value, json};

use self::receiver::{Receiver, Request};
use crate::support::authority::Authority;
use crate::support::subprocess::ran_in_subprocess;
use crate::support::{Cluster, eventually};

const KEY: &str = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3";
const TABLE: &str = "CREATE TABLE t(id INTEGER PRIMARY KEY, v)";
const INSERT: &str = "INSERT INTO t DEFAULT VALUES";

fn with_credential(config: Config) -> Config {
    config.credentials([("shop".to_owned(), format!("whsec_{KEY}"))].into())
}

fn options(url: &str, format: WebhookFormat) -> FeedOptions {
    let webhook = Webhook { url: url.to_owned(), credential: Some("shop".to_owned()), format };
    FeedOptions { webhook: Some(webhook), ..FeedOptions::default() }
}

async fn run(node: &Database, sql: &str) {
    node.execute(sql, ()).await.unwrap();
}

async fn subscribe(node: &Node, receiver: &Receiver) {
    node.create_feed("orders", options(&receiver.url, WebhookFormat::Rqlite)).await.unwrap();
}

async fn open(config: Config, receiver: &Receiver) -> Node {
    let node = Node::open(config).await.unwrap();
    run(&node, TABLE).await;
    subscribe(&node, receiver).await;
    node
}

async fn feed_when(node: &Node, condition: fn(&FeedInfo) -> bool) -> FeedInfo {
    eventually("a state of the feed", || async {
        node.status().unwrap().feeds.pop().filter(condition)
    })
    .await
}

async fn error(node: &Node) -> String {
    feed_when(node, |feed| feed.error.is_some()).await.error.unwrap()
}

fn rowids(request: &Request) -> Vec<i64> {
    let body = request.json();
    let commits = body["payload"].as_array().unwrap();
    let events = commits.iter().flat_map(|commit| commit["events"].as_array().unwrap());
    events.filter_map(|event| event["new_row_id"].as_i64()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn rqlite_format() {
    let mut receiver = Receiver::start(None);
    let node = open(with_credential(Config::new(":memory:")), &receiver).await;
    let old = json!({"id": 1, "v": "AP8="});
    let new = json!({"id": 1, "v": "\"\n"});
    for (sql, event) in [
        (
            "INSERT INTO t VALUES (1, x'00ff')",
            json!({"op": "INSERT", "table": "t", "new_row_id": 1, "after": old}),
        ),
        (
            "UPDATE t SET v = char(34, 10)",
            json!({"op": "UPDATE", "table": "t", "old_row_id": 1, "new_row_id": 1, "before": old, "after": new}),
        ),
        ("DELETE FROM t", json!({"op": "DELETE", "table": "t", "old_row_id": 1, "before": new})),
    ] {
        let index = node.execute(sql, ()).await.unwrap().index;
        let body = receiver.answer(201).await.json();
        assert_eq!(body["service_id"], "orders");
        assert_eq!(body["payload"][0]["log_index"], index);
        assert_eq!(body["payload"][0]["events"], json!([event]));
    }
    for value in ["9e999", "-9e999", "1.0", "9223372036854775807", "null"] {
        run(&node, &format!("INSERT INTO t(v) VALUES ({value})")).await;
        let body = receiver.answer(204).await.body;
        assert!(body.contains(&format!("\"v\":{value}}}")), "{body}");
    }
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn debezium_format() {
    let mut receiver = Receiver::start(None);
    let node = Node::open(with_credential(Config::new(":memory:"))).await.unwrap();
    run(&node, TABLE).await;
    run(&node, "INSERT INTO t VALUES (1, 0)").await;
    let options = FeedOptions { snapshot: true, ..options(&receiver.url, WebhookFormat::Debezium) };
    node.create_feed("orders", options).await.unwrap();
    let mut receive = async || receiver.answer(200).await.json().as_array().unwrap().clone();
    let summary = |event: &Value| json!([event["op"], event["before"], event["after"]]);
    let row = |id: i64, v: i64| json!({"id": id, "v": v});
    assert_eq!(summary(receive().await.last().unwrap()), json!(["r", null, row(1, 0)]));

    run(&node, "UPDATE t SET v = 5").await;
    assert_eq!(summary(&receive().await[0]), json!(["u", row(1, 0), row(1, 5)]));

    run(&node, "UPDATE t SET id = 2").await;
    let events = receive().await;
    assert_eq!(summary(&events[0]), json!(["d", row(1, 5), null]));
    assert_eq!(summary(&events[1]), json!(["c", null, row(2, 5)]));
    assert_eq!(events[1]["transaction"]["total_order"], 2);
    assert_eq!(events[1]["source"]["table"], "t");

    run(&node, "CREATE TABLE u(a)").await;
    assert_eq!(receive().await[0]["message"]["prefix"], "schema");
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_feed_of_several_databases_names_them() {
    for (format, field) in [
        (WebhookFormat::Rqlite, "/payload/0/database"),
        (WebhookFormat::Debezium, "/0/source/database"),
    ] {
        let mut receiver = Receiver::start(None);
        let node = Node::open(with_credential(Config::new(":memory:"))).await.unwrap();
        let databases = Some(vec!["users/*".into()]);
        let options = FeedOptions { databases, ..options(&receiver.url, format) };
        node.create_feed("orders", options).await.unwrap();
        run(&node.create_database("users/ann", None).await.unwrap(), TABLE).await;
        assert_eq!(receiver.answer(200).await.json().pointer(field).unwrap(), "users/ann");
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn retries_are_identical_and_reveal_no_secret() {
    if ran_in_subprocess("webhooks::retries_are_identical_and_reveal_no_secret") {
        return;
    }
    let (sink, records) = std::sync::mpsc::channel::<Vec<LogRecord>>();
    start_logging("debug", move |batch| drop(sink.send(batch))).unwrap();
    let mut receiver = Receiver::start(None);
    let config = with_credential(Config::new(":memory:"));
    let node = open(config.clone(), &receiver).await;
    run(&node, INSERT).await;
    let first = receiver.answer(500).await;
    assert!(first.headers["webhook-signature"].starts_with("v1,"));
    assert!(error(&node).await.contains("500"));
    let mut output = format!("{config:?} {:?}", node.status().unwrap());
    run(&node, INSERT).await;
    run(&node, INSERT).await;
    for status in [302, 204] {
        let retry = receiver.answer(status).await;
        assert_eq!((retry.id(), &retry.body), (first.id(), &first.body));
    }
    assert_eq!(rowids(&receiver.answer(200).await), [2, 3]);
    feed_when(&node, |feed| feed.lag == 0 && feed.error.is_none()).await;
    node.close().await.unwrap();

    start_logging("off", drop).unwrap();
    output.extend(records.iter().map(|batch| format!("{batch:?}")));
    assert!(output.contains("webhook delivery failed"));
    assert!(!output.contains(KEY));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_repeats_the_batch_although_the_feed_has_grown() {
    let mut receiver = Receiver::start(None);
    let cluster = Cluster::start_with(with_credential).await;
    let leader = &cluster.nodes[cluster.leader().await];
    run(leader, TABLE).await;
    subscribe(leader, &receiver).await;
    run(leader, INSERT).await;
    let (first, _unanswered) = receiver.receive().await;
    run(leader, INSERT).await;
    leader.close().await.unwrap();
    let retry = receiver.answer(200).await;
    assert_eq!((retry.id(), &retry.body), (first.id(), &first.body));
    assert_eq!(rowids(&receiver.answer(200).await), [2]);
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_transaction_arrives_in_several_requests() {
    let mut receiver = Receiver::start(None);
    let node = open(with_credential(Config::new(":memory:")), &receiver).await;
    let rows = ["(randomblob(100000))"; 10].join(",");
    run(&node, &format!("INSERT INTO t(v) VALUES {rows}")).await;
    let mut received = rowids(&receiver.answer(200).await);
    assert!(received.len() < 10);
    while received.len() < 10 {
        received.extend(rowids(&receiver.answer(200).await));
    }
    assert_eq!(received, Vec::from_iter(1..=10_i64));
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn https_needs_the_authority_the_client_certificate_and_the_credential() {
    let authority = Authority::new("shop");
    let mut receiver = Receiver::start(Some(&authority));
    let [cert, key] = authority.sign("client");
    let anonymous = Config::new(":memory:").webhook_ca(authority.ca());
    let unsigned = anonymous.clone().webhook_cert(cert).webhook_key(key);
    let complete = with_credential(unsigned.clone());
    let other = Authority::new("other");
    for (config, expected) in [
        (complete.clone().webhook_ca(other.ca()), "UnknownIssuer"),
        (with_credential(anonymous), "error sending request"),
        (unsigned, "without the credential \"shop\""),
    ] {
        let node = open(config, &receiver).await;
        run(&node, INSERT).await;
        let error = error(&node).await;
        assert!(error.contains(expected) && receiver.is_idle(), "{error}");
        node.close().await.unwrap();
    }
    let node = open(complete, &receiver).await;
    run(&node, INSERT).await;
    assert_eq!(rowids(&receiver.answer(200).await), [1]);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_copy_is_paused_until_it_is_resumed() {
    let mut receiver = Receiver::start(None);
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().join("store").display().to_string();
    let config = |name: &str| with_credential(Config::new(dir.path().join(name)));
    let node = open(config("original").backups(Backups::new(store.clone())), &receiver).await;
    let index = node.execute(INSERT, ()).await.unwrap().index;
    let (original, _unanswered) = receiver.receive().await;
    eventually("a backup", || async { (node.status().ok()?.backup_index >= index).then_some(()) })
        .await;
    node.close().await.unwrap();

    let copy = Node::open(config("copy").restore(Restore::new(store))).await.unwrap();
    subscribe(&copy, &receiver).await;
    run(&copy, INSERT).await;
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(copy.feeds().await.unwrap()[0].paused && receiver.is_idle());
    copy.resume_feed("orders").await.unwrap();
    let resumed = receiver.answer(200).await;
    assert_eq!(rowids(&resumed)[0], 1);
    assert_ne!(resumed.id(), original.id());
    copy.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_feed_goes_only_to_its_new_valid_url() {
    let mut old = Receiver::start(None);
    let mut new = Receiver::start(None);
    let node = open(with_credential(Config::new(":memory:")), &old).await;
    run(&node, INSERT).await;
    let _unanswered = old.receive().await;
    node.drop_feed("orders").await.unwrap();
    for url in ["ftp://host/", "http://", "https://me:hush@host/"] {
        let error =
            node.create_feed("orders", options(url, WebhookFormat::Rqlite)).await.unwrap_err();
        assert_eq!(error.code().as_str(), "CONFIG_FEED");
        assert!(!error.message().contains("hush"));
    }
    subscribe(&node, &new).await;
    run(&node, INSERT).await;
    assert_eq!(rowids(&new.answer(200).await), [2]);
    assert!(old.is_idle());
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_fail_while_a_receiver_that_is_down_keeps_its_feed_full() {
    let mut receiver = Receiver::start(None);
    let node = Node::open(with_credential(Config::new(":memory:"))).await.unwrap();
    run(&node, TABLE).await;
    let small = FeedOptions { max_bytes: Some(1000), ..options(&receiver.url, Default::default()) };
    node.create_feed("orders", small).await.unwrap();
    let large = "INSERT INTO t(v) VALUES (zeroblob(600))";
    run(&node, large).await;
    receiver.answer(503).await;
    assert_eq!(node.execute(large, ()).await.unwrap_err().code().as_str(), "BUSY_FEED_FULL");

    assert_eq!(rowids(&receiver.answer(200).await), [1]);
    feed_when(&node, |feed| feed.lag == 0).await;
    run(&node, large).await;
    assert_eq!(rowids(&receiver.answer(200).await), [2]);
    node.close().await.unwrap();
}
