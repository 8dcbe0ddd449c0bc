//! Queued writes arrive once and in their order while leadership moves and answers are lost.

use std::time::Duration;

use quorumlite::{Consistency, Node, params};
use tokio::sync::watch;

use crate::support::churn::move_leadership;
use crate::support::proxy::Proxy;
use crate::support::{equal_content, free_address, integer, member, query};

const TOTAL: Duration = Duration::from_secs(8);
/// How often leadership moves, and how often a node's connections are cut.
const MOVE: Duration = Duration::from_millis(300);
const CUT: Duration = Duration::from_millis(400);
/// The number of writes enqueued before waiting for one.
const AHEAD: i64 = 200;

/// Returns how many there were.
async fn write(node: Node, writer: i64, stopped: watch::Receiver<bool>) -> i64 {
    let mut number = 0;
    while !*stopped.borrow() {
        let mut last = None;
        for _ in 0..AHEAD {
            number += 1;
            let insert = "INSERT INTO t(writer, number) VALUES (?, ?)";
            last = Some(node.enqueue(insert, params![writer, number]).await.expect("room"));
        }
        last.expect("there is one").wait().await.expect("it is tried until it is written");
    }
    node.flush(Some(Duration::from_secs(60))).await.expect("all are written");
    number
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn queued_writes_arrive_once_and_in_order_while_leadership_moves() {
    let dir = tempfile::tempdir().unwrap();
    let mut proxies = Vec::<Proxy>::new();
    let mut nodes = Vec::new();
    for i in 0..3 {
        let listen = free_address();
        let proxy = Proxy::start(listen.clone()).await;
        let join: Vec<&str> = proxies.first().map(Proxy::address).into_iter().collect();
        let config = member(dir.path(), &format!("n{}", i + 1), &listen, &join);
        nodes.push(Node::open(config.advertise(proxy.address())).await.unwrap());
        proxies.push(proxy);
    }
    let create = "CREATE TABLE t(id INTEGER PRIMARY KEY, writer INTEGER, number INTEGER)";
    nodes[0].execute(create, ()).await.unwrap();
    equal_content(&nodes.iter().collect::<Vec<_>>()).await;

    let (stop, stopped) = watch::channel(false);
    let writers: Vec<_> = nodes
        .iter()
        .zip(0..)
        .map(|(node, writer)| tokio::spawn(write(node.clone(), writer, stopped.clone())))
        .collect();
    let cutting = async {
        let mut pace = tokio::time::interval(CUT);
        for proxy in proxies.iter().cycle() {
            pace.tick().await;
            proxy.cut();
        }
    };
    let terms = tokio::select! {
        terms = move_leadership(&nodes, MOVE, TOTAL) => terms,
        () = cutting => unreachable!("the cycle has no end"),
    };
    assert!(terms >= 5, "leadership moved {terms} times only");
    stop.send_replace(true);
    for (writer, task) in (0i64..).zip(writers) {
        let written = task.await.unwrap();
        let sql = "SELECT count(*) FROM (SELECT number, row_number() OVER (ORDER BY id) AS place \
                   FROM t WHERE writer = ?) WHERE number = place";
        let in_order = nodes[0].query_with(
            quorumlite::Statement::new(sql, params![writer]),
            quorumlite::ReadOptions {
                consistency: Some(Consistency::Linearizable),
                ..Default::default()
            },
        );
        assert_eq!(integer(&in_order.await.unwrap()), written, "writer {writer}");
        let all = format!("SELECT count(*) FROM t WHERE writer = {writer}");
        let all = query(&nodes[0], &all, Consistency::Linearizable).await.unwrap();
        assert_eq!(integer(&all), written, "writer {writer}");
    }
    equal_content(&nodes.iter().collect::<Vec<_>>()).await;
    for node in &nodes {
        node.close().await.unwrap();
    }
}
