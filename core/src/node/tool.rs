//! Resources of the command line tool that the owner removes if the tool is killed. This is not a
//! stable interface.

use quorumlite_base::boxed::boxed;
use quorumlite_base::cancel::{Cancel, CancelOnDrop};
use quorumlite_base::error::{Error, Result};
use quorumlite_cluster::hex;
use quorumlite_cluster::random::{random_id, random_u64};
use tokio_util::sync::DropGuard;

use super::Node;
use crate::backend::Route;
use crate::http::{BoundServer, HttpOptions};
use crate::local::LocalNode;
use crate::protocol::admin_call::Call;
use crate::protocol::{reply, request, unexpected};
use crate::remote::RemoteObject;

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
        let (address, token) = (format!("127.0.0.1:{port}"), hex(&random_id()?));
        let options = HttpOptions {
            address: Some(address.clone()),
            token: Some(token.clone()),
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

/// The name of a feed that the caller creates and drops. If another process owns the node, it also
/// drops the feed when this guard is dropped or this process exits.
#[doc(hidden)]
pub struct TemporaryFeed {
    /// A random name.
    pub name: String,
    _stop: CancelOnDrop,
}

impl Node {
    /// Starts a console on a loopback port; 0 selects a free one.
    #[doc(hidden)]
    pub fn console(&self, port: u16) -> impl Future<Output = Result<Console>> + Send {
        boxed(async move {
            let (reply, link) = match self.backend.route() {
                Route::Local(node) => return Console::start(node, port).await,
                Route::Remote(node) => node.call(Call::Console(port.into()).into(), None).await?,
            };
            let server = Server::Remote(link.object(reply.created));
            let Some(reply::Body::Text(url)) = reply.body else { return Err(unexpected()) };
            Ok(Console { url, server })
        })
    }

    /// Registers the name of a temporary feed with the owner, and with each of its successors.
    #[doc(hidden)]
    pub fn temporary_feed(&self) -> impl Future<Output = Result<TemporaryFeed>> + Send {
        boxed(async move {
            let name = format!("changes-{:016x}", random_u64()?);
            let stop = Cancel::child([self.backend.closing()]);
            if let Route::Remote(node) = self.backend.route() {
                let register = request::Body::from(Call::TemporaryFeed(name.clone()));
                let first = node.create_object(register.clone()).await?;
                node.keep_object(register, Some(first), stop.clone(), hold);
            }
            Ok(TemporaryFeed { name, _stop: stop.on_drop() })
        })
    }
}

async fn hold(object: RemoteObject) {
    object.link.ended().await;
}
