//! [`WebhookOptions`]: the webhook settings of one node, which are never replicated.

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
