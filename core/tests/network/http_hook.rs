//! The node's side of `quorumlite::http`. The real server is tested in its own crate.

use std::net::SocketAddr;

use quorumlite::http::{self, CancellationToken, HttpOptions, Listener, Server};
use quorumlite::{Config, Error, ErrorCode, Node, Result};

use crate::support::{Cluster, integer};

/// A server that rejects any users file, and writes while it drains.
fn prepare(options: HttpOptions, _: SocketAddr) -> Result<Server> {
    async fn serve(_listener: Listener, node: Node, shutdown: CancellationToken) {
        shutdown.cancelled().await;
        if node.status().unwrap().address.is_none() {
            node.execute("CREATE TABLE drained(a)", ()).await.unwrap();
            drop(node.enqueue("INSERT INTO drained VALUES (7)", ()).await.unwrap());
        }
    }
    if options.users.is_some() {
        return Err(Error::new(ErrorCode::ConfigInvalid, "invalid users"));
    }
    let server: Server = Box::new(|listener, node, stop| Box::pin(serve(listener, node, stop)));
    Ok(server)
}

fn serving(config: Config) -> Config {
    http::install(prepare);
    config.http("127.0.0.1:0")
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_options_fail_before_a_cluster_is_created() {
    let dir = tempfile::tempdir().unwrap();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let config = || serving(Config::new(dir.path()));
    for (config, code) in [
        (Config::new(dir.path()).http_stored_values(true), "CONFIG_INVALID"),
        (config().http_users("users.json"), "CONFIG_INVALID"),
        (config().http_cert("cert.pem"), "CONFIG_INVALID"),
        (config().http_client_ca("ca.pem"), "CONFIG_INVALID"),
        (config().http_advertise("db1:4001"), "CONFIG_INVALID"),
        (config().http("4001"), "CONFIG_INVALID"),
        (config().http("0.0.0.0:0"), "CONFIG_INVALID"),
        (config().http(taken.local_addr().unwrap().to_string()), "CONFIG_ADDRESS_IN_USE"),
    ] {
        assert_eq!(Node::open(config).await.unwrap_err().code().as_str(), code);
        assert!(!dir.path().join("node").exists(), "{code}");
    }
    let node = Node::open(config().http("0.0.0.0:0").http_allow_anonymous(true)).await.unwrap();
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_close_waits_for_the_server_and_its_queued_writes() {
    let dir = tempfile::tempdir().unwrap();
    let config = || Config::new(dir.path());
    let first = Node::open(serving(config())).await.unwrap();
    let second = Node::open(config()).await.unwrap();
    let other = Node::open(serving(config()).http_users("users.json")).await;
    assert_eq!(other.unwrap_err().code().as_str(), "CONFIG_IN_USE");
    first.close().await.unwrap();
    assert!(second.query("SELECT a FROM drained", ()).await.is_err());
    second.close().await.unwrap();

    let node = Node::open(config()).await.unwrap();
    assert_eq!(node.status().unwrap().http_url, None);
    assert_eq!(integer(&node.query("SELECT a FROM drained", ()).await.unwrap()), 7);
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn members_know_each_others_urls() {
    let cluster = Cluster::start_with(serving).await;
    let urls: Vec<_> = cluster.nodes.iter().map(|node| node.status().unwrap().http_url).collect();
    assert!(urls.iter().all(Option::is_some) && urls[0] != urls[1], "{urls:?}");
    // The second round checks that an unreachable member keeps its URL.
    for _ in 0..2 {
        let members = cluster.nodes[0].members().await.unwrap();
        assert_eq!(members.into_iter().map(|member| member.http_url).collect::<Vec<_>>(), urls);
        cluster.nodes[2].close().await.unwrap();
    }
    cluster.close().await;
}
