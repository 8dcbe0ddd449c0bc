//! Initializes an empty data directory with a database that an import or a restore has prepared.
//!
//! This happens before the node starts, so no node can serve the empty database, and nothing has to
//! be coordinated with other members. The result is a single-member cluster with a purged log, so
//! joining nodes receive a snapshot. A flag in the identity file keeps an incomplete directory from
//! opening.

use std::path::Path;

use quorumlite_archive::Keys;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::files;
use quorumlite_base::random::{random_id, random_node_id};
use quorumlite_base::voter_policy::VoterPolicy;
use quorumlite_consensus::MemberInfo;
use quorumlite_consensus::integrity::offline;
use quorumlite_log::{Log, LogOptions};
use quorumlite_system::Database;
use quorumlite_transport::ClusterId;

use crate::backup::file::{with_decompressed, with_decrypted};
use crate::config::Config;
use crate::directory::{DataDirectory, STAGING_DIR, StoredIdentity, directory_error};
use crate::plain_file::create_database;

/// The subfolder in which the database is prepared.
pub(super) const FOLDER: &str = "quorumlite.boot";

/// Removes the unfinished copies that a killed process has left. Blocks.
///
/// # Errors
/// `CONFIG_INVALID` if the node would start empty, although it was being initialized; disk errors.
pub(crate) fn remove_unfinished(directory: &DataDirectory, config: &Config) -> Result<()> {
    let path = directory.path();
    let made = path.join(FOLDER);
    if !config.has_initial_data() && made.exists() && directory.identity()?.is_none() {
        let message = format!(
            "initializing {} was interrupted: open it with import_file or restore again, or \
             remove it",
            path.display()
        );
        return Err(Error::invalid(message));
    }
    remove(&made)?;
    remove(&path.join(STAGING_DIR))
}

/// Creates a database in the new `folder` from `file`. As for `load`, that is a database or SQL
/// text, and may be gzip and encrypted with one of `keys`. `hash` becomes the imported hash. Blocks.
///
/// # Errors
/// `CONFIG_LOAD`; disk errors.
pub(super) fn prepare(folder: &Path, file: &Path, keys: &Keys, hash: Option<&str>) -> Result<()> {
    files::create_dir_all(folder).map_err(|e| directory_error(folder, e))?;
    let cancel = Cancel::new();
    with_decrypted(file, keys, folder, &cancel, |file| {
        with_decompressed(file, folder, &cancel, |file| create_database(folder, file, hash))
    })
}

/// The stored identity, or `None` if the directory already has a database.
pub(super) fn vacant(directory: &DataDirectory) -> Result<Option<StoredIdentity>> {
    let state = directory.path().join("state");
    let log = directory.path().join("log");
    let stored = directory.identity()?.unwrap_or_default();
    if !stored.booting && stored.cluster_id.is_some() {
        return Ok(None);
    }
    // These folders may be the application's, and would be deleted. Or they belong to a node that
    // never joined, which would start an empty cluster.
    if let Some(other) =
        [&state, &log].into_iter().find(|folder| !stored.booting && folder.exists())
    {
        let message = format!(
            "{} already exists: import_file and restore need an empty directory, so move its \
             contents away",
            other.display()
        );
        return Err(Error::invalid(message));
    }
    Ok(Some(stored))
}

/// Installs the database in [`FOLDER`] for a new cluster with the ID `cluster`, or a random one.
pub(super) fn begin(
    directory: &DataDirectory,
    config: &Config,
    stored: StoredIdentity,
    cluster: Option<ClusterId>,
) -> Result<()> {
    let path = directory.path();
    let made = path.join(FOLDER);
    let state = path.join("state");
    let log = path.join("log");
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
        directory_id,
        recovering: false,
        booting: true,
    };
    directory.save_identity(&identity)?;
    remove(&state)?;
    remove(&log)?;
    let from = made.join("state");
    files::rename(&from, &state).map_err(|e| directory_error(&from, e))?;
    let from = made.join(quorumlite_pages::FOLDER);
    let databases = path.join(quorumlite_pages::FOLDER);
    if from.exists() {
        remove(&databases)?;
        files::rename(&from, &databases).map_err(|e| directory_error(&from, e))?;
    }
    remove(&made)?;

    let (database, mut writer) = Database::open(path)?;
    writer.set_owner(directory_id);
    writer.clear_locks_and_tokens();
    writer.forget_backup_key();
    let applied = database.flush()?;
    database.close();
    let options = LogOptions { owner: Some(directory_id), ..Default::default() };
    let log = Log::open(&log, options)?;
    let me = MemberInfo {
        directory: Some(directory_id),
        failure_domain: config.failure_domain.clone(),
        voter_policy: config.voters.map(VoterPolicy::new),
        ..MemberInfo::default()
    };
    offline::become_only_member(&log, &applied, &identity.node_id, me)?;
    log.close().map_err(|e| log.error().unwrap_or_else(|| Error::closed().with_source(e)))?;
    directory.save_identity(&StoredIdentity { booting: false, ..identity })
}

pub(super) fn remove(path: &Path) -> Result<()> {
    files::remove_dir_all(path).map_err(|e| directory_error(path, e))
}
