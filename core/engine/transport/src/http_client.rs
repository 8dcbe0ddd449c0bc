//! The HTTP client of backups, webhooks and discovery. reqwest's default client needs a
//! process-wide cryptography provider, which a library must not install.

use std::fmt::Display;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use reqwest::Url;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use rustls::client::WantsClientCert;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ConfigBuilder, RootCertStore};
use rustls_platform_verifier::BuilderVerifierExt;

use crate::resolver::{AfterFailure, Resolver};

pub type Failure = Box<dyn std::error::Error + Send + Sync>;

pub fn client(tls: ClientConfig) -> reqwest::ClientBuilder {
    reqwest::Client::builder()
        .user_agent(concat!("quorumlite/", env!("CARGO_PKG_VERSION")))
        .tls_backend_preconfigured(tls)
        .dns_resolver(HostNames(Arc::new(Resolver::new(AfterFailure::Forget))))
        .http1_only()
}

struct HostNames(Arc<Resolver>);

impl Resolve for HostNames {
    fn resolve(&self, name: Name) -> Resolving {
        let resolver = self.0.clone();
        Box::pin(async move {
            // reqwest replaces the port 0 with that of the URL.
            let found = resolver.resolve(&format!("{}:0", name.as_str())).await?;
            Ok(Box::new(found.into_iter()) as Addrs)
        })
    }
}

/// Whether `url` means this machine. Its requests must bypass the proxies in the environment, which
/// would see their credentials, and take the address for their own.
pub fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default();
    match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(address) => address.to_canonical().is_loopback() || address.is_unspecified(),
        Err(_) => host.trim_end_matches('.').rsplit('.').next() == Some("localhost"),
    }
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

/// The files with which a client checks its server, and identifies itself.
pub struct TlsFiles {
    pub ca: PemFile,
    pub cert: PemFile,
    pub key: PemFile,
}

/// An optional file, and the option or variable with which the user names it.
pub struct PemFile {
    pub option: &'static str,
    pub path: Option<PathBuf>,
}

impl TlsFiles {
    /// Without `ca`, this trusts `default_roots`, or else the system's authorities. Reads files.
    pub fn load(&self, default_roots: Option<RootCertStore>) -> Result<ClientConfig, Failure> {
        let TlsFiles { ca, cert, key } = self;
        let roots = ca.path.as_deref().map(|path| ca.roots(path)).transpose()?;
        let tls = tls(roots.or(default_roots))?;
        match (&cert.path, &key.path) {
            (None, None) => Ok(tls.with_no_client_auth()),
            (Some(chain), Some(path)) => {
                let private =
                    PrivateKeyDer::from_pem_file(path).map_err(|e| key.unusable(path, e))?;
                tls.with_client_auth_cert(cert.certificates(chain)?, private)
                    .map_err(|e| key.unusable(path, e))
            }
            _ => Err(format!("set both {} and {}, or neither", cert.option, key.option).into()),
        }
    }
}

impl PemFile {
    fn roots(&self, path: &Path) -> Result<RootCertStore, Failure> {
        let mut roots = RootCertStore::empty();
        for certificate in self.certificates(path)? {
            roots.add(certificate).map_err(|e| self.unusable(path, e))?;
        }
        Ok(roots)
    }

    fn certificates(&self, path: &Path) -> Result<Vec<CertificateDer<'static>>, Failure> {
        let all: Vec<_> = CertificateDer::pem_file_iter(path)
            .and_then(Iterator::collect)
            .map_err(|e| self.unusable(path, e))?;
        if all.is_empty() {
            return Err(self.unusable(path, "it contains no certificate in PEM format"));
        }
        Ok(all)
    }

    fn unusable(&self, path: &Path, reason: impl Display) -> Failure {
        format!("{}=\"{}\" cannot be used: {reason}", self.option, path.display()).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_has_many_spellings() {
        let is = |host: &str| is_loopback(&format!("http://{host}:8500").parse().unwrap());
        for host in ["127.0.0.1", "127.8.0.2", "0.0.0.0", "[::1]", "[::ffff:127.0.0.1]"] {
            assert!(is(host), "{host}");
        }
        for host in ["localhost", "LocalHost.", "consul.localhost"] {
            assert!(is(host), "{host}");
        }
        for host in ["10.0.0.1", "[fd00::1]", "localhost.example.com", "mylocalhost"] {
            assert!(!is(host), "{host}");
        }
    }
}
