//! An owner and its links in one process.

mod calls;
mod disconnects;
mod socket;

use std::path::Path;
use std::time::{Duration, Instant};

use quorumlite_cluster::codec::{rows_from_proto, statement_to_proto};

use crate::ipc::client::Link;
use crate::ipc::protocol::{Hello, Read, Reply, VERSIONS, reply, request, to_micros};
use crate::{Config, Node, Result, Statement, Value};

const TIMEOUT: Duration = Duration::from_secs(60);
const ENDLESS: &str =
    "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT max(x) FROM c";

async fn until<T>(what: &str, mut check: impl AsyncFnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = check().await {
            return found;
        }
        assert!(started.elapsed() < TIMEOUT, "{what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

async fn open(dir: &Path) -> Node {
    Node::open(Config::new(dir).timeout(TIMEOUT)).await.unwrap()
}

async fn client_of(dir: &Path) -> Node {
    Node::open(Config::new(dir).timeout(TIMEOUT).client_only(true)).await.unwrap()
}

/// Its timeout outlasts [`until`], so a read that ends was cancelled.
fn hello() -> Hello {
    let (min_version, max_version) = VERSIONS.into_inner();
    let timeout_us = to_micros(10 * TIMEOUT);
    let consistency = "session".to_owned();
    Hello { min_version, max_version, timeout_us, consistency, ..Hello::default() }
}

async fn try_link(dir: &Path, hello: Hello) -> Result<Option<Link>> {
    Link::connect(dir, hello, Instant::now() + TIMEOUT).await
}

async fn link_with(dir: &Path, hello: Hello) -> Result<Link> {
    until("the owner answers", async || try_link(dir, hello.clone()).await.transpose()).await
}

async fn link_to(dir: &Path) -> Link {
    link_with(dir, hello()).await.unwrap()
}

fn read(statement: impl Into<Statement>) -> request::Body {
    let statement = Some(statement_to_proto(&statement.into()));
    let weak = Read::new(&crate::ReadOptions::default(), crate::Consistency::Weak);
    request::Body::Read(Read { statement, database: "main".to_owned(), ..weak })
}

fn first_value(reply: Reply) -> Value {
    match reply.body {
        Some(reply::Body::Rows(rows)) => {
            rows_from_proto(Some(rows)).unwrap().values()[0][0].clone()
        }
        other => panic!("{other:?}"),
    }
}

fn error_code(mut reply: Reply) -> String {
    reply.take_body().unwrap_err().code().as_str().to_owned()
}

async fn assert_works(link: &Link) {
    let reply = link.call(&read("SELECT 7"), None).await.unwrap();
    assert_eq!(first_value(reply), Value::Integer(7));
}

async fn until_reads(node: &Node, count: usize) {
    let what = format!("{count} reads run");
    until(&what, async || (node.backend.sql().pool.running() == count).then_some(())).await;
}
