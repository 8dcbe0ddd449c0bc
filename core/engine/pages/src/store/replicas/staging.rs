//! Writes a large new database while its chunks arrive.
//!
//! Writing gigabytes only at the commit would keep the apply thread from all other databases for
//! that long. So the chunks are **staged** in a [`NewFile`] in the data directory, and the commit
//! only gives that its name. The log still has them, so after any failure the file is written again
//! from there.

use std::path::Path;

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::disk::Space;
use quorumlite_base::host::files;
use quorumlite_base::host::folder::FileId;

use super::Replicas;
use crate::delta::Delta;
use crate::file::remove;
use crate::places::FOLDER;
use crate::proto::Change;
use crate::store::database::{Database, FileState, Staged};
use crate::store::disk::{create_folder, prepare_new_file};
use crate::store::history::Commit;
use crate::store::undo::min_free;
use crate::writer::NewFile;

const EXTENSION: &str = "staged";

/// Removes what an earlier process has staged in the data directory `dir`.
pub(in crate::store) fn remove_staged_files(dir: &Path) {
    for path in files::list(&dir.join(FOLDER)).unwrap_or_default() {
        if path.extension().is_some_and(|extension| extension == EXTENSION) {
            _ = remove(&path);
        }
    }
}

/// The device on which `path` is, or would be created. A file cannot be renamed to another.
fn volume_of(path: &Path) -> Option<u64> {
    let nearest = path.ancestors().find_map(|path| FileId::of_target(path).ok())?;
    Some(nearest.numbers().0)
}

impl Replicas {
    /// Stages `chunk`, which is in the history already, if it belongs to a new file.
    pub(in crate::store) fn stage(&self, chunk: &Change) {
        let database = self.catalog.database(&chunk.database);
        let version = chunk.result().version;
        let mut file = database.file.lock();
        if chunk.chunks == 0 {
            // The new one has the same temporary name.
            file.staged = None;
            file.staged = self.begin_staging(&database, chunk);
        }
        let is_next =
            |staged: &mut Staged| (staged.version, staged.parts) == (version, chunk.chunks);
        let Some(mut staged) = file.staged.take_if(is_next) else { return };
        if Delta::parse(&chunk.delta).and_then(|delta| staged.file.apply(delta)).is_ok() {
            staged.parts += 1;
            file.staged = Some(staged);
        }
    }

    fn begin_staging(&self, database: &Database, first: &Change) -> Option<Staged> {
        let state = first.result();
        let has_space = |space: Space| space.free > state.shape().bytes() + min_free(space);
        let path = self.places.paths(&database.name).database;
        // After a restart, an old chunk may belong to a database that has been dropped since.
        let is_wanted = state.is_independent()
            && !database.state().exists()
            && !path.exists()
            && volume_of(&path) == volume_of(self.places.dir())
            && Space::at(self.places.dir()).is_some_and(has_space);
        if !is_wanted {
            return None;
        }
        create_folder(&self.places.dir().join(FOLDER)).ok()?;
        let path = self.places.private_path(&database.name, EXTENSION);
        let file = NewFile::create(path, state.shape()).ok()?;
        Some(Staged { version: state.version, parts: 0, file })
    }

    /// Creates the missing file of `name` with the content of `commit`, which needs no earlier pages.
    pub(super) fn create_file(
        &self,
        name: &str,
        file: &mut FileState,
        commit: &Commit,
    ) -> Result<()> {
        let paths = self.places.paths(name);
        prepare_new_file(&self.places, &paths)?;
        let complete = |mut new: NewFile, present_parts: u32| -> Result<()> {
            self.entries.write_new(&mut new, &commit.parts[present_parts as usize..])?;
            new.finish(&paths, commit.state.position())?;
            Ok(())
        };
        let staged = file.staged.take_if(|staged| staged.version == commit.state.version);
        let is_final =
            |error: &Error| error.code() == ErrorCode::StorageFailed || paths.database.exists();
        match staged.map(|staged| complete(staged.file, staged.parts)) {
            Some(Ok(())) => Ok(()),
            Some(Err(error)) if is_final(&error) => Err(error),
            _ => complete(NewFile::create(paths.partial(), commit.state.shape())?, 0),
        }
    }

    /// Removes the staged file of `database` if its commit is not likely to need it any more.
    pub(in crate::store) fn expire_staged(&self, database: &Database) {
        let Some(mut file) = database.file.try_lock() else { return };
        let expired =
            file.staged.take_if(|staged| !database.history.lock().expects(staged.version));
        drop(file);
        drop(expired);
    }

    /// Whether this node is known to have a staged file for `name`. This does not block.
    pub fn is_staged(&self, name: &str) -> bool {
        self.catalog.database(name).file.try_lock().is_some_and(|file| file.staged.is_some())
    }

    /// Whether a later sync may have to remove a staged file. This does not block.
    pub(in crate::store) fn has_staged_files(&self) -> bool {
        let is_staged =
            |database: &Database| database.file.try_lock().is_none_or(|file| file.staged.is_some());
        self.catalog.all().iter().any(|database| is_staged(database))
    }
}
