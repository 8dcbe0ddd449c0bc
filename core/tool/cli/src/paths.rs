//! Finds data directories, also those that `quorumlite run` keeps beside an application's files.

use std::fs;
use std::path::{Path, PathBuf};

use quorumlite::Error;
use quorumlite::tool::files::resolve;

use crate::failure::Failure;

const SUFFIX: &str = ".quorumlite";

/// Whether a node has been started in `dir`.
pub fn is_data_directory(dir: &Path) -> bool {
    dir.join("node").is_file()
}

/// The data directories of the file `path`, or directly in the folder `path`, sorted.
pub fn directories_at(path: &Path) -> Vec<PathBuf> {
    let mut beside = path.as_os_str().to_owned();
    beside.push(SUFFIX);
    let within = fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut all: Vec<_> = within.chain([beside.into()]).collect();
    all.retain(|dir| dir.to_string_lossy().ends_with(SUFFIX) && is_data_directory(dir));
    all.sort();
    all
}

/// The data directory that the user probably means by `path`, which is none itself.
pub fn meant_directory(path: &Path) -> Option<PathBuf> {
    let above = || {
        let file = path.is_file().then(|| resolve(path))?;
        file.ancestors().map(|folder| folder.join(SUFFIX)).find(|dir| is_data_directory(dir))
    };
    directories_at(path).into_iter().next().or_else(above)
}

/// # Errors
/// `Config` if no node has been started in `dir`. Opening it would create one by accident.
pub fn require_database(dir: &Path) -> Result<(), Failure> {
    if is_data_directory(dir) {
        return Ok(());
    }
    refuse_wrong_path(dir)?;
    let message = format!(
        "{} holds no database: check the path and that its disk is mounted and unlocked, or create \
         one with `quorumlite shell`",
        dir.display()
    );
    Err(Error::invalid(message).into())
}

/// # Errors
/// `Config` if `dir` is a file, which is probably an SQLite database, or if it is only the folder
/// of a replicated file.
pub fn refuse_wrong_path(dir: &Path) -> Result<(), Failure> {
    let given = dir.display();
    let message = match meant_directory(dir) {
        _ if is_data_directory(dir) => return Ok(()),
        Some(meant) => format!("{given} is not a data directory: use {}", meant.display()),
        None if dir.is_file() => format!(
            "{given} is a file, and a node needs a directory: `quorumlite load DIR {given}` \
             creates one from an SQLite file"
        ),
        None => return Ok(()),
    };
    Err(Error::invalid(message).into())
}
