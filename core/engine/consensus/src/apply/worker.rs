//! [`ApplyLoop`]: the apply thread. It gives each entry to the files first, and then to the system
//! database, so the applied index of the latter holds for both.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quorumlite_base::env::simulation::{self, Observed, Stage, observe};
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_system::{
    Applied, CommandResult, Database, EntryKind, Writer, is_disk_full, no_space,
};
use tokio::sync::{mpsc, watch};

use super::deferred::Deferred;
use super::pages::PageApplier;
use super::queue::{ApplyFailure, ReadyImage, ToApply, Work};
use crate::codec;
use crate::integrity::startup_check;
use crate::types::{self, Entry, Payload};

/// No further entries join a batch of this many, or of this many bytes.
const BATCH_ENTRIES: usize = 512;
const BATCH_BYTES: usize = 8 << 20;
/// How often work that has run out of disk space is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// While space is plentiful, it is measured after this many bytes of entries or this much time.
const MEASURE_BYTES: usize = 256 << 10;
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);

/// The state of the apply thread.
pub(crate) struct ApplyLoop {
    pub(crate) writer: Writer,
    pub(crate) database: Database,
    pub(crate) pages: PageApplier,
    pub(crate) queue: mpsc::Receiver<Work>,
    pub(crate) applied: watch::Sender<u64>,
    pub(crate) failure: ApplyFailure,
    pub(crate) is_closing: Arc<AtomicBool>,
    pub(crate) deferred: Deferred,
    pub(crate) progress: Progress,
}

#[derive(Default)]
pub(crate) struct Progress {
    /// When to apply again after the disk was full.
    retry_at: Option<Instant>,
    /// The index of the last installed image. Raft may still deliver the entries up to it.
    image_index: Option<u64>,
    measured_at: Option<Instant>,
    unmeasured_bytes: usize,
}

impl ApplyLoop {
    pub(crate) fn run(&mut self) {
        self.measure_space();
        let mut next = None;
        while let Some(work) = next.take().or_else(|| self.next_work()) {
            match work {
                Work::Apply(entries) => next = self.apply_queued(entries),
                Work::WriteLog => self.deferred.log.write_queued(),
                Work::State(reply) => {
                    _ = reply.send(self.guarded(Ok(self.writer.applied().clone())))
                }
                Work::Install(image, reply) => {
                    let installed = self.install_for_raft(image);
                    _ = reply.send(self.guarded(installed));
                }
                Work::TakePages(image, reply) => {
                    let installed = self.install(&image);
                    drop(image);
                    _ = reply.send(installed);
                }
                Work::ApplySelected(entries, reply) => _ = reply.send(self.apply_selected(entries)),
                Work::Run(function) => function(),
                Work::Resume => {}
                #[cfg(any(test, feature = "testing"))]
                Work::Panic => panic!("injected by a test"),
            }
            self.catch_up();
        }
        self.pages.store.close();
    }

    /// Returns `None` when the queue is closed.
    fn next_work(&mut self) -> Option<Work> {
        match self.progress.retry_at.filter(|_| !self.deferred.is_empty()) {
            Some(at) => {
                let at = at.max(env::now() + RETRY_INTERVAL / 10);
                env::park_until(self.queue.recv(), Some(at), || false).unwrap_or(Some(Work::Resume))
            }
            None => self.queue.blocking_recv(),
        }
    }

    /// Applies `entries` together with those that follow in the queue. Returns any other work that
    /// it has taken from there.
    fn apply_queued(&mut self, mut entries: Vec<ToApply>) -> Option<Work> {
        let mut bytes = size_of_all(&entries);
        let mut other = None;
        while other.is_none() && entries.len() < BATCH_ENTRIES && bytes < BATCH_BYTES {
            match self.queue.try_recv() {
                Ok(Work::Apply(more)) => {
                    bytes += size_of_all(&more);
                    entries.extend(more);
                }
                Ok(work) => other = Some(work),
                Err(_) => break,
            }
        }
        for (entry, _) in &entries {
            observe(|| Observed::Applying(observed(entry)));
            if InjectedBug::LeakEntries.is_active() {
                std::mem::forget(entry.clone());
            }
        }
        let installed = self.progress.image_index;
        let skipped = entries.partition_point(|(entry, _)| Some(entry.log_id.index) <= installed);
        answer(entries.drain(..skipped), []);
        self.apply_or_defer(entries);
        other
    }

    fn apply_or_defer(&mut self, entries: Vec<ToApply>) {
        match entries.last().filter(|_| !self.deferred.is_empty() || self.is_paused()) {
            Some((last, _)) => {
                self.deferred.extend(last.log_id.index);
                answer(entries, []);
            }
            None => self.apply(entries),
        }
    }

    fn is_paused(&self) -> bool {
        self.progress.retry_at.is_some_and(|at| env::now() < at)
            || self.database.health().check_sound().is_err()
    }

    /// Applies the deferred entries from the log, unless applying is still paused.
    fn catch_up(&mut self) {
        while !self.deferred.is_empty() && self.failure.get().is_none() && !self.is_paused() {
            let entries =
                self.deferred.next(self.writer.applied().position.map_or(0, |at| at.index + 1));
            match self.guarded(entries) {
                Ok(entries) if !entries.is_empty() => self.apply(entries),
                _ => return,
            }
        }
    }

    /// After a failure the responders are dropped, and so learn that the node has stopped.
    fn apply(&mut self, mut entries: Vec<ToApply>) {
        let Ok(decoded) = self.guarded(decode_first(&entries)) else { return };
        let later = entries.split_off(decoded.len());
        self.apply_decoded(entries, decoded);
        if !later.is_empty() {
            self.apply_or_defer(later);
        }
    }

    fn apply_decoded(&mut self, mut entries: Vec<ToApply>, decoded: Vec<quorumlite_system::Entry>) {
        let Some(last) = decoded.last().map(|last| last.position.index) else { return };
        simulation::delay(Stage::Apply);
        #[cfg(any(test, feature = "testing"))]
        self.database.wait_while_paused();
        self.measure_space_if_due();
        if !self.pages.has_space(&decoded, self.database.usage().is_low()) {
            // The WAL can be reused between smaller batches.
            if entries.len() > 1 {
                drop(decoded);
                let later = entries.split_off(entries.len() / 2);
                self.apply(entries);
                return self.apply_or_defer(later);
            }
            self.pause(&no_space("the WAL cannot grow"), last);
            return answer(entries, []);
        }
        let changed = self.pages.apply(&decoded);
        let watches = self.pages.take_watches(&decoded);
        let is_awaited_elsewhere = watches.len() < decoded.len();
        simulation::delay(Stage::Publish);
        let mut results = Vec::with_capacity(decoded.len());
        let applied = (decoded.into_iter())
            .try_for_each(|entry| self.writer.apply(entry).map(|result| results.push(result)));
        match applied {
            Ok(()) if self.progress.retry_at.take().is_none() => {}
            Ok(()) => self.database.health().update(|condition| condition.full_at = None),
            Err(error) if self.is_recoverable(&error) => self.pause(&error, last),
            failed => return drop(self.guarded(failed)),
        }
        self.progress.unmeasured_bytes += size_of_all(&entries);
        self.measure_space_if_due();
        env::run_woken(|| {
            for (watch, index) in watches {
                _ = watch.send(index);
            }
            self.applied.send_replace(self.writer.applied().index());
            if is_awaited_elsewhere {
                self.pages.awaited_elsewhere.notify_one();
            }
            answer(entries, results);
        });
        self.limit_wals(&changed);
    }

    /// No log could repeat these `entries`, so the files are durable before the system database has
    /// them.
    fn apply_selected(&mut self, mut entries: Vec<quorumlite_system::Entry>) -> Result<Applied> {
        self.guarded(Ok(()))?;
        self.database.health().check_sound()?;
        entries.retain(|entry| entry.position.index > self.writer.applied().index());
        self.measure_space_if_due();
        if !self.pages.has_space(&entries, self.database.usage().is_low()) {
            return Err(no_space("the WAL cannot grow"));
        }
        let changed = self.pages.apply(&entries);
        self.pages.store.sync();
        match entries.into_iter().try_for_each(|entry| self.writer.apply(entry).map(drop)) {
            Err(error) if self.is_recoverable(&error) => return Err(error),
            applied => self.guarded(applied)?,
        }
        // After a crash, only the catalog says which databases exist.
        let mut changes = changed.iter().flat_map(|(_, changes)| changes);
        if changes.any(|change| change.result().is_independent()) {
            // The periodic flush tries again, and a lasting fault stops the node.
            _ = self.database.flush();
        }
        self.applied.send_replace(self.writer.applied().index());
        self.limit_wals(&changed);
        Ok(self.writer.applied().clone())
    }

    fn limit_wals(&self, changed: &[quorumlite_pages::store::Entry]) {
        let names = changed.iter().filter_map(|(_, changes)| Some(&changes.first()?.database));
        for name in names.collect::<BTreeSet<_>>() {
            self.pages.store.wals().limit(name);
        }
    }

    fn is_recoverable(&self, error: &Error) -> bool {
        let is_pause = is_disk_full(error) || error.code() == ErrorCode::ReplicaDamaged;
        is_pause && self.database.failure().is_none()
    }

    /// Defers the entries up to `last` after `error`.
    fn pause(&mut self, error: &Error, last: u64) {
        self.deferred.extend(last);
        if is_disk_full(error) {
            if self.progress.retry_at.replace(env::now() + RETRY_INTERVAL).is_none() {
                tracing::warn!("the disk is full, so this node has paused: free disk space");
            }
            let next = self.writer.applied().index() + 1;
            self.database.health().update(|condition| condition.full_at = Some(next));
        }
    }

    /// This precedes the answers, so that a caller's next write is checked against the effect of
    /// its last.
    fn measure_space_if_due(&mut self) {
        let Progress { measured_at, unmeasured_bytes, .. } = self.progress;
        if unmeasured_bytes >= MEASURE_BYTES
            || measured_at.is_none_or(|at| env::since(at) >= MEASURE_INTERVAL)
            || self.database.usage().is_low()
        {
            self.measure_space();
        }
    }

    fn measure_space(&mut self) {
        self.progress.measured_at = Some(env::now());
        self.progress.unmeasured_bytes = 0;
        self.database.set_size(self.pages.store.bytes());
        if self.database.measure_disk().needs_ballast() {
            self.database.space_task().notify_one();
        }
    }

    /// Raft cannot continue without the snapshot, so this waits for space.
    fn install_for_raft(&mut self, image: ReadyImage) -> Result<Applied> {
        loop {
            match self.install(&image) {
                Err(e) if self.is_recoverable(&e) && !self.is_closing.load(Ordering::Relaxed) => {
                    env::block_for(RETRY_INTERVAL);
                }
                installed => return installed,
            }
        }
    }

    fn install(&mut self, image: &ReadyImage) -> Result<Applied> {
        self.guarded(Ok(()))?;
        let reset = |catalog, index| self.pages.reset(catalog, index);
        let applied = match self.writer.install(image.path(), reset) {
            // The old database is still in use.
            Err(error) if self.database.failure().is_none() => return Err(error),
            installed => self.guarded(installed)?,
        };
        self.guarded(startup_check::close_gap(&self.deferred.log, &applied))?;
        self.progress = Progress { image_index: Some(applied.index()), ..Progress::default() };
        self.measure_space();
        self.applied.send_replace(self.writer.applied().index());
        Ok(applied)
    }

    /// Passes `result` on unless applying has failed, and records its error as the failure.
    fn guarded<T>(&self, result: Result<T>) -> Result<T> {
        self.failure.get().map_or(Ok(()), Err)?;
        result.inspect_err(|error| {
            tracing::error!(%error, "this node has stopped applying the log");
            self.failure.set(error.clone());
        })
    }
}

/// Decodes as many of `entries` as make a batch. Compressed ones are far larger in memory.
fn decode_first(entries: &[ToApply]) -> Result<Vec<quorumlite_system::Entry>> {
    let mut decoded = Vec::with_capacity(entries.len());
    let mut bytes = 0;
    for (entry, _) in entries {
        if bytes >= BATCH_BYTES {
            break;
        }
        let entry = codec::decode_entry(entry)?;
        if let EntryKind::Commits(commits) = &entry.kind {
            bytes += commits.changes.iter().map(|change| change.delta.len()).sum::<usize>();
        }
        decoded.push(entry);
    }
    Ok(decoded)
}

/// Answers the proposers of `entries`. The later ones may get no result.
fn answer(
    entries: impl IntoIterator<Item = ToApply>,
    results: impl IntoIterator<Item = Option<CommandResult>>,
) {
    let mut results = results.into_iter();
    for (_, responder) in entries {
        let result = results.next().flatten();
        for (responder, result) in responder.into_iter().zip([result]) {
            responder.send(result);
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

/// The entry as reported to the simulator.
pub(crate) fn observed(entry: &Entry) -> simulation::Entry {
    let checksum = crc32c::crc32c(&codec::payload_to_bytes(&entry.payload));
    simulation::Entry { index: entry.log_id.index, term: types::term_of(&entry.log_id), checksum }
}
