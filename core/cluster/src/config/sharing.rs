//! How a [`Config`] applies when several processes share a node, and when one takes it over.

use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::memory_folder::MemoryFolder;
use quorumlite_transport::Security;
use sha2::{Digest, Sha256};

use super::Config;

/// The ports that a node has bound, or 0.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Ports {
    pub cluster: u16,
    pub http: u16,
}

impl Config {
    /// Whether a node with these options serves other processes.
    #[doc(hidden)]
    pub fn accepts_clients(&self) -> bool {
        let is_mobile = cfg!(any(target_os = "android", target_os = "ios"));
        let in_memory =
            MemoryFolder::is_named(&self.dir) || MemoryFolder::is_memory_path(&self.dir);
        self.socket && !is_mobile && !in_memory
    }

    /// Whether a handle with these options may use the node of another process.
    #[doc(hidden)]
    pub fn may_be_client(&self) -> bool {
        self.accepts_clients() && !self.exclusive
    }

    /// The options for a takeover, which never initializes the directory.
    #[doc(hidden)]
    pub fn for_takeover(&self, previous: Ports) -> Config {
        Config {
            boot: None,
            import_file: None,
            restore: None,
            takeover: Some(previous),
            ..self.clone()
        }
    }

    /// The address to bind for other nodes.
    pub(crate) fn cluster_bind_address(&self) -> Option<String> {
        Some(with_default_port(self.listen.as_ref()?, self.takeover.unwrap_or_default().cluster))
    }

    /// For a node that is open with another token, which these options cannot replace.
    ///
    /// # Errors
    /// `CONFIG_IN_USE` if they have a token.
    #[doc(hidden)]
    pub fn refuse_token(&self) -> Result<()> {
        if self.token.is_none() || self.client_only {
            return Ok(());
        }
        let message = format!(
            "{} is open with another token: close all its nodes and connections first, including \
             those in connection pools and other processes",
            self.dir().display()
        );
        Err(Error::config("CONFIG_IN_USE", message))
    }

    /// The address to bind for HTTP.
    #[doc(hidden)]
    pub fn http_bind_address(&self) -> Option<String> {
        Some(with_default_port(self.http.address.as_ref()?, self.takeover.unwrap_or_default().http))
    }

    /// The name and SHA-256 digest of each option that applies to the whole node, and that can
    /// change from one start to the next.
    #[doc(hidden)]
    pub fn digests(&self) -> Vec<(&'static str, Vec<u8>)> {
        let (http, webhooks) = (&self.http, &self.webhooks);
        let (secret, certificates) = match self.security().unwrap_or_default() {
            Security::Plain | Security::Token(_) => (None, None),
            Security::Secret(secret, _) => (Some(secret), None),
            Security::Certificates { ca, cert, key } => (None, Some([ca, cert, key])),
        };
        // The `Debug` output of `Backups` omits these fields.
        let backups = self
            .backups
            .as_ref()
            .map(|b| (b, &b.url, &b.options, &b.key, b.only_if_changed, b.timestamped, b.compress));
        let digest = |value: &dyn std::fmt::Debug| Sha256::digest(format!("{value:?}")).to_vec();
        vec![
            ("secret", digest(&secret)),
            ("accepted_secrets", digest(&self.accepted_secrets.0)),
            ("token", digest(&self.parsed_token().ok().flatten().map(|t| t.credential.key_hash()))),
            ("certificates", digest(&certificates)),
            ("backups", digest(&backups)),
            ("listen", digest(&self.listen)),
            ("advertise", digest(&self.advertise)),
            ("insecure", digest(&self.insecure)),
            ("announce", digest(&self.announce)),
            ("role", digest(&self.role)),
            ("failure_domain", digest(&self.failure_domain)),
            ("max_database_bytes", digest(&self.max_database_bytes)),
            ("max_log_bytes", digest(&self.max_log_bytes)),
            ("check_interval", digest(&self.check_interval)),
            ("rqlite_defaults", digest(&self.rqlite_defaults)),
            ("credentials", digest(&webhooks.credentials)),
            ("webhook_ca", digest(&webhooks.ca)),
            ("webhook_cert", digest(&webhooks.cert)),
            ("webhook_key", digest(&webhooks.key)),
            ("http", digest(&http.address)),
            ("http_advertise", digest(&http.advertise)),
            ("http_users", digest(&http.users)),
            ("http_allow_anonymous", digest(&http.allow_anonymous)),
            ("http_cert", digest(&http.cert)),
            ("http_key", digest(&http.key)),
            ("http_client_ca", digest(&http.client_ca)),
            ("http_origins", digest(&http.origins)),
            ("http_hosts", digest(&http.hosts)),
            ("http_stored_values", digest(&http.stored_values)),
            ("join", digest(&self.join)),
            ("peers", digest(&self.peers)),
        ]
    }
}

/// Replaces port 0 in `address`.
fn with_default_port(address: &str, port: u16) -> String {
    address.strip_suffix(":0").map_or_else(|| address.to_owned(), |host| format!("{host}:{port}"))
}
