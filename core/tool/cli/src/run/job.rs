//! `run --if-active`: finds out whether the active instance is on this machine.

use std::time::Duration;

use quorumlite::tool::fences::{self, Fence};
use quorumlite::{Config, Error, Node, Result};

use super::replication::Replication;
use super::running_file::RunningFile;

/// The instance that runs on this machine.
pub struct ActiveInstance {
    pub node: Node,
    /// `None` on a standalone node.
    pub fence: Option<Fence>,
}

/// Returns `None` unless the application runs here. This only attaches to its node, because a job
/// must not start one on a machine that was stopped on purpose.
///
/// # Errors
/// `Config` if the application runs on all machines, or belongs to another user; `ATTACH_FAILED`
/// if the node does not respond; those of a read if this machine cannot confirm that it is still
/// active.
pub async fn attach(replication: &Replication) -> Result<Option<ActiveInstance>> {
    if !RunningFile::is_locked(replication.dir()) {
        return Ok(None);
    }
    let timeout = replication.timeout();
    let config = Config::new(replication.dir()).client_only(true).timeout(timeout);
    let node = Node::open(config).await?;
    let found = find(&node, timeout).await;
    if !matches!(found, Ok(Some(_))) {
        _ = node.close().await;
    }
    found
}

/// As [`attach`], for a process that has opened the `node` already.
pub async fn find(node: &Node, timeout: Duration) -> Result<Option<ActiveInstance>> {
    let status = node.status()?;
    // Without a cluster, no other machine could run the job.
    if status.address.is_none() {
        return Ok(Some(ActiveInstance { node: node.clone(), fence: None }));
    }
    if fences::report(node, None).await?.active_fence.is_none() {
        let own = status.members.iter().find(|member| member.node_id == status.node_id);
        let runs_here = own.is_some_and(|own| own.application.as_deref() == Some("active"));
        if runs_here && status.active_node.is_none() {
            let message = "--if-active needs one active instance, but the application runs with \
                           --instances all: run the job with --once, on one machine";
            return Err(Error::invalid(message));
        }
        return Ok(None);
    }
    // A machine that is cut off does not know that it has been replaced.
    fences::catch_up(node, timeout).await?;
    let fence = fences::report(node, None).await?.active_fence;
    Ok(fence.is_some().then(|| ActiveInstance { node: node.clone(), fence }))
}
