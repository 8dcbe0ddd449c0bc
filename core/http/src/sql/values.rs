//! Encodes SQLite values as JSON.

use std::fmt;
use std::io::Write;

use base64::display::Base64Display;
use base64::prelude::BASE64_STANDARD;
use quorumlite::Value;
use quorumlite::http::HttpOptions;

use super::dates;
use crate::flags::Flags;

/// How a request wants its values encoded.
#[derive(Debug, Clone, Copy, Default)]
pub struct Encoder {
    /// Numbers and blobs are objects such as `{"integer":"1"}`, and nothing is converted.
    pub exact: bool,
    /// Blobs are arrays of bytes instead of base64.
    pub blob_array: bool,
    /// Applies rqlite's conversions, which cannot be undone: of boolean and date columns, of whole
    /// REALs, and of parameters such as `x'00ff'`.
    pub as_rqlite: bool,
}

/// The conversion that rqlite applies to a column because of its declared type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Conversion {
    None,
    Boolean,
    Date,
}

impl Conversion {
    pub fn of(declared_type: Option<&str>) -> Conversion {
        let is =
            |name: &str| declared_type.is_some_and(|declared| declared.eq_ignore_ascii_case(name));
        if is("boolean") {
            Conversion::Boolean
        } else if is("date") || is("datetime") || is("timestamp") {
            Conversion::Date
        } else {
            Conversion::None
        }
    }
}

impl Encoder {
    pub fn new(flags: &Flags, options: &HttpOptions) -> Encoder {
        Encoder {
            exact: flags.has("exact"),
            blob_array: flags.has("blob_array"),
            as_rqlite: !options.stored_values,
        }
    }

    /// Appends `value` to `out`. A value that `conversion` would alter is written as it is stored.
    pub fn write(self, out: &mut Vec<u8>, value: &Value, conversion: Conversion) {
        if self.exact {
            return write_exact(out, value);
        }
        let conversion = if self.as_rqlite { conversion } else { Conversion::None };
        if conversion == Conversion::Date
            && let Some(date) = dates::to_rfc3339(value)
        {
            return write_string(out, &date);
        }
        match value {
            Value::Null => out.extend_from_slice(b"null"),
            Value::Integer(bit @ (0 | 1)) if conversion == Conversion::Boolean => {
                write_display(out, *bit == 1)
            }
            Value::Integer(integer) => write_display(out, integer),
            Value::Real(real) => {
                write_real(out, *real);
                // rqlite omits the fraction, and typed clients may decode such a value as an integer.
                if self.as_rqlite && out.ends_with(b".0") {
                    out.truncate(out.len() - 2);
                }
            }
            Value::Text(text) => write_string(out, text),
            Value::Blob(blob) if self.blob_array => _ = serde_json::to_writer(out, blob),
            Value::Blob(blob) => {
                write_display(
                    out,
                    format_args!("\"{}\"", Base64Display::new(blob, &BASE64_STANDARD)),
                );
            }
        }
    }
}

fn write_exact(out: &mut Vec<u8>, value: &Value) {
    let tagged = |out: &mut Vec<u8>, text: &dyn fmt::Display| {
        write_display(out, format_args!(r#"{{"{}":"{text}"}}"#, value.type_name()));
    };
    match value {
        Value::Null => out.extend_from_slice(b"null"),
        Value::Text(text) => write_string(out, text),
        Value::Integer(integer) => tagged(out, integer),
        Value::Real(f64::INFINITY) => tagged(out, &"Infinity"),
        Value::Real(f64::NEG_INFINITY) => tagged(out, &"-Infinity"),
        Value::Real(real) => tagged(out, &format_args!("{real:?}")),
        Value::Blob(blob) => tagged(out, &Base64Display::new(blob, &BASE64_STANDARD)),
    }
}

pub(super) fn write_real(out: &mut Vec<u8>, real: f64) {
    match real {
        // JSON has no infinity, but most parsers round these numbers to it.
        f64::INFINITY => out.extend_from_slice(b"9e999"),
        f64::NEG_INFINITY => out.extend_from_slice(b"-9e999"),
        _ => _ = serde_json::to_writer(out, &real),
    }
}

/// Appends `text` as a JSON string. Writing to a `Vec` cannot fail.
pub fn write_string(out: &mut Vec<u8>, text: &str) {
    _ = serde_json::to_writer(out, text);
}

/// Appends `json` without quoting it.
pub(super) fn write_display(out: &mut Vec<u8>, json: impl fmt::Display) {
    _ = write!(out, "{json}");
}
