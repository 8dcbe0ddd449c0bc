//! Which process owns a directory, and what happens when it ends.

use std::time::Duration;

use quorumlite::http::{self, CancellationToken, HttpOptions, Listener, Server};
use quorumlite::{Node, ReadOptions, Result};

use crate::common::{SECRET, eventually, eventually_sync, free_address, integer};
use crate::support::{Child, child_config, child_process, config, until_owner};

const ANY_PORT: &str = "127.0.0.1:0";

/// An HTTP server that only keeps its port.
fn prepare(_: HttpOptions, _: std::net::SocketAddr) -> Result<Server> {
    async fn serve(_listener: Listener, shutdown: CancellationToken) {
        shutdown.cancelled().await;
    }
    let server: Server = Box::new(|listener, _, shutdown| Box::pin(serve(listener, shutdown)));
    Ok(server)
}

/// The main function of a child with the option `http`.
#[test]
fn child_with_http() {
    if child_config().is_some() {
        http::install(prepare);
        child_process();
    }
}

#[test]
fn simultaneous_first_opens_share_one_node() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("new");
    let mut children = std::thread::scope(|scope| {
        let opening = [(); 4].map(|()| scope.spawn(|| Child::open(&data)));
        opening.map(|thread| thread.join().unwrap())
    });
    assert_eq!(children.iter_mut().map(|child| u32::from(child.is_owner())).sum::<u32>(), 1);
    children[0].execute("CREATE TABLE t(a)");
    for child in &mut children {
        child.execute("INSERT INTO t VALUES (1)");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_client_takes_over_the_data_and_both_addresses() {
    http::install(prepare);
    for end in [Child::kill, Child::close] {
        let dir = tempfile::tempdir().unwrap();
        let options = [("listen", ANY_PORT), ("http", ANY_PORT)];
        let mut owner = Child::run("takeover::child_with_http", dir.path(), &options);
        let config = config(dir.path()).listen(ANY_PORT).secret(SECRET).http(ANY_PORT);
        let node = Node::open(config).await.unwrap();
        let before = node.status().unwrap();
        assert_eq!((node.is_owner(), before.owner_pid), (false, owner.pid()));
        owner.execute("CREATE TABLE t(a)");
        owner.execute("INSERT INTO t VALUES (7)");
        end(owner);
        until_owner(&node).await;
        let after = node.status().unwrap();
        assert_eq!(after.owner_pid, std::process::id());
        assert_eq!((after.address, after.http_url), (before.address, before.http_url));
        assert_eq!(integer(&node.query("SELECT a FROM t", ()).await.unwrap()), 7);
        node.close().await.unwrap();
        quorumlite::check(dir.path()).expect("closing unlocks the directory");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_http_server_is_inherited_unless_its_port_is_taken() {
    http::install(prepare);
    for is_taken in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let address = free_address();
        let owner = Child::run("takeover::child_with_http", dir.path(), &[("http", &address)]);
        let node = Node::open(config(dir.path())).await.unwrap();
        owner.kill();
        let _other = is_taken.then(|| std::net::TcpListener::bind(&address).unwrap());
        node.execute("CREATE TABLE t(a)", ()).await.unwrap();
        let expected = (!is_taken).then(|| format!("http://{address}"));
        assert_eq!(node.status().unwrap().http_url, expected);
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_options_apply_if_the_owner_exits_meanwhile() {
    let dir = tempfile::tempdir().unwrap();
    let address = free_address();
    let owner = Child::open(dir.path());
    let opening = tokio::spawn(Node::open(config(dir.path()).listen(&address)));
    owner.kill();
    let node = opening.await.unwrap().unwrap();
    assert_eq!(node.status().unwrap().address, Some(address));
    Node::open(config(dir.path())).await.expect("the old options work").close().await.unwrap();
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn opens_that_cannot_share_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let [shared, private, missing] = ["shared", "private", "missing"].map(|n| dir.path().join(n));
    let address = free_address();
    let _owner = Child::open(&shared);
    let _other = Child::open_with(&private, &[("socket", "false"), ("listen", address.as_str())]);
    for (config, code) in [
        (config(&shared).exclusive(true), "CONFIG_IN_USE"),
        (config(&shared).socket(false), "CONFIG_IN_USE"),
        (config(&private).timeout(Duration::from_secs(3600)), "CONFIG_IN_USE"),
        (config(&shared).node_id("other"), "CONFIG_INVALID"),
        (config(&shared).listen(ANY_PORT).secret(SECRET).join([&address]), "FORBIDDEN_CLUSTER"),
        (config(&missing).client_only(true), "ATTACH_FAILED"),
    ] {
        assert_eq!(Node::open(config).await.unwrap_err().code().as_str(), code);
    }
    assert!(!missing.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_cannot_own_says_why_and_waits_for_another_owner() {
    let dir = tempfile::tempdir().unwrap();
    let address = free_address();
    let config = config(dir.path()).timeout(Duration::from_secs(1));
    let owner = Child::open_with(dir.path(), &[("listen", &address)]);
    let tool = Node::open(config.clone().client_only(true)).await.unwrap();
    let blocked = Node::open(config).await.unwrap();
    owner.kill();
    let _taken = std::net::TcpListener::bind(&address).unwrap();
    let (first, second) = tokio::join!(tool.query("SELECT 1", ()), blocked.query("SELECT 1", ()));
    for (error, reason) in [(first.unwrap_err(), "no node"), (second.unwrap_err(), &*address)] {
        assert!(error.code().as_str() == "TIMEOUT" && error.message().contains(reason), "{error}");
    }
    let _next = Child::open(dir.path());
    for node in [tool, blocked] {
        eventually("a new link", || async { node.query("SELECT 1", ()).await.ok() }).await;
        assert!(!node.is_owner());
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_without_the_address_takes_over_only_for_a_call() {
    let dir = tempfile::tempdir().unwrap();
    let server = || Child::open_with(dir.path(), &[("listen", ANY_PORT)]);
    let first = server();
    let shell = Node::open(config(dir.path())).await.unwrap();
    first.close();
    tokio::time::sleep(Duration::from_millis(600)).await;
    let mut restarted = server();
    assert!(restarted.is_owner());
    restarted.close();
    shell.execute("CREATE TABLE t(a)", ()).await.unwrap();
    assert!(shell.is_owner());
    shell.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_without_the_address_lets_one_with_it_take_over() {
    let dir = tempfile::tempdir().unwrap();
    let [owner, mut heir] = [(); 2].map(|()| Child::open_with(dir.path(), &[("listen", ANY_PORT)]));
    let node = Node::open(config(dir.path())).await.unwrap();
    owner.kill();
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    assert!(!node.is_owner());
    eventually_sync("the takeover", || heir.is_owner().then_some(()));
    node.close().await.unwrap();
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
async fn a_removed_or_replaced_directory_is_not_taken_over() {
    for is_replaced in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        let owner = Child::open(&data);
        let node = Node::open(config(&data)).await.unwrap();
        owner.suspend();
        std::fs::remove_dir_all(&data).unwrap();
        if is_replaced {
            Child::open(&data).close();
        }
        owner.kill();
        // The read waits for an owner until its timeout.
        let options = ReadOptions { timeout: Some(Duration::from_secs(3)), ..Default::default() };
        let error = node.query_with("SELECT 1".into(), options).await.unwrap_err();
        assert_eq!(error.code().as_str(), "STORAGE_REPLACED");
        node.close().await.unwrap();
        assert_eq!(data.exists(), is_replaced);
    }
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
async fn opening_names_a_suspended_owner() {
    let dir = tempfile::tempdir().unwrap();
    let owner = Child::open(dir.path());
    owner.suspend();
    let config = config(dir.path()).timeout(Duration::from_millis(200));
    let error = Node::open(config).await.unwrap_err();
    assert!(error.message().contains(&owner.pid().to_string()), "{error}");
}
