//! Finds the data directories that `quorumlite run` keeps beside an application's files.

use std::fs;
use std::path::{Path, PathBuf};

use quorumlite::pages::resolve;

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
