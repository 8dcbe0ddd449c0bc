//! Webhooks: the leader sends a feed's records to an HTTP endpoint (`docs/guides/changes.md`).
//!
//! This module builds and posts the requests, and `crate::feeds` decides what to send.
//! `Database::create_feed` calls [`validate`].

#[cfg(feature = "webhooks")]
mod body;
#[cfg_attr(not(feature = "webhooks"), path = "no_endpoint.rs")]
mod endpoint;
mod options;
#[cfg(feature = "webhooks")]
mod signature;

pub use endpoint::validate;
pub(crate) use endpoint::{Endpoint, Request, validate_options};
pub(crate) use options::{Origin, WebhookOptions};
