//! [`LoadStep`]: the log entries that carry a database file in chunks, or rebuild it.

use bytes::Bytes;
use quorumlite_base::error::{Error, ErrorKind, Result};
use rusqlite::{Connection, params};

use crate::exec::fence::Fence;
use crate::runtime::internal;
use crate::runtime::internal::node_error;
use crate::state::meta;
use crate::state::record::CommandResult;

/// The meta key of the load in progress.
pub(crate) const IN_PROGRESS: &str = "load";

/// The meta key of the last installed load.
pub(crate) const LOADED: &str = "loaded";

/// The meta key of the last VACUUM. It is separate, so that a load is still recognized after one.
pub(crate) const VACUUMED: &str = "vacuumed";

/// The uncompressed size of a chunk in bytes. Each chunk is one log entry.
pub const CHUNK: usize = 256 << 10;

/// One step of a load.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoadStep {
    /// A random ID chosen by the initiator.
    pub load: u64,
    pub act: LoadAction,
}

/// What a [`LoadStep`] does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LoadAction {
    /// Stores a chunk. Chunk 0 cancels all other loads.
    Store {
        number: u64,
        /// The CRC32C of its bytes.
        crc: u32,
        /// Its bytes, LZ4-compressed with their size in front.
        bytes: Bytes,
    },
    /// Replaces the database with the file.
    Install {
        chunks: u64,
        /// The data version from which the file was derived; any other is a `Conflict`. Without it
        /// the content is unrelated, so the idempotency keys are dropped.
        base: Option<u64>,
        /// See [`Command::fence`](crate::Command::fence).
        fence: Option<Fence>,
    },
    /// Replaces the database with a compact copy of itself.
    Vacuum,
    /// Discards the chunks.
    Abandon,
}

impl LoadStep {
    /// The disk space that a node needs for this step, in bytes.
    pub fn disk_bytes(&self) -> u64 {
        match &self.act {
            // One copy each in the Raft log, the WAL, the database and the new file.
            LoadAction::Store { bytes, .. } => 4 * bytes.len() as u64,
            LoadAction::Install { chunks, .. } => chunks * CHUNK as u64,
            LoadAction::Abandon | LoadAction::Vacuum => 0,
        }
    }

    /// Applies the step in the entry's transaction. Also returns whether the schema changed.
    ///
    /// # Errors
    /// A local failure.
    pub fn apply(&self, conn: &Connection) -> Result<(CommandResult, bool)> {
        let name = self.load.cast_signed();
        let is_in_progress = meta::integer(conn, IN_PROGRESS)? == Some(name);
        let done = Ok(Vec::new());
        match &self.act {
            // A retry after a lost response.
            _ if meta::integer(conn, LOADED)? == Some(name) => Ok((done, false)),
            LoadAction::Store { number, crc, bytes } => {
                let begins = *number == 0 && !is_in_progress;
                if !is_in_progress && !begins {
                    return Ok((Err(superseded()), false));
                }
                // A bad checksum here is the same on every node. A later one is a local fault.
                if unpack(bytes, *crc).is_none() {
                    return Ok((Err(damaged("a chunk was corrupted in transit")), false));
                }
                if begins {
                    discard_chunks(conn)?;
                    let table = "CREATE TABLE _quorumlite_load(number INTEGER PRIMARY KEY, crc INTEGER NOT NULL, \
                                 bytes BLOB NOT NULL)";
                    internal::run(conn, table)?;
                    meta::put(conn, IN_PROGRESS, name)?;
                }
                let number = meta::to_integer(*number)?;
                let sql = "REPLACE INTO _quorumlite_load VALUES (?1, ?2, ?3)";
                internal::with(conn, sql, |s| s.execute(params![number, crc, &bytes[..]]))?;
                Ok((done, begins))
            }
            LoadAction::Abandon if is_in_progress => discard_chunks(conn).map(|()| (done, true)),
            LoadAction::Abandon => Ok((done, false)),
            LoadAction::Install { .. } | LoadAction::Vacuum => {
                Err(node_error("APPLY_OUT_OF_ORDER", "cannot install a load in a transaction"))
            }
        }
    }
}

/// Decompresses a chunk and verifies its checksum.
pub(crate) fn unpack(bytes: &[u8], crc: u32) -> Option<Vec<u8>> {
    let chunk = lz4_flex::block::decompress_size_prepended(bytes).ok()?;
    (crc32c::crc32c(&chunk) == crc).then_some(chunk)
}

/// Discards the chunks of an earlier load.
fn discard_chunks(conn: &Connection) -> Result<()> {
    internal::drop_table(conn, "_quorumlite_load")?;
    internal::with(conn, "DELETE FROM _quorumlite_meta WHERE key = ?1", |s| {
        s.execute([IN_PROGRESS])
    })?;
    Ok(())
}

pub(crate) fn superseded() -> Error {
    Error::new(
        ErrorKind::Conflict,
        "LOAD_SUPERSEDED",
        "a newer load superseded this one, which changed nothing",
    )
    .with_retryable(false)
}

pub(crate) fn damaged(problem: &str) -> Error {
    Error::config(
        "CONFIG_LOAD",
        format!("the file to load is damaged, and nothing was changed: {problem}"),
    )
}
