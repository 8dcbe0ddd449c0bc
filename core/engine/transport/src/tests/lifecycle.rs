//! Connecting, reconnecting, startup and shutdown.

use std::sync::atomic::AtomicBool;

use quorumlite_base::testing::free_address;

use super::super::listener::accept_loop;
use super::*;

/// A timeout that no test reaches.
const ENDLESS_TIMEOUT: Duration = Duration::from_secs(3600);

/// A server whose port no other test takes while it restarts.
async fn serve_restartable(tls: Option<Arc<Tls>>) -> Server {
    let handler = Arc::new(ProbeHandler(probe()));
    Server::bind(&free_address(), tls, node("n1"), handler).await.unwrap()
}

#[tokio::test]
async fn a_client_reconnects_after_a_server_restart() {
    let first = serve_restartable(secret("s")).await;
    let address = first.local_addr();
    let client = client(secret("s"));
    assert_serves(&client, address).await;
    first.shutdown().await;
    let error = not_sent(
        client
            .call(
                &address.to_string(),
                None,
                Lane::Data,
                ECHO,
                Bytes::new(),
                Duration::from_secs(2),
            )
            .await,
    );
    assert_eq!((error.kind(), error.code().as_str()), (ErrorKind::Unavailable, "PEER_UNREACHABLE"));
    let handler = Arc::new(ProbeHandler(probe()));
    let second =
        Server::bind(&address.to_string(), secret("s"), node("n1"), handler).await.unwrap();
    let back = async {
        while call(&client, address, ECHO, Bytes::new()).await.is_err() {
            tokio::task::yield_now().await;
        }
    };
    soon("reconnect", back).await;
    second.shutdown().await;
}

#[tokio::test]
async fn backoff_ends_as_soon_as_the_peer_is_back() {
    let first = serve_restartable(None).await;
    let address = first.local_addr();
    first.shutdown().await;
    let hour = Duration::from_secs(3600);
    let limits = Limits { min_back_off: hour, max_back_off: hour, ..Limits::default() };
    let client = Client::with_limits(None, node("n2"), limits);
    not_sent(call(&client, address, ECHO, Bytes::new()).await);
    let handler = Arc::new(ProbeHandler(probe()));
    let second = Server::bind(&address.to_string(), None, node("n1"), handler).await.unwrap();
    // The call is polled first and starts the backoff.
    let back = async { client.reset_backoff(&address.to_string()) };
    let (answer, ()) = tokio::join!(biased; call(&client, address, ECHO, Bytes::new()), back);
    answer.unwrap();
    second.shutdown().await;
}

#[tokio::test]
async fn calls_in_flight_are_lost_when_the_server_dies() {
    let probe = probe();
    let server = serve(None, node("n1"), &probe).await;
    let address = server.local_addr().to_string();
    let client = client(None);
    let send = client.send(&address, None, Lane::Data, HOLD, Bytes::new(), TEST_TIMEOUT);
    let pending = soon("send", send).await.unwrap();
    probe.arrived(1).await;
    drop(server);
    match soon("wait", pending.wait()).await {
        Err(CallError::Lost(e)) => assert_eq!(e.code().as_str(), "PEER_UNREACHABLE"),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn shutdown_lets_requests_in_flight_finish_and_refuses_new_ones() {
    let probe = probe();
    let server = Arc::new(serve(None, node("n1"), &probe).await);
    let address = server.local_addr().to_string();
    let client = client(None);
    let send = client.send(&address, None, Lane::Data, HOLD, numbered(5), TEST_TIMEOUT);
    let pending = soon("send", send).await.unwrap();
    probe.arrived(1).await;
    let stopping = tokio::spawn({
        let server = server.clone();
        async move { server.shutdown().await }
    });
    // Keep calling until the shutdown has started.
    let refused = async {
        loop {
            match call(&client, server.local_addr(), ECHO, Bytes::new()).await {
                Ok(_) => {}
                result => return not_sent(result),
            }
        }
    };
    assert_eq!(soon("refusal", refused).await.code().as_str(), "NOT_READY");
    probe.gate.add_permits(1);
    assert_eq!(number(&soon("answer", pending.wait()).await.unwrap()), 5);
    soon("shutdown", stopping).await.unwrap();
}

#[tokio::test]
async fn shutdown_is_bounded_when_requests_never_finish() {
    let probe = probe();
    let server = serve(secret("s"), node("n1"), &probe).await;
    let address = server.local_addr().to_string();
    let client = client(secret("s"));
    let send = client.send(&address, None, Lane::Data, HOLD, Bytes::new(), ENDLESS_TIMEOUT);
    let pending = soon("send", send).await.unwrap();
    probe.arrived(1).await;
    soon("the shutdown", server.shutdown()).await;
    assert!(matches!(soon("wait", pending.wait()).await, Err(CallError::Lost(_))));
    // Shutdown is idempotent.
    server.shutdown().await;
}

#[tokio::test]
async fn shutdown_of_an_idle_server_and_client_is_immediate() {
    let limits = Limits { drain: ENDLESS_TIMEOUT, ..Limits::default() };
    let server = serve_with(secret("s"), node("n1"), &probe(), limits).await;
    let client = client(secret("s"));
    assert_serves(&client, server.local_addr()).await;
    soon("the client's shutdown", client.shutdown()).await;
    soon("the server's shutdown", server.shutdown()).await;
    let error = not_sent(call(&client, server.local_addr(), ECHO, Bytes::new()).await);
    assert_eq!(error.kind(), ErrorKind::Closed);
}

#[tokio::test]
async fn shutdown_of_the_client_ends_its_calls() {
    let probe = probe();
    let server = serve(None, node("n1"), &probe).await;
    let address = server.local_addr().to_string();
    let client = client(None);
    let send = client.send(&address, None, Lane::Data, HOLD, Bytes::new(), TEST_TIMEOUT);
    let pending = soon("send", send).await.unwrap();
    probe.arrived(1).await;
    client.shutdown().await;
    assert!(matches!(soon("wait", pending.wait()).await, Err(CallError::Lost(_))));
}

#[tokio::test]
async fn an_unreachable_peer_is_not_sent_to() {
    let address: SocketAddr = free_address().parse().unwrap();
    let client = client(None);
    for _ in 0..3 {
        let error = not_sent(call(&client, address, ECHO, Bytes::new()).await);
        assert_eq!(
            (error.kind(), error.code().as_str()),
            (ErrorKind::Unavailable, "PEER_UNREACHABLE")
        );
        assert!(error.message().contains(&address.to_string()));
    }
    for address in ["nonsense", "", "127.0.0.1:", "[::1", "no-such-host.invalid:1"] {
        let call = client.call(address, None, Lane::Data, ECHO, Bytes::new(), TEST_TIMEOUT);
        not_sent(soon("bad address", call).await);
        not_sent(soon("bad address", client.hello(address, TEST_TIMEOUT)).await);
    }
}

#[tokio::test]
async fn an_address_in_use_or_elsewhere_is_a_config_error() {
    let server = serve(None, node("n1"), &probe()).await;
    let bind = |address: String| async move {
        let handler = Arc::new(ProbeHandler(probe()));
        Server::bind(&address, None, node("n2"), handler).await.err().unwrap()
    };
    let address = server.local_addr().to_string();
    let error = bind(address.clone()).await;
    assert_eq!((error.kind(), error.code().as_str()), (ErrorKind::Config, "CONFIG_ADDRESS_IN_USE"));
    assert!(error.message().contains(&address));
    // 192.0.2.0/24 is reserved for documentation: no machine has it.
    for address in ["192.0.2.1:7001", "nonsense", "127.0.0.1:99999"] {
        let error = bind(address.to_owned()).await;
        assert_eq!((error.kind(), error.code().as_str()), (ErrorKind::Config, "CONFIG_INVALID"));
    }
}

#[tokio::test]
async fn hello_returns_current_peer_details() {
    let joining = node("n1");
    let server = serve(None, joining.clone(), &probe()).await;
    let address = server.local_addr().to_string();
    let client = client(None);
    assert_serves(&client, server.local_addr()).await;
    let peer = soon("hello", client.hello(&address, TEST_TIMEOUT)).await.unwrap();
    assert_eq!(
        (peer.node_id.as_str(), peer.cluster_id, peer.version),
        ("n1", None, crate::wire::VERSION)
    );
    *joining.cluster.lock() = Some([9; 16]);
    let peer = soon("hello", client.hello(&address, TEST_TIMEOUT)).await.unwrap();
    assert_eq!(peer.cluster_id, Some([9; 16]));
}

#[tokio::test]
async fn an_idle_connection_is_kept_alive_by_pings() {
    // A stall of this thread also stops the pings, so allow several attempts.
    for _ in 0..3 {
        if survives_idle_timeout().await {
            return;
        }
    }
    panic!("the connection ends");
}

async fn survives_idle_timeout() -> bool {
    let limits = short_limits();
    let probe = probe();
    let server = serve_with(None, node("n1"), &probe, limits.clone()).await;
    let address = server.local_addr().to_string();
    let client = Client::with_limits(None, node("client"), limits);
    // Held for several times the silence that would end the connection without pings.
    let held = client.send(&address, None, Lane::Data, HOLD, Bytes::new(), TEST_TIMEOUT);
    let held = soon("send", held).await.unwrap();
    let mut held = std::pin::pin!(held.wait());
    if let Ok(early) = tokio::time::timeout(short_limits().silence * 3, &mut held).await {
        assert!(early.is_err(), "{early:?}");
        return false;
    }
    probe.gate.add_permits(1);
    soon("answer", held).await.is_ok()
}

#[tokio::test]
async fn accepting_resumes_after_descriptor_exhaustion() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let failures = AtomicUsize::new(0);
    let served = AtomicBool::new(false);
    let accept = || async {
        const EMFILE: i32 = 24;
        match failures.fetch_add(1, Ordering::SeqCst) {
            0..4 => Err(std::io::Error::from_raw_os_error(EMFILE)),
            4 => Err(std::io::ErrorKind::ConnectionAborted.into()),
            _ => listener.accept().await,
        }
    };
    let (done, wait) = watch::channel(());
    let accepting = accept_loop(accept, |_, _| {
        served.store(true, Ordering::SeqCst);
        let _ = done.send(());
    });
    let mut wait = wait;
    let connect = async {
        let _tcp = tokio::net::TcpStream::connect(address).await.unwrap();
        wait.changed().await.unwrap();
    };
    tokio::select! {
        () = accepting => unreachable!("it accepts for ever"),
        () = soon("accept", connect) => {}
    }
    assert!(served.load(Ordering::SeqCst));
    assert!(failures.load(Ordering::SeqCst) >= 6);
}

#[tokio::test]
async fn side_effect_free_requests_are_cancelled_on_disconnect() {
    let probe = probe();
    let server = serve(None, node("n1"), &probe).await;
    let address = server.local_addr().to_string();
    let leaving = client(None);
    for method in [HOLD, CANCELLABLE] {
        let send = leaving.send(&address, None, Lane::Data, method, Bytes::new(), TEST_TIMEOUT);
        let _pending = soon("send", send).await.unwrap();
    }
    probe.arrived(2).await;
    assert_eq!(probe.running.load(Ordering::SeqCst), 2);
    drop(leaving);
    let ended = async {
        while probe.running.load(Ordering::SeqCst) == 2 {
            tokio::task::yield_now().await;
        }
    };
    soon("the end of one", ended).await;
    // The other request keeps running, since it may be a write.
    assert_eq!(probe.running.load(Ordering::SeqCst), 1);
    probe.gate.add_permits(1);
    let done = async {
        while probe.running.load(Ordering::SeqCst) == 1 {
            tokio::task::yield_now().await;
        }
    };
    soon("the end of the other", done).await;
    server.shutdown().await;
}
