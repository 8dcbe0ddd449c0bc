//! [`Endpoint`]: encodes, signs and posts batches.

use std::error::Error as StdError;
use std::time::{Duration, UNIX_EPOCH};

use quorumlite_base::changes::{Commit, Webhook};
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use reqwest::{Client, RequestBuilder, Url, redirect};
use rustls::{ClientConfig, RootCertStore};

use super::body;
use super::options::{Origin, WebhookOptions};
use super::signature::Signer;
use quorumlite_transport::http_client::{self, Failure, PemFile, TlsFiles};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a response's body is read, only so that the connection can be reused.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(100);

/// Checks a webhook before it is replicated.
///
/// # Errors
/// `CONFIG_FEED` unless the URL is HTTP or HTTPS, without a user name or password.
pub fn validate(webhook: &Webhook) -> Result<()> {
    let problem = match Url::parse(&webhook.url) {
        Err(error) => format!("is invalid: {error}"),
        Ok(url) if !matches!(url.scheme(), "http" | "https") => {
            "must begin with http:// or https://".to_owned()
        }
        Ok(url) if !url.username().is_empty() || url.password().is_some() => {
            "is replicated and must not contain a login; use a credential".to_owned()
        }
        Ok(_) => return Ok(()),
    };
    Err(Error::new(ErrorCode::ConfigFeed, format!("the webhook's URL {problem}")))
}

/// Checks the secrets and reads the certificate files, so that `open` reports mistakes.
pub(crate) fn validate_options(options: &WebhookOptions) -> Result<()> {
    for (name, secrets) in &options.credentials {
        Signer::new(name, secrets)?;
    }
    if options.ca.is_some() || options.cert.is_some() || options.key.is_some() {
        // Loading the system's authorities would be slow.
        tls(options, Some(RootCertStore::empty())).map_err(|e| Error::invalid(e.to_string()))?;
    }
    Ok(())
}

/// The receiver of one feed.
pub(crate) struct Endpoint {
    client: Client,
    signer: Option<Signer>,
    webhook: Webhook,
}

impl Endpoint {
    /// Blocks while it reads certificates. Fails if this node lacks the credential.
    pub(crate) fn new(webhook: Webhook, options: &WebhookOptions) -> Result<Endpoint, Failure> {
        let mut signer = None;
        if let Some(name) = &webhook.credential {
            let missing = || format!("this node was opened without the credential {name:?}");
            signer = Some(Signer::new(name, options.credentials.get(name).ok_or_else(missing)?)?);
        }
        Ok(Endpoint { client: client(&webhook.url, options)?, signer, webhook })
    }

    /// Encodes a batch and signs it with the current time.
    pub(crate) fn request(
        &self,
        id: &str,
        origin: Origin<'_>,
        commits: &[Commit],
    ) -> Result<Request, Failure> {
        let body = body::encode(self.webhook.format, origin, commits)?;
        let timestamp = env::wall_clock().duration_since(UNIX_EPOCH)?.as_secs();
        let mut request = self
            .client
            .post(&self.webhook.url)
            .header("content-type", "application/json")
            .header("webhook-id", id)
            .header("webhook-timestamp", timestamp);
        if let Some(signer) = &self.signer {
            request = request.header("webhook-signature", signer.sign(id, timestamp, &body));
        }
        Ok(Request(request.body(body)))
    }
}

/// One delivery attempt.
pub(crate) struct Request(RequestBuilder);

impl Request {
    /// Succeeds on any 2xx status. Errors omit the URL and the response, which may hold secrets.
    pub(crate) async fn send(self) -> Result<(), Failure> {
        let mut response = self.0.send().await.map_err(|e| with_causes(&e.without_url()))?;
        if !response.status().is_success() {
            return Err(format!("the receiver answered {}", response.status()).into());
        }
        let drain = async { while let Ok(Some(_)) = response.chunk().await {} };
        _ = env::timeout(DRAIN_TIMEOUT, drain).await;
        Ok(())
    }
}

fn with_causes(error: &dyn StdError) -> String {
    match error.source() {
        Some(cause) => format!("{error}: {}", with_causes(cause)),
        None => error.to_string(),
    }
}

fn tls(
    options: &WebhookOptions,
    default_roots: Option<RootCertStore>,
) -> Result<ClientConfig, Failure> {
    let files = TlsFiles {
        ca: PemFile { option: "webhook_ca", path: options.ca.clone() },
        cert: PemFile { option: "webhook_cert", path: options.cert.clone() },
        key: PemFile { option: "webhook_key", path: options.key.clone() },
    };
    files.load(default_roots)
}

fn client(url: &str, options: &WebhookOptions) -> Result<Client, Failure> {
    let mut client = http_client::client(tls(options, None)?)
        .connect_timeout(CONNECT_TIMEOUT)
        .timeout(REQUEST_TIMEOUT)
        // A redirect can turn the POST into a GET, whose success would lose the batch.
        .redirect(redirect::Policy::none())
        // The pool's timer would wake an idle node.
        .pool_idle_timeout(None);
    if http_client::is_loopback(&url.parse()?) {
        client = client.no_proxy();
    }
    Ok(client.build()?)
}
