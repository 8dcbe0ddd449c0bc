//! [`UrlValue`]: an option's value in a connection URL, and its conversions.

use std::time::Duration;

use quorumlite_base::error::{Error, Result};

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
        "u32" | "u64" => UrlValue::Integer(text.parse().map_err(|_| expected("a number"))?),
        "duration" => UrlValue::Seconds(text.parse().map_err(|_| expected("a number"))?),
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
