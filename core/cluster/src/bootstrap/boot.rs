//! Initializes a new cluster or standalone database from an SQLite file.
//!
//! The result is a single-member cluster with a purged log, so joining nodes receive a snapshot. A
//! flag in the identity file keeps an incomplete directory from opening.

use std::path::Path;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::files;
use quorumlite_base::role::Role;
use quorumlite_base::voter_policy::VoterPolicy;
use quorumlite_log::{Log, LogOptions};
use quorumlite_system::Database;
use quorumlite_transport::ClusterId;

use crate::backup::file::gzip::with_decompressed;
use crate::config::Config;
use crate::directory::{DataDirectory, STAGING_DIR, StoredIdentity, directory_error};
use crate::import_file::{ACCEPTED, ImportFile, differs};
use crate::plain_file;
use crate::replica::Replica;
use quorumlite_base::random::{random_id, random_node_id};
use quorumlite_consensus::MemberInfo;
use quorumlite_consensus::integrity::repair;

/// The subfolder in which the database is prepared.
pub(super) const FOLDER: &str = "quorumlite.boot";

/// Initializes an empty `directory` from the `boot` file, if one is configured. Blocks.
///
/// # Errors
/// Those of [`plain_file::adopt`], which leave the directory empty; disk errors.
pub(crate) fn boot(directory: &DataDirectory, config: &Config) -> Result<()> {
    let path = directory.path();
    // A killed process may have left this folder.
    let made = path.join(FOLDER);
    let will_initialize = config.boot.is_some() || config.has_initial_data();
    if !will_initialize && made.exists() && directory.identity()?.is_none() {
        let message = format!(
            "initializing {} was interrupted: open it with boot, restore or import_file again, or remove it",
            path.display()
        );
        return Err(Error::invalid(message));
    }
    remove(&made)?;
    remove(&path.join(STAGING_DIR))?;
    let Some(file) = &config.boot else { return Ok(()) };
    let Some(stored) = vacant(directory)? else {
        tracing::info!(file = %file.display(), "skipping the initial load, because a database already exists");
        return Ok(());
    };
    if let Err(e) = adopt(&made, file) {
        remove(&made)?;
        return Err(e);
    }
    begin(directory, config, stored, None)
}

/// Initializes an empty `directory` from `file`, unless the node will join a cluster. Blocks.
///
/// # Errors
/// As [`boot`], and `CONFIG_LOAD` if the file changes meanwhile.
pub(crate) fn import(directory: &DataDirectory, config: &Config, file: &ImportFile) -> Result<()> {
    // Startup reports this, and the data must not be mistaken for stray files.
    let lost_identity = directory.identity()?.is_none() && directory.path().join("state").exists();
    if lost_identity || !config.join.is_empty() || config.role == Role::Learner {
        return Ok(());
    }
    let Some(stored) = vacant(directory)? else { return Ok(()) };
    let made = directory.path().join(FOLDER);
    files::create_dir_all(&made).map_err(|e| directory_error(&made, e))?;
    let adopted = plain_file::adopt(&made, &file.path, Some(&file.hash));
    if let Err(e) = adopted.and_then(|()| file.check_unchanged()) {
        return remove(&made).and(Err(e));
    }
    begin(directory, config, stored, None)?;
    tracing::info!(file = %file.path.display(), "the SQLite file was imported");
    Ok(())
}

/// Creates a database in `folder` from an SQLite file, which may be gzip. Blocks.
pub(super) fn adopt(folder: &Path, file: &Path) -> Result<()> {
    files::create_dir_all(folder).map_err(|e| directory_error(folder, e))?;
    with_decompressed(file, folder, &Cancel::new(), |file| plain_file::adopt(folder, file, None))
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
            "{} already exists: boot and restore need an empty directory, so move its contents away",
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
    repair::become_only_member(&log, &applied, &identity.node_id, me)?;
    log.close().map_err(|e| log.error().unwrap_or_else(|| Error::closed().with_source(e)))?;
    directory.save_identity(&StoredIdentity { booting: false, ..identity })
}

pub(super) fn remove(path: &Path) -> Result<()> {
    files::remove_dir_all(path).map_err(|e| directory_error(path, e))
}

/// Fails unless the cluster, which this node has entered, imported the content of `file`.
pub(crate) fn accept_import(file: &ImportFile, replica: &Replica) -> Result<()> {
    if !file.is_accepted
        && replica.consensus.database().imported_hash().as_ref() != Some(&file.hash)
    {
        return Err(differs(file.path.display()));
    }
    // A node with a full disk must still open.
    if let Err(error) = replica.identity.save_file(ACCEPTED, &file.record(), false) {
        tracing::warn!(%error, "cannot record the check of import_file");
    }
    Ok(())
}

/// Checks the `import_file` of a client against the one that the owner has accepted.
///
/// # Errors
/// `CONFIG_LOAD`.
pub async fn check_import_file(config: &Config) -> Result<()> {
    quorumlite_sqlite::initialize()?;
    match ImportFile::inspect(config.import_file.clone(), &config.dir).await? {
        Some(file) if !file.is_accepted => Err(differs(file.path.display())),
        _ => Ok(()),
    }
}
