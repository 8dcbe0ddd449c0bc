//! The environment that makes new Python and Node.js processes redirect their drivers.

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::{env, fs};

use quorumlite::Result;

use super::{create_placeholder, invalid, monitor, options, unusable};
use crate::paths::{self, DATABASES};

/// The variable that lists the files which this process or an ancestor monitors.
const MONITORED: &str = "QUORUMLITE_MONITORED";

const PRELOAD: &str = "preload.cjs";
const SCRIPTS: [(&str, &str); 2] = [
    ("sitecustomize.py", include_str!("sitecustomize.py")),
    (PRELOAD, include_str!("preload.cjs")),
];

/// Adds `files` to those in `QUORUMLITE_DATABASES`, and returns the environment variables that the
/// caller must set. The caller must also call [`finish`](super::finish) before it exits.
///
/// # Errors
/// `CONFIG_REDIRECT` if there is no file or a path is unusable; `Config` for invalid options.
pub fn install(files: &[PathBuf]) -> Result<Vec<(&'static str, OsString)>> {
    let mut all = Vec::new();
    for file in paths::listed(DATABASES).into_iter().chain(files.iter().map(|f| paths::resolve(f)))
    {
        if file.is_dir() || file.as_os_str().is_empty() {
            return Err(invalid(format!("{file:?} is not a file: name the SQLite file itself")));
        }
        if !all.contains(&file) {
            all.push(file);
        }
    }
    let Some(first) = all.first() else {
        return Err(invalid(format!(
            "no database was specified: pass its path, or set {DATABASES}"
        )));
    };
    let (list, monitored) = (join(&all)?, paths::listed(MONITORED));
    let mut variables = vec![(DATABASES, list.clone()), (MONITORED, list)];
    let mut added = Vec::new();
    for (position, file) in all.iter().enumerate().filter(|(_, file)| !monitored.contains(file)) {
        options::config(&paths::directory(file), position)?;
        if paths::marker(file).exists() {
            create_placeholder(file)?;
        }
        added.push(file.clone());
    }
    if !added.is_empty() {
        variables.extend(startup_variables(&script_folder(first)?)?);
        monitor::start(added)?;
    }
    Ok(variables)
}

fn startup_variables(folder: &Path) -> Result<[(&'static str, OsString); 3]> {
    let mut python = vec![folder.to_owned()];
    // An empty entry would stand for the working directory.
    if let Some(existing) = env::var_os("PYTHONPATH").filter(|list| !list.is_empty()) {
        python.extend(env::split_paths(&existing).filter(|path| path != folder));
    }
    // Unlike --import, --require also runs in workers that evaluate a string.
    let preload = serde_json::json!(folder.join(PRELOAD).to_string_lossy());
    let mut node = OsString::from(format!("--require {preload} "));
    node.push(env::var_os("NODE_OPTIONS").unwrap_or_default());
    // Bun ignores NODE_OPTIONS, and accepts quotes only around a whole argument.
    let preload = serde_json::json!(format!("--preload={}", folder.join(PRELOAD).display()));
    let mut bun = OsString::from(format!("{preload} "));
    bun.push(env::var_os("BUN_OPTIONS").unwrap_or_default());
    Ok([("PYTHONPATH", join(&python)?), ("NODE_OPTIONS", node), ("BUN_OPTIONS", bun)])
}

fn join(paths: &[PathBuf]) -> Result<OsString> {
    env::join_paths(paths).map_err(|e| invalid(format!("cannot use the paths {paths:?}: {e}")))
}

/// Writes the scripts to the user's cache, or else to the data directory. A temporary folder could
/// be removed while descendants of this process still need it.
fn script_folder(file: &Path) -> Result<PathBuf> {
    let named = ["XDG_CACHE_HOME", "LOCALAPPDATA"].into_iter().filter_map(env::var_os);
    let mut caches = named.map(PathBuf::from).chain(env::home_dir().map(|h| h.join(".cache")));
    if let Some(cache) = caches.find(|cache| cache.is_absolute()) {
        let folder = cache.join("quorumlite").join(env!("CARGO_PKG_VERSION"));
        if write_scripts(&folder).is_ok() {
            return Ok(folder);
        }
    }
    let folder = quorumlite::host::create_data_directory(&paths::directory(file))?.join("startup");
    write_scripts(&folder).map_err(|e| unusable(&folder, e))?;
    Ok(folder)
}

fn write_scripts(folder: &Path) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    for (name, text) in SCRIPTS {
        let path = folder.join(name);
        if !fs::read_to_string(&path).is_ok_and(|existing| existing == text) {
            // The default permissions let a command that changes its user read them.
            let mut new = tempfile::Builder::new().make_in(folder, |p| fs::File::create_new(p))?;
            new.write_all(text.as_bytes())?;
            new.persist(path)?;
        }
    }
    Ok(())
}
