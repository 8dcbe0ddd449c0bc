//! [`FastPath`]: in a cluster of one node, the apply thread writes an entry to the log itself,
//! which saves waking the log thread. That stays correct if another member joins.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::mpsc;

use super::queue::Work;
use crate::types::{Entry, Payload};

/// Clones share state and do not keep the apply thread alive.
#[derive(Clone)]
pub(crate) struct FastPath {
    queue: mpsc::WeakSender<Work>,
    is_single_node: Arc<AtomicBool>,
}

impl FastPath {
    pub(crate) fn new(queue: mpsc::WeakSender<Work>) -> FastPath {
        FastPath { queue, is_single_node: Arc::default() }
    }

    /// Sets whether this node is the leader and only member.
    pub(crate) fn set_single_node(&self, is_single_node: bool) {
        self.is_single_node.store(is_single_node, Ordering::Relaxed);
    }

    /// Whether the apply thread, which has reached `applied`, is idle until `entries` are synced.
    pub(crate) fn suits(&self, entries: &[Entry], applied: u64) -> bool {
        let [Entry { payload: Payload::Normal(_), log_id }] = entries else { return false };
        self.is_single_node.load(Ordering::Relaxed) && log_id.index == applied + 1
    }

    /// Asks the apply thread to write the log. Returns false if its queue is full.
    pub(crate) fn offer(&self) -> bool {
        self.queue.upgrade().is_some_and(|queue| queue.try_send(Work::WriteLog).is_ok())
    }
}
