//! The TLS configuration for HTTPS.

use std::fmt::Display;
use std::sync::Arc;

use quorumlite::Result;
use quorumlite::http::HttpOptions;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};

use super::reload::Reloadable;

/// Reads the certificates, or returns `None` for plain HTTP.
pub fn load(options: &HttpOptions) -> Result<Option<Reloadable<ServerConfig>>> {
    let (Some(cert), Some(key)) = (&options.cert, &options.key) else { return Ok(None) };
    let mut files = vec![("http_cert", cert.clone()), ("http_key", key.clone())];
    files.extend(options.client_ca.clone().map(|ca| ("http_client_ca", ca)));
    Reloadable::load(files, |pem, _| configure(&pem[0], &pem[1], pem.get(2).map(Vec::as_slice)))
        .map(Some)
}

fn configure(cert: &[u8], key: &[u8], client_ca: Option<&[u8]>) -> Result<ServerConfig, String> {
    #[allow(deprecated, reason = "the node uses ring too; aws-lc-rs is far larger to build")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = match client_ca {
        None => WebPkiClientVerifier::no_client_auth(),
        Some(pem) => {
            let mut roots = RootCertStore::empty();
            for authority in certificates("http_client_ca", pem)? {
                roots.add(authority).map_err(invalid("http_client_ca"))?;
            }
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone())
                .build()
                .map_err(invalid("http_client_ca"))?
        }
    };
    let chain = certificates("http_cert", cert)?;
    let key = PrivateKeyDer::from_pem_slice(key)
        .map_err(|_| "http_key: the file has no unencrypted private key in PEM format")?;
    ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(invalid("http_cert"))?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, key)
        .map_err(invalid("http_cert and http_key"))
}

fn certificates(option: &str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    match CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>() {
        Ok(all) if !all.is_empty() => Ok(all),
        _ => Err(format!("{option}: the file must contain certificates in PEM format")),
    }
}

fn invalid<E: Display>(option: &'static str) -> impl FnOnce(E) -> String {
    move |error| format!("{option}: {error}")
}
