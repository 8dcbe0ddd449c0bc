//! [`PeersFile`]: the initial nodes, in the data directory of one of them until it has opened.
//!
//! The node that creates the cluster is at first its only voter. If it restarted without `peers`,
//! because the key is unreachable or deleted, it would acknowledge writes alone, while the others
//! might form another cluster.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use quorumlite::Result;
use quorumlite::host::{Existing, create_data_directory, create_file, sync_data, sync_dir};

use crate::failure::unusable;

const NAME: &str = "quorumlite.peers";

pub struct PeersFile {
    dir: PathBuf,
    path: PathBuf,
}

impl PeersFile {
    pub fn in_dir(dir: &Path) -> PeersFile {
        PeersFile { dir: dir.to_owned(), path: dir.join(NAME) }
    }

    pub fn load(&self) -> Result<Option<Vec<String>>> {
        match fs::read_to_string(&self.path) {
            Ok(text) => Ok(Some(text.lines().map(str::to_owned).collect())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(unusable(&self.path, error)),
        }
    }

    /// It changes only while the directory has no cluster, and is read only once that has one, so
    /// a torn write does no harm.
    pub fn save(&self, peers: &[String]) -> Result<()> {
        if self.load()?.is_some_and(|saved| saved == peers) {
            return Ok(());
        }
        create_data_directory(&self.dir)?;
        let write = || {
            let mut file = create_file(&self.path, Existing::Truncate)?;
            file.write_all(peers.join("\n").as_bytes())?;
            sync_data(&file)?;
            sync_dir(&self.dir)
        };
        write().map_err(|error| unusable(&self.path, error))
    }

    /// If this fails, the next start uses `peers` again, which is safe.
    pub fn remove(&self) {
        _ = quorumlite::host::exposed::in_folder(&self.path, |path| fs::remove_file(path));
    }
}
