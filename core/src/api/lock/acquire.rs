//! [`Node::lock`](crate::Node::lock) and [`Node::try_lock`](crate::Node::try_lock).

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::random::random_u64;
use quorumlite_base::sync::Mutex;
use quorumlite_system::leases::Claim;

use super::held::Lock;
use super::keeper::{AcquireResult, take};
use super::watch::check_name;
use crate::backend::Backend;
use crate::ipc::protocol::subscription_call::Call;
use crate::ipc::protocol::{WaitUntilFree, to_micros};

const DEFAULT_TTL: Duration = Duration::from_secs(15);
const MIN_TTL: Duration = Duration::from_millis(100);
pub(crate) const MAX_TTL: Duration = Duration::from_secs(24 * 3600);
/// The cluster gets at least this long to respond, however short the timeout.
const MIN_REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The minimum delay between a waiter's requests, in case the leader's clock is slower.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The options for acquiring a lock.
#[derive(Debug, Clone, Default)]
pub struct LockOptions {
    /// How long the lock stays held after its last renewal: 0.1 s to a day, 15 s if unset. It must
    /// outlast a failover and the cluster's longest write.
    pub ttl: Option<Duration>,
    /// How long to wait for the lock; the node's timeout if unset.
    pub timeout: Option<Duration>,
}

/// One handle's waiters, by lock name. Only the first watches the lock and requests it.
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
    node: &Backend,
    queues: &Queues,
    name: &str,
    options: LockOptions,
) -> Result<Lock> {
    let deadline = node.deadline(options.timeout);
    let waiting = async {
        let queue = queues.of(name);
        claim(node, name, &options)?;
        let first = env::timeout_at(deadline, queue.lock()).await;
        let _first = first.map_err(|_| lock_timeout(name, HELD))?;
        loop {
            let left = match request_lock(node, name, &options, deadline).await? {
                AcquireResult::Acquired(lock) => return Ok(lock),
                AcquireResult::Contended { left } => left,
            };
            let free = wait_until_free(node, name, left.max(RETRY_DELAY));
            let free = env::timeout_at(deadline, free).await;
            free.map_err(|_| lock_timeout(name, HELD))??;
        }
    };
    node.closing().unless(waiting).await
}

/// See [`Node::try_lock`](crate::Node::try_lock).
pub(crate) async fn try_lock(
    node: &Backend,
    name: &str,
    options: LockOptions,
) -> Result<Option<Lock>> {
    let requested = request_lock(node, name, &options, node.deadline(options.timeout));
    Ok(match node.closing().unless(requested).await? {
        AcquireResult::Acquired(lock) => Some(lock),
        AcquireResult::Contended { .. } => None,
    })
}

/// Releases the lock `name` if an earlier run of this node holds it. That run has ended, because
/// this one has its data directory. Its clients may still be running, and keep their locks.
pub(crate) async fn release_abandoned(backend: &Backend, name: &str) -> Result<()> {
    backend.send(Call::ReleaseAbandoned(name.to_owned()).into()).await.map(drop)
}

async fn request_lock(
    node: &Backend,
    name: &str,
    options: &LockOptions,
    deadline: Instant,
) -> Result<AcquireResult> {
    let deadline = deadline.max(env::now() + MIN_REQUEST_TIMEOUT);
    take(node, claim(node, name, options)?, deadline).await.map_err(|e| match e.kind() {
        ErrorKind::Timeout => lock_timeout(name, e.message()).with_source(e),
        _ => e,
    })
}

fn claim(node: &Backend, name: &str, options: &LockOptions) -> Result<Claim> {
    check_name(name)?;
    let ttl = options.ttl.unwrap_or(DEFAULT_TTL);
    if !(MIN_TTL..=MAX_TTL).contains(&ttl) {
        let message = format!("the ttl of a lock must be between 0.1 s and one day, not {ttl:?}");
        return Err(Error::invalid(message));
    }
    let incarnation = node.node().incarnation()?;
    Ok(Claim {
        name: name.to_owned(),
        // `release_abandoned` reads the low bits.
        holder: (random_u64()? << 16 | u64::from(incarnation)).cast_signed(),
        ttl_us: ttl.as_micros() as i64,
        node_id: node.ids()?.0,
    })
}

/// Waits until the node's replica shows the lock as released, or not renewed within `left`.
pub(crate) async fn wait_until_free(node: &Backend, name: &str, left: Duration) -> Result<()> {
    let call = WaitUntilFree { name: name.to_owned(), left_us: to_micros(left) };
    node.send(Call::WaitUntilFree(call).into()).await.map(drop)
}

const HELD: &str = "another caller holds it or is waiting for it; increase the timeout";

fn lock_timeout(name: &str, reason: &str) -> Error {
    let message = format!("the lock {name:?} was not acquired in time: {reason}");
    Error::new(ErrorCode::Timeout, message).with_retryable(true)
}
