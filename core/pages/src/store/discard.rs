//! Gets files out of the way. One that may have another program's data is **kept aside** until the user
//! deletes it. That of a dropped database stays in the data directory for a while, because one mistaken
//! `rm` reaches every replica.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::host::system;

use super::Store;
use super::replay::{create_folder, stamp_at};
use crate::file::at;
use crate::files::{Paths, remove, sync_folder, with_suffix};
use crate::places::{FOLDER, MAIN, RESERVED_SUFFIX};

/// How long the files of a dropped database are kept.
const RETENTION: Duration = Duration::from_secs(3600);

impl Store {
    /// Renames the file and its journals, and tells the user.
    pub(super) fn keep_aside(&self, paths: &Paths) -> Result<()> {
        let kept =
            with_suffix(&paths.database, &format!(".kept-{}{RESERVED_SUFFIX}", now().as_millis()));
        for suffix in ["-wal", "-journal", ""] {
            let from = paths.beside(suffix);
            if from.exists() {
                system::rename(&from, with_suffix(&kept, suffix)).map_err(at(&from))?;
            }
        }
        remove(&paths.beside("-shm"))?;
        forget(paths)?;
        let notice = format!(
            "{} differed from the cluster's database, so this node no longer uses it. It is kept as \
             {}: delete it if it has nothing that you need, or move it back while the application is active \
             here, to make it the database",
            paths.database.display(),
            kept.display()
        );
        tracing::warn!("{notice}");
        *self.notice.lock() = Some((kept, notice));
        Ok(())
    }

    /// Removes what belongs to a dropped database. Unless `is_ours`, the file is another one and stays.
    pub(super) fn drop_files(&self, name: &str, paths: &Paths, is_ours: bool) -> Result<()> {
        if is_ours {
            self.discard(name, paths, &["", "-wal", "-shm"])?;
        } else if stamp_at(&paths.database).is_none() {
            self.discard(name, paths, &["-wal", "-shm"])?;
        }
        forget(paths)
    }

    /// Removes our file of a dropped database, which a power cut or damage has made unrecognizable. It
    /// would otherwise be adopted as a new database.
    pub(super) fn drop_unrecognized(&self, name: &str, paths: &Paths) -> Result<()> {
        if self.holds_data(paths)? {
            self.keep_aside(paths)
        } else {
            self.drop_files(name, paths, true)
        }
    }

    /// Removes the file of `name` if the log has no such database and only this node can have written
    /// it. A snapshot can skip both the creation and the drop. The node must have caught up.
    ///
    /// # Errors
    /// Disk errors; `Unavailable` while the database is being copied.
    pub fn drop_leftover(&self, name: &str) -> Result<()> {
        let paths = self.places.paths(name);
        let database = self.database(name);
        let mut file = database.file.lock();
        self.check_available(&file)?;
        let is_ours = name != MAIN && !self.places.has_place(name) && paths.checksums.exists();
        let is_identified = file.writer.as_ref().is_some_and(|writer| writer.position().is_some());
        if !is_ours || is_identified || database.history.lock().state.exists() {
            return Ok(());
        }
        file.writer = None;
        self.drop_unrecognized(name, &paths)
    }

    /// Moves the files with these `suffixes` to the data directory, or deletes them if that is on
    /// another volume.
    pub(super) fn discard(&self, name: &str, paths: &Paths, suffixes: &[&str]) -> Result<()> {
        let (folder, file) = (self.dropped_folder(), name.rsplit('/').next().unwrap_or(name));
        let target = folder.join(format!("{}-{file}", now().as_micros()));
        for suffix in suffixes {
            let path = paths.beside(suffix);
            let has_data = *suffix != "-shm" && stamp_at(&path).is_some();
            let keep = || {
                create_folder(&folder).is_ok()
                    && system::rename(&path, with_suffix(&target, suffix)).is_ok()
            };
            if !(has_data && keep()) {
                remove(&path)?;
            }
        }
        Ok(())
    }

    /// Deletes the files of databases that were dropped long enough ago.
    pub(super) fn delete_dropped(&self) {
        for entry in fs::read_dir(self.dropped_folder()).into_iter().flatten().flatten() {
            let time = entry.file_name().to_str().and_then(|it| it.split('-').next()?.parse().ok());
            if time.is_some_and(|time| now().abs_diff(Duration::from_micros(time)) >= RETENTION) {
                _ = remove(&entry.path());
            }
        }
    }

    fn dropped_folder(&self) -> PathBuf {
        self.places.dir().join(FOLDER).join("dropped")
    }
}

/// Removes the checksums. Without them, a file that returned after a power cut would be adopted.
fn forget(paths: &Paths) -> Result<()> {
    if let Some(folder) = paths.database.parent().filter(|folder| folder.exists()) {
        sync_folder(folder)?;
    }
    Ok(remove(&paths.checksums)?)
}

fn now() -> Duration {
    env::wall_clock().duration_since(UNIX_EPOCH).unwrap_or_default()
}
