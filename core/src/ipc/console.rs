//! The HTTP server of `quorumlite console`, which runs in the node's process for as long as the
//! tool stays connected. Other users of the machine can reach its port, so it requires a token.

use quorumlite_base::error::{Error, Result};
use quorumlite_cluster::hex;
use quorumlite_cluster::random::random_id;
use tokio_util::sync::DropGuard;

use super::connection::{Connection, unexpected};
use crate::http::{BoundServer, HttpOptions};
use crate::local::LocalNode;

/// Created by [`Client::console`](super::Client::console). Dropping it stops the server.
pub struct ClientConsole {
    pub(super) connection: Connection,
    /// The URL of the console, including its token.
    pub url: String,
}

impl ClientConsole {
    /// Waits until the node is gone.
    pub async fn disconnected(mut self) -> Error {
        self.connection.reply().await.err().unwrap_or_else(unexpected)
    }
}

/// Starts a server on a loopback port. Returns the console's URL and a guard that stops it.
pub(super) async fn start(node: &LocalNode, port: u32) -> Result<(String, DropGuard)> {
    let (address, token) = (format!("127.0.0.1:{port}"), hex(&random_id()?));
    let options = HttpOptions {
        address: Some(address.clone()),
        token: Some(token.clone()),
        ..HttpOptions::default()
    };
    let server = BoundServer::bind(&address, options, None).await?;
    let url = format!("{}/console/#token={token}", server.url);
    Ok((url, server.start(node.core()?, node).drop_guard()))
}
