//! Takes the write lock for a transaction, and moves its earlier work to the newest state.
//!
//! SQLite refuses that after any concurrent write (`SQLITE_BUSY_SNAPSHOT`). Here the earlier
//! statements run again, and only a different result is a conflict.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::Result;
use quorumlite_cluster::WriteGuard;
use quorumlite_sqlite::{ReadKind, ReadSet, Snapshot};

use super::local::{Inner, LocalTransaction, is_conflict, is_lock_lost};
use super::options::TransactionMode;
use super::progress::Progress;
use super::record::{Recorded, Validation};

/// The approximate duration of one step of the execution budget.
pub(super) const STEP_TIME: Duration = Duration::from_nanos(10);
/// Checking a read set costs this plus the round trips below. Shorter reads are cheaper to repeat.
const READ_SET_COST: Duration = Duration::from_millis(5);
const READ_SET_ROUND_TRIPS: u32 = 2;
/// At most this many brief statements are repeated inline.
const MAX_INLINE: usize = 16;

impl LocalTransaction {
    /// Takes the write lock now, unless the transaction is optimistic.
    pub(crate) async fn prepare_to_write(&self) -> Result<()> {
        let mut progress = self.inner.progress().await;
        self.inner.check()?;
        if progress.lock.is_some() || self.inner.options.mode == TransactionMode::Optimistic {
            return Ok(());
        }
        let _running = self.inner.running();
        self.abort_if_dropped(self.inner.lock(&mut progress)).await
    }
}

impl Inner {
    /// After an error the transaction is as before. It also stays optimistic until every member
    /// supports the lock, and on an offline replica, where it can still read.
    pub(super) fn lock<'a>(
        self: &'a Arc<Self>,
        progress: &'a mut Progress,
    ) -> Boxed<'a, Result<()>> {
        boxed(async move {
            let core = self.node.core()?;
            let is_offline = core.replica.is_dial_out() && !core.replica.is_connected();
            if core.replica.identity.token().is_some() && !is_offline {
                return boxed(self.queue_on_device(progress)).await;
            }
            if !core.writes.has_write_lock() || is_offline {
                return Ok(());
            }
            core.replica.check_not_claimed()?;
            if self.options.mode == TransactionMode::Immediate {
                // It may never write. Only a commit would reveal that the lease had been lost.
                boxed(self.catch_up()).await?;
            }
            // Keys are not in the speculative state, and only applied writes are in the history
            // against which costly reads are checked.
            let may_inherit = !progress.has_writes
                && self.key.is_none()
                && self.costly_reads(&progress.recorded).is_none();
            self.watch_client();
            let locked = self.cancel.unless(core.writes.lock(self.limits(), may_inherit)).await;
            let (lock, inherited) = locked.map_err(|error| {
                self.unwatch_client();
                self.check().err().filter(is_lock_lost).unwrap_or(error)
            })?;
            let is_current = progress.version == lock.base();
            let own = progress.snapshot.as_ref();
            match own.filter(|own| progress.has_writes && is_current && own.is_active()) {
                Some(own) => {
                    own.protect();
                    let recorded = progress.take_record();
                    progress.record(recorded.into_iter().filter(|r| !r.is_query));
                }
                None => {
                    let rebased = self.rebase(progress, &lock, inherited).await;
                    rebased.inspect_err(|_| self.unwatch_client())?;
                }
            }
            progress.recorded.iter_mut().for_each(Recorded::settle);
            progress.lock = Some(lock);
            self.start_clock();
            Ok(())
        })
    }

    /// A device cannot take the lock, but its own transactions need not conflict with each other.
    /// Waits for the earlier ones, and continues on the newest state if the reads so far allow it.
    async fn queue_on_device(self: &Arc<Self>, progress: &mut Progress) -> Result<()> {
        if progress.has_writes || std::mem::replace(&mut progress.has_queued, true) {
            return Ok(());
        }
        let core = self.node.core()?;
        let turn = async { Ok(core.writes.device_turn(self.limits()).await) };
        progress.device_turn = self.cancel.unless(turn).await?;
        self.start_clock();
        let version = core.consensus.database().data_version();
        let can_repeat = progress.recorded.iter().all(|r| r.validation == Validation::Anywhere);
        if progress.snapshot.is_none() || progress.version == version || !can_repeat {
            return Ok(());
        }
        let snapshot = self.take_snapshot(ReadKind::Snapshot, &self.cancel).await?;
        let (call, old) = (self.call(snapshot.clone(), false), progress.take_record());
        let rerun = self.work(false, move || Ok((call.rerun(&old, |_| false).is_ok(), old)));
        let (is_unchanged, old) = rerun.await.inspect_err(|error| self.snapshot_ended(error))?;
        // The commit validates these reads again, and reports the conflict if they have changed.
        progress.record(old);
        if is_unchanged {
            if self.is_unlimited() {
                snapshot.protect();
            }
            progress.release_snapshot();
            (progress.snapshot, progress.version) = (Some(snapshot), version);
        }
        Ok(())
    }

    /// Repeats the transaction so far on the lock's snapshot, and continues there.
    async fn rebase(
        &self,
        progress: &mut Progress,
        lock: &WriteGuard,
        inherited: Option<Arc<Snapshot>>,
    ) -> Result<()> {
        let snapshot = match inherited {
            Some(snapshot) => snapshot,
            None => {
                // It may outlive this transaction and its handle.
                let snapshot =
                    boxed(self.take_snapshot(ReadKind::LockHolder, &Cancel::new())).await?;
                snapshot.protect();
                snapshot
            }
        };
        if let Some(read) = progress.snapshot.as_ref().map(|own| own.index()) {
            let is_unchanged = match progress.version == lock.base()
                || InjectedBug::SkipUpgradeCheck.is_active()
            {
                true => |_: &Recorded| true,
                false => boxed(self.check_read_set(&progress.recorded, read, lock)).await?,
            };
            let (call, old) = (self.call(snapshot.clone(), true), progress.take_record());
            let is_brief = old.len() <= MAX_INLINE
                && !call.options.callbacks.has_hooks()
                && old
                    .iter()
                    .all(|r| r.is_query && is_unchanged(r) || snapshot.is_brief(&r.statement));
            let rerun = self.work(is_brief, move || Ok((call.rerun(&old, is_unchanged), old)));
            match rerun.await.inspect_err(|error| self.snapshot_ended(error))? {
                (Ok(new), _) => progress.record(new),
                (Err(mut error), old) => {
                    progress.record(old);
                    if is_conflict(&error) {
                        // The next attempt must see the write that conflicts.
                        let index = lock.predecessors(self.limits().deadline).await;
                        let index = index.unwrap_or(0).max(snapshot.index());
                        self.node.advance_to(index);
                        error = error.with_index(index);
                        self.record_conflict(&error);
                        self.node.core()?.counters.wrote(&Err::<(), _>(error.clone()));
                    }
                    return Err(error);
                }
            }
            progress.release_snapshot();
        }
        (progress.snapshot, progress.may_pass_on) = (Some(snapshot), self.key.is_none());
        Ok(())
    }

    /// Selects the queries that are costly or impossible to repeat, if there are any.
    pub(super) fn costly_reads(&self, recorded: &[Recorded]) -> Option<fn(&Recorded) -> bool> {
        let is_local = |r: &Recorded| r.is_query && r.validation != Validation::Anywhere;
        if recorded.iter().any(is_local) {
            return Some(is_local);
        }
        let steps: u64 = recorded.iter().filter(|r| r.is_query).map(|r| r.steps).sum();
        let beyond = STEP_TIME.mul_f64(steps as f64).checked_sub(READ_SET_COST)?;
        let round_trip = self.node.core().ok()?.peers.longest_round_trip();
        (beyond > round_trip * READ_SET_ROUND_TRIPS).then_some(|r| r.is_query)
    }

    /// Selects the costly queries if none of their tables was written after the log index `read`.
    async fn check_read_set(
        &self,
        recorded: &[Recorded],
        read: u64,
        lock: &WriteGuard,
    ) -> Result<fn(&Recorded) -> bool> {
        let Some(is_costly) = self.costly_reads(recorded) else { return Ok(|_| false) };
        let reads = recorded.iter().filter(|r| is_costly(r)).map(|r| &r.statement).collect();
        let before = recorded.iter().rev().skip_while(|r| !is_costly(r));
        let writes = before.filter(|r| !r.is_query).map(|r| &r.statement).collect();
        let read_set = ReadSet::of(reads, writes, self.callbacks.lock().clone(), read);
        let database = self.node.core()?.consensus.database().clone();
        let is_applied = database.data_version() == lock.base();
        let (deadline, cancel) = (self.limits().deadline, self.cancel.clone());
        let is_unchanged = move || database.validate(read_set, deadline, &cancel);
        Ok(if is_applied && self.work(false, is_unchanged).await? { is_costly } else { |_| false })
    }
}
