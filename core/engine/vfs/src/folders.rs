//! [`ReplicatedFolders`]: lets a process of the application wait for the files of `run --files`.
//!
//! A commit to a replicated database waits for them by itself. This serves the other calls by which
//! an application learns that its data is safe: a sync, and a commit to a plain SQLite file.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::fork;
use quorumlite_pages::proto::SyncFiles;
use quorumlite_pages::proto::request::Call;
use rusqlite::ffi;

use crate::client::{Client, should_retry};
use crate::errors::report;
use crate::methods::guard;
use crate::mount::Mount;
use crate::path_bytes::path_of;

/// Has one folder on each line.
const VARIABLE: &str = "QUORUMLITE_VFS_FOLDERS";

/// The folders of `--files`, and their node.
pub struct ReplicatedFolders {
    paths: Vec<PathBuf>,
    mount: Result<Arc<Mount>>,
}

impl ReplicatedFolders {
    /// The environment variable that names `paths`, which must be resolved and have no line break.
    pub fn variable(paths: &[PathBuf]) -> (&'static str, OsString) {
        let lines: Vec<_> = paths.iter().map(|path| path.as_os_str()).collect();
        (VARIABLE, lines.join(OsStr::new("\n")))
    }

    /// Those that the environment had at the first call, if any. Later calls allocate nothing.
    pub fn of_process() -> Option<&'static ReplicatedFolders> {
        static FOLDERS: OnceLock<Option<ReplicatedFolders>> = OnceLock::new();
        FOLDERS.get().unwrap_or_else(|| fork::once(&FOLDERS, ReplicatedFolders::read)).as_ref()
    }

    fn read() -> Option<ReplicatedFolders> {
        let text = std::env::var_os(VARIABLE).filter(|text| !text.is_empty())?;
        let lines = text.as_encoded_bytes().split(|byte| *byte == b'\n');
        let paths = lines.filter_map(path_of).map(Path::to_owned).collect();
        Some(ReplicatedFolders { paths, mount: Mount::from_environment().transpose()? })
    }

    /// Absolute, and without links.
    pub fn paths(&self) -> &[PathBuf] {
        &self.paths
    }

    /// Whether the resolved `path` is one of the folders, or is in one and not the node's own.
    pub fn contains(&self, path: &Path) -> bool {
        self.paths.iter().any(|folder| path.starts_with(folder))
            && !self.mount.as_ref().is_ok_and(|mount| path.starts_with(mount.dir()))
    }

    /// Waits until all changes to the folders so far are on disk on a majority, unless `path` is
    /// excluded. If the file there `may_be_mapped`, it is read again. Returns false, and prints why,
    /// if they cannot be replicated.
    pub fn replicate(&self, path: &Path, may_be_mapped: bool) -> bool {
        let failed = |error: Error| report(path, &error, ffi::SQLITE_IOERR);
        guard(|| self.ask_node(path, may_be_mapped).map_err(failed)) == ffi::SQLITE_OK
    }

    fn ask_node(&self, path: &Path, may_be_mapped: bool) -> Result<()> {
        let mount = self.mount.as_ref().map_err(Error::clone)?;
        let options = mount.options();
        let path = path.as_os_str().as_encoded_bytes().to_vec();
        let request = SyncFiles { path, may_be_mapped, fence: options.fence, user: None };
        let attempt = || {
            let mut client = Client::default();
            client.connect(|| mount.connect())?;
            client.call(Call::SyncFiles(request.clone()), options.timeout).map(drop)
        };
        let mut deadline = None;
        loop {
            match attempt() {
                Err(error) if should_retry(&error, &mut deadline, options.timeout) => {}
                result => return result,
            }
        }
    }
}
