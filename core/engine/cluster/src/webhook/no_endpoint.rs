//! Replaces `endpoint.rs` in a build without the Cargo feature `webhooks`.

use quorumlite_base::changes::{Commit, Webhook};
use quorumlite_base::error::{Error, Result};

use super::options::{Origin, WebhookOptions};

type Failure = Box<dyn std::error::Error + Send + Sync>;

fn unsupported() -> Error {
    Error::invalid("this build lacks the Cargo feature `webhooks`")
}

/// Always fails with `CONFIG_INVALID`.
pub fn validate(_: &Webhook) -> Result<()> {
    Err(unsupported())
}

pub(crate) fn validate_options(options: &WebhookOptions) -> Result<()> {
    if *options == WebhookOptions::default() { Ok(()) } else { Err(unsupported()) }
}

pub(crate) enum Endpoint {}

impl Endpoint {
    pub(crate) fn new(_: Webhook, _: &WebhookOptions) -> Result<Endpoint, Failure> {
        Err(unsupported().into())
    }

    pub(crate) fn request(&self, _: &str, _: Origin<'_>, _: &[Commit]) -> Result<Request, Failure> {
        match *self {}
    }
}

pub(crate) enum Request {}

impl Request {
    pub(crate) async fn send(self) -> Result<(), Failure> {
        match self {}
    }
}
