//! `quorumlite health`: a health check that needs no shell and no credentials.

use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use quorumlite::{Config, Error, ErrorKind, Node};
use serde_json::json;

use crate::failure::Failure;
use crate::run::threads;

/// Succeeds if a node runs in `dir` and can serve writes. This only attaches: opening the
/// directory could lock out a node that is starting.
pub fn health(dir: &Path, timeout: Duration, json: bool) -> Result<(), Failure> {
    let ask = async {
        match Node::open(Config::new(dir).client_only(true).timeout(timeout)).await {
            Ok(node) => {
                let status = node.status();
                node.close().await.and(status).map(|status| status.not_serving)
            }
            Err(error) if matches!(error.code(), "CONFIG_PERMISSION" | "CONFIG_ATTACH") => {
                Err(error)
            }
            Err(error) => Ok(Some(error.message().to_owned())),
        }
    };
    let answer = threads()?.block_on(async { tokio::time::timeout(timeout, ask).await });
    if let Some(reason) = answer.unwrap_or_else(|_| Ok(Some("the node does not respond".into())))? {
        return Err(Error::new(ErrorKind::Unavailable, "UNHEALTHY", reason).into());
    }
    let text = if json { json!({ "healthy": true }).to_string() } else { "healthy".to_owned() };
    Ok(writeln!(io::stdout(), "{text}")?)
}
