//! [`Tls`]: selects the TLS configuration and turns TLS failures into readable errors.

use std::io;
use std::sync::Arc;

use quorumlite_base::address::split_address;
use quorumlite_base::error::{Error, ErrorKind, Result};
use rustls::pki_types::ServerName;
use rustls::server::{ClientHello, ResolvesServerCertUsingSni};
use rustls::{AlertDescription, ClientConfig, ServerConfig};

use crate::certificates::Certificates;
use crate::preauth::TokenKey;
use crate::tls_config::{Configs, provider};
use crate::{Security, secret};

/// Mutual TLS 1.3: both sides present a certificate and both verify.
///
/// From a secret: see [`secret`]. With user-provided certificates, a peer's certificate must come
/// from the given authority, be good for server and client use, and carry the host part of the
/// address at which it is dialled (a DNS name or an IP address) as a subject alternative name.
pub struct Tls(Source);

enum Source {
    Secret {
        configs: Configs,
        token: TokenKey,
        accepted: Vec<TokenKey>,
        /// Refuses every handshake, as `access_denied`, before it computes anything.
        refusing: Arc<ServerConfig>,
    },
    Certificates(Certificates),
}

impl Tls {
    /// Builds the TLS configuration, or returns `None` for plain TCP.
    ///
    /// # Errors
    /// [`ErrorKind::Config`], naming the file and what is wrong with it.
    pub fn from_config(security: &Security) -> Result<Option<Arc<Tls>>> {
        let source = match security {
            Security::Plain => return Ok(None),
            Security::Secret(secret, accepted) => Source::Secret {
                configs: secret::configs(secret, accepted)?,
                token: TokenKey::new(secret),
                accepted: accepted.iter().map(|secret| TokenKey::new(secret)).collect(),
                refusing: refusing().map_err(|e| Error::config("CONFIG_SECRET", e.to_string()))?,
            },
            Security::Certificates { ca, cert, key } => {
                Source::Certificates(Certificates::load(ca, cert, key)?)
            }
        };
        Ok(Some(Arc::new(Tls(source))))
    }

    #[cfg(test)]
    pub(super) fn from_certificates(certificates: Certificates) -> Arc<Tls> {
        Arc::new(Tls(Source::Certificates(certificates)))
    }

    /// The configuration for an outgoing connection.
    pub(super) fn client(&self) -> Arc<ClientConfig> {
        match &self.0 {
            Source::Secret { configs, .. } => configs.client.clone(),
            Source::Certificates(certificates) => certificates.current().client,
        }
    }

    /// The ALPN protocols to offer: a pre-authentication token, if the nodes share a secret.
    pub(super) fn protocols(&self) -> Vec<Vec<u8>> {
        match &self.0 {
            Source::Secret { token, .. } => token.issue().into_iter().collect(),
            Source::Certificates(_) => Vec::new(),
        }
    }

    /// The configuration for the handshake that begins with `hello`.
    ///
    /// # Errors
    /// A configuration that refuses the handshake, if `hello` has no valid token.
    pub(super) fn answer(
        &self,
        hello: &ClientHello<'_>,
    ) -> std::result::Result<Arc<ServerConfig>, Arc<ServerConfig>> {
        match &self.0 {
            Source::Secret { configs, token, accepted, refusing } => {
                let is_valid = |name: &[u8]| {
                    token.accepts(name) || accepted.iter().any(|key| key.accepts(name))
                };
                let shown = hello.alpn().is_some_and(|mut names| names.any(is_valid));
                if shown { Ok(configs.server.clone()) } else { Err(refusing.clone()) }
            }
            Source::Certificates(certificates) => Ok(certificates.current().server),
        }
    }

    /// The name that the certificate of the peer at `address` must carry.
    pub(super) fn server_name(&self, address: &str) -> Result<ServerName<'static>> {
        let name = match &self.0 {
            Source::Secret { .. } => secret::SERVER_NAME,
            Source::Certificates(_) => split_address(address).map_or("", |(host, _)| host),
        };
        ServerName::try_from(name.to_owned()).map_err(|_| {
            Error::config(
                "CONFIG_ADDRESS",
                format!("{address:?} is not host:port, such as \"db1.example:7001\""),
            )
        })
    }

    /// Explains an authentication failure in the handshake or the first read after it. `None` for
    /// other errors, such as a lost connection or garbage.
    pub(super) fn refusal(&self, peer: &str, error: &io::Error) -> Option<Error> {
        let error = error.get_ref()?.downcast_ref::<rustls::Error>()?;
        match error {
            rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented => {}
            rustls::Error::AlertReceived(alert) if is_about_certificates(*alert) => {}
            _ => return None,
        }
        Some(match &self.0 {
            Source::Secret { .. } => wrong_secret(peer),
            Source::Certificates(_) => Error::new(
                ErrorKind::Forbidden,
                "FORBIDDEN_CERTIFICATE",
                match error {
                    rustls::Error::AlertReceived(alert) => format!(
                        "the peer at {peer} does not accept this node's certificate ({alert:?}); \
                         sign every node's certificate with the same ca, for server and client \
                         use, with the host of its address as subject alternative name"
                    ),
                    error => format!(
                        "the certificate of the peer at {peer} is not acceptable ({error}); it \
                         must be signed by ca, for server and client use, and carry the host of \
                         its address as subject alternative name"
                    ),
                },
            ),
        })
    }
}

/// The error for a peer with a different secret.
pub(super) fn wrong_secret(peer: &str) -> Error {
    Error::new(
        ErrorKind::Forbidden,
        "FORBIDDEN_SECRET",
        format!(
            "the peer at {peer} uses another secret; give every node of the cluster the same \
             secret, or list it in accepted_secrets during a rotation"
        ),
    )
}

fn refusing() -> std::result::Result<Arc<ServerConfig>, rustls::Error> {
    let config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(ResolvesServerCertUsingSni::new()));
    Ok(Arc::new(config))
}

/// The error for a connection on which only one side uses TLS.
pub(super) fn mismatch(peer: &str, we_use_tls: bool) -> Error {
    let message = if we_use_tls {
        format!(
            "the peer at {peer} does not use TLS but this node does; give every node of the \
             cluster the same secret (or certificates)"
        )
    } else {
        format!(
            "the peer at {peer} uses TLS but this node has no secret or certificates; give it \
             those of the cluster"
        )
    };
    Error::new(ErrorKind::Forbidden, "FORBIDDEN_TLS_MISMATCH", message)
}

/// Whether the peer answered with something that is not TLS at all.
pub(super) fn is_not_tls(error: &io::Error) -> bool {
    error
        .get_ref()
        .and_then(|e| e.downcast_ref::<rustls::Error>())
        .is_some_and(|e| matches!(e, rustls::Error::InvalidMessage(_)))
}

fn is_about_certificates(alert: AlertDescription) -> bool {
    use AlertDescription as A;
    matches!(
        alert,
        A::DecryptError
            | A::UnknownCA
            | A::BadCertificate
            | A::UnsupportedCertificate
            | A::CertificateRevoked
            | A::CertificateExpired
            | A::CertificateUnknown
            | A::CertificateRequired
            | A::AccessDenied
    )
}
