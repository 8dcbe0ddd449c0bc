//! [`Webhooks`]: runs a sender for each webhook while this node leads.

use std::sync::Arc;

use quorumlite_base::env;
use quorumlite_base::sync::Mutex;
use quorumlite_system::feeds::FeedState;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;
use tracing::Instrument;

use super::webhook_sender::Sender;
use crate::replica::Replica;
use crate::webhook::WebhookOptions;
use crate::writes::Writes;

pub(crate) struct Webhooks {
    options: WebhookOptions,
    /// Removing an entry cancels its task.
    senders: Mutex<Vec<(Arc<Sender>, DropGuard)>>,
    writes: Arc<Writes>,
    replica: Arc<Replica>,
}

impl Webhooks {
    pub(crate) fn new(
        replica: &Arc<Replica>,
        writes: &Arc<Writes>,
        options: &WebhookOptions,
    ) -> Arc<Self> {
        Arc::new(Self {
            options: options.clone(),
            senders: Mutex::default(),
            writes: writes.clone(),
            replica: replica.clone(),
        })
    }

    /// Follows the feeds and the leadership until `stop` is cancelled. Uses no timer.
    pub(crate) fn start(self: &Arc<Self>, tasks: &TaskTracker, stop: &CancellationToken) {
        let mut feeds = self.replica.consensus.system_database().watch_feeds();
        let mut leader = self.replica.consensus.leadership.watch_leader();
        let cluster = self.replica.identity.cluster_hex();
        let this = Arc::downgrade(self);
        let tracker = tasks.clone();
        let stop = stop.clone();
        let task = async move {
            while let Some(this) = this.upgrade() {
                // Cloned, so that the apply thread does not wait for this task.
                let webhooks: Vec<_> = feeds
                    .borrow_and_update()
                    .iter()
                    .filter(|feed| feed.webhook.is_some())
                    .cloned()
                    .collect();
                this.reconcile(&webhooks, &cluster, &tracker, &stop);
                let is_leader = this.replica.consensus.leadership.is_leader();
                drop(this);
                let is_running = tokio::select! {
                    changed = feeds.changed(), if is_leader => changed.is_ok(),
                    is_running = leader.state_changed() => is_running,
                    () = stop.cancelled() => false,
                };
                if !is_running {
                    return;
                }
            }
        };
        env::spawn_tracked(tasks, task.in_current_span());
    }

    /// The current delivery error of the feed `name`, for `FeedInfo::error`.
    pub(crate) fn error(&self, name: &str) -> Option<String> {
        let senders = self.senders.lock();
        let (sender, _) = senders.iter().find(|(sender, _)| sender.name == name)?;
        sender.error.lock().clone()
    }

    /// Starts and stops senders to match `feeds` and this node's role.
    fn reconcile(
        &self,
        feeds: &[FeedState],
        cluster: &str,
        tasks: &TaskTracker,
        stop: &CancellationToken,
    ) {
        let is_leader = self.replica.consensus.leadership.is_leader();
        let mut senders = self.senders.lock();
        let mut previous = std::mem::take(&mut *senders);
        for feed in feeds.iter().filter(|feed| is_leader && !feed.lost && !feed.is_paused(cluster))
        {
            let Some(webhook) = &feed.webhook else { continue };
            let running = previous.iter().position(|(sender, _)| sender.serves(feed));
            if let Some(i) = running {
                senders.push(previous.swap_remove(i));
                continue;
            }
            let sender = Arc::new(Sender {
                name: feed.name.clone(),
                start: feed.start,
                is_shared: feed.is_shared(),
                webhook: webhook.clone(),
                options: self.options.clone(),
                replica: self.replica.clone(),
                writes: self.writes.clone(),
                error: Mutex::default(),
            });
            let stop = stop.child_token();
            let task = stop.clone().run_until_cancelled_owned(sender.clone().run());
            env::spawn_tracked(tasks, task.in_current_span());
            senders.push((sender, stop.drop_guard()));
        }
    }
}
