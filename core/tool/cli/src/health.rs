//! `quorumlite health`: a health check that needs no shell and no credentials.

use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use quorumlite::{Config, Error, ErrorCode, Node, Status};
use serde_json::json;

use crate::failure::Failure;
use crate::feeds::feed_problem;
use crate::runtime::threads;

/// Succeeds if a node runs in `dir` and can serve writes, or with `can_stop`, if writes would
/// continue without it. A lost feed, backups that cannot be complete or an expired certificate fail
/// it too, unless it only asks whether the node is `ready`.
pub fn health(
    dir: &Path,
    can_stop: bool,
    ready: bool,
    timeout: Duration,
    json: bool,
) -> Result<(), Failure> {
    let ask = async { tokio::time::timeout(timeout, status(dir, can_stop, timeout)).await };
    let silent = |_| unhealthy("the node does not respond: it is suspended, or its disk hangs");
    let status = threads()?.block_on(ask).map_err(silent)??;
    let Status { failures_tolerated, failover_warning, .. } = &status;
    let lost_feed = status.feeds.iter().find(|feed| feed.lost && !ready).and_then(feed_problem);
    let feed_warnings: Vec<_> = status.feeds.iter().filter_map(feed_problem).collect();
    let is_refusal = |error: &&String| error.starts_with(ErrorCode::ConfigBackups.as_str());
    let refused_backups = status.backup_error.as_ref().filter(is_refusal).filter(|_| !ready);
    let has_expired = status.certificate_seconds_left == Some(0) && !ready;
    let expired = status.certificate_warning.as_ref().filter(|_| has_expired);
    let loss = lost_feed.as_ref().or(refused_backups);
    // An expired certificate comes first, because it causes other faults.
    let fault = expired.or(status.not_serving.as_ref());
    let not_serving = fault.or(status.database_error.as_ref()).or(loss);
    match not_serving {
        _ if can_stop && !status.can_stop => {
            let reason = failover_warning.as_deref().unwrap_or("it is a standalone node");
            let message = format!("writes cannot continue without this node, because {reason}");
            return Err(Error::new(ErrorCode::NoQuorum, message).into());
        }
        Some(reason) if !can_stop => return Err(unhealthy(reason).into()),
        _ => {}
    }
    let mut out = io::stdout();
    if json {
        let report = json!({
            "healthy": not_serving.is_none(),
            "can_stop": status.can_stop,
            "failures_tolerated": failures_tolerated,
            "failover_warning": failover_warning,
            "feed_warnings": feed_warnings,
            "certificate_warning": status.certificate_warning,
        });
        return Ok(writeln!(out, "{report}")?);
    }
    writeln!(out, "{}", if can_stop { "this node can stop" } else { "healthy" })?;
    if let Some(failures) = failures_tolerated {
        writeln!(out, "failures tolerated: {failures}")?;
    }
    for warning in [
        failover_warning,
        &status.database_warning,
        &status.files_warning,
        &status.backup_error,
        &status.options_warning,
        &status.certificate_warning,
    ]
    .into_iter()
    .flatten()
    .chain(&feed_warnings)
    {
        writeln!(out, "warning: {warning}")?;
    }
    Ok(())
}

/// The node's status, after a new poll of the members if `polls`. This only attaches: opening the
/// directory could lock out a node that is starting.
async fn status(dir: &Path, polls: bool, timeout: Duration) -> Result<Status, Error> {
    let node = match Node::open(Config::new(dir).client_only(true).timeout(timeout)).await {
        Err(error)
            if !matches!(error.code(), ErrorCode::ConfigPermission | ErrorCode::ConfigAttach) =>
        {
            return Err(unhealthy(error.message()));
        }
        opened => opened?,
    };
    let polled = if polls { node.members().await.map(drop) } else { Ok(()) };
    let status = polled.and_then(|()| node.status());
    node.close().await.and(status)
}

fn unhealthy(reason: &str) -> Error {
    Error::new(ErrorCode::NotReady, reason)
}
