//! [`Acceptor`]: accepts connections, and binds again after a suspension or when the socket dies.
//!
//! iOS reclaims the sockets of a suspended application. `accept` then fails forever or never
//! returns. No portable socket option reveals that, so the acceptor connects to itself.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::{Duration, Instant};

use quorumlite_base::backoff::Backoff;
use quorumlite_base::env;
use quorumlite_base::env::socket::{self, Listener, Stream};
use quorumlite_base::sync::Mutex;
use tokio::sync::{Notify, watch};

/// The interval of probes while no peer is connected.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// A listener that does not accept a probe within this time is dead.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The pauses after a failed `accept` or `bind`.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_secs(1));

/// Keeps one address bound, except while suspended.
#[derive(Default)]
pub(super) struct Acceptor {
    suspended: watch::Sender<bool>,
    is_unbound: watch::Sender<bool>,
    /// Requests a probe.
    suspect: Notify,
    accepted: Notify,
    /// When `accept` last failed.
    last_failure: Mutex<Option<Instant>>,
}

/// Frees the address when dropped, even if a forked child has a copy of the socket.
struct Bound(Listener);

impl Drop for Bound {
    fn drop(&mut self) {
        self.0.stop();
    }
}

impl Acceptor {
    /// Passes connections to `serve` until dropped. `listener` is bound to `address`.
    pub(super) async fn run(
        &self,
        mut listener: Listener,
        address: SocketAddr,
        has_peers: impl Fn() -> bool,
        serve: impl Fn(Stream, SocketAddr),
    ) {
        loop {
            let bound = Bound(listener);
            let accept = || async { bound.0.accept().await.inspect_err(|_| self.record_failure()) };
            let accepting = accept_loop(accept, |stream, from| {
                self.accepted.notify_waiters();
                serve(stream, from);
            });
            tokio::select! {
                biased;
                () = self.until_suspended(true) => {}
                () = accepting => {}
                () = self.until_dead(address, &has_peers), if matches!(bound.0, Listener::Tcp(_)) => {
                    tracing::warn!(%address, "the listening socket has failed; binding it again");
                }
            }
            // If other code closed the descriptor, its number may now be another file's. Apple's
            // systems do not report the address of a reclaimed socket.
            if cfg!(target_vendor = "apple") || bound.0.local_addr().is_ok_and(|at| at == address) {
                drop(bound);
            } else {
                std::mem::forget(bound);
            }
            self.is_unbound.send_replace(true);
            listener = self.bind(address).await;
            self.is_unbound.send_replace(false);
        }
    }

    fn record_failure(&self) {
        *self.last_failure.lock() = Some(env::now());
        self.suspect.notify_one();
    }

    /// Whether `accept` has failed so recently that connections may still wait for its next
    /// attempt.
    pub(super) fn is_failing(&self) -> bool {
        self.last_failure.lock().is_some_and(|failure| env::since(failure) < 2 * BACKOFF.longest())
    }

    /// Closes or binds the socket, and waits up to a second for that.
    pub(super) async fn set_suspended(&self, is_suspended: bool) {
        if !self.suspended.send_replace(is_suspended) && !is_suspended {
            // The system may have suspended the process without notice.
            self.suspect.notify_one();
        }
        let mut is_unbound = self.is_unbound.subscribe();
        _ = env::timeout(BACKOFF.longest(), is_unbound.wait_for(|now| *now == is_suspended)).await;
    }

    pub(super) async fn until_suspended(&self, is_suspended: bool) {
        _ = self.suspended.subscribe().wait_for(|now| *now == is_suspended).await;
    }

    /// Retries forever, because a device's address returns only with its network.
    async fn bind(&self, address: SocketAddr) -> Listener {
        let mut failures = 0_u32;
        loop {
            self.until_suspended(false).await;
            match socket::listen(&address.to_string()).await {
                Ok(listener) => return listener,
                Err(error) if failures == 0 => {
                    tracing::warn!(%address, %error, "cannot listen now; trying again");
                }
                Err(_) => {}
            }
            env::sleep(BACKOFF.pause(failures)).await;
            failures = failures.saturating_add(1);
        }
    }

    async fn until_dead(&self, address: SocketAddr, has_peers: impl Fn() -> bool) {
        loop {
            let interval = env::coalesced_delay(PROBE_INTERVAL);
            let is_suspect = env::timeout(interval, self.suspect.notified()).await.is_ok();
            if (is_suspect || !has_peers()) && self.is_dead(address).await {
                return;
            }
        }
    }

    async fn is_dead(&self, mut address: SocketAddr) -> bool {
        if address.ip().is_unspecified() {
            address.set_ip(match address {
                SocketAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
                SocketAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
            });
        }
        let probe = async {
            match socket::connect(address).await {
                Ok(_open) => std::future::pending().await,
                // Other errors, such as a lack of descriptors, say nothing about the listener.
                Err(e) => e.kind() == io::ErrorKind::ConnectionRefused,
            }
        };
        tokio::select! {
            biased;
            () = self.accepted.notified() => false,
            is_dead = env::timeout(PROBE_TIMEOUT, probe) => is_dead.unwrap_or(true),
        }
    }
}

/// Accepts connections forever. Backs off while descriptors or memory are exhausted.
pub(super) async fn accept_loop<F, S>(
    mut accept: impl FnMut() -> F,
    mut serve: impl FnMut(S, SocketAddr),
) where
    F: Future<Output = io::Result<(S, SocketAddr)>>,
{
    /// Far below the limit on unauthenticated connections, so each is read before it can be
    /// evicted.
    const ACCEPT_BATCH: usize = 4;
    /// A dead socket may report aborted connections forever.
    const MAX_ABORTED: u32 = 64;
    let mut failures = 0_u32;
    let mut aborted = 0;
    for accepted in 1..=usize::MAX {
        if accepted % ACCEPT_BATCH == 0 {
            tokio::task::yield_now().await;
        }
        match accept().await {
            Ok((tcp, address)) => {
                failures = 0;
                aborted = 0;
                serve(tcp, address);
            }
            // The peer disconnected before it was accepted.
            Err(e)
                if aborted < MAX_ABORTED
                    && matches!(
                        e.kind(),
                        io::ErrorKind::ConnectionAborted
                            | io::ErrorKind::ConnectionReset
                            | io::ErrorKind::Interrupted
                    ) =>
            {
                aborted += 1
            }
            Err(error) => {
                if failures == 0 {
                    tracing::warn!(%error, "cannot accept connections now; trying again");
                }
                env::sleep(BACKOFF.pause(failures)).await;
                failures = failures.saturating_add(1);
            }
        }
    }
}
