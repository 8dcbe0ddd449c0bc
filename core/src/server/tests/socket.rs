//! The socket file, the handshake, and clients that misbehave.

#[cfg(unix)]
use std::fs;
#[cfg(unix)]
use std::os::unix::fs::PermissionsExt;

use quorumlite_base::env::local_socket::{self, Stream, WakeSocket};

use super::*;
use crate::ipc::protocol::{
    FrameReader, MAX_REPLY_BYTES, MAX_REQUEST_BYTES, PREAMBLE, Request, SOCKET, Welcome, frame,
    write_all,
};
use crate::server::connection::{MAX_CLIENTS, MAX_UNSENT_BYTES};

/// A connection without a link.
struct Raw(Stream, FrameReader);

impl Raw {
    async fn connect(dir: &Path) -> Raw {
        let stream = until("the socket exists", async || {
            WakeSocket::wake(dir, SOCKET);
            local_socket::connect(dir, SOCKET).ok()
        });
        Raw(stream.await, FrameReader::new(MAX_REPLY_BYTES))
    }

    async fn greet(dir: &Path, hello: Hello) -> (Raw, Welcome) {
        let mut raw = Raw::connect(dir).await;
        raw.write(PREAMBLE).await;
        raw.write(&frame(&hello)).await;
        let welcome = raw.1.receive(&raw.0).await.unwrap();
        (raw, welcome)
    }

    async fn write(&self, bytes: &[u8]) {
        write_all(&self.0, bytes).await.unwrap();
    }

    async fn send(&self, id: u64, body: request::Body) {
        self.write(&frame(&Request { id, body: Some(body), ..Request::default() })).await;
    }

    /// Returns `None` if the connection has ended.
    async fn reply(&mut self) -> Option<Reply> {
        tokio::time::timeout(TIMEOUT, self.1.receive(&self.0)).await.unwrap().ok()
    }
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
async fn the_socket_is_private_and_created_on_demand() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("long".repeat(40));
    let node = open(&dir).await;
    let socket = dir.join(SOCKET);
    let has_wake_socket = cfg!(target_os = "linux");
    assert_eq!(socket.exists(), !has_wake_socket);
    let mode = until("the socket exists", async || {
        WakeSocket::wake(&dir, SOCKET);
        Some(fs::metadata(&socket).ok()?.permissions().mode())
    });
    assert_eq!(mode.await & 0o777, 0o600);
    let link = link_to(&dir).await;
    until("it is removed", async || (socket.exists() != has_wake_socket).then_some(())).await;
    assert_works(&link).await;
    assert_eq!(link_to(&dir).await.owner().cluster_id, node.status().unwrap().cluster_id);
    node.close().await.unwrap();
    assert!(!socket.exists());
    assert!(try_link(&dir, hello()).await.unwrap().is_none());
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
async fn a_stale_socket_is_removed_and_the_socket_is_optional() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join(SOCKET);
    drop(std::os::unix::net::UnixListener::bind(&socket).unwrap());
    let node = Node::open(Config::new(dir.path()).socket(false)).await.unwrap();
    assert!(!socket.exists());
    assert!(try_link(dir.path(), hello()).await.unwrap().is_none());
    node.close().await.unwrap();

    // Simulates a file system without sockets.
    fs::write(&socket, "mine").unwrap();
    let node = open(dir.path()).await;
    assert!(try_link(dir.path(), hello()).await.unwrap().is_none());
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    node.close().await.unwrap();
    assert_eq!(fs::read(&socket).unwrap(), b"mine");
}

/// On iOS the path would be too long for a socket, and each open would warn.
#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
async fn a_phone_creates_no_socket() {
    let home = tempfile::tempdir().unwrap();
    for is_on_phone in [false, true] {
        let dir = home.path().join(format!("{is_on_phone}").repeat(30));
        let config = Config::new(&dir);
        let config = if is_on_phone { config.pretended_phone() } else { config };
        let node = Node::open(config).await.unwrap();
        node.execute("CREATE TABLE t(a)", ()).await.unwrap();
        for name in [SOCKET, quorumlite_pages::proto::SOCKET] {
            let is_offered = WakeSocket::wake(&dir, name) || dir.join(name).exists();
            assert_eq!(is_offered, !is_on_phone, "{name}");
        }
        node.close().await.unwrap();
    }
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn clients_connect_when_the_wake_socket_is_taken() {
    let dir = tempfile::tempdir().unwrap();
    let _taken = WakeSocket::bind(dir.path(), SOCKET).unwrap();
    let node = open(dir.path()).await;
    assert_works(&link_to(dir.path()).await).await;
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_do_not_keep_a_node_open_and_outlive_single_handles() {
    let dir = tempfile::tempdir().unwrap();
    let first = open(dir.path()).await;
    let node = open(dir.path()).await;
    let (mut busy, _) = Raw::greet(dir.path(), hello()).await;
    first.close().await.unwrap();
    let client = client_of(dir.path()).await;
    let _holder = hold_lock(&client, "held").await;
    busy.send(1, drop_database("held")).await;
    until_waiting(&node, 1).await;
    let _silent = Raw::connect(dir.path()).await;
    tokio::time::timeout(TIMEOUT, node.close()).await.unwrap().unwrap();
    crate::check(dir.path()).expect("the directory is free");
    assert_eq!(busy.reply().await, None, "an interrupted call has no reply");
}

#[tokio::test(flavor = "multi_thread")]
async fn versions_are_negotiated_and_unknown_calls_fail() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let newest = *VERSIONS.end();
    for (min_version, max_version) in [(0, 0), (newest + 1, newest + 2)] {
        let (_, welcome) =
            Raw::greet(dir.path(), Hello { min_version, max_version, ..hello() }).await;
        assert_eq!(welcome.error.unwrap().code, "CONFIG_ATTACH");
    }
    let replaced = link_with(dir.path(), Hello { directory_id: vec![1], ..hello() }).await;
    assert_eq!(replaced.unwrap_err().code().as_str(), "ATTACH_FAILED");

    let (mut raw, welcome) =
        Raw::greet(dir.path(), Hello { max_version: newest + 1, ..hello() }).await;
    assert_eq!(welcome.version, newest);
    // Each family without a call, and an unknown family.
    for tag in (8..=11u8).chain([99]) {
        raw.write(&[5, 0, 0, 0, 8, 1, (tag << 3) | 0x82, tag >> 4, 0]).await;
        let code = error_code(raw.reply().await.unwrap());
        assert_eq!(code, "CONFIG_ATTACH", "{tag}");
    }
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_input_disconnects_only_its_client() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let link = link_to(dir.path()).await;
    for garbage in [&b"GET / HTTP/1.1\r\n\r\n"[..], b"quorumlite\0\x63"] {
        let mut raw = Raw::connect(dir.path()).await;
        raw.write(garbage).await;
        assert_eq!(raw.reply().await, None);
    }
    let too_long = (MAX_REQUEST_BYTES as u32 + 1).to_le_bytes();
    for garbage in [&too_long[..], &[3, 0, 0, 0, 0xff, 0xff, 0xff]] {
        let (mut raw, _) = Raw::greet(dir.path(), hello()).await;
        raw.write(garbage).await;
        assert_eq!(raw.reply().await, None);
    }
    assert_works(&link).await;
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_number_of_clients_is_limited() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let mut clients = Vec::new();
    for _ in 0..MAX_CLIENTS {
        clients.push(Raw::greet(dir.path(), hello()).await);
    }
    assert!(clients.iter().all(|(_, welcome)| welcome.error.is_none()));
    assert_eq!(link_with(dir.path(), hello()).await.unwrap_err().code().as_str(), "BUSY_LIMIT");
    clients.pop();
    until("there is room again", async || link_with(dir.path(), hello()).await.ok()).await;
    node.close().await.unwrap();
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_does_not_read_pauses_only_itself() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let (mut raw, _) = Raw::greet(dir.path(), hello()).await;
    let _holder = hold_lock(&node, "held").await;
    let metrics = request::Body::from(Call::Metrics(Empty {}));
    let calls = 2 * MAX_UNSENT_BYTES / node.metrics_text().unwrap().len();
    let request = Request { id: 1, timeout_us: None, body: Some(metrics.clone()) };
    raw.write(&frame(&request).repeat(calls)).await;
    raw.send(2, drop_database("held")).await;

    // The owner has time for as many calls of another client, but does not reach the last one.
    let link = link_to(dir.path()).await;
    for _ in 0..calls {
        link.call(&metrics, None).await.unwrap();
    }
    assert_eq!(node.status().unwrap().write_lock_waiters, 0);

    for _ in 0..calls {
        assert!(matches!(raw.reply().await.unwrap().body, Some(reply::Body::Text(_))));
    }
    until_waiting(&node, 1).await;
    drop(raw);
    until_waiting(&node, 0).await;
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_abandoned_handshake_releases_no_lock() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let client = client_of(dir.path()).await;
    let lock = client.lock("job", Default::default()).await.unwrap();
    let remote = client.backend.client().expect("it is a client");
    let hello = Hello { claims: remote.dialer().claims.to_vec(), ..hello() };
    drop(Raw::greet(dir.path(), hello.clone()).await);
    tokio::time::sleep(Duration::from_millis(200)).await;
    node.execute(lock.guard(), ()).await.expect("the token is still valid");

    drop(link_with(dir.path(), hello).await.unwrap());
    until("the lock is released", async || node.execute(lock.guard(), ()).await.err()).await;
    client.close().await.unwrap();
    node.close().await.unwrap();
}
