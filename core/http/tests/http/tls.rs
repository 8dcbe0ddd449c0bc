//! HTTPS and client certificates.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;

use crate::authority::Authority;
use crate::support::{Server, eventually};

/// The status of a query, or `None` if either side rejects the other.
async fn query(server: &Server, trusted: &Authority, client: Option<[PathBuf; 2]>) -> Option<u16> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(trusted.ca()).unwrap()).unwrap();
    #[allow(deprecated, reason = "the node uses ring too; aws-lc-rs is far larger to build")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots);
    let config = match client {
        None => builder.with_no_client_auth(),
        Some([cert, key]) => {
            let chain = vec![CertificateDer::from_pem_file(cert).unwrap()];
            builder
                .with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(key).unwrap())
                .unwrap()
        }
    };
    let name = ServerName::try_from("127.0.0.1").unwrap();
    let tcp = server.connect("").await;
    let stream = TlsConnector::from(Arc::new(config)).connect(name, tcp).await.ok()?;
    let response = server.request("GET", "/db/query?q=SELECT+1").send_over(stream).await.ok()?;
    Some(response.status().as_u16())
}

#[tokio::test(flavor = "multi_thread")]
async fn https_refuses_plain_text_and_reloads_its_certificate() {
    let old = Authority::new("old");
    let new = Authority::new("new");
    let files = old.sign("server");
    let server = Server::with(|config| config.http_cert(&files[0]).http_key(&files[1])).await;
    assert!(server.url.starts_with("https://"));
    assert_eq!(query(&server, &old, None).await, Some(200));
    assert_eq!(query(&server, &new, None).await, None);
    assert!(server.request("GET", "/").send_over(server.connect("").await).await.is_err());

    for (renewed, file) in new.sign("server").iter().zip(&files) {
        std::fs::copy(renewed, file).unwrap();
    }
    eventually("it is reloaded", async || query(&server, &new, None).await == Some(200)).await;
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_needs_a_certificate_from_the_client_authority() {
    let servers = Authority::new("servers");
    let clients = Authority::new("clients");
    let [cert, key] = servers.sign("server");
    let server =
        Server::with(|config| config.http_cert(cert).http_key(key).http_client_ca(clients.ca()))
            .await;
    assert_eq!(query(&server, &servers, Some(clients.sign("ann"))).await, Some(200));
    assert_eq!(query(&server, &servers, Some(servers.sign("bob"))).await, None);
    assert_eq!(query(&server, &servers, None).await, None);
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unusable_file_fails_open_and_names_its_option() {
    let authority = Authority::new("test");
    let [cert, key] = authority.sign("a");
    let [_, other_key] = authority.sign("b");
    let ca = authority.ca();
    let missing = cert.with_extension("missing");
    for (cert, key, ca, option) in [
        (&missing, &key, &ca, "http_cert"),
        (&cert, &cert, &ca, "http_key"),
        (&cert, &other_key, &ca, "http_key"),
        (&cert, &key, &key, "http_client_ca"),
    ] {
        let opening =
            Server::open(None, |config| config.http_cert(cert).http_key(key).http_client_ca(ca));
        let error = opening.await.err().expect(option);
        assert!(
            error.code().as_str() == "CONFIG_INVALID" && error.message().contains(option),
            "{error:?}"
        );
    }
}
