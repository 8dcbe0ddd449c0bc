//! A node's socket, with normal clients, disconnecting clients and malformed input.

#[cfg(unix)]
use std::fs;
#[cfg(unix)]
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::{Duration, Instant};

use quorumlite_base::env::local_socket;
use quorumlite_base::env::local_socket::WakeSocket;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::listener::MAX_CLIENTS;
use super::wire::{HELLO, Io, MAX_REQUEST_BYTES};
use super::{Client, ClientSession, SOCKET};
use crate::{Config, Node, SessionOptions, Statement, Value};

const TIMEOUT: Duration = Duration::from_secs(60);
const ENDLESS: &str =
    "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT max(x) FROM c";

async fn until<T>(what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    let operation = Instant::now();
    loop {
        if let Some(found) = look().await {
            return found;
        }
        assert!(operation.elapsed() < TIMEOUT, "{what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

async fn open(dir: &Path) -> Node {
    let node = Node::open(Config::new(dir).timeout(TIMEOUT)).await.unwrap();
    node.execute("CREATE TABLE IF NOT EXISTS t(a)", ()).await.unwrap();
    node
}

async fn attach(dir: &Path) -> Client {
    Client::attach(dir, Some(TIMEOUT)).await.unwrap().expect("a node")
}

async fn session(dir: &Path) -> ClientSession {
    let options = SessionOptions { timeout: Some(10 * TIMEOUT), ..SessionOptions::default() };
    attach(dir).await.session(&options).await.unwrap()
}

async fn connect(dir: &Path) -> impl Io + use<> {
    until("the socket is there", async || {
        WakeSocket::wake(dir);
        local_socket::connect(dir, SOCKET).await.ok()
    })
    .await
}

async fn reads(node: &Node, count: u64) {
    let what = format!("{count} reads run");
    until(&what, async || (node.status().unwrap().running_reads == count).then_some(())).await;
}

async fn count(session: &ClientSession) -> Value {
    session.execute(&"SELECT count(*) FROM t".into()).await.unwrap().values()[0][0].clone()
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
async fn the_socket_is_private_and_created_on_demand() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("long".repeat(40));
    let (node, socket) = (open(&dir).await, dir.join(SOCKET));
    let has_wake_socket = cfg!(target_os = "linux");
    assert_eq!(socket.exists(), !has_wake_socket);
    let mode = until("the socket is there", async || {
        WakeSocket::wake(&dir);
        Some(fs::metadata(&socket).ok()?.permissions().mode())
    });
    assert_eq!(mode.await & 0o777, 0o600);
    let session = session(&dir).await;
    until("the socket goes", async || (socket.exists() != has_wake_socket).then_some(())).await;
    session.run(&"INSERT INTO t VALUES (1)".into()).await.unwrap();
    assert_eq!(node.query("SELECT a FROM t", ()).await.unwrap().len(), 1);
    assert_eq!(
        attach(&dir).await.status().await.unwrap().cluster_id,
        node.status().unwrap().cluster_id
    );
    node.close().await.unwrap();
    assert!(!socket.exists());
    assert!(Client::attach(&dir, Some(TIMEOUT)).await.unwrap().is_none());
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
async fn a_stale_socket_is_removed_and_the_socket_is_optional() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join(SOCKET);
    drop(std::os::unix::net::UnixListener::bind(&socket).unwrap());
    let node = Node::open(Config::new(dir.path()).socket(false)).await.unwrap();
    assert!(!socket.exists());
    assert!(Client::attach(dir.path(), Some(TIMEOUT)).await.unwrap().is_none());
    node.close().await.unwrap();

    // Simulates a file system without sockets.
    fs::write(&socket, "mine").unwrap();
    let node = open(dir.path()).await;
    let attached = Client::attach(dir.path(), Some(Duration::from_millis(100))).await;
    assert!(attached.map_or_else(|e| e.code() == "ATTACH_FAILED", |found| found.is_none()));
    node.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    node.close().await.unwrap();
    assert_eq!(fs::read(&socket).unwrap(), b"mine");
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn clients_connect_when_the_wake_socket_is_taken() {
    let dir = tempfile::tempdir().unwrap();
    let _taken = WakeSocket::bind(dir.path()).unwrap();
    let node = open(dir.path()).await;
    assert_eq!(count(&session(dir.path()).await).await, Value::Integer(0));
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn disconnecting_cancels_a_clients_work() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let (endless, tool) = (Statement::from(ENDLESS), session(dir.path()).await);
    // Simulates Ctrl-C.
    tokio::select! {
        ended = tool.execute(&endless) => panic!("{ended:?}"),
        () = reads(&node, 1) => {}
    }
    tool.cancel().await.unwrap();
    reads(&node, 0).await;

    for sql in ["BEGIN", "INSERT INTO t VALUES (1)"] {
        tool.run(&sql.into()).await.unwrap();
    }
    assert_eq!(count(&tool).await, Value::Integer(1));
    let other = session(dir.path()).await;
    let reading = tokio::spawn(async move { other.execute(&endless).await });
    until("it reads", async || (node.status().unwrap().running_reads > 0).then_some(())).await;
    reading.abort();
    drop(tool);
    reads(&node, 0).await;
    assert_eq!(count(&session(dir.path()).await).await, Value::Integer(0));
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_do_not_keep_a_node_open_and_outlive_single_handles() {
    let dir = tempfile::tempdir().unwrap();
    let (first, node) = (open(dir.path()).await, open(dir.path()).await);
    let (idle, busy) = (session(dir.path()).await, session(dir.path()).await);
    first.close().await.unwrap();
    let reading = tokio::spawn(async move { busy.execute(&ENDLESS.into()).await });
    reads(&node, 1).await;
    for sql in ["BEGIN", "INSERT INTO t VALUES (1)"] {
        idle.run(&sql.into()).await.unwrap();
    }
    let _silent = connect(dir.path()).await;
    tokio::time::timeout(TIMEOUT, node.close()).await.expect("it is not held up").unwrap();
    crate::check(dir.path()).expect("the directory is free");
    assert!(reading.await.unwrap().is_err());
    assert_eq!(idle.run(&"COMMIT".into()).await.unwrap_err().code(), "ATTACH_FAILED");
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_input_closes_only_its_connection() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let tool = session(dir.path()).await;
    let too_long = (MAX_REQUEST_BYTES as u32 + 1).to_be_bytes();
    for garbage in [
        b"GET / HTTP/1.1\r\n\r\n".to_vec(),
        b"quorumlite\0\x63".to_vec(),
        [&HELLO[..], &too_long].concat(),
        [&HELLO[..], &[0, 0, 0, 3, 0xff, 0xff, 0xff]].concat(),
    ] {
        let mut stream = connect(dir.path()).await;
        let _ = stream.write_all(&garbage).await;
        let ended = tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut Vec::new())).await;
        assert!(ended.is_ok(), "{garbage:?}");
    }
    // Each kind of request, empty and out of order.
    let mut stream = connect(dir.path()).await;
    let mut all = HELLO.to_vec();
    (3..32).for_each(|tag| all.extend([0, 0, 0, 3, (tag << 3) | 0x82, tag >> 4, 0]));
    let _ = stream.write_all(&all).await.and(stream.shutdown().await);
    // A pipe cannot be closed in one direction.
    #[cfg(unix)]
    assert!(tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut Vec::new())).await.is_ok());
    assert_eq!(count(&tool).await, Value::Integer(0));

    let (client, mut many) = (attach(dir.path()).await, Vec::new());
    let refused = loop {
        match client.session(&SessionOptions::default()).await {
            Ok(session) => many.push(session),
            Err(error) => break error,
        }
        assert!(many.len() < MAX_CLIENTS);
    };
    assert_eq!(refused.code(), "BUSY_ATTACHED");
    drop(many);
    until("there is room again", async || client.status().await.ok()).await;
    node.close().await.unwrap();
}
