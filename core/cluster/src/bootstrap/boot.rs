//! A cluster, or a standalone database, that begins with the content of an SQLite file.
//!
//! The directory is made as that of the only member of a cluster which has let go of the beginning of its log: whoever
//! joins is sent a copy of the database. Until that is complete its identity says so, and nothing opens it.

use std::path::Path;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::files;
use quorumlite_base::voter_policy::VoterPolicy;
use quorumlite_log::{Log, LogOptions};
use quorumlite_sqlite::Database;
use quorumlite_transport::ClusterId;

use crate::backup_file::with_decompressed;
use crate::config::Config;
use crate::consensus::MemberInfo;
use crate::consensus::integrity::repair;
use crate::consensus::integrity::startup_check::random_id;
use crate::directory::{DataDirectory, StoredIdentity, directory_error};
use crate::identity::random_node_id;

/// Where the database is made, within the directory.
pub(super) const FOLDER: &str = "quorumlite.boot";
/// Where files are made ready that take the place of the content of the cluster, within the directory.
pub(crate) const STAGING_DIR: &str = "quorumlite.load";

/// Fills `directory` with the content of the file that is to be booted, if there is one, unless it has any. Blocks.
///
/// # Errors
/// Those of [`Database::adopt`]: then the directory is as empty as before. The disk failed.
pub(crate) fn boot(directory: &DataDirectory, config: &Config) -> Result<()> {
    let path = directory.path();
    // Also what a process has left there that was killed.
    let made = path.join(FOLDER);
    let goes_on = config.boot.is_some() || config.restore.is_some();
    if !goes_on && files::exists(&made) && directory.identity()?.is_none() {
        let message = format!(
            "filling {} was interrupted: open it with boot or restore again, or remove it",
            path.display()
        );
        return Err(Error::config("CONFIG_BOOT", message));
    }
    remove(&made)?;
    remove(&path.join(STAGING_DIR))?;
    let Some(file) = &config.boot else { return Ok(()) };
    let Some(stored) = vacant(directory)? else {
        tracing::info!(file = %file.display(), "there is a database already: nothing is loaded");
        return Ok(());
    };
    if let Err(e) = adopt(&made, file) {
        remove(&made)?;
        return Err(e);
    }
    begin(directory, config, stored, None)
}

/// Makes a database in `folder` of a file of SQLite's, which may be compressed. Blocks.
pub(super) fn adopt(folder: &Path, file: &Path) -> Result<()> {
    files::create_dir_all(folder).map_err(|e| directory_error(folder, e))?;
    with_decompressed(file, folder, &Cancel::new(), |file| Database::adopt(folder, file))
}

/// What `directory` says of itself, unless it has a database.
pub(super) fn vacant(directory: &DataDirectory) -> Result<Option<StoredIdentity>> {
    let (state, log) = (directory.path().join("state"), directory.path().join("log"));
    let stored = directory.identity()?.unwrap_or_default();
    if !stored.booting && stored.cluster_id.is_some() {
        return Ok(None);
    }
    // They may be an application's own, and would go; or those of a node that has never come to belong to a cluster, which
    // would begin an empty one.
    if let Some(other) =
        [&state, &log].into_iter().find(|folder| !stored.booting && files::exists(folder))
    {
        let message = format!(
            "{} is there already: boot and restore need an empty directory, so remove what is in it",
            other.display()
        );
        return Err(Error::config("CONFIG_BOOT", message));
    }
    Ok(Some(stored))
}

/// Makes the database in [`FOLDER`] that of a new cluster, whose id is `cluster` or a random one.
pub(super) fn begin(
    directory: &DataDirectory,
    config: &Config,
    stored: StoredIdentity,
    cluster: Option<ClusterId>,
) -> Result<()> {
    let path = directory.path();
    let (made, state, log) = (path.join(FOLDER), path.join("state"), path.join("log"));
    let node_id = match (&config.node_id, stored.node_id) {
        (Some(id), _) => id.clone(),
        (None, id) if id.is_empty() => random_node_id()?,
        (None, id) => id,
    };
    let directory_id = random_id()?;
    let identity = StoredIdentity {
        node_id,
        cluster_id: Some(cluster.map_or_else(random_id, Ok)?),
        is_bootstrap_node: true,
        directory_id: Some(directory_id),
        recovering: false,
        booting: true,
    };
    directory.save_identity(&identity)?;
    remove(&state)?;
    remove(&log)?;
    let from = made.join("state");
    files::rename(&from, &state).map_err(|e| directory_error(&from, e))?;
    remove(&made)?;

    let (database, mut writer) = Database::open(path)?;
    writer.set_owner(directory_id)?;
    writer.forget_locks()?;
    let applied = writer.applied();
    drop(writer);
    database.barrier()?;
    database.close();
    let options = LogOptions { owner: Some(directory_id), ..Default::default() };
    let log = Log::open(&log, options)?;
    let me = MemberInfo {
        directory: Some(directory_id),
        failure_domain: config.failure_domain.clone(),
        voter_policy: config.voters.map(VoterPolicy::new),
        ..MemberInfo::default()
    };
    repair::become_only_member(&log, &applied, &identity.node_id, me)?;
    log.close().map_err(|e| log.error().unwrap_or_else(|| Error::closed().with_source(e)))?;
    directory.save_identity(&StoredIdentity { booting: false, ..identity })
}

pub(super) fn remove(path: &Path) -> Result<()> {
    files::remove_dir_all(path).map_err(|e| directory_error(path, e))
}
