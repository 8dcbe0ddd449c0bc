//! `quorumlite health`: a health check that needs no shell and no credentials.

use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use quorumlite::{Config, Error, ErrorCode, Node, ProblemCode, ProblemSeverity, Status};
use serde_json::json;

use crate::failure::Failure;
use crate::runtime::threads;

/// Succeeds if a node runs in `dir` and can serve writes, or with `can_stop`, if writes would
/// continue without it. A problem that is an error fails it too, unless it only asks whether the
/// node is `ready`.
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
    let Status { failures_tolerated, problems, .. } = &status;
    let failing = if ready { ProblemSeverity::Critical } else { ProblemSeverity::Error };
    let fault = problems.iter().find(|problem| problem.severity >= failing);
    match fault {
        _ if can_stop && !status.can_stop => {
            let reason = status.problem(ProblemCode::NoFailover);
            let reason = reason.as_deref().unwrap_or("it is a standalone node");
            let message = format!("writes cannot continue without this node, because {reason}");
            return Err(Error::new(ErrorCode::NoQuorum, message).into());
        }
        Some(problem) if !can_stop => return Err(unhealthy(&problem.message).into()),
        _ => {}
    }
    let mut out = io::stdout();
    if json {
        let report = json!({
            "healthy": fault.is_none(),
            "can_stop": status.can_stop,
            "failures_tolerated": failures_tolerated,
            "problems": problems,
        });
        return Ok(writeln!(out, "{report}")?);
    }
    writeln!(out, "{}", if can_stop { "this node can stop" } else { "healthy" })?;
    if let Some(failures) = failures_tolerated {
        writeln!(out, "failures tolerated: {failures}")?;
    }
    for problem in problems.iter().filter(|problem| problem.severity > ProblemSeverity::Note) {
        writeln!(out, "warning: {}", problem.message)?;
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
