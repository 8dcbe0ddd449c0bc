//! The interface between a node and its HTTP server, which is in the crate `quorumlite-http`.
//!
//! A Rust application calls `quorumlite_http::install()` once and sets
//! [`Config::http`](crate::Config::http); it needs nothing from this module.
//!
//! [`Node::open`] locks the directory, binds the address, rejects one other than loopback that has
//! neither users nor `allow_anonymous`, and calls [`Prepare`]. Only then does it start the node,
//! and once that is ready it runs the [`Server`]. A client does all this when it takes over.

mod bound;
pub(crate) mod console;

use std::net::SocketAddr;
use std::sync::OnceLock;
use std::time::Duration;

pub(crate) use bound::BoundServer;
use quorumlite_base::boxed::Boxed;
pub use quorumlite_base::env::socket::{Listener, PeerUser, Stream};
use quorumlite_base::error::Result;
pub use quorumlite_cluster::config::http_options::HttpOptions;
pub use tokio_util::sync::CancellationToken;

use crate::api::node::Node;

/// Creates the server for a bound address. It runs on a thread that may block, to read the users
/// file and the certificates. An error, usually `CONFIG_INVALID`, makes [`Node::open`] fail.
pub type Prepare = fn(HttpOptions, SocketAddr) -> Result<Server>;

/// Serves requests until the token is cancelled, and completes when the requests in progress have
/// been answered. The future is dropped if that takes longer than [`DRAIN_TIMEOUT`].
///
/// The handle belongs to this server, and does not keep the node open. It works until the future
/// ends.
pub type Server = Box<dyn FnOnce(Listener, Node, CancellationToken) -> Boxed<'static, ()> + Send>;

/// How long closing a node waits for the requests in progress. It is less than the time
/// that the language bindings allow for closing at process exit.
pub const DRAIN_TIMEOUT: Duration = Duration::from_secs(4);

static PREPARE: OnceLock<Prepare> = OnceLock::new();

/// Whether this process can serve HTTP.
pub(crate) fn is_installed() -> bool {
    PREPARE.get().is_some()
}

/// Sets the HTTP server of all nodes in this process. Later calls have no effect.
pub fn install(prepare: Prepare) {
    quorumlite_base::host::fork::once(&PREPARE, || prepare);
}
