//! [`Suspension`]: takes a running node off the network and puts it back, as an application on a
//! phone must when it goes into the background.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::OptionFuture;
use quorumlite_base::env;
use quorumlite_base::sync::Mutex;
use quorumlite_transport::local_network::{Announcement, announce};

use crate::peers::Peers;
use crate::replica::Replica;
use crate::routing::read_lease::ReadLeaseKeeper;

/// How long suspending waits until this node has applied its own writes.
const SUSPEND_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Suspension {
    /// The node announces itself on the local network while it is not suspended.
    announces: bool,
    announcement: Mutex<Option<Announcement>>,
    /// Keeps calls of `suspend` and `resume` in order.
    order: tokio::sync::Mutex<()>,
}

impl Suspension {
    pub(super) fn new(announces: bool) -> Suspension {
        Suspension { announces, announcement: Mutex::new(None), order: tokio::sync::Mutex::new(()) }
    }

    pub(super) async fn suspend(&self, replica: &Replica, read_lease: &ReadLeaseKeeper) {
        let _ordered = self.order.lock().await;
        let _no_lease = read_lease.give_up().await;
        let deadline = env::now() + SUSPEND_TIMEOUT;
        replica.consensus.leadership.step_down().await;
        // A write returns before this node has applied it, and local reads would wait for it until
        // `resume`.
        if !replica.client.is_suspended() {
            let written = replica.memory().session_index.load(Ordering::Acquire);
            _ = replica.wait_applied(written, deadline).await;
        }
        self.end_announcement();
        // Both take effect at the first poll, so a cancelled call leaves no mixed state.
        let server = replica.server.as_ref().map(|server| server.set_suspended(true));
        tokio::join!(replica.client.suspend(), OptionFuture::from(server));
        replica.consensus.service.forget_leader();
    }

    pub(super) async fn resume(&self, replica: &Replica, peers: &Peers) {
        let _ordered = self.order.lock().await;
        replica.client.resume();
        if let Some(server) = &replica.server {
            server.set_suspended(false).await;
        }
        peers.poll_soon();
        self.announce(replica).await;
    }

    /// Announces the node on the local network, if it should and has not. A failure is only logged,
    /// because others may know the address already.
    pub(super) async fn announce(&self, replica: &Replica) {
        if !self.announces || self.announcement.lock().is_some() {
            return;
        }
        match announce(replica.address().unwrap_or_default()).await {
            Ok(announcement) => *self.announcement.lock() = Some(announcement),
            Err(error) => tracing::warn!(%error, "cannot announce this node on the local network"),
        }
    }

    pub(super) fn end_announcement(&self) {
        self.announcement.lock().take();
    }
}
