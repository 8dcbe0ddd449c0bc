//! How the command line tool talks to a node: to one that runs in another process, through a socket in its data directory,
//! and in the same words to one that it has opened itself. Not a stable interface: the tool is the interface.
//!
//! [`door`] lets in, [`guest`] serves one connection, [`Client`] is the other end.
//!
//! A client begins with [`HELLO`](wire::HELLO), and the node answers with an empty reply, or an error. Then come frames
//! (four bytes of length, and a message of [`wire`]): a request, its reply, the next request. A request that comes before the
//! reply ends the work on the one before, as the end of the connection does.

mod client;
mod connection;
mod door;
mod generated;
mod guest;
mod session;
mod status;
#[cfg(test)]
mod tests;
mod wire;

pub use client::Client;
pub(crate) use door::open;
pub use quorumlite_cluster::backup_file::AutoDecompress;
pub use session::{Answer, ClientSession};

/// The name of the socket in the data directory.
const SOCKET: &str = "quorumlite.sock";
