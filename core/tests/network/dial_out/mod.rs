//! Dial-out replicas.

#![allow(clippy::unwrap_used, reason = "test helpers")]

mod catch_up;
mod connection;
mod versions;

use std::path::Path;
use std::time::Duration;

use quorumlite::{Config, Consistency, Node, Role, Status};

use crate::support::proxy::Proxy;
use crate::support::{SECRET, equal_content, eventually, free_address, integer, member, query};

const COUNT: &str = "SELECT count(*) FROM t";

fn replica(dir: &Path, join: &str) -> Config {
    let config = Config::new(dir.join("phone")).role(Role::Learner).join([join]);
    config.secret(SECRET).timeout(Duration::from_secs(30))
}

async fn run(node: &Node, sql: &str) {
    node.execute(sql, ()).await.unwrap();
}

async fn insert(node: &Node) {
    run(node, "INSERT INTO t VALUES (random())").await;
}

async fn local_count(node: &Node) -> i64 {
    integer(&query(node, COUNT, Consistency::Session).await.unwrap())
}

async fn until(node: &Node, what: &str, holds: impl Fn(&Status) -> bool) -> Status {
    eventually(what, || async { node.status().ok().filter(&holds) }).await
}

/// The images that `node` has installed since it opened.
fn images(node: &Node) -> u64 {
    let text = node.metrics_text().unwrap();
    let line = text.lines().find(|line| line.starts_with("quorumlite_snapshots_installed"));
    line.unwrap().rsplit(' ').next().unwrap().parse().unwrap()
}

/// A single voter with the table `t`, which replicas can reach only through a proxy.
struct Site {
    dir: tempfile::TempDir,
    config: Config,
    server: Node,
    proxy: Proxy,
}

impl Site {
    async fn start(adjust: fn(Config) -> Config) -> Site {
        let dir = tempfile::tempdir().unwrap();
        let address = free_address();
        let proxy = Proxy::slow(address.clone(), 4 << 20).await;
        let config = adjust(member(dir.path(), "n1", &address, &[]).advertise(proxy.address()));
        let server = Node::open(config.clone()).await.unwrap();
        run(&server, "CREATE TABLE t(v)").await;
        Site { dir, config, server, proxy }
    }

    fn replica(&self) -> Config {
        replica(self.dir.path(), self.proxy.address())
    }

    async fn open_replica(&self) -> Node {
        Node::open(self.replica()).await.unwrap()
    }

    async fn restart(&mut self) {
        self.server.close().await.unwrap();
        self.server = Node::open(self.config.clone()).await.unwrap();
    }

    /// Checks that `phone` ends with the server's content, and closes both.
    async fn finish(self, phone: Node) {
        equal_content(&[&self.server, &phone]).await;
        phone.close().await.unwrap();
        self.server.close().await.unwrap();
    }
}
