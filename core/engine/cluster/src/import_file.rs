//! [`ImportFile`]: checks that the file of the option `import_file` has no data that the cluster
//! lacks.
//!
//! The import stores the file's content hash in the database, so every replica has it. A file is
//! accepted if it is empty or has that hash. Hashing reads every page, so each directory records
//! the size and time of the file that it last accepted.
//!
//! A node with any other file does not open, and the leader checks this before it adds a member.

use std::path::{Path, PathBuf};

use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, ErrorCode, Result};

use crate::plain_file::{self, file_stamp};

/// The file with the content hash and the [`file_stamp`] that were last accepted.
pub(crate) const ACCEPTED: &str = "quorumlite.imported";

/// An `import_file` that is not empty.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ImportFile {
    pub path: PathBuf,
    pub hash: String,
    stamp: String,
    /// Whether this directory has already found that the cluster imported this content.
    pub is_accepted: bool,
}

impl ImportFile {
    /// Returns `None` if the option is not set, or the file is missing or empty.
    ///
    /// # Errors
    /// `CONFIG_LOAD` if the file cannot be read.
    pub(crate) async fn inspect(path: Option<PathBuf>, dir: &Path) -> Result<Option<ImportFile>> {
        let Some(path) = path else { return Ok(None) };
        let record = dir.join(ACCEPTED);
        blocking(move || ImportFile::read(path, &record)).await
    }

    fn read(path: PathBuf, record: &Path) -> Result<Option<ImportFile>> {
        let exists = path.try_exists().map_err(|error| plain_file::unusable(&path, &error))?;
        let stamp = file_stamp(&path);
        if !exists || stamp.is_empty() {
            return Ok(None);
        }
        let record = std::fs::read_to_string(record).unwrap_or_default();
        let (accepted_hash, accepted_stamp) = record.split_once('\n').unwrap_or_default();
        let hash = if stamp == accepted_stamp {
            Some(accepted_hash.to_owned())
        } else {
            plain_file::import_hash(&path)?
        };
        let Some(hash) = hash else { return Ok(None) };
        let is_accepted = hash == accepted_hash;
        Ok(Some(ImportFile { path, hash, stamp, is_accepted }))
    }

    /// The content of [`ACCEPTED`] once this file is accepted.
    pub(crate) fn record(&self) -> String {
        format!("{}\n{}", self.hash, self.stamp)
    }

    /// Fails if the file was written after it was hashed.
    pub(crate) fn check_unchanged(&self) -> Result<()> {
        if file_stamp(&self.path) == self.stamp {
            return Ok(());
        }
        let message = format!(
            "{} changed during the import: stop the programs that write to it, and try again",
            self.path.display()
        );
        Err(Error::new(ErrorCode::ConfigLoad, message))
    }
}

/// Whether the data directory `dir` has ever accepted an `import_file` that is not empty.
pub fn has_accepted_import(dir: &Path) -> bool {
    dir.join(ACCEPTED).exists()
}

pub(crate) fn differs(file: impl std::fmt::Display) -> Error {
    let message = format!(
        "{file} has data that is not replicated: it changed after the import, or the cluster did \
         not start from it. Move it and its -wal file away to use the cluster's data; \
         `quorumlite load --replace` can then replace that data with the file's"
    );
    Error::new(ErrorCode::ConfigLoad, message)
}
