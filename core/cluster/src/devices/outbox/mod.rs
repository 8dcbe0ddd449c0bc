//! [`Outbox`]: writes that wait on this node's disk until the cluster has applied or rejected them.
//!
//! Only the log decides a write's outcome, so its file stays until that entry is applied locally.

mod sender;
mod store;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Instant;

use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::{Effect, Error, ErrorCode, Result};
use quorumlite_base::events::{Event, EventKind, Events};
use quorumlite_base::statement::Statement;
use quorumlite_base::sync::Mutex;
use quorumlite_base::token::Rights;
use quorumlite_pages::check_name;
use store::Store;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::codec;
use crate::devices::read_only_token;
use crate::proto::OutboxRecord;
use crate::replica::Replica;
use crate::writes::{Writes, check_size};

/// The durable outbox of a data directory.
pub struct Outbox {
    replica: Arc<Replica>,
    writes: Arc<Writes>,
    events: Events,
    data_dir: PathBuf,
    /// Opened on first use. The lock is fair, so calls run in the order in which they reach it.
    store: Arc<tokio::sync::Mutex<Option<Store>>>,
    /// Wakes the sender, also from a pause between attempts.
    wake: Notify,
    /// The last sequence number that has an outcome.
    settled: watch::Sender<u64>,
    /// Why the last attempt to send failed.
    last_error: Mutex<Option<Error>>,
    /// The most writes in the next group.
    group_limit: AtomicUsize,
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl Outbox {
    pub(crate) fn new(
        replica: &Arc<Replica>,
        writes: &Arc<Writes>,
        events: Events,
        data_dir: &Path,
    ) -> Arc<Outbox> {
        Arc::new(Outbox {
            replica: replica.clone(),
            writes: writes.clone(),
            events,
            data_dir: data_dir.to_owned(),
            store: Arc::default(),
            wake: Notify::new(),
            settled: watch::Sender::new(0),
            last_error: Mutex::default(),
            group_limit: AtomicUsize::new(usize::MAX),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
        })
    }

    /// Starts sending, beginning with the writes of earlier runs.
    pub(crate) fn start(self: &Arc<Self>) {
        if self.data_dir.join(store::FOLDER).exists() {
            self.wake.notify_one();
        }
        let this = self.clone();
        env::spawn_tracked(&self.tasks, async move {
            this.stop.run_until_cancelled(this.send_all()).await;
        });
    }

    /// Returns when nothing uses the files any more.
    pub(crate) async fn stop(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
        drop(self.store.lock().await);
    }

    /// Stores one atomic write on `database`, and returns its ID once it is on disk.
    pub async fn add(self: &Arc<Self>, database: &str, statements: &[Statement]) -> Result<u64> {
        check_name(database)?;
        if statements.is_empty() {
            return Err(Error::invalid("a write needs at least one statement"));
        }
        let token = self.replica.identity.token();
        if token.is_some_and(|token| token.rights != Rights::Write) {
            return Err(read_only_token());
        }
        let device = token.map_or(0, |token| token.device_id);
        check_size(statements.iter().map(Statement::size).sum(), statements.len())?;
        let this = self.clone();
        let database = database.to_owned();
        let statements = statements.iter().map(codec::statement_to_proto).collect();
        self.with_store(move |store| {
            let id = store.add(device, database, statements)?;
            this.wake.notify_one();
            this.changed(format!("write {id} was added to the outbox"));
            Ok(id)
        })
        .await
    }

    /// The rejected or the pending writes, oldest first.
    pub async fn list(&self, rejected: bool) -> Result<Vec<OutboxRecord>> {
        self.with_store(move |store| store.list(rejected)).await
    }

    /// Deletes a rejected write, if it exists.
    pub async fn dismiss(self: &Arc<Self>, id: u64) -> Result<()> {
        let this = self.clone();
        self.with_store(move |store| {
            store.dismiss(id)?;
            this.changed(format!("outbox write {id} was dismissed"));
            Ok(())
        })
        .await
    }

    /// Waits until the writes that are pending now have an outcome.
    pub async fn flush(&self, deadline: Instant) -> Result<()> {
        let Some(last) = self.with_store(|store| Ok(store.last_pending())).await? else {
            return Ok(());
        };
        self.wake.notify_one();
        if let Some(uplink) = self.replica.uplink.as_ref().filter(|_| !self.replica.is_connected())
        {
            uplink.wanted.notify_one();
        }
        let mut settled = self.settled.subscribe();
        if env::timeout_at(deadline, settled.wait_for(|id| *id >= last)).await.is_ok() {
            return Ok(());
        }
        self.replica.check_running()?;
        let cause = if self.replica.is_connected() {
            self.last_error.lock().clone()
        } else {
            Some(self.replica.no_leader())
        };
        let cause = cause.map(|e| format!(" ({}: {e})", e.code()));
        let message = format!(
            "the outbox still has pending writes{}; they will be sent when possible",
            cause.unwrap_or_default()
        );
        Err(Error::new(ErrorCode::Timeout, message).with_effect(Effect::Unknown))
    }

    /// Runs `work` on a blocking thread. Once started, it finishes even if the caller leaves.
    async fn with_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Store) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let mut slot = self.store.clone().lock_owned().await;
        if self.stop.is_cancelled() {
            return Err(Error::closed());
        }
        let replica = self.replica.clone();
        let dir = self.data_dir.clone();
        blocking(move || {
            if !replica.identity.is_in_place() {
                let message = format!("{} was moved or removed while it was open", dir.display());
                return Err(Error::invalid(message));
            }
            let store = slot.take().map_or_else(|| Store::open(&dir), Ok)?;
            work(slot.insert(store))
        })
        .await
    }

    fn changed(&self, message: String) {
        self.events.send(Event::new(EventKind::OutboxChanged, message));
    }
}
