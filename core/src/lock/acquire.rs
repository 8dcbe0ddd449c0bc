//! [`Node::lock`](crate::Node::lock) and [`Node::try_lock`](crate::Node::try_lock).

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_cluster::random::random_u64;
use quorumlite_sqlite::leases::Claim;

use super::held::Lock;
use super::keeper::{Taken, take};
use super::watch::{LeaseWatcher, check_name};
use crate::local::LocalNode;

const TTL: Duration = Duration::from_secs(15);
const SHORTEST_TTL: Duration = Duration::from_millis(100);
const LONGEST_TTL: Duration = Duration::from_secs(24 * 3600);
/// What the cluster has to answer, however short the wait is to be.
const ANSWER: Duration = Duration::from_secs(2);
/// Between two requests of one waiter, where the clock of the log has not come as far as this node's.
const PAUSE: Duration = Duration::from_millis(50);

/// How a lock is taken.
#[derive(Debug, Clone, Default)]
pub struct LockOptions {
    /// How long the lock stays held after its last renewal: 0.1 s to a day, 15 s if unset. It must
    /// outlast a failover and the cluster's longest write.
    pub ttl: Option<Duration>,
    /// How long to wait for it; the node's timeout if unset.
    pub timeout: Option<Duration>,
}

/// Those of one handle who wait for the same lock. Only the first of them watches it, and asks when it is free.
#[derive(Default)]
pub(crate) struct Queues(Mutex<HashMap<String, Weak<tokio::sync::Mutex<()>>>>);

impl Queues {
    fn of(&self, name: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut all = self.0.lock();
        if let Some(queue) = all.get(name).and_then(Weak::upgrade) {
            return queue;
        }
        if all.len() == all.capacity() {
            all.retain(|_, queue| queue.strong_count() > 0);
        }
        let queue = Arc::default();
        all.insert(name.to_owned(), Arc::downgrade(&queue));
        queue
    }
}

/// See [`Node::lock`](crate::Node::lock).
pub(crate) async fn lock(
    node: &LocalNode,
    queues: &Queues,
    name: &str,
    options: LockOptions,
) -> Result<Lock> {
    let deadline = node.deadline(options.timeout);
    let waiting = async {
        let queue = queues.of(name);
        claim(node, name, &options)?;
        let first = env::timeout_at(deadline, queue.lock()).await;
        let _first = first.map_err(|_| not_in_time(name, HELD))?;
        loop {
            let left = match ask_for_lock(node, name, &options, deadline).await? {
                Taken::Yes(lock) => return Ok(lock),
                Taken::No { left } => left,
            };
            let free = seems_free(node, name, left.max(PAUSE));
            let free = env::timeout_at(deadline, free).await;
            free.map_err(|_| not_in_time(name, HELD))??;
        }
    };
    node.closing().unless(waiting).await
}

/// See [`Node::try_lock`](crate::Node::try_lock).
pub(crate) async fn try_lock(
    node: &LocalNode,
    name: &str,
    options: LockOptions,
) -> Result<Option<Lock>> {
    let asked = ask_for_lock(node, name, &options, node.deadline(options.timeout));
    Ok(match node.closing().unless(asked).await? {
        Taken::Yes(lock) => Some(lock),
        Taken::No { .. } => None,
    })
}

async fn ask_for_lock(
    node: &LocalNode,
    name: &str,
    options: &LockOptions,
    deadline: Instant,
) -> Result<Taken> {
    let deadline = deadline.max(env::now() + ANSWER);
    take(node, claim(node, name, options)?, deadline).await.map_err(|e| match e.kind() {
        ErrorKind::Timeout => not_in_time(name, e.message()).with_source(e),
        _ => e,
    })
}

fn claim(node: &LocalNode, name: &str, options: &LockOptions) -> Result<Claim> {
    check_name(name)?;
    let ttl = options.ttl.unwrap_or(TTL);
    if !(SHORTEST_TTL..=LONGEST_TTL).contains(&ttl) {
        let message = format!("the ttl of a lock is 0.1 s to a day, not {ttl:?}");
        return Err(Error::config("CONFIG_LOCK", message));
    }
    Ok(Claim {
        name: name.to_owned(),
        holder: random_u64()?.cast_signed(),
        ttl_us: ttl.as_micros() as i64,
        node_id: node.core()?.replica.node_id().to_owned(),
    })
}

/// Waits, by the local copy alone, until the lock is released, or was not renewed for as long as it had `left`.
async fn seems_free(node: &LocalNode, name: &str, left: Duration) -> Result<()> {
    let mut runs_out = env::now() + left;
    let mut looks = LeaseWatcher::new(node, name)?;
    let Some(mut known) = looks.now().await? else { return Ok(()) };
    loop {
        looks.wait(runs_out).await?;
        let Some(lease) = looks.now().await? else { return Ok(()) };
        if lease != known {
            runs_out = env::now() + Duration::from_micros(lease.ttl_us.cast_unsigned());
            known = lease;
        } else if env::now() >= runs_out {
            return Ok(());
        }
    }
}

const HELD: &str = "somebody else holds it, or is waiting for it; give it more time";

fn not_in_time(name: &str, why: &str) -> Error {
    let message = format!("the lock {name:?} was not taken in time: {why}");
    Error::new(ErrorKind::Timeout, "TIMEOUT_LOCK", message).with_retryable(true)
}
