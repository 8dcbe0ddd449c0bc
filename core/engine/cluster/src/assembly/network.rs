//! [`Network`]: the endpoints of a node that is starting.

use std::sync::Arc;

use quorumlite_base::address::split_address;
use quorumlite_base::error::Result;
use quorumlite_consensus::Timing;
use quorumlite_transport::{Client, Local, Server, Tls};

use crate::config::Config;
use crate::dispatch::Dispatcher;
use crate::identity::Identity;

pub(super) struct Network {
    pub(super) tls: Option<Arc<Tls>>,
    pub(super) client: Client,
    /// `None` if the node does not listen.
    pub(super) server: Option<Server>,
    /// The address at which other nodes reach the server.
    pub(super) address: Option<String>,
    /// Refuses the server's requests until it is connected to the node's services.
    pub(super) dispatcher: Arc<Dispatcher>,
}

impl Network {
    pub(super) async fn open(config: &Config, identity: &Arc<Identity>) -> Result<Network> {
        let tls = Tls::from_config(&config.security()?)?;
        let local: Arc<dyn Local> = identity.clone();
        let timing = Timing::new(config.failure_timeout);
        let mut network = Network {
            client: Client::with_limits(tls.clone(), local.clone(), timing.connection_limits()),
            tls,
            server: None,
            address: None,
            dispatcher: Arc::default(),
        };
        if let Some(listen) = &config.cluster_bind_address() {
            let dispatcher = network.dispatcher.clone();
            let tls = network.tls.clone();
            let limits = timing.connection_limits();
            let server = Server::bind_with_limits(listen, tls, local, dispatcher, limits).await?;
            network.address = Some(advertised(config, listen, server.local_addr().port()));
            network.server = Some(server);
        }
        Ok(network)
    }

    pub(super) async fn close(self) {
        self.client.shutdown().await;
        if let Some(server) = self.server {
            server.shutdown().await;
        }
    }
}

/// The address that others dial; a `listen` on port 0 is known only after binding.
fn advertised(config: &Config, listen: &str, port: u16) -> String {
    match (&config.advertise, split_address(listen)) {
        (Some(address), _) => address.clone(),
        (None, Some((host, 0))) if host.contains(':') => format!("[{host}]:{port}"),
        (None, Some((host, 0))) => format!("{host}:{port}"),
        (None, _) => listen.to_owned(),
    }
}
