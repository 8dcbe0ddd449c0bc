//! Checks that keep other web sites from using a visitor's browser against the node.
//!
//! The origin check stops cross-site requests, to which a browser adds saved credentials. The host
//! check stops DNS rebinding, in which a site makes its own name resolve to the node.

use std::net::{IpAddr, SocketAddr};

use axum::http::header::{self, HOST, ORIGIN, REFERER};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use quorumlite::http::HttpOptions;
use quorumlite::{Error, ErrorCode, Result};

use crate::error::ApiError;

const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
const EXPOSED_HEADERS: &str =
    "X-Quorumlite-Code, X-Rqlite-Version, Content-Disposition, Retry-After";

pub struct BrowserPolicy {
    /// In lower case, like `hosts`. Either list may contain `*`.
    origins: Vec<String>,
    hosts: Vec<String>,
    advertise: Option<String>,
    loopback: bool,
    https: bool,
}

impl BrowserPolicy {
    pub fn new(options: &HttpOptions, bound: SocketAddr) -> Result<BrowserPolicy> {
        let normalize = |url: &String| url.trim_end_matches('/').to_ascii_lowercase();
        let origins: Vec<String> = options.origins.iter().map(normalize).collect();
        for origin in origins.iter().filter(|origin| *origin != "*") {
            if authority(origin).is_none_or(|rest| rest.contains(['/', '*'])) {
                let message = format!(
                    "http_origins: {origin:?} is not an origin such as \"https://app.example.com\""
                );
                return Err(Error::invalid(message));
            }
        }
        let advertise = options.advertise.as_ref().map(normalize);
        let hosts = options.hosts.iter().chain(&options.address).chain(&advertise);
        let hosts = hosts.map(|host| host_name(authority(host).unwrap_or(host)));
        let hosts = hosts.map(str::to_ascii_lowercase).collect();
        let loopback = bound.ip().to_canonical().is_loopback();
        Ok(BrowserPolicy { origins, hosts, advertise, loopback, https: options.cert.is_some() })
    }

    /// Rejects a request that a page of another origin made, unless that origin is listed.
    pub fn check_origin(&self, headers: &HeaderMap) -> Result<(), ApiError> {
        let origin = text(headers, &ORIGIN).or_else(|| text(headers, &REFERER).map(origin_of));
        // Browsers send Sec-Fetch-Site only over HTTPS and to loopback addresses. It comes first
        // because it remains correct when a proxy rewrites Host.
        let same_origin = match (text(headers, &FETCH_SITE), origin) {
            (Some(site), _) => site == "same-origin" || site == "none",
            (None, Some(origin)) => self.is_own(origin, headers),
            (None, None) => true,
        };
        if same_origin || origin.is_some_and(|origin| is_listed(&self.origins, origin)) {
            return Ok(());
        }
        let message = format!(
            "requests from {} are not allowed: add that origin to http_origins",
            origin.unwrap_or("another web site")
        );
        Err(ApiError::new(StatusCode::FORBIDDEN, ErrorCode::HttpForbidden, message))
    }

    fn is_own(&self, origin: &str, headers: &HeaderMap) -> bool {
        let both = authority(origin).zip(text(headers, &HOST));
        self.advertise.as_deref() == Some(origin)
            || both.is_some_and(|(origin, host)| origin.eq_ignore_ascii_case(host))
    }

    /// Rejects a name that another site could control.
    pub fn check_host(&self, headers: &HeaderMap, has_password: bool) -> Result<(), ApiError> {
        // For a rebound name, a browser rejects the certificate and has no saved password.
        if self.https || (has_password && !self.loopback) {
            return Ok(());
        }
        let Some(name) = text(headers, &HOST).map(host_name) else { return Ok(()) };
        if name.parse::<IpAddr>().is_ok() {
            return Ok(());
        }
        let name = name.to_ascii_lowercase();
        // The public DNS has none of these names. Containers use the private ones.
        let top_level = name.rsplit('.').next().unwrap_or_default();
        let private = !name.contains('.') || ["local", "internal", "svc"].contains(&top_level);
        if top_level == "localhost" || (private && !self.loopback) || is_listed(&self.hosts, &name)
        {
            return Ok(());
        }
        let message = format!("the host name {name:?} is not allowed: add it to http_hosts");
        Err(ApiError::new(StatusCode::FORBIDDEN, ErrorCode::HttpForbidden, message))
    }

    /// The CORS headers for the response, if the request's origin is listed.
    pub fn cors_headers(&self, request: &HeaderMap) -> Vec<(HeaderName, HeaderValue)> {
        if self.origins.is_empty() {
            return Vec::new();
        }
        let value = HeaderValue::from_static;
        let mut headers = vec![(header::VARY, value("Origin"))];
        match request.get(ORIGIN) {
            Some(origin) if self.origins.iter().any(|listed| origin == listed.as_str()) => {
                headers.push((header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone()));
                headers.push((header::ACCESS_CONTROL_ALLOW_CREDENTIALS, value("true")));
            }
            Some(_) if is_listed(&self.origins, "*") => {
                headers.push((header::ACCESS_CONTROL_ALLOW_ORIGIN, value("*")));
            }
            _ => return headers,
        }
        headers.push((header::ACCESS_CONTROL_EXPOSE_HEADERS, value(EXPOSED_HEADERS)));
        if request.contains_key(header::ACCESS_CONTROL_REQUEST_METHOD) {
            headers.push((
                header::ACCESS_CONTROL_ALLOW_METHODS,
                value("GET, POST, PUT, PATCH, DELETE"),
            ));
            headers.push((header::ACCESS_CONTROL_MAX_AGE, value("600")));
            let names = request.get(header::ACCESS_CONTROL_REQUEST_HEADERS).cloned();
            headers.extend(names.map(|names| (header::ACCESS_CONTROL_ALLOW_HEADERS, names)));
        }
        headers
    }
}

/// A value that is not ASCII must not count as absent, so it becomes a name that matches nothing.
fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or("non-ascii.invalid"))
}

fn is_listed(list: &[String], name: &str) -> bool {
    list.iter().any(|listed| listed == name || listed == "*")
}

/// The part of an origin after its scheme.
fn authority(origin: &str) -> Option<&str> {
    origin.split_once("://").map(|(_, authority)| authority)
}

fn origin_of(url: &str) -> &str {
    url.match_indices('/').nth(2).map_or(url, |(path, _)| &url[..path])
}

/// Removes the port, a trailing dot and the brackets of an IPv6 address.
fn host_name(authority: &str) -> &str {
    let name = match authority.strip_prefix('[') {
        Some(address) => address.split(']').next(),
        None => authority.split(':').next(),
    };
    name.unwrap_or_default().trim_end_matches('.')
}
