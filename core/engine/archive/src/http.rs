//! [`Connector`]: the HTTP client for object stores.

use futures_util::future::BoxFuture;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use reqwest::{ClientBuilder, Url};

use crate::name::{EXTENSION, is_cluster};
use crate::outage::Sender;
use quorumlite_transport::http_client::{self, Failure};

/// The supported client options.
pub(crate) const KNOWN: [ClientConfigKey; 4] = [
    ClientConfigKey::AllowHttp,
    ClientConfigKey::ConnectTimeout,
    ClientConfigKey::ProxyUrl,
    ClientConfigKey::Timeout,
];

/// Builds HTTP clients that use `ring`.
#[derive(Debug)]
pub(crate) struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let failed = |source| object_store::Error::Generic { store: "HTTP", source };
        let tls = http_client::tls(None).map_err(failed)?.with_no_client_auth();
        let builder = || http_client::client(tls.clone());
        let remote = Clients::new(options, builder).map_err(failed)?;
        let loopback = Clients::new(options, || builder().no_proxy()).map_err(failed)?;
        Ok(HttpClient::new(Service { remote, loopback, sender: Sender::default() }))
    }
}

#[derive(Debug)]
struct Service {
    remote: Clients,
    /// These ignore the proxies in the environment, but not the option `proxy_url`.
    loopback: Clients,
    sender: Sender,
}

#[derive(Debug)]
struct Clients {
    /// A download can take any time, so this client's timeout applies to each pause in it.
    reads: reqwest::Client,
    others: reqwest::Client,
}

impl Clients {
    fn new(options: &ClientOptions, builder: impl Fn() -> ClientBuilder) -> Result<Self, Failure> {
        let reads = client(builder(), options, true)?;
        Ok(Clients { reads, others: client(builder(), options, false)? })
    }
}

impl HttpService for Service {
    fn call<'a, 'f>(
        &'a self,
        request: HttpRequest,
    ) -> BoxFuture<'f, Result<HttpResponse, HttpError>>
    where
        'a: 'f,
        Self: 'f,
    {
        Box::pin(async move {
            let is_listing = request
                .uri()
                .query()
                .is_some_and(|query| query.contains("delimiter=") || query.contains("prefix="));
            let is_read = request.method().as_str() == "GET" && !is_listing;
            let url = Url::parse(&request.uri().to_string());
            let is_loopback = url.is_ok_and(|url| http_client::is_loopback(&url));
            let clients = if is_loopback { &self.loopback } else { &self.remote };
            let client = if is_read { &clients.reads } else { &clients.others };
            let response = self.sender.send(client, request).await?;
            if !is_listing {
                return Ok(response);
            }
            let (head, body) = response.into_parts();
            let listing = String::from_utf8_lossy(&body.bytes().await?).into_owned();
            Ok(HttpResponse::from_parts(head, without_unrelated(listing).into()))
        })
    }
}

/// Removes other programs' objects from an XML listing of S3, Google or Azure. `object_store`
/// rejects a whole listing if one name has a control character or an empty segment.
fn without_unrelated(mut listing: String) -> String {
    let elements = [
        ("<Contents>", "</Key>", "</Contents>"),
        ("<CommonPrefixes>", "</Prefix>", "</CommonPrefixes>"),
        ("<Blob>", "</Name>", "</Blob>"),
        ("<BlobPrefix>", "</Name>", "</BlobPrefix>"),
    ];
    for (start, name_end, end) in elements {
        let kept = listing.split_inclusive(end).map(|part| match part.split_once(start) {
            Some((before, item)) if !item.split(name_end).any(ends_with_our_name) => before,
            _ => part,
        });
        listing = kept.collect();
    }
    listing
}

fn ends_with_our_name(text: &str) -> bool {
    let Some((folder, file)) = text.rsplit_once('/') else { return false };
    let is_plain = file.bytes().all(|b| b.is_ascii_alphanumeric() || b"-.".contains(&b));
    folder.rsplit(['/', '>']).next().is_some_and(is_cluster)
        && (file.is_empty() || (is_plain && file.ends_with(EXTENSION)))
}

fn client(
    builder: ClientBuilder,
    options: &ClientOptions,
    streams: bool,
) -> Result<reqwest::Client, Failure> {
    let value = |key| options.get_config_value(&key);
    let is_yes = |text: String| ["1", "true", "on", "yes", "y"].contains(&&*text.to_lowercase());
    let mut client = builder.https_only(!value(ClientConfigKey::AllowHttp).is_some_and(is_yes));
    if let Some(time) = value(ClientConfigKey::Timeout) {
        let time = humantime::parse_duration(&time)?;
        client = if streams { client.read_timeout(time) } else { client.timeout(time) };
    }
    if let Some(time) = value(ClientConfigKey::ConnectTimeout) {
        client = client.connect_timeout(humantime::parse_duration(&time)?);
    }
    if let Some(proxy) = value(ClientConfigKey::ProxyUrl) {
        client = client.proxy(reqwest::Proxy::all(proxy)?);
    }
    Ok(client.build()?)
}
