//! Finding out which nodes are behind a list of addresses, before they are known as members.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, select_all};
use futures_util::{FutureExt, Stream};
use quorumlite_base::address::split_address;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_transport::local_network::is_local_network;
use quorumlite_transport::{CallError, Peer, machines, pinned_address};

use crate::peers::Peers;

/// The timeout of one handshake.
pub(crate) const HELLO_TIMEOUT: Duration = Duration::from_secs(2);

impl Peers {
    /// Performs a handshake with all addresses concurrently.
    pub async fn handshake_all(&self, addresses: Vec<String>) -> Vec<(String, Result<Peer>)> {
        self.handshakes(addresses, env::now() + HELLO_TIMEOUT).await
    }

    pub(crate) async fn handshakes(
        &self,
        addresses: Vec<String>,
        deadline: Instant,
    ) -> Vec<(String, Result<Peer>)> {
        // Resolve concurrently, so that a slow lookup delays no other.
        let asked = addresses.into_iter().map(|address| async {
            let is_mdns = is_local_network(&address);
            let nodes = self.replica.identity.resolve_seed(address).await.into_iter();
            join_all(nodes.map(|node| self.handshake(node, is_mdns, deadline))).await
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// Performs a handshake with each machine behind these addresses, and yields results as they
    /// arrive.
    pub(crate) fn handshake_stream(
        &self,
        addresses: Vec<String>,
        deadline: Instant,
    ) -> impl Stream<Item = (String, Result<Peer>)> + Unpin {
        let asked = addresses.into_iter().map(|address| {
            let is_mdns = is_local_network(&address);
            let found = async move {
                let all = async {
                    let nodes = self.replica.identity.resolve_seed(address.clone()).await;
                    join_all(nodes.iter().map(|node| machines(node))).await.concat()
                };
                let found = env::timeout(HELLO_TIMEOUT, all).await;
                let found = found.unwrap_or_else(|_| vec![address]);
                let hello = |a| Box::pin(self.handshake(a, is_mdns, deadline));
                let asked = found.into_iter().map(hello);
                asked.collect::<FuturesUnordered<_>>()
            };
            Box::pin(found.flatten_stream())
        });
        select_all(asked)
    }

    /// `is_mdns`: the address came from local network discovery, so it may belong to an unrelated
    /// cluster.
    async fn handshake(
        &self,
        address: String,
        is_mdns: bool,
        deadline: Instant,
    ) -> (String, Result<Peer>) {
        let left = deadline.saturating_duration_since(env::now());
        let hello = self.replica.client.hello(&address, left.min(HELLO_TIMEOUT)).await;
        let hello = hello.map_err(CallError::into_error).map_err(|e| match e.kind() {
            ErrorKind::Forbidden if is_mdns && e.code() != ErrorCode::ForbiddenVersion => {
                Error::new(
                    ErrorCode::PeerUnreachable,
                    format!(
                        "the node announced there does not belong to this cluster: {}",
                        e.message()
                    ),
                )
            }
            _ => e,
        });
        (address, hello)
    }

    /// See [`is_own`].
    pub(crate) fn is_own(&self, address: &str) -> bool {
        let advertised = self.replica.address().unwrap_or_default();
        let pinned = pinned_address(address).map(|at| at.to_string());
        let address = pinned.as_deref().unwrap_or(address);
        is_own(address, advertised, self.replica.server.as_ref().map(|server| server.local_addr()))
    }
}

/// Whether `address` is the advertised address or another spelling of the bound one. Host names are
/// not resolved, because they may stand for several nodes.
fn is_own(address: &str, advertised: &str, bound: Option<SocketAddr>) -> bool {
    if address == advertised {
        return true;
    }
    let parse = |address| {
        let (host, port) = split_address(address)?;
        let ip = match host {
            "localhost" => IpAddr::V4(Ipv4Addr::LOCALHOST),
            host => host.parse().ok()?,
        };
        Some(SocketAddr::new(ip, port))
    };
    let Some(named) = parse(address) else { return false };
    parse(advertised) == Some(named)
        || bound.is_some_and(|bound| {
            let everywhere = bound.ip().is_unspecified() && named.ip().is_loopback();
            bound.port() == named.port() && (bound.ip() == named.ip() || everywhere)
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_knows_its_own_address_in_every_spelling() {
        let bound = |address: &str| Some(address.parse().unwrap());
        for (address, advertised, bound, own) in [
            ("n1:7001", "n1:7001", bound("10.0.0.1:7001"), true),
            ("10.0.0.1:7001", "n1:7001", bound("10.0.0.1:7001"), true),
            ("localhost:7001", "127.0.0.1:7001", bound("127.0.0.1:7001"), true),
            ("127.0.0.1:7001", "localhost:7001", bound("127.0.0.1:7001"), true),
            ("[0::1]:7001", "[::1]:7001", bound("[::1]:7001"), true),
            ("localhost:7001", "n1:7001", bound("0.0.0.0:7001"), true),
            ("127.0.0.1:7002", "127.0.0.1:7001", bound("127.0.0.1:7001"), false),
            ("127.0.0.2:7001", "127.0.0.1:7001", bound("127.0.0.1:7001"), false),
            ("10.0.0.2:7001", "10.0.0.1:7001", bound("0.0.0.0:7001"), false),
            // It may come to stand for another node.
            ("nodes.internal:7001", "10.0.0.1:7001", bound("0.0.0.0:7001"), false),
        ] {
            assert_eq!(is_own(address, advertised, bound), own, "{address} {advertised} {bound:?}");
        }
    }
}
