//! Building blocks for drivers: those that open a node's [`file()`] with a real SQLite driver, and
//! those that adapt a [`Session`](crate::Session). Applications do not need this module.

mod generated;
mod linger;
mod url;
mod url_value;

pub use linger::{SharedNode, close_lingering, close_shared};
pub(crate) use linger::{close_lingering_in, close_obstructing};
#[doc(hidden)]
pub use quorumlite_archive::encrypted_file::has_header as has_backup_header;
#[doc(hidden)]
pub use quorumlite_cluster::backup::file::AutoDecompress;
#[doc(hidden)]
pub use quorumlite_pages::{MAIN, names};
pub use quorumlite_sqlite::{
    Pragma, Verb, appended_table, check_not_utf16, created_table, dropped_table, first_keyword,
    first_statement, is_one_of, offset_in, reads_counters, setting_of, tokens, unquote,
};
#[doc(hidden)]
pub use quorumlite_vfs::{
    NAME as VFS_NAME, SQLITE_IOERR_COMMIT_UNKNOWN, interrupt_on_signals, register_bundled,
    register_in,
};
pub use url::{apply_url, connection_defaults, connection_options, parse_url};
pub use url_value::UrlValue;

pub use crate::api::sql_text::{is_blank, setting_changed_by, split_at_parameters, split_script};
pub use quorumlite_cluster::WritePosition;

pub use crate::api::watch::WrittenTables;
use std::path::PathBuf;
use std::time::Duration;

use quorumlite_base::error::{ErrorCode, Result};
use quorumlite_sqlite::Scope;
use quorumlite_vfs::Options;

use crate::{Consistency, Database};

/// The options of a driver's connection. What the program has not chosen, here or when it opened
/// the node, comes from the environment.
pub(crate) fn vfs_options(
    database: &Database,
    consistency: Option<Consistency>,
    timeout: Option<Duration>,
) -> Options {
    let sql = database.backend.sql();
    let default_timeout = sql.pool.mount().environment().timeout.filter(|_| !sql.has_timeout);
    let consistency = consistency.unwrap_or_else(|| database.backend.consistency());
    Options { consistency, ..database.backend.vfs_options(timeout.or(default_timeout)) }
}

/// How a real driver opens a database.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct File {
    /// The path to open. The file may not exist yet.
    pub path: PathBuf,
    /// The statement that each new connection must run first.
    pub pragma: String,
}

/// Describes `database` for a driver whose SQLite has the VFS. The node must stay open
/// for as long as the driver's connections. Reads default to the node's level, and
/// `timeout`, which limits the wait for other nodes, to the one that was passed to the node, or
/// else to `QUORUMLITE_TIMEOUT`. On a device with a token, such a connection cannot write.
///
/// # Errors
/// `Closed`; `Config` (`CONFIG_DATABASE_UNKNOWN`) for a `main` that the node's token does not cover.
/// Finding that out may block, as opening the file does.
pub fn file(
    database: &Database,
    consistency: Option<Consistency>,
    timeout: Option<Duration>,
) -> Result<File> {
    database.backend.check_open()?;
    let sql = database.backend.sql();
    // The driver itself would show only SQLite's code for an I/O error.
    if sql.has_token
        && &*sql.database == MAIN
        && let Err(error) = sql.pool.take(MAIN, Scope::Query, sql.origin)
        && error.code() == ErrorCode::ConfigDatabaseUnknown
    {
        return Err(error);
    }
    let options = vfs_options(database, consistency, timeout);
    Ok(File {
        path: sql.pool.mount().path(&sql.database),
        pragma: format!("PRAGMA quorumlite_options = '{options}'"),
    })
}
