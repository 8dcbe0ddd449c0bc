//! An HTTP or HTTPS server whose test answers each request.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig, ServerConnection, StreamOwned};
use tokio::sync::{mpsc, oneshot};

use crate::support::TEST_TIMEOUT;
use crate::support::authority::Authority;

pub struct Request {
    pub headers: BTreeMap<String, String>,
    pub body: String,
}

impl Request {
    pub fn id(&self) -> &str {
        &self.headers["webhook-id"]
    }

    pub fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.body).unwrap()
    }
}

/// A request, and the channel for its status code.
type Pending = (Request, oneshot::Sender<u16>);

pub struct Receiver {
    pub url: String,
    requests: mpsc::UnboundedReceiver<Pending>,
}

impl Receiver {
    /// With an `authority`, it serves HTTPS and requires a client certificate.
    pub fn start(authority: Option<&Authority>) -> Receiver {
        let tls = authority.map(server_config);
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let scheme = if tls.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}/changes", listener.local_addr().unwrap());
        let (sender, requests) = mpsc::unbounded_channel();
        std::thread::spawn(move || {
            while let Ok((socket, _)) = listener.accept() {
                let tls = tls.clone().map(|config| ServerConnection::new(config).unwrap());
                let sender = sender.clone();
                std::thread::spawn(move || match tls {
                    Some(tls) => serve(StreamOwned::new(tls, socket), &sender),
                    None => serve(socket, &sender),
                });
            }
        });
        Receiver { url, requests }
    }

    pub async fn receive(&mut self) -> Pending {
        tokio::time::timeout(TEST_TIMEOUT, self.requests.recv()).await.expect("a request").unwrap()
    }

    pub async fn answer(&mut self, status: u16) -> Request {
        let (request, reply) = self.receive().await;
        reply.send(status).unwrap();
        request
    }

    pub fn is_idle(&self) -> bool {
        self.requests.is_empty()
    }
}

fn serve(stream: impl Read + Write, requests: &mpsc::UnboundedSender<Pending>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    while stream.read_line(&mut String::new())? > 0 {
        let mut headers = BTreeMap::new();
        for line in stream.by_ref().lines() {
            let line = line?;
            let Some((name, value)) = line.split_once(": ") else { break };
            headers.insert(name.to_lowercase(), value.to_owned());
        }
        let mut body = vec![0; headers.get("content-length").map_or(0, |n| n.parse().unwrap())];
        stream.read_exact(&mut body)?;
        let (reply, status) = oneshot::channel();
        _ = requests.send((Request { headers, body: String::from_utf8(body).unwrap() }, reply));
        let Ok(status) = status.blocking_recv() else { break };
        let response = format!("HTTP/1.1 {status} X\r\nlocation: /\r\ncontent-length: 0\r\n\r\n");
        stream.get_mut().write_all(response.as_bytes())?;
        stream.get_mut().flush()?;
    }
    Ok(())
}

#[allow(deprecated, reason = "ring is the provider that the project builds")]
fn server_config(authority: &Authority) -> Arc<ServerConfig> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(authority.ca()).unwrap()).unwrap();
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone());
    let [cert, key] = authority.sign("receiver");
    let chain = vec![CertificateDer::from_pem_file(cert).unwrap()];
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(verifier.build().unwrap())
        .with_single_cert(chain, PrivateKeyDer::from_pem_file(key).unwrap());
    Arc::new(config.unwrap())
}
