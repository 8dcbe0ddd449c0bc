//! [`Transfers`]: progress, counters and events of snapshot transfers.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::Error;
use quorumlite_base::events::{Event, EventKind, Events};
use quorumlite_base::status::SnapshotProgress;
use quorumlite_base::sync::Mutex;
use quorumlite_pages::Progress;
use quorumlite_pages::proto::{FetchRequest, FetchResponse};
use quorumlite_pages::store::FILES_TARGET;

/// A transfer has stalled after this long without a response.
const STALL_TIME: Duration = Duration::from_secs(10);
/// Single failures are normal, for example when the leader changes.
const FAILURES_BEFORE_WARNING: u32 = 3;

/// Tracks the snapshots that one node receives and sends.
pub struct Transfers {
    node_id: String,
    events: Events,
    incoming: Mutex<Option<SnapshotProgress>>,
    /// The log messages about that transfer, and when it last advanced.
    receiving: Mutex<Option<(Progress, Instant)>>,
    /// Why the transfers to this node have failed since the last installation, and how many.
    failures: Mutex<Option<(String, u32)>>,
    outgoing: Mutex<BTreeMap<String, SnapshotProgress>>,
    sent: AtomicU64,
    installed: AtomicU64,
}

impl Transfers {
    pub(crate) fn new(node_id: &str, events: Events) -> Transfers {
        Transfers {
            node_id: node_id.to_owned(),
            events,
            incoming: Mutex::default(),
            receiving: Mutex::default(),
            failures: Mutex::default(),
            outgoing: Mutex::default(),
            sent: AtomicU64::new(0),
            installed: AtomicU64::new(0),
        }
    }

    /// The progress of the current or last transfer to this node.
    pub fn incoming(&self) -> Option<SnapshotProgress> {
        self.incoming.lock().clone()
    }

    /// Whether a transfer to this node is advancing, or has just ended.
    pub fn is_receiving(&self) -> bool {
        let receiving = self.receiving.lock();
        receiving.as_ref().is_some_and(|(_, advanced)| env::since(*advanced) < STALL_TIME)
    }

    /// The progress of the members that this leader has told to install a snapshot, by their name.
    /// It covers only the system database, since they may fetch the others from any member.
    pub fn outgoing(&self) -> BTreeMap<String, SnapshotProgress> {
        self.outgoing.lock().clone()
    }

    /// How many snapshots other members have installed at this leader's request.
    pub fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// How many snapshots this node has installed.
    pub fn installed(&self) -> u64 {
        self.installed.load(Ordering::Relaxed)
    }

    /// Records the start of a transfer to this node, whose system database has `bytes`.
    pub(super) fn begin_receiving(&self, bytes: u64) {
        *self.incoming.lock() = Some(no_progress(bytes));
        let progress = Progress::begin("copying the databases from the cluster".to_owned());
        *self.receiving.lock() = Some((progress, env::now()));
        self.events.send(begun(&self.node_id, bytes));
    }

    /// Adds `bytes` to the size of the transfer to this node.
    pub(super) fn expect(&self, bytes: u64) {
        if let Some(progress) = &mut *self.incoming.lock() {
            progress.total_bytes += bytes;
        }
    }

    pub(super) fn record_received(&self, request: &FetchRequest, response: &FetchResponse) {
        let mut incoming = self.incoming.lock();
        let Some(incoming) = &mut *incoming else { return };
        advance(incoming, request, response);
        if let Some((progress, advanced)) = &mut *self.receiving.lock() {
            progress.advance(incoming.present_bytes, incoming.total_bytes);
            *advanced = env::now();
        }
    }

    /// Warns once if the transfers to this node keep failing for the same reason.
    pub(crate) fn record_failure(&self, error: &Error) {
        let mut failures = self.failures.lock();
        let earlier = failures.take().filter(|(reason, _)| reason == error.message());
        let count = earlier.map_or(0, |(_, count)| count).saturating_add(1);
        if count == FAILURES_BEFORE_WARNING {
            let reason = error.message();
            tracing::warn!(target: FILES_TARGET, "this node cannot catch up: {reason}");
        }
        *failures = Some((error.message().to_owned(), count));
    }

    pub(crate) fn record_installed(&self) {
        *self.failures.lock() = None;
        self.installed.fetch_add(1, Ordering::Relaxed);
        self.events.send(installed(&self.node_id));
    }

    /// Records the start of a transfer of about `bytes` to `receiver`.
    pub(crate) fn begin_sending<'a>(&'a self, receiver: &'a str, bytes: u64) -> Outgoing<'a> {
        self.outgoing.lock().insert(receiver.to_owned(), no_progress(bytes));
        self.events.send(begun(receiver, bytes));
        Outgoing { transfers: self, receiver }
    }

    pub(super) fn record_served(
        &self,
        receiver: &str,
        request: &FetchRequest,
        response: &FetchResponse,
    ) {
        if let Some(progress) = self.outgoing.lock().get_mut(receiver) {
            // The flush that precedes an image may have changed the size.
            progress.total_bytes = response.state.unwrap_or_default().shape().bytes();
            advance(progress, request, response);
        }
    }
}

fn no_progress(total_bytes: u64) -> SnapshotProgress {
    SnapshotProgress { total_bytes, present_bytes: 0, received_bytes: 0 }
}

fn advance(progress: &mut SnapshotProgress, request: &FetchRequest, response: &FetchResponse) {
    let compared_pages = response.next_page.saturating_sub(request.first_page);
    let page_size = response.state.unwrap_or_default().page_size;
    let compared_bytes = u64::from(compared_pages) * u64::from(page_size);
    progress.present_bytes = progress.present_bytes.saturating_add(compared_bytes);
    // A database may have grown since the catalog was written.
    progress.total_bytes = progress.total_bytes.max(progress.present_bytes);
    progress.received_bytes += response.pages.len() as u64;
}

fn begun(receiver: &str, bytes: u64) -> Event {
    let message = format!("{receiver} started receiving a snapshot, {bytes} bytes");
    Event::new(EventKind::SnapshotBegun, message).about(receiver)
}

fn installed(receiver: &str) -> Event {
    let message = format!("{receiver} has installed a snapshot");
    Event::new(EventKind::SnapshotInstalled, message).about(receiver)
}

/// A transfer to another member, which is tracked until this is dropped.
pub(crate) struct Outgoing<'a> {
    transfers: &'a Transfers,
    receiver: &'a str,
}

impl Outgoing<'_> {
    /// Records that the receiver has installed the snapshot.
    pub(crate) fn complete(&self) {
        self.transfers.sent.fetch_add(1, Ordering::Relaxed);
        self.transfers.events.send(installed(self.receiver));
    }
}

impl Drop for Outgoing<'_> {
    fn drop(&mut self) {
        self.transfers.outgoing.lock().remove(self.receiver);
    }
}
