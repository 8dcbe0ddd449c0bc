//! [`Flags`]: the options in a request's query string, and the parameter in its path.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{FromRequestParts, Path};
use axum::http::Uri;
use axum::http::request::Parts;
use percent_encoding::percent_decode_str;

use crate::error::ApiError;

/// The flags of all routes. Clients of rqlite send some of theirs with every request.
const KNOWN: &str = "after associative blob_array compress db db_timeout errors exact fmt force \
    freshness freshness_strict key level limit linearizable_timeout login max_rows noleader \
    nonvoters pretty q qualify_columns queue raft_index redirect retries skip sync tables timeout \
    timings transaction vacuum ver wait";

/// The flags of rqlite that have no effect here.
const IGNORED: &str = "bypass chunk_kb noparse norwrandom norwtime trailing_logs vtypes";

/// A request extension with a query string that is too long for a [`Uri`].
#[derive(Debug, Clone)]
pub struct LongQuery(pub Arc<str>);

/// The decoded value of the route's `{parameter}`. Unlike [`Path`], it fails with an [`ApiError`].
pub struct PathParameter(pub String);

impl<S: Sync> FromRequestParts<S> for PathParameter {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<PathParameter, ApiError> {
        match Path::from_request_parts(parts, &()).await {
            Ok(Path(value)) => Ok(PathParameter(value)),
            Err(_) => Err(ApiError::bad_request("the path is not UTF-8")),
        }
    }
}

/// The decoded query string. Use this extractor and not the request's URI, which lacks a query
/// string of more than 64 KiB.
#[derive(Debug, Clone, Default)]
pub struct Flags {
    pairs: Vec<(String, String)>,
    uri: Uri,
    long_query: Option<LongQuery>,
}

impl Flags {
    /// Decodes a query string without its `?`. Invalid UTF-8 is a 400 error, because replacing it
    /// would alter a statement.
    pub fn parse(query: &str) -> Result<Flags, ApiError> {
        let pairs = query.split('&').filter(|pair| !pair.is_empty()).map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            Ok((decode(name)?, decode(value)?))
        });
        Ok(Flags { pairs: pairs.collect::<Result<_, ApiError>>()?, ..Flags::default() })
    }

    /// Refuses an unknown flag with 400. A mistyped `db` or `transaction` would change what a
    /// request does.
    pub fn check_names(&self) -> Result<(), ApiError> {
        let is_known =
            |name: &str| KNOWN.split(' ').chain(IGNORED.split(' ')).any(|known| known == name);
        match self.pairs.iter().find(|(name, _)| !is_known(name)) {
            Some((name, _)) => {
                Err(ApiError::bad_request(format!("{name:?} is not a flag: use one of {KNOWN}")))
            }
            None => Ok(()),
        }
    }

    /// Whether the flag is present. As in rqlite, its value is ignored: `pretty=false` is on.
    pub fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// The first value of the flag, which is empty if it has no `=`.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.pairs.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// The flag as a duration in Go's notation, such as `0`, `250ms` or `1m1.5s`. Any other value,
    /// including a negative one, is a 400 error. Zero gives `None`: clients send it for an unset
    /// limit.
    pub fn duration(&self, name: &str) -> Result<Option<Duration>, ApiError> {
        let invalid = || ApiError::bad_request(format!("{name} is not a valid duration"));
        let duration = self.get(name).map(|text| parse_duration(text).ok_or_else(invalid));
        Ok(duration.transpose()?.filter(|duration| !duration.is_zero()))
    }

    /// The flag as a non-negative integer. Any other value is a 400 error.
    pub fn count(&self, name: &str) -> Result<Option<usize>, ApiError> {
        let count = self.get(name).map(str::parse::<usize>).transpose();
        count.map_err(|_| ApiError::bad_request(format!("{name} is not a valid count")))
    }

    /// The request's path and query string, as the client encoded them.
    pub fn path_and_query(&self) -> String {
        match raw_query(&self.uri, self.long_query.as_ref()) {
            "" => self.uri.path().to_owned(),
            query => format!("{}?{query}", self.uri.path()),
        }
    }
}

impl<S: Sync> FromRequestParts<S> for Flags {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Flags, ApiError> {
        let long_query = parts.extensions.get::<LongQuery>().cloned();
        let pairs = Flags::parse(raw_query(&parts.uri, long_query.as_ref()))?.pairs;
        Ok(Flags { pairs, uri: parts.uri.clone(), long_query })
    }
}

fn raw_query<'a>(uri: &'a Uri, long_query: Option<&'a LongQuery>) -> &'a str {
    long_query.map(|query| &*query.0).or(uri.query()).unwrap_or_default()
}

fn decode(encoded: &str) -> Result<String, ApiError> {
    let spaced = encoded.replace('+', " ");
    if !spaced.contains('%') {
        return Ok(spaced);
    }
    let decoded = percent_decode_str(&spaced).decode_utf8().map(Cow::into_owned);
    decoded.map_err(|_| ApiError::bad_request("the query string is not UTF-8"))
}

fn parse_duration(mut text: &str) -> Option<Duration> {
    if text == "0" {
        return Some(Duration::ZERO);
    }
    let in_number = |c: char| c.is_ascii_digit() || c == '.';
    let mut nanoseconds = 0.0;
    loop {
        let (number, rest) = text.split_at(text.find(|c| !in_number(c))?);
        let (unit, rest) = rest.split_at(rest.find(in_number).unwrap_or(rest.len()));
        let scale = match unit {
            "ns" => 1.0,
            "us" | "\u{b5}s" | "\u{3bc}s" => 1e3,
            "ms" => 1e6,
            "s" => 1e9,
            "m" => 60e9,
            "h" => 3600e9,
            _ => return None,
        };
        nanoseconds += (number.parse::<f64>().ok()? * scale).round();
        if rest.is_empty() {
            let fits = nanoseconds <= i64::MAX as f64;
            return fits.then(|| Duration::from_nanos(nanoseconds as u64));
        }
        text = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_are_decoded_and_count_by_presence() {
        let flags = Flags::parse("pretty=false&&wait&q=1+%2B+%C3%A9=2&q=second").unwrap();
        assert!(flags.has("pretty") && flags.has("wait") && !flags.has("queue"));
        assert_eq!(flags.get("q"), Some("1 + é=2"));
        assert!(Flags::parse("q=%FF").is_err());
    }

    #[test]
    fn a_zero_duration_selects_the_default() {
        assert_eq!(Flags::parse("timeout=0s").unwrap().duration("timeout").unwrap(), None);
    }

    #[test]
    fn durations_use_the_notation_of_go() {
        for (text, micros) in [("0", 0), ("7µs", 7), (".25ms", 250), ("1m1.5s", 61_500_000)] {
            assert_eq!(parse_duration(text), Some(Duration::from_micros(micros)), "{text}");
        }
        for text in ["", "5", "s", "-1s", "1s2", "1d", "1.2.3s", "1e3s", "9999999h"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }
}
