//! [`Adoption`]: makes a plain SQLite file the content of a database, by sending all of its pages
//! to the log.

use std::path::Path;
use std::sync::Arc;

use quorumlite_base::error::{Effect, Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::host::folder::FileId;
use quorumlite_base::host::system;

use super::finding::Examined;
use crate::change::ChangeEncoder;
use crate::checksum_file::Stamp;
use crate::file::{File, at};
use crate::files::{Paths, has_other_names, has_own_wal, remove, with_suffix};
use crate::lock_file::LockFile;
use crate::markers::BusyMarker;
use crate::page::{Pages, set_shows_wal, shows_wal};
use crate::places::Places;
use crate::progress::Progress;
use crate::proto::Change;
use crate::store::catalog::Catalog;
use crate::store::disk::open_existing;
use crate::store::entries::Entries;
use crate::store::errors::changed_again;
use crate::store::kept_files::KeptFiles;
use crate::store::replicas::Replicas;
use crate::store::undo::Undo;
use crate::store::written_files::WrittenFiles;
use crate::writer::Writer;

/// Accepts what other programs have done to the files. The caller must hold the write lock of each
/// database that it names.
pub struct Adoption {
    places: Arc<Places>,
    catalog: Arc<Catalog>,
    entries: Arc<Entries>,
    replicas: Arc<Replicas>,
    undo: Arc<Undo>,
    kept: Arc<KeptFiles>,
    written: Arc<WrittenFiles>,
}

impl Adoption {
    pub(in crate::store) fn new(
        places: &Arc<Places>,
        catalog: &Arc<Catalog>,
        entries: &Arc<Entries>,
        replicas: &Arc<Replicas>,
        undo: &Arc<Undo>,
        kept: &Arc<KeptFiles>,
        written: &Arc<WrittenFiles>,
    ) -> Adoption {
        Adoption {
            places: places.clone(),
            catalog: catalog.clone(),
            entries: entries.clone(),
            replicas: replicas.clone(),
            undo: undo.clone(),
            kept: kept.clone(),
            written: written.clone(),
        }
    }

    /// Makes the `examined` file at the path of `name` the content of that database. `prepare` must
    /// switch the file to WAL mode and return whether it was in that mode before. `send` must
    /// commit each change.
    ///
    /// # Errors
    /// Those of `prepare`, `send` and [`Writer::open`]; `CONFIG_DATABASES` for a hard link to
    /// another database.
    pub fn adopt(
        &self,
        name: &str,
        examined: Examined,
        prepare: impl FnOnce(&Path) -> Result<bool>,
        send: impl FnMut(Change) -> Result<()>,
    ) -> Result<()> {
        let paths = self.places.paths(name);
        self.check_single_name(name, &paths.database)?;
        let mut loan = self.replicas.lend(name)?;
        loan.writer = None;
        examined.check(&paths.database)?;
        let change = loan.database.file.lock().change.clone();
        let is_overwritten = change.is_some_and(|change| !change.has_other_file(&paths.database));
        if is_overwritten && has_own_wal(&paths) {
            // If only a part of the file is new, the rest still needs the commits in the WAL.
            self.kept.copy_with_wal(name)?;
        }
        if self.catalog.state(name).exists() {
            self.kept.retire_own_wal(&paths)?;
        }
        let opened = self.prepare_and_open(name, &paths, prepare);
        // An error about a file that has gone meanwhile would mislead.
        examined.check(&paths.database)?;
        let (writer, had_wal) = opened?;
        self.send_pages(name, loan.writer.insert(writer), had_wal, send)
    }

    /// Returns the writer, and the result of `prepare`.
    fn prepare_and_open(
        &self,
        name: &str,
        paths: &Paths,
        prepare: impl FnOnce(&Path) -> Result<bool>,
    ) -> Result<(Box<Writer>, bool)> {
        let _busy = BusyMarker::new(&self.places, name);
        let had_wal = prepare(&paths.database)?;
        let writer = open_existing(paths, None)?.ok_or(crate::Error::NotADatabase)?;
        Ok((writer, had_wal))
    }

    /// As [`Adoption::adopt`], for a `file` in a temporary folder. This needs nothing of the
    /// database, so it works even if no node can read that.
    ///
    /// # Errors
    /// Those of `prepare`, `send` and [`Writer::open`].
    pub fn load(
        &self,
        name: &str,
        file: &Path,
        prepare: impl FnOnce(&Path) -> Result<bool>,
        send: impl FnMut(Change) -> Result<()>,
    ) -> Result<()> {
        let had_wal = prepare(file)?;
        let paths = Paths {
            database: file.to_owned(),
            checksums: with_suffix(file, ".checksums"),
            obstacle: None,
        };
        self.send_pages(name, &mut Writer::open(&paths, None)?, had_wal, send)
    }

    fn send_pages(
        &self,
        name: &str,
        writer: &mut Writer,
        had_wal: bool,
        mut send: impl FnMut(Change) -> Result<()>,
    ) -> Result<()> {
        let shape = writer.shape();
        let encoder = ChangeEncoder { database: name, base: self.catalog.state(name), shape };
        let mut progress = Progress::begin(format!("copying the database {name:?} to the cluster"));
        let read = |number, page: &mut [u8]| {
            progress.advance(u64::from(number - 1) * page.len() as u64, shape.bytes());
            Ok(writer.read(number, page)?)
        };
        let content = encoder.encode(None, 1..=shape.page_count, read, &mut send)?;
        let adopted = content.result();
        let mut first_page = shape.zeros();
        writer.read(1, &mut first_page)?;
        send(content)?;

        // The journal mode needs a commit of its own, so that the first one describes the file as
        // it is.
        if had_wal || !shows_wal(&first_page) {
            return Ok(());
        }
        set_shows_wal(&mut first_page, false);
        let read = |_, page: &mut [u8]| {
            page.copy_from_slice(&first_page);
            Ok(())
        };
        let encoder = ChangeEncoder { database: name, base: adopted, shape };
        let journal_mode = encoder.encode(Some(writer), [1], read, &mut send);
        journal_mode.and_then(send).map_err(|error| error.with_effect(Effect::Unknown))
    }

    /// Two databases in one file would overwrite each other's pages.
    fn check_single_name(&self, name: &str, path: &Path) -> Result<()> {
        if !has_other_names(path) {
            return Ok(());
        }
        let id_of = |name: &str| FileId::of_target(&self.places.paths(name).database).ok();
        let own = id_of(name);
        let Some(other) = self.catalog.find(|other| other != name && id_of(other) == own) else {
            return Ok(());
        };
        let message = format!(
            "{} is a hard link to the database {other:?}: remove one of the names, or make a copy",
            path.display()
        );
        Err(Error::new(ErrorCode::ConfigDatabases, message))
    }

    /// Call this before committing the deletion or the new name of the file of `name`.
    pub fn accept_change(&self, name: &str) {
        if let Some(change) = &mut self.catalog.database(name).file.lock().change {
            change.is_accepted = true;
        }
    }

    /// Saves the database `name` from its moved or deleted file, if that is still open.
    pub fn save_previous(&self, name: &str) {
        let state = self.catalog.state(name);
        let change = self.catalog.database(name).file.lock().change.clone();
        let Some(change) = change else { return };
        if !self.undo.lacks_copy(state.version) {
            return;
        }
        let Some(previous) = &change.descriptor else {
            let paths = self.places.paths(name);
            if !paths.database.exists() || change.has_other_file(&paths.database) {
                self.undo.save_wal(&paths);
            }
            return;
        };
        if !previous.is_deleted() {
            self.written.add_moved(previous);
        }
        self.undo.save_with(name, state.version, state.shape().bytes(), |copy| {
            previous.copy_to(copy)?;
            if change.index < state.index || change.previous_file().is_none() {
                self.complete_copy(name, copy)?;
            }
            Ok(())
        });
    }

    /// Gives the file of the database `name`, which is now called `new_name`, every applied commit.
    ///
    /// # Errors
    /// `Corruption` if the log does not continue it; `Unavailable` if it has moved again; disk
    /// errors.
    pub fn complete_renamed(&self, name: &str, new_name: &str) -> Result<()> {
        let old = self.places.paths(name);
        let new = self.places.paths(new_name);
        let mut source = self.replicas.lend(name)?;
        let mut target = self.replicas.lend(new_name)?;
        let is_taken =
            self.catalog.state(new_name).exists() && target.database.file.lock().seen.is_some();
        let change = source.database.file.lock().change.clone().ok_or_else(changed_again)?;
        if is_taken || !change.is_at(&new.database) {
            return Err(changed_again());
        }
        let _busy = BusyMarker::new(&self.places, new_name);
        source.writer = None;
        target.writer = None;
        if change.previous_file().is_some() && change.index >= self.catalog.state(name).index {
            return Ok(());
        }

        self.move_wal(&old, &new)?;
        let open = || File::open_existing(&new.database, false);
        let descriptor = LockFile::open(&new.database, false, None, open)?;
        let was_touched = change.descriptor.is_some() && change.previous_file().is_none();
        let completed = self.complete_copy(name, &new.database);
        if FileId::of_target(&new.database).ok() != Some(descriptor.id()?) {
            return Err(changed_again());
        }

        let mut file = source.database.file.lock();
        let Some(change) = &mut file.change else { return Err(changed_again()) };
        change.descriptor = None;
        let is_unknown =
            completed.as_ref().is_err_and(|error| error.kind() == ErrorKind::Corruption);
        if was_touched && is_unknown {
            // Another program has written to the complete file, which is therefore a new one.
            return Err(changed_again());
        }
        change.before = Stamp::of(&descriptor)?;
        change.index = completed?;
        change.descriptor = Some(descriptor.into());
        Ok(())
    }

    /// Makes our WAL follow its renamed database file.
    fn move_wal(&self, old: &Paths, new: &Paths) -> Result<()> {
        self.kept.retire_own_wal(new)?;
        if has_own_wal(old) {
            let wal = old.beside("-wal");
            remove(&old.beside("-shm"))?;
            remove(&new.beside("-shm"))?;
            system::rename(&wal, new.beside("-wal")).map_err(at(&wal))?;
        }
        Ok(())
    }

    /// Brings the earlier version of the database `name` at `path` up to date, and returns the log
    /// index of its last commit.
    fn complete_copy(&self, name: &str, path: &Path) -> Result<u64> {
        let state = self.catalog.state(name);
        self.entries.complete_copy(&self.places, name, state, path)?;
        Ok(state.index)
    }
}
