//! Connection URLs: `quorumlite:///data/n1?listen=127.0.0.1:7001&join=127.0.0.1:7002`.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use quorumlite_base::error::{Error, Result};

use super::generated::{URL_OPTIONS, set};
use super::url_value::{UrlValue, parse_value, seconds};
use crate::{Config, SessionOptions};

/// The further option that [`Node::open`](crate::Node::open) accepts.
const OPEN_OPTIONS: &[(&str, &str)] = &[("timeout", "duration")];

/// The further option that [`parse_url`] accepts. To its drivers, `timeout` is the busy timeout.
const DRIVER_OPTIONS: &[(&str, &str)] = &[("transaction_mode", "enum")];

/// The further options that [`connection_options`] accepts.
const CONNECTION_OPTIONS: &[(&str, &str)] = &[
    ("timeout", "duration"),
    ("transaction_mode", "enum"),
    ("idle_timeout", "duration"),
    ("total_timeout", "duration"),
];

/// Splits a `quorumlite:` URL into its data directory and its options.
///
/// # Errors
/// `Config` (`CONFIG_INVALID`) for a host, a fragment, or an unknown, repeated or malformed option.
/// Messages never contain option values, which may be secret.
pub fn parse_url(url: &str) -> Result<(String, BTreeMap<String, UrlValue>)> {
    parse(url, DRIVER_OPTIONS)
}

/// Gives `config` the directory and the options of its `quorumlite:` URL, if it has one.
///
/// # Errors
/// As [`parse_url`], and `CONFIG_INVALID` if the URL contradicts another option.
pub fn apply_url(mut config: Config) -> Result<Config> {
    let Some(url) = config.url.take_if(|url| url.scheme() == "quorumlite") else {
        return Ok(config);
    };
    let (dir, options) = parse(url.as_str(), OPEN_OPTIONS)?;
    let mut merged = config.clone();
    // The path may be a URL again, which is then refused.
    Config { dir: merged.dir, url: merged.url, .. } = Config::new(dir);
    for (name, value) in options {
        merged = set_node_option(merged, &name, value)?;
    }
    if let Some(name) = config.overridden_option(&merged) {
        let message = format!("{name} has one value in the URL and another as an option: omit one");
        return Err(Error::invalid(message));
    }
    Ok(merged)
}

fn set_node_option(config: Config, name: &str, value: UrlValue) -> Result<Config> {
    match (name, value) {
        ("timeout", UrlValue::Seconds(v)) => Ok(config.timeout(seconds(name, v)?)),
        (name, value) => set(config, name, value),
    }
}

/// The session options of a driver that replaces a SQLite driver.
pub fn connection_defaults() -> SessionOptions {
    SessionOptions { lossy_text: true, ..SessionOptions::default() }
}

/// The options of the node and of the session for a directory or a `quorumlite:` URL. The URL may
/// also set the node's `timeout`. Its `consistency`, `transaction_mode`, `idle_timeout` and
/// `total_timeout` override [`connection_defaults`].
///
/// # Errors
/// As [`parse_url`] and [`Config::validate`].
pub fn connection_options(url: &str) -> Result<(Config, SessionOptions)> {
    let (dir, options) = if url.starts_with("quorumlite:") {
        parse(url, CONNECTION_OPTIONS)?
    } else {
        (url.to_owned(), BTreeMap::new())
    };
    let mut config = Config::new(dir);
    let mut session = connection_defaults();
    for (name, value) in options {
        match (name.as_str(), value) {
            ("consistency", UrlValue::Text(v)) => session.consistency = Some(v.parse()?),
            ("transaction_mode", UrlValue::Text(v)) => session.transaction_mode = v.parse()?,
            ("idle_timeout", UrlValue::Seconds(v)) => session.idle_timeout = seconds(&name, v)?,
            ("total_timeout", UrlValue::Seconds(v)) => session.total_timeout = seconds(&name, v)?,
            (name, value) => config = set_node_option(config, name, value)?,
        }
    }
    config.validate()?;
    Ok((config, session))
}

fn parse(url: &str, further: &[(&str, &str)]) -> Result<(String, BTreeMap<String, UrlValue>)> {
    let all = || further.iter().chain(URL_OPTIONS);
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let rest =
        url.strip_prefix("quorumlite:").ok_or_else(|| Error::invalid("not a quorumlite: URL"))?;
    if rest.contains('#') {
        return Err(Error::invalid("write # in a URL as %23, or the text after it would be lost"));
    }
    let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
    let after_slashes = path.strip_prefix("//");
    if after_slashes.is_some_and(|rest| !rest.is_empty() && !rest.starts_with('/')) {
        return Err(Error::invalid(
            "the URL must name a local directory, not a host: write \
             quorumlite:///dir?join=host:port",
        ));
    }
    let mut options = BTreeMap::new();
    for pair in query.replace('+', " ").split('&').filter(|pair| !pair.is_empty()) {
        let (name, text) = pair.split_once('=').unwrap_or((pair, ""));
        let name = decode(name);
        let Some((_, kind)) = all().find(|(known, _)| *known == name) else {
            let known = all().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
            return Err(Error::invalid(format!("a URL has no option {name}: use one of {known}")));
        };
        let value = parse_value(&name, kind, decode(text))?;
        match (options.get_mut(&name), value) {
            (None, value) => _ = options.insert(name, value),
            (Some(UrlValue::List(list)), UrlValue::List(more)) => list.extend(more),
            _ => return Err(Error::invalid(format!("{name} appears in the URL more than once"))),
        }
    }
    Ok((decode(after_slashes.unwrap_or(path)), options))
}
