//! [`Console`]: the command line tool's web console, which the owner stops if the tool is killed.
//! This is not a stable interface.

use quorumlite_base::boxed::boxed;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::random::random_id;
use quorumlite_cluster::hex;
use tokio_util::sync::DropGuard;

use super::{BoundServer, HttpOptions};
use crate::api::node::Node;
use crate::ipc::client::RemoteObject;
use crate::ipc::protocol::admin_call::Call;
use crate::ipc::protocol::body_of;
use crate::local::LocalNode;

/// A web console in the owner's process. Dropping this stops it.
#[doc(hidden)]
pub struct Console {
    /// The URL, with a token, because other users of the machine can reach the port.
    pub url: String,
    server: Server,
}

enum Server {
    Local { _stop: DropGuard },
    Remote(RemoteObject),
}

impl Console {
    async fn start(node: &LocalNode, port: u16) -> Result<Console> {
        let address = format!("127.0.0.1:{port}");
        let token = hex(&random_id()?);
        let options = HttpOptions {
            address: Some(address.clone()),
            token: Some(token.clone()),
            stored_values: true,
            ..HttpOptions::default()
        };
        let server = BoundServer::bind(&address, options, None).await?;
        let url = format!("{}/console/#token={token}", server.url);
        let server = Server::Local { _stop: server.start(node.core()?, node).drop_guard() };
        Ok(Console { url, server })
    }

    /// Waits until the other process that serves the console is gone.
    pub async fn disconnected(&self) -> Error {
        let Server::Remote(server) = &self.server else { return std::future::pending().await };
        server.link.ended().await;
        server.link.disconnected()
    }
}

impl Node {
    /// Starts a console on a loopback port; 0 selects a free one.
    #[doc(hidden)]
    pub fn console(&self, port: u16) -> impl Future<Output = Result<Console>> + Send {
        boxed(async move {
            let Some(client) = self.backend.client() else {
                return Console::start(self.backend.local().ok_or_else(Error::closed)?, port).await;
            };
            let (reply, link) = client.call(Call::Console(port.into()).into(), None).await?;
            let server = Server::Remote(link.object(reply.created));
            Ok(Console { url: body_of!(Text, reply.body)?, server })
        })
    }
}
