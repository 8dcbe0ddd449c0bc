//! [`Connector`]: the HTTP client for object stores.

use object_store::client::{HttpClient, HttpConnector};
use object_store::{ClientConfigKey, ClientOptions};

use crate::http::{self, Failure};

/// The supported client options.
pub(super) const KNOWN: [ClientConfigKey; 4] = [
    ClientConfigKey::AllowHttp,
    ClientConfigKey::ConnectTimeout,
    ClientConfigKey::ProxyUrl,
    ClientConfigKey::Timeout,
];

/// Builds HTTP clients that use `ring`.
#[derive(Debug)]
pub(super) struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let failed = |source| object_store::Error::Generic { store: "HTTP", source };
        client(options).map(HttpClient::new).map_err(failed)
    }
}

fn client(options: &ClientOptions) -> Result<reqwest::Client, Failure> {
    let value = |key| options.get_config_value(&key);
    let is_yes = |text: String| ["1", "true", "on", "yes", "y"].contains(&&*text.to_lowercase());
    let mut client = http::client(http::tls(None)?.with_no_client_auth())
        .https_only(!value(ClientConfigKey::AllowHttp).is_some_and(is_yes));
    if let Some(time) = value(ClientConfigKey::Timeout) {
        client = client.timeout(humantime::parse_duration(&time)?);
    }
    if let Some(time) = value(ClientConfigKey::ConnectTimeout) {
        client = client.connect_timeout(humantime::parse_duration(&time)?);
    }
    if let Some(proxy) = value(ClientConfigKey::ProxyUrl) {
        client = client.proxy(reqwest::Proxy::all(proxy)?);
    }
    Ok(client.build()?)
}
