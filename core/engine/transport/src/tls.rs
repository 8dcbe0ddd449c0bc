//! [`Tls`]: selects the TLS configuration and turns TLS failures into readable errors.

use std::io;
use std::sync::Arc;

use quorumlite_base::address::split_address;
use quorumlite_base::error::{Error, ErrorCode, Result};
use rustls::pki_types::ServerName;
use rustls::server::{ClientHello, ResolvesServerCertUsingSni};
use rustls::{AlertDescription, ClientConfig, ServerConfig};

use crate::certificates::Certificates;
use crate::device_tls::DeviceClient;
use crate::preauth::TokenKey;
use crate::tls_config::{Configs, DeviceServer, provider};
use crate::token::{Token, Trust};
use crate::wire::Authority;
use crate::{Expiry, Security, secret};

/// The most authorities in a token.
const MAX_AUTHORITIES: usize = 16;

/// Mutual TLS 1.3: both sides present a certificate and both verify.
///
/// From a secret: see [`secret`]. With user-provided certificates, a peer's certificate must come
/// from the given authority, be good for server and client use, and carry the host part of the
/// address at which it is dialled (a DNS name or an IP address) as a subject alternative name.
/// For devices, see [`crate::device_tls`].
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
    Device {
        client: DeviceClient,
        refusing: Arc<ServerConfig>,
    },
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
                refusing: refusing().map_err(|e| Error::invalid(e.to_string()))?,
            },
            Security::Certificates { ca, cert, key } => {
                Source::Certificates(Certificates::load(ca, cert, key)?)
            }
            Security::Token(token) => Source::Device {
                client: DeviceClient::new(token.parse()?)?,
                refusing: refusing().map_err(|e| Error::invalid(e.to_string()))?,
            },
        };
        Ok(Some(Arc::new(Tls(source))))
    }

    #[cfg(test)]
    pub(super) fn from_certificates(certificates: Certificates) -> Arc<Tls> {
        Arc::new(Tls(Source::Certificates(certificates)))
    }

    /// What a new token needs to authenticate this cluster's members.
    ///
    /// # Errors
    /// `CONFIG_INVALID` if there are too many authorities.
    pub fn trust(&self) -> Result<Trust> {
        let authorities = self.authorities();
        if authorities.len() > MAX_AUTHORITIES {
            let message = format!(
                "a token can name at most {MAX_AUTHORITIES} certificate authorities: remove unused \
                 ones from ca or accepted_secrets"
            );
            return Err(Error::invalid(message));
        }
        Ok(Trust { authorities, host_names: matches!(self.0, Source::Certificates(_)) })
    }

    /// Makes a device present `token` from now on. Any other node ignores it.
    ///
    /// # Errors
    /// `CONFIG_INVALID` if its authorities cannot be used.
    pub fn replace_token(&self, token: Token) -> Result<()> {
        self.device().map_or(Ok(()), |device| device.replace_token(token))
    }

    /// When this node's own certificates expire, if it has any. Does no I/O.
    pub fn expiry(&self) -> Option<Expiry> {
        match &self.0 {
            Source::Certificates(certificates) => Some(certificates.expiry()),
            _ => None,
        }
    }

    /// Reads the certificate files if they have changed, as a new connection would. Blocks.
    pub fn reload(&self) {
        if let Source::Certificates(certificates) = &self.0 {
            certificates.current();
        }
    }

    /// The authorities that this member trusts now.
    pub(super) fn authorities(&self) -> Vec<Authority> {
        self.device_servers().iter().map(|server| server.authority.clone()).collect()
    }

    fn device_servers(&self) -> Arc<[DeviceServer]> {
        match &self.0 {
            Source::Secret { configs, .. } => configs.devices.clone(),
            Source::Certificates(certificates) => certificates.current().devices,
            Source::Device { .. } => Arc::default(),
        }
    }

    /// Present if this node has a token.
    pub(super) fn device(&self) -> Option<&DeviceClient> {
        match &self.0 {
            Source::Device { client, .. } => Some(client),
            _ => None,
        }
    }

    /// The configuration for an outgoing connection.
    pub(super) fn client(&self) -> Arc<ClientConfig> {
        match &self.0 {
            Source::Secret { configs, .. } => configs.client.clone(),
            Source::Certificates(certificates) => certificates.current().client,
            Source::Device { client, .. } => client.config(),
        }
    }

    /// The ALPN protocols to offer: a pre-authentication token, if the nodes share a secret.
    pub(super) fn protocols(&self) -> Vec<Vec<u8>> {
        match &self.0 {
            Source::Secret { token, .. } => token.issue().into_iter().collect(),
            Source::Certificates(_) => Vec::new(),
            Source::Device { client, .. } => client.protocols(),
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
        let offered = || hello.alpn().into_iter().flatten().take(MAX_AUTHORITIES);
        let is_offered =
            |server: &&DeviceServer| offered().any(|name| server.preauth.accepts(name));
        if let Some(server) = self.device_servers().iter().find(is_offered) {
            return Ok(server.config.clone());
        }
        match &self.0 {
            Source::Secret { configs, token, accepted, refusing } => {
                let is_valid = |name: &[u8]| {
                    token.accepts(name) || accepted.iter().any(|key| key.accepts(name))
                };
                let shown = offered().any(is_valid);
                if shown { Ok(configs.server.clone()) } else { Err(refusing.clone()) }
            }
            Source::Certificates(certificates) => Ok(certificates.current().server),
            Source::Device { refusing, .. } => Err(refusing.clone()),
        }
    }

    /// The name that the certificate of the peer at `address` must carry.
    pub(super) fn server_name(&self, address: &str) -> Result<ServerName<'static>> {
        let name = match &self.0 {
            Source::Secret { .. } => secret::SERVER_NAME,
            Source::Device { client, .. } if !client.checks_host_names() => secret::SERVER_NAME,
            Source::Certificates(_) | Source::Device { .. } => {
                split_address(address).map_or("", |(host, _)| host)
            }
        };
        ServerName::try_from(name.to_owned()).map_err(|_| {
            Error::invalid(format!(
                "{address:?} is not a valid address: use host:port, such as \
                     \"db1.example:7001\""
            ))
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
            Source::Device { .. } => Error::new(
                ErrorCode::ForbiddenToken,
                format!(
                    "the token does not trust the peer at {peer} ({error}), and was not sent. \
                     Check the address. If the cluster's secret or ca was replaced while this \
                     device was offline, issue the token again"
                ),
            ),
            Source::Certificates(_) => Error::new(
                ErrorCode::ForbiddenCredentials,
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
        ErrorCode::ForbiddenCredentials,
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
            "the peer at {peer} uses TLS but this node has no secret or certificates; set the \
             cluster's secret or certificates on this node"
        )
    };
    Error::new(ErrorCode::ForbiddenCredentials, message)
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
