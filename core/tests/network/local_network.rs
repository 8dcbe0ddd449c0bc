//! Discovery on the local network, which concurrent tests may share.

#![cfg(feature = "mdns")]

use std::path::Path;
use std::time::Duration;

use quorumlite::{Config, ErrorKind, Node};

use crate::support::{equal_content, free_address};

const LOCAL: &str = "_quorumlite._tcp.local";

fn config(dir: &Path, id: &str, secret: &str) -> Config {
    let secret = format!("{secret} of the test process {}", std::process::id());
    let config = Config::new(dir.join(id)).node_id(id).listen(free_address());
    config.secret(secret).announce(true).timeout(Duration::from_secs(30))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_finds_the_members_that_have_its_secret() {
    let dir = tempfile::tempdir().expect("a directory");
    let others = Node::open(config(dir.path(), "x1", "others")).await.expect("it opens");
    let first = Node::open(config(dir.path(), "n1", "ours")).await.expect("it opens");
    first.execute("CREATE TABLE t(v)", ()).await.expect("a table");
    let second = config(dir.path(), "n2", "ours").join([LOCAL]);
    let second = Node::open(second).await.expect("it joins");
    second.execute("INSERT INTO t VALUES (1)", ()).await.expect("a write");
    equal_content(&[&first, &second]).await;
    assert_eq!(others.status().expect("a status").members.len(), 1);
    for node in [second, first, others] {
        node.close().await.expect("it closes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_discovers_no_members_does_not_bootstrap() {
    let dir = tempfile::tempdir().expect("a directory");
    let others = Node::open(config(dir.path(), "x1", "unrelated")).await.expect("it opens");
    let alone = config(dir.path(), "n1", "nobody else").join([LOCAL]);
    let alone = alone.start_timeout(Duration::from_secs(4));
    let error = Node::open(alone).await.expect_err("nobody is there");
    assert_eq!(
        (error.kind(), error.code().as_str()),
        (ErrorKind::Unavailable, "JOIN_FAILED"),
        "{error}"
    );
    others.close().await.expect("it closes");
}

#[tokio::test(flavor = "multi_thread")]
async fn local_discovery_requires_a_secret() {
    let dir = tempfile::tempdir().expect("a directory");
    let config = || Config::new(dir.path()).listen("127.0.0.1:0").insecure(true);
    for config in [config().announce(true), config().join([LOCAL])] {
        let error = Node::open(config).await.expect_err("it is refused");
        assert_eq!((error.kind(), error.code().as_str()), (ErrorKind::Config, "CONFIG_INVALID"));
    }
    let error = Node::open(Config::new(dir.path()).announce(true)).await.expect_err("no address");
    assert_eq!(error.code().as_str(), "CONFIG_INVALID");
}
