//! [`HttpOptions`]: the options of a node's HTTP server.

use std::fmt;
use std::path::PathBuf;

use quorumlite_base::error::{Error, Result};

/// The options of an HTTP server. Each field but `token` is an `http_…` option of
/// [`Config`](crate::config::Config). Paths are absolute.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct HttpOptions {
    /// The address to listen on (`host:port`), as configured. Without it there is no server.
    pub address: Option<String>,
    /// The URL at which clients reach the server, as configured, without a trailing slash.
    pub advertise: Option<String>,
    /// The JSON file of users and permissions.
    pub users: Option<PathBuf>,
    /// Allows an address other than loopback without `users`.
    pub allow_anonymous: bool,
    /// The PEM file of the certificate chain. Set if and only if `key` is.
    pub cert: Option<PathBuf>,
    /// The PEM file of the private key.
    pub key: Option<PathBuf>,
    /// The PEM file of the authorities that sign client certificates. Set only with `cert`.
    pub client_ca: Option<PathBuf>,
    /// The origins that may make cross-origin requests.
    pub origins: Vec<String>,
    /// Additional names to accept in the `Host` header.
    pub hosts: Vec<String>,
    /// Returns BOOLEAN and date columns as they are stored.
    pub stored_values: bool,
    /// The bearer token of a server started by `quorumlite console`.
    pub token: Option<String>,
}

impl HttpOptions {
    /// Checks the options against each other. The server checks the files.
    pub(crate) fn validate(&self) -> Result<()> {
        let message = if self.address.is_none() && *self != HttpOptions::default() {
            "the other http options need an address: add http=\"127.0.0.1:4001\""
        } else if self.cert.is_some() != self.key.is_some() {
            "http_cert and http_key must be set together: set both"
        } else if self.client_ca.is_some() && self.cert.is_none() {
            "http_client_ca needs HTTPS: add http_cert and http_key"
        } else if !self.advertise.as_deref().is_none_or(is_base_url) {
            "http_advertise must be a URL with only a scheme, a host and a port, such as \
             \"http://db1.example.com:4001\""
        } else {
            return Ok(());
        };
        Err(Error::invalid(message))
    }
}

fn is_base_url(url: &str) -> bool {
    let is_valid = |b: u8| b.is_ascii_alphanumeric() || b".-_:[]".contains(&b);
    let authority = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"));
    authority.is_some_and(|authority| !authority.is_empty() && authority.bytes().all(is_valid))
}

/// Omits the token.
impl fmt::Debug for HttpOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpOptions").field("address", &self.address).finish_non_exhaustive()
    }
}
