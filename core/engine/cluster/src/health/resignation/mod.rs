//! [`Resignation`]: moves leadership away from a node with a local fault.
//!
//! Raft replaces only a leader that is silent. One with a hanging or full disk, a damaged file or a
//! network that loses large packets still sends heartbeats, but stops the writes of all nodes.
//!
//! One task ([`monitor`]) notices an unusable database and slowness ([`comparison`]) by itself. The
//! tasks that watch the disk space, the network and the system database report their faults to it.
//! It then polls the other voters, and does what one pure function says ([`decision`]). None of
//! this needs a write to the leader's disk, and safety does not depend on it.

mod comparison;
mod decision;
mod monitor;

use std::sync::Arc;

use quorumlite_base::env;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::Instrument;

pub(crate) use self::decision::Fault;
use self::monitor::Monitor;
use crate::peers::Peers;
use crate::writes::Writes;

/// A handle to the task.
#[derive(Clone)]
pub(crate) struct Resignation {
    /// Each reporter waits for its report, which bounds the queue.
    reports: mpsc::UnboundedSender<Report>,
}

struct Report {
    fault: Fault,
    /// Is dropped once the report has been dealt with.
    _done: oneshot::Sender<()>,
}

impl Resignation {
    /// Starts the task, which runs until `stop` is cancelled.
    pub(crate) fn start(
        peers: &Arc<Peers>,
        writes: &Arc<Writes>,
        tasks: &TaskTracker,
        stop: &CancellationToken,
    ) -> Resignation {
        let (reports, received) = mpsc::unbounded_channel();
        let task = Monitor::new(peers, writes).run(received);
        let span = tracing::info_span!("cluster", node = peers.replica.node_id());
        env::spawn_tracked(tasks, stop.clone().run_until_cancelled_owned(task).instrument(span));
        Resignation { reports }
    }

    /// Reports a fault of this node, and waits until the task has decided and acted. A fault that
    /// lasts must be reported again.
    pub(crate) async fn report(&self, fault: Fault) {
        let (done, is_done) = oneshot::channel();
        _ = self.reports.send(Report { fault, _done: done });
        _ = is_done.await;
    }
}
