//! [`Repair`]: restores the file of a database without another node: from the old file if that is
//! still open, or by replaying the log onto a file whose checksum it knows.

use std::sync::Arc;

use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_base::host::system;

use super::finding::Examined;
use crate::file::{File, at};
use crate::files::{Paths, remove, remove_journals};
use crate::page::Pages;
use crate::places::{MAIN, Places};
use crate::store::catalog::Catalog;
use crate::store::disk::{open_existing, prepare_new_file, stamp_at, stored_stamp};
use crate::store::entries::Entries;
use crate::store::external_change::ExternalChange;
use crate::store::kept_files::KeptFiles;
use crate::store::replicas::{Loan, Replicas};
use crate::store::status::Status;
use crate::store::written_files::WrittenFiles;
use crate::writer::Writer;

/// Rejects what other programs have done to the files, and looks for damage.
pub struct Repair {
    places: Arc<Places>,
    status: Arc<Status>,
    catalog: Arc<Catalog>,
    entries: Arc<Entries>,
    replicas: Arc<Replicas>,
    kept: Arc<KeptFiles>,
    written: Arc<WrittenFiles>,
}

impl Repair {
    pub(in crate::store) fn new(
        places: &Arc<Places>,
        status: &Arc<Status>,
        catalog: &Arc<Catalog>,
        entries: &Arc<Entries>,
        replicas: &Arc<Replicas>,
        kept: &Arc<KeptFiles>,
        written: &Arc<WrittenFiles>,
    ) -> Repair {
        Repair {
            places: places.clone(),
            status: status.clone(),
            catalog: catalog.clone(),
            entries: entries.clone(),
            replicas: replicas.clone(),
            kept: kept.clone(),
            written: written.clone(),
        }
    }

    /// Reads all pages of `name` as a reader does, so that damage is found before they are needed.
    ///
    /// # Errors
    /// The database's problem.
    pub fn scrub(&self, name: &str) -> Result<()> {
        let Some((mut reader, state)) = self.replicas.snapshot(name)? else { return Ok(()) };
        let mut page = state.shape().zeros();
        for number in 1..=state.page_count {
            if self.status.is_closed() {
                break;
            }
            if reader.read(number, &mut page).is_err() {
                // The snapshot would keep the verification from emptying the WAL.
                drop(reader);
                return self.replicas.verify(name);
            }
        }
        Ok(())
    }

    /// Rejects the `examined` file of `name`, and restores the database if this node can do so
    /// alone. Returns whether it has. Another program's file is set aside, but only in that case.
    ///
    /// # Errors
    /// `Unavailable` while the database is being copied.
    pub fn restore(&self, name: &str, examined: Examined) -> Result<bool> {
        let paths = self.places.paths(name);
        let mut loan = self.replicas.lend(name)?;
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
                self.status.stop_if_fatal(&error);
                tracing::debug!(%error, "a file was not restored");
            }
            // The end of the loan clears this if the file is right now.
            _ => file.rejected = stamp_at(&paths.database),
        }
        if let Some(change) = &mut file.change {
            change.is_undecided = false;
            change.is_recent = false;
        }
        drop(file);
        drop(loan);
        Ok(self.replicas.inspect(name).is_ok())
    }

    /// Does what it can. The next inspection shows whether that was enough.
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
            if let Some(change) = &change {
                let rejected = ExternalChange { is_undecided: false, ..change.clone() };
                self.replicas.prepare_to_open(name, &rejected)?;
            }
            loan.writer = open_existing(paths, None)?;
        }
        let state = self.catalog.state(name);
        if loan.writer.as_ref().is_some_and(|writer| writer.checksum() == state.checksum) {
            return Ok(());
        }
        if let Some(previous) = change.as_ref().and_then(ExternalChange::previous_file) {
            loan.writer = None;
            return self.put_back(name, paths, previous, examined);
        }

        let Some(writer) = &mut loan.writer else { return Ok(()) };
        let backlog = self.entries.search(name, state, writer.checksum());
        if backlog.continues_file {
            if change.is_some() && !writer.has_checkpointed_content()? {
                self.kept.copy_aside(name)?;
            }
            self.entries.write(writer, &backlog.commits, state)?;
        } else if change.is_none() && has_lost_wal(paths, writer) && !backlog.commits.is_empty() {
            // Without its WAL, a partly checkpointed file has pages of several versions. Deltas
            // overwrite bytes, so repeating them does no harm, and the commit checks the result.
            self.entries.write_batch(writer, &backlog.commits, state, u64::MAX)?;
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
        prepare_new_file(&self.places, paths)?;
        let partial = paths.partial();
        let replace = || {
            previous.copy_to(&partial)?;
            examined.check(&paths.database)?;
            self.kept.set_aside(name)?;
            remove_journals(paths)?;
            system::rename(&partial, &paths.database).map_err(at(&paths.database))?;
            Ok(paths.sync_folders()?)
        };
        replace().inspect_err(|_| _ = remove(&partial))
    }

    /// Sets the file at the path of `name` aside, unless it is that database's own.
    ///
    /// # Errors
    /// Disk errors; `Unavailable` while the database is being copied.
    pub fn set_aside_foreign(&self, name: &str) -> Result<()> {
        let database = self.catalog.database(name);
        let mut file = database.file.lock();
        self.replicas.check_available(&file)?;
        self.replicas.notice_changes(&database, &mut file);
        if let Some(change) = &mut file.change {
            // The missing file must not count as deleted.
            change.is_recent = false;
        } else if database.state().exists() {
            return Ok(());
        }
        file.writer = None;
        self.kept.set_aside(name)
    }

    /// Removes the file of `name` if the log has no such database and only this node can have
    /// written it. A snapshot can skip both the creation and the drop. The node must have caught
    /// up.
    ///
    /// # Errors
    /// Disk errors; `Unavailable` while the database is being copied.
    pub fn drop_leftover(&self, name: &str) -> Result<()> {
        let paths = self.places.paths(name);
        let database = self.catalog.database(name);
        let mut file = database.file.lock();
        self.replicas.check_available(&file)?;
        let is_ours = name != MAIN && !self.places.has_place(name) && paths.checksums.exists();
        if !is_ours || file.position().is_some() || database.state().exists() {
            return Ok(());
        }
        file.writer = None;
        self.kept.drop_unrecognized(name, &paths)
    }
}

/// Whether the database file of `writer` is our own, and has no WAL.
fn has_lost_wal(paths: &Paths, writer: &Writer) -> bool {
    if stamp_at(&paths.beside("-wal")).is_some() {
        return false;
    }
    stored_stamp(paths).zip(writer.stamp()).is_some_and(|(stored, found)| stored.describes(found))
}
