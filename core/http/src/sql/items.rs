//! Visits the parts of a JSON list or object without collecting them, so that the caller can refuse
//! a body before it has taken much memory.

use std::fmt;

use serde::Deserializer;
use serde::de::{Error, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::error::ApiError;

/// Calls `visit` with the JSON text of each item of a list, until it fails.
pub(super) fn each_item<'a>(
    json: &'a str,
    mut visit: impl FnMut(&'a str) -> Result<(), ApiError>,
) -> Result<(), ApiError> {
    let mut refusal = None;
    let mut parser = serde_json::Deserializer::from_str(json);
    let items = Items(|item| visit(item).map_err(|error| refusal = Some(error)).is_ok());
    let parsed = parser.deserialize_seq(items).and_then(|()| parser.end());
    parsed.map_err(|error| refusal.unwrap_or_else(|| invalid_json(error)))
}

/// As [`each_item`], with the name and the value of each member of an object.
pub(super) fn each_member<'a>(
    json: &'a str,
    mut visit: impl FnMut(String, &'a str) -> Result<(), ApiError>,
) -> Result<(), ApiError> {
    let mut refusal = None;
    let mut parser = serde_json::Deserializer::from_str(json);
    let members =
        Members(|name, value| visit(name, value).map_err(|error| refusal = Some(error)).is_ok());
    let parsed = parser.deserialize_map(members).and_then(|()| parser.end());
    parsed.map_err(|error| refusal.unwrap_or_else(|| invalid_json(error)))
}

pub(super) fn invalid_json(error: serde_json::Error) -> ApiError {
    ApiError::bad_request(format!("invalid JSON body: {error}"))
}

/// The function returns whether to go on.
struct Items<F>(F);

impl<'a, F: FnMut(&'a str) -> bool> Visitor<'a> for Items<F> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'a>>(mut self, mut items: A) -> Result<(), A::Error> {
        while let Some(item) = items.next_element::<&RawValue>()? {
            if !self.0(item.get()) {
                return Err(A::Error::custom("refused"));
            }
        }
        Ok(())
    }
}

/// The function returns whether to go on.
struct Members<F>(F);

impl<'a, F: FnMut(String, &'a str) -> bool> Visitor<'a> for Members<F> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut members: A) -> Result<(), A::Error> {
        while let Some((name, value)) = members.next_entry::<String, &RawValue>()? {
            if !self.0(name, value.get()) {
                return Err(A::Error::custom("refused"));
            }
        }
        Ok(())
    }
}
