//! Reads a lock's holder from the node's replica, without going through the log.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::env::FOREVER;
use quorumlite_base::error::{Error, Result};
use quorumlite_system::leases::{LONGEST_NAME, Lease, Seen};
use tokio::sync::watch;

use crate::backend::{Backend, Route};
use crate::ipc::protocol::subscription_call::Call;
use crate::ipc::protocol::{Holder, NextLockHolder, reply, unexpected};
use crate::local::LocalNode;
use crate::options::ReadOptions;

/// The minimum time between two polls.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The maximum time between two polls: without writes, the node can still stop.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The holder of a lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockHolder {
    /// The node on which the lock was acquired.
    pub node_id: String,
    /// The [fencing token](crate::Lock::token).
    pub token: u64,
}

/// See [`Node::lock_holder`](crate::Node::lock_holder).
pub(crate) async fn lock_holder(node: &Backend, name: &str) -> Result<Option<LockHolder>> {
    check_name(name)?;
    let local = match node.route() {
        Route::Local(node) => node,
        Route::Remote(node) => {
            return decode(node.look_up(Call::LockHolder(name.to_owned())).await?);
        }
    };
    node.catch_up_at(None).await?;
    Ok(holder_of(local, name, local.core()?.consensus.system_database().leases().get(name))?.0)
}

/// See [`Node::next_lock_holder`](crate::Node::next_lock_holder).
pub(crate) async fn next_lock_holder(
    node: &Backend,
    name: &str,
    known: Option<u64>,
) -> Result<Option<LockHolder>> {
    check_name(name)?;
    let node = match node.route() {
        Route::Local(node) => node,
        Route::Remote(node) => {
            let call = Call::NextLockHolder(NextLockHolder { name: name.to_owned(), known });
            return decode(node.long_poll(call, None).await?);
        }
    };
    let mut watcher = LeaseWatcher::new(node, name)?;
    loop {
        let (holder, lasts) = holder_of(node, name, watcher.now().await?)?;
        if holder.as_ref().map(|holder| holder.token) != known {
            return Ok(holder);
        }
        watcher.wait(env::now() + lasts).await?;
    }
}

fn decode(body: Option<reply::Body>) -> Result<Option<LockHolder>> {
    match body {
        None => Ok(None),
        Some(reply::Body::Holder(Holder { node_id, token })) => {
            Ok(Some(LockHolder { node_id, token }))
        }
        Some(_) => Err(unexpected()),
    }
}

/// The holder, and how long that answer is valid without further writes.
fn holder_of(
    node: &LocalNode,
    name: &str,
    lease: Option<Lease>,
) -> Result<(Option<LockHolder>, Duration)> {
    let ages = node.core()?.consensus.system_database().leases();
    Ok(match lease.map(|lease| (ages.left_us(name, &lease), lease)) {
        Some((left_us @ 1.., Lease { node_id, token, .. })) => {
            let left = Duration::from_micros(left_us.cast_unsigned());
            (Some(LockHolder { node_id, token }), left.min(FOREVER))
        }
        _ => (None, FOREVER),
    })
}

/// Reads one lock's lease whenever any lease changes.
pub(super) struct LeaseWatcher<'a> {
    node: &'a LocalNode,
    name: &'a str,
    changes: watch::Receiver<BTreeMap<String, Seen>>,
}

impl<'a> LeaseWatcher<'a> {
    pub(super) fn new(node: &'a LocalNode, name: &'a str) -> Result<LeaseWatcher<'a>> {
        Ok(LeaseWatcher {
            node,
            name,
            changes: node.core()?.consensus.system_database().leases().watch(),
        })
    }

    /// Reads the lease at session consistency.
    pub(super) async fn now(&mut self) -> Result<Option<Lease>> {
        let options = ReadOptions { timeout: Some(FOREVER), ..ReadOptions::default() };
        let position = self.node.shared().session_index.load(Ordering::SeqCst);
        self.node.catch_up(Consistency::Session, &options, position).await?;
        self.changes.mark_unchanged();
        Ok(self.node.core()?.consensus.system_database().leases().get(self.name))
    }

    /// Waits until the lease may have changed since the last read, or until `until`.
    pub(super) async fn wait(&mut self, until: Instant) -> Result<()> {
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

pub(super) fn check_name(name: &str) -> Result<()> {
    if name.is_empty() || name.len() > LONGEST_NAME || name.contains('\0') {
        let message = format!("a lock name must have 1 to {LONGEST_NAME} bytes and no NUL");
        return Err(Error::invalid(message));
    }
    Ok(())
}
