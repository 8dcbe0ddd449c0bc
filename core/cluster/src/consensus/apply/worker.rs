//! [`ApplyLoop`]: the apply thread, which owns SQLite's only writer.

use std::time::Instant;

use quorumlite_base::env;
use quorumlite_base::env::simulation::{Observed, observe};
use quorumlite_base::env::{InjectedBug, simulation};
use quorumlite_base::error::{Error, Result};
use quorumlite_pages::proto::State;
use quorumlite_sqlite::{
    Applied, CommandResult, Condition, Database, EntryKind, Position, Writer, is_disk_full,
};
use tokio::sync::watch;

use super::batch_cache::BatchCache;
use super::deferred;
use super::deferred::{Caller, Deferred};
use super::fast_path::Inbox;
use super::pages::PageApplier;
use super::pause::{POLL_INTERVAL, Pause};
use super::queue::{ApplyFailure, ReadyImage, ToApply, Work};
use super::replica_hashes::ReplicaHashes;
use crate::consensus::codec::Decoded;
use crate::consensus::integrity::startup_check;
use crate::consensus::types::{Entry, Payload};
use crate::consensus::{codec, types};

/// No further entries join a transaction of this many bytes, which bounds its memory.
const TRANSACTION_BYTES: usize = 8 << 20;

/// The state of the apply thread.
pub(crate) struct ApplyLoop {
    pub(crate) writer: Writer,
    pub(crate) inbox: Inbox,
    pub(crate) applied: watch::Sender<u64>,
    pub(crate) failure: ApplyFailure,
    pub(crate) database: Database,
    pub(crate) hashes: ReplicaHashes,
    pub(crate) batch_cache: BatchCache,
    pub(crate) transaction_entries: usize,
    pub(crate) deferred: Deferred,
    pub(crate) pause: Pause,
    pub(crate) pages: PageApplier,
}

impl ApplyLoop {
    pub(crate) fn run(mut self) {
        self.writer.measure_space();
        while let Some(work) = self.next_work() {
            match work {
                Work::Apply(mut entries) => {
                    // Whatever else is queued joins the same transaction.
                    let mut bytes = size_of_all(&entries);
                    while entries.len() < self.transaction_entries
                        && bytes < TRANSACTION_BYTES
                        && let Some(more) = self.inbox.more_entries()
                    {
                        bytes += size_of_all(&more);
                        entries.extend(more);
                    }
                    for (entry, _) in &entries {
                        observe(|| Observed::Applying(observed(entry)));
                    }
                    while !entries.is_empty() {
                        let later = entries.split_off(entries.len().min(self.transaction_entries));
                        self.apply_or_defer(entries);
                        entries = later;
                    }
                }
                Work::ApplyAhead(entry) => self.apply_ahead(entry),
                Work::WriteLog => self.deferred.log().write_queued(),
                Work::State(reply) => {
                    let _ = reply.send(self.guarded(|writer| Ok(writer.applied())));
                }
                Work::Install(image, reply) => {
                    let result = self.install_snapshot(image);
                    let _ = reply.send(self.guarded(|_| result));
                }
                Work::TakePages(image, reply) => {
                    let result = self.install(&image);
                    drop(image);
                    let _ = reply.send(result);
                }
                Work::Resume => {}
                Work::Retry(reply) => {
                    self.writer.retry();
                    self.pause.retry_now();
                    self.catch_up();
                    let _ = reply.send(self.guarded(|writer| Ok(writer.applied())));
                }
                #[cfg(any(test, feature = "testing"))]
                Work::Panic => panic!("injected by a test"),
            }
            self.catch_up();
        }
        if self.failure.get().is_none() {
            self.writer.finish();
        }
        self.pages.store.close();
    }

    fn next_work(&mut self) -> Option<Work> {
        match self.deferred.is_empty() || self.failure.get().is_some() {
            true => self.inbox.next(),
            false => self.inbox.next_within(POLL_INTERVAL),
        }
    }

    /// The first entry that the database lacks.
    fn next_index(&self) -> u64 {
        self.writer.applied.position.map_or(0, |position| position.index + 1)
    }

    /// Installs a snapshot for Raft, which cannot continue without it, so this waits for space.
    fn install_snapshot(&mut self, image: ReadyImage) -> Result<Applied> {
        loop {
            match self.install(&image) {
                Err(e)
                    if is_disk_full(&e)
                        && self.is_recoverable()
                        && !self.database.watchdog().is_closed() =>
                {
                    self.database.reclaim_space();
                    env::block_for(10 * POLL_INTERVAL);
                }
                result => return result,
            }
        }
    }

    fn install(&mut self, image: &ReadyImage) -> Result<Applied> {
        self.guarded(|_| Ok(()))?;
        let before = self.next_index();
        let applied = match self.writer.install_with_retries(image.path()) {
            // The old database is still in use.
            Err(e) if self.is_recoverable() && self.next_index() == before => return Err(e),
            installed => self.guarded(|_| installed)?,
        };
        let closed = startup_check::close_gap(self.deferred.log(), &applied);
        self.guarded(|_| closed)?;
        let reset = self.pages.reset(&self.writer);
        self.guarded(|_| reset)?;
        self.pause.image_index = applied.position.map(|position| position.index);
        self.database.health().update(|condition| *condition = Condition::default());
        self.advanced();
        Ok(applied)
    }

    /// Applies entries up to a halted one and defers the rest. A void entry may end a halt or pause.
    fn apply_or_defer(&mut self, mut entries: Vec<ToApply>) {
        let decided = entries.iter().filter_map(|(entry, _)| deferred::voided_by(entry));
        for index in self.database.take_void_hints().into_iter().chain(decided) {
            self.writer.void(index);
            if index == self.next_index() {
                self.pause.retry_now();
            }
        }
        let caller = |(entry, responder): ToApply| Caller::of(&entry, responder);
        let skipped =
            entries.partition_point(|(e, _)| Some(e.log_id.index) <= self.pause.image_index);
        entries.drain(..skipped).for_each(|entry| caller(entry).answer(Vec::new()));
        self.catch_up();
        let end = match self.deferred.is_empty() {
            true => self.database.halted().map_or(u64::MAX, |halted| halted.index),
            false => 0,
        };
        let later = entries.split_off(entries.partition_point(|(e, _)| e.log_id.index < end));
        self.apply(entries);
        self.deferred.add(later.into_iter().map(caller));
        if self.database.halted().is_some() {
            // A halt lasts until an operator acts, so callers should not wait for it.
            self.deferred.release_before(u64::MAX);
        }
    }

    /// Applies an entry speculatively, and commits when Raft delivers it. Otherwise rolls back.
    fn apply_ahead(&mut self, entry: types::Entry) {
        let id = entry.log_id;
        if id.index != self.database.applied_index() + 1
            || self.database.halted().is_some()
            || self.database.health().get().is_paused()
            || self.failure.get().is_some()
        {
            return;
        }
        let Ok((entry, false)) = self.decode(entry) else { return };
        let _span = tracing::info_span!("apply", index = id.index).entered();
        let mut committed = None;
        let result = self.writer.apply_ahead(entry, &mut || {
            committed = committed.take().or_else(|| {
                let queued = self.inbox.committed(&id)?;
                observe(|| Observed::Applying(observed(&queued.0)));
                Some(queued)
            });
            committed.is_some()
        });
        if result.is_err() && self.is_recoverable() {
            return self.apply_or_defer(committed.into_iter().collect());
        }
        if let (Ok(Some(results)), Some((entry, responder))) = (self.guarded(|_| result), committed)
        {
            self.advanced();
            self.answer(Caller::of(&entry, responder), results);
        }
    }

    /// Applies the deferred entries from the log, as far as a halt or pause allows.
    fn catch_up(&mut self) {
        while !self.deferred.is_empty()
            && self.failure.get().is_none()
            && !self.pause.is_active(&self.database)
        {
            let from = self.next_index();
            let count = if from <= self.pause.alone_upto { 1 } else { self.transaction_entries };
            let end = self.database.halted().map_or(u64::MAX, |halted| halted.index);
            let entries = self.deferred.next(from, end.saturating_sub(from).min(count as u64));
            match self.guarded(|_| entries) {
                Ok(entries) if !entries.is_empty() => self.apply(entries),
                _ => return,
            }
        }
    }

    /// Whether the writer can be used again after its last error.
    fn is_recoverable(&self) -> bool {
        self.failure.get().is_none() && self.database.failure().is_none()
    }

    /// Runs `f` unless applying has failed, and records its error as the failure.
    fn guarded<T>(&mut self, f: impl FnOnce(&mut Writer) -> Result<T>) -> Result<T> {
        if let Some(e) = self.failure.get() {
            return Err(e);
        }
        let result = f(&mut self.writer);
        if let Err(e) = &result {
            tracing::error!(error = %e, "this node has stopped applying the log");
            self.failure.set(e.clone());
        }
        result
    }

    /// Publishes a commit. Space is measured first, so that a caller's next write is checked
    /// against the effect of its last one.
    fn advanced(&mut self) {
        self.pause.end(&self.database);
        self.writer.measure_space();
        self.pages.store.apply(&[], self.writer.applied.index());
        self.applied.send_replace(self.writer.applied.index());
    }

    fn answer(&self, caller: Caller, mut results: Vec<CommandResult>) {
        self.pause.explain(&mut results);
        caller.answer(results);
    }

    fn apply(&mut self, entries: Vec<ToApply>) {
        let changed = self
            .guarded(|_| Ok(()))
            .and_then(|()| self.pages.apply(entries.iter().map(|it| &it.0)));
        let Ok(changed) = self.guarded(|_| changed) else { return };
        let mut responders = Vec::with_capacity(entries.len());
        let mut decoded = Vec::with_capacity(entries.len());
        for (entry, responder) in entries {
            let index = entry.log_id.index;
            let responder = Caller::of(&entry, responder);
            if InjectedBug::LeakEntries.is_active() {
                std::mem::forget(entry.clone());
            }
            let (entry, check) = match self.decode(entry) {
                Ok(decoded) => decoded,
                Err(_) => return,
            };
            if entry.is_long() {
                // Reads that wait for earlier entries must not wait for this one too.
                self.commit(std::mem::take(&mut decoded), std::mem::take(&mut responders));
            }
            responders.push(responder);
            decoded.push(entry);
            if check {
                // Commit first, so that the hash covers exactly this index.
                self.commit(std::mem::take(&mut decoded), std::mem::take(&mut responders));
                if self.database.applied_index() == index {
                    self.hashes.make(&self.database, index);
                }
            }
        }
        self.commit(decoded, responders);
        for change in changed.iter().filter_map(|(_, changes)| changes.first()) {
            self.pages.store.limit_wal(&change.database);
        }
    }

    /// Decodes the entry for the writer, and returns whether a replica check follows it.
    fn decode(&mut self, entry: types::Entry) -> Result<(quorumlite_sqlite::Entry, bool)> {
        if let Payload::Normal(data) = &entry.payload
            && codec::is_commands(data)
            && let Some(batch) = self.batch_cache.take(data)
        {
            let check = batch.check_replicas;
            return Ok((
                quorumlite_sqlite::Entry { position: position(&entry), kind: commands(batch) },
                check,
            ));
        }
        self.guarded(|_| decode(entry))
    }

    /// Commits `entries` and answers their callers, or defers them during a pause.
    fn commit(&mut self, entries: Vec<quorumlite_sqlite::Entry>, callers: Vec<Caller>) {
        // After a failure the callers are dropped, and so learn that the node has stopped.
        let Some(first) = entries.first().filter(|_| self.failure.get().is_none()) else { return };
        let is_next = self.deferred.is_empty() || first.position.index == self.next_index();
        if !is_next || self.pause.is_active(&self.database) {
            return self.deferred.add(callers);
        }
        let _span = tracing::info_span!("apply", index = first.position.index).entered();
        let begun = env::now();
        match self.writer.apply(entries) {
            Ok(results) => {
                self.advanced();
                for (caller, results) in callers.into_iter().zip(results) {
                    self.answer(caller, results);
                }
            }
            Err(e) if self.is_recoverable() => self.defer_after(&e, callers, begun),
            failed => _ = self.guarded(|_| failed),
        }
    }

    /// Answers the callers whose entries were committed before `error`, and defers the others.
    fn defer_after(&mut self, error: &Error, mut callers: Vec<Caller>, begun: Instant) {
        let (next, took) = (self.next_index(), env::since(begun));
        let later = callers.split_off(callers.partition_point(|caller| caller.index < next));
        if !callers.is_empty() {
            self.advanced();
        }
        for caller in callers {
            let results = self.writer.take_committed(caller.index);
            self.answer(caller, results);
        }
        let Some(last) = later.last().map(|caller| caller.index) else { return };
        self.deferred.add(later);
        if !is_disk_full(error) {
            return self.pause.retry_soon();
        }
        if InjectedBug::FullDiskIsResult.is_active() {
            self.writer.void(next);
        }
        if self.pause.ran_out(&self.database, (next, last), took)
            && self.guarded(|writer| writer.mark.seal(next.saturating_sub(1))).is_ok()
        {
            self.database.health().update(|condition| condition.full_at = Some(next));
        }
    }
}

fn size_of_all(entries: &[ToApply]) -> usize {
    let size = |(entry, _): &ToApply| match &entry.payload {
        Payload::Normal(data) => data.0.len(),
        _ => 0,
    };
    entries.iter().map(size).sum()
}

fn position(entry: &types::Entry) -> Position {
    Position { term: types::term_of(&entry.log_id), index: entry.log_id.index }
}

fn commands(mut batch: codec::Batch) -> EntryKind {
    if InjectedBug::OwnClock.is_active() {
        batch.timestamp_us = crate::consensus::clock::Clock::default().now_us();
    }
    if InjectedBug::OwnRandomness.is_active() {
        batch
            .commands
            .iter_mut()
            .for_each(|command| command.seed = env::random::u64().unwrap_or(0));
    }
    EntryKind::Commands { timestamp_us: batch.timestamp_us, commands: batch.commands }
}

/// Like [`ApplyLoop::decode`], from the bytes of the entry.
pub(crate) fn decode(entry: types::Entry) -> Result<(quorumlite_sqlite::Entry, bool)> {
    let position = position(&entry);
    let mut check = false;
    let kind = match entry.payload {
        Payload::Blank => EntryKind::Blank,
        Payload::Membership(m) => {
            EntryKind::Membership(codec::encode(&codec::membership_to_proto(&m)))
        }
        Payload::Normal(data) => match codec::decode_entry(data)? {
            Decoded::Void(void) => {
                EntryKind::Void { index: void.index, lacked_space: void.lacked_space }
            }
            Decoded::Clock(time) => EntryKind::ResetClock(time),
            Decoded::FeatureVersion(feature_version) => EntryKind::FeatureVersion(feature_version),
            Decoded::Engine(feature_version, engine) => {
                EntryKind::Engine { feature_version, engine }
            }
            Decoded::Load(step) => EntryKind::Load(step),
            Decoded::Pages(change) if change.is_chunk => EntryKind::Blank,
            Decoded::Pages(change) => {
                let state = State { index: position.index, ..change.result() };
                let state = state.exists().then(|| codec::encode(&state));
                EntryKind::Catalog { name: change.database, state }
            }
            Decoded::Commands(batch) => {
                check = batch.check_replicas;
                commands(batch)
            }
        },
    };
    Ok((quorumlite_sqlite::Entry { position, kind }, check))
}

/// The entry as reported to the simulator.
pub(crate) fn observed(entry: &Entry) -> simulation::Entry {
    let checksum = crc32c::crc32c(&codec::payload_to_bytes(&entry.payload));
    simulation::Entry { index: entry.log_id.index, term: types::term_of(&entry.log_id), checksum }
}
