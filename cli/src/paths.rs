//! The paths that belong to a redirected file.

use std::path::{Path, PathBuf};
use std::{env, fs};

pub use quorumlite::pages::resolve;

/// The variable that lists the redirected files, separated as in `PATH`.
pub const DATABASES: &str = "QUORUMLITE_DATABASES";

/// See [`marker`].
pub const MARKER: &str = "quorumlite.redirected";

/// The resolved paths in an environment variable.
pub fn listed(variable: &str) -> Vec<PathBuf> {
    let list = env::var_os(variable).unwrap_or_default();
    env::split_paths(&list).filter(|path| path != Path::new("")).map(|p| resolve(&p)).collect()
}

pub fn with_suffix(file: &Path, suffix: &str) -> PathBuf {
    let mut name = file.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// The data directory.
pub fn directory(file: &Path) -> PathBuf {
    with_suffix(file, ".quorumlite")
}

/// The data directory of a redirected file in `folder`; the first by name if there are several.
pub fn directory_within(folder: &Path) -> Option<PathBuf> {
    let paths = fs::read_dir(folder).ok()?.flatten().map(|entry| entry.path());
    paths.filter(|path| *path == directory(&path.with_extension("")) && path.is_dir()).min()
}

/// The file that each process rewrites at its first connection.
pub fn marker(file: &Path) -> PathBuf {
    directory(file).join(MARKER)
}

/// Whether `run --pages` has used the data directory `dir`.
pub fn has_places(dir: &Path) -> bool {
    quorumlite::pages::Places::load(dir).is_ok_and(|places| !places.is_empty())
}

/// The data directory of `run --pages` that belongs to the file or folder `path`.
pub fn pages_directory(path: &Path) -> Option<PathBuf> {
    let path = resolve(path);
    let above = path.ancestors().map(|folder| folder.join(".quorumlite"));
    [directory(&path)].into_iter().chain(above).find(|dir| has_places(dir))
}
