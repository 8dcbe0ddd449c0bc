//! The protocol between the command line tool and a node, over a socket in the data directory or a
//! pipe within the process. This is not a stable interface.
//!
//! [`listener`] accepts connections, [`server`] serves one, and [`Client`] is the other end.
//!
//! A client sends [`HELLO`](wire::HELLO), and the node answers with an empty reply or an error.
//! Requests and replies then alternate, each a four-byte length and a [`wire`] message. A new
//! request, or a disconnect, cancels the request in progress.

mod client;
mod connection;
mod console;
mod feed;
mod feed_wire;
mod generated;
mod listener;
mod server;
mod session;
mod status;
#[cfg(test)]
mod tests;
mod wire;

pub use client::Client;
pub use console::ClientConsole;
pub use feed::ClientFeed;
pub(crate) use listener::open;
pub use quorumlite_cluster::backup_file::AutoDecompress;
pub use session::{ClientSession, StatementResult};

/// The name of the socket in the data directory.
const SOCKET: &str = "quorumlite.sock";
