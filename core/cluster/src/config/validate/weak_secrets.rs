//! Refuses a cluster's secret that others could guess. One recorded handshake lets them try offline.

use quorumlite_base::error::{Error, Result};

const MIN_BYTES: usize = 16;

/// The longer secrets that our manual, examples and messages have shown, and a well-known one.
const PUBLISHED: [&str; 5] = [
    "the same long random text",
    "a long random text",
    "a long random string",
    "the secret of this example",
    "correct horse battery staple",
];

/// The command that generates a secret. A configuration file passes it on without running it.
const GENERATOR: &str = "openssl rand";

/// # Errors
/// `CONFIG_INVALID`, which does not quote the secret.
pub(super) fn check_secret(secret: &str) -> Result<()> {
    let text = secret.trim().trim_matches(['"', '\'']).to_ascii_lowercase();
    let fault = if secret.trim().len() < MIN_BYTES {
        format!("is shorter than {MIN_BYTES} bytes")
    } else if PUBLISHED.contains(&text.as_str()) || text.contains(GENERATOR) {
        "is a published example".to_owned()
    } else {
        return Ok(());
    };
    Err(Error::invalid(format!(
        "the secret {fault}, so others can guess it: give every node the same long random string, \
         from `{GENERATOR} -hex 32`. If a cluster already uses this one, also pass it in \
         accepted_secrets: see docs/runbooks/upgrade.md#replacing-a-weak-secret"
    )))
}
