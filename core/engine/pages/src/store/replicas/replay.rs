//! Brings the file of a database to the state in its history.
//!
//! The checksum of the file says which commits it already has. A file whose content matches no
//! state that the log has had may hold another program's data, so it is never overwritten or
//! deleted.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};

use super::Replicas;
use crate::MAIN;
use crate::files::{remove, with_suffix};
use crate::origin::Origin;
use crate::page::{Pages, Position};
use crate::proto::State;
use crate::store::database::{Database, FileState, Seen};
use crate::store::disk::{open_existing, stamp_at, stored_origin};
use crate::store::errors::{damaged, missed_commits};
use crate::store::history::Commit;

/// The commits that bring a file to a later state.
struct Plan {
    /// The commits that the file's position does not include.
    commits: Vec<Commit>,
    /// The state after them.
    state: State,
    /// How many of them the file has according to its checksum, if the log knows that.
    matched: Option<usize>,
    /// Whether a checksum file showed, before the file was opened, that this node has used the
    /// path.
    had_checksums: bool,
}

impl Replicas {
    /// Applies the commits that have just been added to the history of `database`. While the store
    /// `is_recovering`, even a file with a problem is tried, because it may match a later entry.
    pub(in crate::store) fn follow_log(&self, database: &Arc<Database>, is_recovering: bool) {
        let mut file = database.file.lock();
        if file.is_lent {
            // The file falls behind until the loan ends.
            self.status.memory().next_epoch();
        } else if is_recovering || database.history.lock().may_be_updated() {
            _ = self.update(database, &mut file);
        }
    }

    /// Applies what the file lacks, and records the outcome as the database's problem.
    pub(in crate::store) fn update(
        &self,
        database: &Arc<Database>,
        file: &mut FileState,
    ) -> Result<()> {
        self.check_available(file)?;
        if InjectedBug::NeverResume.is_active()
            && let Some(problem) = database.history.lock().problem.clone()
            && problem.code() == ErrorCode::SQLITE_FULL
        {
            return Err(problem);
        }
        file.used = Some(env::now());
        let is_new = file.writer.is_none() || file.seen.is_none();
        if let Err(error) = self.replay(database, file) {
            database.history.lock().is_undecided =
                file.undecided_change().is_some() && error.kind() == ErrorKind::Corruption;
            return Err(self.fail(database, error));
        }

        file.seen = file.writer.as_ref().and_then(|writer| {
            Some(Seen { stamp: writer.stamp()?, version: writer.position()?.version })
        });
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

    /// As [`Replicas::update`], but does not open a file only to find that the log has nothing for
    /// it. A new replica would otherwise open every database twice.
    pub(in crate::store) fn update_if_needed(
        &self,
        database: &Arc<Database>,
        file: &mut FileState,
    ) {
        let history = database.history.lock();
        let is_current = |seen: Seen| seen.version == history.state.version || history.is_empty();
        let is_needless = file.writer.is_none()
            && !file.is_damaged
            && history.problem.is_none()
            && file.seen.is_some_and(is_current);
        drop(history);
        if !is_needless {
            _ = self.update(database, file);
        }
    }

    /// Call this when a file has turned out to be the database's own.
    fn record_origin(&self, name: &str, file: &mut FileState) {
        file.volume = self.places.volume_of(name);
        if file.volume.is_some()
            && let Some(writer) = &file.writer
        {
            if let Ok(id) = writer.file_id() {
                self.written.remove(id);
            }
            _ = writer.set_origin(Origin::of(&self.places.paths(name).database, self.places.dir()));
        }
    }

    /// Applies the commits in steps, each of which ends where the database must be saved.
    fn replay(&self, database: &Arc<Database>, file: &mut FileState) -> Result<()> {
        let mut takes_steps = true;
        while let Some(mut plan) = self.plan(database, file)? {
            let is_step = takes_steps && self.stop_before_discard(&database.name, file, &mut plan);
            let executed = self.execute(database, file, &plan);
            if !is_step {
                return executed;
            }
            // After a failure, the later commits may need nothing of these.
            takes_steps = executed.is_ok();
        }
        Ok(())
    }

    /// Opens the file, and compares it with the history. Returns `None` if it lacks nothing.
    fn plan(&self, database: &Arc<Database>, file: &mut FileState) -> Result<Option<Plan>> {
        // Read first, so that the history includes it.
        let applied = self.catalog.applied();
        let mut had_checksums = true;
        if file.writer.is_none() {
            self.notice_changes(database, file);
            // Opening creates them, even for a file of the application.
            had_checksums = self.places.paths(&database.name).checksums.exists();
            self.open_writer(database, file)?;
        }
        let position = file.position();
        let file_index = position.map_or(0, |position| position.index);
        self.status.memory().visible_index.fetch_max(file_index, SeqCst);

        let history = database.history.lock();
        let state = history.state;
        let commits = history.commits_after(position).to_vec();
        drop(history);

        if file.is_damaged && !commits.iter().any(|commit| commit.state.is_independent()) {
            return Err(damaged("a page does not match its checksum"));
        }
        // After a power cut or a transfer, the file can have commits that are not applied yet.
        let is_ahead = file_index > applied;
        let is_current = !state.exists() || position == Some(state.position());
        if commits.is_empty() && (is_ahead || is_current) {
            return Ok(None);
        }
        let matched = count_matched(file, &commits, state);
        Ok(Some(Plan { commits, state, matched, had_checksums }))
    }

    /// Ends `plan` before a later commit that drops or replaces the database, so that the file can
    /// be saved with all commits up to there. Returns whether there is such a commit.
    fn stop_before_discard(&self, name: &str, file: &FileState, plan: &mut Plan) -> bool {
        let present = match plan.matched {
            Some(matched) => matched,
            None if file.change.is_none() && !self.has_file(name) => 0,
            None => return false,
        };
        for end in present + 1..plan.commits.len() {
            let last_state = plan.commits[end - 1].state;
            let next = &plan.commits[end];
            // A position cannot lie within an entry.
            let begins_entry = next.state.index > last_state.index;
            if next.discards_data && begins_entry && self.undo.lacks_copy(next.base.version) {
                plan.commits.truncate(end);
                plan.state = last_state;
                return true;
            }
        }
        false
    }

    fn execute(&self, database: &Arc<Database>, file: &mut FileState, plan: &Plan) -> Result<()> {
        let name = &database.name;
        let state = plan.state;
        let is_ours = plan.matched.is_some() || file.position().is_some();

        // The replay either continues the content of the file, or restarts at a commit that needs
        // none. If it can do both, the later start has less to write.
        let continued = if file.is_damaged { None } else { plan.matched };
        let restart = plan.last_restart(file);
        let Some(start) = continued.max(restart) else {
            return Err(self.describe_mismatch(name, file));
        };
        if let Some(present) = continued
            && let Some(next) = plan.commits.get(present)
            && next.discards_data
            && let Some(writer) = &mut file.writer
        {
            self.undo.save(name, writer, next.base.version, !state.exists());
        }
        if !state.exists() {
            return self.execute_drop(database, file, plan, is_ours);
        }

        let commits = &plan.commits[start..];
        if commits.iter().any(|commit| commit.parts.is_empty()) {
            return Err(missed_commits());
        }
        if restart == Some(start) {
            self.check_mounted(name, &commits[0])?;
            file.change = None;
            let own = file.writer.take().filter(|_| is_ours);
            let paths = self.places.paths(name);
            let is_large =
                commits[0].parts.len() > 1 && commits[0].state.page_size == state.page_size;
            let (writer, commits) = if is_large && own.is_none() && !paths.database.exists() {
                self.status.memory().visible_index.fetch_max(state.index, SeqCst);
                self.create_file(name, file, &commits[0])?;
                let writer = open_existing(&paths, Some(commits[0].state.position()))?;
                (writer.ok_or(crate::Error::NotADatabase)?, &commits[1..])
            } else {
                file.staged = None;
                (self.writer_to_overwrite(name, own, state.page_size)?, commits)
            };
            self.open.add(database, file, writer);
            file.is_damaged = false;
            // The checksum file may be new. The first commit syncs it.
            if stored_origin(&paths).is_none() {
                self.record_origin(name, file);
            }
            return self.write(file, commits, state);
        }
        // A commit stores no checksums for the pages that it replaces. Without them, this file
        // would look like another program's once it had lost its WAL.
        if let Some(writer) = &mut file.writer
            && writer.position().is_none()
            && let Err(error) = writer.trust_content()
        {
            // After a failed sync, only a new writer can continue.
            file.writer = None;
            return Err(error.into());
        }
        self.write(file, commits, state)
    }

    /// Fails if `commit` would rebuild the file on the empty mount point of its volume. The old
    /// file would look like a replacement once that is back. A load after this node has started is
    /// the user's decision to do without the volume.
    fn check_mounted(&self, name: &str, commit: &Commit) -> Result<()> {
        if commit.state.index > self.catalog.logged() {
            return Ok(());
        }
        let paths = self.places.paths(name);
        match stored_origin(&paths) {
            Some(origin) if !origin.is_mounted(&paths.database) && !self.has_file(name) => {
                Err(damaged("the file's volume is not mounted"))
            }
            _ => Ok(()),
        }
    }

    /// Writes `commits`, which lead to `state`, and records what a failure means for the file.
    fn write(&self, file: &mut FileState, commits: &[Commit], state: State) -> Result<()> {
        let writer = file.writer.as_mut().ok_or(crate::Error::NotOpen)?;
        // Before the write, because a reader can see the commits as soon as they are in the file.
        self.status.memory().visible_index.fetch_max(state.index, SeqCst);
        let written = self.entries.write(writer, commits, state);
        match &written {
            Err(error) if error.code() == ErrorCode::CorruptionPages => file.is_damaged = true,
            // The log lacks an entry. A transfer needs the writer to ask for only the changed
            // pages.
            Err(error) if error.kind() == ErrorKind::Corruption => {}
            // After a failed sync, only a new writer can continue.
            Err(_) => file.writer = None,
            Ok(()) => {}
        }
        written
    }

    /// Why the log cannot bring a file up to date.
    fn describe_mismatch(&self, name: &str, file: &FileState) -> Error {
        if file.position().is_some() && file.undecided_change().is_none() && !file.is_damaged {
            missed_commits()
        } else if self.has_file(name) {
            damaged("the file is damaged, or another program has changed it")
        } else {
            damaged("the file is missing or empty")
        }
    }

    /// Removes the files of a dropped database. Unless it `is_ours`, the log does not know the
    /// file.
    fn execute_drop(
        &self,
        database: &Database,
        file: &mut FileState,
        plan: &Plan,
        is_ours: bool,
    ) -> Result<()> {
        let paths = self.places.paths(&database.name);
        let own_stamp = file.writer.take().and_then(|writer| writer.stamp());
        let is_touched = own_stamp.is_some() && own_stamp != stamp_at(&paths.database);
        let is_replaced = is_touched
            || file.change.as_ref().is_some_and(|change| {
                !is_ours && (change.was_observed || change.has_other_file(&paths.database))
            });
        file.is_damaged = false;
        file.seen = None;
        let is_missing = stamp_at(&paths.database).is_none();
        let is_from_elsewhere =
            file.change.as_ref().is_none_or(|change| change.was_observed && !change.is_accepted);
        let was_never_ours = !is_ours && !plan.had_checksums;
        let last = plan.commits.last();
        // Outside the data directory, a file that the log does not know may be the user's own.
        let keeps_nothing = !self.undo.keeps_copies() && !self.places.has_place(&database.name);

        if is_replaced && is_from_elsewhere {
            self.kept.set_aside(&database.name)?;
        } else if is_replaced || is_missing || was_never_ours {
            // What is at the path belongs to another program.
        } else if !is_ours && !keeps_nothing {
            self.kept.drop_unrecognized(&database.name, &paths)?;
        } else if last.is_some_and(|drop| drop.parts.is_empty()) {
            // A snapshot has skipped the drop, and perhaps the last commits too.
            self.kept.retire(&paths)?;
        } else {
            remove(&paths.database)?;
            remove(&paths.beside("-wal"))?;
        }
        if keeps_nothing {
            self.remove_kept_replicas(&database.name)?;
        }
        self.kept.remove_remains(&paths)?;
        // That is durable, and any later file at this path is a new one.
        if let Some(last) = last {
            database.history.lock().set_synced(last.state.index);
        }
        Ok(())
    }

    /// Removes the damaged replicas of `name` that were set aside. A kept `main.db` may instead be a
    /// file that the user has put there.
    fn remove_kept_replicas(&self, name: &str) -> Result<()> {
        for (path, _) in self.kept.list().iter().filter(|(_, of)| of == name && name != MAIN) {
            remove(&with_suffix(path, "-wal"))?;
            remove(path)?;
        }
        Ok(())
    }

    fn has_file(&self, name: &str) -> bool {
        stamp_at(&self.places.paths(name).database).is_some()
    }
}

impl Plan {
    /// The place of the last commit that needs no earlier pages, and that may overwrite `file`.
    fn last_restart(&self, file: &FileState) -> Option<usize> {
        // Only a later commit can overrule an undecided change. An earlier one would undo it.
        let undecided = if self.matched.is_none() { file.undecided_change() } else { None };
        self.commits.iter().rposition(|commit| {
            commit.state.is_independent()
                && undecided.is_none_or(|change| commit.state.index > change.index)
        })
    }
}

/// How many of `commits`, which lead to `state`, the open `file` has according to its checksum.
fn count_matched(file: &FileState, commits: &[Commit], state: State) -> Option<usize> {
    let checksum = file.writer.as_ref()?.checksum();
    let position_after = |count: usize| -> Position {
        match count {
            0 => commits.first().map_or(state.position(), |first| first.base),
            _ => commits[count - 1].state.position(),
        }
    };
    let mut matched =
        (0..=commits.len()).rfind(|count| position_after(*count).checksum == checksum);
    if InjectedBug::PublishUnverified.is_active() {
        matched = matched.or(Some(0));
    }
    let matched = matched?;
    // An earlier version that was put back on purpose must not be brought up to date unnoticed.
    let was_put_back = file.undecided_change().is_some_and(|change| {
        change.was_observed
            && matched < commits.len()
            && position_after(matched).index < change.index
    });
    (!was_put_back).then_some(matched)
}
