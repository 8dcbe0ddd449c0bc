//! The environment that makes new Python and Node.js processes redirect their drivers.
//!
//! `PYTHONPATH` and `NODE_OPTIONS` name a folder with two startup scripts. The folder also holds the
//! variables that the scripts need, because some applications drop all others for their children.

use std::ffi::OsString;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::{env, fs};

use quorumlite::Result;

use super::{create_placeholder, invalid, monitor, options, unusable};
use crate::paths::{self, DATABASES};

/// The variable that lists the files which this process or an ancestor monitors.
const MONITORED: &str = "QUORUMLITE_MONITORED";
/// The variables with these endings are stored too. None of them is a secret.
const STORED_SUFFIXES: [&str; 4] = ["_RUN", "_PACKAGE", "_TIMEOUT", "_CONSISTENCY"];

const PRELOAD: &str = "preload.cjs";
const SCRIPTS: [(&str, &str); 2] = [
    ("sitecustomize.py", include_str!("sitecustomize.py")),
    (PRELOAD, include_str!("preload.cjs")),
];

/// Environment variables to set.
pub type Variables = Vec<(&'static str, OsString)>;

/// Adds `files` to those in `QUORUMLITE_DATABASES`, and returns the environment variables that the
/// caller must set. The caller must also call [`finish`](super::finish) before it exits.
///
/// # Errors
/// `CONFIG_REDIRECT` if there is no file or a path is unusable; `Config` for invalid options.
pub fn install(files: &[PathBuf]) -> Result<Variables> {
    let all = list(files)?;
    let variables = listing(&all)?;
    if !monitor(&all)? {
        return Ok(variables);
    }
    monitor::expect_connections(true);
    Ok(with_startup_folder(&paths::directory(&all[0]), variables, "")?.0)
}

/// The resolved paths in `QUORUMLITE_DATABASES` and `files`, of which there is at least one.
pub(crate) fn list(files: &[PathBuf]) -> Result<Vec<PathBuf>> {
    let mut all = Vec::new();
    for file in paths::listed(DATABASES).into_iter().chain(files.iter().map(|f| paths::resolve(f)))
    {
        if file.is_dir() || file.as_os_str().is_empty() {
            return Err(invalid(format!("{file:?} is not a file: name the SQLite file itself")));
        }
        if paths::has_places(&paths::directory(&file)) {
            let message =
                format!("{} is replicated as pages: use `quorumlite run --pages`", file.display());
            return Err(invalid(message));
        }
        if !all.contains(&file) {
            all.push(file);
        }
    }
    if all.is_empty() {
        let message = format!("no database was specified: pass its path, or set {DATABASES}");
        return Err(invalid(message));
    }
    Ok(all)
}

/// Checks and monitors the files that no ancestor monitors. Returns whether there are any.
pub(crate) fn monitor(all: &[PathBuf]) -> Result<bool> {
    let (monitored, mut added) = (paths::listed(MONITORED), Vec::new());
    for (position, file) in all.iter().enumerate().filter(|(_, file)| !monitored.contains(file)) {
        options::config(&paths::directory(file), position, true)?;
        if paths::marker(file).exists() {
            create_placeholder(file)?;
        }
        added.push(file.clone());
    }
    let has_added = !added.is_empty();
    if has_added {
        monitor::start(added)?;
    }
    Ok(has_added)
}

/// The variables that name the redirected files.
pub(crate) fn listing(all: &[PathBuf]) -> Result<Variables> {
    let list = join(all)?;
    Ok(vec![(DATABASES, list.clone()), (MONITORED, list)])
}

/// Stores `variables` in a startup folder, and adds those that point to it. Callers with equal
/// variables and an equal `owner` share the folder, whose path is returned too.
pub(crate) fn with_startup_folder(
    dir: &Path,
    mut variables: Variables,
    owner: &str,
) -> Result<(Variables, PathBuf)> {
    let folder = write_startup_folder(dir, &stored(&variables), owner)?;
    let mut python = vec![folder.clone()];
    // An empty entry would stand for the working directory.
    if let Some(existing) = env::var_os("PYTHONPATH").filter(|list| !list.is_empty()) {
        python.extend(env::split_paths(&existing).filter(|path| *path != folder));
    }
    // Unlike --import, --require also runs in workers that evaluate a string.
    let preload = serde_json::json!(folder.join(PRELOAD).to_string_lossy());
    let mut node = OsString::from(format!("--require {preload} "));
    node.push(env::var_os("NODE_OPTIONS").unwrap_or_default());
    // Bun ignores NODE_OPTIONS, and accepts quotes only around a whole argument.
    let preload = serde_json::json!(format!("--preload={}", folder.join(PRELOAD).display()));
    let mut bun = OsString::from(format!("{preload} "));
    bun.push(env::var_os("BUN_OPTIONS").unwrap_or_default());
    variables.extend([
        ("PYTHONPATH", join(&python)?),
        ("NODE_OPTIONS", node),
        ("BUN_OPTIONS", bun),
    ]);
    Ok((variables, folder))
}

/// `NAME=value` and a NUL byte for each variable. The scripts use the first value of a name.
fn stored(variables: &Variables) -> Vec<u8> {
    let inherited = env::vars_os().filter(|(name, _)| {
        let name = name.to_str().filter(|name| name.starts_with("QUORUMLITE_"));
        name.is_some_and(|name| STORED_SUFFIXES.iter().any(|suffix| name.ends_with(suffix)))
    });
    let all = variables.iter().map(|(name, value)| (name.into(), value.clone())).chain(inherited);
    let entry = |(name, value): (OsString, OsString)| {
        [name.as_encoded_bytes(), b"=", value.as_encoded_bytes(), b"\0"].concat()
    };
    all.flat_map(entry).collect()
}

fn join(paths: &[PathBuf]) -> Result<OsString> {
    env::join_paths(paths).map_err(|e| invalid(format!("cannot use the paths {paths:?}: {e}")))
}

/// Writes the folder to the user's cache, or else to the data directory `dir`. A temporary
/// folder could be cleaned up while descendants of this process still need it.
fn write_startup_folder(dir: &Path, variables: &[u8], owner: &str) -> Result<PathBuf> {
    let mut hasher = DefaultHasher::new();
    (variables, owner).hash(&mut hasher);
    let name = format!("{}-{:016x}", env!("CARGO_PKG_VERSION"), hasher.finish());
    let named = ["XDG_CACHE_HOME", "LOCALAPPDATA"].into_iter().filter_map(env::var_os);
    let mut caches = named.map(PathBuf::from).chain(env::home_dir().map(|h| h.join(".cache")));
    if let Some(cache) = caches.find(|cache| cache.is_absolute()) {
        let folder = cache.join("quorumlite").join(&name);
        if write_files(&folder, variables).is_ok() {
            return Ok(folder);
        }
    }
    let dir = quorumlite::host::create_data_directory(dir)?;
    let folder = dir.join("startup").join(name);
    write_files(&folder, variables).map_err(|e| unusable(&folder, e))?;
    Ok(folder)
}

fn write_files(folder: &Path, variables: &[u8]) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    let scripts = SCRIPTS.map(|(name, text)| (name, text.as_bytes()));
    for (name, content) in [("variables", variables)].into_iter().chain(scripts) {
        let path = folder.join(name);
        if !fs::read(&path).is_ok_and(|existing| existing == content) {
            // The default permissions let a command that changes its user read them.
            let mut new = tempfile::Builder::new().make_in(folder, |p| fs::File::create_new(p))?;
            new.write_all(content)?;
            new.persist(path)?;
        }
    }
    Ok(())
}
