//! Parses a request into its elements: `"SQL"`, `["SQL", value, …]` or `["SQL", {"name": value}]`.
//!
//! Values are read from their JSON text, because that alone distinguishes INTEGER from REAL.

use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{FromRequest, Request};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderValue, Method};
use base64::prelude::{BASE64_STANDARD, Engine};
use quorumlite::Value;
use serde::Deserialize;

use super::items::{each_item, each_member, invalid_json};
use super::parameters::Arguments;
use super::values::Encoder;
use crate::error::ApiError;
use crate::flags::Flags;

/// The most statements in a request. A parsed statement is much larger than its shortest text.
pub(super) const MAX_STATEMENTS: usize = 1_000_000;
/// SQLite's limit for one statement (<https://www.sqlite.org/limits.html#max_variable_number>).
const MAX_PARAMETERS: usize = 32_766;
/// The most values of a request that no parameter can take. Fewer are the error of their statement.
const MAX_SPARE_VALUES: usize = 250_000;
/// The most named values of one element.
const MAX_NAMES: usize = 250_000;

/// The body of a SQL request, and its `Idempotency-Key` header.
pub struct Input {
    /// `None` unless the method is POST.
    body: Option<Source>,
    pub(super) key: Option<HeaderValue>,
}

/// SQL text, or a JSON list of elements.
pub(super) struct Source {
    pub bytes: Bytes,
    pub is_text: bool,
}

/// One item of the list. It has one result, even if it contains several statements.
pub(super) struct Element {
    pub sql: String,
    pub arguments: Arguments,
}

impl<S: Send + Sync> FromRequest<S> for Input {
    type Rejection = BytesRejection;

    async fn from_request(request: Request, state: &S) -> Result<Input, BytesRejection> {
        let key = request.headers().get("idempotency-key").cloned();
        if request.method() != Method::POST {
            return Ok(Input { body: None, key });
        }
        let is_text = request.headers().get(CONTENT_TYPE).is_some_and(is_plain_text);
        let is_unified = request.uri().path().starts_with("/db/request");
        let bytes = Bytes::from_request(request, state).await?;
        // rqlite's `/db/request` ignores the content type, and `fetch` sends JSON as text by
        // default. No SQL statement begins with a bracket.
        let is_list = is_unified && bytes.trim_ascii_start().starts_with(b"[");
        let is_text = is_text && !is_list;
        Ok(Input { body: Some(Source { bytes, is_text }), key })
    }
}

impl Input {
    /// The body of a POST request, or else the SQL in the URL's parameter `q`.
    pub(super) fn source(self, flags: &Flags) -> Source {
        self.body.unwrap_or_else(|| {
            let sql = flags.get("q").unwrap_or_default();
            Source { bytes: Bytes::copy_from_slice(sql.as_bytes()), is_text: true }
        })
    }
}

fn is_plain_text(content_type: &HeaderValue) -> bool {
    let media_type = content_type.as_bytes().split(|byte| *byte == b';').next();
    media_type.is_some_and(|name| name.trim_ascii().eq_ignore_ascii_case(b"text/plain"))
}

impl Source {
    /// With the URL's flag `exact`, a value may be tagged with its type, as in `{"integer":"1"}`.
    /// A string is TEXT, except that rqlite's conversions make one such as `x'00ff'` a BLOB.
    ///
    /// An element is parsed when it is needed, since it takes far more memory than its text.
    pub fn parse(
        &self,
        encoder: Encoder,
    ) -> Result<impl ExactSizeIterator<Item = Result<Element, ApiError>>, ApiError> {
        let text = std::str::from_utf8(&self.bytes)
            .map_err(|_| ApiError::bad_request("the body is not UTF-8"))?;
        let mut elements = Vec::new();
        if self.is_text {
            elements.push(text);
        } else {
            each_item(text, |json| {
                elements.push(json);
                if elements.len() > MAX_STATEMENTS { Err(too_large()) } else { Ok(()) }
            })?;
        }
        let mut spare = MAX_SPARE_VALUES;
        Ok(elements.into_iter().map(move |text| {
            if self.is_text {
                Ok(Element { sql: text.to_owned(), arguments: Arguments::default() })
            } else {
                element(text, encoder, &mut spare)
            }
        }))
    }
}

/// Each positional value that the SQL has no room for is subtracted from `spare`.
fn element(json: &str, encoder: Encoder, spare: &mut usize) -> Result<Element, ApiError> {
    let mut arguments = Arguments::default();
    if !json.starts_with('[') {
        return Ok(Element { sql: string(json)?, arguments });
    }
    let mut sql = None;
    let mut room = 0;
    each_item(json, |item| {
        if sql.is_none() {
            room = most_parameters(sql.insert(string(item)?));
        } else if !item.starts_with('{') || (encoder.exact && tagged(item).is_some()) {
            if arguments.positional.len() >= room {
                *spare = spare.checked_sub(1).ok_or_else(too_many_values)?;
            }
            arguments.positional.push_back(value(item, encoder)?);
        } else {
            each_member(item, |name, json| {
                arguments.named.insert(name, value(json, encoder)?);
                if arguments.named.len() > MAX_NAMES { Err(too_large()) } else { Ok(()) }
            })?;
        }
        Ok(())
    })?;
    let sql = sql.ok_or_else(|| ApiError::bad_request("an element has no SQL"))?;
    Ok(Element { sql, arguments })
}

/// An upper bound on the parameters that are written in `sql`. Each takes a mark and a separator.
fn most_parameters(sql: &str) -> usize {
    let statements = 1 + sql.bytes().filter(|byte| *byte == b';').count();
    sql.len().div_ceil(2).min(statements.saturating_mul(MAX_PARAMETERS))
}

fn value(json: &str, Encoder { exact, as_rqlite, .. }: Encoder) -> Result<Value, ApiError> {
    let value = match json.as_bytes() {
        b"null" => Some(Value::Null),
        b"true" => Some(Value::Integer(1)),
        b"false" => Some(Value::Integer(0)),
        [b'"', ..] => {
            let text = string(json)?;
            let blob = hex_literal(&text).filter(|_| as_rqlite && !exact);
            Some(blob.map_or(Value::Text(text), Value::Blob))
        }
        [b'[', ..] => serde_json::from_str(json).ok().map(Value::Blob),
        [b'{', ..] => tagged(json).filter(|_| exact).and_then(|tagged| match tagged {
            Tagged::Integer(text) => text.parse().ok().map(Value::Integer),
            Tagged::Real(text) => {
                text.parse().ok().filter(|real: &f64| !real.is_nan()).map(Value::Real)
            }
            Tagged::Blob(text) => BASE64_STANDARD.decode(text).ok().map(Value::Blob),
        }),
        _ => json.parse().map(Value::Integer).or_else(|_| json.parse().map(Value::Real)).ok(),
    };
    value.ok_or_else(|| ApiError::bad_request(format!("unsupported parameter value {json:.60}")))
}

/// An object such as `{"integer":"1"}`.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Tagged {
    Integer(String),
    Real(String),
    Blob(String),
}

fn tagged(json: &str) -> Option<Tagged> {
    serde_json::from_str(json).ok()
}

/// The bytes of a text such as `x'00ff'`.
fn hex_literal(text: &str) -> Option<Vec<u8>> {
    let [b'x' | b'X', b'\'', digits @ .., b'\''] = text.as_bytes() else { return None };
    let digit = |byte: &u8| char::from(*byte).to_digit(16).map(|digit| digit as u8);
    digits.chunks(2).map(|pair| Some(digit(&pair[0])? * 16 + digit(pair.get(1)?)?)).collect()
}

fn string(json: &str) -> Result<String, ApiError> {
    serde_json::from_str(json).map_err(invalid_json)
}

fn too_many_values() -> ApiError {
    ApiError::bad_request(format!(
        "the request has far more values than parameters: give one value for each, and at most \
         {MAX_PARAMETERS} for a statement"
    ))
}

pub(super) fn too_large() -> ApiError {
    ApiError::bad_request("the request has too many statements or values: split it")
}
