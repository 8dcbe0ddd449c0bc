//! Refuses a cluster's secret that others could guess. One recorded handshake lets them try offline.

use std::collections::BTreeSet;

use quorumlite_base::error::{Error, Result};

const MIN_BYTES: usize = 16;
const MIN_DISTINCT_BYTES: usize = 5;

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
    } else if is_placeholder(secret.trim()) {
        "is a variable that was not expanded".to_owned()
    } else if secret.bytes().collect::<BTreeSet<u8>>().len() < MIN_DISTINCT_BYTES {
        "only repeats a few characters".to_owned()
    } else {
        return Ok(());
    };
    Err(Error::invalid(format!(
        "the secret {fault}, so others can guess it: give every node the same long random string, \
         from `{GENERATOR} -hex 32`. If a cluster already uses this one, also pass it in \
         accepted_secrets: see docs/runbooks/upgrade.md#replacing-a-weak-secret"
    )))
}

/// Whether it is the syntax of a shell or a template, such as `${SECRET}` or `%SECRET%`.
fn is_placeholder(secret: &str) -> bool {
    let brackets = [("${", "}"), ("$(", ")"), ("{{", "}}")];
    let is_bracketed = brackets
        .into_iter()
        .any(|(open, close)| secret.starts_with(open) && secret.ends_with(close));
    let is_name = |name: &str| name.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_');
    is_bracketed || (secret.starts_with(['$', '%']) && is_name(secret.trim_matches(['$', '%'])))
}
