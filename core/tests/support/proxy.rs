//! A TCP proxy that can cut connections, limit bandwidth or add latency.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

#[derive(Clone)]
enum Link {
    Near,
    Slow(u32),
    Far(Duration),
    Limited(watch::Receiver<usize>),
}

/// Forwards connections to a node, and can cut them.
pub struct Proxy {
    address: String,
    /// Each update cuts all connections. New ones are dropped while the value is true.
    cuts: watch::Sender<bool>,
    silences: watch::Sender<()>,
}

impl Proxy {
    /// Starts a proxy for `target` that runs until the runtime shuts down.
    pub async fn start(target: String) -> Proxy {
        Proxy::over(target, Link::Near).await
    }

    /// A proxy limited to `rate` bytes per second in each direction of each connection.
    pub async fn slow(target: String, rate: u32) -> Proxy {
        Proxy::over(target, Link::Slow(rate)).await
    }

    /// A proxy that delays each direction by half of `round_trip`.
    pub async fn far(target: String, round_trip: Duration) -> Proxy {
        Proxy::over(target, Link::Far(round_trip / 2)).await
    }

    /// A proxy on which a direction of a connection stalls while its next read has more than
    /// `max_bytes`, as TCP does on a path that loses large packets.
    pub async fn limited(target: String, max_bytes: watch::Receiver<usize>) -> Proxy {
        Proxy::over(target, Link::Limited(max_bytes)).await
    }

    async fn over(target: String, link: Link) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("its address").to_string();
        let (cuts, cut) = watch::channel(false);
        let (silences, silence) = watch::channel(());
        tokio::spawn(async move {
            while let Ok((mut near, _)) = listener.accept().await {
                let target = target.clone();
                let mut cut = cut.clone();
                if *cut.borrow_and_update() {
                    continue;
                }
                let mut silence = silence.clone();
                silence.mark_unchanged();
                let link = link.clone();
                tokio::spawn(async move {
                    let Ok(mut far) = TcpStream::connect(target).await else { return };
                    let pass_on = async {
                        match link {
                            Link::Near => drop(copy_bidirectional(&mut near, &mut far).await),
                            Link::Slow(rate) => copy_slowly(near, far, rate).await,
                            Link::Far(delay) => copy_later(near, far, delay).await,
                            Link::Limited(max_bytes) => copy_limited(near, far, max_bytes).await,
                        }
                    };
                    let mut pass_on = std::pin::pin!(pass_on);
                    tokio::select! {
                        () = &mut pass_on => {}
                        Ok(()) = silence.changed() => drop(cut.changed().await),
                        _ = cut.changed() => {}
                    }
                });
            }
        });
        Proxy { address, cuts, silences }
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    /// Cuts all open connections, losing any data in flight.
    pub fn cut(&self) {
        self.cuts.send_modify(|_| {});
    }

    /// The number of open connections.
    pub fn connections(&self) -> usize {
        self.cuts.receiver_count() - 1
    }

    /// Stops forwarding on all open connections without closing them.
    pub fn silence(&self) {
        self.silences.send_replace(());
    }

    /// Cuts all open connections, and drops new ones while `blocked`.
    pub fn set_blocked(&self, blocked: bool) {
        self.cuts.send_replace(blocked);
    }
}

async fn copy_slowly(near: TcpStream, far: TcpStream, rate: u32) {
    let (near_in, near_out) = near.into_split();
    let (far_in, far_out) = far.into_split();
    let copy = |mut from: OwnedReadHalf, mut to: OwnedWriteHalf| async move {
        let mut chunk = vec![0; 16 * 1024];
        while let Ok(n @ 1..) = from.read(&mut chunk).await {
            if to.write_all(&chunk[..n]).await.is_err() {
                return;
            }
            tokio::time::sleep(Duration::from_secs_f64(n as f64 / f64::from(rate))).await;
        }
    };
    tokio::select! {
        () = copy(near_in, far_out) => {}
        () = copy(far_in, near_out) => {}
    }
}

async fn copy_limited(near: TcpStream, far: TcpStream, max_bytes: watch::Receiver<usize>) {
    let (near_in, near_out) = near.into_split();
    let (far_in, far_out) = far.into_split();
    let copy = |mut from: OwnedReadHalf, mut to: OwnedWriteHalf| {
        let mut max_bytes = max_bytes.clone();
        async move {
            let mut chunk = vec![0; 16 * 1024];
            while let Ok(n @ 1..) = from.read(&mut chunk).await {
                let fits = max_bytes.wait_for(|max| n <= *max).await.is_ok();
                if !fits || to.write_all(&chunk[..n]).await.is_err() {
                    return;
                }
            }
        }
    };
    tokio::select! {
        () = copy(near_in, far_out) => {}
        () = copy(far_in, near_out) => {}
    }
}

async fn copy_later(near: TcpStream, far: TcpStream, delay: Duration) {
    // Simulate the round trip of the TCP handshake.
    tokio::time::sleep(2 * delay).await;
    let copy = |mut from: OwnedReadHalf, mut to: OwnedWriteHalf| async move {
        let (in_flight, mut arriving) = mpsc::channel::<(Instant, Vec<u8>)>(1024);
        let send = async move {
            let mut chunk = vec![0; 16 * 1024];
            while let Ok(n @ 1..) = from.read(&mut chunk).await {
                if in_flight.send((Instant::now() + delay, chunk[..n].to_vec())).await.is_err() {
                    return;
                }
            }
        };
        let receive = async move {
            while let Some((at, chunk)) = arriving.recv().await {
                tokio::time::sleep_until(at).await;
                if to.write_all(&chunk).await.is_err() {
                    return;
                }
            }
        };
        tokio::join!(send, receive);
    };
    let (near_in, near_out) = near.into_split();
    let (far_in, far_out) = far.into_split();
    tokio::select! {
        () = copy(near_in, far_out) => {}
        () = copy(far_in, near_out) => {}
    }
}
