//! Redirects an application's SQLite files to nodes (`docs/existing-applications.md`).
//!
//! The Python and Node.js packages intercept their drivers and call these functions. They are in
//! this crate because the options are the environment variables of `quorumlite serve`.

mod alarms;
pub(crate) mod eject;
mod hooks;
mod monitor;
mod options;
pub(crate) mod run;
#[cfg(unix)]
mod signals;

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

pub use crate::paths::resolve;
pub use hooks::install;
pub use monitor::finish;
pub use options::is_member;
use quorumlite::driver::SharedNode;
use quorumlite::host::{Existing, create_file};
use quorumlite::{Consistency, Error, ReadOptions, Result};

use crate::failure::print_error;
use crate::paths;

/// Opens the node of `file`, which is at `position` (from 0) in `QUORUMLITE_DATABASES`.
/// `is_connecting` is false if a cluster member starts before the application has asked for it.
///
/// # Errors
/// `CONFIG_REDIRECT` for an invalid variable or an unusable path, and those of `Node::open`.
pub async fn open(file: &Path, position: usize, is_connecting: bool) -> Result<SharedNode> {
    let dir = paths::directory(file);
    let shared = SharedNode::open(options::config(&dir, position)?.import_file(file)).await?;
    alarms::report(file, shared.node());
    if !is_connecting {
        let local = ReadOptions { consistency: Some(Consistency::None), ..ReadOptions::default() };
        let schema =
            shared.node().query_with("SELECT 1 FROM sqlite_schema LIMIT 1".into(), local).await;
        // A replica that cannot be read has data too, and must stay open to be repaired.
        if !schema.is_ok_and(|rows| rows.is_empty()) {
            create_placeholder(file)?;
        }
        return Ok(shared);
    }
    create_placeholder(file)?;
    // On a full disk this only causes a needless warning.
    _ = create_file(&paths::marker(file), Existing::Truncate)
        .and_then(|mut marker| write!(marker, "{}", std::process::id()));
    let kind = match (is_member(position), shared.node().is_owner()) {
        (true, _) => "cluster member",
        (false, true) => "standalone, not replicated",
        (false, false) => "shared with another process",
    };
    let (file, dir) = (file.display(), dir.display());
    print_error(format_args!("quorumlite: redirected {file} to {dir} ({kind})"));
    Ok(shared)
}

/// Creates an empty file if there is none, because applications check that their database exists.
fn create_placeholder(file: &Path) -> Result<()> {
    match File::create_new(file) {
        Err(e) if e.kind() != io::ErrorKind::AlreadyExists => Err(unusable(file, e)),
        _ => Ok(()),
    }
}

fn invalid(message: impl Into<String>) -> Error {
    Error::config("CONFIG_REDIRECT", message.into())
}

fn unusable(path: &Path, error: io::Error) -> Error {
    invalid(format!("cannot write {}: {error}", path.display()))
}
