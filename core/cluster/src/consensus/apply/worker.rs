//! [`ApplyLoop`]: the apply thread, which owns SQLite's only writer.

use openraft::storage::ApplyResponder;
use quorumlite_base::env;
use quorumlite_base::env::simulation::{Observed, observe};
use quorumlite_base::env::{InjectedBug, simulation};
use quorumlite_base::error::Result;
use quorumlite_sqlite::{Applied, Database, EntryKind, Position, Writer};
use tokio::sync::watch;

use super::batch_cache::BatchCache;
use super::deferred;
use super::deferred::Deferred;
use super::fast_path::Inbox;
use super::queue::{ApplyFailure, ToApply, Work};
use super::replica_hashes::ReplicaHashes;
use crate::consensus::codec::Decoded;
use crate::consensus::integrity::startup_check;
use crate::consensus::types::{Entry, Payload, TypeConfig};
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
}

impl ApplyLoop {
    pub(crate) fn run(mut self) {
        while let Some(work) = self.inbox.next() {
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
                    let log = self.deferred.log().clone();
                    let result = self.guarded(|writer| {
                        let applied = writer.install_with_retries(image.path())?;
                        startup_check::close_gap(&log, &applied)?;
                        Ok(applied)
                    });
                    if let Ok(applied) = &result {
                        self.publish(applied);
                    }
                    drop(image);
                    let _ = reply.send(result);
                }
                Work::Retry(reply) => {
                    self.writer.retry();
                    self.catch_up();
                    let _ = reply.send(self.guarded(|writer| Ok(writer.applied())));
                }
                #[cfg(any(test, feature = "testing"))]
                Work::Panic => panic!("injected by a test"),
            }
        }
        if self.failure.get().is_none() {
            self.writer.finish();
        }
    }

    /// Applies entries up to a halted one and defers the rest. A void entry may end the halt.
    fn apply_or_defer(&mut self, mut entries: Vec<ToApply>) {
        for index in self.database.take_void_hints() {
            self.writer.void(index);
        }
        for (entry, _) in &entries {
            if let Some(index) = deferred::voided_by(entry) {
                self.writer.void(index);
            }
        }
        if !self.deferred.is_empty() {
            match self.database.halted() {
                Some(_) => return self.deferred.add(entries),
                None => self.catch_up(),
            }
        }
        if let Some(halted) = self.database.halted() {
            let before = entries.partition_point(|(e, _)| e.log_id.index < halted.index);
            self.deferred.add(entries.split_off(before));
        }
        if !entries.is_empty() {
            self.apply(entries);
        }
    }

    /// Applies an entry speculatively, and commits when Raft delivers it. Otherwise rolls back.
    fn apply_ahead(&mut self, entry: types::Entry) {
        let id = entry.log_id;
        if id.index != self.database.applied_index() + 1
            || self.database.halted().is_some()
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
        if let (Ok(Some(results)), Some((_, responder))) = (self.guarded(|_| result), committed) {
            self.applied.send_replace(id.index);
            if let Some(responder) = responder {
                responder.send(results);
            }
        }
    }

    /// Applies the deferred entries from the log.
    fn catch_up(&mut self) {
        while self.database.halted().is_none() && self.failure.get().is_none() {
            let from = self.writer.applied().index() + 1;
            match self.guarded_read(from) {
                Some(entries) if !entries.is_empty() => {
                    self.apply(entries.into_iter().map(|entry| (entry, None)).collect());
                }
                _ => return,
            }
        }
    }

    fn guarded_read(&mut self, from: u64) -> Option<Vec<types::Entry>> {
        let entries = self.deferred.next(from, self.transaction_entries);
        self.guarded(|_| entries).ok()
    }

    /// Runs `f` unless applying has failed, and records its error as the failure.
    fn guarded<T>(&mut self, f: impl FnOnce(&mut Writer) -> Result<T>) -> Result<T> {
        if let Some(e) = self.failure.get() {
            return Err(e);
        }
        let result = f(&mut self.writer);
        if let Err(e) = &result {
            tracing::error!(error = %e, "this node stops applying");
            self.failure.set(e.clone());
        }
        result
    }

    fn publish(&self, applied: &Applied) {
        if let Some(position) = applied.position {
            self.applied.send_replace(position.index);
        }
    }

    fn apply(&mut self, entries: Vec<ToApply>) {
        let mut responders = Vec::with_capacity(entries.len());
        let mut decoded = Vec::with_capacity(entries.len());
        for (entry, responder) in entries {
            let index = entry.log_id.index;
            observe(|| Observed::Applying(observed(&entry)));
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
                self.hashes.make(&self.database, index);
            }
        }
        self.commit(decoded, responders);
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

    fn commit(
        &mut self,
        entries: Vec<quorumlite_sqlite::Entry>,
        responders: Vec<Option<ApplyResponder<TypeConfig>>>,
    ) {
        let Some(first) = entries.first() else { return };
        let _span = tracing::info_span!("apply", index = first.position.index).entered();
        let result = self.guarded(|writer| {
            let results = writer.apply(entries)?;
            Ok((results, writer.applied()))
        });
        // On failure the responders are dropped: their callers learn that the node has stopped.
        if let Ok((results, applied)) = result {
            self.publish(&applied);
            for (responder, result) in responders.into_iter().zip(results) {
                if let Some(responder) = responder {
                    responder.send(result);
                }
            }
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
            Decoded::Void(index) => EntryKind::Void(index),
            Decoded::Clock(time) => EntryKind::ResetClock(time),
            Decoded::FeatureVersion(feature_version) => EntryKind::FeatureVersion(feature_version),
            Decoded::Engine(feature_version, engine) => {
                EntryKind::Engine { feature_version, engine }
            }
            Decoded::Load(step) => EntryKind::Load(step),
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
