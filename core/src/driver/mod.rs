//! Building blocks for drivers: those that open a node's [`file()`] with a real SQLite driver, and those
//! that adapt a [`Session`](crate::Session). Applications do not need this module.

mod generated;
mod linger;
mod url;
mod url_value;

pub use linger::{SharedNode, close_lingering, close_shared};
pub(crate) use linger::{close_lingering_in, close_obstructing};
#[doc(hidden)]
pub use quorumlite_cluster::backup_file::AutoDecompress;
pub use quorumlite_sqlite::{
    Verb, first_keyword, first_statement, is_one_of, mentions, offset_in, tokens, unquote,
};
pub use url::{connection_defaults, connection_options, parse_url};
pub use url_value::UrlValue;

pub use crate::sql_text::{is_blank, split_at_parameters, split_script};
pub use crate::watch::WrittenTables;
use std::path::PathBuf;
use std::time::Duration;

use quorumlite_base::error::Result;
use quorumlite_vfs::Options;

use crate::{Consistency, Node};

/// The level of a driver's reads, unless the application chooses one. Programs written for SQLite
/// expect to see every acknowledged write, but a dial-out replica must read without a network.
pub fn default_consistency(node: &Node) -> Consistency {
    if node.backend.is_dial_out() { Consistency::Session } else { Consistency::Acknowledged }
}

/// How a real driver opens the database of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct File {
    /// The path to open. The file may not exist yet.
    pub path: PathBuf,
    /// The statement that each new connection must run first.
    pub pragma: String,
}

/// Describes the database of `node` for a driver whose SQLite has the VFS. The node must stay open for as
/// long as the driver's connections. Reads default to [`default_consistency`], and `timeout`, which limits
/// the wait for other nodes, to the node's. On a device with a token, such a connection cannot write.
///
/// # Errors
/// `Closed`.
pub fn file(
    node: &Node,
    consistency: Option<Consistency>,
    timeout: Option<Duration>,
) -> Result<File> {
    node.backend.check_open()?;
    let (sql, consistency) =
        (node.backend.sql(), consistency.unwrap_or_else(|| default_consistency(node)));
    let options = Options { consistency, ..node.backend.vfs_options(timeout) };
    Ok(File {
        path: sql.pool.mount().path(&sql.database),
        pragma: format!("PRAGMA quorumlite_options = '{options}'"),
    })
}
