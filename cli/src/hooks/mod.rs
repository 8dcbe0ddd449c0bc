//! The environment that makes new Python and Node.js processes load the VFS into their SQLite.
//!
//! `PYTHONPATH` and `NODE_OPTIONS` name a folder with two startup scripts. The folder also holds the
//! variables that the scripts need, because some applications drop all others for their children.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use quorumlite::Result;

use crate::failure::unusable;

/// The variables with these endings are stored too. None of them is a secret.
const STORED_SUFFIXES: [&str; 3] = ["_PACKAGE", "_TIMEOUT", "_CONSISTENCY"];

const PRELOAD: &str = "preload.cjs";
const SCRIPTS: [(&str, &str); 2] = [
    ("sitecustomize.py", include_str!("sitecustomize.py")),
    (PRELOAD, include_str!("preload.cjs")),
];

/// Environment variables to set.
pub type Variables = Vec<(&'static str, OsString)>;

/// Stores `variables` in a new startup folder, and adds those that point to it. Also returns the
/// folder, which the caller must remove.
pub fn with_startup_folder(dir: &Path, mut variables: Variables) -> Result<(Variables, PathBuf)> {
    let folder = write_startup_folder(dir, &stored(&variables))?;
    let mut python = vec![folder.clone()];
    // An empty entry would stand for the working directory.
    if let Some(existing) = env::var_os("PYTHONPATH").filter(|list| !list.is_empty()) {
        python.extend(env::split_paths(&existing));
    }
    // Unlike --import, --require also runs in workers that evaluate a string.
    let preload = serde_json::json!(folder.join(PRELOAD).to_string_lossy());
    let mut node = OsString::from(format!("--require {preload} "));
    node.push(env::var_os("NODE_OPTIONS").unwrap_or_default());
    // Bun ignores NODE_OPTIONS, and accepts quotes only around a whole argument.
    let preload = serde_json::json!(format!("--preload={}", folder.join(PRELOAD).display()));
    let mut bun = OsString::from(format!("{preload} "));
    bun.push(env::var_os("BUN_OPTIONS").unwrap_or_default());
    let python = env::join_paths(&python).map_err(|e| unusable(&folder, io::Error::other(e)))?;
    variables.extend([("PYTHONPATH", python), ("NODE_OPTIONS", node), ("BUN_OPTIONS", bun)]);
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

/// Writes the folder to the user's cache, or else to the data directory `dir`. A temporary
/// folder could be cleaned up while descendants of this process still need it.
fn write_startup_folder(dir: &Path, variables: &[u8]) -> Result<PathBuf> {
    let named = ["XDG_CACHE_HOME", "LOCALAPPDATA"].into_iter().filter_map(env::var_os);
    let mut caches = named.map(PathBuf::from).chain(env::home_dir().map(|h| h.join(".cache")));
    let cache = caches.find(|cache| cache.is_absolute());
    if let Some(Ok(folder)) = cache.map(|cache| write_files(&cache.join("quorumlite"), variables)) {
        return Ok(folder);
    }
    write_files(&dir.join("startup"), variables).map_err(|e| unusable(dir, e))
}

/// The files get the default permissions, so that a command that changes its user can read them.
fn write_files(parent: &Path, variables: &[u8]) -> io::Result<PathBuf> {
    fs::create_dir_all(parent)?;
    let folder = tempfile::Builder::new().prefix("run-").tempdir_in(parent)?;
    fs::write(folder.path().join("variables"), variables)?;
    for (name, text) in SCRIPTS {
        fs::write(folder.path().join(name), text)?;
    }
    Ok(folder.keep())
}
