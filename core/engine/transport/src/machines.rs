//! Name resolution. A name may resolve to several addresses of one machine, any of which will do,
//! or to several machines, which [`machines`] separates.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorumlite_base::env;
use quorumlite_base::env::socket;

use crate::local_network::is_local_network;
use crate::resolver::Resolver;
use crate::srv::is_service;
use crate::{local_network, srv};

/// The delay before the next address is tried in parallel.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// The timeout for resolving a service name.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// Separates a name from the socket address that it is pinned to.
const AT: char = '@';

/// Strips the pinned socket address, if any.
pub(super) fn name_of(address: &str) -> &str {
    address.split(AT).next().unwrap_or(address)
}

/// The socket address that [`machines`] has pinned `address` to, if any.
pub fn pinned_address(address: &str) -> Option<SocketAddr> {
    address.split_once(AT)?.1.parse().ok()
}

/// Connects to "host:port", or to the socket address after an "@". A name's addresses are tried
/// concurrently, alternating between IPv4 and IPv6 (RFC 8305, "Happy Eyeballs").
pub(super) async fn connect(address: &str, resolver: &Resolver) -> io::Result<socket::Stream> {
    if is_service(address) {
        return Err(srv::no_nodes_error(address));
    }
    match address.split_once(AT) {
        Some((_, machine)) => match machine.parse() {
            Ok(machine) => socket::connect(machine).await,
            Err(_) => {
                Err(io::Error::new(io::ErrorKind::InvalidInput, "not the address of a machine"))
            }
        },
        None => {
            connect_any(interleave_families(resolver.resolve(address).await?.into_iter())).await
        }
    }
}

/// Resolves a service name to its nodes. Returns `address` itself if it is no service or has no
/// nodes.
pub async fn resolve_service(address: String) -> Vec<String> {
    if !is_service(&address) {
        return vec![address];
    }
    let look_up = async {
        if is_local_network(&address) {
            local_network::nodes().await
        } else {
            srv::nodes(&address).await
        }
    };
    // Leave the caller time for the handshakes.
    let found = env::timeout(LOOKUP_TIMEOUT, look_up).await;
    match found.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
        Ok(nodes) if !nodes.is_empty() => nodes,
        Ok(_) => vec![address],
        Err(e) => {
            tracing::warn!(address, error = %e, "cannot resolve the service name");
            vec![address]
        }
    }
}

/// One [`Client`](crate::Client) address for each machine behind `address`. Returns `address`
/// itself if it is a single machine or cannot be resolved.
pub async fn machines(address: &str) -> Vec<String> {
    match socket::look_up(address).await {
        Ok(found) => split_by_machine(address, &found.collect::<Vec<_>>()),
        Err(_) => vec![address.to_owned()],
    }
}

/// Assumes that a machine has at most one address per family.
fn split_by_machine(address: &str, found: &[SocketAddr]) -> Vec<String> {
    let v4 = found.iter().filter(|at| at.is_ipv4()).count();
    match v4.max(found.len() - v4) {
        0 | 1 => vec![address.to_owned()],
        _ => found.iter().map(|at| format!("{address}{AT}{at}")).collect(),
    }
}

fn interleave_families(found: impl Iterator<Item = SocketAddr>) -> VecDeque<SocketAddr> {
    let found: Vec<_> = found.collect();
    let is_first = |at: &SocketAddr| at.is_ipv4() == found[0].is_ipv4();
    let (first, second): (Vec<_>, Vec<_>) = found.iter().copied().partition(is_first);
    let mut first = first.into_iter();
    let mut second = second.into_iter();
    let mut ordered = VecDeque::with_capacity(found.len());
    while ordered.len() < found.len() {
        ordered.extend(first.next());
        ordered.extend(second.next());
    }
    ordered
}

async fn connect_any(mut addresses: VecDeque<SocketAddr>) -> io::Result<socket::Stream> {
    let mut attempts = FuturesUnordered::new();
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    loop {
        match addresses.pop_front() {
            Some(address) => attempts.push(socket::connect(address)),
            None if attempts.is_empty() => return Err(last),
            None => {}
        }
        tokio::select! {
            Some(connected) = attempts.next() => match connected {
                Ok(tcp) => return Ok(tcp),
                Err(e) => last = e,
            },
            () = env::sleep(ATTEMPT_DELAY), if !addresses.is_empty() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;

    use tokio::net::{TcpListener, TcpSocket};

    use super::*;
    use crate::resolver::AfterFailure;

    fn at(address: &str) -> SocketAddr {
        address.parse().unwrap()
    }

    #[test]
    fn a_dual_stack_host_is_one_machine() {
        let one = [at("10.0.0.1:7001"), at("[fd00::1]:7001")];
        assert_eq!(split_by_machine("db:7001", &one), ["db:7001"]);
        assert_eq!(split_by_machine("db:7001", &[]), ["db:7001"]);
        let two = [at("10.0.0.1:7001"), at("10.0.0.2:7001")];
        assert_eq!(
            split_by_machine("db:7001", &two),
            ["db:7001@10.0.0.1:7001", "db:7001@10.0.0.2:7001"]
        );
        assert_eq!(name_of("db:7001@10.0.0.1:7001"), "db:7001");
    }

    #[test]
    fn address_families_alternate() {
        let found = ["[fd00::1]:1", "[fd00::2]:1", "[fd00::3]:1", "10.0.0.1:1"].map(at);
        let ordered = interleave_families(found.into_iter());
        assert_eq!(ordered, ["[fd00::1]:1", "10.0.0.1:1", "[fd00::2]:1", "[fd00::3]:1"].map(at));
        assert!(interleave_families(std::iter::empty()).is_empty());
    }

    /// A listener that ignores new connections, and those that fill its backlog.
    fn full_listener() -> (TcpListener, Vec<TcpStream>) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(at("127.0.0.1:0")).unwrap();
        let listener = socket.listen(1).unwrap();
        let address = listener.local_addr().unwrap();
        let mut backlog = Vec::new();
        while let Ok(stream) = TcpStream::connect_timeout(&address, Duration::from_millis(200)) {
            backlog.push(stream);
        }
        (listener, backlog)
    }

    #[tokio::test]
    async fn an_unresponsive_address_does_not_block_the_others() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let good = listener.local_addr().unwrap();
        let closed = at(&quorumlite_base::testing::free_address());
        let (unresponsive, _backlog) = full_listener();
        let all = VecDeque::from([unresponsive.local_addr().unwrap(), closed, good]);
        let peer = |stream| match stream {
            socket::Stream::Tcp(stream) => stream.peer_addr().ok(),
            socket::Stream::Simulated(_) => None,
        };
        // Linux would give up on the first address only after two minutes.
        let connected = tokio::time::timeout(Duration::from_secs(60), connect_any(all)).await;
        assert_eq!(peer(connected.expect("it tries the others").unwrap()), Some(good));
        let refused = connect_any(VecDeque::from([closed])).await.err().unwrap();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        let machine = format!("a-name.invalid:7001@{good}");
        let resolver = Resolver::new(AfterFailure::Keep);
        assert_eq!(peer(connect(&machine, &resolver).await.unwrap()), Some(good));
        assert!(connect("a-name.invalid:7001", &resolver).await.is_err());
    }
}
