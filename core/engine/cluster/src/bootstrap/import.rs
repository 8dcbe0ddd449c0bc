//! Starts a cluster from the option `import_file`, and checks that option at every later start.
//!
//! Only the node that creates the cluster imports, and only into an empty directory.

use quorumlite_archive::Keys;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::role::Role;

use super::initialize::{self, FOLDER};
use crate::config::Config;
use crate::directory::DataDirectory;
use crate::import_file::{ACCEPTED, ImportFile, differs};
use crate::replica::Replica;

/// Initializes an empty `directory` from the `import_file`, unless the node will join a cluster.
/// Blocks.
///
/// # Errors
/// `CONFIG_LOAD` if the file is missing, is unusable or changes meanwhile, which leaves the
/// directory empty; disk errors.
pub(crate) fn import(directory: &DataDirectory, config: &Config) -> Result<()> {
    let Some(path) = &config.import_file else { return Ok(()) };
    let identity = directory.identity()?;
    // Startup reports this, and the data must not be mistaken for stray files.
    let has_lost_identity = identity.is_none() && directory.path().join("state").exists();
    if has_lost_identity || !config.join.is_empty() || config.role == Role::Learner {
        return Ok(());
    }
    let Some(file) = &config.inspected else {
        let has_cluster = identity.is_some_and(|identity| identity.cluster_id.is_some());
        // Among peers, another one may have the file.
        if !has_cluster && config.peers.is_empty() && lacks_import_file(config) {
            return Err(missing_file(format!("import_file {} does not exist", path.display())));
        }
        return Ok(());
    };
    let Some(stored) = initialize::vacant(directory)? else { return Ok(()) };
    let folder = directory.path().join(FOLDER);
    let prepared = initialize::prepare(&folder, path, &Keys::default(), Some(&file.hash));
    if let Err(error) = prepared.and_then(|()| file.check_unchanged()) {
        initialize::remove(&folder)?;
        return Err(error);
    }
    initialize::begin(directory, config, stored, None)?;
    tracing::info!(file = %path.display(), "the SQLite file was imported");
    Ok(())
}

/// Whether the option names a file that does not exist. An empty file is a valid start.
pub(super) fn lacks_import_file(config: &Config) -> bool {
    config.import_file.as_ref().is_some_and(|path| !path.exists())
}

/// The error for a new cluster whose file is missing, as `finding` says.
pub(super) fn missing_file(finding: String) -> Error {
    let message = format!("{finding}: correct the path, or omit the option to start empty");
    Error::new(ErrorCode::ConfigLoad, message)
}

/// Fails unless the cluster, which this node has entered, imported the content of `file`.
pub(crate) fn accept_import(file: &ImportFile, replica: &Replica) -> Result<()> {
    let imported = replica.consensus.system_database().imported_hash();
    if !file.is_accepted && imported.as_ref() != Some(&file.hash) {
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
