//! Answers questions about locks from the node's replica.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::env::FOREVER;
use quorumlite_base::error::{Error, Result};
use quorumlite_system::leases::{Lease, Seen};
use tokio::sync::watch;

use crate::backend::Backend;
use crate::backend::request::CLIENT_INCARNATION;
use crate::ipc::protocol::Holder;
use crate::local::LocalNode;
use crate::options::ReadOptions;

/// The minimum time between two polls.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The maximum time between two polls: without writes, the node can still stop.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn holder(
    backend: &Backend,
    node: &LocalNode,
    name: &str,
) -> Result<Option<Holder>> {
    backend.catch_up_at(None).await?;
    Ok(holder_of(node, name, node.core()?.consensus.system_database().leases().get(name))?.0)
}

/// Waits until the holder's token differs from `known`.
pub(super) async fn next_holder(
    node: &LocalNode,
    name: &str,
    known: Option<u64>,
) -> Result<Option<Holder>> {
    let mut watcher = LeaseWatcher::new(node, name)?;
    loop {
        let (holder, lasts) = holder_of(node, name, watcher.now().await?)?;
        if holder.as_ref().map(|holder| holder.token) != known {
            return Ok(holder);
        }
        watcher.wait(env::now() + lasts).await?;
    }
}

/// Waits until the lock is released, or not renewed within `left`.
pub(super) async fn wait_until_free(node: &LocalNode, name: &str, left: Duration) -> Result<()> {
    let mut expires_at = env::now() + left;
    let mut watcher = LeaseWatcher::new(node, name)?;
    let Some(mut known) = watcher.now().await? else { return Ok(()) };
    loop {
        watcher.wait(expires_at).await?;
        let Some(lease) = watcher.now().await? else { return Ok(()) };
        if lease != known {
            expires_at = env::now() + Duration::from_micros(lease.ttl_us.cast_unsigned());
            known = lease;
        } else if env::now() >= expires_at {
            return Ok(());
        }
    }
}

/// Releases the lock if an earlier run of this node holds it, and not one of its clients.
pub(super) async fn release_abandoned(
    backend: &Backend,
    node: &LocalNode,
    name: &str,
) -> Result<()> {
    let replica = &node.core()?.replica;
    let lease = LeaseWatcher::new(node, name)?.now().await?;
    if let Some(claim) = lease.map(|lease| lease.into_claim(name))
        && claim.node_id == replica.node_id()
        && ![replica.incarnation, CLIENT_INCARNATION].contains(&(claim.holder as u16))
    {
        backend.command(claim.release(), backend.deadline(None)).await?;
    }
    Ok(())
}

/// The holder, and how long that answer is valid without further writes.
fn holder_of(
    node: &LocalNode,
    name: &str,
    lease: Option<Lease>,
) -> Result<(Option<Holder>, Duration)> {
    let ages = node.core()?.consensus.system_database().leases();
    Ok(match lease.map(|lease| (ages.left_us(name, &lease), lease)) {
        Some((left_us @ 1.., Lease { node_id, token, .. })) => {
            let left = Duration::from_micros(left_us.cast_unsigned());
            (Some(Holder { node_id, token }), left.min(FOREVER))
        }
        _ => (None, FOREVER),
    })
}

/// Reads one lock's lease whenever any lease changes.
struct LeaseWatcher<'a> {
    node: &'a LocalNode,
    name: &'a str,
    changes: watch::Receiver<BTreeMap<String, Seen>>,
}

impl<'a> LeaseWatcher<'a> {
    fn new(node: &'a LocalNode, name: &'a str) -> Result<LeaseWatcher<'a>> {
        Ok(LeaseWatcher {
            node,
            name,
            changes: node.core()?.consensus.system_database().leases().watch(),
        })
    }

    /// Reads the lease at session consistency.
    async fn now(&mut self) -> Result<Option<Lease>> {
        let options = ReadOptions { timeout: Some(FOREVER), ..ReadOptions::default() };
        let position = self.node.shared().session_index.load(Ordering::SeqCst);
        self.node.catch_up(Consistency::Session, &options, position).await?;
        self.changes.mark_unchanged();
        Ok(self.node.core()?.consensus.system_database().leases().get(self.name))
    }

    /// Waits until the lease may have changed since the last read, or until `until`.
    async fn wait(&mut self, until: Instant) -> Result<()> {
        env::sleep(MIN_POLL_INTERVAL).await;
        let until = until.min(env::now() + MAX_POLL_INTERVAL);
        let changed = env::timeout_at(until, self.changes.changed()).await;
        match (self.node.core()?.replica.stopped(), changed) {
            (Some(error), _) => Err(error),
            (None, Ok(Err(_))) => Err(Error::closed()),
            (None, _) => Ok(()),
        }
    }
}
