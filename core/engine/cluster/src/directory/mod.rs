//! [`DataDirectory`]: the directory lock and the identity file.

pub(crate) mod home;
pub(crate) mod lock_file;
pub(crate) mod outbox_files;
pub(crate) mod sign_out;

use std::fs::{self, File};
use std::io::{ErrorKind as IoKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorumlite_base::address::validate_node_id;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::disk::{self, Cause};
use quorumlite_base::host::durable;
use quorumlite_base::host::folder::Folder;
use quorumlite_base::host::fork::{self, CloseOnFork, OpenDirectory};
use quorumlite_base::host::temporary_folder::TemporaryFolder;
use quorumlite_base::host::{ballast, exposed, private, system};
use quorumlite_transport::ClusterId;
pub use quorumlite_transport::hex;

use crate::directory::lock_file::{LOCK_FILE, LockFile};
use quorumlite_consensus::DirectoryId;

/// The subfolder for the temporary files of loads and backups.
pub(crate) const STAGING_DIR: &str = "quorumlite.load";

/// Exists while the node replaces its damaged files.
pub(crate) const REJOIN_MARKER: &str = "quorumlite.rejoining";
/// Shows that damaged files are only a dial-out replica's, which the log can no longer tell.
/// It contains `token` if the replica has one.
pub(crate) const DIAL_OUT_MARKER: &str = "quorumlite.dial-out";
/// Contains the ID of a cluster whose only voter must not start, because a learner has been
/// recovered in its place. It has no effect once this directory has another cluster ID.
pub(crate) const SUPERSEDED_MARKER: &str = "quorumlite.superseded";
/// Keeps a node from running a cluster of its own at an address that another cluster has claimed.
/// Its first line is the ID of the node's own cluster, if any. It has no effect with another ID.
pub(crate) const CLAIMED_MARKER: &str = "quorumlite.claimed";
/// The other members' addresses, one per line. It exists once there has been another member. It is
/// only a hint, and so is not synced.
pub(crate) const MEMBERS_FILE: &str = "quorumlite.members";

const IDENTITY_FILE: &str = "node";
const FORMAT: &str = "quorumlite 2";
/// The format line of Quorumlite 0.2, and the path of its database.
const OLD_FORMAT: (&str, &str) = ("quorumlite 1\n", "state/quorumlite.replica");

/// Whether `path` is the data directory of a node, open or not.
pub fn is_data_directory(path: &Path) -> bool {
    path.join(LOCK_FILE).exists()
}

/// The addresses in the [`MEMBERS_FILE`] of `dir`; none if it is missing or unreadable.
pub(crate) fn known_addresses(dir: &Path) -> Vec<String> {
    let text = fs::read_to_string(dir.join(MEMBERS_FILE)).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

/// A locked data directory. Its path is resolved once, so later changes to the working directory or
/// to symbolic links have no effect.
pub struct DataDirectory {
    folder: Folder,
    lock: CloseOnFork<File>,
    _open: OpenDirectory,
    /// Keeps the folder of an in-memory node until its files are closed.
    temporary: Option<Arc<TemporaryFolder>>,
}

impl Drop for DataDirectory {
    fn drop(&mut self) {
        // A child that was forked meanwhile holds a copy of the files: closing ours alone would
        // leave the directory locked until the child ends.
        for locked in [&*self.lock, self.folder.handle()] {
            let _ = system::unlock(locked);
        }
    }
}

/// The content of the identity file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StoredIdentity {
    pub node_id: String,
    /// None until the node has bootstrapped or found the cluster that it joins.
    pub cluster_id: Option<ClusterId>,
    /// This node created the cluster, so its log may legitimately be empty.
    pub(crate) is_bootstrap_node: bool,
    /// The directory's id, which its log and its database carry too.
    pub directory_id: DirectoryId,
    /// A recovery started and did not finish.
    pub(crate) recovering: bool,
    /// The directory is being initialized from a file and has no other data.
    pub(crate) booting: bool,
}

impl StoredIdentity {
    /// Reads the identity of a directory without locking it. `None` if it is missing or damaged.
    pub fn read(dir: &Path) -> Result<Option<StoredIdentity>> {
        match fs::read_to_string(dir.join(IDENTITY_FILE)) {
            Ok(text) => Ok(parse_identity(&text)),
            Err(e) if matches!(e.kind(), IoKind::NotFound | IoKind::NotADirectory) => Ok(None),
            Err(e) => Err(directory_error(dir, e)),
        }
    }
}

impl DataDirectory {
    /// Creates the directory where it is missing.
    pub fn create(path: &Path) -> Result<()> {
        create_durably(path, private::create_dir).map_err(|e| directory_error(path, e))
    }

    /// Locks a directory that holds a node.
    ///
    /// # Errors
    /// Like [`DataDirectory::open`], and `Config` (`CONFIG_INVALID`) if there is none.
    pub(crate) fn open_existing(path: &Path) -> Result<DataDirectory> {
        if !path.join(LOCK_FILE).is_file() && !path.join(IDENTITY_FILE).is_file() {
            return Err(Error::invalid(format!(
                "{} is not the data directory of a node",
                path.display()
            )));
        }
        Self::open(path)
    }

    /// Locks an existing directory for a process that accepts no clients.
    ///
    /// # Errors
    /// `Config` with one of the codes `CONFIG_INVALID`, `CONFIG_PERMISSION`, `CONFIG_IN_USE`.
    pub fn open(path: &Path) -> Result<DataDirectory> {
        Self::try_lock(path, false)?.ok_or_else(|| LockFile::of(path).in_use())
    }

    /// Refuses a directory of Quorumlite 0.2. Call it before anything is written there.
    ///
    /// # Errors
    /// `FORMAT_TOO_OLD`.
    pub fn check_format(path: &Path) -> Result<()> {
        let identity = fs::read_to_string(path.join(IDENTITY_FILE)).unwrap_or_default();
        if !identity.starts_with(OLD_FORMAT.0) && !path.join(OLD_FORMAT.1).exists() {
            return Ok(());
        }
        Err(Error::written_by_0_2(path.display()))
    }

    /// Locks an existing directory, or returns `None` if it is locked already.
    pub fn try_lock(path: &Path, accepts_clients: bool) -> Result<Option<DataDirectory>> {
        Self::check_format(path)?;
        let failed = |e| directory_error(path, e);
        let folder = Folder::open(path).map_err(failed)?;
        fork::check_may_own(folder.id())?;
        let mut lock = folder.make_file(LOCK_FILE).map_err(failed)?;
        // The lock file can be deleted and recreated, so lock the directory too. Not all file
        // systems support that.
        let locked = system::try_lock(&lock).map_err(failed)?
            && system::try_lock(folder.handle()).unwrap_or(true);
        if !locked {
            return Ok(None);
        }
        ballast::release_if_full(folder.path());
        LockFile::write(&mut lock, accepts_clients).map_err(failed)?;
        let open = OpenDirectory::new(folder.id());
        let temporary = TemporaryFolder::at(folder.path());
        Ok(Some(DataDirectory { folder, lock, _open: open, temporary }))
    }

    /// The absolute path at the time of opening, without symbolic links.
    pub fn path(&self) -> &Path {
        self.folder.path()
    }

    /// Whether the directory is still at that path.
    pub fn is_in_place(&self) -> bool {
        self.folder.check().is_ok()
    }

    /// The node's identity, if the directory has one.
    pub(crate) fn identity(&self) -> Result<Option<StoredIdentity>> {
        let file = self.path().join(IDENTITY_FILE);
        let mut text = String::new();
        let read =
            self.folder.open_file(IDENTITY_FILE).and_then(|mut f| f.read_to_string(&mut text));
        match read {
            Ok(_) => {}
            Err(e) if e.kind() == IoKind::NotFound => return Ok(None),
            Err(e) => return Err(directory_error(self.path(), e)),
        }
        parse_identity(&text).map(Some).ok_or_else(|| {
            Error::new(
                ErrorCode::CorruptionDirectory,
                format!(
                    "{} is damaged or was written by a newer version; restore this node: move \
                     its directory away and join the cluster again",
                    file.display()
                ),
            )
        })
    }

    /// The error for a directory that has data but no identity file.
    pub(crate) fn lost_identity(&self) -> Error {
        Error::new(
            ErrorCode::CorruptionDirectory,
            format!(
                "the file {}, which names the node and its cluster, is missing: restore it from a \
                 copy of this directory, or move the directory away and let the node join again",
                self.path().join(IDENTITY_FILE).display()
            ),
        )
    }

    /// The error for a member whose log is missing.
    pub(crate) fn lost_log(&self) -> Error {
        Error::new(
            ErrorCode::CorruptionLog,
            format!(
                "the log of this node is missing ({} holds no segment of it): move the directory \
                 {} away and let the node join again. If no other node has the data, restore the \
                 whole directory from a copy, or start a new cluster from its database with \
                 recover_lost_quorum",
                self.path().join("log").display(),
                self.path().display(),
            ),
        )
    }

    /// Writes the identity; it is durable when this returns.
    pub(crate) fn save_identity(&self, identity: &StoredIdentity) -> Result<()> {
        let mut text = format!("{FORMAT}\nnode_id {}\n", identity.node_id);
        if let Some(id) = &identity.cluster_id {
            text.push_str(&format!("cluster_id {}\n", hex(id)));
        }
        if identity.is_bootstrap_node {
            text.push_str("bootstrap\n");
        }
        text.push_str(&format!("directory_id {}\n", hex(&identity.directory_id)));
        if identity.recovering {
            text.push_str("recovering\n");
        }
        if identity.booting {
            text.push_str("booting\n");
        }
        self.save_file(IDENTITY_FILE, &text, true)
    }

    /// Replaces the file `name` atomically.
    pub(crate) fn save_file(&self, name: &str, text: &str, durably: bool) -> Result<()> {
        self.save_file_with(name, |_| Ok(text.to_owned()), durably)
    }

    /// As [`DataDirectory::save_file`], with a text that depends on the new file.
    fn save_file_with(
        &self,
        name: &str,
        text: impl FnOnce(&File) -> std::io::Result<String>,
        durably: bool,
    ) -> Result<()> {
        let new = format!("{name}.new");
        let write = || {
            let mut file = self.folder.create_file(&new)?;
            let text = text(&file)?;
            file.write_all(text.as_bytes())?;
            if !durably || self.temporary.is_some() {
                return self.folder.rename(&new, name);
            }
            durable::sync_all(&file)?;
            self.folder.rename(&new, name)?;
            self.folder.sync()
        };
        write().map_err(|e| directory_error(self.path(), e))
    }
}

/// Creates a directory and its missing parents, and syncs each new entry so that it survives a
/// power cut. `make` creates the last component; the parents get default permissions.
fn create_durably(path: &Path, make: fn(&Path) -> std::io::Result<()>) -> std::io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let above = path.parent().filter(|above| !above.as_os_str().is_empty());
    if let Some(above) = above {
        create_durably(above, |path| fs::create_dir(path))?;
    }
    match make(path) {
        // Another process may have created it first.
        Err(_) if path.is_dir() => {}
        made => made?,
    }
    system::sync_foreign_dir(above.unwrap_or(Path::new(".")))
}

/// The canonical path of a directory, created where it is missing.
pub fn canonical(path: &Path) -> Result<PathBuf> {
    DataDirectory::create(path)?;
    exposed::canonicalize_dir(path).map_err(|e| Error::invalid(format!("{}: {e}", path.display())))
}

fn parse_identity(text: &str) -> Option<StoredIdentity> {
    let mut lines = text.lines();
    if lines.next() != Some(FORMAT) {
        return None;
    }
    let mut identity = StoredIdentity::default();
    for line in lines {
        match line.split_once(' ').unwrap_or((line, "")) {
            ("node_id", id) => identity.node_id = id.to_owned(),
            ("cluster_id", id) => identity.cluster_id = Some(unhex(id)?),
            ("directory_id", id) => identity.directory_id = unhex(id)?,
            ("bootstrap", "") => identity.is_bootstrap_node = true,
            ("recovering", "") => identity.recovering = true,
            ("booting", "") => identity.booting = true,
            _ => return None,
        }
    }
    let has_id = text.contains("\ndirectory_id ");
    (has_id && validate_node_id(&identity.node_id).is_ok()).then_some(identity)
}

pub(crate) fn unhex(text: &str) -> Option<ClusterId> {
    (text.len() == 32).then(|| u128::from_str_radix(text, 16).ok())?.map(u128::to_be_bytes)
}

pub(super) fn directory_error(path: &Path, e: std::io::Error) -> Error {
    use IoKind::{InvalidFilename, InvalidInput, NotFound};
    let path = path.display();
    let (code, message) = match Cause::of(&e) {
        Cause::Permission => (
            ErrorCode::ConfigPermission,
            format!(
                "no permission to use the data directory {path}; run as the user who owns its \
                 files, or choose one that this user may write to"
            ),
        ),
        Cause::ReadOnly => (
            ErrorCode::ConfigPermission,
            format!(
                "the data directory {path} is on a file system that is mounted read-only: mount it \
                 writable, or choose another directory"
            ),
        ),
        Cause::NoDirectory => (
            ErrorCode::ConfigInvalid,
            format!(
                "{path} is a file, or one of its parents is; pass the path of a directory, which \
                 is created if missing"
            ),
        ),
        Cause::TooManyFiles => {
            return disk::too_many_files(format!("the data directory {path}: {e}")).with_source(e);
        }
        Cause::Other if matches!(e.kind(), NotFound | InvalidInput | InvalidFilename) => {
            (ErrorCode::ConfigInvalid, format!("the data directory {path} cannot be used: {e}"))
        }
        cause @ (Cause::Full | Cause::Locked | Cause::Other) => {
            let advice = cause.advice();
            let message = format!(
                "the data directory {path} cannot be written: {e}; {advice}, then open the node \
                 again"
            );
            return Error::new(ErrorCode::StorageFailed, message)
                .with_retryable(false)
                .with_source(e);
        }
    };
    Error::new(code, message).with_source(e)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorumlite_base::error::ErrorKind;

    #[test]
    fn an_identity_survives_and_a_damaged_one_is_corruption() {
        let dir = tempfile::tempdir().unwrap();
        let data = DataDirectory::open(dir.path()).unwrap();
        assert_eq!(data.identity().unwrap(), None);
        let mut identity = StoredIdentity { node_id: "n1".into(), ..Default::default() };
        data.save_identity(&identity).unwrap();
        assert_eq!(data.identity().unwrap(), Some(identity.clone()));
        identity.cluster_id = Some(*b"0123456789abcdef");
        data.save_identity(&identity).unwrap();
        assert_eq!(data.identity().unwrap(), Some(identity.clone()));
        identity.recovering = true;
        identity.is_bootstrap_node = true;
        identity.booting = true;
        identity.directory_id = *b"fedcba9876543210";
        data.save_identity(&identity).unwrap();
        assert_eq!(data.identity().unwrap(), Some(identity));
        for damaged in
            ["", "quorumlite 2\nnode_id n1\n", "quorumlite 1\nnode_id\n", "quorumlite 1\n"]
        {
            fs::write(dir.path().join(IDENTITY_FILE), damaged).unwrap();
            assert_eq!(data.identity().unwrap_err().kind(), ErrorKind::Corruption, "{damaged:?}");
        }
    }

    #[test]
    fn a_directory_has_one_owner() {
        let dir = tempfile::tempdir().unwrap();
        let first = DataDirectory::open(dir.path()).unwrap();
        let second = DataDirectory::open(dir.path()).err().unwrap();
        assert_eq!(second.code().as_str(), "CONFIG_IN_USE");
        assert!(second.message().contains(&std::process::id().to_string()));
        drop(first);
        DataDirectory::open(dir.path()).unwrap();
    }

    #[test]
    fn a_process_that_is_gone_is_not_named_as_the_owner() {
        let dir = tempfile::tempdir().unwrap();
        let _first = DataDirectory::open(dir.path()).unwrap();
        let mut gone = std::process::Command::new(std::env::current_exe().unwrap());
        let mut gone = gone.arg("--help").stdout(std::process::Stdio::null()).spawn().unwrap();
        gone.wait().unwrap();
        fs::write(dir.path().join(LOCK_FILE), gone.id().to_string()).unwrap();
        let refused = DataDirectory::open(dir.path()).err().unwrap();
        assert_eq!(refused.code().as_str(), "CONFIG_IN_USE");
        assert!(!refused.message().contains(&gone.id().to_string()), "{refused}");
    }

    #[test]
    fn a_file_is_rejected_as_a_data_directory() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        fs::write(&file, "x").unwrap();
        for path in [file.clone(), file.join("below")] {
            assert_eq!(canonical(&path).unwrap_err().code().as_str(), "CONFIG_INVALID");
        }
        assert_eq!(fs::read(&file).unwrap(), b"x");
    }
}
