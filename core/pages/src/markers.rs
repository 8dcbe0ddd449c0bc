//! What a data directory remembers about the files in its places, apart from the databases.

use std::io;
use std::path::Path;

use quorumlite_base::error::Result;
use quorumlite_base::host::files;

use crate::file::at;
use crate::files::{remove, sync_folder};
use crate::places::replace_file;

/// Has the [key](crate::Places::keys) of each new place on a line.
const NEW_PLACES: &str = "quorumlite.new-places";
/// Exists if this machine was the last to run the application, as far as it knows.
const RAN_LAST: &str = "quorumlite.ran-last";

/// The keys of the places of the node in `dir` whose existing files the cluster has yet to adopt.
///
/// # Errors
/// Disk errors.
pub fn new_places(dir: &Path) -> Result<Vec<String>> {
    let path = dir.join(NEW_PLACES);
    match std::fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        read => Ok(read.map_err(at(&path))?.lines().map(str::to_owned).collect()),
    }
}

/// Sets what [`new_places`] returns, durably.
///
/// # Errors
/// Disk errors.
pub fn set_new_places(dir: &Path, keys: &[String]) -> Result<()> {
    let path = dir.join(NEW_PLACES);
    if !keys.is_empty() {
        return replace_file(&path, &keys.join("\n"));
    }
    remove(&path)?;
    Ok(sync_folder(dir)?)
}

/// Whether the machine of the node in `dir` ran the application last. If so, the files in its places
/// that are not replicated are the application's own, and no leftovers.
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
