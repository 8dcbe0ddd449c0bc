//! [`Transfers`]: progress, counters and events of snapshot transfers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorumlite_base::events::{Event, EventKind, Events};
use quorumlite_base::status::SnapshotProgress;
use quorumlite_base::sync::Mutex;

use crate::types::NodeId;

/// Tracks snapshot transfers. Clones share state.
#[derive(Clone)]
pub struct Transfers(Arc<Inner>);

struct Inner {
    events: Events,
    in_progress: Mutex<BTreeMap<String, SnapshotProgress>>,
    sent: AtomicU64,
    installed: AtomicU64,
}

impl Transfers {
    pub(crate) fn new(events: Events) -> Transfers {
        Transfers(Arc::new(Inner {
            events,
            in_progress: Mutex::default(),
            sent: AtomicU64::new(0),
            installed: AtomicU64::new(0),
        }))
    }

    /// The progress of outgoing transfers, by receiver.
    pub fn in_progress(&self) -> BTreeMap<String, SnapshotProgress> {
        self.0.in_progress.lock().clone()
    }

    /// The number of snapshots sent and installed.
    pub fn sent(&self) -> u64 {
        self.0.sent.load(Ordering::Relaxed)
    }

    /// How many this node has installed.
    pub fn installed(&self) -> u64 {
        self.0.installed.load(Ordering::Relaxed)
    }

    /// Records the start of a transfer of `bytes` to `target`.
    pub(crate) fn begin(&self, target: &str, bytes: u64) -> Transfer {
        let progress = SnapshotProgress { total_bytes: bytes, present_bytes: 0, received_bytes: 0 };
        self.0.in_progress.lock().insert(target.to_owned(), progress);
        self.0.events.send(begun(target, bytes));
        Transfer { all: self.clone(), target: target.to_owned() }
    }

    /// Records that this node, `me`, started receiving a snapshot.
    pub(crate) fn receive(&self, me: &NodeId, bytes: u64) {
        self.0.events.send(begun(me.as_str(), bytes));
    }

    /// Records that this node, `me`, installed a snapshot.
    pub(crate) fn install(&self, me: &NodeId) {
        self.0.installed.fetch_add(1, Ordering::Relaxed);
        self.0.events.send(installed(me.as_str()));
    }
}

fn begun(receiver: &str, bytes: u64) -> Event {
    let message = format!("{receiver} started receiving a snapshot, {bytes} bytes");
    Event::new(EventKind::SnapshotBegun, message).about(receiver)
}

fn installed(receiver: &str) -> Event {
    let message = format!("{receiver} has installed a snapshot");
    Event::new(EventKind::SnapshotInstalled, message).about(receiver)
}

/// An outgoing transfer, tracked until it is dropped.
pub(crate) struct Transfer {
    all: Transfers,
    target: String,
}

impl Transfer {
    /// Records `bytes` of the image as done and `sent` bytes as transmitted.
    pub(crate) fn advance(&self, bytes: u64, sent: u64) {
        if let Some(progress) = self.all.0.in_progress.lock().get_mut(&self.target) {
            progress.present_bytes += bytes;
            progress.received_bytes += sent;
        }
    }

    /// The receiver has installed it.
    pub(crate) fn complete(&self) {
        self.all.0.sent.fetch_add(1, Ordering::Relaxed);
        self.all.0.events.send(installed(&self.target));
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        self.all.0.in_progress.lock().remove(&self.target);
    }
}
