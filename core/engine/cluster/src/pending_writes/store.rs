//! [`Store`]: the writes of an outbox on disk. All calls block.
//!
//! Each write has its own file, which appears atomically and never changes. Damage thus affects
//! one write, and a backup of a running application holds only complete ones. The files are
//! separate from the replica and the log, which a snapshot or a repair replaces.

use std::collections::{BTreeMap, BTreeSet};
use std::time::UNIX_EPOCH;

use prost::Message;
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::random::random_u64;
use quorumlite_sqlite::is_definition;
use quorumlite_system::EPOCH_LEN;
use quorumlite_system::proto::OutboxPosition;

use super::rejections::{Rejections, failed_dependency, unknown_dependency};
use crate::directory::outbox_files::{OutboxFiles, WriteState};
use crate::proto::{Footprint, OutboxRecord, Requirement};
use crate::replica::decided_writes::Outcome;

/// Holds the position before the first write of the newest epoch.
const EPOCH_FILE: &str = "epoch";
const TEMPORARY_FILE: &str = "new";
/// The size of a group of several writes, chosen for slow networks.
const GROUP_BYTES: usize = 128 << 10;

#[derive(Default)]
pub(super) struct Store {
    files: OutboxFiles,
    pending: BTreeMap<u64, Summary>,
    rejected: BTreeSet<u64>,
    /// The position of the last write since the store was opened.
    last: Option<OutboxPosition>,
}

/// What is in memory of a pending write.
struct Summary {
    database: String,
    footprint: Option<Footprint>,
    requires: Vec<Requirement>,
    replaces: u64,
    changes_schema: bool,
}

/// A write with the cluster's answer. Its record has the error, if it was rejected.
pub(crate) struct Answered {
    pub(crate) record: OutboxRecord,
    /// See `Receipt::changed_keys`.
    pub(crate) changed_keys: u64,
}

impl Store {
    /// Passes each pending write to `on_pending`.
    pub(super) fn open(
        files: OutboxFiles,
        mut on_pending: impl FnMut(&OutboxRecord),
    ) -> Result<Store> {
        let rejected = files.list(WriteState::Rejected)?.into_iter().collect();
        let mut store = Store { files, rejected, ..Store::default() };
        for id in store.files.list(WriteState::Pending)? {
            // A crash may have interrupted `settle`.
            if store.rejected.contains(&id) {
                store.files.remove(&WriteState::Pending.file(id))?;
                continue;
            }
            let record = store.read(id, WriteState::Pending)?;
            on_pending(&record);
            store.insert(&record);
        }
        Ok(store)
    }

    /// Gives `record` the next position of `device`, and stores it durably.
    pub(super) fn add(&mut self, device: u64, record: &mut OutboxRecord) -> Result<()> {
        // After an error the next write starts an epoch, so no position is used twice.
        let continues = |last: &OutboxPosition| {
            !last.sequence.is_multiple_of(EPOCH_LEN) && last.device == device
        };
        let last = match self.last.take().filter(continues) {
            Some(last) => last,
            None => self.begin_epoch(false)?,
        };
        let id = last.sequence + 1;
        record.position = Some(OutboxPosition { device, sequence: id, ..last });
        let name = WriteState::Pending.file(id);
        self.files
            .save(&name, TEMPORARY_FILE, record)
            .inspect_err(|_| _ = self.files.remove(&name))
            // The removal is not synced, so the write may be sent after a restart.
            .map_err(Error::after_changes)?;
        self.insert(record);
        self.last = record.position;
        Ok(())
    }

    /// The file of a pending write also stands for the dismissal of the one that it replaces, so
    /// that a crash cannot leave both. [`Store::remove`] deletes the other file first.
    fn insert(&mut self, record: &OutboxRecord) {
        self.pending.insert(record.id(), Summary::of(record));
        self.rejected.remove(&record.replaces);
    }

    /// Reserves the sequence numbers of a new epoch, and returns the position before them.
    fn begin_epoch(&self, new_outbox: bool) -> Result<OutboxPosition> {
        self.files.create_folder()?;
        let before: Option<OutboxPosition> = self.files.load(EPOCH_FILE)?;
        let reserved = before.map_or(0, |before| before.sequence + EPOCH_LEN);
        let used = self.last_pending().max(self.rejected.last().copied()).unwrap_or(0);
        let before = before.filter(|_| !new_outbox);
        // The clock puts the epochs of a restored directory after those of its original.
        let position = OutboxPosition {
            outbox: before.map_or_else(random_u64, |before| Ok(before.outbox))?,
            epoch_ms: before.map_or(0, |before| before.epoch_ms + 1).max(now_ms()),
            epoch_nonce: random_u64()?,
            sequence: reserved.max(used.next_multiple_of(EPOCH_LEN)),
            ..OutboxPosition::default()
        };
        self.files.save(EPOCH_FILE, TEMPORARY_FILE, &position)?;
        Ok(position)
    }

    pub(super) fn first_pending(&self) -> Option<u64> {
        self.pending.keys().next().copied()
    }

    pub(super) fn last_pending(&self) -> Option<u64> {
        self.pending.keys().next_back().copied()
    }

    /// The numbers of pending and of rejected writes.
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.pending.len(), self.rejected.len())
    }

    fn is_pending(&self, id: u64) -> bool {
        self.pending.contains_key(&id)
    }

    /// The IDs of the pending writes to `database`, oldest first.
    pub(super) fn pending_of(&self, database: &str) -> impl Iterator<Item = u64> {
        self.pending.iter().filter(move |(_, write)| write.database == database).map(|(id, _)| *id)
    }

    /// Whether a pending write changes the schema of `database`.
    pub(super) fn changes_schema(&self, database: &str) -> bool {
        self.pending.values().any(|write| write.changes_schema && write.database == database)
    }

    /// Only rejected writes have their rows.
    pub(super) fn list(&self, state: WriteState) -> Result<Vec<OutboxRecord>> {
        let read = |id: &u64| {
            let record = self.read(*id, state)?;
            let changes = record.changes.filter(|_| state == WriteState::Rejected);
            Ok(OutboxRecord { changes, footprint: None, ..record })
        };
        match state {
            WriteState::Pending => self.pending.keys().map(read).collect(),
            WriteState::Rejected => self.rejected.iter().map(read).collect(),
        }
    }

    /// At most `limit` of the oldest pending writes, all of one epoch and database. A damaged one
    /// is alone.
    pub(super) fn next_group(&self, limit: usize) -> Result<Vec<OutboxRecord>> {
        let epoch = |record: &OutboxRecord| record.position.map(|at| at.epoch_nonce);
        let mut group = Vec::new();
        let mut bytes = 0;
        for id in self.pending.keys().take(limit) {
            let record = self.read(*id, WriteState::Pending)?;
            bytes += record.encoded_len();
            let fits = bytes <= GROUP_BYTES && record.error.is_none();
            if group.first().is_some_and(|first| {
                !fits || epoch(first) != epoch(&record) || first.database != record.database
            }) {
                break;
            }
            group.push(record);
        }
        Ok(group)
    }

    /// Removes the `answered` writes, and the later ones that depend on a failure. Keeps those
    /// with an error as rejected. Passes the ID and the database of each to `on_removed`, and returns
    /// how many were rejected.
    pub(super) fn settle(
        &mut self,
        answered: Vec<Answered>,
        mut on_removed: impl FnMut(u64, &str),
    ) -> Result<usize> {
        let mut errors = answered.iter().filter_map(Answered::error);
        if errors.any(|error| error.code() == ErrorCode::OutboxMaybeApplied) {
            // Another copy of this directory may be in use, or have had a clock that was ahead.
            self.last = None;
            self.begin_epoch(true)?;
        }
        let before = self.rejected.len();
        // In this order, so that after a crash no write is pending without the cause of its failure.
        for (id, error) in self.failed_dependents(&answered).into_iter().rev() {
            let record = self.read(id, WriteState::Pending)?;
            self.remove(OutboxRecord { error: Some((&error).into()), ..record }, &mut on_removed)?;
        }
        for Answered { record, .. } in answered {
            self.remove(record, &mut on_removed)?;
        }
        self.files.sync()?;
        Ok(self.rejected.len() - before)
    }

    /// The pending writes after `answered`, which are all of one database, that must not be sent.
    /// Each has its error.
    fn failed_dependents(&self, answered: &[Answered]) -> Vec<(u64, Error)> {
        if InjectedBug::KeepDependentWrites.is_active() {
            return Vec::new();
        }
        let mut rejections = Rejections::default();
        // The writes that may have been applied in spite of their errors.
        let mut unknown = BTreeSet::new();
        for write in answered {
            let id = write.record.id();
            let error = write.error();
            let applied = Outcome::Applied { changed_keys: write.changed_keys };
            let outcome = if error.is_some() { Outcome::Rejected } else { applied };
            let footprint = self.pending.get(&id).and_then(|write| write.footprint.as_ref());
            rejections.add(id, footprint, outcome, error.as_ref());
            if error
                .is_some_and(|it| it.maybe_applied() || it.code() == ErrorCode::OutboxMaybeApplied)
            {
                unknown.insert(id);
            }
        }
        let mut failed = Vec::new();
        let last = answered.last().and_then(|last| self.pending.get_key_value(&last.record.id()));
        let Some((last, Summary { database, .. })) = last.filter(|_| !rejections.is_empty()) else {
            return failed;
        };
        for (id, write) in self.pending.range(last + 1..).filter(|it| it.1.database == *database) {
            let footprint = write.footprint.as_ref();
            let Some(cause) = rejections.cause(footprint, &write.requires) else { continue };
            rejections.add(*id, footprint, Outcome::Rejected, None);
            if unknown.contains(&cause) {
                unknown.insert(*id);
                failed.push((*id, unknown_dependency(cause)));
            } else {
                failed.push((*id, failed_dependency(cause)));
            }
        }
        failed
    }

    fn remove(&mut self, record: OutboxRecord, on_removed: impl FnOnce(u64, &str)) -> Result<()> {
        let id = record.id();
        if let Some(replaced) = self.pending.get(&id).map(|it| it.replaces).filter(|id| *id != 0) {
            self.files.remove(&WriteState::Rejected.file(replaced))?;
            self.files.sync()?;
        }
        if record.error.is_some() {
            let record = OutboxRecord { rejected_at_ms: now_ms(), ..record };
            self.files.save(&WriteState::Rejected.file(id), TEMPORARY_FILE, &record)?;
            self.rejected.insert(id);
        }
        self.files.remove(&WriteState::Pending.file(id))?;
        if let Some(write) = self.pending.remove(&id) {
            on_removed(id, &write.database);
        }
        Ok(())
    }

    pub(super) fn dismiss(&mut self, id: u64) -> Result<()> {
        if self.is_pending(id) {
            let message = format!("write {id} is pending: only a rejected write can be dismissed");
            return Err(Error::invalid(message));
        }
        if self.rejected.contains(&id) {
            self.files.remove(&WriteState::Rejected.file(id))?;
            self.rejected.remove(&id);
            self.files.sync()?;
        }
        Ok(())
    }

    /// # Errors
    /// `CONFIG_INVALID` if no rejected write has this ID; the write's own if its file is damaged.
    pub(super) fn read_rejected(&self, id: u64) -> Result<OutboxRecord> {
        if !self.rejected.contains(&id) {
            return Err(Error::invalid(format!(
                "write {id} is not rejected: rejected() lists those"
            )));
        }
        let record = self.read(id, WriteState::Rejected)?;
        match record.error {
            Some(damage) if record.statements.is_empty() => Err(damage.into()),
            _ => Ok(record),
        }
    }

    /// A damaged or missing file gives a record with an error and no statements.
    pub(super) fn read(&self, id: u64, state: WriteState) -> Result<OutboxRecord> {
        let record = self.files.load(&state.file(id))?;
        Ok(record.filter(|record: &OutboxRecord| record.id() == id).unwrap_or_else(|| {
            let message = "the file of this write is damaged, so its statements are lost";
            let error = Error::new(ErrorCode::CorruptionDirectory, message).after_changes();
            let position = Some(OutboxPosition { sequence: id, ..OutboxPosition::default() });
            OutboxRecord { position, error: Some((&error).into()), ..OutboxRecord::default() }
        }))
    }
}

impl Summary {
    fn of(record: &OutboxRecord) -> Summary {
        Summary {
            database: record.database.clone(),
            footprint: record.footprint.clone(),
            requires: record.requires.clone(),
            replaces: record.replaces,
            changes_schema: record.changes_schema(),
        }
    }
}

impl Answered {
    fn error(&self) -> Option<Error> {
        self.record.error.clone().map(Error::from)
    }
}

impl OutboxRecord {
    /// The write's sequence number.
    pub fn id(&self) -> u64 {
        self.position.map_or(0, |position| position.sequence)
    }

    /// When the write was added, in milliseconds since 1970. It is 0 for one of version 0.3.
    pub fn added_at_ms(&self) -> u64 {
        let of_steps = self.steps.iter().map(|step| step.timestamp_us).max();
        let time_us = self.clock.map(|clock| clock.timestamp_us).or(of_steps).unwrap_or(0);
        (time_us / 1000).max(0).cast_unsigned()
    }

    pub(super) fn changes_schema(&self) -> bool {
        self.statements.iter().any(|statement| is_definition(&statement.sql))
    }
}

/// Milliseconds since 1970.
fn now_ms() -> u64 {
    env::wall_clock().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}
