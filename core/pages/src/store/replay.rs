//! Brings the file of a database to the state in its history.
//!
//! The checksum of the file says which commits it already has. A file whose content matches no state
//! that the log has had may hold another program's data, so it is never overwritten or deleted.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{ErrorCode, ErrorKind, Result};
use quorumlite_base::host::private::{self, Existing};
use quorumlite_base::host::system;

use super::history::Commit;
use super::{Database, Entry, File, Store, damaged, is_disk_fault};
use crate::checksum_file::{ChecksumFile, Stamp};
use crate::delta::Delta;
use crate::error::Error;
use crate::file::at;
use crate::files::{Paths, remove, sync_folder, with_suffix};
use crate::origin::Origin;
use crate::page::{EmptyDatabase, Pages, Position, Shape, empty_database};
use crate::places::resolve;
use crate::proto::State;
use crate::writer::Writer;

/// Beyond this many open databases, or as many as may stay locked, those without a user are closed at once.
const MAX_OPEN: usize = 128;
/// A transaction that has written this much to the WAL takes no further commit.
const BATCH_BYTES: u64 = 8 << 20;
pub(super) const MISSED: &str = "the file lacks commits that are no longer in this node's log";

/// The commits that bring a file to a later state.
struct Plan {
    /// Those that its position does not include.
    commits: Vec<Commit>,
    /// The state after them.
    state: State,
    /// How many of them the file has according to its checksum, if the log knows that.
    matched: Option<usize>,
    /// Whether a checksum file showed, before the file was opened, that this node has used the path.
    had_checksums: bool,
}

impl Store {
    /// Applies what the file lacks, and records the outcome as the database's problem.
    pub(super) fn update(&self, database: &Arc<Database>, file: &mut File) -> Result<()> {
        self.check_available(file)?;
        if InjectedBug::NeverResume.is_active() {
            let problem = database.history.lock().problem.clone();
            problem.filter(|error| error.code() == ErrorCode::SQLITE_FULL).map_or(Ok(()), Err)?;
        }
        file.used = Some(env::now());
        let is_new = file.writer.is_none() || file.seen.is_none();
        if let Err(error) = self.replay(database, file) {
            let is_undecided = file.change.as_ref().is_some_and(|change| change.is_undecided);
            database.history.lock().is_undecided =
                is_undecided && error.kind() == ErrorKind::Corruption;
            return Err(self.fail(database, error));
        }
        let seen = |writer: &Writer| Some((writer.stamp()?, writer.position()?.version));
        file.seen = file.writer.as_deref().and_then(seen);
        file.change = None;
        file.rejected = None;
        if is_new && file.seen.is_some() {
            self.record_origin(&database.name, file);
        }
        let mut history = database.history.lock();
        history.is_undecided = false;
        history.set_problem(None);
        Ok(())
    }

    /// Call this when a file has turned out to be the database's own.
    fn record_origin(&self, name: &str, file: &mut File) {
        file.volume = self.places.volume_of(name);
        if let Some(writer) = file.writer.as_ref().filter(|_| file.volume.is_some()) {
            if let Ok(id) = writer.file_id() {
                self.written.remove(id);
            }
            _ = writer.set_origin(Origin::of(&self.places.paths(name).database, self.places.dir()));
        }
    }

    /// As [`Store::update`], but does not open a file only to find that the log has nothing for it. A new
    /// replica would otherwise open every database twice.
    pub(super) fn update_if_needed(&self, database: &Arc<Database>, file: &mut File) {
        let history = database.history.lock();
        let is_current = |(_, seen)| seen == history.state.version || history.is_empty();
        let is_needless = file.writer.is_none()
            && !file.is_damaged
            && history.problem.is_none()
            && file.seen.is_some_and(is_current);
        drop(history);
        if !is_needless {
            _ = self.update(database, file);
        }
    }

    fn replay(&self, database: &Arc<Database>, file: &mut File) -> Result<()> {
        let mut saves_all = true;
        while let Some(mut plan) = self.plan(database, file)? {
            if !saves_all || !self.stop_before_discard(&database.name, file, &mut plan) {
                return self.execute(database, file, plan);
            }
            // The later commits may need nothing of these.
            saves_all = self.execute(database, file, plan).is_ok();
        }
        Ok(())
    }

    /// Opens the file, and compares it with the history. Returns `None` if it lacks nothing.
    fn plan(&self, database: &Arc<Database>, file: &mut File) -> Result<Option<Plan>> {
        // Read first, so that the history includes it.
        let applied = self.applied.load(SeqCst);
        let mut had_checksums = true;
        if file.writer.is_none() {
            self.notice_changes(database, file);
            // Opening creates them, even for a file of the application.
            had_checksums = self.places.paths(&database.name).checksums.exists();
            self.open_writer(database, file)?;
        }
        let position = file.writer.as_ref().and_then(|writer| writer.position());
        self.memory().visible_index.fetch_max(position.map_or(0, |at| at.index), SeqCst);
        let (state, commits) = {
            let history = database.history.lock();
            let is_present = |it: &Commit| position.is_some_and(|at| it.state.index <= at.index);
            let present = history.unsynced.partition_point(is_present);
            (history.state, history.unsynced[present..].to_vec())
        };
        if file.is_damaged && commits.iter().all(|commit| !commit.state.is_independent()) {
            return Err(damaged("a page does not match its checksum"));
        }
        // After a power cut or a transfer, the file can have commits that are not applied yet.
        let is_ahead = position.is_some_and(|at| at.index > applied);
        if commits.is_empty() && (is_ahead || !state.exists() || position == Some(state.position()))
        {
            return Ok(None);
        }

        let checksum = file.writer.as_ref().map(|writer| writer.checksum());
        let first_base = commits.first().map_or(state.position(), |commit| commit.base);
        let results = commits.iter().map(|commit| commit.state.position());
        let states: Vec<_> = [first_base].into_iter().chain(results).collect();
        let mut matched = states.iter().rposition(|it| Some(it.checksum) == checksum);
        if InjectedBug::PublishUnverified.is_active() && checksum.is_some() {
            matched = matched.or(Some(0));
        }
        // An earlier version that was put back on purpose must not be brought up to date unnoticed.
        if let Some(change) = &file.change
            && change.is_undecided
            && change.was_observed
        {
            matched =
                matched.filter(|at| *at == commits.len() || states[*at].index >= change.index);
        }
        Ok(Some(Plan { commits, state, matched, had_checksums }))
    }

    /// Ends `plan` before a later commit that drops or replaces the database, so that the file can be
    /// saved with all commits up to there. Returns whether there is such a commit.
    fn stop_before_discard(&self, name: &str, file: &File, plan: &mut Plan) -> bool {
        let is_absent =
            || file.change.is_none() && stamp_at(&self.places.paths(name).database).is_none();
        let Some(first) = plan.matched.or_else(|| is_absent().then_some(0)) else { return false };
        let is_boundary = |at: &usize| {
            let next = &plan.commits[*at];
            // A position cannot lie within an entry.
            next.discards_data
                && next.state.index > plan.commits[at - 1].state.index
                && self.lacks_copy(next.base.version)
        };
        let Some(end) = (first + 1..plan.commits.len()).find(is_boundary) else { return false };
        plan.commits.truncate(end);
        plan.state = plan.commits[end - 1].state;
        true
    }

    fn execute(&self, database: &Arc<Database>, file: &mut File, plan: Plan) -> Result<()> {
        let Plan { ref commits, state, matched, .. } = plan;
        let name = &database.name;
        let has_position = file.writer.as_ref().is_some_and(|writer| writer.position().is_some());
        let is_ours = matched.is_some() || has_position;
        let continued = matched.filter(|_| !file.is_damaged);
        // Only a later commit can overrule an undecided change. An earlier one would undo it.
        let undecided =
            file.change.as_ref().filter(|change| change.is_undecided && matched.is_none());
        let can_restart = |commit: &Commit| {
            commit.state.is_independent()
                && undecided.is_none_or(|change| commit.state.index > change.index)
        };
        let restart = commits.iter().rposition(can_restart);
        let Some(start) = continued.max(restart) else {
            return Err(damaged(if has_position && undecided.is_none() && !file.is_damaged {
                MISSED
            } else if stamp_at(&self.places.paths(name).database).is_some() {
                "the file is damaged, or another program has changed it"
            } else {
                "the file is missing or empty"
            }));
        };
        if let Some(next) = continued.and_then(|at| commits.get(at))
            && next.discards_data
        {
            self.save(name, file, next.base.version, !state.exists());
        }
        if !state.exists() {
            return self.execute_drop(database, file, &plan, is_ours);
        }
        let commits = &commits[start..];
        if commits.iter().any(|commit| commit.parts.is_empty()) {
            return Err(damaged(MISSED));
        }
        if restart == Some(start) {
            file.change = None;
            let old = file.writer.take().filter(|_| is_ours);
            let writer = self.writer_for(name, old, state.page_size)?;
            self.keep_open(database, file, writer);
            file.is_damaged = false;
        }
        let Some(writer) = &mut file.writer else { return Err(Error::NotOpen.into()) };
        self.memory().visible_index.fetch_max(state.index, SeqCst);
        let written = self.write(writer, commits, state);
        match &written {
            Err(error) if error.code() == ErrorCode::CorruptionPages => file.is_damaged = true,
            // The log lacks an entry. A transfer needs the writer to ask for only the changed pages.
            Err(error) if error.kind() == ErrorKind::Corruption => {}
            // After a failed sync, only a new writer can continue.
            Err(_) => file.writer = None,
            Ok(()) => {}
        }
        written
    }

    /// Removes the files of a dropped database. Unless it `is_ours`, the log does not know the file.
    fn execute_drop(
        &self,
        database: &Database,
        file: &mut File,
        plan: &Plan,
        is_ours: bool,
    ) -> Result<()> {
        let paths = self.places.paths(&database.name);
        let last = plan.commits.last();
        let writer = file.writer.take();
        let stamp = writer.and_then(|writer| writer.stamp());
        let is_replaced = stamp.is_some() && stamp != stamp_at(&paths.database)
            || file.change.as_ref().is_some_and(|change| {
                !is_ours && (change.was_observed || change.has_other_file(&paths.database))
            });
        file.is_damaged = false;
        file.seen = None;
        let is_missing = stamp_at(&paths.database).is_none();
        let is_from_elsewhere =
            file.change.as_ref().is_none_or(|change| change.was_observed && !change.is_accepted);
        if is_replaced && is_from_elsewhere {
            self.set_aside(&database.name)?;
        } else if is_replaced || is_missing || !is_ours && !plan.had_checksums {
            // What is at the path belongs to another program.
        } else if !is_ours {
            self.drop_unrecognized(&database.name, &paths)?;
        } else if last.is_some_and(|drop| drop.parts.is_empty()) {
            // A snapshot has skipped the drop, and perhaps the last commits too.
            self.copies.retire(&paths, &["", "-wal"])?;
        } else {
            remove(&paths.database)?;
            remove(&paths.beside("-wal"))?;
        }
        self.remove_remains(&paths)?;
        // That is durable, and any later file at this path is a new one.
        let last = last.map(|commit| commit.state.index);
        database.history.lock().unsynced.retain(|commit| Some(commit.state.index) > last);
        Ok(())
    }

    /// Applies `commits`, which lead to `state`.
    pub(super) fn write(
        &self,
        writer: &mut Writer,
        commits: &[Commit],
        state: State,
    ) -> Result<()> {
        let mut position = state.position();
        if !self.has_log.load(SeqCst) {
            writer.record_intent(position)?;
        }
        if commits.is_empty() {
            if InjectedBug::PublishUnverified.is_active() {
                position.checksum = writer.checksum();
            }
            return Ok(writer.identify(position).map(drop)?);
        }
        let mut rest = self.write_batch(writer, commits, state, BATCH_BYTES)?;
        while !rest.is_empty() {
            writer.rewind_wal()?;
            rest = self.write_batch(writer, rest, state, BATCH_BYTES)?;
        }
        Ok(())
    }

    /// Applies the first of `commits` as one transaction, and returns the rest. A long backlog would
    /// otherwise need room in the WAL for every version of every page, and could fail for ever.
    pub(super) fn write_batch<'a>(
        &self,
        writer: &mut Writer,
        commits: &'a [Commit],
        state: State,
        max_bytes: u64,
    ) -> Result<&'a [Commit]> {
        let mut transaction = writer.begin()?;
        let mut read = None::<Entry>;
        let recent = self.recent.lock().clone();
        for (done, commit) in (1..).zip(commits) {
            if commit.state.is_independent() {
                transaction.resize(Shape { page_count: 1, ..state.shape() })?;
                transaction.put(1, &empty_database(state.page_size))?;
            }
            let skips = InjectedBug::SkipFirstChunk.is_active() && commit.parts.len() > 1;
            for &(index, slot) in &commit.parts[usize::from(skips)..] {
                let entry = recent.binary_search_by_key(&index, |entry| entry.0).ok();
                let changes = match (entry, &read) {
                    (Some(at), _) => &recent[at].1,
                    (None, Some((known, changes))) if *known == index => changes,
                    (None, _) => &read.insert((index, (self.read_entry)(index)?)).1,
                };
                let change = changes.get(slot).ok_or(Error::Malformed)?;
                transaction.apply(Delta::parse(&change.delta)?)?;
            }
            let rest = &commits[done..];
            // A position cannot lie within an entry. Without a log, it needs a recorded intent.
            let may_end = rest.first().is_some_and(|next| next.state.index > commit.state.index)
                && commit.state.exists()
                && self.has_log.load(SeqCst);
            if may_end && transaction.wal_bytes() >= max_bytes {
                transaction.commit(commit.state.position())?;
                return Ok(rest);
            }
        }
        transaction.commit(state.position())?;
        Ok(&[])
    }

    /// Opens the file, if there is one that can be a replica.
    fn open_writer(&self, database: &Arc<Database>, file: &mut File) -> Result<()> {
        let paths = self.places.paths(&database.name);
        let observed =
            file.change.as_ref().filter(|change| change.is_undecided && change.was_observed);
        let history = database.history.lock();
        // An earlier version that another program has put back must not be taken for our own file.
        let first = history.unsynced.first().filter(|_| observed.is_none());
        let synced = first.map_or(history.state.position(), |commit| commit.base);
        let is_known = !history.is_empty();
        let is_dropped = is_known && !history.state.exists();
        drop(history);
        if is_dropped && self.places.is_alias(&database.name) {
            return Ok(());
        }
        if is_known || paths.checksums.exists() {
            // A file that cannot be reached is not missing.
            paths.check_reachable()?;
            paths.database.try_exists().map_err(at(&paths.database))?;
            self.move_to_place(&database.name, &paths)?;
            if let Some(change) = &file.change
                && !self.prepare_to_open(&database.name, change)?
            {
                return Ok(());
            }
            if let Some(writer) = self.open_existing(&paths, Some(synced))? {
                self.keep_open(database, file, writer);
            }
        }
        Ok(())
    }

    /// Returns `None` unless the file is a database in WAL mode.
    pub(super) fn open_existing(
        &self,
        paths: &Paths,
        synced: Option<Position>,
    ) -> Result<Option<Box<Writer>>> {
        if stamp_at(&paths.database).is_none() {
            return Ok(None);
        }
        self.prepare_folders(paths)?;
        match Writer::open(paths, synced) {
            Err(Error::NotADatabase | Error::NotWal) => Ok(None),
            opened => Ok(Some(opened?.into())),
        }
    }

    /// Returns a writer whose content may be overwritten with pages of `page_size`. That is `own` if
    /// possible. Without it, any existing file is set aside.
    pub(super) fn writer_for(
        &self,
        name: &str,
        own: Option<Box<Writer>>,
        page_size: u32,
    ) -> Result<Box<Writer>> {
        let paths = &self.places.paths(name);
        self.prepare_folders(paths)?;
        let permissions = fs::metadata(&paths.database).map(|found| found.permissions());
        match own {
            Some(writer) if writer.shape().page_size == page_size => return Ok(writer),
            Some(writer) => drop(writer),
            None if self.holds_data(paths)? => self.set_aside(name)?,
            None => {}
        }
        ChecksumFile::clear_stamp(&paths.checksums)?;
        // An empty file is filled in place, because the application may have it open.
        if stamp_at(&paths.database).is_some() {
            remove(&paths.database)?;
        }
        if !paths.database.exists() {
            let created = private::create_file(&paths.database, Existing::Keep);
            let file = created.map_err(at(&paths.database))?;
            _ = permissions.and_then(|permissions| file.set_permissions(permissions));
        }
        Ok(Writer::create(paths, page_size)?.into())
    }

    /// Whether there is a file, other than one that was created just before a crash.
    pub(super) fn holds_data(&self, paths: &Paths) -> Result<bool> {
        let is_new =
            |it: Box<Writer>| it.checksum() == EmptyDatabase(it.shape().page_size).checksum();
        let is_small = fs::metadata(&paths.database).is_ok_and(|found| found.len() <= 1 << 16);
        let is_new = is_small
            && match self.open_existing(paths, None) {
                Err(error) if is_disk_fault(&error) => false,
                opened => opened?.is_some_and(is_new),
            };
        Ok(stamp_at(&paths.database).is_some() && !is_new)
    }

    /// Moves a database out of the data directory, where it was restored or kept before it had a place.
    fn move_to_place(&self, name: &str, paths: &Paths) -> Result<()> {
        let sources = [self.places.private_path(name, "db"), self.places.unplaced_path(name)];
        let Some(from) = sources.into_iter().find(|from| *from != paths.database && from.exists())
        else {
            return Ok(());
        };
        self.prepare_folders(paths)?;
        self.set_aside(name)?;
        // The database comes last, so that this is repeated after a crash.
        for suffix in ["-wal", ""] {
            let from = with_suffix(&from, suffix);
            let to = paths.beside(suffix);
            if from.exists() && system::rename(&from, &to).is_err() {
                // The place is on another volume.
                let partial = paths.partial();
                let copied = fs::copy(&from, &partial)
                    .and_then(|_| fs::File::options().write(true).open(&partial)?.sync_all());
                copied.and_then(|()| system::rename(&partial, &to)).map_err(at(&to))?;
                paths.sync_folders()?;
                remove(&from)?;
            }
        }
        remove(&with_suffix(&from, "-shm"))?;
        Ok(paths.sync_folders()?)
    }

    /// Creates the folders of `paths`, and checks that no link leads elsewhere.
    pub(super) fn prepare_folders(&self, paths: &Paths) -> Result<()> {
        paths.check_reachable()?;
        if resolve(&paths.database) != paths.database {
            return Err(damaged("its path has a symbolic link: put the real file or folder there"));
        }
        [&paths.database, &paths.checksums]
            .iter()
            .filter_map(|it| it.parent())
            .try_for_each(create_folder)
    }

    /// Makes `writer` that of `file`, and drops the writer of an unused database if too many are open.
    pub(super) fn keep_open(&self, database: &Arc<Database>, file: &mut File, writer: Box<Writer>) {
        file.writer = Some(writer);
        file.is_evicted = false;
        let mut open = self.open.lock();
        open.retain(|other| !Arc::ptr_eq(other, database));
        let mut excess = open.len().saturating_sub(MAX_OPEN.max(self.max_locked));
        open.retain(|other| {
            let is_wanted = excess == 0 || other.users.load(SeqCst) > 0;
            let Some(mut file) = (!is_wanted).then(|| other.file.try_lock()).flatten() else {
                return true;
            };
            // Files that another program has removed stay open until they are inspected.
            if file.writer.as_ref().is_some_and(|it| it.is_in_place() != (true, true)) {
                return true;
            }
            let is_closed =
                |writer: Box<Writer>| writer.is_sealed() && writer.close().unwrap_or(false);
            file.is_evicted |= !file.writer.take().is_none_or(is_closed);
            excess -= 1;
            false
        });
        open.push_back(database.clone());
    }
}

/// Creates `folder` and its parents durably.
pub(super) fn create_folder(folder: &Path) -> Result<()> {
    let Some(parent) = folder.parent().filter(|_| !folder.is_dir()) else { return Ok(()) };
    create_folder(parent)?;
    private::create_dir_all(folder).map_err(at(folder))?;
    Ok(sync_folder(parent)?)
}

/// Returns `None` if the file is missing or empty, which SQLite does not tell apart.
pub(super) fn stamp_at(path: &Path) -> Option<Stamp> {
    fs::metadata(path).ok().filter(|found| found.len() > 0).as_ref().map(Stamp::from_metadata)
}
