//! [`PendingWrites`]: the content of the outbox, and what a device's reads show of it. The outbox's
//! sender is in `devices`.
//!
//! Each write is a file in the [`store`]. On a device, a new write first runs on a [`view`] of its
//! database, which finds its mistakes, records its rows and gives it its results. The pages
//! of that view are an overlay for the connections of all processes. A commit outdates the view, and
//! the next read or write has it computed again. A member can only [`check`] a write.
//!
//! Invariants:
//! - The view of a version has exactly the pending writes that are not in that version, as far as
//!   they succeed. `replica::decided_writes` knows which those are.
//! - A write stays pending until the files have its outcome. So a view can be computed only for
//!   their latest version, and no write is removed meanwhile.
//! - Readers can get the new overlay before the shared memory tells them to ask for it.

mod backlog;
mod changes;
mod check;
mod refusal;
mod rejected;
mod rejections;
mod store;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::events::{Event, EventKind, Events};
use quorumlite_base::statement::ExecuteResult;
use quorumlite_base::sync::Mutex;
use quorumlite_pages::proto::OverlayIndex;
use quorumlite_pages::{Overlay, SharedOverlay};
use quorumlite_sqlite::{Origin, Pool};
use tokio::sync::{OwnedMutexGuard, watch};

use self::changes::Changes;
use self::refusal::Refusal;
pub(crate) use self::store::Answered;
use self::store::Store;
use self::view::{Draft, View};
use crate::codec;
use crate::directory::outbox_files::{OutboxFiles, WriteState};
use crate::proto::OutboxRecord;
use crate::replica::Replica;
use crate::replica::decided_writes::DecidedWrites;

pub(crate) struct PendingWrites {
    replica: Arc<Replica>,
    pool: Arc<Pool>,
    events: Events,
    /// Present on a device.
    decided: Option<Arc<DecidedWrites>>,
    /// The lock is fair, so calls run in the order in which they reach it.
    state: Arc<tokio::sync::Mutex<State>>,
    /// By database, the version of its view and the overlay. Reads get it without waiting for a write.
    shared: Mutex<BTreeMap<String, (u64, Option<SharedOverlay>)>>,
    changes: watch::Sender<Changes>,
    /// The ID of the oldest pending write.
    oldest: watch::Sender<Option<u64>>,
    closing: Cancel,
}

#[derive(Default)]
struct State {
    store: Store,
    views: BTreeMap<String, View>,
    refusal: Refusal,
}

/// The answer to a connection that asks for an overlay.
pub(crate) enum Found {
    /// `None` if the pending writes change nothing.
    Overlay(Option<OverlayIndex>),
    /// The database has a later version.
    Outdated,
}

impl PendingWrites {
    pub(crate) fn new(replica: &Arc<Replica>, pool: &Arc<Pool>, events: &Events) -> Arc<Self> {
        Arc::new(PendingWrites {
            replica: replica.clone(),
            pool: pool.clone(),
            events: events.clone(),
            decided: replica.uplink.as_ref().map(|uplink| uplink.decided.clone()),
            state: Arc::default(),
            shared: Mutex::default(),
            changes: watch::Sender::default(),
            oldest: watch::Sender::new(None),
            closing: Cancel::new(),
        })
    }

    /// Loads the writes of earlier runs. Call this before any commit can arrive, or any read.
    pub(crate) async fn open(self: &Arc<Self>) -> Result<()> {
        let files = OutboxFiles::of(self.pool.mount().dir());
        let source = files.clone();
        self.with_state(move |this, state| {
            Overlay::remove_all(this.pool.mount().dir());
            state.store = Store::open(source.clone(), |record| {
                if let Some(decided) = &this.decided {
                    decided.track(&record.database, record.position.unwrap_or_default());
                    this.changes.send_modify(|all| all.add(&record.database, &record.tables, 0));
                }
            })?;
            state.refusal = Refusal::open(source)?;
            let version = this.announce(state);
            this.changes.send_modify(|changes| changes.start_at(version));
            Ok(())
        })
        .await?;
        if let Some(decided) = &self.decided {
            decided.open(files).await?;
        }
        Ok(())
    }

    /// Returns when nothing uses the files any more.
    pub(crate) async fn close(&self) {
        self.closing.close();
        self.state.lock().await.views.clear();
        self.shared.lock().clear();
        if let Some(decided) = &self.decided {
            decided.close().await;
        }
    }

    /// Stores `record`, which has no position yet. Returns its ID once it is on disk, and on a
    /// device the results of its statements. Those may run for `timeout`.
    ///
    /// # Errors
    /// Those of the statements, after which nothing is stored; disk errors.
    pub(crate) async fn add(
        self: &Arc<Self>,
        mut record: OutboxRecord,
        timeout: Duration,
    ) -> Result<(u64, Vec<ExecuteResult>)> {
        let deadline = env::now() + timeout;
        self.with_locked(self.lock_until(deadline).await?, move |this, state| {
            let results = this.add_record(state, &mut record, timeout, &|_| Ok(()))?;
            Ok((record.id(), results))
        })
        .await
    }

    /// A device stores `record` only if its results pass the `check`.
    fn add_record(
        &self,
        state: &mut State,
        record: &mut OutboxRecord,
        timeout: Duration,
        check: &dyn Fn(&[ExecuteResult]) -> Result<()>,
    ) -> Result<Vec<ExecuteResult>> {
        let results = if self.decided.is_some() {
            self.add_on_device(state, record, timeout, check)?
        } else {
            self.add_on_member(state, record)?;
            Vec::new()
        };
        self.report(format!("write {} was added to the outbox", record.id()));
        Ok(results)
    }

    fn add_on_member(&self, state: &mut State, record: &mut OutboxRecord) -> Result<()> {
        let statements = codec::statements_from_proto(record.statements.clone())?;
        let changes_schema = state.store.changes_schema(&record.database);
        check::compile(&self.pool, &record.database, &statements, changes_schema)?;
        state.store.add(0, record)?;
        self.announce(state);
        Ok(())
    }

    fn add_on_device(
        &self,
        state: &mut State,
        record: &mut OutboxRecord,
        timeout: Duration,
        check: &dyn Fn(&[ExecuteResult]) -> Result<()>,
    ) -> Result<Vec<ExecuteResult>> {
        self.check_refusal(state)?;
        let database = record.database.clone();
        let mut draft = self.begin_draft(state, &database)?;
        self.complete(&mut draft, state, &database)?;
        let device = self.replica.identity.token().map_or(0, |token| token.device_id);
        let stored = draft.try_new(record, timeout)?.and_then(|results| {
            check(&results)?;
            state.store.add(device, record)?;
            Ok(results)
        });
        let results = match stored {
            Ok(results) => results,
            Err(error) => {
                if draft.roll_back().is_ok() {
                    self.publish(state, &database, draft.finish());
                }
                return Err(error);
            }
        };
        if let Some(decided) = &self.decided {
            decided.track(&database, record.position.unwrap_or_default());
        }
        // The write is safe in any case. Without a view, the next read tries again.
        let view = draft.commit().ok().and_then(|()| draft.finish());
        self.publish(state, &database, view);
        let version = self.announce(state);
        self.changes.send_modify(|changes| changes.add(&database, &record.tables, version));
        Ok(results)
    }

    /// Keeps the [`Refusal`] up to date for as long as it runs.
    pub(crate) async fn follow_uplink(self: &Arc<Self>) {
        let Some(uplink) = &self.replica.uplink else { return };
        let mut states = uplink.state.subscribe();
        let mut was_accepted = None;
        loop {
            let verdict = refusal::verdict(&states.borrow_and_update());
            if let Some(verdict) = verdict.filter(|it| Some(it.is_ok()) != was_accepted) {
                was_accepted = Some(verdict.is_ok());
                if let Err(error) = self.with_state(|_, state| state.refusal.update(verdict)).await
                {
                    tracing::debug!(%error, "the outbox has not stored the cluster's answer");
                }
            }
            if states.changed().await.is_err() {
                return;
            }
        }
    }

    /// Fails if the writes of this device can never reach its cluster.
    pub(crate) async fn check_deliverable(self: &Arc<Self>) -> Result<()> {
        self.with_state(PendingWrites::check_refusal).await
    }

    fn check_refusal(&self, state: &mut State) -> Result<()> {
        let uplink = self.replica.uplink.as_ref();
        if let Some(verdict) = uplink.and_then(|uplink| refusal::verdict(&uplink.state.borrow())) {
            state.refusal.update(verdict)?;
        }
        state.refusal.check()
    }

    /// What the pending writes change in the `version` of `database`.
    pub(crate) async fn overlay(
        self: &Arc<Self>,
        database: &str,
        version: u64,
        deadline: Instant,
    ) -> Result<Found> {
        if let Some(found) = self.shared_overlay(database, version) {
            return Ok(found);
        }
        let database = database.to_owned();
        self.with_locked(self.lock_until(deadline).await?, move |this, state| {
            // Another reader may have asked for it meanwhile.
            if let Some(found) = this.shared_overlay(&database, version) {
                return Ok(found);
            }
            let mut draft = this.begin_draft(state, &database)?;
            if draft.is_new && draft.base.version != version {
                draft.finish();
                return Ok(Found::Outdated);
            }
            this.complete(&mut draft, state, &database)?;
            this.publish(state, &database, draft.finish());
            Ok(this.shared_overlay(&database, version).unwrap_or(Found::Outdated))
        })
        .await
    }

    fn shared_overlay(&self, database: &str, version: u64) -> Option<Found> {
        let shared = self.shared.lock();
        let (_, overlay) = shared.get(database).filter(|(base, _)| *base == version)?;
        Some(Found::Overlay(overlay.as_ref().map(|overlay| overlay.index.clone())))
    }

    fn begin_draft(&self, state: &mut State, database: &str) -> Result<Draft> {
        let has_token = self.replica.identity.token().is_some();
        let origin = if has_token { Origin::Device } else { Origin::Application };
        Draft::begin(&self.pool, database, origin, &self.closing, state.views.remove(database))
    }

    /// Gives a new `draft` the pending writes of its database.
    fn complete(&self, draft: &mut Draft, state: &State, database: &str) -> Result<()> {
        let Some(decided) = self.decided.as_ref().filter(|_| draft.is_new) else { return Ok(()) };
        for id in state.store.pending_of(database) {
            let record = state.store.read(id, WriteState::Pending)?;
            draft.replay(record, decided)?;
        }
        Ok(())
    }

    /// Replaces or removes the view of `database`.
    fn publish(&self, state: &mut State, database: &str, view: Option<View>) {
        let Some(mut view) = view else {
            self.shared.lock().remove(database);
            state.views.remove(database);
            return;
        };
        let shared = (view.base_version, view.overlay.share());
        self.shared.lock().insert(database.to_owned(), shared);
        state.views.insert(database.to_owned(), view);
    }

    /// Tells the sender and the connections that the pending writes have changed, and returns the
    /// new version of the outbox.
    fn announce(&self, state: &State) -> u64 {
        let oldest = state.store.first_pending();
        let version =
            self.replica.memory().next_outbox_version(self.decided.is_some() && oldest.is_some());
        self.oldest.send_replace(oldest);
        version
    }

    /// See [`Store::next_group`].
    pub(crate) async fn next_group(self: &Arc<Self>, limit: usize) -> Result<Vec<OutboxRecord>> {
        self.with_state(move |_, state| state.store.next_group(limit)).await
    }

    /// Removes the `answered` writes, whose outcomes must be in the files. Also rejects the later
    /// ones that depend on a failure.
    pub(crate) async fn settle(self: &Arc<Self>, answered: Vec<Answered>) -> Result<()> {
        self.with_state(move |this, state| {
            let mut databases = BTreeSet::new();
            let applied = answered.iter().filter(|write| write.record.error.is_none()).count();
            let rejected = state.store.settle(answered, |id, database| {
                if let Some(decided) = &this.decided {
                    decided.forget(id);
                    databases.insert(database.to_owned());
                }
            });
            this.note_removal(state, &databases);
            let rejected = rejected?;
            if rejected > 0 {
                tracing::warn!(rejected, "the cluster rejected writes from the outbox");
            }
            this.report(format!("outbox writes: {applied} applied, {rejected} rejected"));
            Ok(())
        })
        .await
    }

    fn note_removal(&self, state: &mut State, databases: &BTreeSet<String>) {
        for database in databases {
            self.publish(state, database, None);
        }
        let version = self.announce(state);
        for database in databases {
            let has_pending = state.store.pending_of(database).next().is_some();
            self.changes.send_modify(|changes| changes.remove(database, has_pending, version));
        }
    }

    /// The pending writes, oldest first, without their rows.
    pub(crate) async fn pending(self: &Arc<Self>) -> Result<Vec<OutboxRecord>> {
        self.with_state(|_, state| state.store.list(WriteState::Pending)).await
    }

    /// The numbers of pending and of rejected writes.
    pub(crate) async fn counts(self: &Arc<Self>) -> Result<(usize, usize)> {
        self.with_state(|_, state| Ok(state.store.counts())).await
    }

    /// The ID of the newest pending write.
    pub(crate) async fn last_pending(self: &Arc<Self>) -> Result<Option<u64>> {
        self.with_state(|_, state| Ok(state.store.last_pending())).await
    }

    /// Deletes a rejected write, if it exists.
    pub(crate) async fn dismiss(self: &Arc<Self>, id: u64) -> Result<()> {
        self.with_state(move |this, state| {
            state.store.dismiss(id)?;
            this.report(format!("outbox write {id} was dismissed"));
            Ok(())
        })
        .await
    }

    /// The ID of the oldest pending write. It signals each write that is added or removed.
    pub(crate) fn watch_oldest(&self) -> watch::Receiver<Option<u64>> {
        self.oldest.subscribe()
    }

    /// What has changed for reads, if they show pending writes at all.
    pub(crate) fn watch_changes(&self) -> Option<watch::Receiver<Changes>> {
        self.decided.is_some().then(|| self.changes.subscribe())
    }

    async fn lock_until(&self, deadline: Instant) -> Result<OwnedMutexGuard<State>> {
        env::timeout_at(deadline, self.state.clone().lock_owned()).await.map_err(|_| {
            let message = "the device was running other pending writes until the timeout: retry, \
                           or raise the timeout";
            Error::new(ErrorCode::Timeout, message)
        })
    }

    async fn with_state<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&PendingWrites, &mut State) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.with_locked(self.state.clone().lock_owned().await, work).await
    }

    /// Runs `work` on a blocking thread. Once started, it finishes even if the caller leaves.
    async fn with_locked<T: Send + 'static>(
        self: &Arc<Self>,
        mut state: OwnedMutexGuard<State>,
        work: impl FnOnce(&PendingWrites, &mut State) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        if self.closing.ended() {
            return Err(Error::closed());
        }
        let this = self.clone();
        blocking(move || {
            if !this.replica.identity.is_in_place() {
                let dir = this.pool.mount().dir().display();
                return Err(Error::invalid(format!(
                    "{dir} was moved or removed while it was open"
                )));
            }
            work(&this, &mut state)
        })
        .await
    }

    fn report(&self, message: String) {
        self.events.send(Event::new(EventKind::OutboxChanged, message));
    }
}
