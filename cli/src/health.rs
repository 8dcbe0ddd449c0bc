//! `quorumlite health`: a health check that needs no shell and no credentials.

use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use quorumlite::ipc::Client;
use quorumlite::{Error, ErrorKind};
use serde_json::json;

use crate::failure::Failure;
use crate::run::threads;

/// Succeeds if a node runs in `dir` and can serve writes. This only attaches: opening the
/// directory could lock out a node that is starting.
pub fn health(dir: &Path, timeout: Duration, json: bool) -> Result<(), Failure> {
    let ask = async {
        Ok::<_, Error>(match Client::attach(dir, Some(timeout)).await? {
            Some(client) => client.status().await?.not_serving,
            None => Some(format!("no node is running in {}, or it has no socket", dir.display())),
        })
    };
    let answer = threads()?.block_on(async { tokio::time::timeout(timeout, ask).await });
    if let Some(reason) = answer.unwrap_or_else(|_| Ok(Some("the node does not answer".into())))? {
        return Err(Error::new(ErrorKind::Unavailable, "UNHEALTHY", reason).into());
    }
    let text = if json { json!({ "healthy": true }).to_string() } else { "healthy".to_owned() };
    Ok(writeln!(io::stdout(), "{text}")?)
}
