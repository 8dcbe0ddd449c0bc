//! Whose data a device's directory has, and [`sign_out`], which removes it.

use std::path::Path;

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::files;
use quorumlite_pages::markers::TOKEN_NAME_FILE;
use quorumlite_pages::{Places, SharedMemory};

use super::lock_file::LOCK_FILE;
use super::outbox_files::{OutboxFiles, WriteState};
use super::{DIAL_OUT_MARKER, DataDirectory, IDENTITY_FILE, directory_error};

const SHARED_MEMORY_FILE: &str = "quorumlite-shm";
/// Exists until all the rest is removed.
const MARKER: &str = "quorumlite.signing-out";
/// The names that a node uses in its directory, where the application may have files too.
const OWN_NAMES: [&str; 14] = [
    "node",
    "node.new",
    "log",
    "state",
    "databases",
    "incoming",
    "damaged",
    "diverged",
    "links",
    "main.db",
    "main.db-wal",
    "main.db-shm",
    "main.db-journal",
    SHARED_MEMORY_FILE,
];
const OWN_PREFIX: &str = "quorumlite.";

impl DataDirectory {
    /// The name of the token whose data this has, if that is known.
    pub(crate) fn token_name(&self) -> Result<Option<String>> {
        match std::fs::read_to_string(self.path().join(TOKEN_NAME_FILE)) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            name => name.map(Some).map_err(|error| directory_error(self.path(), error)),
        }
    }

    /// Call this before any data of the token `name` is stored.
    pub(crate) fn save_token_name(&self, name: &str) -> Result<()> {
        self.save_file(TOKEN_NAME_FILE, name, true)
    }
}

/// The error for the token `new` on a device that has the data of the token `old`.
pub(crate) fn other_token_name(old: &str, new: &str) -> Error {
    let message = format!(
        "this device has the data of the token {old:?}, which the token {new:?} must not see: call \
         sign_out first, or use another directory"
    );
    Error::new(ErrorCode::ConfigTokenName, message)
}

/// Removes the databases and the outbox of the dial-out replica at `path`, which must not be open.
/// Blocks.
///
/// # Errors
/// `CONFIG_PENDING_WRITES` if writes are pending or rejected, unless it should `discard_pending`;
/// `CONFIG_IN_USE`;
/// `CONFIG_INVALID` for the directory of any other node; disk errors.
pub fn sign_out(path: &Path, discard_pending: bool) -> Result<()> {
    if ![LOCK_FILE, IDENTITY_FILE].iter().any(|name| path.join(name).exists()) {
        return Ok(());
    }
    let directory = DataDirectory::open(path)?;
    if !path.join(MARKER).exists() {
        if !has_device_data(&directory)? {
            return Ok(());
        }
        if !discard_pending {
            let count = |state| OutboxFiles::of(path).list(state).map(|ids| ids.len());
            check_no_pending_writes(count(WriteState::Pending)?, count(WriteState::Rejected)?)?;
        }
        // A full disk is a reason to sign out, and this needs no space for content.
        directory.save_file(MARKER, "", true)?;
    }
    finish_interrupted(&directory)
}

/// # Errors
/// `CONFIG_PENDING_WRITES` unless the numbers of `pending` and `rejected` writes are 0.
pub fn check_no_pending_writes(pending: usize, rejected: usize) -> Result<()> {
    let advice = match (pending, rejected) {
        (0, 0) => return Ok(()),
        (0, _) => "show the rejected writes to the user and dismiss them",
        _ => "flush the outbox while the device is online",
    };
    let message = format!(
        "signing out would lose writes that the cluster lacks ({pending} pending, {rejected} \
         rejected), so nothing was removed: {advice}, or pass discard_pending"
    );
    Err(Error::new(ErrorCode::ConfigPendingWrites, message))
}

/// Fails for a directory that has the data of anything but a device.
fn has_device_data(directory: &DataDirectory) -> Result<bool> {
    let path = directory.path();
    let has_dialled_out =
        [DIAL_OUT_MARKER, TOKEN_NAME_FILE].iter().any(|it| path.join(it).exists());
    let is_device = match directory.identity() {
        // It has never reached a cluster, so any database in it is somebody's own.
        Ok(Some(identity)) if identity.cluster_id.is_none() && !has_dialled_out => {
            return Ok(false);
        }
        Ok(None) if !has_dialled_out && !path.join("log").exists() => return Ok(false),
        Ok(Some(identity)) => has_dialled_out && !identity.is_bootstrap_node,
        Ok(None) | Err(_) => has_dialled_out,
    };
    let problem = if !is_device {
        "belongs to a member or a standalone node, whose data may be the only copy"
    } else if !Places::load(path)?.is_empty() {
        "replicates files that are elsewhere"
    } else {
        return Ok(true);
    };
    Err(Error::invalid(format!(
        "sign_out is for devices, but {} {problem}: delete the files yourself if you are sure",
        path.display()
    )))
}

/// Removes what a [`sign_out`] that has begun should remove, if there is one.
pub(crate) fn finish_interrupted(directory: &DataDirectory) -> Result<()> {
    let dir = directory.path();
    if !dir.join(MARKER).exists() {
        return Ok(());
    }
    // A driver's connection that is still open must stop reading the deleted files.
    if dir.join(SHARED_MEMORY_FILE).exists() {
        SharedMemory::create(dir)?;
    }
    let remove_all = || {
        for path in files::list(dir)?.iter().filter(|path| is_data(path)) {
            if path.is_dir() { files::remove_dir_all(path) } else { files::remove_file(path) }?;
        }
        files::sync_dir(dir)?;
        files::remove_file(dir.join(MARKER))?;
        files::sync_dir(dir)
    };
    remove_all().map_err(|error| directory_error(dir, error))
}

fn is_data(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let is_own = OWN_NAMES.contains(&name) || name.starts_with(OWN_PREFIX);
    is_own && name != MARKER && name != LOCK_FILE
}
