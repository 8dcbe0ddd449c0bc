//! Restores the file of a database without another node: from the old file if that is still open, or by
//! replaying the log onto a file whose checksum it knows.

use std::path::Path;

use bytes::Bytes;
use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_base::host::system;

use super::external::ExternalChange;
use super::history::{Commit, History};
use super::replay::{MISSED, stamp_at};
use super::{Examined, Loan, Store, damaged};
use crate::checksum_file::ChecksumFile;
use crate::file::{File, at};
use crate::files::{Paths, remove, remove_journals};
use crate::page::{EmptyDatabase, Pages};
use crate::proto::{Change, State};
use crate::writer::Writer;

/// The commits of one database that the log still has, up to its current state.
struct Backlog {
    commits: Vec<Commit>,
    /// They begin at the checksum that was searched for.
    continues_file: bool,
}

impl Store {
    /// Rejects the `examined` file of `name`, and restores the database if this node can do so
    /// alone. Returns whether it has. Another program's file is set aside, but only in that case.
    ///
    /// # Errors
    /// `Unavailable` while the database is being copied.
    pub fn restore(&self, name: &str, examined: Examined) -> Result<bool> {
        let paths = self.places.paths(name);
        let mut loan = self.lend(name)?;
        examined.check(&paths.database)?;
        if let Some(id) = examined.id {
            self.written.remove(id);
        }
        let rebuilt = self.rebuild(&mut loan, &paths, examined);
        if rebuilt.is_err() {
            examined.check(&paths.database)?;
        }
        let mut file = loan.database.file.lock();
        match rebuilt {
            // The next attempt may succeed.
            Err(error) if error.kind() != ErrorKind::Corruption => {
                self.stop_if_fatal(&error);
                tracing::debug!(%error, "a file was not restored");
            }
            _ => file.rejected = stamp_at(&paths.database),
        }
        if let Some(change) = &mut file.change {
            change.is_undecided = false;
            change.is_recent = false;
        }
        drop(file);
        drop(loan);
        Ok(self.inspect(name).is_ok())
    }

    fn rebuild(&self, loan: &mut Loan<'_>, paths: &Paths, examined: Examined) -> Result<()> {
        let name = &loan.database.name;
        let file = loan.database.file.lock();
        let was_tried = file.rejected.is_some() && file.rejected == stamp_at(&paths.database);
        if file.is_damaged || was_tried {
            return Ok(());
        }
        let change = file.change.clone();
        drop(file);
        if loan.writer.is_none() {
            if let Some(change) = change.clone() {
                self.prepare_to_open(name, &ExternalChange { is_undecided: false, ..change })?;
            }
            loan.writer = self.open_existing(paths, None)?;
        }
        let state = self.state(name);
        if loan.writer.as_ref().is_some_and(|writer| writer.checksum() == state.checksum) {
            return Ok(());
        }
        if let Some(previous) = change.as_ref().and_then(|change| change.previous_file()) {
            loan.writer = None;
            return self.put_back(name, paths, previous, examined);
        }
        let Some(writer) = &mut loan.writer else { return Ok(()) };
        let backlog = self.search_log(name, state, writer.checksum());
        if backlog.continues_file {
            if change.is_some() && !writer.has_checkpointed_content()? {
                self.copy_aside(name, &[""])?;
            }
            self.write(writer, &backlog.commits, state)?;
        } else if change.is_none() && stamp_at(&paths.beside("-wal")).is_none() {
            // Without its WAL, a partly checkpointed file has pages of several versions. Deltas
            // overwrite bytes, so repeating them does no harm, and the commit checks the result.
            let stored = ChecksumFile::open(&paths.checksums).and_then(|file| file.stamp().ok()?);
            let is_ours =
                stored.zip(writer.stamp()).is_some_and(|(stored, found)| stored.describes(found));
            if backlog.commits.is_empty() || !is_ours {
                return Ok(());
            }
            self.write_batch(writer, &backlog.commits, state, u64::MAX)?;
        } else {
            return Ok(());
        }
        Ok(writer.sync()?)
    }

    /// Puts a copy of our `previous` file at the path of `name`.
    fn put_back(
        &self,
        name: &str,
        paths: &Paths,
        previous: &File,
        examined: Examined,
    ) -> Result<()> {
        self.prepare_folders(paths)?;
        let partial = paths.partial();
        let replace = || {
            previous.copy_to(&partial)?;
            examined.check(&paths.database)?;
            self.set_aside(name)?;
            remove_journals(paths)?;
            system::rename(&partial, &paths.database).map_err(at(&paths.database))?;
            Ok(paths.sync_folders()?)
        };
        replace().inspect_err(|_| _ = remove(&partial))
    }

    /// Brings the earlier version of the database `name` at `path` up to date, and returns the log
    /// index of its last commit. The file then needs no WAL.
    pub(super) fn complete_copy(&self, name: &str, path: &Path) -> Result<u64> {
        let checksums = self.places.private_path(name, "copy-checksums");
        let paths = Paths { database: path.to_owned(), checksums, obstacle: None };
        let state = self.state(name);
        let complete = || {
            let mut writer = Writer::open(&paths, None)?;
            if !writer.identify(state.position())? {
                let backlog = self.search_log(name, state, writer.checksum());
                if !backlog.continues_file {
                    return Err(damaged(MISSED).context(path.display()));
                }
                self.write(&mut writer, &backlog.commits, state)?;
            }
            writer.sync()?;
            writer.detach()?;
            Ok(state.index)
        };
        remove(&paths.checksums)?;
        let completed = complete();
        _ = remove(&paths.checksums);
        completed
    }

    /// Reads the log backwards from `state`, until a commit of `name` that ran on `checksum`. It stops
    /// earlier where the log or the database begins.
    fn search_log(&self, name: &str, state: State, checksum: u64) -> Backlog {
        let mut found = Vec::new();
        'entries: for index in (1..=state.index).rev() {
            let Ok(changes) = (self.read_entry)(index) else { break };
            for (slot, change) in changes.into_iter().enumerate().rev() {
                if change.database != name {
                    continue;
                }
                let begins_database = change.result().version == state.id;
                let is_first =
                    (begins_database || change.base_checksum == checksum) && change.chunks == 0;
                found.push(((index, slot), Change { delta: Bytes::new(), ..change }));
                if is_first {
                    break 'entries;
                }
            }
        }
        let mut history = History::default();
        for (part, change) in found.iter().rev() {
            history.record(*part, change);
        }
        let mut commits = history.unsynced;
        // The log may have purged the first chunks of the oldest commit.
        commits.retain(|commit| !commit.parts.is_empty());
        let continues_file = commits.first().is_some_and(|first| {
            if first.state.is_independent() {
                // Until its first checkpoint, a new replica has all of its data in the WAL.
                EmptyDatabase(state.page_size).checksum() == checksum
            } else {
                first.base.checksum == checksum
            }
        });
        Backlog { commits, continues_file }
    }
}
