//! Reads a lock's holder from the local replica, without going through the log.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::env::FOREVER;
use quorumlite_base::error::{Error, Result};
use quorumlite_sqlite::leases::{LONGEST_NAME, Lease};
use tokio::sync::watch;

use crate::local::{LocalNode, ReadOptions};
use crate::transaction::command_time;

/// Between two looks, however much is written.
const PAUSE: Duration = Duration::from_millis(10);
/// Between two looks where nothing is: clocks are set, and nodes stop.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// Who holds a lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockHolder {
    /// The node on which it was taken.
    pub node_id: String,
    /// Its [token](crate::Lock::token).
    pub token: u64,
}

/// See [`Node::lock_holder`](crate::Node::lock_holder).
pub(crate) async fn lock_holder(node: &LocalNode, name: &str) -> Result<Option<LockHolder>> {
    check_name(name)?;
    let rows = node.query_with(Lease::query(name), ReadOptions::default()).await?;
    Ok(holder_of(node, Lease::of(&rows))?.0)
}

/// See [`Node::next_lock_holder`](crate::Node::next_lock_holder).
pub(crate) async fn next_lock_holder(
    node: &LocalNode,
    name: &str,
    known: Option<u64>,
) -> Result<Option<LockHolder>> {
    check_name(name)?;
    let mut looks = LeaseWatcher::new(node, name)?;
    loop {
        let (holder, lasts) = holder_of(node, looks.now().await?)?;
        if holder.as_ref().map(|holder| holder.token) != known {
            return Ok(holder);
        }
        looks.wait(env::now() + lasts).await?;
    }
}

/// With how long that stays so unless something is written.
fn holder_of(node: &LocalNode, lease: Option<Lease>) -> Result<(Option<LockHolder>, Duration)> {
    let now_us = command_time(node.core()?);
    Ok(match lease.map(|lease| (lease.left_us(now_us), lease)) {
        Some((left_us @ 1.., Lease { node_id, token, .. })) => {
            let left = Duration::from_micros(left_us.cast_unsigned());
            (Some(LockHolder { node_id, token }), left.min(FOREVER))
        }
        _ => (None, FOREVER),
    })
}

/// LeaseWatcher at one lock whenever this node has applied something.
pub(super) struct LeaseWatcher<'a> {
    node: &'a LocalNode,
    name: &'a str,
    applied: watch::Receiver<u64>,
}

impl<'a> LeaseWatcher<'a> {
    pub(super) fn new(node: &'a LocalNode, name: &'a str) -> Result<LeaseWatcher<'a>> {
        Ok(LeaseWatcher { node, name, applied: node.core()?.consensus.apply.applied() })
    }

    /// The lease, in a state that is not older than what the handle has seen.
    pub(super) async fn now(&mut self) -> Result<Option<Lease>> {
        let (node, core) = (self.node, self.node.core()?);
        core.replica.check_running()?;
        core.replica.wait_applied(node.position(), env::now() + FOREVER).await?;
        self.applied.mark_unchanged();
        let (query, kept) = (Arc::new(Lease::query(self.name)), node.reads().token());
        let read = node.begin_read(&ReadOptions::default());
        let (rows, _) = core.reads.query_local(query, read.deadline, &read.cancel, kept).await?;
        Ok(Lease::of(&rows))
    }

    /// Waits until there may be something new since the last look, at most `until` then.
    pub(super) async fn wait(&mut self, until: Instant) -> Result<()> {
        env::sleep(PAUSE).await;
        let until = until.min(env::now() + LONGEST_PAUSE);
        let changed = env::timeout_at(until, self.applied.changed()).await;
        match (self.node.core()?.replica.stopped(), changed) {
            (Some(error), _) => Err(error),
            (None, Ok(Err(_))) => Err(Error::closed()),
            (None, _) => Ok(()),
        }
    }
}

pub(super) fn check_name(name: &str) -> Result<()> {
    if name.is_empty() || name.len() > LONGEST_NAME || name.contains('\0') {
        let message = format!("the name of a lock has 1 to {LONGEST_NAME} bytes, and no NUL");
        return Err(Error::config("CONFIG_LOCK", message));
    }
    Ok(())
}
