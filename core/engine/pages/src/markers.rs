//! What a data directory remembers about the files in its places, apart from the databases.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use quorumlite_base::error::Result;
use quorumlite_base::host::files;

use crate::file::at;
use crate::files::{remove, sync_folder};
use crate::places::{Places, replace_file};

/// Has the [key](crate::Places::keys) of each new place.
const NEW_PLACES: &str = "quorumlite.new-places";
/// Exists if this machine was the last to run the application, as far as it knows.
const RAN_LAST: &str = "quorumlite.ran-last";
/// Has the name and the member of each dispute.
const DISPUTES: &str = "quorumlite.disputes";
/// Has the name of the token with which the directory first reached its cluster.
pub const TOKEN_NAME_FILE: &str = "quorumlite.token-name";
/// Exists if the directory has the data of a token, but was last opened without it.
const WITHOUT_TOKEN: &str = "quorumlite.without-token";
/// Ends each item of a list. A name can have any other character.
const TERMINATOR: &str = "\0";
/// The extension of a [`BusyMarker`]'s [private path](Places::private_path).
pub const BUSY_EXTENSION: &str = "busy";

/// The names of dropped databases that another program's file has taken, each with the ID of the
/// member that has the file.
pub type Disputes = BTreeSet<(String, String)>;

/// A file that exists while the node opens a database as another program would. It keeps
/// `quorumlite run` from reporting such a program.
pub struct BusyMarker(PathBuf);

impl BusyMarker {
    pub(crate) fn new(places: &Places, name: &str) -> BusyMarker {
        let path = places.private_path(name, BUSY_EXTENSION);
        // A crash may have left one. A failure causes only a needless warning.
        _ = remove(&path);
        _ = files::create(&path);
        BusyMarker(path)
    }
}

impl Drop for BusyMarker {
    fn drop(&mut self) {
        _ = remove(&self.0);
    }
}

/// The keys of the places of the node in `dir` whose existing files the cluster has yet to adopt.
///
/// # Errors
/// Disk errors.
pub fn new_places(dir: &Path) -> Result<Vec<String>> {
    read_list(&dir.join(NEW_PLACES))
}

/// Sets what [`new_places`] returns, durably.
///
/// # Errors
/// Disk errors.
pub fn set_new_places(dir: &Path, keys: &[String]) -> Result<()> {
    write_list(dir, NEW_PLACES, keys)
}

/// Whether the machine of the node in `dir` ran the application last. If so, the files in its
/// places that are not replicated are the application's own, and no leftovers.
pub fn ran_last(dir: &Path) -> bool {
    dir.join(RAN_LAST).exists()
}

/// Sets what [`ran_last`] returns, durably.
///
/// # Errors
/// Disk errors.
pub fn set_ran_last(dir: &Path, has_run: bool) -> Result<()> {
    let path = dir.join(RAN_LAST);
    if has_run == ran_last(dir) {
        return Ok(());
    } else if has_run {
        files::create(&path).map_err(at(&path))?;
    } else {
        remove(&path)?;
    }
    Ok(sync_folder(dir)?)
}

pub(crate) fn disputes(dir: &Path) -> Result<Disputes> {
    let items = read_list(&dir.join(DISPUTES))?;
    Ok(items.as_chunks().0.iter().map(|[name, member]| (name.clone(), member.clone())).collect())
}

pub(crate) fn set_disputes(dir: &Path, disputes: &Disputes) -> Result<()> {
    let items: Vec<_> =
        disputes.iter().cloned().flat_map(|(name, member)| [name, member]).collect();
    write_list(dir, DISPUTES, &items)
}

/// The name of the token with which the node in `dir` runs, if it has one.
///
/// # Errors
/// The file cannot be read.
pub fn active_token_name(dir: &Path) -> Result<Option<String>> {
    let path = dir.join(TOKEN_NAME_FILE);
    // This is also false for a guest of `quorumlite run`, which cannot look into the directory.
    if !path.exists() || dir.join(WITHOUT_TOKEN).exists() {
        return Ok(None);
    }
    Ok(Some(std::fs::read_to_string(&path).map_err(at(&path))?))
}

/// Records whether the node in `dir` runs with a token, for [`active_token_name`]. Each start does
/// that, so it needs no sync.
///
/// # Errors
/// The file cannot be created or removed.
pub fn set_has_token(dir: &Path, has_token: bool) -> Result<()> {
    let path = dir.join(WITHOUT_TOKEN);
    let is_needed = !has_token && dir.join(TOKEN_NAME_FILE).exists();
    if is_needed && !path.exists() {
        files::create(&path).map_err(at(&path))?;
    } else if !is_needed && path.exists() {
        remove(&path)?;
    }
    Ok(())
}

/// The items that [`write_list`] has stored at `path`. A missing file has none.
///
/// # Errors
/// Disk errors.
pub fn read_list(path: &Path) -> Result<Vec<String>> {
    match std::fs::read_to_string(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        read => {
            Ok(read.map_err(at(path))?.split_terminator(TERMINATOR).map(str::to_owned).collect())
        }
    }
}

/// Stores `items` as `file` in `dir`, atomically and durably.
///
/// # Errors
/// Disk errors.
pub fn write_list(dir: &Path, file: &str, items: &[String]) -> Result<()> {
    let path = dir.join(file);
    if !items.is_empty() {
        return replace_file(&path, &(items.join(TERMINATOR) + TERMINATOR));
    }
    remove(&path)?;
    Ok(sync_folder(dir)?)
}
