//! [`Configs`]: the rustls client and server configurations for mutual TLS 1.3.

use std::sync::Arc;

use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, TrustAnchor};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use crate::preauth::TokenKey;
use crate::wire::Authority;

/// The rustls configurations of both directions.
#[derive(Clone)]
pub(super) struct Configs {
    pub client: Arc<ClientConfig>,
    pub server: Arc<ServerConfig>,
    /// What `server` checks its clients with.
    pub verifier: Arc<dyn ClientCertVerifier>,
    /// One for each trusted authority.
    pub devices: Arc<[DeviceServer]>,
}

/// Named explicitly: with two providers in one process rustls' default panics.
#[allow(
    deprecated,
    reason = "ring has no post-quantum algorithms; aws-lc-rs is far larger to build"
)]
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

impl Configs {
    /// Configurations that present `chain` and trust `roots`.
    pub(super) fn new(
        provider: Arc<CryptoProvider>,
        roots: RootCertStore,
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
        devices: Vec<DeviceServer>,
    ) -> std::result::Result<Self, rustls::Error> {
        let versions = &[&rustls::version::TLS13];
        let roots = Arc::new(roots);
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone())
            .build()
            .map_err(|e| rustls::Error::General(e.to_string()))?;
        let mut server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(versions)?
            .with_client_cert_verifier(verifier.clone())
            .with_single_cert(chain.clone(), key.clone_key())?;
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(versions)?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key)?;
        // A resumed session would skip verification after the certificates were replaced.
        server.send_tls13_tickets = 0;
        client.resumption = Resumption::disabled();
        Ok(Configs {
            client: Arc::new(client),
            server: Arc::new(server),
            verifier,
            devices: devices.into(),
        })
    }
}

/// A member's configuration for the devices that trust one authority.
pub(super) struct DeviceServer {
    pub authority: Authority,
    pub preauth: TokenKey,
    pub config: Arc<ServerConfig>,
}

impl DeviceServer {
    /// Presents `chain` to the devices that trust one of `anchors`.
    pub(super) fn for_anchors(
        anchors: &[TrustAnchor<'_>],
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
    ) -> Result<Vec<DeviceServer>, rustls::Error> {
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_no_client_auth()
            .with_single_cert(chain, key)?;
        config.send_tls13_tickets = 0;
        let config = Arc::new(config);
        let server = |anchor: &TrustAnchor<'_>| DeviceServer {
            authority: Authority {
                subject: anchor.subject.to_vec(),
                public_key: anchor.subject_public_key_info.to_vec(),
                name_constraints: anchor.name_constraints.as_ref().map(|der| der.to_vec()),
            },
            preauth: TokenKey::for_devices(&anchor.subject_public_key_info),
            config: config.clone(),
        };
        Ok(anchors.iter().map(server).collect())
    }
}
