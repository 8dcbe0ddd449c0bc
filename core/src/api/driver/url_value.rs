//! [`UrlValue`]: an option's value in a connection URL, and its conversions.

use std::time::Duration;

use parse_size::parse_size;
use quorumlite_base::error::{Error, Result};
use quorumlite_vfs::parse_duration;

/// The value of an option in a URL, typed like the [`Config`](crate::Config) option of that name.
// No `Debug`: it may be a secret.
#[derive(Clone, PartialEq)]
pub enum UrlValue {
    /// A string, a path or the name of an enum variant.
    Text(String),
    /// `true`, `yes`, `on` or `1`; `false`, `no`, `off` or `0`.
    Bool(bool),
    /// A count or a number of bytes.
    Integer(u64),
    /// A duration.
    Seconds(f64),
    /// Addresses, separated by commas or given repeatedly.
    List(Vec<String>),
}

pub(super) fn parse_value(name: &str, kind: &str, text: String) -> Result<UrlValue> {
    let expected = |what| Error::invalid(format!("{name} in the URL must be {what}"));
    Ok(match kind {
        "bool" => match text.to_lowercase().as_str() {
            "true" | "yes" | "on" | "1" => UrlValue::Bool(true),
            "false" | "no" | "off" | "0" => UrlValue::Bool(false),
            _ => return Err(expected("true or false")),
        },
        "u64" if name.ends_with("_bytes") => UrlValue::Integer(
            parse_size(&text).map_err(|_| expected("a number of bytes, or a size such as 1GB"))?,
        ),
        "u32" | "u64" => UrlValue::Integer(text.parse().map_err(|_| expected("a number"))?),
        "duration" => {
            let time = text.parse().ok().or_else(|| Some(parse_duration(&text)?.as_secs_f64()));
            let what = "a number of seconds, or a duration such as 500ms or 1h";
            UrlValue::Seconds(time.ok_or_else(|| expected(what))?)
        }
        "list" => UrlValue::List(text.split_terminator(',').map(String::from).collect()),
        _ => UrlValue::Text(text),
    })
}

pub(super) fn seconds(name: &str, value: f64) -> Result<Duration> {
    Duration::try_from_secs_f64(value)
        .map_err(|_| Error::invalid(format!("{name} in the URL must be a number of seconds")))
}

pub(super) fn count(name: &str, value: u64) -> Result<u32> {
    value.try_into().map_err(|_| Error::invalid(format!("{name} in the URL is too large")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_and_durations_in_a_url_may_have_units() {
        let parse = |name: &str, kind: &str, text: &str| parse_value(name, kind, text.into()).ok();
        for (text, bytes) in [("4096", 4096), ("1GB", 1_000_000_000), ("1.5 GiB", 3 << 29)] {
            assert!(parse("max_log_bytes", "u64", text) == Some(UrlValue::Integer(bytes)));
        }
        for (text, time) in [("1.5", 1.5), ("500ms", 0.5), ("1h", 3600.0)] {
            assert!(parse("timeout", "duration", text) == Some(UrlValue::Seconds(time)));
        }
        assert!(parse("max_log_bytes", "u64", "1h").is_none());
        assert!(parse("timeout", "duration", "5M").is_none());
        assert!(parse("voters", "u32", "1k").is_none());
    }
}
