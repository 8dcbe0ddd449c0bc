//! Serves the SQLite connections of all processes on this machine.
//!
//! The VFS gives each connection a link to the node, at whose other end is one [`server`]. The
//! link is a [`local_link`] in the node's own process, and a [`socket`] in any other, which has a
//! [`scope`]. The processes of other users are `guests`.
//!
//! When the node's process ends, the connections bring their unanswered commits to the next owner
//! ([`takeover`]), which holds new writers back meanwhile ([`grace_period`]). [`instance`] keeps a
//! lost commit from returning to the application of `quorumlite run`.

mod grace_period;
#[cfg(target_os = "linux")]
mod guests;
mod instance;
mod local_link;
mod scope;
mod server;
mod socket;
mod takeover;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::metrics::Counters;
use quorumlite_system::Fence;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::instance::InstanceGuard;
pub use self::socket::Channel;
pub(crate) use self::socket::serve;
use self::takeover::Takeover;
use crate::commit::Committer;
use crate::files::Files;
use crate::peers::Peers;
use crate::pending_writes::PendingWrites;
use crate::replica::Replica;
use crate::routing::acknowledge::Acknowledger;
use crate::routing::reads::Reads;
use crate::write_lock::{Acquirer, Locks, WriteLocks};

/// How long closing waits for other processes that have a write lock, and then for a leader.
const CLOSING_TIME: Duration = Duration::from_secs(5);

/// What all links of a node share.
pub(crate) struct Links {
    replica: Arc<Replica>,
    peers: Arc<Peers>,
    reads: Arc<Reads>,
    locks: Arc<Locks>,
    acquirer: Arc<Acquirer>,
    committer: Arc<Committer>,
    files: Arc<Files>,
    pending_writes: Arc<PendingWrites>,
    takeover: Takeover,
    instance: InstanceGuard,
    pub(crate) counters: Arc<Counters>,
    /// The links, which end before the node's other tasks.
    pub(crate) tasks: TaskTracker,
    /// Ends the requests other than commits.
    stop: CancellationToken,
    /// The background work has ended, perhaps with its runtime. Nothing will answer a link any
    /// more.
    ended: CancellationToken,
}

impl Links {
    #[expect(clippy::too_many_arguments, reason = "a link's requests reach all of these")]
    pub(crate) fn new(
        peers: &Arc<Peers>,
        pending_writes: &Arc<PendingWrites>,
        reads: &Arc<Reads>,
        acknowledger: &Arc<Acknowledger>,
        write_locks: &WriteLocks,
        committer: &Arc<Committer>,
        files: &Arc<Files>,
        ended: &CancellationToken,
    ) -> Arc<Links> {
        let replica = &acknowledger.router.replica;
        Arc::new(Links {
            replica: replica.clone(),
            peers: peers.clone(),
            reads: reads.clone(),
            locks: write_locks.locks.clone(),
            acquirer: write_locks.acquirer.clone(),
            committer: committer.clone(),
            files: files.clone(),
            pending_writes: pending_writes.clone(),
            takeover: Takeover::new(replica, reads, acknowledger, write_locks, committer),
            instance: InstanceGuard::new(&files.runners),
            counters: Arc::default(),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
            ended: ended.clone(),
        })
    }

    /// Starts serving the connections of this process, and if the node `has_socket`, of others.
    pub(crate) fn start(self: &Arc<Self>, has_socket: bool) {
        let open_writes = self.replica.memory().open_writes.swap(0, Ordering::SeqCst);
        if has_socket {
            self.takeover.grace_period.begin(open_writes);
        }
        local_link::connect(self, self.reads.pool.mount());
        if has_socket {
            socket::listen(self);
            #[cfg(target_os = "linux")]
            guests::listen(self);
        }
    }

    /// Ends the links, after their commits have been answered.
    pub(crate) async fn stop(&self) {
        // A next owner would not expect the commits that an earlier crash has interrupted.
        self.takeover.grace_period.wait(env::now() + CLOSING_TIME).await;
        let limit = env::now() + CLOSING_TIME;
        while self.locks.close() && self.replica.stopped().is_none() && env::now() < limit {
            env::sleep(Duration::from_millis(5)).await;
        }
        self.stop.cancel();
        self.tasks.close();
        while env::timeout(CLOSING_TIME, self.tasks.wait()).await.is_err() {
            // Without a leader, the commits would run until their timeouts.
            if !self.replica.is_connected() {
                self.locks.abandon_commits();
            }
        }
    }

    /// Whether a writer may have a free lock without any wait.
    fn grants_locks_at_once(&self) -> bool {
        self.takeover.grace_period.is_over() && self.replica.stopped().is_none()
    }

    /// Whether the supervisor must end the instance that has `fence`.
    pub(crate) fn has_lost_commit(&self, fence: Fence) -> bool {
        self.instance.has_lost_commit(fence)
    }
}
