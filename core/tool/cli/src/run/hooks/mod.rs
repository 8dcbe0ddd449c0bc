//! The environment that makes new processes load the extension into their SQLite.
//!
//! Each language has a variable that names a startup script. The JVM and Linux's dynamic linker
//! load the extension themselves. The folder of the scripts also holds our variables, which those
//! for Python and Node.js restore, because some applications drop them for their children.
//!
//! A hook then verifies the result: it opens a path that only the VFS can open (`PROBE` in
//! `vfs/vfs.rs`) through the application's driver. If anything fails, it ends the process, because
//! the application could catch an exception and then write to the plain file.

#[cfg(target_os = "linux")]
mod public_folder;

use std::env::consts::{DLL_PREFIX, DLL_SUFFIX};
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use quorumlite::{Error, ErrorCode, Result};
use tempfile::TempDir;

use crate::failure::unusable;

/// The variable with the path of the extension.
pub const EXTENSION: &str = "QUORUMLITE_EXTENSION";
/// These are stored too. None of them is a secret.
const STORED: [&str; 2] = ["QUORUMLITE_TIMEOUT", "QUORUMLITE_CONSISTENCY"];

const PRELOAD: &str = "preload.cjs";
const SCRIPTS: [(&str, &str); 4] = [
    ("sitecustomize.py", include_str!("sitecustomize.py")),
    (PRELOAD, include_str!("preload.cjs")),
    ("quorumlite_hook.rb", include_str!("quorumlite_hook.rb")),
    ("QuorumliteHook.pm", include_str!("QuorumliteHook.pm")),
];
/// What separates the entries of a search path.
const PATHS: &str = if cfg!(windows) { ";" } else { ":" };

/// Environment variables to set.
pub type Variables = Vec<(&'static str, OsString)>;

/// The absolute path of the extension: the one in [`EXTENSION`], or else the one installed with
/// this program.
///
/// # Errors
/// `Config` (`CONFIG_DATABASES`) if there is none.
pub fn find_extension() -> Result<PathBuf> {
    let candidates = match env::var_os(EXTENSION) {
        Some(path) => vec![path.into()],
        None => {
            let program = env::current_exe().unwrap_or_default();
            // The last is the name that cargo gives it.
            let names = ["quorumlite", "../lib/quorumlite", &format!("{DLL_PREFIX}quorumlite")];
            names.map(|name| program.with_file_name(format!("{name}{DLL_SUFFIX}"))).into()
        }
    };
    candidates.iter().find_map(|path| quorumlite::host::canonicalize(path).ok()).ok_or_else(|| {
        let message = format!(
            "the extension {} is missing: copy it from the tool's archive, or build it with \
             `cargo build --release -p quorumlite-extension` and set {EXTENSION} to its path",
            candidates[0].display()
        );
        Error::new(ErrorCode::ConfigDatabases, message)
    })
}

/// Stores `variables` in a new startup folder, and adds those that point to it and to `extension`.
/// Also returns the folder, which the caller must remove.
pub fn with_startup_folder(
    dir: &Path,
    extension: &Path,
    mut variables: Variables,
) -> Result<(Variables, PathBuf)> {
    let (folder, extension) = create_startup_folder(dir, extension)?;
    let extension = extension.as_path();
    variables.push((EXTENSION, extension.into()));
    write_files(folder.path(), &stored(&variables)).map_err(|e| unusable(folder.path(), e))?;
    let folder = folder.keep();
    let quoted = |text: String| OsString::from(serde_json::json!(text).to_string());
    let preload = folder.join(PRELOAD).display().to_string();
    let library = extension.display();
    // Unlike --import, --require also runs in workers that evaluate a string.
    let node = [OsStr::new("--require"), &quoted(preload.clone())].join(OsStr::new(" "));
    // Each has the variable, the separator of its entries, and our entry.
    let mut additions: Vec<(_, _, OsString)> = vec![
        ("PYTHONPATH", PATHS, folder.clone().into()),
        ("NODE_OPTIONS", " ", node),
        // Bun ignores NODE_OPTIONS, and accepts quotes only around a whole argument.
        ("BUN_OPTIONS", " ", quoted(format!("--preload={preload}"))),
        ("JAVA_TOOL_OPTIONS", " ", format!("\"-agentpath:{library}={library}\"").into()),
    ];
    // Ruby and Perl have no quotes here. Their search paths are the second choice, as scripts
    // replace those.
    additions.extend(
        match folder.to_str().filter(|folder| !folder.contains(char::is_whitespace)) {
            Some(folder) => vec![
                ("RUBYOPT", " ", format!("-r{folder}/quorumlite_hook.rb").into()),
                ("PERL5OPT", " ", format!("-I{folder} -MQuorumliteHook").into()),
            ],
            None => vec![
                ("RUBYLIB", PATHS, folder.clone().into()),
                ("RUBYOPT", " ", "-rquorumlite_hook".into()),
                ("PERL5LIB", PATHS, folder.clone().into()),
                ("PERL5OPT", " ", "-MQuorumliteHook".into()),
            ],
        },
    );
    match (extension.parent(), extension.file_name()) {
        _ if !cfg!(target_os = "linux") => {}
        // A space would separate two libraries.
        (Some(parent), Some(file)) if library.to_string().contains(' ') => {
            additions.extend([
                ("LD_LIBRARY_PATH", PATHS, parent.into()),
                ("LD_PRELOAD", PATHS, file.into()),
            ]);
        }
        _ => additions.push(("LD_PRELOAD", PATHS, extension.into())),
    }
    for (name, separator, mut value) in additions {
        // An empty entry of a search path would stand for the working directory.
        if let Some(inherited) = env::var_os(name)
            && !inherited.is_empty()
        {
            value.push(separator);
            value.push(inherited);
        }
        variables.push((name, value));
    }
    Ok((variables, folder))
}

/// `NAME=value` and a NUL byte for each variable.
fn stored(variables: &Variables) -> Vec<u8> {
    let inherited = STORED.into_iter().filter_map(|name| Some((name, env::var_os(name)?)));
    let entry = |(name, value): (&str, OsString)| {
        [name.as_bytes(), b"=", value.as_encoded_bytes(), b"\0"].concat()
    };
    variables.iter().cloned().chain(inherited).flat_map(entry).collect()
}

/// Our folder in the user's cache.
pub fn cache_folder() -> Option<PathBuf> {
    let named = ["XDG_CACHE_HOME", "LOCALAPPDATA"].into_iter().filter_map(env::var_os);
    let mut caches = named.map(PathBuf::from).chain(env::home_dir().map(|h| h.join(".cache")));
    caches.find(|cache| cache.is_absolute()).map(|cache| cache.join("quorumlite"))
}

/// Creates the folder in the user's cache, or else in the data directory `dir`. A temporary folder
/// could be cleaned up while descendants of this process still need it. Also returns the path from
/// which those can load `extension`.
fn create_startup_folder(dir: &Path, extension: &Path) -> Result<(TempDir, PathBuf)> {
    let cache = cache_folder();
    #[cfg(target_os = "linux")]
    if quorumlite::host::accounts::is_root() {
        return public_folder::create(cache, extension);
    }
    let create = |parent: PathBuf| {
        fs::create_dir_all(&parent)?;
        let folder = tempfile::Builder::new().prefix("run-").tempdir_in(parent)?;
        // A full disk shows only now.
        write_files(folder.path(), &[]).map(|()| (folder, extension.to_owned()))
    };
    if let Some(Ok(created)) = cache.map(create) {
        return Ok(created);
    }
    create(dir.join("startup")).map_err(|e| unusable(dir, e))
}

fn write_files(folder: &Path, variables: &[u8]) -> io::Result<()> {
    let scripts = SCRIPTS.map(|(name, text)| (name, text.as_bytes()));
    for (name, bytes) in scripts.into_iter().chain([("variables", variables)]) {
        fs::write(folder.join(name), bytes)?;
        // The command may change its user, whatever the umask is.
        #[cfg(unix)]
        fs::set_permissions(
            folder.join(name),
            std::os::unix::fs::PermissionsExt::from_mode(0o644),
        )?;
    }
    Ok(())
}
