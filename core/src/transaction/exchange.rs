//! Sends one call of a client's transaction or session, and finds its outcome if the owner is lost.

use std::time::Duration;

use quorumlite_base::boxed::boxed;
use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, ErrorKind, Result};
use quorumlite_base::statement::ExecuteResult;

use crate::protocol::{Reply, reply, request};
use crate::remote::{CallError, Link, PendingRequest, RemoteNode};

#[allow(clippy::large_enum_variant, reason = "nearly every outcome is a reply")]
pub(crate) enum Outcome {
    Answered(Reply),
    /// The owner is lost, and the call's command was applied. The results are empty if they were
    /// too large to keep.
    Applied {
        index: u64,
        results: Vec<ExecuteResult>,
    },
    /// The owner is lost, and the call has no effect. This is the error for its transaction.
    NotApplied(Error),
}

/// `request` is the ID of the command that the call may propose.
///
/// # Errors
/// The call may have run, or may still run.
pub(crate) async fn exchange(
    node: &RemoteNode,
    link: &Link,
    body: &request::Body,
    request: Option<&PendingRequest>,
    timeout: Option<Duration>,
) -> Result<Outcome> {
    let request = match (link.call(body, timeout).await, request) {
        // The owner could not report the state after the call, for example because of a panic.
        (
            Ok(Reply {
                session: None,
                transaction: None,
                body: Some(reply::Body::Error(error)),
                ..
            }),
            _,
        ) if error.maybe_applied => return Err(error.into()),
        (Ok(reply), _) => return Ok(Outcome::Answered(reply)),
        (Err(CallError::Rejected(error)), _) => {
            return Ok(Outcome::Answered(reply::Body::Error((&error).into()).into()));
        }
        (Err(CallError::Unresponsive(error)), None) => return Err(error),
        (Err(CallError::Unresponsive(error)), Some(_)) => return Err(maybe_applied(&error)),
        (Err(CallError::NotStarted), _) | (Err(CallError::Lost), None) => {
            return Ok(Outcome::NotApplied(owner_lost(link)));
        }
        (Err(CallError::Lost), Some(request)) => request,
    };
    match boxed(node.resolve(request, env::now() + node.timeout(timeout))).await {
        Ok(Some(results)) => {
            Ok(Outcome::Applied { index: results.last().map_or(0, |last| last.index), results })
        }
        Ok(None) => Ok(Outcome::NotApplied(owner_lost(link))),
        Err(error) if error.code() == "RESULT_DROPPED" => {
            Ok(Outcome::Applied { index: error.index().unwrap_or(0), results: Vec::new() })
        }
        Err(error) if error.maybe_applied() => Err(error),
        Err(error) => Ok(Outcome::NotApplied(error)),
    }
}

/// Waits for an owner other than that of the `lost` link.
pub(crate) async fn connect(
    node: &RemoteNode,
    lost: Option<&Link>,
    timeout: Option<Duration>,
) -> Result<Link> {
    let deadline = env::now() + node.timeout(timeout);
    match lost {
        None => node.link(deadline).await,
        Some(lost) => node.next_link(lost, deadline).await,
    }
}

fn maybe_applied(cause: &Error) -> Error {
    let message = format!("the write may still be applied: {cause}");
    Error::new(ErrorKind::Timeout, "TIMEOUT_MAYBE_APPLIED", message).with_effect(Effect::Unknown)
}

fn owner_lost(link: &Link) -> Error {
    let message = format!(
        "process {}, which owned the node, stopped during the transaction. Nothing was applied: \
         roll it back and run it again",
        link.owner().pid
    );
    Error::new(ErrorKind::Conflict, "CONFLICT", message)
}
