//! [`Writer`]: applies log entries to the database, exactly once and the same on every node.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ffi::c_int;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use quorumlite_base::env::simulation::simulator;
use quorumlite_base::error::{Error, ErrorKind, Result};
use rusqlite::Connection;

use crate::apply::command::{Outcome, Verdict};
use crate::apply::entry::{Entry, EntryKind};
use crate::apply::locked;
use crate::exec::leases::Lease;
use crate::exec::tokens;
use crate::feature_versions;
use crate::feature_versions::FeatureVersions;
use crate::feeds::capture::Capture;
use crate::policy::analyze;
use crate::runtime::internal;
use crate::runtime::internal::node_error;
use crate::speculative::write_history::WriteHistory;
use crate::state::dedup::DedupTable;
use crate::state::meta::{Applied, Owner};
use crate::state::record::{CommandResult, result_dropped, size_of_rows};
use crate::state::settings::Switches;
use crate::state::storage_pragmas::auto_vacuum;
use crate::state::{catalog, meta, outboxes, settings};
use crate::storage::database::Shared;
use crate::storage::integrity::IntegrityCache;
use crate::vfs::disk_full;
use crate::vfs::file_lock::FileLock;
use crate::watchdog::commit_guard::RolledBack;
use crate::watchdog::crash_marker::CrashMarker;

/// The only writer of the database.
///
/// After a full disk or damage it rolls back and can be called again. After any other local failure
/// it refuses all calls, and uncommitted entries are applied from the log after a restart.
pub struct Writer {
    pub(crate) shared: Arc<Shared>,
    /// None only when reopening after an install failed.
    pub(crate) conn: Option<Connection>,
    pub(crate) dedup: DedupTable,
    pub(crate) capture: Capture,
    /// The names of the tokens that may have changed since the last commit.
    pub(crate) changed_tokens: Vec<String>,
    /// The same for locks, each with the holders that claimed it.
    pub(crate) changed_locks: BTreeSet<(String, i64)>,
    pub applied: Applied,
    /// Cached statistics or full-text options may differ from the file, so the next command reloads
    /// the schema.
    pub(crate) stale_statistics: bool,
    /// The open transaction may have changed the statistics, which speculative connections cannot
    /// detect.
    pub(crate) new_statistics: bool,
    /// There may be virtual tables. They flush pending writes at each savepoint, so every command
    /// needs one.
    pub virtual_tables: bool,
    /// There may be foreign keys.
    pub references: bool,
    /// A statement, trigger or view may call `changes()`.
    pub(crate) uses_changes: bool,
    /// The number of coming transactions in which every command gets a savepoint, as failures come
    /// in groups.
    pub(crate) savepoint_countdown: u32,
    /// The step budget of one command. It may come from a rolled-back setting while
    /// `stale_settings` is set.
    pub(crate) budget: u64,
    pub(crate) stale_settings: bool,
    pub(crate) switches: Switches,
    /// Chunks of a large transaction are stored. Loaded with the settings.
    pub(crate) has_chunks: bool,
    pub mark: CrashMarker,
    pub(crate) pause: PauseState,
    /// Unapplied entries that a later committed entry voids.
    pub voids: BTreeSet<u64>,
    /// The digests that unapplied entries must produce, by index.
    pub(crate) expected: BTreeMap<u64, u64>,
    /// The ID of the data directory, if stored.
    pub owner: Option<Owner>,
    /// The feature versions that this build supports.
    pub feature_versions: FeatureVersions,
    pub(crate) integrity_cache: IntegrityCache,
    /// Declared last, so that it is dropped after the connection.
    pub lock: Arc<FileLock>,
}

#[derive(Default)]
pub(crate) struct PauseState {
    /// By log index, the results that a failed call had already committed.
    pub committed: BTreeMap<u64, Vec<CommandResult>>,
    /// The time of the last measurement, and the connection's count of written pages then.
    pub measured: Option<(Instant, c_int)>,
}

/// The maximum bytes of result rows buffered until the commit. Further commands get
/// `RESULT_DROPPED`.
const MAX_BUFFERED_BYTES: usize = if cfg!(test) { 40 << 20 } else { 256 << 20 };

/// The [`Writer::savepoint_countdown`] after a failure. Few in tests, which are full of failures.
const SAVEPOINT_TRANSACTIONS: u32 = if cfg!(test) { 1 } else { 16 };

/// The outcome of one attempt at a transaction.
enum Attempt {
    Committed(Vec<Vec<CommandResult>>),
    /// A command rolled back the whole transaction (`INSERT OR ROLLBACK`).
    RolledBack {
        entry: usize,
        slot: usize,
        verdict: Verdict,
    },
    /// A command failed without a savepoint. The transaction is still open.
    Unprotected,
    /// One of its entries was voided meanwhile.
    Voided,
    /// The entry was applied early and Raft did not commit it. The transaction is still open.
    Uncommitted,
}

/// Reports whether Raft has committed a transaction's entries. Called before COMMIT, possibly more
/// than once.
pub(crate) type IsCommitted<'a> = &'a mut dyn FnMut() -> bool;

/// The commands known to roll back the transaction, by entry and slot.
type Verdicts = HashMap<(usize, usize), Verdict>;

impl Writer {
    /// The applied state.
    pub fn applied(&self) -> Applied {
        self.applied.clone()
    }

    /// The databases that are replicated as pages.
    ///
    /// # Errors
    /// The replica cannot be read.
    pub fn catalog(&self) -> Result<crate::Catalog> {
        catalog::load(connection(&self.conn)?)
    }

    /// The ID of the data directory, if stored.
    pub fn owner(&self) -> Option<Owner> {
        self.owner
    }

    /// Stores the ID of the data directory. It becomes durable with the next entry or barrier.
    ///
    /// # Errors
    /// This node must stop.
    pub fn set_owner(&mut self, owner: Owner) -> Result<()> {
        self.shared.check()?;
        let shared = self.shared.clone();
        let _write = shared.write_lock.lock();
        meta::store_owner(connection(&self.conn)?, owner).map_err(|e| shared.fail(e))?;
        self.owner = Some(owner);
        Ok(())
    }

    /// Releases another cluster's locks before a new cluster starts from this database. Also
    /// revokes its tokens, as some may have been revoked after the backup.
    pub fn clear_locks_and_tokens(&mut self) -> Result<()> {
        let _write = self.shared.write_lock.lock();
        tokens::revoke_all(connection(&self.conn)?)?;
        crate::exec::leases::release_all(connection(&self.conn)?)
    }

    /// Applies `entries`, which must follow the applied index in ascending order, usually in one
    /// transaction. Returns one list of results per entry, empty if it has no commands.
    ///
    /// # Errors
    /// A prefix of `entries` may have been committed. The node must stop if `Database::failure` is
    /// set; otherwise the rest can be applied later.
    pub fn apply(&mut self, entries: Vec<Entry>) -> Result<Vec<Vec<CommandResult>>> {
        self.shared.check()?;
        self.check_feature_versions(&entries).map_err(|e| self.shared.fail(e))?;
        self.mark.unseal().map_err(|e| self.shared.fail(e))?;
        self.apply_all(&entries).map_err(|e| self.failed(e))
    }

    /// As [`Writer::apply`], for an entry of commands that Raft is about to commit. Returns `None`
    /// and changes nothing if Raft does not commit it.
    ///
    /// # Errors
    /// As [`Writer::apply`].
    pub fn apply_ahead(
        &mut self,
        entry: Entry,
        is_committed: IsCommitted<'_>,
    ) -> Result<Option<Vec<CommandResult>>> {
        if self.shared.digests.is_foreign(&self.applied) {
            return Ok(None);
        }
        let entries = [entry];
        self.shared.check()?;
        self.check_feature_versions(&entries).map_err(|e| self.shared.fail(e))?;
        self.mark.unseal().map_err(|e| self.shared.fail(e))?;
        Ok(self.apply_if(&entries, is_committed).map_err(|e| self.failed(e))?.pop())
    }

    fn failed(&mut self, error: Error) -> Error {
        if self.recover_from(&error) {
            return error;
        }
        // A skipped backlog is no failure, even if the pause has already ended.
        if error.code() == "BUSY_IMAGE" && self.roll_back().is_ok() {
            self.mark.ended(self.applied.index());
            self.mark.clear();
            return error;
        }
        let cause = self.shared.fail_in_files(error);
        self.mark.failed(&cause);
        cause
    }

    /// Sets the supported feature versions. A database without commands is compatible with any.
    ///
    /// # Errors
    /// As [`FeatureVersions::check`], if the database's version is unsupported.
    pub fn support(&mut self, feature_versions: FeatureVersions) -> Result<()> {
        self.feature_versions = feature_versions;
        self.check_content(&self.applied)
    }

    /// # Errors
    /// As [`FeatureVersions::check`], if this build cannot continue from `applied`.
    pub(crate) fn check_content(&self, applied: &Applied) -> Result<()> {
        match applied.has_feature_version() {
            true => self.feature_versions.check(applied.feature_version()),
            false => Ok(()),
        }
    }

    /// Checks the feature versions of all `entries` before any of them is applied.
    fn check_feature_versions(&self, entries: &[Entry]) -> Result<()> {
        let mut feature_version = self.applied.feature_version();
        for entry in entries {
            match &entry.kind {
                EntryKind::FeatureVersion(raised)
                | EntryKind::Engine { feature_version: raised, .. } => {
                    // Two successive leaders may both have raised it.
                    feature_version = feature_version.max(*raised);
                    self.feature_versions.check(feature_version)?;
                }
                EntryKind::Commands { commands, .. } if !commands.is_empty() => {
                    self.feature_versions.check(feature_version)?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Skips the commands of entry `index` if they are not yet applied.
    pub fn void(&mut self, index: u64) {
        if index > self.applied.index() {
            self.voids.insert(index);
            self.publish_halted();
        }
    }

    /// Allows one more attempt at the halted entry.
    pub fn retry(&mut self) {
        self.mark.retry();
        self.publish_halted();
    }

    /// Clears the crash marker when the node closes.
    pub fn finish(&mut self) {
        self.mark.clear();
    }

    /// Publishes the entry that is halted because it crashed the process.
    pub(crate) fn publish_halted(&mut self) {
        self.mark.ended(self.applied.index());
        let halted = self.mark.halted().filter(|h| !self.voids.contains(&h.index));
        self.shared.publish_halted(halted);
    }

    /// Loads the settings and passes them to the readers. No transaction may be open.
    pub(crate) fn publish_settings(&mut self) -> Result<()> {
        self.load_settings()?;
        self.stale_settings = false;
        self.shared.readers.set_switches(self.switches);
        self.shared.update_checkpoint_hints(connection(&self.conn)?)
    }

    /// Loads the settings that the connection sees and applies the switches.
    pub(crate) fn load_settings(&mut self) -> Result<()> {
        let conn = connection(&self.conn)?;
        self.budget = settings::write_steps(conn)?;
        self.has_chunks = locked::has_chunks(conn)?;
        self.switches = settings::switches(conn)?;
        self.switches.apply_to(conn)
    }

    /// Applies `entries`, none of which replaces the file.
    pub(crate) fn apply_entries(&mut self, entries: &[Entry]) -> Result<Vec<Vec<CommandResult>>> {
        self.apply_if(entries, &mut || true)
    }

    fn apply_if(
        &mut self,
        entries: &[Entry],
        is_committed: IsCommitted<'_>,
    ) -> Result<Vec<Vec<CommandResult>>> {
        let shared = self.shared.clone();
        shared.bound_wal(connection(&self.conn)?)?;
        let mut write = shared.write_lock.lock();
        let mut results = Vec::with_capacity(entries.len());
        let mut verdicts = Verdicts::new();
        _ = disk_full::take();
        let mut range = 0..entries.len();
        while !range.is_empty() {
            if entries.get(range.start).is_some_and(|e| self.mark.is_suspect(e.position.index)) {
                range.end = range.start + 1;
            }
            let attempt =
                self.await_digests(&entries[range.clone()], &mut write).and_then(|ready| {
                    range.end = range.start + ready;
                    self.transaction(entries, range.clone(), &verdicts, is_committed)
                });
            let attempt = match attempt {
                Ok(committed @ Attempt::Committed(_)) => Ok(committed),
                other => match self.shared.watchdog.rolled_back() {
                    RolledBack::Normally => other,
                    RolledBack::Voided => Ok(Attempt::Voided),
                    RolledBack::Abandoned => Err(Error::closed()),
                },
            };
            match attempt {
                Ok(Attempt::Committed(more)) => {
                    results.extend(more);
                    range = range.end..entries.len();
                }
                Ok(Attempt::RolledBack { entry, slot, verdict }) => {
                    // With savepoints, the next failure may not roll back earlier commands.
                    self.savepoint_countdown = SAVEPOINT_TRANSACTIONS;
                    // The next attempt skips the command or runs it cold, so results do not depend
                    // on the number of attempts. An entry stays in one transaction; earlier entries
                    // commit first, so that they are not repeated again.
                    self.dedup.rolled_back();
                    let before = verdicts.remove(&(entry, slot));
                    verdicts.insert((entry, slot), verdict.after(before));
                    self.check_statistics(entries.get(range.clone()).unwrap_or_default())?;
                    if entry > range.start {
                        range.end = entry;
                    }
                }
                Ok(Attempt::Voided) => self.roll_back()?,
                Ok(Attempt::Uncommitted) => {
                    self.roll_back()?;
                    self.mark.ended(self.applied.index());
                    self.mark.clear();
                    break;
                }
                Ok(Attempt::Unprotected) => {
                    self.dedup.rolled_back();
                    internal::run(connection(&self.conn)?, "ROLLBACK")?;
                    self.savepoint_countdown = SAVEPOINT_TRANSACTIONS;
                    self.check_statistics(entries.get(range.clone()).unwrap_or_default())?;
                }
                Err(error) => {
                    self.dedup.rolled_back();
                    let conn = connection(&self.conn)?;
                    if !conn.is_autocommit()
                        && let Err(e) = internal::run(conn, "ROLLBACK")
                    {
                        tracing::warn!(error = %e, "rolling back after a failure failed too");
                    }
                    let indexes = entries.iter().map(|entry| entry.position.index);
                    self.pause.committed = indexes.zip(results).collect();
                    return disk_full::take().and(Err(error));
                }
            }
        }
        Ok(results)
    }

    /// Rolls back the open transaction and invalidates the connection's caches.
    pub(crate) fn roll_back(&mut self) -> Result<()> {
        self.dedup.rolled_back();
        let conn = connection(&self.conn)?;
        if !conn.is_autocommit() {
            // An R*Tree keeps a statement active, which keeps the interrupt pending.
            internal::reset_statements(conn);
            internal::run(conn, "ROLLBACK")?;
        }
        (self.stale_statistics, self.stale_settings) = (true, true);
        Ok(())
    }

    /// Invalidates cached statistics after `entries` were rolled back.
    fn check_statistics(&mut self, entries: &[Entry]) -> Result<()> {
        // See `Writer::command`.
        self.stale_statistics |= self.virtual_tables;
        // Storing, replaying or dropping chunks may have changed the schema.
        self.stale_statistics |= self.stale_settings;
        let conn = connection(&self.conn)?;
        for command in entries.iter().flat_map(Entry::commands) {
            self.stale_statistics |= analyze::may_have_changed(conn, &command.statements, true)?;
        }
        Ok(())
    }

    fn transaction(
        &mut self,
        entries: &[Entry],
        range: std::ops::Range<usize>,
        verdicts: &Verdicts,
        is_committed: IsCommitted<'_>,
    ) -> Result<Attempt> {
        let mut applied = self.applied.clone();
        let mut results = Vec::with_capacity(range.len());
        let mut buffered = 0;
        let mut digests = Vec::with_capacity(range.len());
        if let Some([first, .., last] | [first @ last]) = entries.get(range.clone()) {
            let (first, last) = (first.position.index, last.position.index);
            self.mark.begin(first, last);
            self.voids.extend(self.shared.watchdog.begin(connection(&self.conn)?, first..=last));
        }
        internal::run(connection(&self.conn)?, "BEGIN IMMEDIATE")?;
        self.capture.begin_transaction();
        if std::mem::take(&mut self.stale_settings) {
            self.load_settings()?;
        }
        for i in range {
            let Some(entry) = entries.get(i) else { break };
            let at = entry.position;
            if applied.position.is_some_and(|last| at.index <= last.index) {
                return Err(node_error(
                    "APPLY_OUT_OF_ORDER",
                    format!("entry {} came after {} was applied", at.index, applied.index()),
                ));
            }
            if !results.is_empty() && self.shared.health.get().skips_backlog {
                return Err(Error::new(ErrorKind::Busy, "BUSY_IMAGE", "waiting for pages"));
            }
            let mut entry_results = Vec::new();
            let voided = self.voids.contains(&at.index).then(|| Verdict::Fails(voided()));
            if voided.is_some() {
                applied.voided.push(at.index);
            }
            match &entry.kind {
                EntryKind::Blank => {}
                EntryKind::Membership(bytes) => {
                    applied.membership = Some((Some(at), bytes.clone()));
                }
                EntryKind::Commands { timestamp_us, commands } => {
                    if *timestamp_us > applied.timestamp_us {
                        applied.timestamp_us = *timestamp_us;
                        self.shared.timestamp_term.store(at.term, Ordering::Relaxed);
                    }
                    entry_results.reserve(commands.len());
                    let statements = commands.iter().flat_map(|command| command.statements.iter());
                    self.shared.written.lock().note(at.index, statements);
                    for (slot, command) in commands.iter().enumerate() {
                        let verdict = voided.as_ref().or_else(|| verdicts.get(&(i, slot)));
                        let now = feature_versions::time_at(
                            applied.feature_version(),
                            applied.timestamp_us,
                        );
                        self.mark.command(Some(at.index));
                        if let Some(simulator) = simulator() {
                            simulator.apply();
                        }
                        let outcome =
                            self.command((at.index, slot), now, command, verdict, &mut applied)?;
                        self.mark.command(None);
                        match outcome {
                            // The cause of the error is visible once this entry is applied. A
                            // stored result already has its own index.
                            Outcome::Done(Err(error)) if error.index().is_none() => {
                                entry_results.push(Err(error.with_index(at.index)));
                            }
                            Outcome::Done(result) => {
                                let size =
                                    result.as_ref().map_or(0, |results| size_of_rows(results));
                                // Results without rows are never dropped.
                                let is_kept = size == 0 || buffered + size <= MAX_BUFFERED_BYTES;
                                buffered += if is_kept { size } else { 0 };
                                entry_results.push(if is_kept {
                                    result
                                } else {
                                    Err(result_dropped(at.index))
                                });
                            }
                            Outcome::RolledBack(verdict) => {
                                // After corruption, SQLite rejects writes until a rollback.
                                let conn = connection(&self.conn)?;
                                if !conn.is_autocommit() {
                                    internal::run(conn, "ROLLBACK")?;
                                }
                                return Ok(Attempt::RolledBack { entry: i, slot, verdict });
                            }
                            Outcome::Unprotected { near_limit: false } => {
                                return Ok(Attempt::Unprotected);
                            }
                            Outcome::Unprotected { near_limit: true } => {
                                internal::run(connection(&self.conn)?, "ROLLBACK")?;
                                let verdict = Verdict::NearLimit;
                                return Ok(Attempt::RolledBack { entry: i, slot, verdict });
                            }
                        }
                    }
                }
                EntryKind::ResetClock(time) => applied.timestamp_us = *time,
                EntryKind::FeatureVersion(raised) => applied.raise(at.index, *raised),
                EntryKind::Engine { feature_version, engine } => {
                    applied.raise(at.index, *feature_version);
                    applied.engine = Some(engine.clone());
                }
                EntryKind::Load(step) => {
                    let (result, changes_schema) = step.apply(connection(&self.conn)?)?;
                    self.stale_statistics |= changes_schema;
                    if changes_schema && auto_vacuum(connection(&self.conn)?)? != 0 {
                        // Under auto_vacuum a DROP moves root pages, by which reads are tracked.
                        *self.shared.written.lock() = WriteHistory::after(at.index);
                    }
                    entry_results.push(result.map_err(|e| e.with_index(at.index)));
                }
                EntryKind::Catalog { name, state } => {
                    catalog::store(connection(&self.conn)?, name, state.as_deref())?;
                }
                // The leader decided to void nothing.
                EntryKind::Void { index: 0, .. } => {}
                EntryKind::Void { index, lacked_space } => {
                    if !applied.voided.contains(index) {
                        return Err(applied_before(*index, at.index));
                    }
                    outboxes::decide_voided(connection(&self.conn)?, *index, *lacked_space)?;
                }
            }
            applied.position = Some(at);
            self.check_digest(&applied)?;
            digests.push((at.index, applied.digest));
            results.push(entry_results);
        }
        let conn = connection(&self.conn)?;
        let carried = self.dedup.store(conn, &applied)?;
        applied.store(&self.applied, carried, conn)?;
        let feeds = self.capture.feeds(conn)?;
        let mut changed_tokens = Vec::new();
        while let Some(name) = self.changed_tokens.pop() {
            changed_tokens.push((tokens::load(conn, &name)?, name));
        }
        let mut changed_locks = Vec::new();
        while let Some((name, claimant)) = self.changed_locks.pop_first() {
            changed_locks.push((Lease::load(conn, &name)?, name, claimant));
        }
        disk_full::take()?;
        // Check this first: an entry committed meanwhile may void this one.
        if !is_committed() {
            return Ok(Attempt::Uncommitted);
        }
        self.shared.health.check_sound()?;
        if !self.shared.watchdog.may_commit()? {
            return Ok(Attempt::Voided);
        }
        self.shared.publish_committing(&applied);
        internal::run(conn, "COMMIT")?;
        self.dedup.committed();
        self.capture.committed();
        if std::mem::take(&mut self.new_statistics) {
            self.shared.readers.statistics_changed();
        }
        self.savepoint_countdown = self.savepoint_countdown.saturating_sub(1);
        self.publish_digests(&digests, &applied);
        self.applied = applied;
        if !self.voids.is_empty() {
            self.voids = self.voids.split_off(&(self.applied.index() + 1));
        }
        self.mark.ended(self.applied.index());
        if self.stale_settings {
            self.publish_settings()?;
        }
        if let Some(simulator) = simulator() {
            simulator.after_commit();
        }
        self.shared.publish_feeds(feeds);
        for (token, name) in changed_tokens {
            self.shared.tokens.send_modify(|all| match token {
                Some(token) => _ = all.insert(name, token),
                None => _ = all.remove(&name),
            });
        }
        for (lease, name, claimant) in changed_locks {
            self.shared.lease_ages.observe(name, lease, Some(claimant));
        }
        self.shared.publish_applied(&self.applied);
        Ok(Attempt::Committed(results))
    }
}

/// The result of each command in a voided entry.
pub(crate) fn voided() -> Error {
    Error::new(
        ErrorKind::Sql,
        "COMMAND_VOIDED",
        "the write was voided before any node had applied it, and has no effect: it, or another \
         write in its log entry, stalled the cluster for minutes, or crashed the nodes that \
         applied it",
    )
}

fn applied_before(index: u64, at: u64) -> Error {
    Error::new(
        ErrorKind::Corruption,
        "CORRUPTION_VOIDED",
        format!(
            "log entry {at} voids the command at index {index}, which this node has applied: its \
             data differs from the other members' data"
        ),
    )
}

pub(crate) fn connection(conn: &Option<Connection>) -> Result<&Connection> {
    conn.as_ref().ok_or_else(Error::closed)
}
