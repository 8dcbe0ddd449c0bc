//! The HTTP client of backups and webhooks. reqwest's default client needs a process-wide
//! cryptography provider, which a library must not install.

use std::sync::Arc;

use rustls::client::WantsClientCert;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ConfigBuilder, RootCertStore};
use rustls_platform_verifier::BuilderVerifierExt;

pub type Failure = Box<dyn std::error::Error + Send + Sync>;

pub fn client(tls: ClientConfig) -> reqwest::ClientBuilder {
    reqwest::Client::builder()
        .user_agent(concat!("quorumlite/", env!("CARGO_PKG_VERSION")))
        .tls_backend_preconfigured(tls)
        .http1_only()
}

/// A TLS configuration that trusts `roots`, or by default the system's authorities. Reads files.
#[allow(
    deprecated,
    reason = "ring has no post-quantum algorithms; aws-lc-rs is far larger to build"
)]
pub fn tls(
    roots: Option<RootCertStore>,
) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, Failure> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    if let Some(roots) = roots {
        return Ok(builder.with_root_certificates(roots));
    }
    // Android's platform verifier would need to be initialized through the JVM.
    if cfg!(target_os = "android") {
        // From Android 14 on, only the first folder is updated.
        let folder = std::fs::read_dir("/apex/com.android.conscrypt/cacerts")
            .or_else(|_| std::fs::read_dir("/system/etc/security/cacerts"));
        let files = folder.into_iter().flatten().flatten();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(
            files.filter_map(|file| CertificateDer::from_pem_file(file.path()).ok()),
        );
        return Ok(builder.with_root_certificates(roots));
    }
    // A system without root certificates can still use plain HTTP.
    Ok(builder.clone().with_platform_verifier().unwrap_or_else(|error| {
        tracing::debug!(%error, "cannot load the system's root certificates");
        builder.with_root_certificates(RootCertStore::empty())
    }))
}
