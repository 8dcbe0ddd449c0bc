//! [`BoundServer`]: an HTTP server from binding its address until it has drained.

use std::io;
use std::net::SocketAddr;

use quorumlite_base::address::split_address;
use quorumlite_base::env;
use quorumlite_base::env::{blocking, socket};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::disk::{Cause, too_many_files};
use quorumlite_cluster::ClusterCore;
use quorumlite_sqlite::Origin;
use tracing::Instrument;

use super::{CancellationToken, DRAIN_TIMEOUT, HttpOptions, Listener, PREPARE, Server};
use crate::Consistency;
use crate::api::node::Node;
use crate::backend::Backend;
use crate::local::LocalNode;

/// A server that has its address and valid options, but accepts no connections yet.
pub(crate) struct BoundServer {
    listener: Listener,
    server: Server,
    /// The URL at which clients reach it.
    pub(crate) url: String,
    pub(crate) port: u16,
}

impl BoundServer {
    /// Listens at `address`. If that is a wildcard, the URL has the host of `member_address`.
    pub(crate) async fn bind(
        address: &str,
        options: HttpOptions,
        member_address: Option<&str>,
    ) -> Result<BoundServer> {
        let prepare = *PREPARE.get().ok_or_else(not_installed)?;
        let listener = socket::listen(address).await.map_err(|e| cannot_listen(address, e))?;
        let local = listener.local_addr().map_err(|e| cannot_listen(address, e))?;
        let is_loopback = local.ip().to_canonical().is_loopback();
        if !is_loopback && options.users.is_none() && !options.allow_anonymous {
            let message = format!(
                "http={address:?} is reachable from other machines and has no users: add \
                 http_users, or set http_allow_anonymous to let anyone read and write"
            );
            return Err(Error::invalid(message));
        }
        let url = advertised_url(&options, local, member_address);
        let server = blocking(move || prepare(options, local)).await?;
        Ok(BoundServer { listener, server, url, port: local.port() })
    }

    /// Serves with a new handle to `node`, until `core` shuts down or the token is cancelled.
    pub(crate) fn start(self, core: &ClusterCore, node: &LocalNode) -> CancellationToken {
        let BoundServer { listener, server, url, .. } = self;
        let node = Node::on(Backend::direct(node.another_weak()).with(|sql| {
            sql.origin = Origin::Http;
            // Each request for SQL has its own level. Lists must also work during an outage.
            sql.consistency = Some(Consistency::Session);
        }));
        let token = core.servers.stop.child_token();
        let shutdown = token.clone();
        let task = async move {
            tracing::info!(%url, "serving HTTP");
            let expired = async {
                shutdown.cancelled().await;
                env::sleep(DRAIN_TIMEOUT).await;
            };
            tokio::select! {
                () = server(listener, node.clone(), shutdown.clone()) => {}
                () = expired => tracing::warn!("timed out waiting for HTTP requests while closing"),
            }
            if let Err(error) = node.close().await {
                tracing::warn!(%error, "cannot close the HTTP server's handle");
            }
        };
        let span = tracing::info_span!("http", node = core.replica.node_id());
        env::spawn_tracked(&core.servers.tracker, task.instrument(span));
        token
    }
}

fn advertised_url(
    options: &HttpOptions,
    local: SocketAddr,
    member_address: Option<&str>,
) -> String {
    if let Some(url) = &options.advertise {
        return url.clone();
    }
    let scheme = if options.cert.is_some() { "https" } else { "http" };
    let named =
        if local.ip().is_unspecified() { member_address } else { options.address.as_deref() };
    let loopback = if local.is_ipv4() { "127.0.0.1" } else { "::1" };
    let host = named.and_then(split_address).map_or(loopback, |(host, _)| host);
    if host.contains(':') {
        format!("{scheme}://[{host}]:{}", local.port())
    } else {
        format!("{scheme}://{host}:{}", local.port())
    }
}

fn not_installed() -> Error {
    let message = "the node's process has no HTTP server. A Rust application must call \
                   quorumlite_http::install() first; other builds need the cargo feature `http`, \
                   which Android and iOS do not have";
    Error::invalid(message)
}

fn cannot_listen(address: &str, error: io::Error) -> Error {
    let message = format!("cannot serve HTTP at {address}: {error}");
    match error.kind() {
        io::ErrorKind::AddrInUse => Error::new(ErrorCode::ConfigAddressInUse, message),
        _ if Cause::of(&error) == Cause::TooManyFiles => too_many_files(message),
        _ => Error::invalid(message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_has_a_reachable_host_and_the_bound_port() {
        for (address, local, member, url) in [
            ("localhost:0", "127.0.0.1:41", Some("db1:7001"), "http://localhost:41"),
            ("0.0.0.0:41", "0.0.0.0:41", Some("db1:7001"), "http://db1:41"),
            ("0.0.0.0:41", "0.0.0.0:41", None, "http://127.0.0.1:41"),
            ("[::]:41", "[::]:41", None, "http://[::1]:41"),
        ] {
            let options = HttpOptions { address: Some(address.into()), ..HttpOptions::default() };
            assert_eq!(advertised_url(&options, local.parse().unwrap(), member), url);
        }
    }
}
