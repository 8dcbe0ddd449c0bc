//! [`LoadStep`]: the log entries that carry a database file in chunks.

use bytes::Bytes;
use quorumlite_base::error::{Error, ErrorKind, Result};
use rusqlite::{Connection, params};

use crate::runtime::internal;
use crate::runtime::internal::node_error;
use crate::state::meta;
use crate::state::record::CommandResult;

/// Which load that is, among what the node keeps for itself.
pub(crate) const UNDER_WAY: &str = "load";

/// Which load has the content come from, if any.
pub(crate) const LOADED: &str = "loaded";

/// Bytes of a piece before it is compressed. Each is an entry of the log.
pub const CHUNK: usize = 256 << 10;

/// One step of a load.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoadStep {
    /// Names the load; drawn by whoever began it.
    pub load: u64,
    /// What is done.
    pub act: LoadAction,
}

/// What a [`LoadStep`] does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LoadAction {
    /// Keeps a piece of the file. The first one, number 0, ends all other loads.
    Keep {
        /// Its place among the pieces.
        number: u64,
        /// The CRC32C of its bytes.
        crc: u32,
        /// Its bytes, LZ4-compressed with their size in front.
        bytes: Bytes,
    },
    /// Lets the file take the place of the content.
    Install {
        /// How many pieces it has.
        chunks: u64,
    },
    /// Forgets the pieces.
    Abandon,
}

impl LoadStep {
    /// What it, and what comes of it, needs on the disk of a node, in bytes.
    pub fn disk_bytes(&self) -> u64 {
        match &self.act {
            // In the log, in SQLite's own log, in the database, and in the new one.
            LoadAction::Keep { bytes, .. } => 4 * bytes.len() as u64,
            LoadAction::Install { chunks } => chunks * CHUNK as u64,
            LoadAction::Abandon => 0,
        }
    }

    /// Carries out what happens within the database. Runs in the transaction of the entry. Says also whether the schema
    /// has changed.
    ///
    /// # Errors
    /// This node's own.
    pub fn apply(&self, conn: &Connection) -> Result<(CommandResult, bool)> {
        let name = self.load.cast_signed();
        let is_under_way = meta::integer(conn, UNDER_WAY)? == Some(name);
        let done = Ok(Vec::new());
        match &self.act {
            // Asked for once more, after a lost answer.
            _ if meta::integer(conn, LOADED)? == Some(name) => Ok((done, false)),
            LoadAction::Keep { number, crc, bytes } => {
                let begins = *number == 0 && !is_under_way;
                if !is_under_way && !begins {
                    return Ok((Err(superseded()), false));
                }
                // Here it is the same on every node. What is wrong with it later is wrong on one.
                if unpack(bytes, *crc).is_none() {
                    return Ok((Err(damaged("a piece of it was changed on its way")), false));
                }
                if begins {
                    forget(conn)?;
                    let table = "CREATE TABLE _quorumlite_load(number INTEGER PRIMARY KEY, crc INTEGER NOT NULL, \
                                 bytes BLOB NOT NULL)";
                    internal::run(conn, table)?;
                    meta::put(conn, UNDER_WAY, name)?;
                }
                let number = meta::to_integer(*number)?;
                let sql = "REPLACE INTO _quorumlite_load VALUES (?1, ?2, ?3)";
                internal::with(conn, sql, |s| s.execute(params![number, crc, &bytes[..]]))?;
                Ok((done, begins))
            }
            LoadAction::Abandon if is_under_way => forget(conn).map(|()| (done, true)),
            LoadAction::Abandon => Ok((done, false)),
            LoadAction::Install { .. } => {
                Err(node_error("APPLY_OUT_OF_ORDER", "a load is no part of a transaction"))
            }
        }
    }
}

/// The bytes of a piece, if they are what they were.
pub(crate) fn unpack(bytes: &[u8], crc: u32) -> Option<Vec<u8>> {
    let chunk = lz4_flex::block::decompress_size_prepended(bytes).ok()?;
    (crc32c::crc32c(&chunk) == crc).then_some(chunk)
}

/// Takes away what another load has left.
fn forget(conn: &Connection) -> Result<()> {
    internal::run(conn, "DROP TABLE IF EXISTS _quorumlite_load")?;
    internal::with(conn, "DELETE FROM _quorumlite_meta WHERE key = ?1", |s| {
        s.execute([UNDER_WAY])
    })?;
    Ok(())
}

pub(crate) fn superseded() -> Error {
    Error::new(
        ErrorKind::Conflict,
        "LOAD_SUPERSEDED",
        "another file is being loaded into this cluster since, or was: nothing was changed by this one",
    )
    .with_retryable(false)
}

pub(crate) fn damaged(problem: &str) -> Error {
    Error::config(
        "CONFIG_LOAD",
        format!("the file that was to be loaded is damaged, and nothing was changed: {problem}"),
    )
}
