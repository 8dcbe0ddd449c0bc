//! Redirects an application's SQLite files to nodes (`docs/existing-applications.md`).
//!
//! The Python and Node.js packages intercept their drivers and call these functions. They are in
//! this crate because the options are the environment variables of `quorumlite serve`.

pub(crate) mod alarms;
pub(crate) mod eject;
pub(crate) mod hooks;
pub(crate) mod monitor;
pub(crate) mod options;
pub(crate) mod summary;

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

pub use crate::paths::resolve;
pub use hooks::install;
pub use monitor::finish;
use quorumlite::driver::SharedNode;
use quorumlite::host::{Existing, create_file};
use quorumlite::supervision::Instance;
use quorumlite::{Consistency, Error, Node, ReadOptions, Result};

use crate::failure::print_error;
use crate::paths;
use crate::run::holds_database;

/// Whether the node of `file`, which is at `position` (from 0) in `QUORUMLITE_DATABASES`, must start
/// before the application asks for it: it is a cluster member, and no `quorumlite run` holds it.
pub fn must_start(file: &Path, position: usize) -> bool {
    options::is_member(position) && !is_under_run(file)
}

fn is_under_run(file: &Path) -> bool {
    Instance::of(&resolve(&paths::directory(file))).is_some()
}

/// Opens the node of `file`, which is at `position` (from 0) in `QUORUMLITE_DATABASES`.
/// `is_connecting` is false if a cluster member starts before the application has asked for it.
///
/// # Errors
/// `CONFIG_REDIRECT` for an invalid variable or an unusable path, and those of `Node::open`.
pub async fn open(file: &Path, position: usize, is_connecting: bool) -> Result<SharedNode> {
    let dir = paths::directory(file);
    let is_new = !holds_database(&dir);
    let opened = SharedNode::open(options::config(&dir, position, true)?.import_file(file)).await;
    let shared = opened.inspect_err(|_| monitor::expect_connections(false))?;
    alarms::report(file, shared.node(), false);
    let is_reported = is_under_run(file) || is_connecting && options::is_member(position);
    if !is_reported {
        summary::describe((file, &dir), position, shared.node(), is_new)
            .await?
            .iter()
            .for_each(print_error);
    }
    if !is_connecting {
        create_placeholder_for_data(file, shared.node()).await?;
        return Ok(shared);
    }
    create_placeholder(file)?;
    // On a full disk this only causes a needless warning.
    _ = create_file(&paths::marker(file), Existing::Truncate)
        .and_then(|mut marker| write!(marker, "{}", std::process::id()));
    Ok(shared)
}

/// Whether the node's replica has no tables. One that cannot be read has data.
async fn is_empty(node: &Node) -> bool {
    let local = ReadOptions { consistency: Some(Consistency::None), ..ReadOptions::default() };
    let schema = node.query_with("SELECT 1 FROM sqlite_schema LIMIT 1".into(), local).await;
    schema.is_ok_and(|rows| rows.is_empty())
}

/// Makes `file` exist if the node has data, which it may have received from other members.
pub(crate) async fn create_placeholder_for_data(file: &Path, node: &Node) -> Result<()> {
    if is_empty(node).await { Ok(()) } else { create_placeholder(file) }
}

/// Creates an empty file if there is none, because applications check that their database exists.
fn create_placeholder(file: &Path) -> Result<()> {
    match File::create_new(file) {
        Err(e) if e.kind() != io::ErrorKind::AlreadyExists => Err(unusable(file, e)),
        _ => Ok(()),
    }
}

pub(crate) fn invalid(message: impl Into<String>) -> Error {
    Error::config("CONFIG_REDIRECT", message.into())
}

pub(crate) fn unusable(path: &Path, error: io::Error) -> Error {
    invalid(format!("cannot write {}: {error}", path.display()))
}
