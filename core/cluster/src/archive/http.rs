//! [`Connector`]: the HTTP client for object stores. The default client needs a process-wide
//! cryptography provider, which a library must not install.

use std::sync::Arc;

use object_store::client::{HttpClient, HttpConnector};
use object_store::{ClientConfigKey, ClientOptions};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use rustls_platform_verifier::BuilderVerifierExt;

/// The supported client options.
pub(super) const KNOWN: [ClientConfigKey; 4] = [
    ClientConfigKey::AllowHttp,
    ClientConfigKey::ConnectTimeout,
    ClientConfigKey::ProxyUrl,
    ClientConfigKey::Timeout,
];

type Failure = Box<dyn std::error::Error + Send + Sync>;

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
    let mut client = reqwest::Client::builder()
        .user_agent(concat!("quorumlite/", env!("CARGO_PKG_VERSION")))
        .https_only(!value(ClientConfigKey::AllowHttp).is_some_and(is_yes))
        .tls_backend_preconfigured(tls()?)
        .http1_only();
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

#[allow(
    deprecated,
    reason = "ring has no post-quantum algorithms; aws-lc-rs is far larger to build"
)]
fn tls() -> Result<ClientConfig, Failure> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    // Android's platform verifier would need to be initialized through the JVM.
    if cfg!(target_os = "android") {
        let files =
            std::fs::read_dir("/system/etc/security/cacerts").into_iter().flatten().flatten();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(
            files.filter_map(|file| CertificateDer::from_pem_file(file.path()).ok()),
        );
        return Ok(builder.with_root_certificates(roots).with_no_client_auth());
    }
    // A system without root certificates can still use a store over plain HTTP.
    let trusting = builder.clone().with_platform_verifier().unwrap_or_else(|error| {
        tracing::debug!(%error, "the certificates of the system cannot be used");
        builder.with_root_certificates(RootCertStore::empty())
    });
    Ok(trusting.with_no_client_auth())
}
