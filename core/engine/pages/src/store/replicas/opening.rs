//! Opens or creates the file of a database, without destroying another program's data.

use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use quorumlite_base::error::Result;
use quorumlite_base::host::private::{self, Existing};
use quorumlite_base::host::{ballast, files, system};

use super::Replicas;
use crate::checksum_file::ChecksumFile;
use crate::file::{File, at};
use crate::files::{
    Paths, remove, remove_journals, sync_folder_of, wal_covers_foreign_file, with_suffix,
};
use crate::page::Pages;
use crate::store::database::{Database, FileState};
use crate::store::disk::{holds_data, open_existing, prepare_new_file, stamp_at, stored_origin};
use crate::store::external_change::ExternalChange;
use crate::writer::Writer;

impl Replicas {
    /// Opens the file, if there is one that can be a replica.
    pub(super) fn open_writer(&self, database: &Arc<Database>, file: &mut FileState) -> Result<()> {
        let name = &database.name;
        let paths = self.places.paths(name);
        // An earlier version that another program has put back must not be taken for our own file.
        let was_changed = file.undecided_change().is_some_and(|change| change.was_observed);
        let history = database.history.lock();
        let synced = match history.unsynced.first() {
            Some(first) if !was_changed => first.base,
            _ => history.state.position(),
        };
        let is_known = !history.is_empty();
        let is_dropped = is_known && !history.state.exists();
        drop(history);

        if is_dropped && self.places.is_alias(name) {
            return Ok(());
        }
        // Neither the log nor this node has used the path, so any file there is the application's.
        if !is_known && !paths.checksums.exists() {
            return Ok(());
        }
        // A file that cannot be reached is not missing.
        paths.check_reachable()?;
        paths.database.try_exists().map_err(at(&paths.database))?;
        self.move_to_place(name, &paths)?;
        if let Some(change) = &file.change
            && !self.prepare_to_open(name, change)?
        {
            return Ok(());
        }
        // Even a read needs a new WAL index.
        ballast::release_if_full(self.places.dir());
        if let Some(writer) = open_existing(&paths, Some(synced))? {
            self.open.add(database, file, writer);
        }
        Ok(())
    }

    /// Returns whether the file of `name` may be opened after `change`, and keeps what that would
    /// destroy.
    pub(in crate::store) fn prepare_to_open(
        &self,
        name: &str,
        change: &ExternalChange,
    ) -> Result<bool> {
        let paths = self.places.paths(name);
        if stamp_at(&paths.database).is_none() {
            return Ok(false);
        }
        let is_replaced = change.has_other_file(&paths.database);
        if change.is_undecided && change.was_observed {
            // Opening would also create files beside another program's database, which may be
            // incomplete.
            return Ok(!is_replaced && !wal_covers_foreign_file(&paths)?);
        }
        // A power cut during a checkpoint leaves torn pages.
        let origin = stored_origin(&paths);
        let may_be_torn = !is_replaced
            && !change.was_observed
            && !origin.is_some_and(|origin| origin.is_from_this_boot());
        if !may_be_torn && wal_covers_foreign_file(&paths)? {
            self.kept.copy_aside(name)?;
        }
        Ok(true)
    }

    /// Returns a writer whose content may be overwritten with pages of `page_size`. That is `own`
    /// if possible. Without it, any existing file is set aside.
    pub(in crate::store) fn writer_to_overwrite(
        &self,
        name: &str,
        own: Option<Box<Writer>>,
        page_size: u32,
    ) -> Result<Box<Writer>> {
        let paths = self.places.paths(name);
        prepare_new_file(&self.places, &paths)?;
        // A crash may have left it.
        _ = remove(&paths.partial());
        let permissions = fs::metadata(&paths.database).map(|found| found.permissions());
        match own {
            Some(writer) if writer.shape().page_size == page_size => return Ok(writer),
            Some(writer) => drop(writer),
            None if holds_data(&paths)? => self.kept.set_aside(name)?,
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
            if let Ok(permissions) = permissions {
                _ = file.set_permissions(permissions);
            }
        }
        Ok(Box::new(Writer::create(&paths, page_size)?))
    }

    /// Moves a database out of the data directory, where it was restored or kept before it had a
    /// place.
    fn move_to_place(&self, name: &str, paths: &Paths) -> Result<()> {
        let sources = [self.places.private_path(name, "db"), self.places.unplaced_path(name)];
        let Some(source) = sources.iter().find(|path| **path != paths.database && path.exists())
        else {
            return Ok(());
        };
        prepare_new_file(&self.places, paths)?;
        self.kept.set_aside(name)?;
        // SQLite would apply the WAL of a deleted file to this one. That is worth keeping for a
        // while, unlike the copy from an earlier attempt.
        let wal = with_suffix(source, "-wal");
        let new_wal = paths.beside("-wal");
        if stamp_at(&new_wal).is_some() && !File::have_same_bytes(&wal, &new_wal).unwrap_or(false) {
            self.kept.retire(paths)?;
        }
        remove_journals(paths)?;

        // The database comes last, so that all this is repeated after a crash.
        if stamp_at(&wal).is_some() {
            copy_atomically(&wal, &paths.partial(), &new_wal).map_err(at(&new_wal))?;
        }
        paths.sync_folders()?;
        if system::rename(source, &paths.database).is_err() {
            // The place is on another volume.
            let to = &paths.database;
            copy_atomically(source, &paths.partial(), to).map_err(at(to))?;
        }
        paths.sync_folders()?;
        // For as long as the source exists it would be moved again, and so needs its WAL.
        remove(source)?;
        sync_folder_of(source)?;
        remove(&wal)?;
        remove(&with_suffix(source, "-shm"))?;
        Ok(sync_folder_of(source)?)
    }
}

/// The copy is called `partial` until it is complete and synced.
fn copy_atomically(from: &Path, partial: &Path, to: &Path) -> io::Result<()> {
    let copy = || {
        files::copy(from, partial)?;
        files::sync(partial)?;
        system::rename(partial, to)
    };
    copy().inspect_err(|_| _ = remove(partial))
}
