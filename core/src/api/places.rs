//! Tells a node which of an application's own SQLite files it replicates.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::private::{self, Existing};
use quorumlite_cluster::DataDirectory;
use quorumlite_pages::store::stored_synced_index;
use quorumlite_pages::{Places, markers};

/// How long another process may take to save its places.
const SAVE_TIME: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// As [`Places::parse`], for a node that is about to start. Blocks.
///
/// # Errors
/// Those of that function, and of [`Places::check_not_switched`].
pub fn parse_places(arguments: &[PathBuf]) -> Result<Places> {
    let places = Places::parse(arguments)?;
    if let Some(first) = arguments.first() {
        places.check_not_switched(first, stored_synced_index)?;
    }
    Ok(places)
}

/// Makes the node in the data directory of `places` use them from its next start, unless it has
/// them among its own already. Returns the node's places. Blocks.
///
/// # Errors
/// `Config` (`CONFIG_DATABASES`) if the node is running with other places, or if a file would get a
/// second name or node; disk errors.
pub fn set_places(places: Places) -> Result<Places> {
    places.check_conflicts()?;
    let dir = quorumlite_cluster::canonical(places.dir())?;
    // Another process may be starting the node with the same places.
    let deadline = env::now() + SAVE_TIME;
    while env::now() < deadline {
        let stored = Places::load(&dir)?;
        let is_included = stored.includes(&places);
        if is_included && !is_rollback(&stored, &places)? {
            return Ok(stored);
        } else if let Some(_locked) = DataDirectory::try_lock(&dir, false)? {
            note_new_places(&dir, &stored, &places)?;
            // The directory is often inside a checkout, where `git clean` would delete it.
            _ = private::create_file(&dir.join(".gitignore"), Existing::Truncate)
                .and_then(|mut file| file.write_all(b"*\n"));
            return places.save().map(|()| places);
        } else if is_included {
            return Ok(stored);
        }
        env::block_for(RETRY_INTERVAL);
    }
    let message = format!(
        "the node in {} is running with other databases: stop it first, or give the same \
         --database options",
        dir.display()
    );
    Err(Error::new(ErrorCode::ConfigDatabases, message))
}

/// Whether `places` only leave out some that were added and never used. If the node kept those, it
/// would wait for the other machines to add them.
fn is_rollback(stored: &Places, places: &Places) -> Result<bool> {
    let unfinished = markers::new_places(stored.dir())?;
    let kept = places.keys();
    let mut omitted = stored.keys();
    omitted.retain(|key| !kept.contains(key));
    Ok(!omitted.is_empty()
        && omitted.iter().all(|key| unfinished.contains(key))
        && !stored.has_databases_outside(places))
}

/// Records which of the `places` have files that the cluster has yet to adopt.
fn note_new_places(dir: &Path, stored: &Places, places: &Places) -> Result<()> {
    let unfinished = markers::new_places(dir)?;
    let known = stored.keys();
    let mut keys = places.keys();
    keys.retain(|key| unfinished.contains(key) || !known.contains(key));
    markers::set_new_places(dir, &keys)
}

/// # Errors
/// `Config` (`FORMAT_TOO_OLD`) if `dir` is a data directory of version 0.2.
pub fn check_format(dir: &Path) -> Result<()> {
    DataDirectory::check_format(dir)
}
