//! The calls with which `quorumlite run` keeps one instance of an application active.
//!
//! The supervisor takes a lock with [`try_lock`], passes its [`fence`] to the application in an
//! environment variable, and then confirms with [`report`] that it is alive. The leader releases
//! the lock when those reports end.

use std::time::Duration;

use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::Result;
pub use quorumlite_cluster::Activity;
pub use quorumlite_system::leases::{ACTIVE_LOCK, BEFORE_LOCK, Fence};

use crate::api::lock::{Lock, LockOptions, MAX_TTL, release_abandoned};
use crate::api::node::Node;
use crate::backend::MOVE_PREFIX;
pub use crate::ipc::protocol::SupervisorView as View;
use crate::ipc::protocol::subscription_call::Call;
use crate::ipc::protocol::{SupervisorReport, body_of};
pub use crate::open::instance::Instance;
use crate::options::ReadOptions;

/// How long a request to move outlives a command that is killed.
const MOVE_TTL: Duration = Duration::from_secs(10);

/// Acquires [`ACTIVE_LOCK`] or [`BEFORE_LOCK`] if it is free. Afterwards this node's replica has
/// every write of the earlier holders.
///
/// # Errors
/// As [`Node::try_lock`]; `Timeout` if this node cannot catch up within `timeout`.
pub async fn try_lock(node: &Node, name: &str, timeout: Duration) -> Result<Option<Lock>> {
    // A node that is far behind would hold the lock without being able to use it.
    catch_up(node, timeout).await?;
    if node.lock_holder(name).await?.is_some() {
        return release_abandoned(&node.backend, name).await.map(|()| None);
    }
    let options = LockOptions { ttl: Some(MAX_TTL), timeout: Some(timeout) };
    let Some(lock) = node.try_lock(name, options).await? else { return Ok(None) };
    catch_up(node, timeout).await.map(|()| Some(lock))
}

/// Waits until this node has applied every committed entry, which needs a majority.
///
/// # Errors
/// As [`Database::query`](crate::Database::query).
pub async fn catch_up(node: &Node, timeout: Duration) -> Result<()> {
    let consistency = Some(Consistency::Linearizable);
    let timeout = Some(timeout);
    let options = ReadOptions { consistency, timeout, ..ReadOptions::default() };
    node.backend.catch_up(&options, 0).await
}

/// The fence for the writes of the instance that holds `lock`.
pub fn fence(lock: &Lock) -> Fence {
    lock.holder
}

/// Asks the supervisors to run the application on `node_id`, until the result is dropped.
///
/// # Errors
/// As [`Node::lock`].
pub async fn request_move(node: &Node, node_id: &str) -> Result<Lock> {
    let options = LockOptions { ttl: Some(MOVE_TTL), timeout: None };
    node.lock(&format!("{MOVE_PREFIX}{node_id}"), options).await
}

/// Tells the node what its supervisor is doing. This uses neither the network nor the disk, and
/// must be repeated at least once a second.
///
/// # Errors
/// `Closed`; `Timeout` if the node's owner is another process and does not answer.
pub async fn report(node: &Node, activity: Option<Activity>) -> Result<View> {
    let report = SupervisorReport {
        is_present: activity.is_some(),
        runs_unfenced: activity == Some(Activity::Unfenced),
        fence: if let Some(Activity::Fenced(fence)) = activity { Some(fence) } else { None },
    };
    ask(node, report).await
}

/// Returns what [`report`] would for the instance that has `fence`, but does not say that its
/// supervisor is alive.
///
/// # Errors
/// As [`report`].
pub async fn observe(node: &Node, fence: Fence) -> Result<View> {
    ask(node, SupervisorReport { fence: Some(fence), ..SupervisorReport::default() }).await
}

async fn ask(node: &Node, report: SupervisorReport) -> Result<View> {
    body_of!(SupervisorView, node.backend.ask(Call::Supervise(report).into()).await?)
}
