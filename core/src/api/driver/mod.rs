//! Building blocks for drivers: those that open a node's [`file()`] with a real SQLite driver, and
//! those that adapt a [`Session`](crate::Session). Applications do not need this module.

mod generated;
mod linger;
mod url;
mod url_value;

pub use linger::{SharedNode, close_lingering, close_shared};
pub(crate) use linger::{close_lingering_in, close_obstructing};
#[doc(hidden)]
pub use quorumlite_cluster::backup::file::AutoDecompress;
pub use quorumlite_sqlite::{
    Pragma, Verb, first_keyword, first_statement, is_one_of, offset_in, reads_counters, tokens,
    unquote,
};
pub use url::{apply_url, connection_defaults, connection_options, parse_url};
pub use url_value::UrlValue;

pub use crate::api::sql_text::{is_blank, split_at_parameters, split_script};
pub use crate::api::watch::WrittenTables;
use std::path::PathBuf;
use std::time::Duration;

use quorumlite_base::error::Result;
use quorumlite_vfs::Options;

use crate::{Consistency, Node};

/// The level of a driver's reads, unless the application chooses one. Programs written for SQLite
/// expect to see every acknowledged write, but a dial-out replica must read without a network.
/// `QUORUMLITE_CONSISTENCY` overrides both, and the node's URL overrides that.
pub fn default_consistency(node: &Node) -> Consistency {
    let sql = node.backend.sql();
    match sql.url_consistency.or(sql.pool.mount().environment().consistency) {
        Some(level) => level,
        None if node.backend.is_dial_out() => Consistency::Session,
        None => Consistency::Acknowledged,
    }
}

/// The options of a driver's connection. What the program has not chosen, here or when it opened
/// `node`, comes from the environment.
pub(crate) fn vfs_options(
    node: &Node,
    consistency: Option<Consistency>,
    timeout: Option<Duration>,
) -> Options {
    let sql = node.backend.sql();
    let default_timeout = sql.pool.mount().environment().timeout.filter(|_| !sql.has_timeout);
    let consistency = consistency.unwrap_or_else(|| default_consistency(node));
    Options { consistency, ..node.backend.vfs_options(timeout.or(default_timeout)) }
}

/// How a real driver opens the database of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct File {
    /// The path to open. The file may not exist yet.
    pub path: PathBuf,
    /// The statement that each new connection must run first.
    pub pragma: String,
}

/// Describes the database of `node` for a driver whose SQLite has the VFS. The node must stay open
/// for as long as the driver's connections. Reads default to [`default_consistency`], and
/// `timeout`, which limits the wait for other nodes, to the one that was passed to the node, or
/// else to `QUORUMLITE_TIMEOUT`. On a device with a token, such a connection cannot write.
///
/// # Errors
/// `Closed`.
pub fn file(
    node: &Node,
    consistency: Option<Consistency>,
    timeout: Option<Duration>,
) -> Result<File> {
    node.backend.check_open()?;
    let sql = node.backend.sql();
    let options = vfs_options(node, consistency, timeout);
    Ok(File {
        path: sql.pool.mount().path(&sql.database),
        pragma: format!("PRAGMA quorumlite_options = '{options}'"),
    })
}
