//! [`WebhookOptions`]: the webhook settings of one node, which are never replicated, and
//! the [`Origin`] of a request.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

/// Set by `Config::credentials`, `webhook_ca`, `webhook_cert` and `webhook_key`.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct WebhookOptions {
    pub credentials: BTreeMap<String, String>,
    pub ca: Option<PathBuf>,
    pub cert: Option<PathBuf>,
    pub key: Option<PathBuf>,
}

impl fmt::Debug for WebhookOptions {
    /// Omits the secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WebhookOptions")
            .field("credentials", &self.credentials.keys())
            .field("ca", &self.ca)
            .field("cert", &self.cert)
            .field("key", &self.key)
            .finish()
    }
}

/// What a request says about the feed from which it comes.
#[derive(Clone, Copy)]
#[cfg_attr(not(feature = "webhooks"), allow(dead_code))]
pub(crate) struct Origin<'a> {
    /// The cluster's ID.
    pub(crate) cluster: &'a str,
    /// The feed's full name.
    pub(crate) feed: &'a str,
    /// The feed follows several databases, so each commit names its own.
    pub(crate) is_shared: bool,
}
