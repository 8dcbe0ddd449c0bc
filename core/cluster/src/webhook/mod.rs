//! Webhooks: the leader sends a feed's records to an HTTP endpoint (`docs/webhooks.md`).
//!
//! `Webhooks` runs one sender for each feed and keeps their errors for `FeedInfo::error`.
//! `Node::create_feed` calls [`validate`].

#[cfg(feature = "webhooks")]
mod body;
#[cfg_attr(not(feature = "webhooks"), path = "no_endpoint.rs")]
mod endpoint;
mod options;
mod sender;
mod service;
#[cfg(feature = "webhooks")]
mod signature;

pub use endpoint::validate;
pub(crate) use endpoint::validate_options;
pub(crate) use options::WebhookOptions;
pub(crate) use service::Webhooks;
