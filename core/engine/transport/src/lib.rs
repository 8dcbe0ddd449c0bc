//! Framed requests and responses between nodes, over mutual TLS. Bodies are opaque here;
//! `quorumlite-cluster` defines their meaning.
//!
//! One connection carries one [`Lane`] between two nodes. It starts with a hello in both directions
//! (protocol version, cluster id, node id); only then do requests reach the [`Handler`]. The bytes
//! on the wire are described in `wire.rs`.
//!
//! This is an internal crate with no stable API. Applications use the `quorumlite` crate.

#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]
#![warn(unreachable_pub)]
#![allow(missing_docs, reason = "only what `quorumlite` re-exports is public API")]
#![forbid(unsafe_code)]

mod build;
mod call;
mod certificates;
mod client;
mod connection;
mod device_tls;
mod expiry;
mod handshake;
#[cfg(feature = "http-client")]
pub mod http_client;
mod limits;
mod link;
mod listener;
pub mod local_network;
mod machines;
mod outgoing;
mod preauth;
mod resolver;
mod same_user;
mod secret;
mod security;
mod server;
pub mod srv;
#[cfg(test)]
mod tests;
mod tls;
mod tls_config;
mod token;
mod traffic;
mod unauthenticated;
mod wire;

use std::sync::Arc;

pub use build::{Build, recheck_compatible};
use bytes::Bytes;
pub use call::{CallError, PendingCall};
pub use client::Client;
pub use expiry::Expiry;
use futures_util::future::BoxFuture;
pub use limits::Limits;
pub use link::Link;
pub use machines::{machines, pinned_address, resolve_service};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::token::Device;
pub use security::Security;
pub use server::Server;
pub use tls::Tls;
pub use token::{Token, Trust};
pub use traffic::Traffic;
pub use wire::Credential;

/// The random id that a cluster gets at its first bootstrap.
pub type ClusterId = [u8; 16];

/// Independent connections per pair of nodes, so that heartbeats never wait behind data, nor data
/// behind snapshots.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Lane {
    /// Votes, heartbeats and small requests.
    Control,
    /// Log entries and forwarded statements.
    Data,
    /// Snapshots, and probes of the network.
    Bulk,
    /// All requests of a dial-out replica, which is not a member.
    Replica,
}

impl Lane {
    /// Whether its connections are [eager](quorumlite_base::env::Eager). The work for devices and
    /// snapshots must not delay the apply thread. And an eager connection runs the tasks that it
    /// wakes, which a hanging disk can block: the pings that detect this must not depend on them.
    pub(crate) fn is_eager(self) -> bool {
        self == Lane::Data
    }

    /// The largest request or response body that this lane carries, in bytes. Larger messages are
    /// refused before they are sent; cut them into chunks.
    pub(crate) fn max_body(self) -> usize {
        self.max_frame() - wire::MAX_HEAD
    }

    fn max_frame(self) -> usize {
        match self {
            Lane::Control => 8 * 1024 * 1024,
            Lane::Data | Lane::Bulk | Lane::Replica => 32 * 1024 * 1024,
        }
    }

    /// The maximum number of concurrently handled requests per connection.
    fn concurrency(self) -> u32 {
        match self {
            Lane::Control | Lane::Data | Lane::Replica => 256,
            Lane::Bulk => 16,
        }
    }
}

/// The peer's details from its hello.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// The peer's node ID. It is well-formed, but any holder of the cluster's credentials can
    /// claim any ID. That of a device is `device:` and its token's name, which no member can have.
    pub node_id: String,
    /// The peer's cluster, or `None` until it has joined or bootstrapped one.
    pub cluster_id: Option<ClusterId>,
    /// The newest protocol version that both sides speak.
    pub version: u32,
    /// The connection's lane.
    pub lane: Lane,
    /// The peer's build.
    pub build: Build,
    /// The peer's advertised address, if it claims to be a member.
    pub address: Option<String>,
    /// Distinguishes nodes with the same ID, and the runs of one node. Empty if an older version
    /// dialled.
    pub instance: Vec<u8>,
    /// A digest of the initial peers that it has reached, while it waits to bootstrap.
    pub peers_digest: Option<String>,
    /// The node ID that the peer expected when it dialled, if it sent one.
    pub expects: Option<String>,
    /// Whether the peer dialled as the leader of its cluster.
    pub leads: bool,
    /// The device that dialled, or `None` if the peer has the cluster's credentials.
    pub device: Option<Device>,
}

impl Peer {
    /// Whether the peer has dialled this address to reach a member of its cluster.
    pub fn expects_member(&self) -> bool {
        self.cluster_id.is_some() && self.expects.is_some()
    }

    /// Whether that cluster counts on the node `node_id` here. A node without a leader may be the
    /// remnant of a cluster, so it must know the name too.
    pub fn claims(&self, node_id: &str) -> bool {
        self.expects_member() && (self.leads || self.expects.as_deref() == Some(node_id))
    }

    /// As [`Lane::concurrency`]. A device gets less, because each answer that it leaves unread
    /// holds memory.
    fn concurrency(&self) -> u32 {
        if self.device.is_some() { 16 } else { self.lane.concurrency() }
    }
}

/// This node's identity. It changes once, when a joining node learns its cluster.
pub trait Local: Send + Sync + 'static {
    /// This node's ID.
    fn node_id(&self) -> String;

    /// The cluster that this node belongs to, once that is known.
    fn cluster_id(&self) -> Option<ClusterId>;

    /// This node's build.
    fn build(&self) -> Build {
        Build::default()
    }

    /// The [`Build::feature_version`] of [`Local::build`], which rises.
    fn feature_version(&self) -> u32 {
        self.build().feature_version
    }

    /// This node's advertised address, if it is a member of its cluster.
    fn address(&self) -> Option<String> {
        None
    }

    /// Uniquely identifies this open node, even among nodes with the same ID.
    fn instance(&self) -> Vec<u8> {
        Vec::new()
    }

    /// A digest of the initial peers that this node has reached, while it waits to bootstrap.
    fn peers_digest(&self) -> Option<String> {
        None
    }

    /// Whether this node is the leader of its cluster.
    fn leads(&self) -> bool {
        false
    }

    /// Decides whether a connection to `address` may be opened.
    fn check_may_dial(&self, _address: &str) -> Result<()> {
        Ok(())
    }

    /// Whether connections without TLS may be with anyone, and not only with this user's processes.
    fn is_insecure(&self) -> bool {
        false
    }

    /// The byte counters shared by all connections.
    fn traffic(&self) -> Arc<Traffic> {
        Arc::default()
    }

    /// The text last passed to [`Local::store_authorities`], in this run or an earlier one.
    fn stored_authorities(&self) -> Option<String> {
        None
    }

    /// Durably stores the certificate authorities that this device trusts.
    fn store_authorities(&self, _text: &str) {}

    /// Called after a successful handshake in either direction.
    fn on_hello(&self, _peer: &Peer) {}

    /// Called when either side refuses the other because their builds are incompatible.
    fn on_incompatible_build(&self, _refusal: &Error) {}

    /// Decides whether to accept a peer, once per connection. An error is sent to the peer. By
    /// default, refuses a peer from another cluster.
    fn admit(&self, peer: &Peer) -> Result<()> {
        same_cluster(self.cluster_id(), peer)
    }
}

/// The check that both sides make: two known cluster ids must be equal.
fn same_cluster(ours: Option<ClusterId>, peer: &Peer) -> Result<()> {
    match (ours, peer.cluster_id) {
        (Some(ours), Some(theirs)) if ours != theirs => Err(Error::new(
            ErrorCode::ForbiddenCluster,
            format!(
                "node {:?} belongs to another cluster ({} here, {} there); check the addresses in \
                 join. To move that node to this cluster, stop it, and move its data directory away, \
                 and its database files too. SQLite can still read its writes from those files",
                peer.node_id,
                hex(&ours),
                hex(&theirs)
            ),
        )),
        _ => Ok(()),
    }
}

/// Formats an ID as 32 hexadecimal digits.
pub fn hex(id: &ClusterId) -> String {
    id.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Answers the requests of peers whose hello was accepted.
pub trait Handler: Send + Sync + 'static {
    /// Handles one request.
    ///
    /// Called in arrival order per connection. The future is polled once before the next request is
    /// dispatched, then runs concurrently: do order-sensitive work before the first await. Reading
    /// pauses while [`Lane::concurrency`] requests are running. A request outlives its connection
    /// unless it is a device's or [`Handler::cancels_on_disconnect`];
    /// otherwise only [`Server::shutdown`] aborts it.
    ///
    /// `body` is a slice of the connection's read buffer: copy any data that is kept for long.
    fn handle(&self, peer: &Peer, method: u32, body: Bytes) -> BoxFuture<'static, Result<Bytes>>;

    /// Identifies a caller that has no certificate. An error is sent to the caller.
    fn authenticate(&self, _credential: &Credential) -> Result<Device> {
        Err(Error::new(ErrorCode::ForbiddenToken, "this node accepts no tokens"))
    }

    /// Called once for each connection of a device, which closes when the future completes.
    fn access_ended(&self, _device: &Device) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }

    /// Called after a successful handshake on an incoming connection.
    fn connected(&self, _peer: &Peer) {}

    /// Called when a connection from this peer closes, except during this node's shutdown.
    fn disconnected(&self, _peer: &Peer) {}

    /// Whether to cancel requests of this method when their connection closes. For methods without
    /// side effects.
    fn cancels_on_disconnect(&self, _method: u32) -> bool {
        false
    }
}
